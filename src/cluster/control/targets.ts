/** What a client must know about the nodes before it packs a service's release. */
import { keys } from '../../base/store-keys.ts';
import type { Membership, NodeInfo } from '../../ports/membership.ts';
import type { Store } from '../../ports/store.ts';
import type { NodePart, TargetNode } from '../../project/pack/target-nodes.ts';
import { protocol9Needs, readsAllFields } from '../../release/service-spec.ts';
import { parseRunningRecord } from '../../rollout/journal/stored-record.ts';
import { createLabelReader, withLabels } from '../members/labels.ts';
import { protocolLimitOf } from '../update/features.ts';

/** Returns what the node still has of 0.9.0. An offline node counts with what it last reported. */
export function outdatedPart({ protocol, host, lastContract, supervisorContract }: NodeInfo): NodePart | undefined {
  const isOlder = (contract: number | undefined): boolean =>
    contract !== undefined && contract < protocol9Needs.contract;
  // A node that has never started has reported no protocol.
  if (protocol.max > 0 && !readsAllFields(protocol.max)) return 'release';
  if (isOlder(supervisorContract)) return 'supervisor';
  return isOlder(host?.contract ?? lastContract) ? 'package' : undefined;
}

/** A client of 0.9.0 takes a node without these fields for too old. */
const forPreviousClient = { outdatedFor5: null, outdatedFor6: null, outdatedFor7: null, outdatedFor8: null };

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
  // Until an update from or to 0.9.0 has ended, any node may end up on that release.
  const agreed = update === null ? Number.POSITIVE_INFINITY : protocolLimitOf(parseRunningRecord(update.value));
  const approved = nodes.filter(({ status }) => status !== 'pending_approval');
  return withLabels(approved, labels).map((node) => {
    const { nodeId, role, labels, platform, pushBytesMax } = node;
    return {
      nodeId,
      role,
      ...(labels && { labels }),
      ...(platform && { platform }),
      ...(pushBytesMax && { pushBytesMax }),
      ...forPreviousClient,
      outdatedFor9: readsAllFields(agreed) ? (outdatedPart(node) ?? null) : 'release',
    };
  });
}
