/** Counts the requests of a new release from the proxy's counters, and after its failure those of the previous one. */
import { existsSync } from 'node:fs';
import { removeDurable, writeJsonAtomic } from '../../../base/files.ts';
import { nodePaths } from '../../../base/paths.ts';
import { sumBy } from '../../../base/sum.ts';
import { within } from '../../../base/within.ts';
import type { Outcomes, Tally, WaitingStreams } from '../../../ports/traffic.ts';
import { emptyRelease } from '../../../services/base-directory.ts';
import { addTallies, errorLimitsOf, noRequests, outcomesFrom, stallMs, withPeak } from '../../../services/errors.ts';
import { followListing, hasCandidates } from '../../../services/hangs.ts';
import type { Counters, ServiceProcess, Upstream } from '../../../services/service-host.ts';
import { openTrial, readHealthyMarker, readInstalled } from '../../trial/trial-view.ts';
import { type ProcessRecord, readProcess, specOf, writeRunFile } from '../files.ts';
import { readLastBeside, readServiceRollback } from '../instance.ts';
import type { ServiceGuardDeps } from '../ports.ts';
import { readBeside, readSwitch, readTrialProcess } from '../slots/slots.ts';
import {
  type Counted,
  type CountingOrder,
  type Counts,
  countingFile,
  hasFailed,
  isAbout,
  isOutage,
  mayHang,
  readCounted,
} from './counts.ts';

/** A request waits at most this long for the counters, ms. The watcher never waits for them. */
const requestWaitMs = 500;
const watcherWaitMs = 3_000;
/** The watcher reads them at most this often, ms. */
const everyMs = 250;
/** By then the proxy's own check has noticed a restart, and sends no request to a process that is not ready, ms. */
const noticedMs = 3_000;
/** The least time between two lists of the proxy's streams, ms. */
const listEveryMs = 400;
/** After a failure, the previous release is counted for this long, or until it has had this many requests. */
const afterLimits = { ms: 120_000, requests: 1_000 };

/** The process whose requests are counted, and the tally that they go to. */
interface Subject {
  tally: 'seen' | 'after';
  upstream: Upstream;
  incarnation: string;
}

const subjectOf = (tally: Subject['tally'], { slot, incarnation }: ServiceProcess): Subject => ({
  tally,
  upstream: slot ?? 'web',
  incarnation,
});

interface CountingRequest extends Pick<CountingOrder, 'updateId' | 'release' | 'isShare'> {
  judge?: true | undefined;
  before?: Tally | undefined;
  usual?: Outcomes | undefined;
}

/**
 * Replaces the earlier counts. Call it before the release gets a request. Throws errno errors.
 * @param beside the process that is about to get the requests, if it runs already
 */
export async function beginCounting(
  deps: ServiceGuardDeps,
  { updateId, release, isShare, judge, before = noRequests, usual }: CountingRequest,
  beside: ServiceProcess | null,
): Promise<void> {
  const { base, clock, disk } = deps;
  const spec = specOf(base, release);
  const limits = judge && spec !== null ? errorLimitsOf(spec) : null;
  if (deps.unit.proxy === undefined || (limits === null && !isShare)) return endCounting(deps);
  const previous = readInstalled(base) ?? emptyRelease;
  // The daemon does not see the long requests on a worker of the proxy that a reload has replaced.
  const waiting = usual && (await readStreams(deps, readProcess(deps)?.slot ?? 'web', requestWaitMs))?.waiting;
  const hour = { lastHour: before, ...(usual && { usual: withPeak(usual, waiting) }) };
  const order = { id: clock.randomId(8), updateId, release, previous, ...hour, limits, isShare };
  writeJsonAtomic(countingFile(base), order satisfies CountingOrder, disk);
  if (beside === null) return;
  const reading = await readCounters(deps, requestWaitMs);
  if (reading !== null) record(deps, { order, counts: null }, subjectOf('seen', beside), reading);
}

/** Throws errno errors. */
export function endCounting({ base, disk }: ServiceGuardDeps): void {
  if (existsSync(countingFile(base))) removeDurable(countingFile(base), disk);
}

/** Brings the counts up to date. A proxy that fails leaves them as they are. Throws errno errors. */
export async function countRequests(deps: ServiceGuardDeps, waitMs = requestWaitMs): Promise<void> {
  const known = readCounted(deps);
  const wanted = findSubject(deps, known);
  const reading = wanted === null ? null : await readCounters(deps, waitMs);
  if (wanted === null || reading === null) return;
  const isDue = known !== null && needsStreams(known, deps.clock.nowMs());
  const streams = isDue ? await readStreams(deps, wanted.upstream, waitMs) : undefined;
  // The process may have ended meanwhile, and another program may have counted.
  const counted = readCounted(deps);
  const subject = findSubject(deps, counted);
  if (counted !== null && subject !== null && subject.incarnation === wanted.incarnation)
    record(deps, counted, subject, reading, streams);
}

/** Whether the next reading includes the proxy's streams. */
export function needsStreams(counted: Counted, nowMs: number): boolean {
  const { listing, waiting = 0 } = counted.counts ?? {};
  if (listing !== undefined && nowMs - listing.atMs < listEveryMs) return false;
  return (waiting > 0 || hasCandidates(listing)) && mayHang(counted);
}

/** For each poll of the watcher. The function counts in the background, and returns true while it has more to count. */
export function createCounter(deps: ServiceGuardDeps): () => boolean {
  let dueMs = 0;
  return () => {
    const counted = readCounted(deps);
    const nowMs = deps.clock.nowMs();
    if (counted !== null && nowMs >= dueMs) {
      dueMs = Number.POSITIVE_INFINITY;
      void countRequests(deps, watcherWaitMs)
        .catch(() => {})
        .then(() => {
          dueMs = nowMs + everyMs;
        });
    }
    return counted !== null && countsAfter(deps, counted);
  };
}

/** An empty reading is none: taken as a beginning, it would later add all that the upstream has ever answered. */
async function readCounters({ unit, clock }: ServiceGuardDeps, waitMs: number): Promise<Counters | null> {
  const reading = unit.proxy && (await within(clock, waitMs, unit.proxy.counters()).catch(() => null));
  return reading && Object.keys(reading).length > 0 ? reading : null;
}

/** Returns undefined if the proxy does not tell within `waitMs`. */
async function readStreams(
  { unit, clock }: ServiceGuardDeps,
  upstream: Upstream,
  waitMs: number,
): Promise<WaitingStreams | undefined> {
  const asked = unit.proxy?.streams?.(upstream);
  return (asked && (await within(clock, waitMs, asked).catch(() => null))) ?? undefined;
}

/** A verdict stands, so the tally that has caused it does not change any more. */
function findSubject(deps: ServiceGuardDeps, counted: Counted | null): Subject | null {
  if (counted === null) return null;
  const trial = openTrial(deps.base);
  if (trial === null && countsAfter(deps, counted)) {
    const web = readProcess(deps);
    const isBack = web?.state === 'running' && web.release === counted.order.previous;
    return isBack && web.incarnation !== rejectedOf(counted) && isReady(deps, web) ? subjectOf('after', web) : null;
  }
  if (hasFailed(counted) || counted.counts?.after !== undefined) return null;
  if (trial === null) {
    const beside = readBeside(deps);
    return beside?.share !== undefined && isAbout(counted, beside) ? subjectOf('seen', beside) : null;
  }
  if (!isAbout(counted, trial) || existsSync(nodePaths(deps.base).trialEnding)) return null;
  const web = readTrialProcess(deps, trial);
  if (web?.state !== 'running') return null;
  return readSwitch(deps, trial) !== null || isReady(deps, web) ? subjectOf('seen', web) : null;
}

/** After a trial of secrets alone, the process that failed has the previous release too. */
const rejectedOf = ({ counts }: Counted): string | undefined => (counts?.after ? undefined : counts?.incarnation);

/** The requests that fail while a process starts in place say nothing about its release. */
function isReady({ base, bootId, clock }: ServiceGuardDeps, web: ProcessRecord): boolean {
  if (web.checked === web.incarnation || clock.nowMs() - web.startedAtMs >= noticedMs) return true;
  const marker = readHealthyMarker(base);
  return marker?.release === web.release && marker.bootId === bootId && marker.atMs > web.startedAtMs;
}

/** Whether the release was rejected for its errors, and the previous one may still turn out to fail as well. */
function countsAfter(deps: ServiceGuardDeps, counted: Counted): boolean {
  const { counts } = counted;
  if (counts === null || deps.clock.nowMs() - counts.lastMs >= afterLimits.ms) return false;
  const hasEnough = (counts.after?.requests ?? 0) >= afterLimits.requests && counts.stall === undefined;
  if (hasEnough || isOutage(counted)) return false;
  const failure = counted.order.isShare ? readLastBeside(deps).lastBeside : readServiceRollback(deps);
  return failure?.cause === 'errors' && !failure.kept && isAbout(counted, failure);
}

/** Adds what has changed since the last reading, unless that was taken for another process. */
function record(
  deps: ServiceGuardDeps,
  { order, counts }: Counted,
  subject: Subject,
  reading: Counters,
  streams?: WaitingStreams,
): void {
  const { tally, upstream, incarnation } = subject;
  const nowMs = deps.clock.nowMs();
  const none = { seen: noRequests, during: noRequests, last: {}, incarnation: '', firstMs: nowMs, lastMs: nowMs };
  const before: Counts = counts ?? { id: order.id, bootId: deps.bootId, ...none };
  const plusChange = (sum: Outcomes, of: Upstream): Outcomes =>
    before.incarnation === incarnation ? addTallies(sum, changeOf(of, before.last, reading)) : sum;
  // A worker that is missing from one reading may answer again.
  const next: Counts = { ...before, incarnation, last: { ...before.last, ...reading } };
  const change = plusChange(noRequests, upstream);
  next[tally] = addTallies(before[tally] ?? noRequests, { ...change, unconfirmed: change.abandoned ?? 0 });
  if (tally === 'seen' && order.isShare) {
    const serving = readProcess(deps)?.slot ?? 'web';
    next.during = { ...plusChange(before.during, serving), waiting: waitingIn(reading, serving) };
  }
  next.waiting = waitingIn(reading, upstream);
  if (before.incarnation !== incarnation) {
    delete next.stall;
    delete next.listing;
  }
  followUnanswered(order, next, tally, nowMs, streams);
  if (JSON.stringify(next) === JSON.stringify(counts)) return;
  writeRunFile(deps, 'counts.json', tally === 'seen' ? { ...next, lastMs: nowMs } : next);
}

const waitingIn = (reading: Counters, upstream: Upstream): number =>
  sumBy(Object.values(reading), (tallies) => tallies[upstream]?.waiting ?? 0);

/**
 * Changes `counts`. The streams confirm abandoned requests at any time. A stall lasts while the process would fail if it
 * answered none of the requests that wait. It may only be slow, so only those that are overdue after `stallMs` count.
 */
export function followUnanswered(
  order: CountingOrder,
  counts: Counts,
  tally: Subject['tally'],
  nowMs: number,
  streams?: WaitingStreams,
): void {
  const sumWith = (more: Partial<Outcomes>): Outcomes => ({ ...(counts[tally] ?? noRequests), ...more });
  const failsWith = (more: Partial<Outcomes>): boolean =>
    (tally === 'seen' ? hasFailed : isOutage)({ order, counts: { ...counts, [tally]: sumWith(more) } });
  if (streams !== undefined) {
    const { abandoned = 0, unconfirmed = 0 } = counts[tally] ?? {};
    const { listing, hung } = followListing(counts.listing, streams, abandoned);
    counts.listing = { ...listing, atMs: nowMs };
    if (hung > 0) counts[tally] = sumWith({ unconfirmed: unconfirmed - hung });
  } else if (!mayHang({ order, counts })) delete counts.listing;

  const { waiting = 0, stall } = counts;
  // Once a stream has hung, the requests that the lists have missed delay the commit too.
  const { abandoned = 0, unconfirmed = 0 } = counts[tally] ?? {};
  const hasHung = abandoned > unconfirmed || hasCandidates(counts.listing);
  if (waiting === 0 || !failsWith({ waiting, ...(hasHung && { unconfirmed: 0 }) })) delete counts.stall;
  else if (stall === undefined) counts.stall = { sinceMs: nowMs };
  else if (streams !== undefined && nowMs - (stall.checkedMs ?? stall.sinceMs) >= stallMs) {
    counts.stall = { ...stall, checkedMs: nowMs };
    const overdue = { waiting: streams.overdue };
    if (failsWith(overdue)) counts[tally] = sumWith(overdue);
  }
}

/** A worker that the last reading lacks has begun at zero since. */
function changeOf(upstream: Upstream, last: Counters, reading: Counters): Outcomes {
  return Object.entries(reading).reduce((sum, [worker, tallies]) => {
    const from = last[worker]?.[upstream] ?? noRequests;
    const to = tallies[upstream] ?? from;
    return addTallies(
      sum,
      outcomesFrom((name) => (to[name] ?? 0) - (from[name] ?? 0)),
    );
  }, noRequests);
}
