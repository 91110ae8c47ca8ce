/**
 * Changes a few entries of a long list (list.ts). The content of a directory is one run of records, so it can stay
 * encoded. Nothing here checks the result: root does that at the import.
 */
import { decodeList, indexRecords, joinList, type ListEntry, timeBytes } from './list.ts';
import { encodeRecords, hashRecords } from './tree-hash.js';

/** Everything below one directory. */
interface Fold {
  /** The directory with a slash at its end, which sorts like its content. */
  path: string;
  records: Buffer;
  times: Buffer;
}

export interface FoldedList {
  entries: ListEntry[];
  folds: Fold[];
}

/** Decodes a list, except for the content of `directories`. Throws like `decodeList`. */
export function foldList(bytes: Buffer, hash: string, directories: string[]): FoldedList {
  const { entries, records } = decodeList(bytes, hash, directories);
  const { offsets, rangeOf } = indexRecords(records);
  const times = bytes.subarray(bytes.length - (offsets.length - 1) * timeBytes);
  const named = new Set(directories);
  const outermost = entries.filter(({ path }) => named.has(path));
  const folds = outermost.map(({ path }) => {
    const { start, end } = rangeOf(path);
    return {
      path: `${path}/`,
      records: records.subarray(offsets[start], offsets[end]),
      times: times.subarray(start * timeBytes, end * timeBytes),
    };
  });
  return { entries, folds };
}

/** Whether `other` has all folds of `list`, with the same times. */
export function hasFoldsOf(list: FoldedList, other: FoldedList): boolean {
  return list.folds.every(({ records, times }, at) => {
    const fold = other.folds[at];
    return fold?.records.equals(records) && fold.times.equals(times);
  });
}

export const byPath = (one: { path: string }, other: { path: string }): number => (one.path < other.path ? -1 : 1);

/** Returns the whole list as `encodeList` writes it, its hash, and the position of each entry's path in it. */
export function unfoldList(
  { entries, folds }: FoldedList,
  stampOf: (hash: string) => Buffer,
): { hash: string; encoded: Buffer; positions: Map<string, number> } {
  const positions = new Map<string, number>();
  const times = Buffer.alloc(folds.reduce((sum, fold) => sum + fold.times.length, entries.length * timeBytes));
  const runs: Buffer[] = [];
  const pending: ListEntry[] = [];
  let timeAt = 0;
  for (const part of [...entries, ...folds].sort(byPath)) {
    if ('records' in part) {
      runs.push(encodeRecords(pending.splice(0)), part.records);
      timeAt += part.times.copy(times, timeAt);
    } else {
      pending.push(part);
      positions.set(part.path, timeAt / timeBytes);
      timeAt = times.writeUInt32BE(part.mtimeS, timeAt);
    }
  }
  const records = Buffer.concat([...runs, encodeRecords(pending)]);
  const hash = hashRecords(records, 'service');
  return { hash, encoded: joinList(records, stampOf(hash), times), positions };
}
