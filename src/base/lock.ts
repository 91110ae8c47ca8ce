/**
 * A lock between processes of one host: a file that names its holder by pid and start time. The lock is free once its
 * holder has exited (see kured #137). It is synchronous, because the guard uses it.
 */
import { readFileSync, unlinkSync } from 'node:fs';
import { dirname } from 'node:path';
import { ClusterError } from '../errors.ts';
import type { Clock } from '../ports/clock.ts';
import { asIdentity, identify, isSameProcess, type ProcessIdentity } from './boot.ts';
import { createDisk, type Disk, errno, quietly, tmpName } from './files.ts';

export interface LockHolder extends ProcessIdentity {
  /** The holder's activity, shown to waiting processes. */
  what: string;
}

/**
 * `release` returns false if the file could not be removed. The lock then stays held while this process runs (see
 * `unlockWithRetry`).
 */
export type LockAttempt = { held: true; release(): boolean } | { held: false; by: LockHolder | null };

/** The running process that holds the lock, or null. */
export function lockHolder(path: string): LockHolder | null {
  const holder = readHolder(path);
  return holder !== null && isSameProcess(holder) ? holder : null;
}

function readHolder(path: string): LockHolder | null {
  try {
    const value: unknown = JSON.parse(readFileSync(path, 'utf8'));
    const identity = asIdentity(value);
    if (identity === null) return null;
    const { what } = value as Record<string, unknown>;
    return { ...identity, what: typeof what === 'string' ? what : '' };
  } catch {
    return null;
  }
}

/**
 * Tries to take the lock without waiting. The file is a hard link to a finished file, so readers never see partial
 * content. Throws errno errors if the disk is not writable.
 */
export function tryLock(path: string, what: string, disk: Disk = createDisk()): LockAttempt {
  const me = identify(process.pid);
  if (me === null) return { held: false, by: null };
  disk.mkdir(dirname(path));
  const mine = tmpName(path);
  disk.create(mine, `${JSON.stringify({ ...me, what })}\n`, 0o600);
  try {
    for (let attempt = 0; attempt < 3; attempt += 1) {
      try {
        disk.link(mine, path);
        return { held: true, release: () => releaseLock(path, me) };
      } catch (error) {
        if (errno(error) !== 'EEXIST') throw error;
      }
      const holder = lockHolder(path);
      if (holder !== null) return { held: false, by: holder };
      removeStaleLock(path, disk);
    }
    return { held: false, by: lockHolder(path) };
  } finally {
    quietly(() => unlinkSync(mine));
  }
}

/**
 * Takes over the lock that `from` hands to this process. A single rename replaces it, so it is never free in between.
 * Fails if another running process holds it. Throws errno errors if the disk is not writable.
 */
export function inheritLock(path: string, from: ProcessIdentity, what: string, disk: Disk = createDisk()): LockAttempt {
  const me = identify(process.pid);
  const holder = lockHolder(path);
  if (me === null) return { held: false, by: null };
  if (holder !== null && (holder.pid !== from.pid || holder.startTime !== from.startTime)) {
    return { held: false, by: holder };
  }
  disk.mkdir(dirname(path));
  const mine = tmpName(path);
  disk.create(mine, `${JSON.stringify({ ...me, what })}\n`, 0o600);
  try {
    disk.rename(mine, path);
  } catch (error) {
    quietly(() => unlinkSync(mine));
    throw error;
  }
  return { held: true, release: () => releaseLock(path, me) };
}

/** Removes a stale lock file. If a running process took the lock meanwhile, its file is restored. */
function removeStaleLock(path: string, disk: Disk): void {
  const aside = tmpName(path);
  try {
    disk.rename(path, aside);
  } catch (error) {
    if (errno(error) === 'ENOENT') return;
    throw error;
  }
  if (lockHolder(aside) !== null) quietly(() => disk.link(aside, path));
  quietly(() => unlinkSync(aside));
}

function releaseLock(path: string, me: ProcessIdentity): boolean {
  const isOurs = (): boolean => {
    const holder = readHolder(path);
    return holder !== null && holder.pid === me.pid && holder.startTime === me.startTime;
  };
  if (isOurs()) quietly(() => unlinkSync(path));
  return !isOurs();
}

/** Retry interval for removing a lock from a disk that is not writable. */
const unlockRetryMs = 250;

/** Retries until the lock is released. Otherwise a long-lived process would block all node commands until it exits. */
export async function unlockWithRetry(
  lock: { release(): boolean },
  clock: Pick<Clock, 'sleep'>,
  signal?: AbortSignal,
): Promise<void> {
  while (!lock.release() && signal?.aborted !== true) await clock.sleep(unlockRetryMs, signal);
}

/**
 * Like `unlockWithRetry`, but in the background. The timer does not keep the process alive, and exiting frees the lock
 * too.
 */
export function unlockInBackground(lock: { release(): boolean }): void {
  if (!lock.release()) setTimeout(unlockInBackground, unlockRetryMs, lock).unref();
}

/**
 * Takes the command lock, waiting up to `waitMs` for another node command to finish. Throws ClusterError 'trial-busy'
 * naming the holder, or 'disk'.
 */
export async function takeCommandLock(path: string, what: string, clock: Clock, waitMs: number): Promise<Disposable> {
  const until = clock.nowMs() + waitMs;
  for (;;) {
    let attempt: LockAttempt;
    try {
      attempt = tryLock(path, what);
    } catch (cause) {
      throw new ClusterError(
        'disk',
        `cannot take the node command lock: ${errno(cause) || String(cause)}`,
        { seen: path, next: 'free up disk space or make the disk writable' },
        cause,
      );
    }
    // The daemon takes this lock too, and must not keep it because the disk was read-only for a moment.
    const taken = attempt;
    if (taken.held) return { [Symbol.dispose]: () => unlockInBackground(taken) };
    if (clock.nowMs() >= until) {
      const by = taken.by === null ? 'an unknown process' : `process ${taken.by.pid} (${taken.by.what})`;
      throw new ClusterError('trial-busy', `another node command is running on this node: ${by}`, {
        seen: `${by} holds ${path}`,
        wanted: 'one node command at a time',
        next: 'wait for it to finish, then try again',
      });
    }
    await clock.sleep(50);
  }
}
