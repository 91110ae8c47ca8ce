/** Decides whether a release fails too many requests. Pure, and builtins only: the guard, the daemon and the leader share it. */
import { isCount } from '../host/trial/trial-file.ts';
import type { ServiceSpec } from '../ports/services.ts';
import { type Comparison, defaultErrorLimits, type ErrorLimits, type Tally } from '../ports/traffic.ts';

export const noRequests: Tally = { requests: 0, failures: 0 };

/** A previous release with fewer requests counts as this many, so that a new one that fails most of its own still fails. */
const leastBefore = 50;

export const addTallies = (one: Tally, other: Tally): Tally => ({
  requests: one.requests + other.requests,
  failures: one.failures + other.failures,
});

export function isTally(value: unknown): value is Tally {
  const { requests, failures, ...rest } = (value ?? {}) as Record<string, unknown>;
  return isCount(requests) && isCount(failures) && failures <= requests && Object.keys(rest).length === 0;
}

/** A counter of the proxy may dip for a moment, and so may a sum of its changes. This makes a valid tally of that. */
export function tallyOf(sum: Tally = noRequests): Tally {
  const requests = Math.max(0, Math.round(sum.requests));
  return { requests, failures: Math.min(requests, Math.max(0, Math.round(sum.failures))) };
}

export const shareOf = ({ requests, failures }: Tally): number => (requests === 0 ? 0 : failures / requests);

/** Returns null if failed requests never fail this release. */
export function errorLimitsOf({ domain, errors }: Pick<ServiceSpec, 'domain' | 'errors'>): ErrorLimits | null {
  return domain === undefined || errors === false ? null : { ...defaultErrorLimits, ...errors };
}

/** The last condition is the test of two proportions, with their pooled share. */
export function failsTooOften(limits: ErrorLimits, { seen, before }: Comparison): boolean {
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

/** Such as "19 %" or "0.1 %". */
export function percentOf(tally: Tally): string {
  const percent = 100 * shareOf(tally);
  if (percent > 0 && percent < 0.05) return '<0.1 %';
  return `${Number(percent.toFixed(percent < 10 ? 1 : 0))} %`;
}

/** Such as "41 of 212 requests got 5xx (19 %; 1.8.0: 0.1 %)". */
export function describeErrors({ seen, before }: Comparison, previous: string): string {
  const usual = before.requests === 0 ? 'no requests' : percentOf(before);
  return `${seen.failures} of ${seen.requests} requests got 5xx (${percentOf(seen)}; ${previous}: ${usual})`;
}
