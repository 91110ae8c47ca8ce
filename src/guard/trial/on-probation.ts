/**
 * Decides what happens when a release on probation starts: the start is counted, or the release rolls back. Pure.
 * decide.ts calls it only when there is no trial.
 */

import {
  type Decision,
  distHash,
  type Effect,
  type EndedTrial,
  noEffects,
  type TrialInput,
  wasStoppedExternally,
} from './decision.ts';
import {
  damageOf,
  exitSeenOf,
  type Probation,
  type ProbationCount,
  parseProbation,
  probationCountFile,
  probationEndingFile,
  probationFile,
  probationRunsMax,
  runsOf,
  startsOf,
  unreadableProbationFile,
} from './probation-file.ts';
import {
  chooseRollbackTarget,
  damageMarks,
  isComplete,
  type RollbackTarget,
  requestVerification,
  type TargetChoice,
  whyUnsupported,
  withTargetNotes,
} from './rollback.ts';
import { endedTrialFile, type RollbackCause } from './trial-file.ts';

/** Decides a start on probation. Returns null if there is no probation or this is not a start. */
export function onProbation(input: TrialInput): Decision | null {
  const probation = probationOf(input);
  return probation === null || input.reason !== 'start' ? null : counted(input, probation);
}

/** The probation of the release that dist points to. Null if the file is missing, unreadable or for another release. */
export function probationOf(input: TrialInput): Probation | null {
  const probation = input.probationText === null ? null : parseProbation(input.probationText);
  return probation !== null && probation.release === distHash(input) ? probation : null;
}

/**
 * Removes stale probation files: those of a trial that was never committed, and a count without a probation. A corrupt
 * file is kept as evidence. All effects are best effort, because they must not prevent a start.
 */
export function tidyProbation(input: TrialInput): Effect[] {
  if (probationOf(input) !== null) return [];
  const effects: Effect[] = [];
  if (input.probationText !== null) {
    const unreadable = parseProbation(input.probationText) === null;
    if (unreadable) effects.push({ do: 'rename', from: probationFile, to: unreadableProbationFile, bestEffort: true });
    effects.push({ do: 'remove', name: probationFile, bestEffort: true });
  }
  if (input.probationCountText !== null) effects.push({ do: 'remove', name: probationCountFile, bestEffort: true });
  return effects;
}

function counted(input: TrialInput, probation: Probation): Decision {
  const { id, release, previous, bootsMax } = probation;
  // The guard removes the marker at every start, so an existing marker is from the last run, even after a reboot.
  const wasHealthy = input.marker?.release === release;
  const starts = wasHealthy ? 0 : startsOf(probation, input.probationCountText);
  const run = { run: release, fallback: release };
  const runs = runsOf(probation, input.probationCountText);
  const seen = exitSeenOf(probation, input.probationCountText);
  const outside = wasStoppedExternally(input, release, seen);
  const exitSeen = outside ? input.lastExit?.at : seen;
  const one = outside ? 0 : 1;
  const value: ProbationCount = {
    v: 1,
    probation: id,
    starts: starts + one,
    runs: runs + one,
    ...(exitSeen === undefined ? {} : { exitSeen }),
  };
  if (outside || (starts < bootsMax && runs < probationRunsMax)) {
    return {
      ...noEffects,
      kind: 'probation',
      why: `start ${value.starts} of ${bootsMax} since it was last healthy, on probation after update ${probation.updateId}`,
      effects: [
        { do: 'write', name: probationCountFile, value },
        { do: 'remove', name: 'run/healthy.json' },
      ],
      ...run,
    };
  }
  // Verify the release first: one bad disk must not get it quarantined for the whole cluster (P10).
  const damage = isComplete(input, release) ? input.verified[release] : '';
  if (damage === undefined) return requestVerification(release);
  const why = rollbackReason(probation, starts, runs);
  const target = probationRollbackTarget(input, probation, damage);
  if (target === null) {
    const obstacle = whyUnsupported(input, previous) ?? `releases/${previous} is not complete any more`;
    return { ...noEffects, kind: 'keep', why: `${why}; cannot roll back: ${obstacle}`, ...run };
  }
  if ('verify' in target) return requestVerification(target.verify);
  // A running node command, such as an activation, may end this probation. Otherwise the next start does.
  if (input.commandRunning) return { ...noEffects, kind: 'start', why: `${why}; a node command is running`, ...run };
  return {
    ...noEffects,
    kind: 'roll-back',
    why,
    effects: [
      // Record the damage for the guard that finishes the rollback. A failed write must not prevent the rollback.
      ...(damage === ''
        ? []
        : [
            {
              do: 'write',
              name: probationCountFile,
              value: { ...value, starts, runs, damage },
              bestEffort: true,
            } as const,
          ]),
      { do: 'claim', from: probationFile, to: probationEndingFile },
    ],
    again: true,
    needsLock: true,
    run: target.hash,
    fallback: target.hash,
    rollback: { trial: endedOf(probation), cause: causeOf(damage), why: withTargetNotes(why, target, input) },
  };
}

/** The rollback target: the previous release or a substitute, but only one that was committed on this node. */
function probationRollbackTarget(input: TrialInput, { previous, release }: Probation, damage: string): TargetChoice {
  const target = chooseRollbackTarget(input, [previous], [release]);
  if (target === null || 'verify' in target) return target;
  return target.neverCommitted ? null : withSkippedRelease(target, release, damage);
}

/** Reconstructs the reason for a claimed rollback. Without a count it assumes that the release never became healthy. */
function claimedRollbackReason(probation: Probation, counted: string | null): string {
  const runs = runsOf(probation, counted);
  return rollbackReason(probation, runs < probationRunsMax ? probation.bootsMax : startsOf(probation, counted), runs);
}

/** Adds a damaged release to the skipped ones. It is then logged and marked, and the leader stages it again. */
function withSkippedRelease(target: RollbackTarget, release: string, damage: string): RollbackTarget {
  return damage === '' ? target : { ...target, passedOver: [{ release, why: damage }, ...target.passedOver] };
}

function rollbackReason({ updateId, bootsMax }: Probation, starts: number, runs: number): string {
  const how = starts < bootsMax ? `${runs} times and never stayed up` : `${starts} times without becoming healthy`;
  return `committed by update ${updateId}, then started ${how}`;
}

/** The target when dist has already been switched. */
function currentTarget(hash: string): RollbackTarget {
  return { hash, damage: '', passedOver: [], neverCommitted: false };
}

function causeOf(damage: string): RollbackCause {
  return damage === '' ? 'probation' : 'damaged';
}

function endedOf(probation: Probation): EndedTrial {
  const { id, updateId, release, previous, epoch } = probation;
  return { id, updateId, release, knownGood: previous, epoch };
}

/**
 * Completes a claimed probation rollback: writes the evidence, switches dist and removes the claim. Any guard may do
 * this, and each step is idempotent. Returns null if there is no claim, or if `dist` must be repaired first.
 * @param usable whether dist points to something that can run
 */
export function finishProbation(input: TrialInput, usable: boolean): Decision | null {
  if (input.probationEndingText === null) return null;
  const probation = parseProbation(input.probationEndingText);
  const dist = distHash(input);
  const switched = probation !== null && probation.release !== dist;
  const damage = probation === null ? '' : damageOf(probation, input.probationCountText);
  const target = probation === null || switched ? null : probationRollbackTarget(input, probation, damage);
  if (target !== null && 'verify' in target) return requestVerification(target.verify);
  const mustSwitch = target !== null;
  if (!mustSwitch && !usable) return null;
  const run = mustSwitch ? target.hash : (dist ?? 'dist');
  // If dist is already switched or there is no target, only the files remain to be removed.
  const done = mustSwitch || (switched && (probation.previous === dist || input.committed.includes(dist ?? '')));
  const cause = causeOf(damage);
  const ended =
    probation === null
      ? 'the file of a pending probation rollback cannot be read'
      : claimedRollbackReason(probation, input.probationCountText);
  const there = switched && dist !== null ? withSkippedRelease(currentTarget(dist), probation.release, damage) : null;
  const why = withTargetNotes(ended, target ?? there, input);
  const trial = probation === null ? null : endedOf(probation);
  const effects: Effect[] = [];
  if (done) effects.push({ do: 'evidence', trial, cause, why, to: run, bestEffort: true });
  // A damaged release stays on the list of committed releases.
  if (done && probation !== null && damage === '') {
    effects.push({ do: 'forget', hash: probation.release, bestEffort: true });
  }
  effects.push(...damageMarks(target));
  if (mustSwitch) effects.push({ do: 'link', name: 'dist', hash: target.hash });
  const kept = probation === null ? unreadableProbationFile : endedTrialFile;
  // As for a trial, the rename records the failure even on a full disk. It is skipped for a damaged release, because
  // the file would blame the release for a fault of the disk.
  const keep: Effect[] = damage === '' ? [{ do: 'rename', from: probationEndingFile, to: kept, bestEffort: true }] : [];
  return {
    ...noEffects,
    kind: 'finish',
    why,
    effects: [
      ...effects,
      ...keep,
      { do: 'remove', name: probationEndingFile },
      // Remove the count last: a guard that repeats these steps reads the damage from it.
      { do: 'remove', name: probationCountFile, bestEffort: true },
    ],
    again: true,
    run,
    fallback: run,
    rollback: done ? { trial, cause, why } : null,
  };
}
