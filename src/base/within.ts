/** Limits how long a caller waits for a promise. */
import { setTimeout as delay } from 'node:timers/promises';
import type { Clock } from '../ports/clock.ts';

/** Returns the result of `work`, or null after `ms`. Rejects if `work` rejects in time. `work` is not cancelled. */
export function within<T>(clock: Pick<Clock, 'sleep'>, ms: number, work: Promise<T>): Promise<T | null> {
  const over = new AbortController();
  return Promise.race([work, clock.sleep(ms, over.signal).then(() => null)]).finally(() => over.abort());
}

/** The timers of Node.js, for code that supervises real processes and has no ports. */
export const realTimers: Pick<Clock, 'sleep'> = {
  sleep: (ms, signal) => delay(ms, undefined, { signal }).catch(() => {}),
};
