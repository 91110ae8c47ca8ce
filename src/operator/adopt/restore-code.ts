/**
 * Writes a release over the host's code. Each file changes with one rename, and a repeated run continues where the last
 * one ended. It removes only files of the adopted release, and never touches a kept entry.
 */
import {
  fchmodSync,
  fchownSync,
  lchownSync,
  lstatSync,
  mkdirSync,
  readlinkSync,
  renameSync,
  rmdirSync,
  type Stats,
  statSync,
  symlinkSync,
  unlinkSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { errno, quietly } from '../../base/files.ts';
import { ClusterError } from '../../errors.ts';
import {
  copyRegularFile,
  haveSameContent,
  kindOf,
  withDescriptor,
  withPinnedParent,
} from '../../root/adopted/host-files.ts';
import { entriesOf, isKept } from '../../root/adopted/view.ts';
import type { Kept, Layout } from '../../systemd/adoption-record.ts';

export interface CodeChange extends Pick<Kept, 'path' | 'kind'> {
  action: 'add' | 'replace' | 'remove';
  onHost: string;
}

const temporaryName = '.claudecluster-restoring';

/** Returns undefined also if a file or a link is in the place of a parent directory. */
function lookAt(path: string): Stats | undefined {
  try {
    return withPinnedParent(path, (pinned) => lstatSync(pinned));
  } catch (thrown) {
    if (thrown instanceof ClusterError || ['ENOENT', 'ENOTDIR', 'ELOOP'].includes(errno(thrown))) return undefined;
    throw thrown;
  }
}

/** Lists the changes in their order. `original` and `release` are directories. Throws errno errors. */
export function planRestore(layout: Layout, original: string, release: string): CodeChange[] {
  const { code, program } = layout;
  const entriesIn = (dir: string) =>
    [...entriesOf(dir)]
      .filter(({ path }) => (program === '' ? !isKept(layout, path) : path === program))
      .map((entry) => ({ ...entry, onHost: program === '' ? join(code, entry.path) : code }));
  const wanted = entriesIn(release);
  const paths = new Set(wanted.map(({ path }) => path));
  const removed = entriesIn(original).filter(({ path, kind, onHost }) => {
    const stats = paths.has(path) ? undefined : lookAt(onHost);
    return stats !== undefined && kindOf(stats) === kind;
  });
  const written = wanted.flatMap((entry): CodeChange[] => {
    const stats = lookAt(entry.onHost);
    if (stats === undefined) return [{ ...entry, action: 'add' }];
    const same = kindOf(stats) === entry.kind && isSame(entry.onHost, stats, join(release, entry.path));
    return same ? [] : [{ ...entry, action: 'replace' }];
  });
  return [...removed.reverse().map((entry): CodeChange => ({ ...entry, action: 'remove' })), ...written];
}

const isExecutable = ({ mode }: Stats): boolean => (mode & 0o111) !== 0;

function isSame(onHost: string, stats: Stats, wanted: string): boolean {
  if (stats.isDirectory()) return true;
  if (stats.isSymbolicLink()) return readlinkSync(onHost) === readlinkSync(wanted);
  return isExecutable(stats) === isExecutable(lstatSync(wanted)) && haveSameContent(onHost, wanted);
}

/** Copies everything that the changes replace or remove into an empty, private directory. */
export function backUp(changes: CodeChange[], backup: string): void {
  for (const { path, onHost } of changes) {
    const stats = lookAt(onHost);
    if (stats === undefined || stats.isDirectory()) continue;
    const to = join(backup, path);
    mkdirSync(dirname(to), { recursive: true });
    withPinnedParent(to, (copy) =>
      withPinnedParent(onHost, (from) =>
        stats.isSymbolicLink() ? symlinkSync(readlinkSync(from), copy) : copyRegularFile(from, copy),
      ),
    );
  }
}

/** Throws ClusterError 'refused' if files of the host are in the way, or errno errors. */
export function applyChange(change: CodeChange, release: string): void {
  withPinnedParent(change.onHost, (path) => {
    if (change.action !== 'remove') write(change, join(release, change.path), path);
    // A directory stays if it has files of the host.
    else if (change.kind === 'directory') quietly(() => rmdirSync(path));
    else unlinkSync(path);
  });
}

/** A replaced entry keeps its owner and mode. A new one gets those of its directory. */
function write({ kind, onHost }: CodeChange, from: string, path: string): void {
  const old = lstatSync(path, { throwIfNoEntry: false });
  const { uid, gid, mode } = old !== undefined && kindOf(old) === kind ? old : statSync(dirname(path));
  const fresh = join(dirname(path), temporaryName);
  for (const remove of [unlinkSync, rmdirSync]) quietly(() => remove(fresh));
  if (kind === 'link') {
    symlinkSync(readlinkSync(from), fresh);
    lchownSync(fresh, uid, gid);
  } else {
    if (kind === 'directory') mkdirSync(fresh);
    else copyRegularFile(from, fresh);
    const fileMode = (mode & 0o666) | (isExecutable(lstatSync(from)) ? (mode & 0o444) >> 2 : 0);
    withDescriptor(fresh, (fd) => {
      fchownSync(fd, uid, gid);
      fchmodSync(fd, kind === 'directory' ? mode & 0o7777 : fileMode);
    });
  }
  if (old?.isDirectory()) removeEmpty(path, onHost);
  else if (old !== undefined && kind === 'directory') unlinkSync(path);
  renameSync(fresh, path);
}

function removeEmpty(path: string, onHost: string): void {
  try {
    rmdirSync(path);
  } catch (cause) {
    const detail = { seen: 'a directory with files of the host', next: 'move it away, then repeat the command' };
    throw new ClusterError('refused', `the release has a file in the place of ${onHost}`, detail, cause);
  }
}
