/** Decides whether one page of a smoke test fails a new process. */
import type { Clock } from '../../ports/clock.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import type { PageResponse } from './page-request.ts';

/** The time for one response. After its first attempt, a page that took nearly as long before gets more, ms. */
export const pageTimeoutMs = 10_000;
const retryTimeoutMs = 12_000;
/** A page fails only after this many attempts, and after this time. */
const least = { attempts: 3, ms: 5_000 };
const pauseMs = 1_000;

/** Returns null if the process has ended, or does not own its port. */
export type Ask = (timeoutMs: number) => Promise<PageResponse | null>;

export interface PageTest {
  clock: Clock;
  spec: Pick<ServiceSpec, 'readyMs' | 'quorum'>;
  listed: boolean;
  ask: Ask;
  /** Returns the response of the old process, or null without one. It is called once, after a failed attempt. */
  askOld(): Promise<PageResponse | null>;
}

export interface FailedPage {
  attempts: number;
  got: PageResponse;
  before: PageResponse | null;
}

export const isBroken = ({ status, end }: PageResponse): boolean => end !== 'whole' || (status ?? 500) >= 500;

/** A stream may be silent after its headers. */
export const isAnswered = (got: PageResponse | null): boolean => (got?.status ?? 500) < 400 && got?.end !== 'cut';

/** Fits after "got". */
export function describeResponse({ status, end }: PageResponse): string {
  if (status === null) return end === 'cut' ? 'a closed connection' : 'no response';
  const flaw = { whole: '', cut: ' with a cut body', stalled: ' with an unfinished body' }[end];
  return `status ${status}${flaw}`;
}

/** 503 and 429 ask for a later attempt, and a member may fail in any way until it has caught up. */
function patienceMs({ readyMs, quorum }: PageTest['spec'], { status }: PageResponse): number {
  return Math.max(least.ms, quorum ? readyMs : status === 503 || status === 429 ? readyMs / 2 : 0);
}

/** One good response passes. Returns 'gone' if the process can no longer be asked. */
export async function testPage(test: PageTest): Promise<FailedPage | 'passed' | 'gone'> {
  const { clock, spec, listed, ask, askOld } = test;
  const sinceMs = clock.nowMs();
  let before: PageResponse | null = null;
  for (let attempts = 1; ; attempts++) {
    const got = await ask(attempts === 1 ? pageTimeoutMs : retryTimeoutMs);
    if (got === null) return 'gone';
    if (!isBroken(got) && (!listed || isAnswered(got))) return 'passed';
    if (attempts === 1) before = await askOld();
    const bothStream = isAnswered(got) && isAnswered(before) && before?.end === 'stalled';
    if (bothStream || (!listed && !isAnswered(before))) return 'passed';
    if (attempts >= least.attempts && clock.nowMs() - sinceMs >= patienceMs(spec, got))
      return { attempts, got, before };
    await clock.sleep(pauseMs);
  }
}
