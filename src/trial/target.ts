/**
 * Which release a way back leads to. A name is not believed: whatever is to run is hashed first, one release after the
 * other and only as far as that is needed (`verify`). Pure, a part of trial.ts.
 *
 * 1. the known-good release, when it is whole;
 * 2. the one committed here last that is whole; the one that was gone back from here last is the last of them;
 * 3. the known-good one all the same, marked damaged: code that is a little wrong beats no code (P2);
 * 4. whatever else is complete, whole ones first: it was never committed here, and that is said.
 */
import { isBuildHash } from '../base/build-hash.ts';
import { type Decision, type Effect, plain, type TrialInput } from './decision.ts';

export interface Target {
  hash: string;
  /** Description of the damage, or '' if the release is intact. */
  damage: string;
  /** Preferred releases that were skipped because they are damaged. */
  passedOver: { release: string; why: string }[];
  /** It was never committed here. */
  neverCommitted: boolean;
}

/** A rollback target, a release that must be verified first, or null if there is no target. */
export type Choice = Target | { verify: string } | null;

/** Whether the release has all files needed to start. */
export function isComplete(input: TrialInput, hash: string | null | undefined): hash is string {
  return isBuildHash(hash) && input.complete.includes(hash);
}

/**
 * Chooses the rollback target. Candidates are verified one at a time, and only as far as needed, in this order:
 *
 * 1. The known-good release, if it is intact.
 * 2. The most recently committed intact release. The one that was last rolled back comes last.
 * 3. The known-good release, marked as damaged, because damaged code is better than none (P2).
 * 4. Any other complete release, intact ones first. The log says that it was never committed here.
 *
 * @param preferred candidates, most trusted first
 * @param never the releases to roll back from
 * @param only whether to consider only `preferred`
 */
export function chooseTarget(
  input: TrialInput,
  preferred: (string | null | undefined)[],
  never: string[],
  only = false,
): Choice {
  const usable = (hash: string | null | undefined): hash is string => isComplete(input, hash) && !never.includes(hash);
  const failedBefore = (hash: string): number => Number(input.avoid.includes(hash));
  // The release that was last rolled back ranks below other committed releases, but above damaged ones.
  const committed = only ? [] : input.committed.toSorted((a, b) => failedBefore(a) - failedBefore(b));
  const trusted = [...new Set([...preferred, ...committed].filter(usable))];
  const choice = firstWhole(input, trusted);
  if (choice !== null || only) return choice;
  const others = input.complete.filter(usable);
  // One that failed here before is the last choice.
  const strangers = others.toSorted((a, b) => failedBefore(a) - failedBefore(b));
  const neverCommitted = firstWhole(input, strangers);
  return neverCommitted === null || 'verify' in neverCommitted
    ? neverCommitted
    : { ...neverCommitted, neverCommitted: true };
}

/** The first intact release. If none is intact, the first release together with its damage. */
function firstWhole(input: TrialInput, hashes: string[]): Choice {
  const unlooked = hashes.find((hash) => input.verified[hash] === undefined);
  const whole = hashes.find((hash) => input.verified[hash] === '');
  if (whole === undefined && unlooked !== undefined) return { verify: unlooked };
  const hash = whole ?? hashes[0];
  if (hash === undefined) return null;
  const before = whole === undefined ? [] : hashes.slice(0, hashes.indexOf(whole));
  const passedOver = before.map((release) => ({ release, why: input.verified[release] ?? '' }));
  return { hash, damage: input.verified[hash] ?? '', passedOver, neverCommitted: false };
}

/** Asks the guard to verify this release and decide again. */
export function lookAt(hash: string): Decision {
  return {
    ...plain,
    kind: 'verify',
    why: `verifying releases/${hash}`,
    again: true,
    run: hash,
    fallback: hash,
    verify: hash,
  };
}

/** Instructions for copying a release manually. They name a node that ran it, if one is known (P8). */
export function howToBring(input: Pick<TrialInput, 'holders'>, hash: string): string {
  const from = (input.holders ?? []).find((one) => one.release === hash);
  const who =
    from === undefined
      ? "a node that has it (`claudecluster status` shows each node's release)"
      : `${from.nodeId} (${from.address}), which was last seen running it`;
  const host = from?.address.replace(/:\d+$/, '') ?? 'HOST';
  return `copy releases/${hash} here from ${who}: \`claudecluster node stage ${hash} --from ${from?.nodeId ?? 'NODE'}\`, or copy the files directly: \`rsync -a ${host}:BASE/releases/${hash}/ BASE/releases/${hash}/\``;
}

/** Describes anything unusual about a target, for the log and the evidence. Returns '' if there is nothing. */
export function wordsOf(target: Target | null, input: Pick<TrialInput, 'holders'>): string {
  if (target === null) return '';
  const { hash, damage, passedOver, neverCommitted } = target;
  const words = passedOver.map((one) => `releases/${one.release} is damaged (${one.why})`);
  // The simulation detects a substitute by "takes its place", in this build and in 0.4.0.
  if (passedOver.length > 0) words.push(`releases/${hash} takes its place`);
  if (neverCommitted) words.push(`releases/${hash} was never committed here`);
  if (damage !== '')
    words.push(
      `releases/${hash} is damaged (${damage}) but runs anyway, because no intact release is available; if it starts, it is staged again automatically; otherwise ${howToBring(input, hash)}`,
    );
  return words.join('; ');
}

/** Appends the description of an unusual target to a reason. */
export function because(why: string, target: Target | null, input: Pick<TrialInput, 'holders'>): string {
  const words = wordsOf(target, input);
  return words === '' ? why : `${why}; ${words}`;
}

/** Effects that mark every release found damaged while choosing the target. */
export function marksOf(target: Target | null): Effect[] {
  if (target === null) return [];
  const { hash: release, damage: why, passedOver } = target;
  const damaged = why === '' ? passedOver : [...passedOver, { release, why }];
  return damaged.map((one) => ({ do: 'mark', ...one, bestEffort: true }));
}
