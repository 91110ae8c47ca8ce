/** What a client must know about the nodes before it packs a service's release. */
import { keys } from '../../base/store-keys.ts';
import type { Membership, NodeInfo } from '../../ports/membership.ts';
import type { Store } from '../../ports/store.ts';
import { format2Needs } from '../../release/service-spec.ts';
import { parseRunningRecord } from '../../rollout/journal/stored-record.ts';
import type { TargetNode } from '../../services/pack/pack.ts';
import { createLabelReader, withLabels } from '../members/labels.ts';

/** Returns what the node must update before it reads format 2. An offline node counts with what it last reported. */
export function outdatedPart({ protocol, host, lastContract, olderSupervisor }: NodeInfo): TargetNode['outdated'] {
  // A node that has never started has reported no protocol.
  if (protocol.max > 0 && protocol.max < format2Needs.protocol) return 'release';
  if (olderSupervisor === true) return 'supervisor';
  const contract = host?.contract ?? lastContract;
  return contract !== undefined && contract < format2Needs.contract ? 'package' : undefined;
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
  const mayReturn = update !== null && (parseRunningRecord(update.value).protocol ?? 1) < format2Needs.protocol;
  const approved = nodes.filter(({ status }) => status !== 'pending_approval');
  return withLabels(approved, labels).map((node) => {
    const { nodeId, role, labels, platform, pushBytesMax } = node;
    const outdated = mayReturn ? 'release' : outdatedPart(node);
    return {
      nodeId,
      role,
      ...(labels && { labels }),
      ...(platform && { platform }),
      ...(pushBytesMax && { pushBytesMax }),
      ...(outdated && { outdated }),
    };
  });
}
