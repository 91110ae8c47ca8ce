/** Ends the probation of the release that this daemon runs: when the whole update has ended, and some time after that. */

import { errno } from '../base/files.ts';
import { letGo, tryLock } from '../base/lock.ts';
import { nodePaths } from '../base/paths.ts';
import type { Clock } from '../ports/clock.ts';
import type { Logger } from '../ports/logger.ts';
import type { Probation } from './probation-file.ts';
import { endProbation, readProbation } from './probation-view.ts';

export interface ProbationWatchDeps {
  base: string;
  clock: Clock;
  logger: Logger;
  /** Length of the probation, in monotonic time from when this daemon learned that the update ended. */
  probationMs: number;
  /** Whether the update has ended, with any outcome. Throws if that cannot be determined now. */
  updateEnded(updateId: string): Promise<boolean>;
  healthy(): boolean;
  /** Ends the probation through another process. Returns false if it must be retried. Throws on failure. */
  end?(probation: Probation): Promise<boolean>;
  /** Poll interval. Default 2,000. */
  pollMs?: number;
}

/** Polls until `signal` aborts. Failures are retried; the node can still roll back meanwhile. */
export async function watchProbation(deps: ProbationWatchDeps, signal: AbortSignal): Promise<void> {
  const look = createProbationLook(deps, signal);
  while (!signal.aborted) {
    try {
      await look();
    } catch (thrown) {
      deps.logger.debug({ seen: String(thrown) }, 'probation check failed, retrying');
    }
    await deps.clock.sleep(deps.pollMs ?? 2_000, signal);
  }
}

/**
 * Creates the poll function, which remembers when the update ended. It returns true if it ended the probation, and
 * throws on failure.
 */
export function createProbationLook(deps: ProbationWatchDeps, signal?: AbortSignal): () => Promise<boolean> {
  const { base, clock, logger, probationMs } = deps;
  let over: { id: string; sinceMs: number } | null = null;
  return async () => {
    const probation = readProbation(base);
    if (probation === null) {
      over = null;
      return false;
    }
    if (over?.id !== probation.id) {
      over = null;
      if (!(await deps.updateEnded(probation.updateId))) return false;
      over = { id: probation.id, sinceMs: clock.nowMs() };
    }
    if (clock.nowMs() - over.sinceMs < probationMs || !deps.healthy()) return false;
    if (!(await (deps.end?.(probation) ?? endUnderLock(deps, probation.id, signal)))) return false;
    logger.info({ updateId: probation.updateId, release: probation.release }, 'probation ended');
    return true;
  };
}

/** Takes the command lock, so that it cannot remove the new probation of a concurrent commit. */
async function endUnderLock(
  { base, clock }: ProbationWatchDeps,
  id: string,
  signal: AbortSignal | undefined,
): Promise<boolean> {
  const lock = tryLock(nodePaths(base).verbLock, 'ending the probation');
  if (!lock.held) return false;
  try {
    if (readProbation(base)?.id !== id) return false;
    endProbation(base);
    return true;
  } catch (error) {
    if (errno(error) === 'ENOENT') return false;
    throw error;
  } finally {
    await letGo(lock, clock, signal);
  }
}
