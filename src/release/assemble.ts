/**
 * Builds a service's release from what receive.ts wrote, and from the service's earlier releases (design/releases.md).
 * On an installed host root runs this. It trusts nothing that was received, and hashes each file that it writes.
 */

import { createHash } from 'node:crypto';
import {
  chmodSync,
  closeSync,
  constants,
  copyFileSync,
  fchmodSync,
  fstatSync,
  futimesSync,
  linkSync,
  lstatSync,
  mkdirSync,
  openSync,
  readSync,
  renameSync,
  rmSync,
  symlinkSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { join, posix } from 'node:path';
import { errno, orElse, quietly } from '../base/files.ts';
import { openFile, ownDescriptor } from '../base/open-file.ts';
import { ClusterError } from '../errors.ts';
import { type ImageSettings, imageSettingsFile } from '../ports/images.ts';
import type { ServiceSpec } from '../ports/services.ts';
import { chooseLayerPaths, layerAt } from './choose-layers.ts';
import { bytesOfEntries, diskError, requireDiskSpace } from './disk-space.ts';
import { findHardLinks } from './hard-links.ts';
import { readList } from './hash.ts';
import { invalidImageField, withImageSettings } from './image-settings.ts';
import {
  admitList,
  blockBytes,
  changedAfterBuild,
  decodeWanted,
  incomingFiles,
  listBytesMax,
  wantedBytesMax,
} from './incoming.ts';
import { findIntactRelease, placeRelease } from './install.ts';
import { hasLayer, isBelow, type Layer, layerSource, layerTree, readKeptLayers, readLayers } from './layers.ts';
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
import { takePreparedTree } from './prepared-tree.ts';
import { keepLayers } from './record-layers.ts';
import { invalidSpecField, specBytesMax } from './service-spec.ts';
import { checkServiceTree, readSpec, serviceOfBase, specFile } from './service-tree.ts';
import { isDirectory, partialPath, releaseHashes, releasePath } from './store.ts';
import { createLocator, earlierLists, isIntact, looksIntact, matchesList } from './stored-list.ts';
import { discard } from './trash.ts';
import { sealedMode, syncDirectory, syncFile } from './tree.ts';
import { inSlices, serviceStampFile, toRead } from './tree-hash.js';
import type { VerifiedRelease } from './verify.ts';

export interface AssembleOptions {
  /** The service's base directory, and the one that received the release. */
  base: string;
  inbox: string;
  hash: string;
  /** The size limit of the release. */
  bytesMax: number;
  reserveBytes?: number | undefined;
  /** Whether releases may share files. Only releases that no application can write to may do so. */
  share: boolean;
  /** Whether a new release may get layers. It needs `share`. Default false. */
  layered?: boolean | undefined;
  /** The earlier releases count as intact, so `lstat` suffices for a file that is linked. Default false. */
  trustsLstat?: boolean;
  /** The caller hashes the release before each use and can do without it, so its files need no fsync. Default false. */
  isCache?: boolean;
  /** Opens a received file for reading. Default: as this user. */
  open?(path: string): number;
  /** The contents that a build on this host has written for root. Default: the receiver has written them. */
  spool?: { open(): number; remove(): void } | undefined;
}

/** One release under construction. */
interface Build {
  base: string;
  dir: string;
  list: ReleaseList;
  layers: Layer[];
  /** The layers that the host already has. Nothing reads or writes their files. */
  reused: Layer[];
  /** The files that it still lacks, by path. */
  pending: Map<string, ListEntry>;
  /** The received contents: their file, and where each one begins. */
  contents: number;
  offsets: Map<string, number>;
  /** The inodes of earlier releases that differ from their lists, by path. */
  damaged: Map<string, Set<bigint>>;
  buffer: Buffer;
}

/**
 * Ensures that `releases/<hash>` is intact and has the times of the received list. Throws ClusterError 'verify-failed'
 * if a content is damaged, which another transfer mends, or 'release-invalid', 'refused' or 'disk'.
 */
export async function assembleRelease(options: AssembleOptions): Promise<void> {
  const { base, hash, bytesMax, open = (path) => openSync(path, toRead) } = options;
  const paths = incomingFiles(options.inbox, hash);
  const dir = partialPath(base, hash);
  let contents: number | undefined;
  try {
    const list = admitList(readAtMost(open(paths.list), listBytesMax(bytesMax)), hash, bytesMax);
    const isInstalled = readList(base, hash) !== null && (await matchesList(base, list, 'with-layers'));
    if (isInstalled && (await findIntactRelease(base, hash)) !== null) return;
    const offsets = new Map<string, number>();
    let at = 0;
    const { files } = decodeWanted(readAtMost(open(paths.wanted), wantedBytesMax(list.entries)), list.entries);
    for (const entry of files) {
      offsets.set(entry.content, at);
      at += entry.size;
    }
    contents = options.spool?.open() ?? open(paths.contents);
    const buffer = Buffer.allocUnsafe(blockBytes / 4);
    // A release that arrives again is a repair.
    const isRepair = await isDirectory(releasePath(base, hash));
    const trustsLstat = options.trustsLstat === true && !isRepair;
    const received = { base, list, contents, offsets, buffer };
    const spec = options.layered && options.share ? await findSpec(received) : null;
    // A release keeps its form, because its processes keep their mounts.
    const mountPoints = isRepair
      ? readLayers(base, hash).map(({ path }) => path)
      : spec && chooseLayerPaths(list, spec);
    const layers = (mountPoints ?? []).map((path) => layerAt(list, path));
    // The receiver fetches a file of a layer again if it has found it damaged.
    const isSound = (layer: Layer): boolean =>
      hasLayer(base, layer) && hasSealedMode(base, layer) && !files.some(({ path }) => isBelow(path, layer.path));
    const reused = trustsLstat ? layers.filter(isSound) : [];
    const build: Build = { ...received, dir, layers, reused, pending: new Map(), damaged: new Map() };
    const assembled = await assemble({ ...options, trustsLstat }, build);
    contents = undefined;
    closeSync(build.contents);
    // Otherwise the sync of the release would write them to the disk too.
    options.spool?.remove();
    const shared = await findSharedDamage(build);
    await placeRelease(base, assembled, list, { isCache: options.isCache, layers, reused: build.reused });
    await repairSharedFiles(build, shared);
  } catch (thrown) {
    await discard(base, dir).catch(() => {});
    if (thrown instanceof ClusterError || (thrown instanceof Error && 'syscall' in thrown))
      throw diskError(thrown, `installing release ${hash.slice(0, 12)}`);
    throw new ClusterError('refused', 'cannot import the fetched release', { seen: String(thrown) }, thrown);
  } finally {
    if (contents !== undefined) closeSync(contents);
  }
}

/** Up to 0.8.0, a host stored the directories of an image without their write bit. */
const hasSealedMode = (base: string, layer: Layer): boolean =>
  (lstatSync(layerSource(base, layer)).mode & 0o777) === sealedMode(layer.path);

/** Closes the file. A longer one is cut, which its parser refuses. */
function readAtMost(fd: number, bytesMax: number): Buffer {
  using file = ownDescriptor(fd);
  const bytes = Buffer.alloc(Math.min(fstatSync(file.fd).size, bytesMax + 1));
  return bytes.subarray(0, readSync(file.fd, bytes, 0, bytes.length, 0));
}

type Received = Pick<Build, 'base' | 'list' | 'contents' | 'offsets' | 'buffer'>;

/** Reads the spec before the tree exists. Returns null if it is missing or invalid, which the assembly then reports. */
async function findSpec(received: Received): Promise<ServiceSpec | null> {
  const stored = await findMetadata(received, specFile);
  if (invalidSpecField(stored) !== null) return null;
  const spec = stored as ServiceSpec;
  if (spec.image === undefined) return spec;
  const settings = await findMetadata(received, imageSettingsFile);
  if (invalidImageField(settings) !== null) return null;
  return orElse(() => withImageSettings(spec, settings as ImageSettings), null);
}

/** Parses a file that has arrived, or that another release has too. Returns null if it cannot. */
async function findMetadata({ base, list, contents, offsets, buffer }: Received, name: string): Promise<unknown> {
  const entry = list.entries.find(({ path }) => path === name);
  if (entry === undefined || entry.size > specBytesMax) return null;
  const parse = (bytes: Buffer): unknown => {
    if (createHash('sha256').update(bytes).digest('hex') !== entry.content) return null;
    return orElse(() => JSON.parse(bytes.toString()), null);
  };
  const at = offsets.get(entry.content);
  if (at !== undefined) return parse(buffer.subarray(0, readSync(contents, buffer, 0, entry.size, at)));
  for (const hash of await releaseHashes(base)) {
    const file = join(releasePath(base, hash), name);
    const value = orElse(() => parse(readAtMost(openSync(file, toRead), specBytesMax)), null);
    if (value !== null) return value;
  }
  return null;
}

async function assemble(options: AssembleOptions, build: Build): Promise<VerifiedRelease> {
  const { share, reserveBytes, trustsLstat = false } = options;
  const { base, dir, list, layers, reused, pending, offsets } = build;
  const skipped = reused.map(({ path }) => path);
  const written = withoutContents(list, skipped);
  const skeleton = written.entries.filter(({ kind }) => kind !== 'file');
  const requireSpace = (entries: ListEntry[]): Promise<void> =>
    requireDiskSpace(base, reserveBytes, bytesOfEntries(entries), entries.length);
  const isReceived = ({ size, content }: ListEntry): boolean => size === 0 || offsets.has(content);
  await requireSpace(skeleton);
  await discard(base, dir);
  const hasAll = (): boolean => [...pending.values()].every(isReceived);
  const own = withoutContents(
    written,
    layers.map(({ path }) => path),
  );
  const taken = share && trustsLstat ? await inSlices(takePreparedTree(base, dir, own, offsets)) : null;
  if (taken === null) mkdirSync(dir, { mode: 0o700 });
  keepLayers(base, list.hash, layers);
  await inSlices(createSkeleton(build, written, taken?.present));
  // The first name of each file is made like any other, and its further names at the end.
  const hardLinks = [...findHardLinks(written)].filter(([link]) => pending.delete(link.path));
  if (taken !== null) await inSlices(linkUnchanged(build, taken.earlier, trustsLstat));
  for await (const earlier of share && !(taken && hasAll()) ? earlierLists(base, [list.hash], { skipped }) : []) {
    await inSlices(linkUnchanged(build, earlier, trustsLstat));
    if (hasAll()) break;
  }
  await requireSpace([...pending.values()]);
  await inSlices(writeReceived(build, [...pending.values()].filter(isReceived)));
  const changed = options.spool && [...pending.values()].find(isReceived);
  if (changed) throw changedAfterBuild(changed, 'it has other content');
  for await (const earlier of pending.size > 0 ? earlierLists(base, [list.hash], { hashAll: true }) : []) {
    await inSlices(copyEqualContents(build, earlier));
    if (pending.size === 0) break;
  }
  const [lacking] = pending.keys();
  if (lacking !== undefined) {
    const seen = `${shownPath(lacking)}${pending.size > 1 ? ` and ${pending.size - 1} more files` : ''}`;
    const detail = { seen, wanted: list.hash, next: 'try again: the next transfer fetches the damaged files' };
    throw new ClusterError('verify-failed', `this node has no intact copy of ${seen}`, detail);
  }
  const unlinked = await inSlices(addHardLinks(build, hardLinks));
  await requireSpace(unlinked.map(([link]) => link));
  await inSlices(copyInstead(build, unlinked));
  writeStamp(join(dir, serviceStampFile), list);
  // `admitList` has checked the modes of the files, and no later step needs their entries.
  const links = treeOf({ ...list, entries: list.entries.filter(({ kind }) => kind === 'link') });
  const version = checkServiceTree(serviceOfBase(base) ?? '', dir, links);
  if (trustsLstat && (build.damaged.size > 0 || !(await inSlices(hasIntactWritable(build))))) {
    build.reused = [];
    return assemble({ ...options, trustsLstat: false }, build);
  }
  const tree = treeOf({ ...list, entries: skeleton });
  const { hash, totalBytes } = list;
  return { hash, path: dir, version, totalBytes, inodes: list.entries.length + 2, tree };
}

/** The tree stays private until it is complete. The list has no entry below a link, so no link is ever followed. */
function* createSkeleton(
  { dir, pending }: Build,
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
  { base, dir, layers, pending, offsets, damaged, buffer }: Build,
  earlier: ReleaseList,
  trustsLstat: boolean,
): Generator<unknown, void> {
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

/** The `writable` directories are copied next, and no later hash or repair reaches that copy. */
function* hasIntactWritable({ base, dir, list, reused, offsets, buffer }: Build): Generator<unknown, boolean> {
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

const inodeOf = (file: string | Buffer): bigint => lstatSync(file, { bigint: true }).ino;

function* writeReceived(build: Build, entries: ListEntry[]): Generator<unknown, void> {
  const { dir, pending, contents, offsets, buffer } = build;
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
function* copyEqualContents({ base, dir, pending, buffer }: Build, earlier: ReleaseList): Generator<unknown, void> {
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
function* addHardLinks({ dir, damaged }: Build, links: HardLink[]): Generator<unknown, HardLink[]> {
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

function* copyInstead({ dir }: Build, links: HardLink[]): Generator<unknown, void> {
  for (const [{ path, mtimeS }, first] of links) {
    copyFileSync(pathIn(dir, first.path), pathIn(dir, path), constants.COPYFILE_EXCL | constants.COPYFILE_FICLONE);
    yield utimesSync(pathIn(dir, path), mtimeS, mtimeS);
  }
}

/** The stamp is never shared: views of adopted units notice a repair by its inode. */
function writeStamp(file: string, { stamp, entries }: ReleaseList): void {
  const newestS = entries.reduce((newest, { mtimeS }) => Math.max(newest, mtimeS), 0);
  writeFileSync(file, stamp, { flag: 'wx' });
  chmodSync(file, 0o444);
  utimesSync(file, newestS, newestS);
}

/** The damaged files of each release, with the tree that has them: its own, or a layer. */
type SharedDamage = Map<string, { tree: string; path: string }[]>;

/** Call it before the new release is placed, which repairs the layers that it shares. */
async function findSharedDamage({ base, damaged }: Build): Promise<SharedDamage> {
  const found: SharedDamage = new Map();
  for (const hash of damaged.size > 0 ? await releaseHashes(base) : []) {
    const trees = [releasePath(base, hash), ...readKeptLayers(base, hash).map(({ id }) => layerTree(base, id))];
    const files = trees
      .flatMap((tree) => [...damaged.keys()].map((path) => ({ tree, path })))
      .filter(({ tree, path }) => isDamaged(damaged, tree, path));
    if (files.length > 0) found.set(hash, files);
  }
  return found;
}

/** Replaces the damaged inodes in all releases with the files of the new one, which are on the disk by now. */
async function repairSharedFiles({ base, list, damaged }: Build, shared: SharedDamage): Promise<void> {
  const locate = createLocator(base, list.hash);
  const spare = `${releasePath(base, list.hash)}.gone`;
  const replace = async (release: string, path: string, create: () => unknown): Promise<void> => {
    const parent = pathIn(release, posix.dirname(path));
    rmSync(spare, { force: true, recursive: true });
    await create();
    chmodSync(parent, 0o755);
    renameSync(spare, pathIn(release, path));
    chmodSync(parent, sealedMode(posix.dirname(path)));
    await syncDirectory(parent);
  };
  for (const [hash, files] of shared) {
    const own = readList(base, hash);
    if (own === null) continue;
    // The stamp comes first, so that no view outlasts an interrupted repair.
    await replace(releasePath(base, hash), serviceStampFile, () => {
      writeStamp(spare, own);
      return syncFile(spare);
    });
    for (const { tree, path } of files) {
      if (isDamaged(damaged, tree, path)) await replace(tree, path, () => linkSync(locate(path), spare));
    }
  }
}

const isDamaged = (damaged: Build['damaged'], tree: string, path: string): boolean =>
  orElse(() => damaged.get(path)?.has(inodeOf(pathIn(tree, path))) === true, false);
