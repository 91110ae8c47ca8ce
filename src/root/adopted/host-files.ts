/** Lets root work in a directory that another user can change, without being led elsewhere by a link. */
import { constants, copyFileSync, type Dirent, fstatSync, readlinkSync, readSync, type Stats } from 'node:fs';
import { basename, dirname } from 'node:path';
import { orElse } from '../../base/files.ts';
import { openFile } from '../../base/open-file.ts';
import { ClusterError } from '../../errors.ts';

const { O_RDONLY, O_DIRECTORY, O_NOFOLLOW, O_NONBLOCK, COPYFILE_EXCL, COPYFILE_FICLONE } = constants;

export const kindOf = (entry: Stats | Dirent): 'directory' | 'link' | 'file' =>
  entry.isDirectory() ? 'directory' : entry.isSymbolicLink() ? 'link' : 'file';

function withOpen<T>(path: string, flags: number, work: (pinned: string, fd: number) => T): T {
  using file = openFile(path, O_RDONLY | flags);
  return work(`/proc/self/fd/${file.fd}`, file.fd);
}

/**
 * Calls `work` with another name for `path`, whose directory cannot be exchanged meanwhile. Throws ClusterError
 * 'refused' if a link leads to that directory, or errno errors.
 */
export function withPinnedParent<T>(path: string, work: (pinned: string) => T): T {
  return withOpen(dirname(path), O_DIRECTORY, (dir) => {
    const seen = readlinkSync(dir);
    if (seen === dirname(path)) return work(`${dir}/${basename(path)}`);
    const next = 'replace the link with a directory, then repeat the command';
    throw new ClusterError('refused', `${dirname(path)} has become a link`, { seen, next });
  });
}

/** Throws ClusterError 'refused' unless `path` itself is a regular file. */
function withRegularFile<T>(path: string, work: (pinned: string, fd: number) => T): T {
  return withOpen(path, O_NOFOLLOW | O_NONBLOCK, (pinned, fd) => {
    if (fstatSync(fd).isFile()) return work(pinned, fd);
    throw new ClusterError('refused', `${basename(path)} is no longer a regular file`, { next: 'repeat the command' });
  });
}

/** Follows a link at neither end. `to` must not exist. */
export function copyRegularFile(from: string, to: string): void {
  withRegularFile(from, (pinned) => copyFileSync(pinned, to, COPYFILE_EXCL | COPYFILE_FICLONE));
}

/** Passes the descriptor of a file or directory. Throws ELOOP for a link. */
export function withDescriptor(path: string, work: (fd: number) => void): void {
  withOpen(path, O_NOFOLLOW | O_NONBLOCK, (_, fd) => work(fd));
}

/** False also if either path is not a readable, regular file. */
export function haveSameContent(one: string, other: string): boolean {
  const compare = (first: number, second: number): boolean => {
    const { size } = fstatSync(first);
    if (size !== fstatSync(second).size) return false;
    const read = (fd: number, at: number): Buffer => {
      const buffer = Buffer.allocUnsafe(Math.min(size - at, 1 << 20));
      return buffer.subarray(0, readSync(fd, buffer, 0, buffer.length, at));
    };
    for (let at = 0; at < size; at += 1 << 20) if (!read(first, at).equals(read(second, at))) return false;
    return true;
  };
  return orElse(
    () => withRegularFile(one, (_, first) => withRegularFile(other, (_pinned, second) => compare(first, second))),
    false,
  );
}
