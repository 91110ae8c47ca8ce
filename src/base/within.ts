/** Limits how long a caller waits for a promise. */
import type { Clock } from '../ports/clock.ts';

/** Returns the result of `work`, or null after `ms`. Rejects if `work` rejects in time. `work` is not cancelled. */
export function within<T>(clock: Pick<Clock, 'sleep'>, ms: number, work: Promise<T>): Promise<T | null> {
  const over = new AbortController();
  return Promise.race([work, clock.sleep(ms, over.signal).then(() => null)]).finally(() => over.abort());
}

/** The timers of Node.js, for code that supervises real processes and has no ports. */
export const realTimers: Pick<Clock, 'sleep'> = {
  sleep: (ms, signal) =>
    new Promise((done) => {
      const finish = (): void => {
        clearTimeout(timer);
        signal?.removeEventListener('abort', finish);
        done();
      };
      const timer = setTimeout(finish, ms);
      if (signal?.aborted) finish();
      else signal?.addEventListener('abort', finish);
    }),
};
