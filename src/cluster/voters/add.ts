/** A host that is to vote begins as a learner; the leader gives it its vote when it has caught up (aftercare/learners.ts). */
import { asClusterError, ClusterError } from '../../errors.ts';
import { peerAddressOf } from '../../members/peer-address.ts';
import type { Clock } from '../../ports/clock.ts';
import type { RaftAdmin, RaftMember } from '../../ports/raft-admin.ts';
import type { Store } from '../../ports/store.ts';
import { whenSettled } from '../settled.ts';
import { changeVoters } from './change.ts';

/** More voters make a group slower, not safer. */
const votersMost = 7;

export interface AdditionDeps {
  admin: Pick<RaftAdmin, 'members' | 'status' | 'addLearner' | 'removeMember'>;
  clock: Clock;
}

/**
 * Adds the node to the Raft group and registers it, or does neither. The leader cleans up after an interruption
 * (finish.ts). Returns the previous members.
 * @throws ClusterError 'refused', 'update-running', 'quorum-unsafe', 'unavailable', and what `register` throws
 */
export async function joinAsLearner(
  deps: AdditionDeps & { store: Store },
  { nodeId, peer }: { nodeId: string; peer: string },
  register: () => Promise<void>,
): Promise<RaftMember[]> {
  return changeVoters(deps, nodeId, 'voter-join', async () => {
    const before = await addLearner(deps, nodeId, peer);
    try {
      await register();
    } catch (thrown) {
      // For example, the token has expired. If the store is unavailable, the hold stays and the leader cleans up.
      if (asClusterError(thrown).code !== 'unavailable') await takeBack(deps, peer);
      throw thrown;
    }
    return before;
  });
}

async function takeBack({ admin, clock }: AdditionDeps, peer: string): Promise<void> {
  const learner = (await admin.members()).find((one) => one.kind === 'learner' && peerAddressOf(one) === peer);
  if (learner !== undefined) await whenSettled(clock, () => admin.removeMember(learner.memberId));
}

/**
 * Returns the previous members.
 * @param peer HOST:PORT at which the other members reach the new one
 * @throws ClusterError 'refused' or 'unavailable'; the call is safe to repeat
 */
async function addLearner({ admin, clock }: AdditionDeps, nodeId: string, peer: string): Promise<RaftMember[]> {
  const members = await admin.members();
  // The node's own learner, left by an attempt whose response was lost, does not block the join.
  const left = members.find((one) => peerAddressOf(one) === peer);
  const before = members.filter((one) => one !== left);
  await refuseNow(admin, nodeId, before);
  if (left?.kind === 'voter') {
    throw new ClusterError('refused', `another voter already uses ${peer}`, {
      nodeId,
      seen: left.name || left.memberId,
      wanted: 'an unused address',
      next: `if that voter is permanently lost: claudecluster nodes remove ${left.name || left.memberId} --dead`,
    });
  }
  if (left !== undefined) await whenSettled(clock, () => admin.removeMember(left.memberId));
  await whenSettled(clock, () => admin.addLearner(`https://${peer}`));
  return before;
}

/** Allows one learner at a time, and none while a member is down. */
async function refuseNow(admin: AdditionDeps['admin'], nodeId: string, members: RaftMember[]): Promise<void> {
  const refuse = (why: string, seen: string, next: string): ClusterError =>
    new ClusterError('refused', `${nodeId} cannot become a voter now: ${why}`, { nodeId, seen, next });
  const learner = members.find((one) => one.kind === 'learner');
  if (learner !== undefined) {
    const next = 'try again when it has joined: the token is still valid';
    throw refuse('another voter is still joining', learner.name || learner.memberId, next);
  }
  if (members.length >= votersMost) {
    throw refuse(
      `the limit is ${votersMost} voters`,
      `${members.length} voters`,
      'join as a worker: token create --role worker',
    );
  }
  for (const member of members) {
    const alive = await admin.status(member.addresses[0] ?? '').catch(() => null);
    if (alive !== null) continue;
    const name = member.name || member.memberId;
    const next = `bring ${name} back, or remove it first: claudecluster nodes remove ${name} --dead`;
    throw refuse('a voter does not answer', name, next);
  }
}
