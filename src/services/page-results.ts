/** What the response to a page means, for hosts and for the leader. */
import type { PageResult } from '../ports/smoke.ts';

export const isBroken = ({ status, end }: PageResult): boolean => end !== 'whole' || (status ?? 500) >= 500;

/** A stream may be silent after its headers. */
export const isAnswered = (got: PageResult | null | undefined): boolean =>
  (got?.status ?? 500) < 400 && got?.end !== 'cut';

/** Broken, and not just a silent stream. */
export const isFailure = (got: PageResult | null | undefined): boolean => !!got && isBroken(got) && !isAnswered(got);

/** Fits after "got". */
export function describeResponse({ status, end }: PageResult): string {
  if (status === null) return end === 'cut' ? 'a closed connection' : 'no response';
  const flaw = { whole: '', cut: ' with a cut body', stalled: ' with an unfinished body' }[end];
  return `status ${status}${flaw}`;
}
