/**
 * The published tree of one release: hard links to its assets, by URL path. A link shares its mode and times with the
 * release, so nothing here changes them. All functions throw errno errors.
 */
import {
  chmodSync,
  copyFileSync,
  linkSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  renameSync,
  rmSync,
  type Stats,
  utimesSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { type Disk, namesIn, orElse, writeJsonAtomic } from '../../base/files.ts';
import { readFields } from '../../base/strict-fields.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import { entryBytes } from '../../release/disk-space.ts';
import { createTreeFinder } from '../../release/layers.ts';
import { releasePath } from '../../release/store.ts';
import { syncEach } from '../../release/tree.ts';
import { inSlices, serviceStampFile } from '../../release/tree-hash.js';
import { arePrefixes } from '../../services/assets.ts';
import { rulesFile } from '../../services/site-rules.ts';
import { startDirectory } from '../../services/spec.ts';

const isPrivate = (name: string): boolean => /^\.|^claudecluster(\..+)?\.ya?ml$/.test(name);
const statsOf = (path: string): Stats | undefined => orElse(() => lstatSync(path), undefined);

/** It is written last, so a tree without it is the rest of an interrupted run. */
const recordOf = (tree: string): string => join(tree, '.published.json');

/** Every repair of a release replaces its stamp. */
function stampOf(releaseDir: string): string {
  const stats = statsOf(join(releaseDir, serviceStampFile));
  return `${stats?.ino} ${stats?.ctimeMs}`;
}

/** Returns null unless the tree is complete. */
export function readPublished(tree: string): { prefixes: string[]; atMs: number } | null {
  const { prefixes } = readFields(recordOf(tree));
  return arePrefixes(prefixes) ? { prefixes, atMs: statsOf(recordOf(tree))?.mtimeMs ?? 0 } : null;
}

export const isUpToDate = (tree: string, releaseDir: string): boolean =>
  readFields(recordOf(tree)).stamp === stampOf(releaseDir);

/** What one run must make durable. */
interface Written {
  directories: Set<string>;
  copies: string[];
}

/** Creates or repairs a tree. Each file appears whole, so the server may read it meanwhile. Durable when it returns. */
export async function publishTree(
  tree: string,
  { base, release }: { base: string; release: string },
  spec: ServiceSpec,
  disk: Disk,
): Promise<void> {
  const { assets = {} } = spec;
  const releaseDir = releasePath(base, release);
  const treeWith = createTreeFinder(base, release);
  const stamp = stampOf(releaseDir);
  const written: Written = { directories: new Set(), copies: [] };
  createDirectory(tree, written);
  const reach = (dir: string): string | null => {
    const path = join(startDirectory(spec), dir);
    const top = treeWith(path);
    const parts = path.split('/');
    // A link on the way could lead root anywhere.
    const isDirect = parts.every((_, at) => statsOf(join(top, ...parts.slice(0, at + 1)))?.isDirectory());
    return isDirect ? join(top, ...parts) : null;
  };
  const site = spec.static && reach(spec.static.dir);
  const rules = site ? statsOf(join(site, rulesFile)) : undefined;
  if (site && rules?.isFile()) placeFile(join(site, rulesFile), rules, join(tree, rulesFile), written);
  for (const [prefix, dir] of Object.entries(assets)) {
    const from = reach(dir);
    if (from !== null) await inSlices(mirror(from, join(tree, prefix), written));
  }
  await syncEach([...written.copies, ...written.directories]);
  if (!isUpToDate(tree, releaseDir) || readPublished(tree) === null)
    writeJsonAtomic(recordOf(tree), { prefixes: Object.keys(assets), stamp }, disk);
}

function createDirectory(dir: string, written: Written): void {
  if (statsOf(dir)?.isDirectory()) return;
  createDirectory(dirname(dir), written);
  // The queue of another service may create the root at the same time.
  mkdirSync(dir, { recursive: true, mode: 0o755 });
  written.directories.add(dirname(dir));
}

function* mirror(from: string, to: string, written: Written): Generator<unknown, void> {
  createDirectory(to, written);
  const surplus = new Set(readdirSync(to));
  for (const name of readdirSync(from).filter((one) => !isPrivate(one))) {
    // A name that is not UTF-8 is not found, and no URL could ask for it.
    const stats = statsOf(join(from, name));
    if (stats?.isDirectory()) yield* mirror(join(from, name), join(to, name), written);
    else if (stats?.isFile()) yield placeFile(join(from, name), stats, join(to, name), written);
    else continue;
    surplus.delete(name);
  }
  for (const name of surplus) rmSync(join(to, name), { recursive: true, force: true });
}

function placeFile(source: string, stats: Stats, file: string, written: Written): void {
  const before = statsOf(file);
  if (before?.ino === stats.ino && before.dev === stats.dev) return;
  written.directories.add(dirname(file));
  // The server is another user. A file system may also lack hard links, or have reached their limit.
  const link = (to: string): boolean =>
    (stats.mode & 0o004) !== 0 && orElse(() => linkSync(source, to) === undefined, false);
  if (before === undefined && link(file)) return;
  const spare = join(dirname(file), '.spare');
  rmSync(spare, { force: true });
  if (!link(spare)) {
    copyFileSync(source, spare);
    chmodSync(spare, 0o444);
    utimesSync(spare, stats.mtime, stats.mtime);
    written.copies.push(file);
  }
  renameSync(spare, file);
}

/** The disk space of a tree, without the files that it shares with `newer`. */
export function* measureTree(tree: string, newer: string | undefined): Generator<unknown, number> {
  let bytes = entryBytes;
  for (const name of namesIn(tree)) {
    const [stats, other] = [statsOf(join(tree, name)), newer && join(newer, name)];
    if (stats?.isDirectory()) bytes += yield* measureTree(join(tree, name), other);
    else if (stats && !(other && statsOf(other)?.ino === stats.ino)) bytes += Math.max(stats.size, entryBytes);
    yield;
  }
  return bytes;
}
