/** A daemon whose base directory is gone has nothing to run from, nothing to write to, and maybe nobody above it who sees that. */
import { createBaseLook } from '../base/base-look.ts';
import { lockHolder } from '../base/lock.ts';
import type { Clock } from '../ports/clock.ts';
import type { Logger } from '../ports/logger.ts';

export interface BaseWatchDeps {
  base: string;
  clock: Clock;
  logger: Logger;
  /** Path of this process's lock. It identifies the directory after its file system was remounted. */
  lock: string;
  /** Poll interval, in ms. Default 2,000. */
  pollMs?: number;
  /** The directory counts as gone after it was missing for this many ms. Default 10,000. */
  goneAfterMs?: number;
}

/** Polls until the base directory is permanently gone, and returns the reason. Returns null if `signal` aborts. */
export async function watchBase(deps: BaseWatchDeps, signal: AbortSignal): Promise<string | null> {
  const { base, clock, logger, lock, goneAfterMs } = deps;
  const isOurs = (): boolean => lockHolder(lock)?.pid === process.pid;
  const times = goneAfterMs === undefined ? {} : { goneAfterMs };
  const look = createBaseLook({ base, nowMs: clock.nowMs, isOurs, ...times });
  let said = '';
  while (!signal.aborted) {
    const seen = look.look();
    if (seen === 'gone') return look.why();
    if (seen !== 'there' && said !== look.why())
      logger.warn({ seen: look.why() }, 'the base directory is not accessible');
    said = look.why();
    await clock.sleep(deps.pollMs ?? 2_000, signal);
  }
  return null;
}
