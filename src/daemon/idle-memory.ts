/** Returns the memory of a deployment to the system when the daemon is idle again. V8 alone takes minutes for that. */

import { performance } from 'node:perf_hooks';
import { setImmediate as nextTurn } from 'node:timers/promises';
import type { Clock } from '../ports/clock.ts';

export interface IdleMemoryDeps {
  clock: Pick<Clock, 'sleep'>;
  /** How long the event loop has worked in all, ms. */
  activeMs?(): number;
  collect?(): Promise<void>;
}

const windowMs = 10_000;
/** A collection stops the daemon for about 0.2 s. On a slow or busy host, no window is this quiet. */
const idleBelowMs = 0.04 * windowMs;
/** Less work leaves little garbage. */
const workMinMs = 500;

/** Unlike `gc`, this needs no flag of V8, which would invalidate the compile cache. */
async function collectGarbage(): Promise<void> {
  const session = new (await import('node:inspector/promises')).Session();
  session.connect();
  await session.post('HeapProfiler.collectGarbage');
  // V8 holds a lock of the session while it answers.
  await nextTurn();
  session.disconnect();
}

/** Runs until `signal` aborts. Never rejects. */
export async function freeMemoryWhenIdle(
  { clock, activeMs = () => performance.eventLoopUtilization().active, collect = collectGarbage }: IdleMemoryDeps,
  signal: AbortSignal,
): Promise<void> {
  for (let workMs = 0; ;) {
    const beforeMs = activeMs();
    await clock.sleep(windowMs, signal, 'poll');
    if (signal.aborted) return;
    const usedMs = activeMs() - beforeMs;
    if (usedMs >= idleBelowMs) workMs += usedMs - idleBelowMs;
    else {
      if (workMs >= workMinMs) await collect().catch(() => {});
      workMs = 0;
    }
  }
}
