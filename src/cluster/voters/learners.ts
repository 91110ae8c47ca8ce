/**
 * A new voter starts as a learner. The leader promotes it when it has nearly caught up and its lag is not growing. A
 * learner that makes no progress for five minutes is removed, because the Raft group allows only one learner at a time.
 */
import { keys } from '../../base/store-keys.ts';
import { asClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Logger } from '../../ports/logger.ts';
import type { Raft, RaftAdmin, RaftMember } from '../../ports/raft.ts';
import type { Store } from '../../ports/store.ts';
import type { LiveMembership } from '../members/membership.ts';
import { peerAddressOf, peerOfRecord } from '../members/peer-address.ts';
import { changeVoters, removeUnderHold } from './change.ts';
import { readMember, returnToWorker } from './promotion.ts';

export interface LearnerWatchDeps {
  admin: RaftAdmin;
  raft: Pick<Raft, 'isLeader' | 'getPeers' | 'moveRaftLeader'>;
  membership: Pick<LiveMembership, 'lastView'>;
  store: Store;
  clock: Clock;
  logger: Logger;
  /**
   * Interval while there is no learner, ms. This reads only the cached membership: a learner's node is not active yet.
   * Default 1,000.
   */
  idleMs?: number;
}

/** Interval between polls of a learner, ms. */
const pollMs = 5_000;
/** The largest lag that allows a promotion, in Raft entries. */
const maxLagEntries = 1_000;
/** How long a learner may make no progress, ms. */
export const stallTimeoutMs = 300_000;

interface Progress {
  memberId: string;
  /** Lag in Raft entries; infinite while the learner does not respond. */
  behind: number;
  /** When the lag last decreased, ms. */
  atMs: number;
}

/** Promotes or removes learners while this node is the leader, until `signal` aborts. Never rejects. */
export async function watchLearners(deps: LearnerWatchDeps, signal: AbortSignal): Promise<void> {
  const { clock, logger, raft, membership, idleMs = 1_000 } = deps;
  let seen: Progress | null = null;
  while (!signal.aborted) {
    try {
      const nodes = raft.isLeader() ? membership.lastView().nodes : [];
      const mayHaveLearner = nodes.some(({ role, status }) => role === 'voter' && status !== 'active');
      seen = mayHaveLearner ? await checkLearner(deps, seen) : null;
    } catch (thrown) {
      logger.debug({ error: asClusterError(thrown).message }, 'cannot check learners, will retry');
    }
    await clock.sleep(seen === null ? idleMs : pollMs, signal, 'poll');
  }
}

/** Returns null if no learner is left. */
async function checkLearner(deps: LearnerWatchDeps, seen: Progress | null): Promise<Progress | null> {
  const { admin, clock, logger } = deps;
  const members = await admin.members();
  const learner = members.find((one) => one.kind === 'learner');
  if (learner === undefined) return null;
  const { memberId } = learner;
  const behind = await entriesBehind(admin, members, learner);
  const before =
    seen?.memberId === memberId ? seen : { memberId, behind: Number.POSITIVE_INFINITY, atMs: clock.nowMs() };
  if (behind <= maxLagEntries && behind <= before.behind) {
    await changeVoters(deps, learner.name, 'voter-promote', () => admin.promote(memberId));
    logger.info({ member: learner.name, behind }, 'learner caught up and was promoted to voter');
    return null;
  }
  if (behind < before.behind) return { memberId, behind, atMs: clock.nowMs() };
  if (clock.nowMs() - before.atMs < stallTimeoutMs) return before;
  await removeLearner(deps, learner);
  return null;
}

async function entriesBehind(admin: RaftAdmin, members: RaftMember[], learner: RaftMember): Promise<number> {
  const appliedBy = async (member: RaftMember): Promise<number | null> => {
    const [address] = member.addresses;
    if (address === undefined) return null;
    return (await admin.status(address).catch(() => null))?.appliedIndex ?? null;
  };
  const [own, ...others] = await Promise.all([learner, ...members.filter((one) => one !== learner)].map(appliedBy));
  const newest = Math.max(0, ...others.flatMap((one) => (one === null ? [] : [one])));
  return own == null || newest === 0 ? Number.POSITIVE_INFINITY : Math.max(0, newest - own);
}

/** Removes the learner under the voter hold. voters/finish.ts handles a learner that belongs to no node. */
async function removeLearner(deps: LearnerWatchDeps, { memberId, name, peerUrls }: RaftMember): Promise<void> {
  const { admin, store, logger } = deps;
  const nodeId = name || (await nodeAt(store, peerAddressOf({ peerUrls })));
  if (nodeId === undefined) return;
  // A worker loses only its learner. An interrupted removal would be completed for the whole node.
  const wasWorker = (await readMember(store, nodeId))?.promotion !== undefined;
  await changeVoters(deps, nodeId, wasWorker ? 'voter-join' : 'voter-remove', async () => {
    const now = (await admin.members()).find((one) => one.memberId === memberId);
    if (now?.kind === 'voter') return; // It was promoted meanwhile.
    await (wasWorker ? returnToWorker(deps, nodeId, now) : removeUnderHold(deps, nodeId));
    logger.error({ member: nodeId }, 'learner did not catch up and was removed; it can join again');
  });
}

/** The node whose record has this peer address. */
async function nodeAt(store: Store, peer: string): Promise<string | undefined> {
  const record = (await store.list(keys.members)).find(({ value }) => peerOfRecord(value) === peer);
  return record?.key.slice(keys.members.length);
}
