/**
 * `data/committed.json` lists the releases committed on this node. They are the rollback targets if the known-good
 * release is damaged. Without the file, only `dist` and `dist.bak` count. The guard reads it, so this
 * module uses only Node.js builtins.
 */
import { dirname, join } from 'node:path';
import { isBuildHash } from '../base/build-hash.ts';
import { createDisk, type Disk, orElse, readTextOrNull, writeJsonAtomic } from '../base/files.ts';

/** Relative to the base. */
export const committedFile = join('data', 'committed.json');

interface Committed {
  hash: string;
  /** Wall-clock time, for display only. */
  at: string;
}

/** More than any node keeps on its disk. */
const maxEntries = 32;

/** Parses the list, oldest commit first. Returns [] if the text is malformed. */
function parseCommitted(text: string | null): Committed[] {
  try {
    const { releases } = JSON.parse(text ?? '{}') as { releases?: unknown };
    if (!Array.isArray(releases)) return [];
    return releases.flatMap((one: { hash?: unknown; at?: unknown } | null) =>
      typeof one?.hash === 'string' && isBuildHash(one.hash) ? [{ hash: one.hash, at: String(one.at ?? '') }] : [],
    );
  } catch {
    return [];
  }
}

const read = (base: string): Committed[] => orElse(() => parseCommitted(readTextOrNull(join(base, committedFile))), []);

/** Hashes of the committed releases, latest first, or [] if the file is unreadable. Never throws. */
export function committedHere(base: string): string[] {
  return read(base)
    .map((one) => one.hash)
    .toReversed();
}

function write(base: string, releases: Committed[], disk: Disk): void {
  const path = join(base, committedFile);
  disk.mkdir(dirname(path));
  writeJsonAtomic(path, { v: 1, releases: releases.slice(-maxEntries) }, disk);
}

/** Records a release as the latest commit. Durable when it returns. Throws errno errors. */
export function noteCommitted(base: string, hash: string, at: string, disk: Disk = createDisk()): void {
  const before = read(base);
  if (before.at(-1)?.hash === hash) return;
  write(base, [...before.filter((one) => one.hash !== hash), { hash, at }], disk);
}

/** Removes a release that failed its probation, so that it is no longer a rollback target. Throws errno errors. */
export function forgetCommitted(base: string, hash: string, disk: Disk = createDisk()): void {
  const before = read(base);
  const after = before.filter((one) => one.hash !== hash);
  if (after.length < before.length) write(base, after, disk);
}
