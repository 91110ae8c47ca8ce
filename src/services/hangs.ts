/**
 * Tells a release that hangs from visitors who cancel or upload. The proxy's counters raise the suspicion, and its
 * streams confirm it. Pure, and builtins only: the guard uses it on trial, and the daemon under `watch`.
 */
import type { ErrorLimits, Outcomes, WaitingStreams } from '../ports/traffic.ts';
import { hasFault } from './errors.ts';

/** A request hangs after this time without progress: if its client then gives up, and if its client still waits. */
export const silenceMs = { abandoned: 2_000, overdue: 10_000 };

export interface HangBaseline extends Pick<ErrorLimits, 'percent' | 'factor'> {
  before: Outcomes;
}

/** A request that has ended cannot be confirmed any more, so the suspicion begins long before a verdict. */
export function suspectsHang({ percent, factor, before }: HangBaseline, counted: Outcomes): boolean {
  if (before.waiting === undefined) return false;
  const limits = { percent, factor, count: 1, standardErrors: 0 };
  const seen = { ...counted, unconfirmed: 0 };
  const onlyAbandoned = { seen: { ...seen, waiting: 0 }, before: { ...before, waiting: 0 } };
  return [{ seen, before }, onlyAbandoned].some((requests) => hasFault('unanswered', limits, requests));
}

/** What one list of streams leaves for the next. */
export interface Listing {
  silent: string[];
  /** The counter, read just before the list. */
  abandoned: number;
  /** The silent streams that have just ended, and may be missing from that counter. */
  ended: number;
}

/** Whether the next list can confirm a request. */
export const hasCandidates = (last?: Listing): boolean => last !== undefined && last.silent.length + last.ended > 0;

/**
 * `hung` is the number of requests that were silent and then abandoned since the last list. Each needs a stream of its
 * own that has ended, so an open long poll confirms no cancelled search.
 */
export function followListing(
  last: Listing | undefined,
  { silent }: WaitingStreams,
  abandoned: number,
): { listing: Listing; hung: number } {
  if (last === undefined) return { listing: { silent, abandoned, ended: 0 }, hung: 0 };
  const open = new Set(silent);
  const ended = last.silent.filter((id) => !open.has(id)).length;
  const hung = Math.max(0, Math.min(last.ended + ended, abandoned - last.abandoned));
  return { listing: { silent, abandoned, ended: Math.min(ended, last.ended + ended - hung) }, hung };
}
