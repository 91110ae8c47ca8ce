/**
 * Adds and removes voters: one change at a time, never during an update or while a voter is out of service (P1). Each
 * change runs under the voter hold (../voter-hold.ts). A new voter starts as a learner, which the leader promotes when
 * it has caught up (learners.ts). The leader also finishes interrupted changes (finish.ts).
 */
import { shareText } from '../../base/share-text.ts';
import { keys } from '../../base/store-keys.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Raft, RaftAdmin, RaftMember } from '../../ports/raft.ts';
import type { Store } from '../../ports/store.ts';
import { quorumOf } from '../../rollout/quorum.ts';
import { memberOf, peerAddressOf } from '../members/peer-address.ts';
import { nameOf } from '../raft.ts';
import { acquireVoterHold, releaseVoterHold, type VoterChange } from '../voter-hold.ts';

/**
 * Runs `work` under the voter hold. If `work` fails with 'unavailable', the hold stays, and the leader finds out
 * whether the change was applied.
 * @throws what `work` throws, or ClusterError 'update-running', or 'quorum-unsafe' with the holder
 */
export async function changeVoters<T>(
  { store, clock }: { store: Store; clock: Pick<Clock, 'wallIso'> },
  nodeId: string,
  change: VoterChange,
  work: () => Promise<T>,
): Promise<T> {
  if ((await store.get(keys.update)) !== null) {
    const next = 'wait for it, or abort it: claudecluster updates abort';
    throw new ClusterError('update-running', 'cannot change the voters while an update is running', { next });
  }
  await acquireVoterHold({ store, clock }, nodeId, change);
  try {
    const done = await work();
    await releaseVoterHold(store, nodeId).catch(() => false);
    return done;
  } catch (thrown) {
    if (asClusterError(thrown).code !== 'unavailable') await releaseVoterHold(store, nodeId).catch(() => false);
    throw thrown;
  }
}

/** More voters make a group slower, not safer. */
const maxVoters = 7;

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
      if (asClusterError(thrown).code !== 'unavailable') await removeLearnerAt(deps, peer);
      throw thrown;
    }
    return before;
  });
}

async function removeLearnerAt({ admin, clock }: AdditionDeps, peer: string): Promise<void> {
  const learner = (await admin.members()).find((one) => one.kind === 'learner' && peerAddressOf(one) === peer);
  if (learner !== undefined) await retryMemberChange(clock, () => admin.removeMember(learner.memberId));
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
  await refuseUnsafeJoin(admin, nodeId, before);
  if (left?.kind === 'voter') {
    throw new ClusterError('refused', `another voter already uses ${peer}`, {
      nodeId,
      seen: nameOf(left),
      wanted: 'an unused address',
      next: `if that voter is permanently lost: claudecluster nodes remove ${nameOf(left)} --dead`,
    });
  }
  if (left !== undefined) await retryMemberChange(clock, () => admin.removeMember(left.memberId));
  await retryMemberChange(clock, () => admin.addLearner(`https://${peer}`));
  return before;
}

/** Allows one learner at a time, and none while a member is down. */
async function refuseUnsafeJoin(admin: AdditionDeps['admin'], nodeId: string, members: RaftMember[]): Promise<void> {
  const refuse = (why: string, seen: string, next: string): ClusterError =>
    new ClusterError('refused', `${nodeId} cannot become a voter now: ${why}`, { nodeId, seen, next });
  const learner = members.find((one) => one.kind === 'learner');
  if (learner !== undefined) {
    const next = 'try again when it has joined: the token is still valid';
    throw refuse('another voter is still joining', nameOf(learner), next);
  }
  if (members.length >= maxVoters) {
    throw refuse(
      `the limit is ${maxVoters} voters`,
      `${members.length} voters`,
      'join as a worker: token create --role worker',
    );
  }
  for (const member of members) {
    const alive = await admin.status(member.addresses[0] ?? '').catch(() => null);
    if (alive !== null) continue;
    const name = nameOf(member);
    const next = `bring ${name} back, or remove it first: claudecluster nodes remove ${name} --dead`;
    throw refuse('a voter does not answer', name, next);
  }
}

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
  await changeVoters(deps, nodeId, 'voter-remove', () => removeUnderHold(deps, nodeId));
}

/** The caller must have the voter hold. Safe to repeat after an interruption. Throws as `removeVoter`. */
export async function removeUnderHold(deps: RemovalDeps, nodeId: string): Promise<void> {
  await removeRaftMember(deps, nodeId);
  await forgetNode(deps.store, nodeId);
}

/** Takes the node out of the Raft group, if it is in it. The caller must have the voter hold. Throws as `removeVoter`. */
export async function removeRaftMember(deps: RemovalDeps, nodeId: string): Promise<void> {
  const { store, admin, clock } = deps;
  const member = await memberOf(store, await admin.members(), nodeId);
  if (member === undefined) return;
  if (member.kind === 'voter') await refuseWithoutQuorum(deps, nodeId);
  await retryMemberChange(clock, () => admin.removeMember(member.memberId));
}

/** Deletes a removed node's keys from the store. Throws ClusterError 'unavailable'. */
export async function forgetNode(store: Pick<Store, 'txn'>, nodeId: string): Promise<void> {
  const known = [keys.node, keys.member, keys.audit, keys.probe, keys.writeGap, keys.labelsOf, keys.hostKey];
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
      seen:
        others.length === 0 ? 'no other voter' : `${shareText(healthy.length, others.length, 'other voter')} healthy`,
      wanted: `${quorumOf(others.length)}`,
      next: others.length === 0 ? 'the last voter cannot be removed' : 'bring the other voters back first',
    });
  }
  const [nextLeader] = healthy;
  const leads = voters.some((peer) => peer.nodeId === nodeId && peer.isRaftLeader);
  if (leads && nextLeader !== undefined) await raft.moveRaftLeader(nextLeader.nodeId);
}

const retryForMs = 15_000;
const retryPauseMs = 500;

/**
 * Retries a member change for up to 15 s, because etcd accepts one only after all members have been connected for five
 * seconds. etcd has no specific code for this, so its text is matched. Throws any other error of `change` immediately.
 */
export async function retryMemberChange<T>(
  clock: Pick<Clock, 'nowMs' | 'sleep'>,
  change: () => Promise<T>,
): Promise<T> {
  const until = clock.nowMs() + retryForMs;
  for (;;) {
    try {
      return await change();
    } catch (thrown) {
      const { detail } = asClusterError(thrown);
      if (!/unhealthy cluster/.test(detail.seen ?? '') || clock.nowMs() >= until) throw thrown;
      await clock.sleep(retryPauseMs);
    }
  }
}
