/** The daemon follows a probation, and ends it a set time after the whole update has ended. */
import { errno, readLinkHash, readTextOrNull } from '../../base/files.ts';
import { tryLock, unlockWithRetry } from '../../base/lock.ts';
import { nodePaths } from '../../base/paths.ts';
import { type Probation, parseProbation } from '../../guard/trial/probation-file.ts';
import { endProbation } from '../../guard/trial/probation-lifecycle.ts';
import type { ProbationView } from '../../ports/agent.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Logger } from '../../ports/logger.ts';

/**
 * Returns the active probation, or null. It is active if dist points to its release and no trial exists. Throws errno
 * errors.
 */
export function readProbation(base: string): Probation | null {
  const paths = nodePaths(base);
  const text = readTextOrNull(paths.probation);
  const probation = text === null ? null : parseProbation(text);
  if (probation === null || probation.release !== readLinkHash(paths.dist)) return null;
  return readTextOrNull(paths.trial) === null ? probation : null;
}

/** The active probation as the node reports it. */
export function readProbationView(base: string): ProbationView | null {
  const probation = readProbation(base);
  if (probation === null) return null;
  const { updateId, release, previous } = probation;
  return { updateId, release, previous };
}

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
  /** Poll interval. Default 2,500. */
  pollMs?: number;
}

/** Polls until `signal` aborts. Failures are retried; the node can still roll back meanwhile. */
export async function watchProbation(deps: ProbationWatchDeps, signal: AbortSignal): Promise<void> {
  const poll = createProbationPoll(deps, signal);
  while (!signal.aborted) {
    try {
      await poll();
    } catch (thrown) {
      deps.logger.debug({ seen: String(thrown) }, 'probation check failed, retrying');
    }
    await deps.clock.sleep(deps.pollMs ?? 2_500, signal, 'poll');
  }
}

/**
 * Creates the poll function, which remembers when the update ended. It returns true if it ended the probation, and
 * throws on failure.
 */
export function createProbationPoll(deps: ProbationWatchDeps, signal?: AbortSignal): () => Promise<boolean> {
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
  const lock = tryLock(nodePaths(base).commandLock, 'ending the probation');
  if (!lock.held) return false;
  try {
    if (readProbation(base)?.id !== id) return false;
    endProbation(base);
    return true;
  } catch (error) {
    if (errno(error) === 'ENOENT') return false;
    throw error;
  } finally {
    await unlockWithRetry(lock, clock, signal);
  }
}
