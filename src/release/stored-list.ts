/** Uses the lists of the releases on this disk: to send one, to find its contents, and to notice changes by lstat. */
import {
  chmodSync,
  fstatSync,
  lstatSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { orElse, readLinkHash } from '../base/files.ts';
import { openFile } from '../base/open-file.ts';
import { nodePaths } from '../base/paths.ts';
import { readList } from './hash.ts';
import { createTreeFinder, hasLayer, readLayers } from './layers.ts';
import { createList, type ListEntry, pathIn, type ReleaseList, readListed, withoutContents } from './list.ts';
import { emptyRelease, metadataDir } from './service-tree.ts';
import { hashesByInstall, releasePath } from './store.ts';
import { inSlices, serviceStampFile, toRead } from './tree-hash.js';
import { type VerifiedRelease, verifyRelease } from './verify.ts';

const secondsOf = (ms: number): number => Math.min(Math.max(0, Math.floor(ms / 1_000)), 2 ** 32 - 1);

/** Returns where a path of a list is on this disk. */
export type Locator = (path: string) => string | Buffer;

/** Finds the entries of a stored release, also in its layers. Throws errno errors. */
export function createLocator(base: string, hash: string): Locator {
  const treeWith = createTreeFinder(base, hash);
  return (path) => pathIn(treeWith(path), path);
}

/** The stored list without the contents of the release's layers, or null. Throws errno errors. */
export function readOwnList(base: string, hash: string): ReleaseList | null {
  const mountPoints = readLayers(base, hash).map(({ path }) => path);
  return readList(base, hash, mountPoints);
}

/** Lists a tree that arrived without a list, with the times that its files have. Throws errno errors. */
export function listOfTree(
  { path: dir, tree }: Pick<VerifiedRelease, 'path' | 'tree'>,
  locate: Locator = (path) => pathIn(dir, path),
): ReleaseList {
  const entries = tree.entries.map((entry) => {
    const path = entry.path.toString('latin1');
    return { ...entry, path, mtimeS: entry.kind === 'file' ? secondsOf(lstatSync(locate(path)).mtimeMs) : 0 };
  });
  return createList(entries, () => readFileSync(join(dir, serviceStampFile)));
}

/** Returns the stored list. A release of an older version has none, and is hashed. Throws like `verifyRelease`. */
export async function loadList(base: string, hash: string): Promise<ReleaseList> {
  return readList(base, hash) ?? listOfTree(await verifyRelease(base, hash), createLocator(base, hash));
}

/**
 * Yields the lists of the service's releases: those in `first`, the installed one, then the newest. A release without
 * a list must be hashed, which is slow. So it is left out once a list has been found, unless `hashAll` is set. A list may
 * lack the entries below the `skipped` directories, and those of a layer that an earlier list had.
 */
export async function* earlierLists(
  base: string,
  first: string[],
  { hashAll = false, skipped = [] }: { hashAll?: boolean; skipped?: string[] } = {},
): AsyncGenerator<ReleaseList> {
  const all = await hashesByInstall(base);
  let mayHash = true;
  const seenLayers = new Set<string>();
  for (const hash of new Set([...first, readLinkHash(nodePaths(base).dist) ?? '', ...all])) {
    if (!all.includes(hash) || hash === emptyRelease) continue;
    const layers = readLayers(base, hash);
    const repeated = layers.filter(({ id }) => seenLayers.has(id)).map(({ path }) => path);
    const list =
      readList(base, hash, [...skipped, ...repeated]) ??
      (mayHash ? await loadList(base, hash).catch(() => null) : null);
    if (list === null) continue;
    mayHash = hashAll;
    for (const { id } of layers) seenLayers.add(id);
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
  try {
    using opened = openFile(file, toRead);
    return matchesEntry(fstatSync(opened.fd), entry) && (yield* readListed(opened.fd, entry, buffer));
  } catch {
    return false;
  }
}

/** With 'own', a comparison only checks that each layer exists (P7). */
type Scope = 'own' | 'with-layers';

/** Whether a stored release has exactly the entries and the stamp of the list. It reads no other content. Never rejects. */
export function matchesList(base: string, list: ReleaseList, scope: Scope): Promise<boolean> {
  return inSlices(compareInSteps(base, list, scope)).catch(() => false);
}

/** The steps of `matchesList`. They throw errno errors. */
export function* compareInSteps(base: string, list: ReleaseList, scope: Scope): Generator<void, boolean> {
  const dir = releasePath(base, list.hash);
  const locate = createLocator(base, list.hash);
  const layers = readLayers(base, list.hash);
  const skipped = scope === 'own' ? layers.map(({ path }) => path) : [];
  const { entries, stamp } = withoutContents(list, skipped);
  if (!layers.every((layer) => hasLayer(base, layer))) return false;
  if (!lstatSync(dir).isDirectory() || !lstatSync(join(dir, metadataDir)).isDirectory()) return false;
  const stampStats = lstatSync(join(dir, serviceStampFile));
  if (!stampStats.isFile() || stampStats.size !== stamp.length) return false;
  if (!readFileSync(join(dir, serviceStampFile)).equals(stamp)) return false;
  let found = readdirSync(dir).length;
  for (const [index, entry] of entries.entries()) {
    const path = locate(entry.path);
    if (entry.kind === 'link' && readlinkSync(path, 'hex') !== entry.content) return false;
    if (entry.kind === 'file' && !matchesEntry(lstatSync(path), entry)) return false;
    if (entry.kind === 'dir' && !lstatSync(path).isDirectory()) return false;
    // With the slash, a mount point leads into its layer.
    if (entry.kind === 'dir' && !skipped.includes(entry.path)) found += readdirSync(locate(`${entry.path}/`)).length;
    if (index % 100 === 0) yield;
  }
  // Every entry exists, so any further name is not part of the release.
  return found === entries.length + 1;
}

/**
 * Verifies a release by its list. If they differ, the hash decides, because it does not cover times. This misses a file
 * that was rewritten with the same size and time. Throws like `verifyRelease`.
 */
export async function compareRelease(base: string, hash: string, scope: Scope = 'own'): Promise<void> {
  const list = scope === 'own' ? readOwnList(base, hash) : readList(base, hash);
  if (list === null || !(await matchesList(base, list, scope))) await verifyRelease(base, hash);
}

/** The stamp is never shared: views of adopted units notice a repair by its inode. */
export function writeStamp(file: string, { stamp, entries }: ReleaseList): void {
  const newestS = entries.reduce((newest, { mtimeS }) => Math.max(newest, mtimeS), 0);
  writeFileSync(file, stamp, { flag: 'wx' });
  chmodSync(file, 0o444);
  utimesSync(file, newestS, newestS);
}
