/**
 * The files of a probation, the time after a commit in which failed starts still roll back. The commit writes
 * `probation.json` before it removes trial.json. The start count is in a separate file that names the probation's id.
 * Both are parsed without zod, because the guard uses only Node.js builtins.
 */

import { join } from 'node:path';
import { isBuildHash } from '../../base/build-hash.ts';
import { fieldsOf, isCount, isText } from '../../base/strict-fields.ts';

export interface Probation {
  v: 1;
  /** The id of the trial that was committed. */
  id: string;
  service: string;
  updateId: string;
  /** buildHash that was committed, and the one before it. */
  release: string;
  previous: string;
  epoch: number;
  /** Maximum number of starts without becoming healthy. */
  bootsMax: number;
  /** Wall-clock time, for display only. */
  committedAt: string;
}

export interface ProbationCount {
  v: 1;
  /** The probation's id. A count with another id is ignored. */
  probation: string;
  /** Starts since the release was last healthy. */
  starts: number;
  /** All starts since the commit. */
  runs?: number;
  /** `at` of the last external stop that excused a start, if any. */
  exitSeen?: string;
  /** The damage found in the release, if any. It is written before the rollback is claimed. */
  damage?: string;
}

/** A committed release rolls back after this many starts without becoming healthy. */
export const probationBootsMax = 3;

/** A committed release rolls back after this many starts in total, even if it became healthy each time. */
export const probationRunsMax = 10;

export const probationFile = 'probation.json';
/** A rollback claims probation.json by renaming it to this. The switch of dist may still be pending. */
export const probationEndingFile = 'probation.ending.json';
export const probationCountFile = 'probation.progress.json';
/** An unreadable probation file is kept here as evidence. */
export const unreadableProbationFile = join('data', 'probation-unreadable.json');

/** Parses a probation. Returns null if any field is invalid. */
export function parseProbation(text: string): Probation | null {
  const f = fieldsOf(text);
  if (f === null || f.v !== 1) return null;
  const { id, service, updateId, release, previous, epoch, bootsMax, committedAt } = f;
  if (!isText(id) || id === '' || !isText(service) || !isText(updateId) || updateId === '') return null;
  if (!isBuildHash(release) || !isBuildHash(previous) || release === previous) return null;
  if (!isCount(epoch) || !isCount(bootsMax) || bootsMax < 1 || !isText(committedAt)) return null;
  return { v: 1, id, service, updateId, release, previous, epoch, bootsMax, committedAt };
}

/**
 * Starts since the release was last healthy. A corrupt count is 0, because it must not roll back a committed release.
 */
export function startsOf(probation: Probation, text: string | null): number {
  const f = text === null ? null : fieldsOf(text);
  if (f === null || f.v !== 1 || f.probation !== probation.id || !isCount(f.starts)) return 0;
  return f.starts;
}

/** All starts since the commit. Falls back to `startsOf`. */
export function runsOf(probation: Probation, text: string | null): number {
  const f = text === null ? null : fieldsOf(text);
  if (f === null || f.v !== 1 || f.probation !== probation.id || !isCount(f.runs)) return startsOf(probation, text);
  return f.runs;
}

/** The time of the last external stop that excused a start, if any. */
export function exitSeenOf(probation: Probation, text: string | null): string | undefined {
  const f = text === null ? null : fieldsOf(text);
  return f?.probation === probation.id && isText(f.exitSeen) ? f.exitSeen : undefined;
}

/** The damage recorded before the rollback, or ''. */
export function damageOf(probation: Probation, text: string | null): string {
  const f = text === null ? null : fieldsOf(text);
  return f !== null && f.v === 1 && f.probation === probation.id && isText(f.damage) ? f.damage : '';
}
