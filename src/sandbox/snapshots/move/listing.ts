/**
 * The listing decides which files of the copy are still right, because rsync's check of size and mtime misses writes
 * (design/moves.md). It has one record for each settled file of the source, in the order of `walk`.
 */
import { fsyncSync, lstatSync, readSync, writeFileSync } from 'node:fs';
import { openFile } from '../../../base/open-file.ts';
import { pathIn } from '../../../release/list.ts';
import { isBefore, unlessGone, walk } from './walk.ts';

export interface ListedFile {
  path: string;
  size: number;
  /** The inode and the ctime. A program can set neither. */
  stamp: string;
}

interface FoundFile extends ListedFile {
  isSettled: boolean;
  /** Its size without holes. Hard links share it. */
  dataBytes: number;
}

/** A file system may keep whole seconds, and its clock lags behind the system's. */
export const settleMs = 2_000;
const chunkBytes = 64 * 1024;

/**
 * Yields all regular files. A file is settled if it last changed well before `syncedAtMs`, the start of a syncfs. Each
 * later write then changes its ctime, even one through mmap. Throws errno errors.
 */
export function* listFiles(state: string, syncedAtMs: number): Generator<FoundFile> {
  for (const { path, type } of walk(state)) {
    const stats = type.isFile() ? unlessGone(() => lstatSync(pathIn(state, path), { bigint: true })) : undefined;
    if (!stats?.isFile()) continue;
    const isSettled = Number(stats.ctimeMs) < syncedAtMs - settleMs;
    const size = Number(stats.size);
    const dataBytes = Math.min(size, Number(stats.blocks) * 512) / Math.max(1, Number(stats.nlink));
    yield { path, size, stamp: `${stats.ino}:${stats.ctimeNs}`, isSettled, dataBytes };
  }
}

/** Yields the listing in pieces. */
export function* encodeListing(files: Iterable<ListedFile>): Generator<Buffer> {
  let text = '';
  for (const { path, size, stamp } of files) {
    text += `${stamp} ${size} ${path}\0`;
    if (text.length < chunkBytes) continue;
    yield Buffer.from(text, 'latin1');
    text = '';
  }
  yield Buffer.from(text, 'latin1');
}

/** A missing file lists nothing, and a damaged record is left out. Throws errno errors. */
export function* readListing(file: string): Generator<ListedFile> {
  using opened = unlessGone(() => openFile(file, 'r'));
  if (opened === undefined) return;
  const { fd } = opened;
  const chunk = Buffer.alloc(chunkBytes);
  let rest = '';
  for (let length = readSync(fd, chunk); length > 0 && rest.length < chunkBytes; length = readSync(fd, chunk)) {
    const records = (rest + chunk.toString('latin1', 0, length)).split('\0');
    rest = records.pop() ?? '';
    for (const record of records) {
      const [, stamp, size, path] = /^(\S+) (\d{1,16}) (.+)$/s.exec(record) ?? [];
      if (stamp !== undefined && path !== undefined) yield { path, size: Number(size), stamp };
    }
  }
}

/** The file is on the disk on return. Throws errno errors. */
export function writeListing(file: string, files: Iterable<ListedFile>): void {
  using opened = openFile(file, 'w', 0o600);
  for (const chunk of encodeListing(files)) writeFileSync(opened.fd, chunk);
  fsyncSync(opened.fd);
}

/** Pairs each item with the listed file of the same path. Both are in the order of `walk`; a disorder only loses pairs. */
export function* pairWith<Item extends { path: string }>(
  items: Iterable<Item>,
  listing: Iterable<ListedFile>,
): Generator<[Item, ListedFile | undefined]> {
  const files = listing[Symbol.iterator]();
  try {
    let next = files.next();
    for (const item of items) {
      while (!next.done && next.value.path !== item.path && isBefore(next.value.path, item.path)) next = files.next();
      const file = !next.done && next.value.path === item.path ? next.value : undefined;
      if (file !== undefined) next = files.next();
      yield [item, file];
    }
  } finally {
    files.return?.();
  }
}

/** Yields the files that both listings describe alike. */
export function* unchangedFiles(now: Iterable<ListedFile>, before: Iterable<ListedFile>): Generator<ListedFile> {
  for (const [file, former] of pairWith(now, before))
    if (former?.stamp === file.stamp && former.size === file.size) yield file;
}
