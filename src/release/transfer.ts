/**
 * Sends and receives the files of a release through a Transfer (src/ports/transfer.ts). A received tree is only a
 * partial until install.ts has verified it.
 */
import { constants } from 'node:fs';
import { copyFile, mkdir, readdir } from 'node:fs/promises';
import type { Readable, Writable } from 'node:stream';
import { checkBuildHash } from '../base/build-hash.ts';
import { errno } from '../base/files.ts';
import { errorLine } from '../base/process-output.ts';
import { withSignals } from '../base/signals.ts';
import { asClusterError, ClusterError } from '../errors.ts';
import type { Channel, Direction, Transfer, TransferLimits, TransferStats } from '../ports/transfer.ts';
import { inheritCompileCache } from './compile-cache.ts';
import {
  bytesOfTree,
  defaultPushBytesMax,
  diskError,
  diskSpaceError,
  pushLimitError,
  readDiskSpace,
  requireDiskSpace,
  withPeriodicCheck,
} from './disk-space.ts';
import { installPartial, removingBadPartial, withPartialLock } from './install.ts';
import { runtimePath } from './runtime.ts';
import type { Admit } from './signed/admit.ts';
import { hashesByInstall, isDirectory, partialPath, releasePath } from './store.ts';
import { below, removeTree, unshareTree } from './tree.ts';
import type { VerifiedRelease } from './verify.ts';

/** The partial to fill, and its limits. */
export interface PartialOptions {
  base: string;
  hash: string;
  /** The base directory from whose releases equal files are copied. Default: `base`. */
  store?: string | undefined;
  /** Bytes that stay free on the disk. Default: 2 GiB, or a tenth of a small disk. */
  reserveBytes?: number | undefined;
}

export interface PullOptions extends Channel, PartialOptions {
  transfer: Transfer;
}

/** Limits how long an idle client can occupy the server. */
export const serveLimitMs = 3_600_000;
/** How long `finishPush` waits for another transfer into the same partial. */
export const finishWaitMs = 120_000;

/** Runs `work` with a signal that aborts with the caller's, or when the time is up. */
export function withTimeLimit<T>(
  signal: AbortSignal | undefined,
  timeoutMs: number,
  work: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  return withSignals([signal, AbortSignal.timeout(timeoutMs)], work);
}

/** Makes the partial writable, and lists the releases from which equal files can be copied. */
export async function preparePartial(
  base: string,
  hash: string,
  store = base,
): Promise<{ into: string; have: string[] }> {
  const into = partialPath(base, hash);
  try {
    await mkdir(into, { recursive: true });
    await unshareTree(into);
  } catch (thrown) {
    throw diskError(thrown, 'preparing the transfer');
  }
  const others = (await hashesByInstall(store)).filter((other) => other !== hash);
  const have = others.map((other) => releasePath(store, other));
  // With a separate `store`, another user fills the tree and could not set the modes of cloned files.
  if (have[0] !== undefined && store === base) await seedByClone(into, have[0]);
  return { into, have };
}

interface FillOptions extends PartialOptions {
  signal?: AbortSignal;
  /** Expected size, if known. */
  bytes?: number;
  /** Expected number of files, links and directories, if known. */
  inodes?: number;
  /** Maximum size of the tree. Default: the available disk space. */
  bytesMax?: number;
}

/** Lets `work` fill the partial. Throws ClusterError 'disk' if space runs out, or 'refused' above `bytesMax`. */
async function fill<T>(
  { base, hash, store, reserveBytes, signal, bytes = 0, inodes = 0, bytesMax }: FillOptions,
  work: (tree: { into: string; have: string[]; signal: AbortSignal }) => Promise<T>,
): Promise<T> {
  await requireDiskSpace(base, reserveBytes, bytes, inodes);
  const tree = await preparePartial(base, hash, store);
  let nextWalkMs = 0;
  // Measuring a tree of many files takes seconds, so it gets at most a fifth of the time.
  const checkSize = async (): Promise<ClusterError | null> => {
    const startMs = performance.now();
    if (bytesMax === undefined || startMs < nextWalkMs) return null;
    const seenBytes = await bytesOfTree(tree.into);
    nextWalkMs = startMs + 5 * (performance.now() - startMs);
    return pushLimitError(seenBytes, bytesMax);
  };
  const checkLimits = async (): Promise<ClusterError | null> =>
    diskSpaceError(await readDiskSpace(base, reserveBytes), 0) ?? (await checkSize());
  return withPeriodicCheck(signal, checkLimits, (ends) => work({ ...tree, signal: ends }));
}

/**
 * Receives the release into `releases/<hash>.partial`, resuming an existing partial. Files that a local release already
 * has are not transferred. Throws ClusterError 'transfer-failed', 'disk', or the server's error.
 */
export async function pullRelease({ transfer, ...options }: PullOptions): Promise<TransferStats> {
  return fill(options, (tree) => transfer.pull({ ...options, ...tree }));
}

/**
 * Like `pullRelease`, for a partial that should be complete. `changed` lists the files that differed from the source.
 */
export async function pullItemized({
  transfer,
  ...options
}: PullOptions): Promise<TransferStats & { changed: string[] }> {
  return fill(options, (tree) => transfer.pullItemized({ ...options, ...tree }));
}

export interface CopyOptions extends TransferLimits, PartialOptions {
  transfer: Transfer;
  from: string;
  /** The size of the tree, in bytes. */
  bytes?: number;
  /** How many files, links and directories it has. */
  inodes?: number;
}

/** Fills the partial from a directory of this host. Throws like `pullRelease`. */
export async function copyIntoPartial({ transfer, from, ...options }: CopyOptions): Promise<TransferStats> {
  return fill(options, (tree) => transfer.copy({ from, ...options, ...tree }));
}

/**
 * Sends the build in `dir` to a node, which verifies and installs it. Throws ClusterError 'transfer-failed', or that
 * node's error ('verify-failed', 'disk', …).
 */
export async function pushRelease({
  transfer,
  ...request
}: { transfer: Transfer; dir: string; hash: string } & Channel): Promise<TransferStats> {
  checkBuildHash(request.hash);
  return transfer.push(request);
}

export interface ServeOptions extends PartialOptions {
  transfer: Transfer;
  direction: Direction;
  /** Size limit of a push. Default 2 GiB. */
  pushBytesMax?: number | undefined;
  /** The capabilities that the client announced. No other client option is used. */
  capabilities: string;
  input: Readable;
  output: Writable;
  signal?: AbortSignal;
}

/** The result sent to the client. On failure, stderr ends with an error line that the client parses. */
export interface ServedRelease {
  exitCode: number;
  stderr: string;
}

const refusedExit = 3;
const failedExit = 4;

async function servePull({ transfer, base, hash, ...request }: ServeOptions): Promise<ServedRelease> {
  // The hash may also name a Node.js runtime.
  const candidates = [releasePath(base, hash), runtimePath(base, hash)];
  const there = await Promise.all(candidates.map(isDirectory));
  const directory = candidates[there.indexOf(true)];
  if (directory === undefined) {
    throw new ClusterError('not-found', `this node does not have release ${hash.slice(0, 12)}`, {
      seen: 'no such release on disk',
      wanted: hash,
      next: 'stage it from a node that has it: claudecluster releases list',
    });
  }
  const { exitCode, stderr } = await transfer.serve({ ...request, directory, have: [] });
  return { exitCode: exitCode ?? failedExit, stderr };
}

async function servePush({
  transfer,
  pushBytesMax = defaultPushBytesMax,
  ...request
}: ServeOptions): Promise<ServedRelease> {
  const { base, hash } = request;
  return withPartialLock(base, hash, request.signal, () =>
    removingBadPartial(base, hash, async () => {
      const { exitCode, stderr, diskFailed } = await fill({ ...request, bytesMax: pushBytesMax }, ({ into, ...tree }) =>
        transfer.serve({ ...request, ...tree, directory: into }),
      );
      if (diskFailed) await removeTree(partialPath(base, hash));
      return { exitCode: exitCode ?? failedExit, stderr };
    }),
  );
}

/**
 * Serves a transfer, confined to one release. A pull reads `releases/<hash>`. A push fills its partial, which
 * `finishPush` then installs. It ends when the client finishes, a stream breaks or `signal` aborts. Never throws: a
 * failure is an exit code with an error in stderr.
 */
export async function serveRelease(request: ServeOptions): Promise<ServedRelease> {
  // The streams can break before or after rsync uses them. The result of the transfer reports that.
  request.input.on('error', () => {});
  request.output.on('error', () => {});
  try {
    checkBuildHash(request.hash);
    const serve = request.direction === 'pull' ? servePull : servePush;
    return await withTimeLimit(request.signal, serveLimitMs, (signal) => serve({ ...request, signal }));
  } catch (thrown) {
    request.output.end();
    const error = asClusterError(thrown);
    return { exitCode: error.code === 'usage' ? refusedExit : failedExit, stderr: errorLine(error) };
  }
}

/**
 * Verifies and installs a pushed tree (P7). The tree is removed if it does not match its hash, exceeds `pushBytesMax`
 * (default 2 GiB) or is not admitted. Throws ClusterError 'verify-failed', 'release-invalid', 'refused' or 'disk'.
 */
export async function finishPush(
  base: string,
  hash: string,
  pushBytesMax = defaultPushBytesMax,
  admit?: Admit,
): Promise<VerifiedRelease> {
  return withPartialLock(base, hash, AbortSignal.timeout(finishWaitMs), async () => {
    // A fast push can complete between two checks of `fill`.
    const over = pushLimitError(await bytesOfTree(partialPath(base, hash)), pushBytesMax);
    if (over !== null) {
      await removeTree(partialPath(base, hash));
      throw over;
    }
    const { release } = await removingBadPartial(base, hash, () => installPartial(base, hash, { admit }));
    inheritCompileCache(base, hash);
    return release;
  });
}

/** Creates a file that shares the blocks of another one, or fails. It never falls back to copying. */
export type CloneFile = (from: Buffer, to: Buffer) => Promise<void>;

const reflink: CloneFile = (from, to) => copyFile(from, to, constants.COPYFILE_FICLONE_FORCE | constants.COPYFILE_EXCL);

/**
 * Clones (reflinks) the files of `release` that are missing in `into`, which costs neither time nor space. It stops at
 * the first error and never copies, because a copy may not be needed; the transfer copies equal files itself
 * (design/releases.md). No inode is shared (P7), and the transfer still compares every file by content.
 * Never throws.
 */
export async function seedByClone(into: string, release: string, clone: CloneFile = reflink): Promise<void> {
  const walk = async (dir: Buffer): Promise<void> => {
    for (const entry of await readdir(below(release, dir), { withFileTypes: true, encoding: 'buffer' })) {
      const path = dir.length === 0 ? entry.name : below(dir, entry.name);
      if (entry.isDirectory()) {
        await mkdir(below(into, path), { recursive: true });
        await walk(path);
      } else if (entry.isFile()) {
        try {
          await clone(below(release, path), below(into, path));
        } catch (thrown) {
          if (errno(thrown) !== 'EEXIST') throw thrown;
        }
      }
    }
  };
  await walk(Buffer.alloc(0)).catch(() => {});
}
