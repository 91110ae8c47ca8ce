/**
 * Limits the disk space that releases use. A reserve stays free for the store and the daemon. It is checked before a
 * transfer and periodically during it.
 */
import { lstat, readdir, statfs } from 'node:fs/promises';
import { sumBy } from '../base/sum.ts';
import { ClusterError } from '../errors.ts';
import { below } from './tree.ts';

/** Equal to etcd's quota, the maximum size of its data. */
const largestReserveBytes = 2 * 1024 ** 3;
/** The share reserved on small disks. The store of a small cluster takes only a few MB. */
const reserveShare = 0.1;
/** Inodes reserved on a file system with a fixed number of them. etcd and the daemon create few files at a time. */
const largestReserveInodes = 1_000;
/** The default size limit of a push: 2 GiB. */
export const defaultPushBytesMax = 2 * 1024 ** 3;
/** The setting `keepReleases`, which the daemon and root both read. */
export const keptReleases = { default: 3, max: 100 };
/** Interval of the disk space check during a transfer. A fast disk writes a few hundred MB in that time. */
const checkIntervalMs = 200;
/** Minimum size counted for a file, link or directory. */
export const entryBytes = 4096;

export interface DiskSpace {
  /** Bytes available to this process. */
  freeBytes: number;
  /** The part of `freeBytes` that releases must not use. */
  reserveBytes: number;
  /** Null if the file system has no inode limit, such as btrfs. */
  freeInodes: number | null;
  /** The part of `freeInodes` that releases must not use. */
  reserveInodes: number;
}

/** Bytes that releases leave free on a disk of that size: 2 GiB, or a tenth of a disk that is smaller than 20 GiB. */
export function defaultReserveBytes(diskBytes: number): number {
  return Math.floor(Math.min(largestReserveBytes, diskBytes * reserveShare));
}

export const reserveInodesOf = (inodes: number): number =>
  Math.floor(Math.min(largestReserveInodes, inodes * reserveShare));

/** Reads the disk space at `base`. `reserveBytes` defaults to `defaultReserveBytes`. Throws ClusterError 'disk'. */
export async function readDiskSpace(base: string, reserveBytes?: number): Promise<DiskSpace> {
  try {
    const { blocks, bavail, bsize, files, ffree } = await statfs(base);
    return {
      freeBytes: bavail * bsize,
      reserveBytes: reserveBytes ?? defaultReserveBytes(blocks * bsize),
      freeInodes: files === 0 ? null : ffree,
      reserveInodes: reserveInodesOf(files),
    };
  } catch (cause) {
    throw new ClusterError(
      'disk',
      `cannot determine the free disk space of ${base}`,
      { seen: (cause as Error).message },
      cause,
    );
  }
}

/** Bytes available on the disk that holds the releases. Throws ClusterError 'disk'. */
export async function diskFreeBytes(base: string): Promise<number> {
  return (await readDiskSpace(base)).freeBytes;
}

/** Returns an error if writing `bytes` and `inodes` more would use up part of the reserve, otherwise null. */
export function diskSpaceError(space: DiskSpace, bytes: number, inodes = 0): ClusterError | null {
  const { freeBytes, reserveBytes, freeInodes, reserveInodes } = space;
  if (freeInodes !== null && freeInodes - inodes < reserveInodes) {
    const needed = inodes === 0 ? '' : `, and ${inodes} for the release`;
    return new ClusterError('disk', 'not enough free inodes for another release', {
      seen: `${freeInodes} inodes free`,
      wanted: `${reserveInodes} inodes reserved for the store and the daemon${needed}`,
      next: 'remove files from this disk (`df -i` shows its inodes), or lower keepReleases to remove old releases',
    });
  }
  if (freeBytes - bytes >= reserveBytes) return null;
  const forThis = bytes === 0 ? '' : `, and ${bytes} for the release`;
  return new ClusterError('disk', 'not enough disk space for another release', {
    seen: `${freeBytes} bytes free`,
    wanted: `${reserveBytes} bytes reserved for the store and the daemon${forThis}`,
    next: 'free up disk space on this node, lower keepReleases to remove old releases, or lower diskReserveBytes',
  });
}

/** Throws ClusterError 'disk' unless the disk of `base` has room for this much more beside its reserve. */
export async function requireDiskSpace(
  base: string,
  reserveBytes: number | undefined,
  bytes: number,
  inodes = 0,
): Promise<void> {
  const short = diskSpaceError(await readDiskSpace(base, reserveBytes), bytes, inodes);
  if (short !== null) throw short;
}

/** The size of listed entries, counting at least 4 KiB for each. */
export const bytesOfEntries = (entries: { size: number }[]): number =>
  sumBy(entries, ({ size }) => Math.max(size, entryBytes));

/** The size of a tree, counting at least 4 KiB per entry. Entries that disappear meanwhile are ignored. */
export async function bytesOfTree(dir: string | Buffer): Promise<number> {
  const at = Buffer.from(dir as string);
  let sum = 0;
  for (const name of await readdir(at, { encoding: 'buffer' }).catch(() => [])) {
    const stats = await lstat(below(at, name)).catch(() => null);
    if (stats === null) continue;
    sum += Math.max(stats.size, entryBytes);
    if (stats.isDirectory()) sum += await bytesOfTree(below(at, name));
  }
  return sum;
}

/** Counts the entries of a tree, including its root. Entries that disappear meanwhile are ignored. */
export async function inodesOfTree(dir: string | Buffer): Promise<number> {
  const at = Buffer.from(dir as string);
  let sum = 1;
  for (const entry of await readdir(at, { withFileTypes: true, encoding: 'buffer' }).catch(() => [])) {
    sum += entry.isDirectory() ? await inodesOfTree(below(at, entry.name)) : 1;
  }
  return sum;
}

/** Returns an error if a push exceeds its size limit, otherwise null. */
export function pushLimitError(seenBytes: number, pushBytesMax: number): ClusterError | null {
  if (seenBytes <= pushBytesMax) return null;
  return new ClusterError('refused', "the build is larger than this node's push limit", {
    seen: `${seenBytes} bytes so far`,
    wanted: `at most ${pushBytesMax} bytes (pushBytesMax)`,
    next: 'make the build smaller, or raise pushBytesMax in the config.yaml of the node and restart it',
  });
}

/**
 * Runs `work` with a signal that aborts when `signal` does, or when the periodic check returns an error. That error is
 * then thrown, regardless of how `work` ended.
 */
export async function withPeriodicCheck<T>(
  signal: AbortSignal | undefined,
  check: () => Promise<ClusterError | null>,
  work: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const ends = new AbortController();
  const watch: { found: ClusterError | null; timer?: NodeJS.Timeout; over: boolean } = { found: null, over: false };
  const giveUp = (): void => ends.abort(signal?.reason);
  signal?.addEventListener('abort', giveUp, { once: true });
  if (signal?.aborted) giveUp();
  const scheduleCheck = (): void => {
    watch.timer = setTimeout(async () => {
      // If the check itself fails, the work will run into the same disk error.
      watch.found ??= await check().catch(() => null);
      if (watch.found !== null) ends.abort();
      else if (!watch.over) scheduleCheck();
    }, checkIntervalMs);
    watch.timer.unref();
  };
  scheduleCheck();
  try {
    const result = await work(ends.signal);
    // Some work, such as serving a transfer, returns its failure instead of throwing.
    if (watch.found !== null) throw watch.found;
    return result;
  } catch (thrown) {
    throw watch.found ?? thrown;
  } finally {
    watch.over = true;
    clearTimeout(watch.timer);
    signal?.removeEventListener('abort', giveUp);
  }
}

/** Wraps a system call error in ClusterError 'disk'. Returns other errors unchanged. */
export function diskError(thrown: unknown, doing: string): unknown {
  if (thrown instanceof ClusterError || !(thrown instanceof Error) || !('syscall' in thrown)) return thrown;
  return new ClusterError(
    'disk',
    `${doing} failed`,
    {
      seen: thrown.message,
      wanted: 'a writable disk with free space',
      next: 'check the disk and the permissions of the base directory, then try again',
    },
    thrown,
  );
}
