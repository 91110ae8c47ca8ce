/** Arithmetic on counts of requests, which hosts and voters share. Pure. */
import { sum } from '../base/sum.ts';
import { type Counts, responseBoundsMs } from '../ports/traffic.ts';

export const noCounts = (): Counts => ({ requests: 0, failures: 0, responses: [] });

function addResponses({ responses }: Counts, bucket: number, count: number): void {
  while (responses.length < bucket) responses.push(0);
  responses[bucket] = (responses[bucket] ?? 0) + count;
}

/** Adds `part` of `more` to `sum`, and returns `sum`. */
export function addTo<T extends Counts>(sum: T, more: Counts, part = 1): T {
  sum.requests += part * more.requests;
  sum.failures += part * more.failures;
  for (const [bucket, count] of more.responses.entries()) if (count > 0) addResponses(sum, bucket, part * count);
  return sum;
}

export function addResponseTime(sum: Counts, ms: number): void {
  const bucket = responseBoundsMs.findIndex((bound) => ms <= bound);
  addResponses(sum, bucket < 0 ? responseBoundsMs.length : bucket, 1);
}

/** Estimates the time that this share of the responses stays below, as Prometheus does. Returns null without any. */
export function quantileMs({ responses }: Counts, share: number): number | null {
  let rank = share * sum(responses);
  for (const [bucket, count] of responses.entries()) {
    const lowMs = responseBoundsMs[bucket - 1] ?? 0;
    const highMs = responseBoundsMs[bucket] ?? lowMs;
    if (count > 0 && rank <= count) return Number((lowMs + ((highMs - lowMs) * rank) / count).toFixed(1));
    rank -= count;
  }
  return null;
}
