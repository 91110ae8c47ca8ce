/** The deadline watcher of one service. It needs no daemon, no leader and nothing of the release on trial (P3). */
import { asClusterError } from '../../errors.ts';
import { checkDueInMs } from '../../host/trial/check-due.ts';
import type { GuardResult } from '../../host/trial/guard.ts';
import type { Trial } from '../../host/trial/trial-file.ts';
import { readInstalled } from '../../host/trial/trial-view.ts';
import { hasInstalledSecrets, readProcess } from './files.ts';
import { openTrial, trialClock } from './instance.ts';
import type { ServiceGuardDeps } from './ports.ts';
import { acceptNote, runServiceGuard } from './run.ts';
import { hashFailedRelease, hasUnverifiedTrial, verifiesQuickly, verifyRollbackTargets } from './verify.ts';

export interface WatchOptions {
  signal?: AbortSignal;
  /** Default 500. */
  pollMs?: number;
  /** Receives what the guard did, and errors. A repeated line is omitted. */
  log?(line: string): void;
}

/** The rollback target is compared this long before a deadline, ms. */
const compareAheadMs = 3_000;
/** The pause before a release is hashed again because the result could not be recorded, ms. */
const hashAgainMs = 30_000;

/**
 * Returns when no trial is open, the service has been told to run the installed release, and a release that failed has
 * been hashed. It retries after errors.
 */
export async function watchTrial(
  deps: ServiceGuardDeps,
  { signal, pollMs = 500, log }: WatchOptions = {},
): Promise<void> {
  let logged = '';
  const report = (line: string): void => {
    if (line !== '' && line !== logged) log?.(line);
    logged = line;
  };
  const poll = createPoll(deps, report);
  let watched: Trial | null = null;
  let verifiedFor = '';
  let verifying = 0;
  let isHashing = false;
  const hashFailed = async (): Promise<void> => {
    isHashing = true;
    try {
      for (const line of await hashFailedRelease(deps)) report(line);
    } catch (thrown) {
      report(`${asClusterError(thrown).message}; retrying`);
      await deps.clock.sleep(hashAgainMs, signal);
    }
    isHashing = false;
  };
  while (!signal?.aborted) {
    watched = openTrial(deps.base) ?? watched;
    const dueInMs = await poll().catch((thrown: unknown) => {
      report(`${asClusterError(thrown).message}; retrying`);
      return pollMs;
    });
    if (watched !== null && watched.id !== verifiedFor && needsRollbackTarget(deps, watched, dueInMs)) {
      verifiedFor = watched.id;
      verifying += 1;
      // Hashing can take longer than the trial, so it must not delay a deadline.
      void verifyRollbackTargets(deps, watched).then(() => verifying--);
    }
    if (dueInMs === null && !isHashing && openTrial(deps.base) === null) {
      // The rollback and its restart come first (P3).
      if (hasUnverifiedTrial(deps.base)) void hashFailed();
      else if (verifying === 0) return;
    }
    await deps.clock.sleep(Math.min(pollMs, dueInMs || pollMs), signal);
  }
}

/** A trial that goes well never needs its rollback target, and comparing that would slow the new release's start. */
function needsRollbackTarget(deps: ServiceGuardDeps, trial: Trial, dueInMs: number | null): boolean {
  if (openTrial(deps.base) === null) return readInstalled(deps.base) !== trial.release;
  const latest = readProcess(deps);
  const hasCrashed = latest?.trialId === trial.id && latest.crashes > 0;
  return hasCrashed || (dueInMs !== null && dueInMs <= compareAheadMs) || !verifiesQuickly(deps);
}

/** Creates one poll, which returns the ms until the next deadline, or null if there is none. */
function createPoll(deps: ServiceGuardDeps, report: (line: string) => void): () => Promise<number | null> {
  let restartDue = false;
  let restarted: string | undefined;
  return async () => {
    await deps.unit.refresh?.().catch(() => {});
    acceptNote(deps);
    const dueInMs = nextCheckInMs(deps);
    const latest = readProcess(deps);
    let refused: GuardResult | undefined;
    if (dueInMs === 0) {
      const result = runServiceGuard(deps, 'tick');
      report(result.notes.join('; '));
      restartDue ||= result.rolledBack !== null;
      if (result.action === 'disk-refused') refused = result;
    }
    const wanted = dueInMs === null ? readInstalled(deps.base) : (refused?.release ?? null);
    // Another guard may have died between its switch and its restart.
    restartDue ||=
      wanted !== null &&
      latest?.state === 'running' &&
      (latest.release !== wanted || !hasInstalledSecrets(deps.base, latest, refused)) &&
      latest.incarnation !== restarted;
    if (restartDue) {
      await deps.unit.restart();
      restartDue = false;
      restarted = latest?.incarnation;
    }
    return dueInMs;
  };
}

function nextCheckInMs(deps: ServiceGuardDeps): number | null {
  try {
    return checkDueInMs(deps.base, trialClock(deps), deps.bootId);
  } catch {
    // The guard decides from what it can read.
    return 0;
  }
}
