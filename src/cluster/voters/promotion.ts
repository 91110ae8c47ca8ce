/**
 * The cluster's side of a worker's promotion. The worker gets a learner like a host that joins (change.ts), but its
 * record stays that of a worker until the node itself starts as a voter. A promotion that fails therefore loses only
 * its learner: the node keeps its name, its labels and its host key.
 */
import { parseOrNull } from '../../base/parse-as.ts';
import { keys } from '../../base/store-keys.ts';
import type { NodeRole } from '../../ports/membership.ts';
import type { RaftMember } from '../../ports/raft.ts';
import type { Store } from '../../ports/store.ts';
import { memberOf } from '../members/peer-address.ts';
import { type MemberRecord, memberRecordSchema } from '../members/records.ts';
import { changeMember } from '../members/registration.ts';
import { changeVoters, type RemovalDeps, retryMemberChange } from './change.ts';

type PromotionDeps = Pick<RemovalDeps, 'store' | 'admin' | 'clock'>;

/** Returns null for an unknown node or an invalid record. Throws ClusterError 'unavailable'. */
export async function readMember(store: Pick<Store, 'get'>, nodeId: string): Promise<MemberRecord | null> {
  return parseOrNull((await store.get(keys.member(nodeId)))?.value, memberRecordSchema);
}

/**
 * Ends a promotion, unless the node has its vote already. Returns the role that the node has afterwards. The host may
 * stop its etcd only after the answer 'worker': without a voter of two, the cluster would have no quorum (P1).
 * @throws ClusterError 'update-running', 'quorum-unsafe' or 'unavailable'; the call is safe to repeat
 */
export async function cancelPromotion(deps: PromotionDeps, nodeId: string): Promise<NodeRole> {
  const { store, admin } = deps;
  const findMember = async (): Promise<RaftMember | undefined> => memberOf(store, await admin.members(), nodeId);
  const cancel = async (member: RaftMember | undefined): Promise<NodeRole> => {
    if (member?.kind === 'voter') return 'voter';
    const record = await readMember(store, nodeId);
    if (record?.promotion === undefined && record?.role === 'voter') return 'voter';
    await returnToWorker(deps, nodeId, member);
    return 'worker';
  };
  const member = await findMember();
  if (member?.kind !== 'learner') return cancel(member);
  // The hold keeps the leader from giving the learner its vote meanwhile. It is that of a join, because the leader
  // would complete an interrupted removal by removing the whole node.
  return changeVoters(deps, nodeId, 'voter-join', async () => cancel(await findMember()));
}

/** Removes the node's learner, which needs the voter hold, and records the node as a worker. Safe to repeat. */
export async function returnToWorker(
  { store, admin, clock }: PromotionDeps,
  nodeId: string,
  learner: Pick<RaftMember, 'memberId'> | undefined,
): Promise<void> {
  if (learner !== undefined) await retryMemberChange(clock, () => admin.removeMember(learner.memberId));
  // `promotion` stays: a daemon that still runs as a voter may register again, and must be able to cancel again.
  await changeMember(store, nodeId, { role: 'worker', peer: undefined });
}
