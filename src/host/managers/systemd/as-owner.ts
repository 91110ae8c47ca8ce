/**
 * Root looks into a directory that belongs to somebody else as that somebody: a link, pipe or directory put in the way then
 * leads nowhere that its owner could not go himself. Synchronous, for the rights are those of the whole process.
 */
import { closeSync, constants, fstatSync, openSync, readdirSync, readSync, rmSync } from 'node:fs';
import { join } from 'node:path';

export interface Owner {
  uid: number;
  gid: number;
}

/** Runs `work` as `owner` if this process is root, and as the current user otherwise. */
export function asOwner<T>({ uid, gid }: Owner, work: () => T): T {
  const { seteuid, setegid, geteuid } = process;
  if (seteuid === undefined || setegid === undefined || geteuid?.() !== 0) return work();
  setegid(gid);
  seteuid(uid);
  try {
    return work();
  } finally {
    seteuid(0);
    setegid(0);
  }
}

/** The asynchronous variant. Use it only in a command that does nothing else in the meantime. */
export async function whileOwner<T>({ uid, gid }: Owner, work: () => Promise<T>): Promise<T> {
  const { seteuid, setegid, geteuid } = process;
  if (seteuid === undefined || setegid === undefined || geteuid?.() !== 0) return work();
  setegid(gid);
  seteuid(uid);
  try {
    return await work();
  } finally {
    seteuid(0);
    setegid(0);
  }
}

/** Does not follow symlinks or block on pipes. */
const plainly = constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK;

/**
 * Opens a regular file that belongs to `owner` or to the user `orOf`. Throws errno errors, or an Error that describes
 * what is there instead.
 */
export function openPlain(path: string, owner: Owner, orOf = owner.uid): number {
  const fd = asOwner(owner, () => openSync(path, plainly));
  const stats = fstatSync(fd);
  const why = !stats.isFile()
    ? 'not a regular file'
    : ![owner.uid, orOf].includes(stats.uid)
      ? 'owned by another user'
      : '';
  if (why === '') return fd;
  closeSync(fd);
  throw new Error(`${path} is ${why}`);
}

/** Reads a small file of `owner`. Throws like `openPlain`, and if the file is too large or has other hard links. */
export function readSmall(path: string, owner: Owner, bytesMax: number): string {
  const fd = openPlain(path, owner);
  try {
    if (fstatSync(fd).nlink !== 1) throw new Error(`${path} has more than one hard link`);
    const buffer = Buffer.alloc(bytesMax + 1);
    const length = readSync(fd, buffer, 0, buffer.length, 0);
    if (length > bytesMax) throw new Error(`${path} is larger than ${bytesMax} bytes`);
    return buffer.toString('utf8', 0, length);
  } finally {
    closeSync(fd);
  }
}

/** Lists a directory as `owner`. Returns [] if it is unreadable. */
export function namesIn(dir: string, owner: Owner): string[] {
  try {
    return asOwner(owner, () => readdirSync(dir));
  } catch {
    return [];
  }
}

/** Removes an entry of any type, recursively. Throws errno errors. */
export function removeAsOwner(dir: string, name: string, owner: Owner): void {
  asOwner(owner, () => rmSync(join(dir, name), { recursive: true, force: true }));
}
