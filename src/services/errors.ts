/** Decides whether a release fails too many requests. Pure, and builtins only: the guard, the daemon and the leader share it. */
import { shareText } from '../base/share-text.ts';
import { isCount } from '../base/strict-fields.ts';
import type { ServiceSpec } from '../ports/services.ts';
import { type Comparison, defaultErrorLimits, type ErrorLimits, type Outcomes, type Tally } from '../ports/traffic.ts';

export const noRequests: Outcomes = { requests: 0, failures: 0 };

/** A previous release with fewer requests counts as this many, so that a new one that fails most of its own still fails. */
const leastBefore = 50;
/** Long polls and uploads are normal up to this multiple of the previous release's. */
const waitingFactor = 1.5;
/** Too many requests must wait throughout this time, so that a burst or one slow request fails no release, ms. */
export const stallMs = 15_000;

/** The counts of `Outcomes` that grow with time, unlike `waiting`. */
export const outcomeCounts = ['requests', 'failures', 'cut', 'clientErrors', 'abandoned', 'unconfirmed'] as const;

/** Computes each count, and leaves out the optional ones that are 0. */
export function outcomesFrom(countOf: (name: (typeof outcomeCounts)[number]) => number, waiting?: number): Outcomes {
  const outcomes: Outcomes = { requests: 0, failures: 0 };
  for (const name of outcomeCounts) {
    const count = countOf(name);
    if (count !== 0) outcomes[name] = count;
  }
  if (waiting !== undefined) outcomes.waiting = waiting;
  return outcomes;
}

export const addTallies = (one: Outcomes, other: Outcomes): Outcomes =>
  outcomesFrom(
    (name) => (one[name] ?? 0) + (other[name] ?? 0),
    one.waiting === undefined ? other.waiting : one.waiting + (other.waiting ?? 0),
  );

/** Drops the counts that a `Tally` does not have. */
export const plainTally = ({ requests, failures }: Tally): Tally => ({ requests, failures });

/** Drops the counts that `before` does not know, because a sum of hosts would compare them with none. */
export const comparableWith = (before: Outcomes, seen: Outcomes): Outcomes =>
  before.waiting === undefined ? plainTally(seen) : seen;

/** The previous release is known to have had this many requests waiting. */
export const withPeak = (before: Outcomes, waiting = 0): Outcomes =>
  before.waiting === undefined ? before : { ...before, waiting: Math.max(before.waiting, waiting) };

export function isOutcomes(value: unknown): value is Outcomes {
  const { cut = 0, clientErrors = 0, abandoned = 0, waiting = 0, ...rest } = (value ?? {}) as Record<string, unknown>;
  return [cut, clientErrors, abandoned, waiting].every(isCount) && isTally(rest);
}

export function isTally(value: unknown): value is Tally {
  const { requests, failures, ...rest } = (value ?? {}) as Record<string, unknown>;
  return isCount(requests) && isCount(failures) && failures <= requests && Object.keys(rest).length === 0;
}

/** A counter of the proxy may dip for a moment, and so may a sum of its changes. This makes a valid tally of that. */
export function tallyOf(sum: Outcomes = noRequests): Outcomes {
  const whole = (count = 0): number => Math.max(0, Math.round(count));
  const most = (name: string): number =>
    whole(name === 'abandoned' || name === 'unconfirmed' ? sum.abandoned : sum.requests);
  return outcomesFrom((name) => Math.min(whole(sum[name]), most(name)), sum.waiting);
}

/** Each is judged by itself, so that many impatient clients hide no 5xx. */
export const faults = ['failures', 'cut', 'unanswered'] as const;
export type Fault = (typeof faults)[number];

/** Returns the tally whose failures are the requests with this outcome. */
export function tallyFor(outcome: Fault | 'clientErrors', of: Outcomes): Tally {
  if (outcome !== 'unanswered') return { requests: of.requests, failures: of[outcome] ?? 0 };
  const failures = (of.abandoned ?? 0) + (of.waiting ?? 0);
  return { requests: of.requests + failures, failures };
}

export const shareOf = ({ requests, failures }: Tally): number => (requests === 0 ? 0 : failures / requests);

/** Returns null if failed requests never fail this release. */
export function errorLimitsOf({ domain, errors }: Pick<ServiceSpec, 'domain' | 'errors'>): ErrorLimits | null {
  return domain === undefined || errors === false ? null : { ...defaultErrorLimits, ...errors };
}

/** The last condition is the test of two proportions, with their pooled share. */
function isFarAbove(limits: ErrorLimits, seen: Tally, before: Tally): boolean {
  const [share, usual] = [shareOf(seen), shareOf(before)];
  if (seen.failures < limits.count || 100 * seen.failures < limits.percent * seen.requests) return false;
  if (share < limits.factor * usual) return false;
  const compared = Math.max(before.requests, leastBefore);
  const pooled = (seen.failures + usual * compared) / (seen.requests + compared);
  // The pooled share alone understates the spread of a few requests, and each host would add to the false verdicts.
  const variance = Math.max(...[pooled, (share + usual) / 2].map((one) => one * (1 - one)));
  const standardError = Math.sqrt(variance * (1 / seen.requests + 1 / compared));
  return share - usual > limits.standardErrors * standardError;
}

export function hasFault(fault: Fault, limits: ErrorLimits, { seen, before }: Comparison): boolean {
  if (fault === 'failures') return isFarAbove(limits, seen, before);
  const own = tallyFor(fault, seen);
  if (fault === 'unanswered') own.failures -= seen.unconfirmed ?? 0;
  if (before.waiting === undefined || !isFarAbove(limits, own, tallyFor(fault, before))) return false;
  if (fault === 'cut') return true;
  // After a switch, all long requests are still open, while the previous release has an hour of finished ones. Their
  // share says nothing then, but their number is the same.
  const excess = { requests: own.requests, failures: own.failures - waitingFactor * before.waiting };
  return isFarAbove(limits, excess, tallyFor(fault, { ...before, waiting: 0 }));
}

export const findFault = (limits: ErrorLimits, requests: Comparison): Fault | undefined =>
  faults.find((fault) => hasFault(fault, limits, requests));

export const failsTooOften = (limits: ErrorLimits, requests: Comparison): boolean =>
  findFault(limits, requests) !== undefined;

/** Whether far more requests get a 4xx. Any scanner causes that, so it is only a warning, and its limits are low. */
export function hasLostPages({ seen, before }: Comparison): boolean {
  if (before.waiting === undefined || before.requests === 0) return false;
  const usual = tallyFor('clientErrors', before);
  // A large share cannot triple, but the rest can halve.
  const factor = Math.min(3, (1 + shareOf(usual)) / (2 * shareOf(usual)));
  return isFarAbove({ count: 3, percent: 5, factor, standardErrors: 3 }, tallyFor('clientErrors', seen), usual);
}

/** Such as "19 %" or "0.1 %". */
export function percentOf(tally: Tally): string {
  const percent = 100 * shareOf(tally);
  if (percent > 0 && percent < 0.05) return '<0.1 %';
  return `${Number(percent.toFixed(percent < 10 ? 1 : 0))} %`;
}

const outcomeWords = {
  failures: 'got 5xx',
  cut: 'got a response that was cut off',
  unanswered: 'got no response',
  clientErrors: 'got 404 or another 4xx',
};

/** Such as "41 of 212 requests got 5xx (19 %; 1.8.0: 0.1 %)". */
export function describeOutcome(outcome: keyof typeof outcomeWords, requests: Comparison, previous: string): string {
  const [seen, before] = [tallyFor(outcome, requests.seen), tallyFor(outcome, requests.before)];
  const usual = before.requests === 0 ? 'no requests' : percentOf(before);
  return `${shareText(seen.failures, seen.requests, 'request')} ${outcomeWords[outcome]} (${percentOf(seen)}; ${previous}: ${usual})`;
}

/** Describes the fault that passes the limits, or else the 5xx. */
export const describeErrors = (requests: Comparison, previous: string, limits: ErrorLimits | null): string =>
  describeOutcome(findFault(limits ?? defaultErrorLimits, requests) ?? 'failures', requests, previous);
