/**
 * The daemon's access to the trial state: the trial, the last rollback, the installed release and the healthy marker.
 */
import { join } from 'node:path';
import { readBootId } from '../../base/boot.ts';
import { makeDir, readLinkHash, readOrEmpty, readTextOrNull, writeJsonAtomic } from '../../base/files.ts';
import { nodePaths } from '../../base/paths.ts';
import { readFields } from '../../base/strict-fields.ts';
import { ClusterError } from '../../errors.ts';
import type { RollbackView, TrialView } from '../../ports/agent.ts';
import type { Clock } from '../../ports/clock.ts';
import type { EndedTrial } from './decision.ts';
import type { RollbackRecord } from './evidence.ts';
import { type Probation, parseProbation } from './probation-file.ts';
import {
  deadlines,
  endedTrialFile,
  type HealthyMarker,
  isHealthy,
  parseMarker,
  parseTrial,
  progressOf,
  progressPath,
  type Trial,
} from './trial-file.ts';

/** The trial on this disk, or null when there is none that can be read. */
export function readTrial(base: string): Trial | null {
  const text = readTextOrNull(nodePaths(base).trial);
  return text === null ? null : parseTrial(text);
}

/**
 * The trial, even if a rollback has claimed it: until the switch, `dist` still points to its release. Throws only if
 * `read` does.
 */
export function openTrial(base: string, read = readOrEmpty): Trial | null {
  const text = openTrialText(base, read);
  return text === null ? null : parseTrial(text);
}

/** A rollback renames the first file to the second, so they are read in this order. */
export function openTrialText(base: string, read = readOrEmpty): string | null {
  const paths = nodePaths(base);
  return read(paths.trial) ?? read(paths.trialEnding);
}

/** The probation, even if a rollback has claimed it. Never throws. */
export function openProbation(base: string): Probation | null {
  const paths = nodePaths(base);
  const text = readOrEmpty(paths.probation) ?? readOrEmpty(paths.probationEnding);
  return text === null ? null : parseProbation(text);
}

/** Whether there is a trial or a probation, or an unfinished rollback of either. */
export function hasTrialOrProbation(base: string): boolean {
  const { trial, trialEnding, probation, probationEnding } = nodePaths(base);
  return [trial, trialEnding, probation, probationEnding].some((path) => readOrEmpty(path) !== null);
}

/** The trial as the node reports it, with the milliseconds left (never below 0); null: no trial. */
export function readTrialView(base: string, clock: Clock, bootId: string = readBootId()): TrialView | null {
  const trial = readTrial(base);
  if (trial === null) return null;
  const read = progressOf(trial, readTextOrNull(progressPath(base)));
  const { updateId, release, knownGood, epoch, bootsMax } = trial;
  const switched = readInstalled(base) === release;
  const view = { updateId, release, knownGood, epoch, switched, bootsMax };
  if (read === 'unreadable') return { ...view, bootsUsed: bootsMax, healthyInMs: 0, commitInMs: 0 };
  const { healthyInMs, commitInMs } = deadlines(trial, read, { bootId, nowMs: clock.nowMs() });
  const healthy = isHealthy(readHealthyMarker(base), trial, bootId);
  const { spared, replaced = [] } = read;
  return {
    ...view,
    ...(spared === undefined ? {} : { spared }),
    ...(replaced.length === 0 ? {} : { replaced }),
    bootsUsed: read.bootsUsed,
    healthyInMs: healthy ? null : Math.max(0, healthyInMs),
    commitInMs: Math.max(0, commitInMs),
  };
}

/**
 * Whether starts count against the running release, as they do on trial and on probation. True if the files are
 * unreadable.
 */
export function isOnTrialOrProbation(base: string): boolean {
  const { trial, probation } = nodePaths(base);
  try {
    return [trial, probation].some((path) => readTextOrNull(path) !== null);
  } catch {
    return true;
  }
}

/** The buildHash that `dist` points to. Null if `dist` is missing or is a directory that has not been converted yet. */
export function readInstalled(base: string): string | null {
  return readLinkHash(nodePaths(base).dist);
}

/** The last rollback, or null. A rollback on a full disk leaves only its trial file, without cause and log. */
export function readLastRollback(base: string): RollbackView | null {
  const record = readRecord(nodePaths(base).lastRollback);
  const endedText = readTextOrNull(join(base, endedTrialFile));
  const ended = endedText === null ? null : parseEnded(endedText);
  if (ended === null || record?.trialId === ended.id) return record === null ? null : viewOf(record);
  // If the two files disagree, the later one counts. Evidence without a trial id comes from an unreadable trial file.
  if (record !== null && record.trialId === '') return viewOf(record);
  const { updateId, release, knownGood, at } = ended;
  const why = 'rolled back; the evidence could not be written (disk full?)';
  const nothing = { exitCode: null, signal: null, logTail: [], at };
  return { updateId, release, knownGood, cause: ended.cause, why, ...nothing };
}

/** Parses the trial or probation file that the last rollback moved aside. */
function parseEnded(text: string): (EndedTrial & { at: string; cause: string }) | null {
  const trial = parseTrial(text);
  if (trial !== null) return { ...trial, at: trial.armedAt, cause: 'unknown' };
  const probation = parseProbation(text);
  if (probation === null) return null;
  return { ...probation, knownGood: probation.previous, at: probation.committedAt, cause: 'probation' };
}

function readRecord(path: string): RollbackRecord | null {
  const record = readFields(path) as Partial<RollbackRecord>;
  return typeof record.cause === 'string' && Array.isArray(record.logTail) ? (record as RollbackRecord) : null;
}

function viewOf(record: RollbackRecord): RollbackView {
  const { updateId, release, knownGood, cause, why, exitCode, signal, logTail, at } = record;
  return { updateId, release, knownGood, cause, why, exitCode, signal, logTail, at };
}

/** The marker of this base's daemon, or null. */
export function readHealthyMarker(base: string): HealthyMarker | null {
  const text = readTextOrNull(nodePaths(base).healthy);
  return text === null ? null : parseMarker(text);
}

/**
 * The daemon calls this when it first becomes healthy, which satisfies the health deadline of a trial. The guard
 * removes the marker at every start. Throws ClusterError 'disk'.
 */
export function writeHealthyMarker(base: string, incarnation: string, release: string, clock: Clock): void {
  const marker: HealthyMarker = { incarnation, release, bootId: readBootId(), atMs: clock.nowMs() };
  try {
    makeDir(nodePaths(base).run);
    writeJsonAtomic(nodePaths(base).healthy, marker);
  } catch (cause) {
    throw new ClusterError('disk', 'cannot write the healthy marker', { seen: (cause as Error).message }, cause);
  }
}
