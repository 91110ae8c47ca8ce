/**
 * A plain start believes the release that dist leads to, and hashes nothing: until it was started a few times in a row
 * without becoming healthy. Rot at rest may be why, so it is hashed then, and whole code takes its place (P2, P3, P7).
 * Code that is whole and does not come up is started as before: another release is no cure for a port that is taken.
 */
import { join } from 'node:path';
import { type Decision, distHash, plain, type TrialInput } from './decision.ts';
import { idle, repair } from './repair.ts';
import { because, chooseTarget, isComplete, lookAt, marksOf } from './target.ts';
import { fieldsOf, isCount } from './trial-file.ts';

/** Counts the starts of a release since it was last healthy. 0.1.0 ignores this file. */
export const startsFile = join('data', 'starts.json');

interface StartCount {
  v: 1;
  /** buildHash. A count for another release is ignored. */
  release: string;
  /** Consecutive starts that found no healthy marker from the previous run. */
  starts: number;
}

/** The release is verified at every Nth consecutive start without becoming healthy. */
export const startsBeforeLook = 3;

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
  return value.starts % startsBeforeLook === 0 ? whole(input, release, counted) : counted;
}

/** Verifies the release before it starts, and its substitutes if it is damaged. */
function whole(input: TrialInput, release: string, start: Decision): Decision {
  // A running node command may be repairing the release. Keep the count, so that the next start verifies.
  if (input.commandRunning)
    return { ...plain, kind: 'start', why: 'a node command is running', run: release, fallback: release };
  const target = chooseTarget(input, [release], []);
  if (target !== null && 'verify' in target) return lookAt(target.verify);
  if (target === null) return start;
  const often = 'started repeatedly without becoming healthy';
  if (target.hash !== release) return { ...repair(input, target, often), needsLock: true };
  if (target.damage === '') return { ...start, kind: 'clear', why: `${often}; releases/${release} is intact` };
  return {
    ...start,
    kind: 'clear',
    why: because(often, target, input),
    effects: [...marksOf(target), ...start.effects],
  };
}

/** Starts counted so far. A corrupt count restarts at 0. */
function startsOf(release: string, text: string | null): number {
  const f = text === null ? null : fieldsOf(text);
  if (f === null || f.v !== 1 || f.release !== release || !isCount(f.starts)) return 0;
  return f.starts;
}
