/** Takes a voter, or one that learns, out of the group for good: its vote first, then its name. */
import { keys } from '../../base/store-keys.ts';
import { ClusterError } from '../../errors.ts';
import { memberOf } from '../../members/peer-address.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Raft } from '../../ports/raft.ts';
import type { RaftAdmin } from '../../ports/raft-admin.ts';
import type { Store } from '../../ports/store.ts';
import { whenSettled } from '../settled.ts';
import { quorumOf } from '../update/quorum.ts';
import { changeVoters } from './change.ts';

export interface RemovalDeps {
  store: Store;
  admin: Pick<RaftAdmin, 'members' | 'removeMember'>;
  raft: Pick<Raft, 'getPeers' | 'moveRaftLeader'>;
  clock: Clock;
}

/**
 * Removes a voter or learner permanently: first its etcd member, then its records.
 * @throws ClusterError 'update-running', 'quorum-unsafe', or 'unavailable', after which the leader finishes it
 * (finish.ts)
 */
export async function removeVoter(deps: RemovalDeps, nodeId: string): Promise<void> {
  await changeVoters(deps, nodeId, 'voter-remove', () => takeOut(deps, nodeId));
}

/** The caller must have the voter hold. Safe to repeat after an interruption. Throws as `removeVoter`. */
export async function takeOut(deps: RemovalDeps, nodeId: string): Promise<void> {
  const { store, admin, clock } = deps;
  const member = await memberOf(store, await admin.members(), nodeId);
  if (member !== undefined) {
    if (member.kind === 'voter') await refuseWithoutQuorum(deps, nodeId);
    await whenSettled(clock, () => admin.removeMember(member.memberId));
  }
  await forgetNode(store, nodeId);
}

/** Deletes a removed node's keys from the store. Throws ClusterError 'unavailable'. */
export async function forgetNode(store: Pick<Store, 'txn'>, nodeId: string): Promise<void> {
  const known = [keys.node, keys.member, keys.audit, keys.probe, keys.writeGap];
  await store.txn(
    [],
    known.map((key) => ({ remove: key(nodeId) })),
  );
}

/** The remaining voters must have a healthy quorum among themselves (P1). Moves the Raft leader to one of them. */
async function refuseWithoutQuorum({ raft }: RemovalDeps, nodeId: string): Promise<void> {
  const voters = (await raft.getPeers()).filter((peer) => peer.kind === 'voter');
  const others = voters.filter((peer) => peer.nodeId !== nodeId);
  const healthy = others.filter((peer) => peer.healthy);
  if (others.length === 0 || healthy.length < quorumOf(others.length)) {
    throw new ClusterError('quorum-unsafe', `without ${nodeId} the cluster would have no quorum`, {
      nodeId,
      seen: `${healthy.length} of the ${others.length} other voters healthy`,
      wanted: `${quorumOf(others.length)}`,
      next: others.length === 0 ? 'the last voter cannot be removed' : 'bring the other voters back first',
    });
  }
  const [heir] = healthy;
  const leads = voters.some((peer) => peer.nodeId === nodeId && peer.isRaftLeader);
  if (leads && heir !== undefined) await raft.moveRaftLeader(heir.nodeId);
}
