/** A release on trial: counted, watched, or rolled back when one of its limits is over (P3). Pure. */
import { knownGoodName, planRollback, targetOf } from './back.ts';
import { type Decision, distHash, plain, type TrialInput } from './decision.ts';
import { disturbed, endedOutside, sparedMost } from './outside.ts';
import { distIsUsable, idle, repair, runDist, stuck } from './repair.ts';
import { isComplete, lookAt, type Target } from './target.ts';
import {
  deadlines,
  isHealthy,
  progressFile,
  progressOf,
  type RollbackCause,
  type Trial,
  type TrialProgress,
} from './trial-file.ts';

/** Counts the starts of a release on trial, watches its deadlines, and rolls it back when it exceeds a limit (P3). */
export function onTrial(input: TrialInput, trial: Trial): Decision {
  if (distHash(input) === trial.release) return switched(input, trial);
  if (!distIsUsable(input)) {
    const target = targetOf(input, trial);
    if (target !== null && 'verify' in target) return lookAt(target.verify);
    if (target !== null) return repair(input, target, 'dist was missing or broken during a trial');
    const { release } = trial;
    if (!isComplete(input, release)) return stuck(input, trial.knownGood);
    const only: Target = { hash: release, damage: '', passedOver: [], neverCommitted: false };
    return repair(input, only, 'the release on trial is the only one on disk');
  }
  if (input.commandRunning) return idle(input, 'a node command is arming this trial');
  return {
    ...plain,
    kind: 'clear',
    why: 'the trial was armed but never switched',
    effects: [
      { do: 'remove', name: 'trial.json' },
      ...(input.distBak === null ? [] : [{ do: 'remove', name: 'dist.bak' } as const]),
      { do: 'remove', name: progressFile, bestEffort: true },
    ],
    again: true,
    needsLock: true,
    run: runDist(input),
    fallback: runDist(input),
  };
}

function switched(input: TrialInput, trial: Trial): Decision {
  const progress = progressOf(trial, input.progressText);
  const spared = progress !== 'unreadable' && isSpared(input, trial, progress);
  const reason = progress === 'unreadable' ? unreadableProgress() : whyBack(input, trial, progress, spared);
  if (reason !== null) return planRollback(input, trial, reason.cause, reason.why) ?? keep(input, reason.why);
  if (progress === 'unreadable') return stuck(input, trial.knownGood);
  const { timeBaseLost } = deadlines(trial, progress, input);
  const next = timeBaseLost || spared ? rebased(progress, input) : progress;
  if (input.reason === 'start') return count(input, trial, next, spared);
  if (!timeBaseLost) return { ...plain, kind: 'watch', why: 'on trial', run: trial.release, fallback: trial.release };
  return {
    ...plain,
    kind: 'rebase',
    why: 'the host rebooted: the deadlines restart',
    effects: [{ do: 'write', name: progressFile, value: next }],
    run: trial.release,
    fallback: knownGoodName(input, trial) ?? trial.release,
  };
}

type Reason = { cause: RollbackCause; why: string } | null;

function unreadableProgress(): { cause: RollbackCause; why: string } {
  return { cause: 'trial-unreadable', why: "the trial's progress cannot be read, so its limits cannot be enforced" };
}

/** Counts the reboots that interrupted a process of this trial. */
function rebootsOf({ reboots = 0, bootsUsed, bootId }: TrialProgress, input: TrialInput): number {
  return reboots + (bootsUsed > 0 && bootId !== input.bootId ? 1 : 0);
}

function rebased(progress: TrialProgress, input: TrialInput): TrialProgress {
  const reboots = rebootsOf(progress, input);
  return {
    ...progress,
    ...(reboots > 0 ? { reboots } : {}),
    bootId: input.bootId,
    startedAtMs: input.nowMs,
    healthyFromMs: input.nowMs,
  };
}

/** Whether this start follows an external stop or restart. Such a start does not count, and the deadlines restart. */
function isSpared(input: TrialInput, { release }: Trial, { spared = 0, exitSeen }: TrialProgress): boolean {
  return input.reason === 'start' && spared < sparedMost && endedOutside(input, release, exitSeen);
}

/** The reason to roll back (P3), or null. If external stops or reboots disrupted the trial, they are the cause. */
function whyBack(input: TrialInput, trial: Trial, progress: TrialProgress, spared: boolean): Reason {
  const over = limitOver(input, trial, progress, spared);
  // A reboot uses up a start, so that every trial ends (P3). The release is not blamed for it.
  const rebooted = over?.cause === 'boots' && rebootsOf(progress, input) > 0;
  if (over === null || !(rebooted || disturbed(input, trial.release, progress))) return over;
  return {
    cause: 'operator',
    why: `${over.why}; ${rebooted ? 'the host rebooted during the trial' : 'it was stopped or restarted from outside'}`,
  };
}

/** The limit that the trial has exceeded, or null. */
function limitOver(input: TrialInput, trial: Trial, progress: TrialProgress, spared: boolean): Reason {
  if (!isComplete(input, trial.release)) {
    return { cause: 'boots', why: `releases/${trial.release} is not complete and cannot start` };
  }
  if (spared) return null;
  if (input.reason === 'start' && progress.bootsUsed >= trial.bootsMax) {
    return {
      cause: 'boots',
      why: `started ${progress.bootsUsed} times (limit ${trial.bootsMax}) and was not committed`,
    };
  }
  const { healthyInMs, commitInMs } = deadlines(trial, progress, input);
  if (commitInMs <= 0) {
    return { cause: 'commit-deadline', why: `not committed within ${trial.trialMs} ms` };
  }
  if (healthyInMs <= 0 && !isHealthy(input.marker, trial, input.bootId)) {
    return { cause: 'healthy-deadline', why: `not healthy within ${trial.healthTimeoutMs} ms` };
  }
  return null;
}

function count(input: TrialInput, trial: Trial, progress: TrialProgress, spared: boolean): Decision {
  // If the previous process became healthy, the next one gets the full health timeout again.
  const wasHealthy = isHealthy(input.marker, trial, input.bootId);
  const value: TrialProgress = {
    ...progress,
    bootsUsed: progress.bootsUsed + (spared ? 0 : 1),
    healthyFromMs: wasHealthy ? input.nowMs : progress.healthyFromMs,
    replaced: replacedBy(input, trial, progress, spared),
    ...(spared ? { spared: (progress.spared ?? 0) + 1, exitSeen: input.lastExit?.at ?? '' } : {}),
  };
  return {
    ...plain,
    kind: 'count',
    why: spared
      ? 'stopped or restarted from outside while on trial: this start does not count'
      : `start ${value.bootsUsed} of ${trial.bootsMax} on trial`,
    effects: [
      { do: 'write', name: progressFile, value },
      { do: 'remove', name: 'run/healthy.json' },
    ],
    run: trial.release,
    fallback: knownGoodName(input, trial) ?? trial.release,
  };
}

/**
 * The incarnations whose replacement the leader tolerates. The list is cleared when a process exits on its own (P4).
 */
function replacedBy(
  { marker, bootId }: TrialInput,
  { release }: Trial,
  { replaced = [] }: TrialProgress,
  spared: boolean,
): string[] {
  // The marker belongs to the last process. If that process never became healthy, the leader was not tracking it.
  const mine = marker?.release === release ? marker : null;
  if (!spared && (mine === null || mine.bootId === bootId)) return [];
  return mine === null ? replaced : [...replaced, mine.incarnation].slice(-10);
}

function keep(input: TrialInput, why: string): Decision {
  const run = runDist(input);
  return {
    ...plain,
    kind: 'keep',
    why: `${why}; cannot roll back: there is no other complete release on this disk; stage one, or commit`,
    run,
    fallback: run,
  };
}
