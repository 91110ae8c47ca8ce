/** Writes the tree of a new release for assemble.ts. `writeTree` has the steps in their order. */

import {
  chmodSync,
  constants,
  copyFileSync,
  fchmodSync,
  futimesSync,
  linkSync,
  lstatSync,
  mkdirSync,
  rmSync,
  symlinkSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { errno, orElse, quietly } from '../base/files.ts';
import { openFile } from '../base/open-file.ts';
import { ClusterError } from '../errors.ts';
import type { AssemblyMethod } from './assembly-method.ts';
import { bytesOfEntries, requireDiskSpace } from './disk-space.ts';
import { findHardLinks } from './hard-links.ts';
import { changedAfterBuild, type Received } from './incoming.ts';
import { isBelow, type Layer, layerTree } from './layers.ts';
import {
  type ListEntry,
  listPath,
  pathIn,
  type ReleaseList,
  readListed,
  shownPath,
  treeOf,
  withoutContents,
} from './list.ts';
import { type TakenTree, takePreparedTree } from './prepared-tree.ts';
import { keepLayers } from './record-layers.ts';
import { checkServiceTree, readSpec, serviceOfBase } from './service-tree.ts';
import { type DamagedInodes, inodeOf } from './shared-damage.ts';
import { createLocator, earlierLists, isIntact, looksIntact, writeStamp } from './stored-list.ts';
import { discard } from './trash.ts';
import { inSlices, serviceStampFile } from './tree-hash.js';
import type { VerifiedRelease } from './verify.ts';

/** One release under construction. */
export interface Assembly extends Received {
  base: string;
  /** Where its tree is written. */
  dir: string;
  reserveBytes: number | undefined;
  /** A build on this host has written the contents, so another transfer cannot mend them. */
  isBuiltHere: boolean;
  /** The steps add the damage that they find in earlier releases. */
  damaged: DamagedInodes;
}

/** One attempt at its tree. */
interface Tree extends Assembly {
  method: AssemblyMethod;
  /** The list without the contents of the reused layers. */
  written: ReleaseList;
  /** The files that it still lacks, by path. Each step removes those that it has made. */
  pending: Map<string, ListEntry>;
}

/** Replaces an earlier attempt. Each file comes from the cheapest source that has it. Throws like `assembleRelease`. */
export async function writeTree(assembly: Assembly, method: AssemblyMethod): Promise<VerifiedRelease> {
  const written = withoutContents(assembly.list, pathsOf(method.reused));
  const tree: Tree = { ...assembly, method, written, pending: new Map() };
  const skeleton = written.entries.filter(({ kind }) => kind !== 'file');

  await requireSpace(tree, skeleton);
  const taken = await begin(tree);
  // The first name of each file is made like any other, and its further names at the end.
  const hardLinks = [...findHardLinks(written)].filter(([link]) => tree.pending.delete(link.path));

  if (method.kind !== 'copy') await linkFromEarlier(tree, taken);
  const fresh = [...tree.pending.values()];
  await requireSpace(tree, fresh);
  await writeFromReceived(tree);
  await copyFromEarlier(tree);
  requireComplete(tree);

  const unlinked = await inSlices(addHardLinks(tree, hardLinks));
  const copies = unlinked.map(([link]) => link);
  await requireSpace(tree, copies);
  await inSlices(copyInstead(tree, unlinked));
  return finish(tree, [...skeleton, ...fresh, ...copies]);
}

const pathsOf = (layers: Layer[]): string[] => layers.map(({ path }) => path);

const requireSpace = ({ base, reserveBytes }: Tree, entries: ListEntry[]): Promise<void> =>
  requireDiskSpace(base, reserveBytes, bytesOfEntries(entries), entries.length);

const isReceived = ({ offsets }: Tree, { size, content }: ListEntry): boolean => size === 0 || offsets.has(content);

/** Creates the directories and links, and fills `pending`. Returns the prepared tree, if it has started from one. */
async function begin(tree: Tree): Promise<TakenTree | null> {
  const { base, dir, list, method, written, offsets } = tree;
  await discard(base, dir);
  const own = withoutContents(written, pathsOf(method.layers));
  const taken = method.kind === 'link-by-lstat' ? await inSlices(takePreparedTree(base, dir, own, offsets)) : null;
  if (taken === null) mkdirSync(dir, { mode: 0o700 });
  keepLayers(base, list.hash, method.layers);
  await inSlices(createSkeleton(tree, written, taken?.present));
  return taken;
}

/** Reads further lists only while a file has no other source. */
async function linkFromEarlier(tree: Tree, taken: TakenTree | null): Promise<void> {
  const { base, list, method, pending } = tree;
  const hasAll = (): boolean => pending.values().every((entry) => isReceived(tree, entry));
  if (taken !== null) {
    await inSlices(linkUnchanged(tree, taken.earlier));
    if (hasAll()) return;
  }
  for await (const earlier of earlierLists(base, [list.hash], { skipped: pathsOf(method.reused) })) {
    await inSlices(linkUnchanged(tree, earlier));
    if (hasAll()) return;
  }
}

/** A file whose content has arrived damaged stays pending. */
async function writeFromReceived(tree: Tree): Promise<void> {
  const pendingReceived = (): ListEntry[] => [...tree.pending.values()].filter((entry) => isReceived(tree, entry));
  await inSlices(writeReceived(tree, pendingReceived()));
  const [changed] = tree.isBuiltHere ? pendingReceived() : [];
  if (changed !== undefined) throw changedAfterBuild(changed, 'it has other content');
}

async function copyFromEarlier(tree: Tree): Promise<void> {
  const { base, list, pending } = tree;
  if (pending.size === 0) return;
  for await (const earlier of earlierLists(base, [list.hash], { hashAll: true })) {
    await inSlices(copyEqualContents(tree, earlier));
    if (pending.size === 0) return;
  }
}

function requireComplete({ list, pending }: Tree): void {
  const [lacking] = pending.keys();
  if (lacking === undefined) return;
  const seen = `${shownPath(lacking)}${pending.size > 1 ? ` and ${pending.size - 1} more files` : ''}`;
  const detail = { seen, wanted: list.hash, next: 'try again: the next transfer fetches the damaged files' };
  throw new ClusterError('verify-failed', `this node has no intact copy of ${seen}`, detail);
}

/**
 * Stamps the tree, and checks that it is a release of this service.
 * @param created the entries that are not on the disk yet
 */
function finish({ base, dir, list }: Tree, created: ListEntry[]): VerifiedRelease {
  writeStamp(join(dir, serviceStampFile), list);
  // `admitList` has checked the modes of the files, and no later step needs their entries.
  const links = treeOf({ ...list, entries: list.entries.filter(({ kind }) => kind === 'link') });
  const version = checkServiceTree(serviceOfBase(base) ?? '', dir, links);
  const { hash, totalBytes } = list;
  const tree = treeOf({ ...list, entries: created });
  return { hash, path: dir, version, totalBytes, inodes: list.entries.length + 2, tree };
}

/** The tree stays private until it is complete. The list has no entry below a link, so no link is ever followed. */
function* createSkeleton(
  { dir, pending }: Tree,
  list: ReleaseList,
  present?: Set<ListEntry>,
): Generator<unknown, void> {
  for (const entry of list.entries) {
    if (present?.has(entry)) continue;
    if (entry.kind === 'file') pending.set(entry.path, entry);
    else if (entry.kind === 'dir') yield mkdirSync(pathIn(dir, entry.path), { mode: 0o755 });
    else yield symlinkSync(Buffer.from(entry.content, 'hex'), pathIn(dir, entry.path));
  }
}

/** Mode and time belong to the inode, so they must be equal too. */
function* linkUnchanged(
  { base, dir, method, pending, offsets, damaged, buffer }: Tree,
  earlier: ReleaseList,
): Generator<unknown, void> {
  const { layers } = method;
  const trustsLstat = method.kind === 'link-by-lstat';
  const locate = createLocator(base, earlier.hash);
  for (const { path, content, mode, mtimeS } of earlier.entries) {
    const entry = pending.get(path);
    if (entry?.content !== content || entry.mode !== mode || entry.mtimeS !== mtimeS) continue;
    const file = locate(path);
    // The receiver may have fetched the content because it found this file damaged. No switch compares a layer (P7).
    const needsHash = !trustsLstat || offsets.has(content) || layers.some((layer) => isBelow(path, layer.path));
    if (needsHash ? yield* isIntact(file, entry, buffer) : looksIntact(file, entry)) {
      // Without hard links, or above their limit, the file is copied later.
      quietly(() => {
        linkSync(file, pathIn(dir, path));
        pending.delete(path);
      });
    } else quietly(() => damaged.set(path, new Set([...(damaged.get(path) ?? []), inodeOf(file)])));
    yield;
  }
}

function* writeReceived(tree: Tree, entries: ListEntry[]): Generator<unknown, void> {
  const { dir, pending, contents, offsets, buffer } = tree;
  for (const entry of entries) {
    const file = pathIn(dir, entry.path);
    using opened = openFile(file, 'wx', 0o600);
    // The receiver can still write to its file, so the bytes that are hashed must be those that are written.
    const pieces = readListed(contents, entry, buffer, offsets.get(entry.content));
    let piece = pieces.next();
    for (; !piece.done; piece = pieces.next()) yield writeFileSync(opened.fd, piece.value);
    fchmodSync(opened.fd, entry.mode);
    futimesSync(opened.fd, entry.mtimeS, entry.mtimeS);
    if (piece.value) pending.delete(entry.path);
    else rmSync(file);
  }
}

/** A copy shares its blocks where the file system can clone. */
function* copyEqualContents({ base, dir, pending, buffer }: Tree, earlier: ReleaseList): Generator<unknown, void> {
  const locate = createLocator(base, earlier.hash);
  const lacking = new Map<string, ListEntry[]>();
  for (const entry of pending.values()) lacking.set(entry.content, []);
  for (const entry of pending.values()) lacking.get(entry.content)?.push(entry);
  for (const { kind, path, content } of earlier.entries) {
    const entries = kind === 'file' ? (lacking.get(content) ?? []) : [];
    for (let entry = entries.at(-1); entry !== undefined; entry = entries.at(-1)) {
      const [source, file] = [locate(path), pathIn(dir, entry.path)];
      const stats = orElse(() => lstatSync(source), null);
      if (!stats?.isFile() || stats.size !== entry.size || !copyUnlessDenied(source, file)) break;
      chmodSync(file, entry.mode);
      utimesSync(file, entry.mtimeS, entry.mtimeS);
      if (!(yield* isIntact(file, entry, buffer))) {
        rmSync(file);
        break;
      }
      pending.delete(entry.path);
      entries.pop();
    }
  }
}

/** A source that cannot be read is damaged. Throws other errno errors, such as a full disk. */
function copyUnlessDenied(source: string | Buffer, file: string | Buffer): boolean {
  try {
    copyFileSync(source, file, constants.COPYFILE_EXCL | constants.COPYFILE_FICLONE);
    return true;
  } catch (thrown) {
    if (['EACCES', 'ENOENT', 'EIO'].includes(errno(thrown))) return false;
    throw thrown;
  }
}

type HardLink = [link: ListEntry, first: ListEntry];

/** Returns those that it could not add, because the file system has no hard links or limits their number. */
function* addHardLinks({ dir, damaged }: Tree, links: HardLink[]): Generator<unknown, HardLink[]> {
  const unlinked: HardLink[] = [];
  for (const [link, first] of links) {
    // Earlier releases have a damaged inode under each of its names.
    const inodes = damaged.get(first.path);
    if (inodes !== undefined) damaged.set(link.path, inodes);
    try {
      linkSync(pathIn(dir, first.path), pathIn(dir, link.path));
    } catch {
      unlinked.push([link, first]);
    }
    yield;
  }
  return unlinked;
}

function* copyInstead({ dir }: Tree, links: HardLink[]): Generator<unknown, void> {
  for (const [{ path, mtimeS }, first] of links) {
    copyFileSync(pathIn(dir, first.path), pathIn(dir, path), constants.COPYFILE_EXCL | constants.COPYFILE_FICLONE);
    yield utimesSync(pathIn(dir, path), mtimeS, mtimeS);
  }
}

/** The `writable` directories are copied next, and no later hash or repair reaches that copy. */
export const hasIntactWritable = (assembly: Assembly, { reused }: AssemblyMethod): Promise<boolean> =>
  inSlices(hashWritable(assembly, reused));

function* hashWritable({ base, dir, list, offsets, buffer }: Assembly, reused: Layer[]): Generator<unknown, boolean> {
  for (const prefix of readSpec(dir)?.writable?.map((path) => `${listPath(path)}/`) ?? []) {
    const layer = reused.find(({ path }) => isBelow(prefix, path));
    const tree = layer === undefined ? dir : layerTree(base, layer.id);
    for (const entry of list.entries) {
      if (entry.kind !== 'file' || !entry.path.startsWith(prefix)) continue;
      if (layer === undefined && offsets.has(entry.content)) continue;
      if (!(yield* isIntact(pathIn(tree, entry.path), entry, buffer))) return false;
    }
  }
  return true;
}
