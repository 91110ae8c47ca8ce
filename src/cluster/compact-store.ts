/** Reclaims space in the store: compacts the key history, defragments each member, and enables writes again. */
import { quotaBytes } from '../base/store-limits.ts';
import { ClusterError } from '../errors.ts';
import type { Clock } from '../ports/clock.ts';
import type { RaftAdmin, RaftMember, StoreSpace } from '../ports/raft.ts';
import { quorumOf } from '../rollout/quorum.ts';
import { askMember, leaderOf, nameOf, type RaftMemberResponse, votersOf } from './raft.ts';

export interface CompactDeps {
  admin: Pick<RaftAdmin, 'members' | 'status' | 'alarms'> & StoreSpace;
  clock: Clock;
  /** Why the voters must not be disturbed now, or ''. Called only while the store accepts writes. */
  busy(): Promise<string>;
  report(text: string): Promise<void>;
}

export interface Compacted {
  members: { nodeId: string; beforeBytes: number; afterBytes: number }[];
  /** The store was rejecting writes, and now accepts them again. */
  disarmed: boolean;
}

/** Timeout of a member's status request, ms. */
const statusMs = 3_000;
/** How long a member may take to respond again and catch up, ms. */
const catchUpTimeoutMs = 120_000;

/**
 * Defragments one member at a time, each after the previous one has caught up, and the Raft leader last. It is safe to
 * run again after an interruption.
 * @throws ClusterError 'refused' or 'quorum-unsafe' before it starts, 'unavailable' if a member does not return, or
 * 'operator-needed' if the current keys fill the store
 */
export async function compactStore(deps: CompactDeps): Promise<Compacted> {
  const { admin, report } = deps;
  const alarms = await admin.alarms();
  const full = alarms.filter(({ alarm }) => alarm.toLowerCase() === 'nospace');
  const answers = await askAll(deps);
  if (full.length === 0) await refuseIfUnsafe(deps, answers);
  await report('compacting the key history of the store');
  await admin.compact();
  const leader = leaderOf(answers);
  const responding = answers.filter(({ status }) => status !== null);
  const members: Compacted['members'] = [];
  for (const { member, address, status } of responding.toSorted(
    (a, b) => +isMember(a, leader) - +isMember(b, leader),
  )) {
    const nodeId = nameOf(member);
    await report(`${nodeId}: defragmenting its database; it does not respond meanwhile`);
    await admin.defragment(address);
    members.push({ nodeId, beforeBytes: status?.dbSizeBytes ?? 0, afterBytes: await waitForCatchUp(deps, member) });
  }
  const [largest] = members.toSorted((a, b) => b.afterBytes - a.afterBytes);
  if (full.length > 0 && largest !== undefined && largest.afterBytes >= quotaBytes) {
    throw new ClusterError('operator-needed', 'the store is still full after compaction', {
      seen: `${largest.afterBytes} bytes on ${largest.nodeId} after defragmentation`,
      wanted: `less than ${quotaBytes}`,
      next: 'delete keys that are not below /claudecluster/ (etcdctl get / --prefix --keys-only), then run the same command again',
    });
  }
  for (const { memberId } of full) await admin.disarmNoSpace(memberId);
  return { members, disarmed: full.length > 0 };
}

const isMember = ({ member }: RaftMemberResponse, memberId: string): boolean => member.memberId === memberId;

const askAll = async ({ admin }: CompactDeps): Promise<RaftMemberResponse[]> =>
  Promise.all((await admin.members()).map((member) => askMember(admin, member, statusMs)));

/** Skipped for a full store: it has no writes to delay, and nothing makes progress until it is compacted. */
async function refuseIfUnsafe({ busy }: CompactDeps, answers: RaftMemberResponse[]): Promise<void> {
  const why = await busy();
  if (why !== '')
    throw new ClusterError('refused', why, { next: 'wait until it has finished, then run the same command again' });
  const voters = votersOf(answers);
  const unreachable = answers.filter(({ member, status }) => member.kind === 'voter' && status === null);
  // With one or two voters, writes pause, as they do at every restart.
  if (voters < 3 || voters - unreachable.length - 1 >= quorumOf(voters)) return;
  throw new ClusterError('quorum-unsafe', 'defragmenting pauses each voter, which would leave no quorum now', {
    seen: unreachable.map(({ member, error }) => `${nameOf(member)}: ${error}`).join('; '),
    next: 'bring it back, or remove it: claudecluster nodes remove NODE --dead',
  });
}

/** Waits until the member has caught up, and returns the size of its database in bytes. */
async function waitForCatchUp(deps: CompactDeps, member: RaftMember): Promise<number> {
  const { clock } = deps;
  const endsAtMs = clock.nowMs() + catchUpTimeoutMs;
  for (;;) {
    const answers = await askAll(deps);
    const own = answers.find((one) => one.member.memberId === member.memberId);
    const highestApplied = Math.max(0, ...answers.map(({ status }) => status?.appliedIndex ?? 0));
    // Heartbeats keep writing, so a member always lags a little.
    if (own?.status && own.status.leaderMemberId !== '' && own.status.appliedIndex + 100 >= highestApplied) {
      return own.status.dbSizeBytes;
    }
    if (clock.nowMs() >= endsAtMs) {
      throw new ClusterError('unavailable', `${nameOf(member)} did not recover after defragmentation`, {
        nodeId: nameOf(member),
        seen: own?.error || 'it is behind the others, or sees no Raft leader',
        next: 'see log/etcd.log of that node, then run the same command again',
      });
    }
    await clock.sleep(200);
  }
}
