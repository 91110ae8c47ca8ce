/** Finds file systems in the table of mounts, which also lists those in directories that the reader cannot enter. */
import { readFileSync } from 'node:fs';
import { statfs } from 'node:fs/promises';
import { join } from 'node:path';
import { orElse } from '../../base/files.ts';
import type { Space } from '../../ports/disks.ts';

export interface Mount {
  path: string;
  /** All mounts of one file system have the same. */
  device: string;
}

export interface MountRow extends Mount {
  /** The directory of the file system that is mounted. */
  root: string;
  type: string;
  /** Those of the file system, which a sandbox does not change. */
  options: string[];
}

/** These are always full, or only stand for another mount. */
const ignoredTypes = ['squashfs', 'erofs', 'iso9660', 'autofs'];

export const isWithin = (path: string, dir: string): boolean => dir === '/' || `${path}/`.startsWith(`${dir}/`);

export const unescaped = (path: string): string =>
  path.replace(/\\([0-7]{3})/g, (_, octal) => String.fromCharCode(Number.parseInt(octal, 8)));

/** Takes the text of a /proc/PID/mountinfo, and keeps its order. */
export function parseMountTable(text: string): MountRow[] {
  return text.split('\n').flatMap((row) => {
    const [, , device = '', root = '', path = ''] = row.split(' ', 5);
    const [type = '', , options = ''] = row.split(' - ')[1]?.split(' ') ?? [];
    return path === ''
      ? []
      : { path: unescaped(path), device, root: unescaped(root), type, options: options.split(',') };
  });
}

/** With `hidepid`, only the reader's own table is there. Throws errno errors. */
function readRows(table: string): MountRow[] {
  const text = orElse(() => readFileSync(table, 'utf8'), null) ?? readFileSync('/proc/self/mountinfo', 'utf8');
  return parseMountTable(text).filter(({ type }) => !ignoredTypes.includes(type));
}

function mountsOf(rows: MountRow[]): Mount[] {
  // The table of a chroot lacks its root.
  const devices = new Map([['/', '']]);
  for (const { path, device } of rows) devices.set(path, device);
  return [...devices].map(([path, device]) => ({ path, device })).sort((a, b) => a.path.length - b.path.length);
}

/** Shortest path first. Throws errno errors. */
export const readMounts = (table: string): Mount[] => mountsOf(readRows(table));

/** Like `readMounts`, without the directories that are mounted on themselves, as in a sandbox. Those cover no files. */
export function readVolumes(table: string): Mount[] {
  const rows = readRows(table).sort((a, b) => a.path.length - b.path.length);
  const isOnItself = ({ path, device, root }: MountRow): boolean => {
    const parent = rows.findLast((row) => row.path !== path && isWithin(path, row.path));
    return parent?.device === device && join(parent.root, path.slice(parent.path.length)) === root;
  };
  return mountsOf(rows.filter((row) => !isOnItself(row)));
}

export const mountOf = (mounts: Mount[], path: string): Mount =>
  mounts.findLast((mount) => isWithin(path, mount.path)) as Mount;

/** Returns one mount for each file system at or below these paths. */
export function fileSystemsOf(mounts: Mount[], paths: string[]): Mount[] {
  const above = new Set(paths.map((path) => mountOf(mounts, path)));
  return mounts
    .filter((mount) => above.has(mount) || paths.some((path) => isWithin(mount.path, path)))
    .filter((mount, _, all) => all.find(({ device }) => device === mount.device) === mount);
}

/** Throws errno errors. */
export async function readSpace(path: string): Promise<Space> {
  const { blocks, bfree, bavail, bsize, files, ffree } = await statfs(path);
  return {
    bytes: { total: blocks * bsize, used: (blocks - bfree) * bsize, free: bavail * bsize },
    inodes: { total: files, used: Math.max(0, files - ffree), free: Math.min(files, ffree) },
  };
}

/** A network mount that hangs takes a thread of Node.js with each call, so callers share a call that is under way. */
export function sharingCalls<T>(read: (path: string) => Promise<T>): (path: string) => Promise<T> {
  const running = new Map<string, Promise<T>>();
  return (path) => running.getOrInsertComputed(path, () => read(path).finally(() => running.delete(path)));
}
