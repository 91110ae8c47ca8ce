/**
 * The disk writes that P2 and P3 rely on. Each is atomic, and durable before the next one starts. They are synchronous
 * and have no dependencies, because the guard uses them. Every change goes through a `Disk`, so that a test can inject
 * a crash or a disk error before any of them.
 */
import {
  closeSync,
  type Dirent,
  fsyncSync,
  linkSync,
  lstatSync,
  mkdirSync,
  openSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  renameSync,
  statSync,
  symlinkSync,
  unlinkSync,
  writeFileSync,
  writeSync,
} from 'node:fs';
import { basename, dirname, join } from 'node:path';

/** The primitive operations that change a disk. All throw errno errors. */
export interface Disk {
  symlink(target: string, path: string): void;
  link(existing: string, path: string): void;
  rename(from: string, to: string): void;
  unlink(path: string): void;
  /** Creates, writes and fsyncs a file that must not exist yet. */
  create(path: string, text: string | Uint8Array, mode: number): void;
  /** `makeDir`. */
  mkdir(path: string): void;
  fsyncDir(path: string): void;
}

/** Called before each change with its name and path. If it throws, the change fails with that error. */
export type DiskHook = (change: keyof Disk, path: string) => void;

/** The real disk. `before` lets a test crash or fail at any one change. */
export function createDisk(before: DiskHook = () => {}): Disk {
  return {
    symlink(target, path) {
      before('symlink', path);
      symlinkSync(target, path);
    },
    link(existing, path) {
      before('link', path);
      linkSync(existing, path);
    },
    rename(from, to) {
      before('rename', to);
      renameSync(from, to);
    },
    unlink(path) {
      before('unlink', path);
      unlinkSync(path);
    },
    create(path, text, mode) {
      before('create', path);
      createSynced(path, text, mode);
    },
    mkdir(path) {
      before('mkdir', path);
      makeDir(path);
    },
    fsyncDir(path) {
      before('fsyncDir', path);
      fsyncDirectory(path);
    },
  };
}

/** Skips fsync, for files that need not survive a power failure. */
export const unsyncedDisk: Disk = {
  ...createDisk(),
  create: (path, text, mode) => writeFileSync(path, text, { mode, flag: 'wx' }),
  fsyncDir() {},
};

/**
 * Creates a directory unless it exists. It never creates the parent, so that a process cannot partly recreate a removed
 * base directory. Throws errno errors.
 */
export function makeDir(path: string, mode = 0o700): void {
  try {
    mkdirSync(path, { mode });
  } catch (error) {
    if (errno(error) !== 'EEXIST') throw error;
  }
}

function createSynced(path: string, text: string | Uint8Array, mode: number): void {
  const fd = openSync(path, 'wx', mode);
  try {
    const bytes = Buffer.from(text);
    for (let at = 0; at < bytes.length;) at += writeSync(fd, bytes, at);
    fsyncSync(fd);
  } finally {
    closeSync(fd);
  }
}

function fsyncDirectory(path: string): void {
  // Windows, where only a client runs, refuses to sync a directory.
  if (process.platform === 'win32') return;
  const fd = openSync(path, 'r');
  try {
    fsyncSync(fd);
  } catch (error) {
    // Some file systems cannot fsync a directory. There the rename is the only guarantee available.
    if (errno(error) !== 'EINVAL') throw error;
  } finally {
    closeSync(fd);
  }
}

/** The errno name of a thrown value ('ENOENT', …), or '' when it has none. */
export function errno(error: unknown): string {
  if (typeof error !== 'object' || error === null || !('code' in error)) return '';
  return typeof error.code === 'string' ? error.code : '';
}

export const isDiskFull = (error: unknown): boolean => ['ENOSPC', 'EDQUOT'].includes(errno(error));

/** `.dist.tmp-<pid>-<ns>` is unique on this host, and the pid shows whether its creator is still running. */
export function tmpName(path: string): string {
  return join(dirname(path), `.${basename(path)}.tmp-${process.pid}-${process.hrtime.bigint().toString(36)}`);
}

/**
 * Points the symlink `linkPath` at `target` with one rename, so a reader always finds the old or the new link (P2). The
 * change is durable on return. Throws an errno error such as EISDIR if `linkPath` is a directory.
 */
export function switchLink(linkPath: string, target: string, disk: Disk = createDisk()): void {
  const tmp = tmpName(linkPath);
  disk.symlink(target, tmp);
  moveIntoPlace(tmp, linkPath, disk);
}

/** Replaces `path` by a hard link to `existing`, atomically and durably. Throws errno errors. */
export function linkAtomic(existing: string, path: string, disk: Disk = createDisk()): void {
  const tmp = tmpName(path);
  disk.link(existing, tmp);
  moveIntoPlace(tmp, path, disk);
}

/** Replaces a file atomically: temporary file, fsync, rename, fsync of the directory. */
export function writeTextAtomic(
  path: string,
  text: string | Uint8Array,
  disk: Disk = createDisk(),
  mode = 0o600,
): void {
  const tmp = tmpName(path);
  try {
    disk.create(tmp, text, mode);
  } catch (error) {
    quietly(() => unlinkSync(tmp));
    throw error;
  }
  moveIntoPlace(tmp, path, disk);
}

/** `writeTextAtomic` of a value as JSON with a final newline. */
export function writeJsonAtomic(path: string, value: unknown, disk: Disk = createDisk(), mode = 0o600): void {
  writeTextAtomic(path, `${JSON.stringify(value)}\n`, disk, mode);
}

function moveIntoPlace(tmp: string, path: string, disk: Disk): void {
  try {
    disk.rename(tmp, path);
  } catch (error) {
    quietly(() => unlinkSync(tmp));
    throw error;
  }
  disk.fsyncDir(dirname(path));
}

/** Renames within one file system. Durable when it returns. */
export function renameDurable(from: string, to: string, disk: Disk = createDisk()): void {
  disk.rename(from, to);
  disk.fsyncDir(dirname(to));
  if (dirname(from) !== dirname(to)) disk.fsyncDir(dirname(from));
}

/** Removes a file or link, durable when it returns. True when it was there. */
export function removeDurable(path: string, disk: Disk = createDisk()): boolean {
  try {
    disk.unlink(path);
  } catch (error) {
    if (errno(error) === 'ENOENT') return false;
    throw error;
  }
  disk.fsyncDir(dirname(path));
  return true;
}

/** A release directory's name from a link's target: `releases/<64 hex>` and nothing else. */
export function hashOfTarget(target: string): string | null {
  return /^(?:\.\/)?releases\/([0-9a-f]{64})\/?$/.exec(target)?.[1] ?? null;
}

/** The buildHash of a link to `releases/<hash>`, or null for anything else. The release may not exist. */
export function readLinkHash(path: string): string | null {
  try {
    return hashOfTarget(readlinkSync(path));
  } catch {
    return null;
  }
}

/** A file's text, or null when there is none. Other errors are thrown. */
export function readTextOrNull(path: string): string | null {
  // Most files that the daemon polls are missing, and an exception costs ten times as much as this call.
  if (statSync(path, { throwIfNoEntry: false }) === undefined) return null;
  try {
    return readFileSync(path, 'utf8');
  } catch (error) {
    if (errno(error) === 'ENOENT' || errno(error) === 'ENOTDIR') return null;
    throw error;
  }
}

/** Returns null if the file is missing. An unreadable file yields '', because it is safer to treat it as corrupt. */
export function readOrEmpty(path: string): string | null {
  try {
    return readTextOrNull(path);
  } catch {
    return '';
  }
}

/** Removes temporary files left by a crash. Keeps those of running processes. */
export function removeStrayTmp(dir: string): void {
  quietly(() => {
    for (const name of readdirSync(dir)) {
      const pid = /^\..+\.tmp-(\d+)-[0-9a-z]+$/.exec(name)?.[1];
      if (pid !== undefined && !isAlive(Number(pid))) quietly(() => unlinkSync(join(dir, name)));
    }
  });
}

function isAlive(pid: number): boolean {
  if (pid === process.pid) return true;
  try {
    process.kill(pid, 0);
    return true;
  } catch (error) {
    return errno(error) !== 'ESRCH';
  }
}

/** Runs an action and ignores its errors. */
export function quietly(action: () => void): void {
  try {
    action();
  } catch {
    // The caller continues either way.
  }
}

/** Returns the result of `read`, or `fallback` if it throws. */
export function orElse<T>(read: () => T, fallback: T): T {
  try {
    return read();
  } catch {
    return fallback;
  }
}

/** An unreadable directory has no entries. */
export function namesIn(dir: string): string[] {
  return orElse(() => readdirSync(dir), []);
}

/** Like `namesIn`, with the type of each entry. */
export function entriesIn(dir: string): Dirent[] {
  return orElse(() => readdirSync(dir, { withFileTypes: true }), []);
}

/** Returns a text that changes when the file is written or replaced, or null if it cannot be read. */
export function changeStampOf(path: string): string | null {
  const stats = orElse(() => lstatSync(path, { bigint: true }), null);
  return stats === null ? null : `${stats.ino} ${stats.size} ${stats.ctimeNs}`;
}
