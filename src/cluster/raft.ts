/** Implements the `Raft` port: polls each etcd member, presents the members as nodes, and moves the Raft leader. */
import { asClusterError, ClusterError } from '../errors.ts';
import type { Clock } from '../ports/clock.ts';
import type { Raft, RaftAdmin, RaftMember, RaftMemberStatus, RaftPeer } from '../ports/raft.ts';
import { quorumOf } from '../rollout/quorum.ts';
import type { LeadershipHandle } from './leadership/leadership.ts';

/** Timeout of a member's status request, ms. */
const statusTimeoutMs = 1_000;
/** How long a move of the Raft leader may take until the group agrees, ms. */
const moveTimeoutMs = 5_000;

export interface RaftOptions {
  admin: RaftAdmin;
  leadership: Pick<LeadershipHandle, 'isLeader' | 'leadership' | 'handOver'>;
  clock: Clock;
}

export interface RaftView extends Raft {
  /** nodeId of the Raft leader according to the members with the highest term; null if unknown. */
  raftLeader(): Promise<string | null>;
  /**
   * Asks only this node's member whether it is the Raft leader, which is a quarter of the requests of `raftLeader`.
   * Null if it does not respond, or if no earlier call has seen it. A member that is cut off may be wrong for an
   * election timeout.
   */
  claimsRaftLeadership(nodeId: string): Promise<boolean | null>;
}

/** A view of the Raft group for a process that never holds the leadership. */
export function createRaftObserver(admin: RaftAdmin, clock: Clock): RaftView {
  const noLeader = { leader: null, epoch: 0 };
  const leadership = { isLeader: () => false, leadership: async () => noLeader, handOver: async () => false };
  return createRaft({ admin, leadership, clock });
}

export function createRaft(options: RaftOptions): RaftView {
  const { admin, leadership, clock } = options;

  let lastMembers: RaftMember[] = [];
  const askAll = async (timeoutMs = statusTimeoutMs): Promise<RaftMemberResponse[]> => {
    lastMembers = await admin.members();
    return Promise.all(lastMembers.map((member) => askMember(admin, member, timeoutMs)));
  };

  /** A status asks for the peers and the term at once. They share a round that begins after both calls. */
  let nextRound: Promise<RaftMemberResponse[]> | null = null;
  const askSoon = (): Promise<RaftMemberResponse[]> => {
    nextRound ??= Promise.resolve().then(() => {
      nextRound = null;
      return askAll();
    });
    return nextRound;
  };

  const moveRaftLeader = async (toNodeId: string): Promise<void> => {
    const answers = await askAll();
    const target = answers.find((answer) => answer.member.name === toNodeId);
    if (target?.member.kind !== 'voter') {
      throw new ClusterError('not-found', `${toNodeId} has no voter in the Raft group`, {
        nodeId: toNodeId,
        seen: answers.map((answer) => nameOf(answer.member)).join(', '),
        wanted: 'a voter of that name',
      });
    }
    const leaderId = leaderOf(answers);
    if (leaderId === target.member.memberId) return;
    // A transfer to an unreachable member blocks all writes until etcd abandons it.
    if (!target.status || target.status.leaderMemberId === '') {
      const seen = target.error || 'it sees no Raft leader';
      throw new ClusterError('unavailable', `${toNodeId} cannot become the Raft leader now`, {
        nodeId: toNodeId,
        seen,
      });
    }
    const leader = answers.find((answer) => answer.member.memberId === leaderId);
    if (!leader) throw new ClusterError('unavailable', 'the Raft group has no leader now', { next: 'try again' });
    await admin.moveLeader(leader.address, target.member.memberId);
    const endsAtMs = clock.nowMs() + moveTimeoutMs;
    for (;;) {
      const seen = await askAll(300);
      // A majority of the full group must see the new leader, not only the one that answered the command.
      const agree = seen.filter((one) => one.status?.leaderMemberId === target.member.memberId).length;
      if (agree >= quorumOf(votersOf(seen))) return;
      if (clock.nowMs() >= endsAtMs) {
        throw new ClusterError('unavailable', `the Raft leader did not move to ${toNodeId}`, {
          nodeId: toNodeId,
          seen: `${agree} of ${votersOf(seen)} members agree after ${moveTimeoutMs} ms`,
          wanted: `${quorumOf(votersOf(seen))}`,
        });
      }
      await clock.sleep(20);
    }
  };

  return {
    getPeers: async () => toPeers(await askSoon()),
    term: async () => Math.max(0, ...(await askSoon()).map((answer) => answer.status?.term ?? 0)),
    raftLeader: async () => toPeers(await askSoon()).find((peer) => peer.isRaftLeader)?.nodeId ?? null,
    async claimsRaftLeadership(nodeId) {
      const member = lastMembers.find(({ name }) => name === nodeId);
      if (member === undefined) return null;
      const { status } = await askMember(admin, member, statusTimeoutMs);
      return status === null ? null : status.leaderMemberId === member.memberId;
    },
    isLeader: () => leadership.isLeader(),
    leadership: () => leadership.leadership(),
    moveRaftLeader,
    handOver: (toNodeId) => leadership.handOver(toNodeId),
  };
}

/** A member's response to a status request. */
export interface RaftMemberResponse {
  member: RaftMember;
  address: string;
  status: RaftMemberStatus | null;
  error: string;
}

/** Requests the status of one member, only at its own address. Never throws. */
export async function askMember(
  admin: Pick<RaftAdmin, 'status'>,
  member: RaftMember,
  timeoutMs: number,
): Promise<RaftMemberResponse> {
  const address = member.addresses[0] ?? '';
  if (address === '') return { member, address, status: null, error: 'it has never started' };
  try {
    const status = await admin.status(address, timeoutMs);
    if (status.memberId === member.memberId) return { member, address, status, error: '' };
    return { member, address, status: null, error: `another member (${status.memberId}) answers at ${address}` };
  } catch (thrown) {
    const { message, detail } = asClusterError(thrown);
    return { member, address, status: null, error: `${address}: ${detail.seen ?? message}` };
  }
}

export const nameOf = (member: RaftMember): string => member.name || member.memberId;
export const votersOf = (answers: RaftMemberResponse[]): number =>
  answers.filter((answer) => answer.member.kind === 'voter').length;

/** memberId of the leader that the members of the highest term name; '' for none. */
export function leaderOf(answers: RaftMemberResponse[]): string {
  const newest = Math.max(0, ...answers.map((answer) => answer.status?.term ?? 0));
  return answers.find((one) => one.status?.term === newest && one.status.leaderMemberId)?.status?.leaderMemberId ?? '';
}

/** The members as nodes, by nodeId. */
export function toPeers(answers: RaftMemberResponse[]): RaftPeer[] {
  const leader = leaderOf(answers);
  return answers
    .map(({ member, status, error }): RaftPeer => {
      const reason = status === null ? error : problemOf(status);
      return {
        nodeId: nameOf(member),
        memberId: member.memberId,
        kind: member.kind,
        healthy: reason === '',
        appliedIndex: status?.appliedIndex ?? null,
        isRaftLeader: status !== null && member.memberId === leader && leader !== '',
        ...(status === null ? {} : { storeBytes: status.dbSizeBytes, version: status.version }),
        reason,
      };
    })
    .sort((a, b) => (a.nodeId < b.nodeId ? -1 : 1));
}

function problemOf(status: RaftMemberStatus): string {
  if (status.leaderMemberId === '') return 'it sees no Raft leader';
  return status.errors.join('; ');
}
