import { lstat, readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { nodePaths } from '../base/paths.ts';
import { diskSpaceError, readDiskSpace } from './disk-space.ts';
import { tryWithPartialLock } from './install.ts';
import { fileSystemNowMs, removeTree } from './tree.ts';

/** A partial is kept this long after its last attempt, so that the next attempt can resume it. */
const resumableMs = 3_600_000;

/**
 * Removes half-deleted releases, and partials without an attempt in the last `keepYoungerMs` (default 0: all). Every
 * attempt touches the partial's directory. Locked partials are kept. The partial of `unwanted` is removed regardless of
 * its age. Returns the removed names. Throws errno errors.
 */
export async function removeStale(base: string, keepYoungerMs = 0, unwanted = ''): Promise<string[]> {
  const { releases } = nodePaths(base);
  const names = await readdir(releases).catch(() => []);
  const found = names.flatMap((name) => {
    const [, hash, kind] = /^([0-9a-f]{64})\.(partial|incoming|(?:partial\.)?gone)$/.exec(name) ?? [];
    return hash === undefined ? [] : [{ name, hash, partial: !kind?.endsWith('gone') }];
  });
  const nowMs = keepYoungerMs === 0 || found.length === 0 ? null : await fileSystemNowMs(releases);
  const removed: string[] = [];
  for (const { name, hash, partial } of found) {
    await tryWithPartialLock(base, hash, async () => {
      const path = join(releases, name);
      const triedMs = (await lstat(path).catch(() => null))?.ctimeMs ?? 0;
      const young = nowMs !== null && nowMs - triedMs < keepYoungerMs;
      if (partial && young && hash !== unwanted) return;
      await removeTree(path);
      removed.push(name);
    });
  }
  return removed;
}

export interface CleanupOptions {
  /** Bytes that stay free on the disk. Default: 2 GiB, or a tenth of a small disk. */
  reserveBytes?: number | undefined;
}

export interface PurgeOptions extends CleanupOptions {
  /** Partials with a more recent attempt are kept. Default: one hour. */
  keepYoungerMs?: number | undefined;
  /** See `removeStale`. */
  unwanted?: string | undefined;
}

/**
 * Like `removeStale`, but keeps resumable partials unless disk space is short. Throws errno errors or ClusterError
 * 'disk'.
 */
export async function purgeStale(base: string, options: PurgeOptions = {}): Promise<string[]> {
  const { reserveBytes, keepYoungerMs = resumableMs, unwanted } = options;
  const short = diskSpaceError(await readDiskSpace(base, reserveBytes), 0) !== null;
  return removeStale(base, short ? 0 : keepYoungerMs, unwanted);
}
