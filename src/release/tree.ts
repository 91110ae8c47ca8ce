/** Removes, syncs and sets the modes of directory trees. File names are bytes, and symlinks are never followed. */
import { execFile } from 'node:child_process';
import { chmodSync, constants, readdirSync } from 'node:fs';
import { chmod, lstat, open, readdir, rm, rmdir, unlink, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { errno, tmpName } from '../base/files.ts';
import { imageRoot } from '../ports/images.ts';
import type { TreeEntry } from './tree-hash.js';

/** Joins a root and a relative path as bytes. */
export function below(root: string | Buffer, path: Buffer): Buffer {
  const start = Buffer.from(root as string);
  return path.length === 0 ? start : Buffer.concat([start, Buffer.from('/'), path]);
}

const isMissing = (error: unknown): boolean => ['ENOENT', 'ENOTDIR'].includes(errno(error));

/**
 * On an installed host, received directories belong to the receiving user (design/hosts.md). Their mode cannot
 * be changed, but the group permissions suffice. If they do not, the next operation fails.
 */
function ignoreDenied(error: unknown): void {
  if (errno(error) !== 'EPERM') throw error;
}

const setMode = (dir: Buffer, mode: number): Promise<void> => chmod(dir, mode).catch(ignoreDenied);

/** The entries of a directory as full paths; none when it is not there. */
async function children(dir: Buffer): Promise<Buffer[]> {
  const names = await readdir(dir, { encoding: 'buffer' }).catch((error: unknown) => {
    if (isMissing(error)) return [];
    throw error;
  });
  return names.map((name) => below(dir, name));
}

/** Removes a path recursively, including read-only directories. A missing path is not an error. Throws errno errors. */
export async function removeTree(path: string | Buffer): Promise<void> {
  const at = Buffer.from(path as string);
  const stats = await lstat(at).catch((error: unknown) => {
    if (isMissing(error)) return null;
    throw error;
  });
  if (stats === null) return;
  if (!stats.isDirectory()) {
    await unlink(at).catch((error: unknown) => {
      if (!isMissing(error)) throw error;
    });
    return;
  }
  try {
    await setMode(at, 0o700);
    for (const child of await children(at)) await removeTree(child);
    await rmdir(at);
  } catch (error) {
    // Another process may be emptying the trash.
    if (!isMissing(error)) throw error;
  }
}

/**
 * Prepares a partial for the next attempt: makes its directories writable and removes hard-linked files. 0.1.0 linked
 * equal files, and a write to one of them would also change a release (P2, P7).
 */
export async function unshareTree(dir: string | Buffer): Promise<void> {
  const at = Buffer.from(dir as string);
  await setMode(at, 0o755);
  for (const child of await children(at)) {
    const stats = await lstat(child);
    if (stats.isDirectory()) await unshareTree(child);
    else if (stats.nlink > 1) await unlink(child);
  }
}

async function syncPath(path: string | Buffer): Promise<void> {
  await using handle = await open(path, constants.O_RDONLY | constants.O_NOFOLLOW);
  await handle.sync();
}

/** Makes the names in a directory durable. */
export const syncDirectory = syncPath;
/** Makes a file's content durable. */
export const syncFile = syncPath;

const syncsAtOnce = 16;

/**
 * The mode of the directory at `path` of a stored release. Entrypoints copy directories into their data with the modes,
 * so those of an image keep the owner's write bit. The application sees them through a read-only mount.
 */
export const sealedMode = (path: string): number => (`${path}/`.startsWith(`${imageRoot}/`) ? 0o755 : 0o555);

type Named = Pick<TreeEntry, 'path' | 'kind'>;

/** Above this many files and directories, one sync of the file system is cheaper than a sync of each. */
const largeTreeInodes = 1_000;

/** Returns the directories, including `dir` itself. */
async function setSealedModes(dir: string, entries: Named[]): Promise<Buffer[]> {
  const directories = [...entries.filter(({ kind }) => kind === 'dir').map(({ path }) => path), Buffer.alloc(0)];
  // A trip to the thread pool costs more than this call.
  for (const [index, path] of directories.entries()) {
    try {
      chmodSync(below(dir, path), sealedMode(path.toString('latin1')));
    } catch (error) {
      ignoreDenied(error);
    }
    if (index % 500 === 499) await nextTurn();
  }
  return directories.map((path) => below(dir, path));
}

/** Makes files and directories durable. Concurrent calls share the commits of the file system's journal. */
export async function syncEach(paths: (string | Buffer)[]): Promise<void> {
  for (let start = 0; start < paths.length; start += syncsAtOnce)
    await Promise.all(paths.slice(start, start + syncsAtOnce).map(syncPath));
}

/**
 * Like `sealTree`, for a tree with the directories in `entries`, whose other files are links to durable ones. A sync of
 * the file system would also wait for everything that other programs have written.
 */
export async function sealEntries(dir: string, entries: Named[]): Promise<void> {
  if (entries.length > largeTreeInodes) return sealLargeTree(dir, entries);
  const files = entries.filter(({ kind }) => kind === 'file').map(({ path }) => below(dir, path));
  await syncEach([...files, ...(await setSealedModes(dir, entries))]);
}

/** Like `sealTree`, with one syncfs(2) for all `entries`. If that call fails or is unavailable, it syncs each file. */
export async function sealLargeTree(dir: string, entries: Named[]): Promise<void> {
  await setSealedModes(dir, entries);
  await syncFileSystem(dir).catch(() => sealTree(dir));
}

const syncFileSystem = (dir: string): Promise<void> =>
  new Promise((resolve, reject) => {
    execFile('/bin/sync', ['--file-system', '--', dir], { env: {} }, (error) => (error ? reject(error) : resolve()));
  });

/** Makes a tree durable that nothing changes meanwhile, and leaves its modes alone. Throws errno errors, or that of `sync`. */
export async function syncTree(dir: string): Promise<void> {
  const directories: Buffer[] = [Buffer.from(dir)];
  const files: Buffer[] = [];
  for (const parent of directories) {
    for (const entry of readdirSync(parent, { withFileTypes: true, encoding: 'buffer' })) {
      if (entry.isDirectory()) directories.push(below(parent, entry.name));
      else if (entry.isFile()) files.push(below(parent, entry.name));
    }
    if (directories.length + files.length > largeTreeInodes) return syncFileSystem(dir);
  }
  await syncEach([...files, ...directories]);
}

/** Gives each directory its `sealedMode`, and makes the tree durable, bottom-up. A file's mode is part of the hash. */
export function sealTree(dir: string | Buffer): Promise<void> {
  const top = Buffer.from(dir as string);
  return sealBelow(top, top);
}

async function sealBelow(top: Buffer, at: Buffer): Promise<void> {
  const fresh: Buffer[] = [];
  for (const child of await children(at)) {
    const stats = await lstat(child);
    if (stats.isDirectory()) await sealBelow(top, child);
    else if (stats.isFile()) fresh.push(child);
  }
  await syncEach(fresh);
  await setMode(at, sealedMode(at.toString('latin1', top.length + 1)));
  await syncPath(at);
}

/** The current time by the file system's clock, for comparison with file times. Null if it cannot be determined. */
export async function fileSystemNowMs(dir: string): Promise<number | null> {
  const probe = tmpName(join(dir, 'now'));
  try {
    await writeFile(probe, '', { flag: 'wx', mode: 0o600 });
    return (await lstat(probe)).ctimeMs;
  } catch {
    return null;
  } finally {
    await rm(probe, { force: true }).catch(() => {});
  }
}
