/** Follows keys of the store by polling. A watch only triggers an early poll, because it may miss a change. */
import type { Clock } from '../ports/clock.ts';
import type { Store } from '../ports/store.ts';

export interface PollOptions {
  store: Pick<Store, 'watch'>;
  clock: Pick<Clock, 'sleep'>;
  prefix: string;
  /** Poll interval without changes, in ms. */
  everyMs: number;
  poll(): Promise<void>;
  /** Called when the watch or the poll fails. Both are retried. */
  onFailure(thrown: unknown): void;
}

/** Polls now and after every change below the prefix, until `signal` aborts. Never rejects. */
export async function whenChanged(options: PollOptions, signal: AbortSignal): Promise<void> {
  const { store, clock, prefix, everyMs, poll, onFailure } = options;
  let wake = new AbortController();
  signal.addEventListener('abort', () => wake.abort(), { once: true });
  let watched = false;
  while (!signal.aborted) {
    wake = new AbortController();
    try {
      if (!watched) await store.watch(prefix, () => wake.abort());
      watched = true;
      await poll();
    } catch (thrown) {
      onFailure(thrown);
    }
    if (!signal.aborted) await clock.sleep(everyMs, wake.signal, 'poll');
  }
}
