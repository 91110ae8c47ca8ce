/** What the builds of one service keep on a host. Everything in it may be deleted between two builds. */
import { chmodSync, existsSync, lstatSync, mkdirSync, readdirSync, rmSync } from 'node:fs';
import { statfs } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { bytesOfTree } from '../../release/disk-space.ts';
import { removeTree } from '../../release/tree.ts';

export type BuildCache = ReturnType<typeof buildCache>;

export function buildCache(root: string) {
  const scratch = join(root, 'scratch');
  return {
    root,
    sources: join(root, 'sources'),
    nodeArchives: join(root, 'node'),
    /** XDG_CACHE_HOME. */
    other: join(root, 'other'),
    /** It lasts for one build, with the directories below. /tmp may be in memory. */
    scratch,
    home: join(scratch, 'home'),
    temporary: join(scratch, 'tmp'),
    node: join(scratch, 'node'),
    managers: join(scratch, 'managers'),
    launchers: join(scratch, 'managers', 'bin'),
  };
}

/** 2 GiB, or a twentieth of a disk that is smaller than 40 GiB. */
export const cacheBytesMax = (diskBytes: number): number => Math.min(2 * 1024 ** 3, Math.floor(diskBytes / 20));

/** Also removes directories that a script has made read-only. Throws errno errors. */
export async function remove(path: string): Promise<void> {
  try {
    rmSync(path, { recursive: true, force: true });
  } catch {
    await removeTree(path);
  }
}

/** Creates the directory, or removes what is in it except the names that `keep` accepts. Throws errno errors. */
export async function emptyDirectory(dir: string, keep = (_name: string): boolean => false): Promise<void> {
  if (!lstatSync(dir, { throwIfNoEntry: false })?.isDirectory()) {
    await remove(dir);
    mkdirSync(dir, { recursive: true });
  }
  const { mode } = lstatSync(dir);
  if ((mode & 0o700) !== 0o700) chmodSync(dir, mode | 0o700);
  for (const name of readdirSync(dir)) if (!keep(name)) await remove(join(dir, name));
}

/** Throws errno errors. */
export async function openCache(cache: BuildCache): Promise<void> {
  // The last build was killed.
  if (existsSync(cache.scratch)) await closeCache(cache);
  for (const dir of [cache.home, cache.temporary]) mkdirSync(dir, { recursive: true, mode: 0o700 });
}

/**
 * Removes the build's own files, then the largest caches until the rest is within the bound. A cache goes as a whole,
 * because not every tool notices a missing part. Returns a sentence for each. Throws errno errors.
 */
export async function closeCache({ root, scratch }: BuildCache, bytesMax?: number): Promise<string[]> {
  await remove(scratch);
  const { blocks, bsize } = await statfs(root);
  const bound = bytesMax ?? cacheBytesMax(blocks * bsize);
  const dirs = readdirSync(root).map((name) => join(root, name));
  const sizeOf = async (dir: string): Promise<number> => {
    const stats = lstatSync(dir);
    return stats.isDirectory() ? bytesOfTree(dir) : stats.size;
  };
  const caches = await Promise.all(dirs.map(async (dir) => ({ dir, bytes: await sizeOf(dir) })));
  let total = caches.reduce((sum, { bytes }) => sum + bytes, 0);
  const mebibytes = (bytes: number): string => `${Math.ceil(bytes / 1024 ** 2)} MiB`;
  const lines: string[] = [];
  for (const { dir, bytes } of caches.sort((one, two) => two.bytes - one.bytes)) {
    if (total <= bound) break;
    await remove(dir);
    total -= bytes;
    lines.push(
      `removed the cache "${basename(dir)}" (${mebibytes(bytes)}): a service keeps ${mebibytes(bound)} on this host`,
    );
  }
  return lines;
}
