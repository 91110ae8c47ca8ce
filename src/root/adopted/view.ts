/**
 * A view, `views/HASH/code`, is what the unit sees in place of its code: hard links to the files of a release, plus
 * mount points for the entries that stay on this host. Those differ between hosts, and would change a release's hash.
 */
import {
  chmodSync,
  existsSync,
  linkSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  readlinkSync,
  renameSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { nodePaths } from '../../base/paths.ts';
import { ClusterError } from '../../errors.ts';
import { metadataDir } from '../../release/service-tree.ts';
import { releaseHashes } from '../../release/store.ts';
import { discard } from '../../release/trash.ts';
import { removeTree, sealLargeTree, sealTree, syncDirectory } from '../../release/tree.ts';
import { serviceStampFile } from '../../release/tree-hash.js';
import { isWithin, type Kept, type Layout } from '../../systemd/adoption-record.ts';
import { kindOf } from './host-files.ts';

export const viewsOf = (base: string): string => join(base, 'views');
export const viewOf = (base: string, release: string): string => join(viewsOf(base), release);

/** Above this size, one sync of the file system is cheaper than a sync of each directory. */
const largeViewEntries = 1_000;
const inodeOf = (path: string): bigint | undefined => lstatSync(path, { throwIfNoEntry: false, bigint: true })?.ino;

/** Creates the view unless it is current. Throws ClusterError 'refused' if the release does not fit, or errno errors. */
export async function ensureView(base: string, layout: Layout, release: string): Promise<void> {
  const [from, view] = [join(nodePaths(base).releases, release), viewOf(base, release)];
  // A repair of the release replaces its stamp.
  const stamp = inodeOf(join(view, 'stamp'));
  if (stamp !== undefined && stamp === inodeOf(join(from, serviceStampFile))) return;
  const partial = `${view}.partial`;
  await removeTree(partial);
  mkdirSync(partial, { recursive: true });
  const entries = (layout.program === '' ? linkDirectory : linkProgram)(layout, from, join(partial, 'code'));
  linkSync(join(from, serviceStampFile), join(partial, 'stamp'));
  await (entries > largeViewEntries ? sealLargeTree(partial, []) : sealTree(partial));
  // A process may still run from the outdated view.
  if (stamp !== undefined) renameSync(view, `${view}.${stamp}`);
  else await removeTree(view);
  renameSync(partial, view);
  await syncDirectory(viewsOf(base));
}

/** Renews the views of repaired releases, because a rollback starts a view as it is. Throws like `ensureView`. */
export async function renewViews(base: string, layout: Layout): Promise<void> {
  const releases = await releaseHashes(base);
  for (const release of releases) if (existsSync(viewOf(base, release))) await ensureView(base, layout, release);
}

function linkProgram({ code, program }: Layout, from: string, to: string): number {
  const stats = lstatSync(join(from, program), { throwIfNoEntry: false });
  const wantedMode = (lstatSync(code, { throwIfNoEntry: false })?.mode ?? 0) & 0o100;
  if (!stats?.isFile() || (stats.mode & wantedMode) !== wantedMode) {
    throw new ClusterError('refused', `the release has no ${wantedMode ? 'executable ' : ''}file ${program}`, {
      wanted: `a replacement for ${code}`,
      next: `put ${program} beside claudecluster.yaml, then deploy again`,
    });
  }
  linkSync(join(from, program), to);
  return 1;
}

function makeDirectory(path: string): void {
  mkdirSync(path);
  chmodSync(path, 0o755);
}

/** Returns the number of entries. */
function linkDirectory(layout: Layout, from: string, to: string): number {
  const entries = [...entriesOf(from)].filter(({ path }) => !isKept(layout, path));
  makeDirectory(to);
  for (const { path, kind } of entries) {
    if (kind === 'directory') makeDirectory(join(to, path));
    else if (kind === 'link') symlinkSync(readlinkSync(join(from, path)), join(to, path));
    else linkSync(join(from, path), join(to, path));
  }
  for (const one of layout.kept) addKept(to, one);
  return entries.length;
}

function addKept(to: string, { path, kind, target }: Kept): void {
  // A link of the release must not lead a mount point elsewhere.
  const makeParent = (dir: string): void => {
    if (dir === '.') return;
    makeParent(dirname(dir));
    const stats = lstatSync(join(to, dir), { throwIfNoEntry: false });
    if (stats === undefined) makeDirectory(join(to, dir));
    else if (!stats.isDirectory()) {
      const detail = { seen: `this host keeps ${path}`, next: `make ${dir} a directory, then deploy again` };
      throw new ClusterError('refused', `${dir} is not a directory in the release`, detail);
    }
  };
  makeParent(dirname(path));
  if (target !== undefined) symlinkSync(target, join(to, path));
  else if (kind === 'directory') makeDirectory(join(to, path));
  else writeFileSync(join(to, path), '', { flag: 'wx', mode: 0o444 });
}

/** The entries of a release without its metadata, level by level. A missing release has none. */
export function* entriesOf(release: string): Generator<Pick<Kept, 'path' | 'kind'>> {
  const pending = existsSync(release) ? ['.'] : [];
  for (const dir of pending) {
    for (const entry of readdirSync(join(release, dir), { withFileTypes: true })) {
      const path = join(dir, entry.name);
      if (path === metadataDir) continue;
      if (entry.isDirectory()) pending.push(path);
      yield { path, kind: kindOf(entry) };
    }
  }
}

/** Removes the views of pruned releases. Throws errno errors. */
export async function pruneViews(base: string): Promise<void> {
  for (const name of readdirSync(viewsOf(base))) {
    const [release = ''] = name.split('.');
    if (existsSync(join(nodePaths(base).releases, release))) continue;
    await discard(base, viewOf(base, name));
  }
}

export const isKept = ({ kept }: Layout, path: string): boolean => kept.some((one) => isWithin(one.path, path));
