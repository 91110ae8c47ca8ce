/** Watches of a node's life. They are hints: no node ends, and nothing waits, because one cannot be had. */
import { asClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Logger } from '../../ports/logger.ts';
import type { Store, Watch } from '../../ports/store.ts';

/** Pause between attempts to open a watch, in ms. Polling finds the changes meanwhile. */
const retryMs = 1_000;

export interface HintDeps {
  store: Store;
  clock: Clock;
  logger: Logger;
}

export interface Hints {
  /** Stops the hints, and resolves when every watch is closed. Never rejects. */
  end(): Promise<void>;
}

/**
 * Calls `onHint` when a key below a prefix may have changed. Watches are only hints: a failed one is retried, and never
 * stops or blocks the node.
 */
export function followKeys(deps: HintDeps, prefixes: readonly string[], onHint: (prefix: string) => void): Hints {
  const stopping = new AbortController();
  const had: Watch[] = [];
  const hint = (prefix: string): void => {
    if (!stopping.signal.aborted) onHint(prefix);
  };
  const trying = prefixes.map(async (prefix) => {
    const watch = await keepTrying(deps, prefix, () => hint(prefix), stopping.signal);
    if (watch === null) return;
    had.push(watch);
    if (stopping.signal.aborted) await watch.close(); // It came too late for `end`.
  });
  return {
    async end() {
      stopping.abort();
      await Promise.allSettled([...had.map((watch) => watch.close()), ...trying]);
    },
  };
}

/** Retries until the watch is open. Returns null if `stopping` aborts first. Never rejects. */
async function keepTrying(
  { store, clock, logger }: HintDeps,
  prefix: string,
  hint: () => void,
  stopping: AbortSignal,
): Promise<Watch | null> {
  for (let failed = false; !stopping.aborted; failed = true) {
    try {
      const watch = await store.watch(prefix, hint);
      if (failed) hint(); // Changes before the watch opened were missed.
      return watch;
    } catch (thrown) {
      if (!failed) logger.warn({ err: asClusterError(thrown).toJSON(), prefix }, 'cannot watch the store, retrying');
      await clock.sleep(retryMs, stopping);
    }
  }
  return null;
}
