/** Plans a rollback: chooses a verified rollback target, and lists the disk effects that switch to it. Pure. */
import { isBuildHash } from '../../base/build-hash.ts';
import { previousRelease } from '../../base/previous-release.ts';
import { type Decision, distHash, type Effect, noEffects, type TrialInput } from './decision.ts';
import {
  endedTrialFile,
  initialProgress,
  parseTrial,
  progressFile,
  progressOf,
  type RollbackCause,
  type Trial,
  type TrialProgress,
  unreadableTrialFile,
} from './trial-file.ts';

export interface RollbackTarget {
  hash: string;
  /** Description of the damage, or '' if the release is intact. */
  damage: string;
  /** Preferred releases that were skipped because they are damaged. */
  passedOver: { release: string; why: string }[];
  /** It was never committed here. */
  neverCommitted: boolean;
}

/** A rollback target, a release that must be verified first, or null if there is no target. */
export type TargetChoice = RollbackTarget | { verify: string } | null;

/** Whether the release has all files needed to start. */
export function isComplete(input: TrialInput, hash: string | null | undefined): hash is string {
  return isBuildHash(hash) && input.complete.includes(hash);
}

/** Says that a release is too old to start, or returns null if it is not. */
export function whyUnsupported({ unsupported = [] }: TrialInput, hash: string | null): string | null {
  if (hash === null || !unsupported.includes(hash)) return null;
  return `releases/${hash} is older than ${previousRelease.version}`;
}

const isBarred = (input: TrialInput, hash: string | null | undefined): boolean =>
  input.barred?.some((one) => one === hash) === true;

/** If the release to return to is barred, the one that has replaced it stays, even if it is damaged. */
function stayOn(input: TrialInput, release: string | null, previous: string | null | undefined): RollbackTarget | null {
  if (!isBarred(input, previous) || !isComplete(input, release)) return null;
  return { hash: release, damage: '', passedOver: [], neverCommitted: false };
}

/**
 * Chooses the rollback target. Candidates are verified one at a time, and only as far as needed, in this order:
 *
 * 1. The known-good release, if it is intact.
 * 2. The most recently committed intact release. The one that was last rolled back comes last.
 * 3. The known-good release, marked as damaged, because damaged code is better than none (P2).
 * 4. Any other complete release, intact ones first. The log notes that it was never committed here.
 *
 * @param preferred candidates, most trusted first
 * @param never the releases to roll back from
 * @param only whether to consider only `preferred`
 */
export function chooseRollbackTarget(
  input: TrialInput,
  preferred: (string | null | undefined)[],
  never: string[],
  only = false,
): TargetChoice {
  const usable = (hash: string | null | undefined): hash is string =>
    isComplete(input, hash) && !never.includes(hash) && (hash === distHash(input) || !isBarred(input, hash));
  const failedBefore = (hash: string): number => Number(input.avoid.includes(hash));
  // The release that was last rolled back ranks below other committed releases, but above damaged ones.
  const committed = only ? [] : input.committed.toSorted((a, b) => failedBefore(a) - failedBefore(b));
  const trusted = [...new Set([...preferred, ...committed].filter(usable))];
  const choice = firstIntact(input, trusted);
  if (choice !== null || only) return choice;
  const others = input.complete.filter(usable);
  // One that failed here before is the last choice.
  const uncommitted = others.toSorted((a, b) => failedBefore(a) - failedBefore(b));
  const neverCommitted = firstIntact(input, uncommitted);
  return neverCommitted === null || 'verify' in neverCommitted
    ? neverCommitted
    : { ...neverCommitted, neverCommitted: true };
}

/** The first intact release. If none is intact, the first release together with its damage. */
function firstIntact(input: TrialInput, hashes: string[]): TargetChoice {
  const unverified = hashes.find((hash) => input.verified[hash] === undefined);
  const intact = hashes.find((hash) => input.verified[hash] === '');
  if (intact === undefined && unverified !== undefined) return { verify: unverified };
  const hash = intact ?? hashes[0];
  if (hash === undefined) return null;
  const before = intact === undefined ? [] : hashes.slice(0, hashes.indexOf(intact));
  const passedOver = before.map((release) => ({ release, why: input.verified[release] ?? '' }));
  return { hash, damage: input.verified[hash] ?? '', passedOver, neverCommitted: false };
}

/** Asks the guard to verify this release and decide again. */
export function requestVerification(hash: string): Decision {
  return {
    ...noEffects,
    kind: 'verify',
    why: `verifying releases/${hash}`,
    again: true,
    run: hash,
    fallback: hash,
    verify: hash,
  };
}

/** Instructions for copying a release manually. They name a node that ran it, if one is known (P8). */
export function copyInstructions(input: Pick<TrialInput, 'holders'>, hash: string): string {
  const from = (input.holders ?? []).find((one) => one.release === hash);
  const who =
    from === undefined
      ? "a node that has it (`claudecluster status` shows each node's release)"
      : `${from.nodeId} (${from.address}), which was last seen running it`;
  const host = from?.address.replace(/:\d+$/, '') ?? 'HOST';
  return `copy releases/${hash} here from ${who}: \`claudecluster node stage ${hash} --from ${from?.nodeId ?? 'NODE'}\`, or copy the files directly: \`rsync -a ${host}:BASE/releases/${hash}/ BASE/releases/${hash}/\``;
}

/** Describes anything unusual about a target, for the log and the evidence. Returns '' if there is nothing. */
export function describeTarget(target: RollbackTarget | null, input: Pick<TrialInput, 'holders'>): string {
  if (target === null) return '';
  const { hash, damage, passedOver, neverCommitted } = target;
  const words = passedOver.map((one) => `releases/${one.release} is damaged (${one.why})`);
  // The simulation detects a substitute by "takes its place", in this build and in the previous release.
  if (passedOver.length > 0) words.push(`releases/${hash} takes its place`);
  if (neverCommitted) words.push(`releases/${hash} was never committed here`);
  if (damage !== '')
    words.push(
      `releases/${hash} is damaged (${damage}) but runs anyway, because no intact release is available; if it starts, it is staged again automatically; otherwise ${copyInstructions(input, hash)}`,
    );
  return words.join('; ');
}

/** Appends the description of an unusual target to a reason. */
export function withTargetNotes(
  why: string,
  target: RollbackTarget | null,
  input: Pick<TrialInput, 'holders'>,
): string {
  const words = describeTarget(target, input);
  return words === '' ? why : `${why}; ${words}`;
}

/** Effects that mark every release found damaged while choosing the target. */
export function damageMarks(target: RollbackTarget | null): Effect[] {
  if (target === null) return [];
  const { hash: release, damage: why, passedOver } = target;
  const damaged = why === '' ? passedOver : [...passedOver, { release, why }];
  return damaged.map((one) => ({ do: 'mark', ...one, bestEffort: true }));
}

/**
 * Plans the rollback of a trial: record the reason, then claim the trial file, which only one of commit and rollback
 * can do. `finishRollback` does the rest. Returns null if there is no other release on disk.
 */
export function planRollback(input: TrialInput, trial: Trial, cause: RollbackCause, why: string): Decision | null {
  const target = trialRollbackTarget(input, trial);
  if (target === null) return null;
  if ('verify' in target) return requestVerification(target.verify);
  const progress = progressOf(trial, input.progressText);
  const counted: TrialProgress = progress === 'unreadable' ? initialProgress(trial) : progress;
  return {
    ...noEffects,
    kind: 'roll-back',
    why,
    effects: [
      { do: 'write', name: progressFile, value: { ...counted, ending: { cause, why } }, bestEffort: true },
      { do: 'claim', from: 'trial.json', to: 'trial.ending.json' },
    ],
    again: true,
    run: target.hash,
    fallback: target.hash,
    rollback: { trial, cause, why: withTargetNotes(why, target, input) },
  };
}

/** The rollback target of a trial: the target of dist.bak, else the release in the trial file, else a substitute. */
export function trialRollbackTarget(input: TrialInput, trial: Trial): TargetChoice {
  const stays = stayOn(input, trial.release, trial.knownGood);
  if (stays !== null) return stays;
  // A trial of secrets alone keeps its release.
  if (trial.knownGood === trial.release && isComplete(input, trial.release))
    return chooseRollbackTarget(input, [trial.release], [], true);
  return chooseRollbackTarget(input, [input.distBak?.hash, trial.knownGood], [trial.release]);
}

/** The known-good release, unverified. It is the fallback when the start count cannot be written. */
export function unverifiedKnownGood(input: TrialInput, trial: Trial): string | null {
  if (isBarred(input, trial.knownGood)) return null;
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
export function finishRollback(input: TrialInput, endingText: string): Decision {
  const trial = parseTrial(endingText);
  if (trial === null) return finishUnreadable(input);
  // If nothing else is on disk, the failed release is better than none (P2).
  const target = trialRollbackTarget(input, trial) ?? chooseRollbackTarget(input, [trial.release], []);
  if (target !== null && 'verify' in target) return requestVerification(target.verify);
  const progress = progressOf(trial, input.progressText);
  const ending = progress === 'unreadable' ? null : progress.ending;
  const cause = ending?.cause ?? 'trial-unreadable';
  const why = ending?.why ?? 'a rollback was started, but its reason could not be saved';
  return finishWith(input, target, { trial, cause, why });
}

/** `trial` is null if its file is unreadable. */
function finishWith(
  input: TrialInput,
  target: RollbackTarget | null,
  ended: { trial: Trial | null; cause: RollbackCause; why: string },
): Decision {
  const { trial, cause } = ended;
  const why = withTargetNotes(ended.why, target, input);
  const to = target?.hash ?? null;
  const keptAs = trial === null ? unreadableTrialFile : endedTrialFile;
  return {
    ...noEffects,
    kind: 'finish',
    why,
    effects: [
      { do: 'evidence', trial, cause, why, to, bestEffort: true },
      ...damageMarks(target),
      ...switchBack(input, to),
      { do: 'remove', name: progressFile, bestEffort: true },
      // Rename the file instead of removing it: on a full disk it is the only evidence.
      { do: 'rename', from: 'trial.ending.json', to: keptAs, bestEffort: true },
      { do: 'remove', name: 'trial.ending.json' },
    ],
    again: true,
    run: to,
    fallback: to,
    rollback: { trial, cause, why },
  };
}

const unreadableWhy = 'the trial file cannot be read: truncated or corrupt';

/** A trial file that cannot be read is claimed like any other; `finishRollback` keeps it as evidence. */
export function rollBackUnreadableTrial(input: TrialInput): Decision {
  const target = targetWithoutTrial(input);
  if (target !== null && 'verify' in target) return requestVerification(target.verify);
  const run = target?.hash ?? null;
  return {
    ...noEffects,
    kind: 'roll-back',
    why: unreadableWhy,
    effects: [{ do: 'claim', from: 'trial.json', to: 'trial.ending.json' }],
    again: true,
    run,
    fallback: run,
    rollback: { trial: null, cause: 'trial-unreadable', why: withTargetNotes(unreadableWhy, target, input) },
  };
}

function finishUnreadable(input: TrialInput): Decision {
  const target = targetWithoutTrial(input);
  if (target !== null && 'verify' in target) return requestVerification(target.verify);
  return finishWith(input, target, { trial: null, cause: 'trial-unreadable', why: unreadableWhy });
}

/**
 * The rollback target when the trial file is unreadable. dist.bak exists from before the switch until after the commit,
 * so without it dist is correct. If it dangles, dist may be the bad release, and another complete one is safer.
 */
function targetWithoutTrial(input: TrialInput): TargetChoice {
  const bak = input.distBak?.hash;
  const dist = distHash(input);
  const stays = stayOn(input, dist, bak);
  if (stays !== null) return stays;
  if (isComplete(input, bak)) return chooseRollbackTarget(input, [bak], dist === null || dist === bak ? [] : [dist]);
  const right = input.distBak === null || input.distBak.hash === dist;
  if (right) return chooseRollbackTarget(input, [dist], []);
  return chooseRollbackTarget(input, [], dist === null ? [] : [dist]) ?? chooseRollbackTarget(input, [dist], []);
}
