/**
 * How often each part is saved. Pure. The costs are estimates from sizes: a measured time would include a slow network,
 * and one large upload would delay all later saves.
 */
import { dayMs } from '../../services/snapshots/retention.ts';
import type { Stream } from './files.ts';

const mebibyte = 1024 ** 2;
/** Files may take this share of a core, and so may SQLite. */
const share = 0.02;
/** A part that takes less processor time joins every round. */
const quickCostMs = 60_000 * share;
/** The upload of more would hold up PostgreSQL's log. */
const quickChangeBytes = 32 * mebibyte;
const costMs = { file: 0.15, changedMiB: 12, sqliteFile: 30, sqliteMiB: 20 };

/** The save itself and the wait for a turn fit into the rest of the hour. */
export const redisEveryMs = 55 * 60_000;

export interface Pace {
  everyMs: number;
  /** It is saved in the quick lane. */
  isQuick: boolean;
}

const paceOf = (estimateMs: number, everyMs: number): Pace =>
  estimateMs <= quickCostMs
    ? { everyMs, isQuick: true }
    : { everyMs: Math.max(everyMs, Math.min(dayMs, Math.round(estimateMs / share))), isQuick: false };

/** Only a change that is large twice in a row, such as that of a growing file, lengthens the interval. */
export function paceOfFiles(count: number, changedBytes: [before: number, now: number], everyMs: number): Pace {
  const pace = paceOf(count * costMs.file + (Math.min(...changedBytes) / mebibyte) * costMs.changedMiB, everyMs);
  return { ...pace, isQuick: pace.isQuick && changedBytes[1] <= quickChangeBytes };
}

/** Without a write-ahead log, writers wait during the copy. That time grows with the size too. */
export const paceOfSqlite = (count: number, bytes: number, everyMs: number): Pace =>
  paceOf(count * costMs.sqliteFile + (bytes / mebibyte) * costMs.sqliteMiB, everyMs);

/** The default limit of PostgreSQL's log. The slot and the spool may each hold this much. */
export function logLimitBytes({ diskBytes, freeBytes }: { diskBytes: number; freeBytes: number }): number {
  const wantedBytes = Math.min(diskBytes / 20, freeBytes / 4, 8192 * mebibyte);
  return Math.max(256, Math.floor(wantedBytes / mebibyte)) * mebibyte;
}

/** A new base lets the spool shrink, shortens a replay, and lets deleted rows leave the repository. */
export function needsBase({ bases, spooled, lost }: Stream, days: number): boolean {
  const [base, newer] = bases;
  if (spooled === undefined || lost !== undefined) return false;
  if (base === undefined) return true;
  // The spool has not been trimmed for the newest base yet.
  if (newer !== undefined || spooled.bases.length !== 1) return false;
  const ageMs = Date.parse(spooled.markAt) - Date.parse(base.at);
  const hasGrown = spooled.bytes > Math.max(16 * mebibyte, base.bytes / 10);
  return spooled.bytes > spooled.limitBytes / 2 || ageMs > (hasGrown ? 1 : days) * dayMs;
}

/** The wait after `count` failures of a slow part. */
export const backoffMs = (count: number, everyMs: number): number =>
  Math.min(everyMs * 2 ** (count - 1), Math.max(everyMs, 15 * 60_000)) - everyMs / 2;
