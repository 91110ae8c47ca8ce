/**
 * The leader finishes a voter change that was interrupted by a crash. It completes a removal, or cancels it if the
 * other voters would have no quorum. It also removes a learner that belongs to no voter, even when no change is in
 * progress, because such a learner blocks every update and every join.
 */
import { parseOrNull } from '../../base/parse-as.ts';
import { keys } from '../../base/store-keys.ts';
import { asClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Logger } from '../../ports/logger.ts';
import type { Raft, RaftMember } from '../../ports/raft.ts';
import { hasNeverStarted, peerAddressOf, peerOfRecord } from '../members/peer-address.ts';
import { memberRecordSchema } from '../members/records.ts';
import { readVoterHold, releaseVoterHold, type VoterHold, voterChangeOf } from '../voter-hold.ts';
import { changeVoters, type RemovalDeps, removeUnderHold, retryMemberChange } from './change.ts';
import { recordDemotion } from './demotion.ts';
import { stallTimeoutMs } from './learners.ts';
import { returnToWorker } from './promotion.ts';

export interface FinishDeps extends RemovalDeps {
  raft: Pick<Raft, 'isLeader' | 'getPeers' | 'moveRaftLeader'>;
  clock: Clock;
  logger: Logger;
}

/** Interval between polls, ms. */
const pollMs = 5_000;
/** A change counts as interrupted after this time, ms. etcd may take 15 s to accept it (`retryMemberChange`). */
const interruptedAfterMs = 40_000;
/** Interval between checks for learners that belong to no node, ms. */
const orphanPollMs = 20_000;
/** How long a learner may belong to no node, ms. A joining host gets its learner first, and then its record. */
const orphanMs = 60_000;

interface SeenHold {
  held: VoterHold;
  /** When this leader first saw it, ms. */
  sinceMs: number;
}

interface Orphan {
  memberId: string;
  /** When this leader first saw it, ms. */
  sinceMs: number;
}

/** Finishes interrupted changes while this node is the leader, until `signal` aborts. Never rejects. */
export async function finishVoterChanges(deps: FinishDeps, signal: AbortSignal): Promise<void> {
  const { clock, logger, raft } = deps;
  let seen: SeenHold | null = null;
  let orphan: Orphan | null = null;
  let checkedMs = Number.NEGATIVE_INFINITY;
  while (!signal.aborted) {
    try {
      if (!raft.isLeader()) [seen, orphan] = [null, null];
      else {
        seen = await checkHold(deps, seen);
        if (clock.nowMs() - checkedMs >= orphanPollMs) {
          checkedMs = clock.nowMs();
          orphan = await checkOrphan(deps, orphan);
        }
      }
    } catch (thrown) {
      logger.debug({ error: asClusterError(thrown).message }, 'cannot finish a voter change, will retry');
    }
    await clock.sleep(pollMs, signal, 'poll');
  }
}

/** Returns null if no change is in progress. */
async function checkHold(deps: FinishDeps, seen: SeenHold | null): Promise<SeenHold | null> {
  const { store, clock, logger } = deps;
  const held = await readVoterHold(store);
  if (held === null || voterChangeOf(held) === null) return null;
  const nowMs = clock.nowMs();
  const isSame = seen?.held.nodeId === held.nodeId && seen.held.kind === held.kind && seen.held.at === held.at;
  const since = isSame && seen !== null ? seen : { held, sinceMs: nowMs };
  if (nowMs - since.sinceMs < interruptedAfterMs) return since;
  const outcome = await finishChange(deps, held);
  await releaseVoterHold(store, held.nodeId);
  logger.warn({ ...held, outcome }, 'cleaned up an interrupted voter change');
  return null;
}

/**
 * Returns null if no orphan is left. Throws ClusterError 'update-running' or 'quorum-unsafe' while changes are blocked.
 */
async function checkOrphan(deps: FinishDeps, seen: Orphan | null): Promise<Orphan | null> {
  const { clock, logger } = deps;
  const found = await findOrphan(deps);
  if (found === undefined) return null;
  const { memberId } = found.learner;
  const since = seen?.memberId === memberId ? seen : { memberId, sinceMs: clock.nowMs() };
  if (clock.nowMs() - since.sinceMs < (found.worker === undefined ? orphanMs : stallTimeoutMs)) return since;
  // A joining host has the voter hold until its record exists, so the second check, under the hold, decides.
  const outcome = await changeVoters(deps, memberId, 'voter-remove', () => removeOrphan(deps));
  logger.warn(
    { memberId, peer: peerAddressOf(found.learner), worker: found.worker, outcome },
    'found a learner that belongs to no voter',
  );
  return null;
}

/** Returns the outcome for the log. Throws ClusterError 'unavailable', and the next poll retries. */
async function finishChange(deps: FinishDeps, { nodeId, kind }: VoterHold): Promise<string> {
  if (kind === 'voter-remove') {
    try {
      await removeUnderHold(deps, nodeId);
      return 'removed';
    } catch (thrown) {
      const error = asClusterError(thrown);
      if (error.code === 'unavailable') throw error;
      return `cancelled: ${error.message}`;
    }
  }
  if (kind === 'voter-demote') return (await recordDemotion(deps, nodeId)) ? 'demoted' : 'still a voter';
  return kind === 'voter-join' ? removeOrphan(deps) : 'promotion will be checked again';
}

/** Removes a learner that belongs to no voter. Its host got no response, and starts over when it retries. */
async function removeOrphan(deps: FinishDeps): Promise<string> {
  const orphan = await findOrphan(deps);
  if (orphan === undefined) return 'admitted';
  const { learner, worker } = orphan;
  if (worker !== undefined) await returnToWorker(deps, worker, learner);
  else await retryMemberChange(deps.clock, () => deps.admin.removeMember(learner.memberId));
  return 'learner removed';
}

/** A learner that never started and that no node's record names, or that of a worker that did not start as a voter. */
async function findOrphan({ store, admin }: FinishDeps): Promise<{ learner: RaftMember; worker?: string } | undefined> {
  const learner = (await admin.members()).find((one) => one.kind === 'learner');
  if (learner === undefined) return undefined;
  const owners = (await store.list(keys.members))
    .filter(({ value }) => peerOfRecord(value) === peerAddressOf(learner))
    .map(({ value }) => parseOrNull(value, memberRecordSchema));
  if (owners.some((one) => one?.role !== 'worker')) return undefined;
  const worker = owners[0]?.nodeId;
  if (worker !== undefined) return { learner, worker };
  return hasNeverStarted(learner) ? { learner } : undefined;
}
