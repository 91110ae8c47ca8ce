/**
 * Reads what the guard has counted of a new release's requests, and judges it (design/traffic.md). It changes nothing,
 * so the daemon uses it too. counting.ts writes both files:
 * - data/counting.json says what to count. It outlasts a reboot, as a trial does.
 * - counts.json has the counts of this boot.
 */
import { join } from 'node:path';
import { isBuildHash } from '../../../base/build-hash.ts';
import { nodePaths } from '../../../base/paths.ts';
import { isCount, isText, readFields } from '../../../base/strict-fields.ts';
import {
  type Comparison,
  defaultErrorLimits,
  type ErrorLimits,
  type Outcomes,
  type Tally,
} from '../../../ports/traffic.ts';
import {
  comparableWith,
  describeErrors,
  type Fault,
  failsTooOften,
  faults,
  hasFault,
  isOutcomes,
  isTally,
  noRequests,
  shareOf,
  stallMs,
  tallyFor,
  tallyOf,
  withPeak,
} from '../../../services/errors.ts';
import { type Listing, suspectsHang } from '../../../services/hangs.ts';
import type { InstanceReport, ServiceRollback } from '../../../services/messages.ts';
import type { Counters } from '../../../services/service-host.ts';
import { runFile, specOf } from '../files.ts';
import type { InstanceFiles } from '../ports.ts';

export interface CountingOrder {
  id: string;
  updateId: string;
  release: string;
  /** The release that served before, and its last hour. */
  previous: string;
  lastHour: Tally;
  /** The same hour with all outcomes. Without it, only 5xx are judged. */
  usual?: Outcomes;
  /** null: the requests are only counted. */
  limits: ErrorLimits | null;
  /** The previous release serves the other clients meanwhile. */
  isShare: boolean;
}

/** The tallies and `last` change in one write, so an update that is lost or repeated counts no request twice. */
export interface Counts {
  /** Of the order. */
  id: string;
  bootId: string;
  /** The new release; the previous one during a share; the previous one after the new one has failed. */
  seen: Outcomes;
  during: Outcomes;
  after?: Outcomes;
  /** The requests that wait for the counted process now. They enter its tally only with a verdict. */
  waiting?: number;
  /** Since when they have been too many, and when the guard last found that too few of them were overdue. */
  stall?: { sinceMs: number; checkedMs?: number };
  /** The latest list of the proxy's streams, while the counters suggest a hang. */
  listing?: Listing & { atMs: number };
  /** The latest reading of each worker, and the process that it was taken for. */
  last: Counters;
  incarnation: string;
  /** The first reading for the new release, and the latest one that differed: CLOCK_MONOTONIC, ms. */
  firstMs: number;
  lastMs: number;
}

export interface Counted {
  order: CountingOrder;
  /** null before the first reading. */
  counts: Counts | null;
}

export const countingFile = (base: string): string => join(nodePaths(base).data, 'counting.json');

const isObject = (value: unknown): value is Record<string, unknown> => typeof value === 'object' && value !== null;
const isMapOf = (value: unknown, check: (one: unknown) => boolean): boolean =>
  isObject(value) && Object.values(value).every(check);
const isLimits = (value: unknown): boolean =>
  isObject(value) && Object.keys(defaultErrorLimits).every((name) => typeof value[name] === 'number');
const isSum = (value: unknown): boolean =>
  isObject(value) && Number.isFinite(value.requests) && Number.isFinite(value.failures);

/** Returns null if nothing is counted. A corrupt file reads as a missing one. Never throws. */
export function readCounted(files: InstanceFiles): Counted | null {
  const order = readFields(countingFile(files.base));
  const isOrder =
    isText(order.id) &&
    isText(order.updateId) &&
    [order.release, order.previous].every(isBuildHash) &&
    isTally(order.lastHour) &&
    isOutcomes(order.usual ?? noRequests) &&
    (order.limits === null || isLimits(order.limits));
  if (!isOrder) return null;
  const counts = readFields(runFile(files, 'counts.json'));
  const isOwn =
    counts.id === order.id &&
    counts.bootId === files.bootId &&
    [counts.seen, counts.during, counts.after ?? noRequests].every(isSum) &&
    [counts.firstMs, counts.lastMs].every(isCount) &&
    (counts.listing === undefined || (isObject(counts.listing) && Array.isArray(counts.listing.silent))) &&
    isMapOf(counts.last, (worker) => isMapOf(worker, isSum));
  return { order: order as unknown as CountingOrder, counts: isOwn ? (counts as unknown as Counts) : null };
}

/** With this many requests, the previous release's part of a share replaces its last hour. */
const enoughDuring = 100;

const usualOf = ({ usual, lastHour }: CountingOrder): Outcomes => usual ?? lastHour;
const seenOf = ({ order, counts }: Counted): Outcomes => comparableWith(usualOf(order), tallyOf(counts?.seen));

/** Long requests move from the previous release to the share, so the peak of its hour still counts. */
function duringOf({ order, counts }: Counted): Outcomes {
  const during = { waiting: 0, ...tallyOf(counts?.during) };
  return comparableWith(usualOf(order), withPeak(during, order.usual?.waiting));
}

/** A dependency that fails during a share hits both releases, so the present counts as soon as it looks worse. */
function compare(counted: Counted, fault: Fault = faultOf(counted) ?? 'failures'): Comparison {
  const [during, usual] = [tallyFor(fault, tallyOf(counted.counts?.during)), usualOf(counted.order)];
  const isConclusive = during.requests >= enoughDuring || shareOf(during) > shareOf(tallyFor(fault, usual));
  return { seen: seenOf(counted), before: isConclusive ? duringOf(counted) : usual };
}

function faultOf(counted: Counted): Fault | undefined {
  const { limits } = counted.order;
  return faults.find((fault) => limits !== null && hasFault(fault, limits, compare(counted, fault)));
}

export const hasFailed = (counted: Counted): boolean => faultOf(counted) !== undefined;

/** Whether the previous release has failed in the same way since the rollback. */
export const isOutage = ({ order, counts }: Counted): boolean =>
  order.limits !== null && failsTooOften(order.limits, { seen: tallyOf(counts?.after), before: usualOf(order) });

/** Whether the counters suggest that the counted process hangs. */
export function mayHang(counted: Counted): boolean {
  const { order, counts } = counted;
  if (order.limits === null || counts === null) return false;
  const before = counts.after ? usualOf(order) : compare(counted, 'unanswered').before;
  const seen = { ...tallyOf(counts.after ?? counts.seen), waiting: counts.waiting ?? 0 };
  return suspectsHang({ ...order.limits, before }, seen);
}

/** The requests of the new release whose responses decide the verdict, or 0. */
const undecidedOf = ({ stall, after, waiting = 0 }: Counts): number =>
  stall !== undefined && stall.checkedMs === undefined && after === undefined ? waiting : 0;

/** Whether a commit must wait for responses. A proxy that fails meanwhile delays it only briefly. Never throws. */
export function awaitsResponses(files: InstanceFiles, updateId: string, nowMs: number): boolean {
  const { order, counts } = readCounted(files) ?? {};
  if (order?.updateId !== updateId || counts?.stall === undefined) return false;
  return undecidedOf(counts) > 0 && nowMs - counts.stall.sinceMs < stallMs + 5_000;
}

/** A trial, or the order of a process beside. */
type Candidate = Pick<CountingOrder, 'updateId' | 'release'>;

export const isAbout = ({ order }: Counted, { updateId, release }: Candidate): boolean =>
  order.updateId === updateId && order.release === release;

/** Returns the verdict if this release fails too many requests. Never throws. */
export function findErrors(files: InstanceFiles, of: Candidate): { cause: 'errors'; why: string } | undefined {
  const counted = readCounted(files);
  if (counted === null || !isAbout(counted, of) || !hasFailed(counted)) return undefined;
  const { previous, release } = counted.order;
  const name = previous === release ? 'before' : (specOf(files.base, previous)?.version ?? previous.slice(0, 12));
  return { cause: 'errors', why: describeErrors(compare(counted), name, counted.order.limits) };
}

/** What the record of a failure with the cause 'errors' has in addition. */
export function errorEvidence(files: InstanceFiles, of: Candidate): Pick<ServiceRollback, 'requests' | 'servedMs'> {
  const counted = readCounted(files);
  if (counted?.counts == null || !isAbout(counted, of)) return {};
  return { requests: compare(counted), servedMs: counted.counts.lastMs - counted.counts.firstMs };
}

export function reportCounts(files: InstanceFiles): Pick<InstanceReport, 'requests' | 'requestsAfter' | 'undecided'> {
  const counted = readCounted(files);
  if (counted === null) return {};
  const { order, counts } = counted;
  const undecided = counts === null ? 0 : undecidedOf(counts);
  return {
    requests: { seen: seenOf(counted), before: order.isShare ? duringOf(counted) : usualOf(order) },
    ...(counts?.after && {
      requestsAfter: { ...tallyOf(counts.after), ...(counts.waiting && { waiting: counts.waiting }) },
    }),
    ...(undecided > 0 && { undecided }),
  };
}

/** The deployment whose failed requests a dependency probably explains. Never throws. */
export function readOutage(files: InstanceFiles): string | undefined {
  const counted = readCounted(files);
  return counted !== null && isOutage(counted) ? counted.order.updateId : undefined;
}
