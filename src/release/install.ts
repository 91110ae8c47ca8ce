/**
 * Turns a partial (`releases/<hash>.partial`) into a release. No other code gives a directory a release's name (P2,
 * P7). Each partial has a lock, because two transfers into one tree would undo each other's work. Unlocking is retried:
 * a lock that the long-lived daemon failed to remove would block that release until the daemon exits.
 */
import { chmod, mkdir, readdir, rename } from 'node:fs/promises';
import { dirname, join, relative } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { type LockAttempt, tryLock, unlockInBackground } from '../base/lock.ts';
import { nodePaths } from '../base/paths.ts';
import { ClusterError } from '../errors.ts';
import { layerAt } from './choose-layers.ts';
import { diskError } from './disk-space.ts';
import { readOrder, writeList, writeManifest } from './hash.ts';
import { type Layer, layerSource, layersDir, layerTree, readLayers } from './layers.ts';
import type { ReleaseList } from './list.ts';
import { dropPreparedTree } from './prepared-tree.ts';
import { protectedHashes, removeFromBase } from './prune.ts';
import { keepLayers, writeLayers } from './record-layers.ts';
import { kindOfBase } from './service-tree.ts';
import type { Admit } from './signed/admit.ts';
import { isDirectory, partialPath, releaseHashes, releasePath } from './store.ts';
import { listOfTree } from './stored-list.ts';
import { below, removeTree, sealEntries, sealedMode, sealTree, syncDirectory } from './tree.ts';
import { serviceStampFile, type TreeEntry } from './tree-hash.js';
import { type VerifiedRelease, verifyRelease, verifyTreeFor } from './verify.ts';

export interface Installed {
  release: VerifiedRelease;
  /** The release already existed and passed verification. */
  alreadyThere: boolean;
}

const admitAll: Admit = async () => 'unasked';

/**
 * Returns the verified release if it is on disk and intact. Returns null if it is missing or damaged, or if it is
 * admitted only because it ran here before, so that a properly signed copy can replace it. Throws ClusterError 'disk'.
 */
export async function findIntactRelease(base: string, hash: string, admit = admitAll): Promise<VerifiedRelease | null> {
  try {
    const release = await verifyRelease(base, hash);
    if (await isDirectory(partialPath(base, hash))) await syncRepair(release);
    return (await admit(release.path, hash)) === 'known' ? null : release;
  } catch (thrown) {
    if (thrown instanceof ClusterError && thrown.code !== 'disk') return null;
    throw diskError(thrown, `checking release ${hash.slice(0, 12)}`);
  }
}

/** An interrupted repair leaves its partial, and renames that a power cut would undo. */
async function syncRepair({ path, tree }: VerifiedRelease): Promise<void> {
  for (const entry of tree.entries) if (entry.kind === 'dir') await syncDirectory(below(Buffer.from(path), entry.path));
  await syncDirectory(path);
}

/**
 * Moves the files of a durable tree into a running release or a rollback target, because dist must never dangle (P2).
 * Each file is replaced with a rename, so a crash in between leaves the release less damaged. No link is followed.
 * @param path of `to` in the release
 */
async function mergeInto(from: Buffer, to: Buffer, path: string): Promise<void> {
  const read = async (dir: Buffer): Promise<Map<string, boolean>> => {
    await chmod(dir, 0o755);
    const entries = await readdir(dir, { withFileTypes: true, encoding: 'buffer' });
    return new Map(entries.map((entry) => [entry.name.toString('latin1'), entry.isDirectory()]));
  };
  const [wanted, seen] = [await read(from), await read(to)];
  for (const name of new Set([...wanted.keys(), ...seen.keys()])) {
    const [source, target] = [below(from, Buffer.from(name, 'latin1')), below(to, Buffer.from(name, 'latin1'))];
    const isDir = wanted.get(name);
    if (isDir !== seen.get(name)) await removeTree(target);
    if (isDir === false) await rename(source, target);
    if (isDir !== true) continue;
    await mkdir(target, { recursive: true });
    await mergeInto(source, target, join(path, name));
  }
  await sealDirectory(to, path);
}

export interface InstallOptions {
  /** The expected entries of the tree, if known. */
  reference?: TreeEntry[];
  /** Checks that the release is allowed on this node. Default: no check. */
  admit?: Admit | undefined;
}

/**
 * Verifies `releases/<hash>.partial`, makes it read-only and durable, and renames it to `releases/<hash>`. It is
 * idempotent and replaces a damaged release. Throws ClusterError 'verify-failed' or 'release-invalid' (the partial is
 * kept), 'disk', 'not-found' if neither directory exists, or the error of `admit`.
 */
export async function installPartial(base: string, hash: string, options: InstallOptions = {}): Promise<Installed> {
  try {
    return await install(base, hash, options);
  } catch (thrown) {
    throw diskError(thrown, `installing release ${hash.slice(0, 12)}`);
  }
}

async function install(
  base: string,
  hash: string,
  { reference, admit = admitAll }: InstallOptions,
): Promise<Installed> {
  const partial = partialPath(base, hash);
  const there = await findIntactRelease(base, hash, admit);
  if (there !== null) {
    await removeTree(partial);
    return { release: there, alreadyThere: true };
  }
  if (!(await isDirectory(partial))) {
    throw new ClusterError('not-found', `release ${hash.slice(0, 12)} has not been received`, {
      seen: `${partial} does not exist`,
      wanted: hash,
    });
  }
  const verified = await verifyTreeFor(base, partial, hash, reference);
  await admit(partial, hash);
  const replaces = await isDirectory(releasePath(base, hash));
  const list = kindOfBase(base) === 'service' ? listOfTree(verified) : null;
  const layers = list !== null && replaces ? readLayers(base, hash).map(({ path }) => layerAt(list, path)) : [];
  const placed = await placeRelease(base, verified, list, { layers });
  return { release: replaces ? await verifyRelease(base, hash) : placed, alreadyThere: false };
}

/**
 * Moves a durable directory of the partial into its layer, and leaves a mount point. A layer that exists is repaired file
 * by file, which reaches the processes that have it mounted.
 */
async function placeLayer(base: string, partial: string, layer: Layer): Promise<void> {
  const mountPoint = join(partial, layer.path);
  const tree = layerTree(base, layer.id);
  await chmod(dirname(mountPoint), 0o755);
  await chmod(mountPoint, 0o755);
  if (await isDirectory(layerSource(base, layer))) {
    await mergeInto(Buffer.from(mountPoint), Buffer.from(layerSource(base, layer)), layer.path);
    await removeFromBase(base, mountPoint);
  } else {
    const unnamed = `${tree}.partial`;
    const source = join(unnamed, layer.path);
    for (const rest of [tree, unnamed]) await removeFromBase(base, rest);
    await mkdir(dirname(source), { recursive: true, mode: 0o755 });
    await rename(mountPoint, source);
    for (let dir = source; dir !== layersDir(base); dir = dirname(dir))
      await sealDirectory(dir, relative(unnamed, dir));
    await rename(unnamed, tree);
  }
  await mkdir(mountPoint);
  for (const dir of [mountPoint, dirname(mountPoint)]) await sealDirectory(dir, relative(partial, dir));
}

async function sealDirectory(dir: string | Buffer, path: string): Promise<void> {
  await chmod(dir, sealedMode(path));
  await syncDirectory(dir);
}

interface PlaceOptions {
  /** Leaves the tree writable, and does not wait for the disk. Default false. */
  isCache?: boolean | undefined;
  /** The layers of the release. The partial has their files, except for those in `reused`. */
  layers: Layer[];
  reused?: Layer[];
}

/**
 * Makes a verified partial read-only and durable, and gives it its name. It replaces a release of that name. `list` is
 * null for a release of claudecluster. The tree of a service's release may omit the files that are links to those of
 * another release. Throws errno errors.
 */
export async function placeRelease(
  base: string,
  verified: VerifiedRelease,
  list: ReleaseList | null,
  { isCache, layers, reused = [] }: PlaceOptions,
): Promise<VerifiedRelease> {
  const { hash, tree } = verified;
  const [partial, release] = [partialPath(base, hash), releasePath(base, hash)];
  const order = Math.max(0, ...(await releaseHashes(base)).map((one) => readOrder(base, one))) + 1;
  await (list === null
    ? writeManifest(base, hash, { order, entries: tree.entries })
    : writeList(base, order, list, !isCache));
  if (list !== null) await dropPreparedTree(base);
  const stamp = { kind: 'file', path: Buffer.from(serviceStampFile) } as const;
  if (!isCache) await (list === null ? sealTree(partial) : sealEntries(partial, [...tree.entries, stamp]));
  keepLayers(base, hash, layers);
  for (const layer of layers) if (!reused.includes(layer)) await placeLayer(base, partial, layer);
  if (layers.length > 0) await syncDirectory(layersDir(base));
  await writeLayers(base, hash, layers);
  if (await isDirectory(release)) {
    // The removal of a mount point would take the layer from a process that still runs.
    if (layers.length > 0 || (await protectedHashes(base)).has(hash))
      await mergeInto(Buffer.from(partial), Buffer.from(release), '');
    else await removeFromBase(base, release);
  }
  if (await isDirectory(release)) await removeFromBase(base, partial);
  else await rename(partial, release);
  await syncDirectory(nodePaths(base).releases);
  return { ...verified, path: release };
}

const unresumableCodes = ['verify-failed', 'release-invalid', 'self-test-failed', 'disk', 'refused'];

/**
 * Runs `work` on the partial, and removes the partial if it fails verification, is too large or fills the disk: resuming
 * it cannot succeed, and etcd and the daemon need the space. After a broken connection it is kept for the next attempt.
 */
export async function removingBadPartial<T>(base: string, hash: string, work: () => Promise<T>): Promise<T> {
  try {
    return await work();
  } catch (thrown) {
    // Best effort: a cleanup error must not hide the original failure.
    if (thrown instanceof ClusterError && unresumableCodes.includes(thrown.code))
      await removeTree(partialPath(base, hash)).catch(() => {});
    throw thrown;
  }
}

const pollMs = 50;

function tryPartialLock(path: string, what: string): LockAttempt {
  try {
    return tryLock(path, what);
  } catch (thrown) {
    throw diskError(thrown, 'locking the release');
  }
}

const lockFile = (base: string, hash: string): string => join(nodePaths(base).run, `stage-${hash}.lock`);

/** Runs `work` under the lock of `releases/<hash>.partial`. Returns false at once if the lock is held. */
export async function tryWithPartialLock(base: string, hash: string, work: () => Promise<unknown>): Promise<boolean> {
  const lock = tryPartialLock(lockFile(base, hash), `cleaning up release ${hash.slice(0, 12)}`);
  if (!lock.held) return false;
  try {
    await work();
  } finally {
    unlockInBackground(lock);
  }
  return true;
}

/**
 * Runs `work` under the lock of `releases/<hash>.partial`. Waits for the lock until `signal` aborts, then throws
 * ClusterError 'transfer-failed' naming the holder.
 */
export async function withPartialLock<T>(
  base: string,
  hash: string,
  signal: AbortSignal | undefined,
  work: () => Promise<T>,
): Promise<T> {
  const path = lockFile(base, hash);
  for (;;) {
    const lock = tryPartialLock(path, `receiving release ${hash.slice(0, 12)}`);
    if (lock.held) {
      try {
        return await work();
      } finally {
        unlockInBackground(lock);
      }
    }
    if (signal?.aborted) {
      throw new ClusterError('transfer-failed', 'another transfer of this release is under way', {
        seen: lock.by === null ? `${path} is held` : `process ${lock.by.pid} (${lock.by.what})`,
        wanted: 'one transfer of a release at a time',
        next: 'wait for it to finish, then try again',
      });
    }
    await sleep(pollMs);
  }
}
