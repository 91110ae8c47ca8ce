/**
 * Lets root access another user's directory as that user, so that a planted symlink, pipe or directory reaches nothing
 * that the user could not reach. Access is synchronous, because the effective ids apply to the whole process.
 * The one exception: root itself checks whether a directory is empty, which changes and reveals nothing.
 */

import { execFileSync } from 'node:child_process';
import { closeSync, constants, fstatSync, opendirSync, openSync, readdirSync, readSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { readTextOrNull } from '../base/files.ts';
import { ownDescriptor } from '../base/open-file.ts';
import { programLimitMs } from '../base/program-limit.ts';
import { ClusterError } from '../errors.ts';

export interface Owner {
  uid: number;
  gid: number;
}

/** Takes the ids of `owner` if this process is root. Disposing of the result undoes that. */
function become({ uid, gid }: Owner): Disposable | null {
  const { seteuid, setegid, geteuid } = process;
  if (seteuid === undefined || setegid === undefined || geteuid?.() !== 0) return null;
  setegid(gid);
  seteuid(uid);
  return {
    [Symbol.dispose]() {
      seteuid(0);
      setegid(0);
    },
  };
}

/** Runs `work` as `owner` if this process is root, and as the current user otherwise. */
export function asOwner<T>(owner: Owner, work: () => T): T {
  using _ids = become(owner);
  return work();
}

/** The asynchronous variant. Use it only in a command that does nothing else in the meantime. */
export async function asOwnerAsync<T>(owner: Owner, work: () => Promise<T>): Promise<T> {
  using _ids = become(owner);
  return await work();
}

/** Does not follow symlinks or block on pipes. */
const safeOpenFlags = constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK;

/**
 * Opens a regular file that belongs to `owner` or to the user `otherUid`. Throws errno errors, or an Error for any
 * other file type or owner.
 */
export function openRegularFile(path: string, owner: Owner, otherUid = owner.uid): number {
  return requireFileOf(
    [owner.uid, otherUid],
    path,
    asOwner(owner, () => openSync(path, safeOpenFlags)),
  );
}

/** Returns `fd` if it is a regular file of one of these users. Otherwise it closes it, and throws an Error. */
export function requireFileOf(uids: number[], path: string, fd: number): number {
  const stats = fstatSync(fd);
  const why = !stats.isFile() ? 'not a regular file' : !uids.includes(stats.uid) ? 'owned by another user' : '';
  if (why === '') return fd;
  closeSync(fd);
  throw new Error(`${path} is ${why}`);
}

/** Reads a small file of `owner`. Throws like `openRegularFile`, and if the file is too large or has other hard links. */
export function readSmall(path: string, owner: Owner, bytesMax: number, otherUid = owner.uid): string {
  using file = ownDescriptor(openRegularFile(path, owner, otherUid));
  if (fstatSync(file.fd).nlink !== 1) throw new Error(`${path} has more than one hard link`);
  const buffer = Buffer.alloc(bytesMax + 1);
  const length = readSync(file.fd, buffer, 0, buffer.length, 0);
  if (length > bytesMax) throw new Error(`${path} is larger than ${bytesMax} bytes`);
  return buffer.toString('utf8', 0, length);
}

/** Lists a directory as `owner`, without the names that begin with a dot. Returns [] if it is unreadable. */
export function listAsOwner(dir: string, owner: Owner): string[] {
  try {
    return isEmpty(dir) ? [] : asOwner(owner, () => readdirSync(dir)).filter((name) => !name.startsWith('.'));
  } catch {
    return [];
  }
}

/** A change of ids interrupts every thread of this process, which is too much for each poll of an empty queue. */
function isEmpty(dir: string): boolean {
  try {
    const entries = opendirSync(dir, { bufferSize: 1 });
    let first = entries.readSync();
    // A service's queue also has the daemon's note about the health checks.
    if (first?.name.startsWith('.')) first = entries.readSync();
    entries.closeSync();
    return first === null;
  } catch {
    // Not every helper has the capability to read another user's directory.
    return false;
  }
}

/** Removes an entry of any type, recursively. Throws errno errors. */
export function removeAsOwner(dir: string, name: string, owner: Owner): void {
  asOwner(owner, () => rmSync(join(dir, name), { recursive: true, force: true }));
}

/** Looks up a user in the host's user database. Throws ClusterError 'operator-needed' if there is no such user. */
export function lookUpUser(user: string): Owner {
  try {
    // The package's users are normally local, which saves a process.
    const local = readTextOrNull('/etc/passwd')
      ?.split('\n')
      .find((line) => line.startsWith(`${user}:`));
    const row = local ?? execFileSync('getent', ['passwd', user], { encoding: 'utf8', timeout: programLimitMs });
    const [, , uid, gid] = row.split(':');
    return { uid: Number(uid), gid: Number(gid) };
  } catch (cause) {
    const next = 'systemd-sysusers claudecluster.conf';
    throw new ClusterError('operator-needed', `there is no user ${user} on this host`, { next }, cause);
  }
}
