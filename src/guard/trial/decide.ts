/**
 * Decides what the guard does at a start, at a tick, or before a node command. Pure: one input yields one decision
 * with its disk effects in order, and guard.ts applies them. The rules apply in this order:
 * 1. A rollback that has claimed the trial is always finished.
 * 2. An unreadable trial rolls back.
 * 3. A trial that never switched is cleared. One that did is counted, watched or rolled back (P3).
 * 4. Without a trial, `dist` is repaired unless it points to a complete release (P2).
 * 5. A release on probation has its starts counted, and rolls back when none are left.
 * 6. Any other release starts, and is verified if it repeatedly fails to become healthy.
 */
import { join } from 'node:path';
import { fieldsOf, isCount } from '../../base/strict-fields.ts';
import {
  type Decision,
  distHash,
  type Effect,
  maxSparedStarts,
  noEffects,
  type TrialInput,
  wasDisruptedExternally,
  wasStoppedExternally,
} from './decision.ts';
import { finishProbation, onProbation, probationOf, tidyProbation } from './on-probation.ts';
import {
  chooseRollbackTarget,
  copyInstructions,
  damageMarks,
  finishRollback,
  isComplete,
  planRollback,
  type RollbackTarget,
  requestVerification,
  rollBackUnreadableTrial,
  trialRollbackTarget,
  unverifiedKnownGood,
  whyUnsupported,
  withTargetNotes,
} from './rollback.ts';
import {
  convertFile,
  convertingDir,
  deadlines,
  isHealthy,
  parseTrial,
  progressFile,
  progressOf,
  type RollbackCause,
  type Trial,
  type TrialProgress,
} from './trial-file.ts';

/** Makes one decision from the input alone. Never throws. */
export function decide(input: TrialInput): Decision {
  if (input.endingText !== null) return finishRollback(input, input.endingText);
  if (input.trialText === null) return withoutTrial(input);
  const trial = parseTrial(input.trialText);
  if (trial === null) return rollBackUnreadableTrial(input);
  return onTrial(input, trial);
}

function withoutTrial(input: TrialInput): Decision {
  const usable = distIsUsable(input);
  const finishing = finishProbation(input, usable);
  if (finishing !== null) return finishing;
  if (!usable) return repairDist(input);
  const leftovers = input.distBak !== null || input.progressText !== null;
  if (leftovers && !input.commandRunning) {
    return {
      ...noEffects,
      kind: 'clear',
      why: 'removing files left by a finished trial',
      effects: [
        ...(input.distBak === null ? [] : [{ do: 'remove', name: 'dist.bak' } as const]),
        { do: 'remove', name: progressFile },
      ],
      again: true,
      needsLock: true,
      run: runDist(input),
      fallback: runDist(input),
    };
  }
  return onProbation(input) ?? plainStart(input);
}

function repairDist(input: TrialInput): Decision {
  const bak = input.distBak?.hash;
  const before = probationOf(input)?.previous;
  const named = chooseRollbackTarget(input, [bak, before, input.convertingTo], [], true);
  if (named !== null && 'verify' in named) return requestVerification(named.verify);
  if (named !== null && named.damage === '') return repair(input, named, whyRepaired(input, named.hash));
  if (input.convertingDir && input.dist.kind === 'missing') {
    const effects: Effect[] = [{ do: 'rename', from: convertingDir, to: 'dist' }];
    return {
      ...noEffects,
      kind: 'repair',
      why: 'undoing the interrupted conversion of dist',
      effects,
      again: true,
      run: 'dist',
      fallback: null,
    };
  }
  const target = chooseRollbackTarget(input, [bak, before, input.convertingTo], []);
  if (target !== null && 'verify' in target) return requestVerification(target.verify);
  return target === null ? stuck(input) : repair(input, target, whyRepaired(input, target.hash));
}

function whyRepaired(input: TrialInput, hash: string): string {
  const tooOld = whyUnsupported(input, distHash(input));
  if (tooOld !== null) return tooOld;
  if (hash === input.distBak?.hash) return 'dist was missing or broken';
  if (hash === probationOf(input)?.previous) return 'the committed release is not complete any more';
  if (hash === input.convertingTo) return 'completing the interrupted conversion of dist';
  return 'dist was missing or broken, and there is no record of the known-good release';
}

/** Counts the starts of a release on trial, watches its deadlines, and rolls it back when it exceeds a limit (P3). */
export function onTrial(input: TrialInput, trial: Trial): Decision {
  if (distHash(input) === trial.release) return onSwitchedTrial(input, trial);
  if (!distIsUsable(input)) {
    const target = trialRollbackTarget(input, trial);
    if (target !== null && 'verify' in target) return requestVerification(target.verify);
    if (target !== null) return repair(input, target, 'dist was missing or broken during a trial');
    const { release } = trial;
    if (!isComplete(input, release)) return stuck(input, trial.knownGood);
    const only: RollbackTarget = { hash: release, damage: '', passedOver: [], neverCommitted: false };
    return repair(input, only, 'the release on trial is the only one on disk');
  }
  if (input.commandRunning) return idle(input, 'a node command is arming this trial');
  return {
    ...noEffects,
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

function onSwitchedTrial(input: TrialInput, trial: Trial): Decision {
  const progress = progressOf(trial, input.progressText);
  const spared = progress !== 'unreadable' && isSpared(input, trial, progress);
  const reason = progress === 'unreadable' ? unreadableProgress() : rollbackReason(input, trial, progress, spared);
  if (reason !== null)
    return planRollback(input, trial, reason.cause, reason.why) ?? keepWithoutTarget(input, reason.why);
  if (progress === 'unreadable') return stuck(input, trial.knownGood);
  const { timeBaseLost } = deadlines(trial, progress, input);
  const next = timeBaseLost || spared ? rebased(progress, input) : progress;
  if (input.reason === 'start') return countStart(input, trial, next, spared);
  if (!timeBaseLost)
    return { ...noEffects, kind: 'watch', why: 'on trial', run: trial.release, fallback: trial.release };
  return {
    ...noEffects,
    kind: 'rebase',
    why: 'the host rebooted: the deadlines restart',
    effects: [{ do: 'write', name: progressFile, value: next }],
    run: trial.release,
    fallback: unverifiedKnownGood(input, trial) ?? trial.release,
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
  return input.reason === 'start' && spared < maxSparedStarts && wasStoppedExternally(input, release, exitSeen);
}

/** The reason to roll back (P3), or null. If external stops or reboots disrupted the trial, they are the cause. */
function rollbackReason(input: TrialInput, trial: Trial, progress: TrialProgress, spared: boolean): Reason {
  const over = exceededLimit(input, trial, progress, spared);
  // A reboot uses up a start, so that every trial ends (P3). The release is not blamed for it.
  const rebooted = over?.cause === 'boots' && rebootsOf(progress, input) > 0;
  if (over === null || !(rebooted || wasDisruptedExternally(input, trial.release, progress))) return over;
  return {
    cause: 'operator',
    why: `${over.why}; ${rebooted ? 'the host rebooted during the trial' : 'it was stopped or restarted from outside'}`,
  };
}

/** The limit that the trial has exceeded, or null. */
function exceededLimit(input: TrialInput, trial: Trial, progress: TrialProgress, spared: boolean): Reason {
  if (!isComplete(input, trial.release)) {
    const why = whyUnsupported(input, trial.release) ?? `releases/${trial.release} is not complete and cannot start`;
    return { cause: 'boots', why };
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

function countStart(input: TrialInput, trial: Trial, progress: TrialProgress, spared: boolean): Decision {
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
    ...noEffects,
    kind: 'count',
    why: spared
      ? 'stopped or restarted from outside while on trial: this start does not count'
      : `start ${value.bootsUsed} of ${trial.bootsMax} on trial`,
    effects: [
      { do: 'write', name: progressFile, value },
      { do: 'remove', name: 'run/healthy.json' },
    ],
    run: trial.release,
    fallback: unverifiedKnownGood(input, trial) ?? trial.release,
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

function keepWithoutTarget(input: TrialInput, why: string): Decision {
  const run = runDist(input);
  return {
    ...noEffects,
    kind: 'keep',
    why: `${why}; cannot roll back: there is no other complete release on this disk; stage one, or commit`,
    run,
    fallback: run,
  };
}

/** Counts the starts of a release since it was last healthy. */
export const startsFile = join('data', 'starts.json');

interface StartCount {
  v: 1;
  /** buildHash. A count for another release is ignored. */
  release: string;
  /** Consecutive starts that found no healthy marker from the previous run. */
  starts: number;
}

/** The release is verified at every Nth consecutive start without becoming healthy. */
export const startsPerVerification = 3;

/**
 * Decides a start without a trial or probation. A tick or a node command changes nothing.
 *
 * The release is verified only after several starts without becoming healthy. If it is damaged, an intact release
 * replaces it (P2, P3, P7). If it is intact, it starts again, because another release would not fix a port in use.
 */
export function plainStart(input: TrialInput): Decision {
  const start = idle(input, 'no trial');
  const release = distHash(input);
  if (input.reason !== 'start' || !isComplete(input, release)) return start;
  // The guard removes the marker at every start, so an existing marker is from the last run and resets the count.
  if (input.marker?.release === release) {
    if (input.startsText === null) return start;
    return { ...start, effects: [...start.effects, { do: 'remove', name: startsFile, bestEffort: true }] };
  }
  const value: StartCount = { v: 1, release, starts: startsOf(release, input.startsText) + 1 };
  const counted: Decision = {
    ...start,
    // Best effort: a failed write must not keep a committed release from running (P2).
    effects: [...start.effects, { do: 'write', name: startsFile, value, bestEffort: true }],
  };
  return value.starts % startsPerVerification === 0 ? verifyBeforeStart(input, release, counted) : counted;
}

/** Verifies the release before it starts, and its substitutes if it is damaged. */
function verifyBeforeStart(input: TrialInput, release: string, start: Decision): Decision {
  // A running node command may be repairing the release. Keep the count, so that the next start verifies.
  if (input.commandRunning)
    return { ...noEffects, kind: 'start', why: 'a node command is running', run: release, fallback: release };
  const target = chooseRollbackTarget(input, [release], []);
  if (target !== null && 'verify' in target) return requestVerification(target.verify);
  if (target === null) return start;
  const often = 'started repeatedly without becoming healthy';
  if (target.hash !== release) return { ...repair(input, target, often), needsLock: true };
  if (target.damage === '') return { ...start, kind: 'clear', why: `${often}; releases/${release} is intact` };
  return {
    ...start,
    kind: 'clear',
    why: withTargetNotes(often, target, input),
    effects: [...damageMarks(target), ...start.effects],
  };
}

/** Starts counted so far. A corrupt count restarts at 0. */
function startsOf(release: string, text: string | null): number {
  const f = text === null ? null : fieldsOf(text);
  if (f === null || f.v !== 1 || f.release !== release || !isCount(f.starts)) return 0;
  return f.starts;
}

export function distIsUsable(input: TrialInput): boolean {
  if (input.dist.kind === 'directory') return true;
  return input.dist.kind === 'link' && (input.dist.foreign || isComplete(input, input.dist.hash));
}

export function runDist(input: TrialInput): string | 'dist' | null {
  if (!distIsUsable(input)) return null;
  return distHash(input) ?? 'dist';
}

export function repair(input: TrialInput, target: RollbackTarget, why: string): Decision {
  const { hash } = target;
  const effects: Effect[] = [...damageMarks(target), { do: 'link', name: 'dist', hash }];
  if (input.convertingTo === hash) effects.push({ do: 'remove', name: convertFile, bestEffort: true });
  return {
    ...noEffects,
    kind: 'repair',
    why: withTargetNotes(`${why}: dist now points to releases/${hash}`, target, input),
    effects,
    again: true,
    run: hash,
    fallback: hash,
  };
}

/** No release can run (P2). The message tells the operator which release to copy, and how. */
export function stuck(input: TrialInput, knownGood?: string): Decision {
  const wanted = input.distBak?.hash ?? knownGood ?? distHash(input) ?? input.committed[0] ?? 'HASH';
  const why = `no release on this disk is complete enough to start: ${copyInstructions(input, wanted)}`;
  return { ...noEffects, kind: 'stuck', why, run: null, fallback: null };
}

export function idle(input: TrialInput, why: string): Decision {
  const run = runDist(input);
  if (input.reason !== 'start') return { ...noEffects, kind: 'watch', why, run, fallback: run };
  const effects: Effect[] = [{ do: 'remove', name: 'run/healthy.json', bestEffort: true }];
  const tidy = tidyProbation(input);
  if (tidy.length === 0) return { ...noEffects, kind: 'start', why, effects, run, fallback: run };
  return {
    ...noEffects,
    kind: 'clear',
    why: `${why}; removing stale probation files`,
    effects: [...effects, ...tidy],
    run,
    fallback: run,
  };
}
