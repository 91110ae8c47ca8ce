/** What a client must know about the nodes before it packs a service's release. */
import { keys } from '../../base/store-keys.ts';
import type { Membership, NodeInfo } from '../../ports/membership.ts';
import type { Store } from '../../ports/store.ts';
import type { TargetNode } from '../../project/pack.ts';
import { format2Needs, laterNeeds, type NodeNeeds } from '../../release/service-spec.ts';
import { parseRunningRecord } from '../../rollout/journal/stored-record.ts';
import { createLabelReader, withLabels } from '../members/labels.ts';
import { protocolLimitOf } from '../update/features.ts';

/** Returns what the node must update before it meets `needs`. An offline node counts with what it last reported. */
export function outdatedPart(
  { protocol, host, lastContract, olderSupervisor, supervisorContract }: NodeInfo,
  needs: NodeNeeds = format2Needs,
): TargetNode['outdated'] {
  // A node that has never started has reported no protocol.
  if (protocol.max > 0 && protocol.max < needs.protocol) return 'release';
  if (olderSupervisor === true || (supervisorContract ?? needs.contract) < needs.contract) return 'supervisor';
  const contract = host?.contract ?? lastContract;
  return contract !== undefined && contract < needs.contract ? 'package' : undefined;
}

/** Returns all approved nodes. It reads the store and asks no node. Throws ClusterError 'unavailable'. */
export async function readTargets({
  store,
  membership,
}: {
  store: Store;
  membership: Membership;
}): Promise<TargetNode[]> {
  const [nodes, labels, update] = await Promise.all([
    membership.getAllNodes(),
    createLabelReader(store)(),
    store.get(keys.update),
  ]);
  // Until an update from or to an older release has ended, any node may end up on that release.
  const agreed = update === null ? Number.POSITIVE_INFINITY : protocolLimitOf(parseRunningRecord(update.value));
  const lackOf = (node: NodeInfo, needs: NodeNeeds): TargetNode['outdated'] =>
    agreed < needs.protocol ? 'release' : outdatedPart(node, needs);
  const approved = nodes.filter(({ status }) => status !== 'pending_approval');
  return withLabels(approved, labels).map((node) => {
    const { nodeId, role, labels, platform, pushBytesMax } = node;
    const outdated = lackOf(node, format2Needs);
    return {
      nodeId,
      role,
      ...(labels && { labels }),
      ...(platform && { platform }),
      ...(pushBytesMax && { pushBytesMax }),
      ...(outdated && { outdated }),
      ...Object.fromEntries(
        Object.values(laterNeeds).map((needs) => [`outdatedFor${needs.protocol}`, lackOf(node, needs) ?? null]),
      ),
    };
  });
}
