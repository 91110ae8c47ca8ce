/** Separates the files that 0.1.0 hard-linked between its releases. */
import { constants, type Stats } from 'node:fs';
import { chmod, copyFile, lstat, readdir, rename, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { removeStrayTmp, tmpName } from '../base/files.ts';
import { nodePaths } from '../base/paths.ts';
import type { CleanupOptions } from './cleanup.ts';
import { diskSpaceError, readDiskSpace } from './disk-space.ts';
import { tryWithPartialLock } from './install.ts';
import { protectedHashes } from './prune.ts';
import { hashesByInstall, isDirectory, releasePath } from './store.ts';
import { below, syncDirectory, syncFile } from './tree.ts';

/** Runs `separateReleases` without using the disk reserve. Throws errno errors or ClusterError 'disk'. */
export async function separateIfSpaceAllows(
  base: string,
  { reserveBytes, signal }: CleanupOptions & { signal?: AbortSignal } = {},
): Promise<Separated> {
  const mayWrite = async (bytes: number): Promise<boolean> =>
    diskSpaceError(await readDiskSpace(base, reserveBytes), bytes) === null;
  return separateReleases(base, { mayWrite, ...(signal === undefined ? {} : { signal }) });
}

export interface SeparateOptions {
  /** Whether the disk has space for this many more bytes. */
  mayWrite(bytes: number): Promise<boolean>;
  signal?: AbortSignal;
}

export interface Separated {
  /** Files that have an inode of their own now. */
  separated: number;
  /** Files that still share an inode, because disk space was short. */
  left: { files: number; bytes: number };
}

/** Replaces a file with a copy that has its own inode. The copy shares blocks if the file system supports it. */
async function replaceByCopy(file: Buffer, releases: string, seen: Stats): Promise<void> {
  const copy = tmpName(join(releases, 'own'));
  try {
    await copyFile(file, copy, constants.COPYFILE_EXCL | constants.COPYFILE_FICLONE);
    await chmod(copy, seen.mode & 0o7777);
    await syncFile(copy);
    await rename(copy, file);
  } catch (thrown) {
    await rm(copy, { force: true });
    throw thrown;
  }
}

const writable = 0o222;

/**
 * Gives every file of every release its own inode. 0.1.0 hard-linked equal files, so a release that wrote to its
 * guard.js also changed the known-good release (P7). Each file is replaced with a rename, so every release stays
 * complete (P2). Locked releases are skipped. It is idempotent and can be interrupted at any point. Throws errno
 * errors.
 */
export async function separateReleases(base: string, options: SeparateOptions): Promise<Separated> {
  const { releases } = nodePaths(base);
  const result: Separated = { separated: 0, left: { files: 0, bytes: 0 } };
  removeStrayTmp(releases);

  const separateFile = async (file: Buffer, stats: Stats): Promise<void> => {
    if (await options.mayWrite(stats.size)) {
      await replaceByCopy(file, releases, stats);
      result.separated += 1;
    } else {
      result.left.files += 1;
      result.left.bytes += stats.size;
    }
  };

  const walk = async (dir: Buffer): Promise<void> => {
    if (options.signal?.aborted) return;
    const shared: { file: Buffer; stats: Stats }[] = [];
    for (const name of await readdir(dir, { encoding: 'buffer' })) {
      const file = below(dir, name);
      const stats = await lstat(file);
      if (stats.isDirectory()) await walk(file);
      else if (stats.isFile() && stats.nlink > 1) shared.push({ file, stats });
    }
    const { mode } = await lstat(dir);
    if (shared.length > 0) await chmod(dir, 0o755);
    for (const { file, stats } of shared) if (!options.signal?.aborted) await separateFile(file, stats);
    if (shared.length === 0 && (mode & writable) === 0) return;
    await chmod(dir, 0o555);
    await syncDirectory(dir);
  };

  // Releases in use come last. By then most of their files have a single link and need no change.
  const inUse = await protectedHashes(base);
  const hashes = (await hashesByInstall(base)).sort((one, two) => Number(inUse.has(one)) - Number(inUse.has(two)));
  for (const hash of hashes) {
    const release = releasePath(base, hash);
    await tryWithPartialLock(base, hash, () => walk(Buffer.from(release))).catch(async (thrown: unknown) => {
      // The release may have been pruned meanwhile.
      if (await isDirectory(release)) throw thrown;
    });
  }
  return result;
}
