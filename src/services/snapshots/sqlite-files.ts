/** Recognises SQLite's files by their contents. */

import { constants, fstatSync, readSync } from 'node:fs';
import { opendir } from 'node:fs/promises';
import { join } from 'node:path';
import { errno } from '../../base/files.ts';
import { openFile } from '../../base/open-file.ts';

/** Paths from the state directory. */
export interface Selection {
  leftOut: ReadonlySet<string>;
  /** The only links that are followed. */
  follow: string[];
  /** Precedes each entry, and may end a search by throwing. */
  onEntry?(): void;
}

/** The endings of the files that belong to a database. */
export const companions = ['-wal', '-journal', '-shm'];

/** The application deletes and replaces files meanwhile, and has no database where it cannot read. */
function skip(thrown: unknown): [] {
  if (['ENOENT', 'ENOTDIR', 'EISDIR', 'ELOOP', 'EACCES', 'ENAMETOOLONG'].includes(errno(thrown))) return [];
  throw thrown;
}

/** The first bytes, or with a negative count the last. Missing ones are 0. */
function bytesOf(file: string, count: number): Buffer {
  const bytes = Buffer.alloc(Math.abs(count));
  try {
    using opened = openFile(file, constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK);
    readSync(opened.fd, bytes, 0, bytes.length, count > 0 ? 0 : Math.max(0, fstatSync(opened.fd).size + count));
  } catch (thrown) {
    skip(thrown);
  }
  return bytes;
}

/** The three bytes from offset 21 are the same in every database. */
export const isDatabase = (file: string): boolean =>
  /^SQLite format 3\0.{5}@ {2}/s.test(bytesOf(file, 24).toString('latin1'));
const isLog = (file: string): boolean => /^377f068[23]$/.test(bytesOf(file, 4).toString('hex'));

/** The journal of a transaction over several databases ends with the name of a file, which a rollback deletes. */
export const namesAnotherFile = (journal: string): boolean =>
  bytesOf(journal, -8).toString('hex') === 'd9d505f920a163d7';

export interface Found {
  /** From the state directory. */
  path: string;
  /** It has a write-ahead log but no header, so it is encrypted or damaged. */
  isOpaque: boolean;
}

/** Throws errno errors. */
export async function* findDatabases(state: string, selection: Selection, dir = ''): AsyncGenerator<Found> {
  for await (const entry of await opendir(join(state, dir), { bufferSize: 256 }).catch(skip)) {
    selection.onEntry?.();
    const path = join(dir, entry.name);
    if (selection.leftOut.has(path)) continue;
    if (entry.isDirectory() || selection.follow.includes(path)) yield* findDatabases(state, selection, path);
    if (!entry.isFile()) continue;
    const owner = path.replace(/-wal$/, '');
    if (isDatabase(join(state, path))) yield { path, isOpaque: false };
    else if (owner !== path && isLog(join(state, path)) && !isDatabase(join(state, owner)))
      yield { path: owner, isOpaque: true };
  }
}
