/** The loops of a daemon that poll until it stops. A failed poll is reported, and the next one retries. */
import { asClusterError } from '../errors.ts';
import type { Clock } from '../ports/clock.ts';
import type { Logger } from '../ports/logger.ts';
import type { Store } from '../ports/store.ts';

export interface PollOptions {
  clock: Pick<Clock, 'sleep'>;
  /** Poll interval without changes, in ms. */
  everyMs: number;
  poll(): Promise<void>;
  /** Subscribes to changes, which trigger an early poll. It is retried until it succeeds. Default: none. */
  watch?(wake: () => void): unknown;
  /** Called when the watch or the poll fails. */
  onFailure(thrown: unknown): void;
}

/** Polls now, at every interval and after every change, until `signal` aborts. Never rejects. */
export async function keepPolling(options: PollOptions, signal: AbortSignal): Promise<void> {
  const { clock, everyMs, poll, onFailure } = options;
  let wake = new AbortController();
  signal.addEventListener('abort', () => wake.abort(), { once: true });
  let pendingWatch = options.watch;
  while (!signal.aborted) {
    // An idle daemon polls often, so the controller is replaced only when it is used up.
    if (wake.signal.aborted) wake = new AbortController();
    try {
      if (pendingWatch !== undefined) await pendingWatch(() => wake.abort());
      pendingWatch = undefined;
      await poll();
    } catch (thrown) {
      onFailure(thrown);
    }
    if (!signal.aborted) await clock.sleep(everyMs, wake.signal, 'poll');
  }
}

/** Follows the keys below a prefix. The watch only triggers an early poll, because it may miss a change. */
export const whenChanged = (
  { store, prefix, ...options }: PollOptions & { store: Pick<Store, 'watch'>; prefix: string },
  signal: AbortSignal,
): Promise<void> => keepPolling({ ...options, watch: (wake) => store.watch(prefix, wake) }, signal);

/** For failures that are expected while the cluster is unreachable. */
export const logAsDebug =
  (logger: Pick<Logger, 'debug'>, message: string) =>
  (thrown: unknown): void =>
    logger.debug({ error: asClusterError(thrown).message }, message);
