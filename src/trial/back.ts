/** The way back: who the known-good release is, and the effects that lead to it. Pure, a part of trial.ts. */
import { type Decision, distHash, type Effect, plain, type TrialInput } from './decision.ts';
import { because, type Choice, chooseTarget, isComplete, lookAt, marksOf } from './target.ts';
import {
  endedTrialFile,
  parseTrial,
  progressFile,
  progressOf,
  type RollbackCause,
  type Trial,
  type TrialProgress,
  unreadableTrialFile,
} from './trial-file.ts';

/**
 * Plans the rollback of a trial: record the reason, then claim the trial file, which only one of commit and rollback
 * can do. `finish` does the rest. Returns null if there is no other release on disk.
 */
export function planRollback(input: TrialInput, trial: Trial, cause: RollbackCause, why: string): Decision | null {
  const target = targetOf(input, trial);
  if (target === null) return null;
  if ('verify' in target) return lookAt(target.verify);
  const progress = progressOf(trial, input.progressText);
  const counted: TrialProgress = progress === 'unreadable' ? { ...emptyProgress(trial) } : progress;
  return {
    ...plain,
    kind: 'roll-back',
    why,
    effects: [
      { do: 'write', name: progressFile, value: { ...counted, ending: { cause, why } }, bestEffort: true },
      { do: 'claim', from: 'trial.json', to: 'trial.ending.json' },
    ],
    again: true,
    run: target.hash,
    fallback: target.hash,
    rollback: { trial, cause, why: because(why, target, input) },
  };
}

function emptyProgress(trial: Trial): TrialProgress {
  const { id, bootId, startedAtMs } = trial;
  return { v: 1, trial: id, bootsUsed: 0, bootId, startedAtMs, healthyFromMs: startedAtMs, ending: null };
}

/** The rollback target of a trial: the target of dist.bak, else the release in the trial file, else a substitute. */
export function targetOf(input: TrialInput, trial: Trial): Choice {
  return chooseTarget(input, [input.distBak?.hash, trial.knownGood], [trial.release]);
}

/** The known-good release, unverified. It is the fallback when the start count cannot be written. */
export function knownGoodName(input: TrialInput, trial: Trial): string | null {
  const bak = input.distBak?.hash;
  if (isComplete(input, bak) && bak !== trial.release) return bak;
  return isComplete(input, trial.knownGood) ? trial.knownGood : null;
}

/** Points dist at the target. Prefers to rename dist.bak, because that works on a full disk. */
function switchBack(input: TrialInput, target: string | null): Effect[] {
  const onTarget = input.dist.kind === 'link' && input.dist.hash === target;
  const leftover: Effect[] = input.distBak === null ? [] : [{ do: 'remove', name: 'dist.bak' }];
  if (target === null || onTarget) return leftover;
  if (input.distBak !== null && input.distBak.hash === target) return [{ do: 'rename', from: 'dist.bak', to: 'dist' }];
  return [{ do: 'link', name: 'dist', hash: target }, ...leftover];
}

/** Completes a claimed rollback: writes the evidence, switches dist and removes the claim. */
export function finish(input: TrialInput, endingText: string): Decision {
  const trial = parseTrial(endingText);
  if (trial === null) return finishUnreadable(input);
  // If nothing else is on disk, the failed release is better than none (P2).
  const target = targetOf(input, trial) ?? chooseTarget(input, [trial.release], []);
  if (target !== null && 'verify' in target) return lookAt(target.verify);
  const progress = progressOf(trial, input.progressText);
  const ending = progress === 'unreadable' ? null : progress.ending;
  const cause = ending?.cause ?? 'trial-unreadable';
  const why = because(ending?.why ?? 'a rollback was started, but its reason could not be saved', target, input);
  const to = target?.hash ?? null;
  return {
    ...plain,
    kind: 'finish',
    why,
    effects: [
      { do: 'evidence', trial, cause, why, to, bestEffort: true },
      ...marksOf(target),
      ...switchBack(input, to),
      { do: 'remove', name: progressFile, bestEffort: true },
      // Rename the file instead of removing it: on a full disk it is the only evidence.
      { do: 'rename', from: 'trial.ending.json', to: endedTrialFile, bestEffort: true },
      { do: 'remove', name: 'trial.ending.json' },
    ],
    again: true,
    run: to,
    fallback: to,
    rollback: { trial, cause, why },
  };
}

const unreadableWhy = 'the trial file cannot be read: truncated or corrupt';

/** A trial file that cannot be read is claimed like any other; `finish` keeps it as evidence. */
export function unreadable(input: TrialInput): Decision {
  const target = targetWithoutTrial(input);
  if (target !== null && 'verify' in target) return lookAt(target.verify);
  const run = target?.hash ?? null;
  return {
    ...plain,
    kind: 'roll-back',
    why: unreadableWhy,
    effects: [{ do: 'claim', from: 'trial.json', to: 'trial.ending.json' }],
    again: true,
    run,
    fallback: run,
    rollback: { trial: null, cause: 'trial-unreadable', why: because(unreadableWhy, target, input) },
  };
}

function finishUnreadable(input: TrialInput): Decision {
  const target = targetWithoutTrial(input);
  if (target !== null && 'verify' in target) return lookAt(target.verify);
  const run = target?.hash ?? null;
  const why = because(unreadableWhy, target, input);
  return {
    ...plain,
    kind: 'finish',
    why,
    effects: [
      { do: 'evidence', trial: null, cause: 'trial-unreadable', why, to: run, bestEffort: true },
      ...marksOf(target),
      ...switchBack(input, run),
      { do: 'remove', name: progressFile, bestEffort: true },
      { do: 'rename', from: 'trial.ending.json', to: unreadableTrialFile, bestEffort: true },
      { do: 'remove', name: 'trial.ending.json' },
    ],
    again: true,
    run,
    fallback: run,
    rollback: { trial: null, cause: 'trial-unreadable', why },
  };
}

/**
 * The rollback target when the trial file is unreadable. dist.bak exists from before the switch until after the commit,
 * so without it dist is correct. If it dangles, dist may be the bad release, and another complete one is safer.
 */
function targetWithoutTrial(input: TrialInput): Choice {
  const bak = input.distBak?.hash;
  const dist = distHash(input);
  if (isComplete(input, bak)) return chooseTarget(input, [bak], dist === null || dist === bak ? [] : [dist]);
  const right = input.distBak === null || input.distBak.hash === dist;
  if (right) return chooseTarget(input, [dist], []);
  return chooseTarget(input, [], dist === null ? [] : [dist]) ?? chooseTarget(input, [dist], []);
}
