/** Uses the lists of the releases on this disk: to send one, to find its contents, and to notice changes by lstat. */
import { closeSync, fstatSync, lstatSync, openSync, readdirSync, readFileSync, readlinkSync } from 'node:fs';
import { join } from 'node:path';
import { orElse, readLinkHash } from '../base/files.ts';
import { nodePaths } from '../base/paths.ts';
import { readList } from './hash.ts';
import { createList, type ListEntry, pathIn, type ReleaseList, readListed } from './list.ts';
import { emptyRelease, metadataDir } from './service-tree.ts';
import { hashesByInstall, releasePath } from './store.ts';
import { inSlices, serviceStampFile, toRead } from './tree-hash.js';
import { type VerifiedRelease, verifyRelease } from './verify.ts';

const secondsOf = (ms: number): number => Math.min(Math.max(0, Math.floor(ms / 1_000)), 2 ** 32 - 1);

/** Lists a tree that arrived without a list, with the times that its files have. Throws errno errors. */
export function listOfTree({ path: dir, tree }: Pick<VerifiedRelease, 'path' | 'tree'>): ReleaseList {
  const entries = tree.entries.map((entry) => {
    const path = entry.path.toString('latin1');
    return { ...entry, path, mtimeS: entry.kind === 'file' ? secondsOf(lstatSync(pathIn(dir, path)).mtimeMs) : 0 };
  });
  return createList(entries, () => readFileSync(join(dir, serviceStampFile)));
}

/** Returns the stored list. A release of an older version has none, and is hashed. Throws like `verifyRelease`. */
export async function loadList(base: string, hash: string): Promise<ReleaseList> {
  return readList(base, hash) ?? listOfTree(await verifyRelease(base, hash));
}

/**
 * Yields the lists of the service's releases: those in `first`, the installed one, then the newest. A release without
 * a list must be hashed, which is slow. So it is left out once a list has been found, unless `hashAll` is set.
 */
export async function* earlierLists(
  base: string,
  first: string[],
  { hashAll = false } = {},
): AsyncGenerator<ReleaseList> {
  const all = await hashesByInstall(base);
  let mayHash = true;
  for (const hash of new Set([...first, readLinkHash(nodePaths(base).dist) ?? '', ...all])) {
    if (!all.includes(hash) || hash === emptyRelease) continue;
    const list = readList(base, hash) ?? (mayHash ? await loadList(base, hash).catch(() => null) : null);
    if (list === null) continue;
    mayHash = hashAll;
    yield list;
  }
}

/** Whether a file has the size, mode and time of its entry. */
function matchesEntry(stats: { mode: number; size: number; mtimeMs: number }, entry: ListEntry): boolean {
  const regularFile = 0o100000;
  return (
    stats.mode === (regularFile | entry.mode) && stats.size === entry.size && secondsOf(stats.mtimeMs) === entry.mtimeS
  );
}

/** Whether `lstat` shows a file as its list says. Never throws. */
export const looksIntact = (file: string | Buffer, entry: ListEntry): boolean =>
  orElse(() => matchesEntry(lstatSync(file), entry), false);

/** Whether a file of a release is as its list says. Yields after each piece. */
export function* isIntact(file: string | Buffer, entry: ListEntry, buffer: Buffer): Generator<unknown, boolean> {
  // An empty file has no piece.
  yield;
  let fd: number | undefined;
  try {
    fd = openSync(file, toRead);
    return matchesEntry(fstatSync(fd), entry) && (yield* readListed(fd, entry, buffer));
  } catch {
    return false;
  } finally {
    if (fd !== undefined) closeSync(fd);
  }
}

/** Whether the tree in `dir` has exactly the entries and the stamp of the list. It reads no other content. Never rejects. */
export function matchesList(dir: string, list: ReleaseList): Promise<boolean> {
  return inSlices(compareInSteps(dir, list)).catch(() => false);
}

/** The steps of `matchesList`. They throw errno errors. */
export function* compareInSteps(dir: string, { entries, stamp }: ReleaseList): Generator<void, boolean> {
  if (!lstatSync(dir).isDirectory() || !lstatSync(join(dir, metadataDir)).isDirectory()) return false;
  const stampStats = lstatSync(join(dir, serviceStampFile));
  if (!stampStats.isFile() || stampStats.size !== stamp.length) return false;
  if (!readFileSync(join(dir, serviceStampFile)).equals(stamp)) return false;
  let found = readdirSync(dir).length;
  for (const [index, entry] of entries.entries()) {
    const path = pathIn(dir, entry.path);
    if (entry.kind === 'link' && readlinkSync(path, 'hex') !== entry.content) return false;
    if (entry.kind === 'file' && !matchesEntry(lstatSync(path), entry)) return false;
    if (entry.kind === 'dir' && !lstatSync(path).isDirectory()) return false;
    if (entry.kind === 'dir') found += readdirSync(path).length;
    if (index % 100 === 0) yield;
  }
  // Every entry exists, so any further name is not part of the release.
  return found === entries.length + 1;
}

/**
 * Verifies a release by its list. If they differ, the hash decides, because it does not cover times. This misses a file
 * that was rewritten with the same size and time. Throws like `verifyRelease`.
 */
export async function compareRelease(base: string, hash: string): Promise<void> {
  const list = readList(base, hash);
  if (list === null || !(await matchesList(releasePath(base, hash), list))) await verifyRelease(base, hash);
}
