/** Validates a `JobDatabase`. The service can write it, and root reads it, so this uses no library. */
import { isCount, isRecord, isText } from '../base/strict-fields.ts';
import type { DatabaseSession, InvalidIndex, JobDatabase, LockWait } from '../ports/job-database.ts';

/** Bounds each list, and so the record of a deployment. */
export const maxListed = 10;
/** Two quoted identifiers fit. */
const maxNameLength = 260;

function parseSession(value: unknown): DatabaseSession | null {
  if (!isRecord(value)) return null;
  const { pid, ageMs } = value;
  return isCount(pid) && isCount(ageMs) ? { pid, ageMs } : null;
}

function parseLockWait(value: unknown): LockWait | null {
  if (!isRecord(value) || !isRecord(value.holder) || !isCount(value.queries)) return null;
  const session = parseSession(value.holder);
  return session && { queries: value.queries, holder: { ...session, predatesJob: value.holder.predatesJob === true } };
}

function parseIndex(value: unknown): InvalidIndex | null {
  if (!isRecord(value)) return null;
  const { database, name } = value;
  return isText(database) && isText(name, maxNameLength) ? { database, name } : null;
}

function parseList<T>(value: unknown, parse: (item: unknown) => T | null): T[] | null {
  return Array.isArray(value) ? value.slice(0, maxListed).flatMap((item) => parse(item) ?? []) : null;
}

/** Copies only the known and valid parts. Never throws. */
export function parseJobDatabase(value: unknown): JobDatabase | undefined {
  if (!isRecord(value) || !isCount(value.mostWaiting)) return undefined;
  return {
    lockWait: parseLockWait(value.lockWait),
    mostWaiting: value.mostWaiting,
    invalidIndexes: parseList(value.invalidIndexes, parseIndex) ?? [],
    stillRunning: parseList(value.stillRunning, parseSession),
  };
}
