/**
 * Cleans up releases/ at startup, after each update, and periodically. It keeps the partial release of a running
 * update, and all partial releases while it is unknown whether an update is running.
 */
import { asClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Logger } from '../../ports/logger.ts';
import { type PurgeOptions, purgeStale } from '../../release/cleanup.ts';
import { separateIfSpaceAllows } from '../../release/separate.ts';
import { logAsDebug } from '../polling.ts';

/** Interval between cleanups, in ms. */
const intervalMs = 600_000;
/** Delay from a hint to reading the update, in ms, so that one read covers the many hints of a step. */
const hintDelayMs = 2_000;
/** A partial release younger than this many ms may belong to a push, which takes several calls and needs no update. */
const pushMs = 60_000;

export interface ReleaseCleanupDeps {
  base: string;
  clock: Clock;
  logger: Logger;
  reserveBytes: number | undefined;
  /** Returns the running update, or null. Rejects if that is unknown. */
  update(): Promise<RunningUpdate | null>;
}

export interface RunningUpdate {
  id: string;
  /** The buildHash of its release. */
  target: string;
}

export interface ReleaseCleanup {
  /** Removes incomplete releases. Call it before etcd starts, which may need the disk space. Never rejects. */
  purge(): Promise<void>;
  /** Something about the update may have changed. */
  hint(): void;
  /** Runs until `signal` aborts. Never rejects. */
  run(signal: AbortSignal): Promise<void>;
}

export function createReleaseCleanup(parts: ReleaseCleanupDeps): ReleaseCleanup {
  const { base, clock, logger, reserveBytes } = parts;
  const beganMs = clock.nowMs();
  /** The last update seen; undefined while that is unknown. */
  let seen: RunningUpdate | null | undefined;
  let hinted = false;
  let wake = new AbortController();
  let dueMs = beganMs;

  const purge = (options: PurgeOptions = {}): Promise<void> =>
    logFailure(parts, async () => {
      const removed = await purgeStale(base, { reserveBytes, ...options });
      if (removed.length > 0) logger.info({ removed }, 'removed incomplete entries from releases/');
    });

  const separate = (signal: AbortSignal): Promise<void> =>
    logFailure(parts, async () => {
      const { separated, left } = await separateIfSpaceAllows(base, { reserveBytes, signal });
      if (separated > 0) logger.info({ files: separated }, 'separated hard-linked files of older releases');
      if (left.files > 0) {
        const next = 'free disk space: until then, a release that writes to its own files can damage another release';
        logger.warn({ ...left, next }, 'releases share files, and there is not enough disk space to separate them');
      }
    });

  /** Removes partial releases that will not be resumed: those of a finished update, and those from before the start. */
  const follow = async (): Promise<void> => {
    const now = await parts.update();
    const before = seen;
    seen = now;
    const ended = before?.target === now?.target ? undefined : before?.target;
    if (now === null) {
      const sinceStartMs = before === undefined ? clock.nowMs() - beganMs : pushMs;
      await purge({ keepYoungerMs: Math.min(pushMs, sinceStartMs), unwanted: ended });
      if (before !== null) dueMs = Math.min(dueMs, clock.nowMs() + pushMs); // Revisit the entries that were too recent.
    } else if (ended !== undefined) {
      await purge({ unwanted: ended });
    }
  };

  const logRetry = logAsDebug(logger, 'cannot tell whether an update is running, retrying');

  const cleanUp = async (signal: AbortSignal, first: boolean): Promise<void> => {
    dueMs = clock.nowMs() + intervalMs;
    await separate(signal);
    if (!first) await purge(seen === null ? { keepYoungerMs: pushMs } : {});
  };

  return {
    purge: () => purge(),
    hint: () => {
      hinted = true;
      wake.abort();
    },
    run: async (signal) => {
      signal.addEventListener('abort', () => wake.abort(), { once: true });
      for (let first = true; !signal.aborted; first = false) {
        if (first || clock.nowMs() >= dueMs) await cleanUp(signal, first);
        if (hinted) {
          hinted = false;
          await follow().catch((thrown: unknown) => {
            logRetry(thrown);
            hinted = true;
          });
        }
        wake = new AbortController();
        if (signal.aborted) return;
        if (!hinted) await clock.sleep(Math.max(0, dueMs - clock.nowMs()), wake.signal);
        if (hinted) await clock.sleep(hintDelayMs, signal);
      }
    },
  };
}

/** A disk error must not stop a serving node. It is logged, and the cleanup runs again later. */
async function logFailure(parts: ReleaseCleanupDeps, work: () => Promise<void>): Promise<void> {
  await work().catch((thrown: unknown) => {
    parts.logger.warn({ err: asClusterError(thrown).toJSON() }, 'cannot clean up releases/');
  });
}
