/** The deadline watcher of one service. It needs no daemon, no leader and nothing of the release on trial (P3). */
import { quietly } from '../../base/files.ts';
import { asClusterError } from '../../errors.ts';
import { committedHere } from '../../release/committed.ts';
import { checkDueInMs } from '../../trial/check-due.ts';
import type { GuardResult } from '../../trial/guard.ts';
import { completeReleases, markDamaged, unmarkDamaged } from '../../trial/release-integrity.ts';
import type { Trial } from '../../trial/trial-file.ts';
import { readInstalled } from '../../trial/trial-view.ts';
import { emptyRelease } from '../base.ts';
import type { ServiceGuardDeps } from './deps.ts';
import { hasInstalledSecrets, readProcess } from './files.ts';
import { openTrial, trialClock } from './instance.ts';
import { acceptNote, runServiceGuard } from './run.ts';

export interface WatchOptions {
  signal?: AbortSignal;
  /** Default 500. */
  pollMs?: number;
  /** Receives what the guard did, and errors. A repeated line is omitted. */
  log?(line: string): void;
}

/** Returns when no trial is open and the service has been told to run the installed release. It retries after errors. */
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
  let verifiedFor = '';
  let verifying = 0;
  while (!signal?.aborted) {
    const trial = openTrial(deps.base);
    if (trial !== null && trial.id !== verifiedFor) {
      verifiedFor = trial.id;
      verifying += 1;
      // Hashing can take longer than the trial, so it must not delay a deadline.
      void verifyRollbackTargets(deps, trial).then(() => verifying--);
    }
    const dueInMs = await poll().catch((thrown: unknown) => {
      report(`${asClusterError(thrown).message}; retrying`);
      return pollMs;
    });
    if (dueInMs === null && verifying === 0 && openTrial(deps.base) === null) return;
    await deps.clock.sleep(Math.min(pollMs, dueInMs || pollMs), signal);
  }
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

/** Hashes the rollback target, and its substitutes if it is damaged (P7). Never rejects. */
async function verifyRollbackTargets({ base, clock, disk, releases }: ServiceGuardDeps, trial: Trial): Promise<void> {
  if (trial.knownGood === emptyRelease) return;
  const usable = completeReleases(base).filter((hash) => hash !== emptyRelease && hash !== trial.release);
  for (const release of new Set([trial.knownGood, ...committedHere(base)].filter((hash) => usable.includes(hash)))) {
    try {
      await releases.verify(release);
      return quietly(() => unmarkDamaged(base, release, disk));
    } catch (thrown) {
      const { code, message: why } = asClusterError(thrown);
      if (code !== 'verify-failed' && code !== 'release-invalid') return;
      quietly(() => markDamaged(base, { release, why, at: clock.wallIso() }, disk));
    }
  }
}
