/**
 * Keeps the store in order while nobody works in it: what crashes and cut connections left is removed, and what older
 * builds linked is separated. Partials that somebody fills just now are never touched.
 */
import { lstat, readdir, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { tmpName } from '../base/files.ts';
import { nodePaths } from '../base/paths.ts';
import { ifUnused } from './partial-lock.ts';
import { diskRoom, shortOfRoom } from './room.ts';
import { type Separated, separateReleases } from './separate.ts';
import { removeTree } from './tree.ts';

/** A partial is kept this long after its last attempt, so that the next attempt can resume it. */
const resumableMs = 3_600_000;

/** The current time by the file system's clock, for comparison with file times. Null if it cannot be determined. */
export async function nowThereMs(dir: string): Promise<number | null> {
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

/**
 * Removes half-deleted releases, and partials without an attempt in the last `keepYoungerMs` (default 0: all). Every
 * attempt touches the partial's directory. Locked partials are kept. The partial of `unwanted` is removed regardless of
 * its age. Returns the removed names. Throws errno errors.
 */
export async function removeStale(base: string, keepYoungerMs = 0, unwanted = ''): Promise<string[]> {
  const { releases } = nodePaths(base);
  const names = await readdir(releases).catch(() => []);
  const found = names.flatMap((name) => {
    const [, hash, kind] = /^([0-9a-f]{64})\.(partial|gone)$/.exec(name) ?? [];
    return hash === undefined ? [] : [{ name, hash, partial: kind === 'partial' }];
  });
  const nowMs = keepYoungerMs === 0 || found.length === 0 ? null : await nowThereMs(releases);
  const removed: string[] = [];
  for (const { name, hash, partial } of found) {
    await ifUnused(base, hash, async () => {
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

export interface TidyOptions {
  /** Bytes that stay free on the disk. Default: 2 GiB, or a tenth of a small disk. */
  reserveBytes?: number | undefined;
}

export interface PurgeOptions extends TidyOptions {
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
  const short = shortOfRoom(await diskRoom(base, reserveBytes), 0) !== null;
  return removeStale(base, short ? 0 : keepYoungerMs, unwanted);
}

/** Runs `separateReleases` without using the disk reserve. Throws errno errors or ClusterError 'disk'. */
export async function separateWithinRoom(
  base: string,
  { reserveBytes, signal }: TidyOptions & { signal?: AbortSignal } = {},
): Promise<Separated> {
  const mayWrite = async (bytes: number): Promise<boolean> =>
    shortOfRoom(await diskRoom(base, reserveBytes), bytes) === null;
  return separateReleases(base, { mayWrite, ...(signal === undefined ? {} : { signal }) });
}
