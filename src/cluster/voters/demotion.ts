/** The cluster's side of a voter's demotion. The node loses its etcd member, and keeps its name, labels and host key. */
import { memberOf } from '../members/peer-address.ts';
import { readVoterHold, releaseVoterHold } from '../voter-hold.ts';
import { changeVoters, type RemovalDeps, removeRaftMember } from './change.ts';
import { returnToWorker } from './promotion.ts';

/**
 * The host may stop its etcd only after this has returned: without a voter of two, the cluster would have no quorum
 * (P1). Safe to repeat.
 * @throws ClusterError 'update-running' or 'quorum-unsafe' only while the node has its vote; or 'unavailable'
 */
export async function demoteVoter(deps: RemovalDeps, nodeId: string): Promise<void> {
  const { store } = deps;
  // This read is linearizable, so the list of members that follows is up to date.
  const held = await readVoterHold(store);
  if (await recordDemotion(deps, nodeId)) {
    if (held?.kind === 'voter-demote') await releaseVoterHold(store, nodeId);
    return;
  }
  await changeVoters(deps, nodeId, 'voter-demote', async () => {
    await removeRaftMember(deps, nodeId);
    await returnToWorker(deps, nodeId, undefined);
  });
}

/** Records the node as a worker, if it has no etcd member. Returns false if it has one. */
export async function recordDemotion(deps: RemovalDeps, nodeId: string): Promise<boolean> {
  if ((await memberOf(deps.store, await deps.admin.members(), nodeId)) !== undefined) return false;
  await returnToWorker(deps, nodeId, undefined);
  return true;
}
