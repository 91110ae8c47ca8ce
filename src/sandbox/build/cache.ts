/** What the builds of one service keep on a host. Everything in it may be deleted between two builds. */
import {
  chmodSync,
  existsSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { statfs } from 'node:fs/promises';
import { join, relative } from 'node:path';
import { orElse } from '../../base/files.ts';
import { sum } from '../../base/sum.ts';
import { parentsOf } from '../../project/pack/draft.ts';
import { entryBytes } from '../../release/disk-space.ts';
import { removeTree } from '../../release/tree.ts';

export type BuildCache = ReturnType<typeof buildCache>;

/** @param besideWork the same directory on the mount of the build's directory */
export function buildCache(root: string, besideWork = root) {
  const scratch = join(root, 'scratch');
  return {
    root,
    sources: join(root, 'sources'),
    nodeArchives: join(root, 'node'),
    /** Node.js and the result of `install`, with their inventories. */
    installed: join(root, 'installed'),
    frameworks: join(root, 'frameworks'),
    /** The blobs of the last fetched image, and the indexes of its layers. */
    image: join(root, 'image'),
    imageIndexes: join(root, 'image-indexes'),
    digests: join(root, 'digests'),
    /** Returns the form of a path with which `rename` reaches the build's directory. */
    movable: (path: string): string => (path.startsWith(`${root}/`) ? besideWork + path.slice(root.length) : path),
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

/** Whether no link or file is on the way from `top` to `path`. Throws errno errors. */
export const isReachedDirectly = (top: string, path: string): boolean =>
  parentsOf(relative(top, path)).every(
    (dir) => lstatSync(join(top, dir), { throwIfNoEntry: false })?.isDirectory() !== false,
  );

/** Also empties the build's directory. Throws errno errors. */
export async function openCache(cache: BuildCache, workDir: string): Promise<void> {
  await emptyDirectory(workDir);
  // The last build was killed.
  if (existsSync(cache.scratch)) await closeCache(cache, { workDir }).then(() => emptyDirectory(workDir));
  // Hugo would never fetch a remote resource again.
  const hugo = join(cache.other, 'hugo_cache');
  if (existsSync(hugo)) await emptyDirectory(hugo, (name) => name === 'modules');
  for (const dir of [cache.home, cache.temporary]) mkdirSync(dir, { recursive: true, mode: 0o700 });
}

/** The release is sent from `installed`. If that is too large, it moves to this name in the build's directory. */
export const evictedName = '.claudecluster-evicted';

/** The other parts grow when packages are installed, and have too many files to measure after each build. */
const alwaysMeasured = ['sources', 'frameworks', 'digests'];
const measuredEveryBuilds = 10;
const sizesName = 'sizes.json';

/** Counts like `bytesOfTree`, which takes several times as long because it keeps a daemon responsive. */
function measure(path: Buffer): number {
  const stats = orElse(() => lstatSync(path), null);
  const names = stats?.isDirectory() ? orElse(() => readdirSync(path, 'buffer'), []) : [];
  const own = Math.max(stats?.size ?? 0, entryBytes);
  return names.reduce((sum, name) => sum + measure(Buffer.concat([path, Buffer.from('/'), name])), own);
}

interface Closing {
  workDir: string;
  /** Default false. */
  isInstallReused?: boolean | undefined;
  /** Default: `cacheBytesMax` of the disk. */
  bytesMax?: number;
}

/**
 * Removes the build's own files, then the largest caches until the rest is within the bound. A cache goes as a whole,
 * because not every tool notices a missing part. Returns a sentence for each. Throws errno errors.
 */
export async function closeCache(
  cache: BuildCache,
  { workDir, isInstallReused, bytesMax }: Closing,
): Promise<string[]> {
  const { root, movable } = cache;
  await remove(cache.scratch);
  const { blocks, bsize } = await statfs(root);
  const bound = bytesMax ?? cacheBytesMax(blocks * bsize);
  const last = orElse(() => JSON.parse(readFileSync(join(root, sizesName), 'utf8')), null);
  const age = isInstallReused && last ? (last.age + 1) % measuredEveryBuilds : 0;
  const sizeOf = (name: string): number =>
    (age > 0 && !alwaysMeasured.includes(name) && last.sizes[name]) ||
    measure(Buffer.from(join(root, name))) - entryBytes;
  const names = readdirSync(root).filter((name) => name !== sizesName && movable(join(root, name)) !== workDir);
  const sizes = new Map(names.map((name) => [name, sizeOf(name)]));
  // These save the most time, so they go last if they fit at all.
  const rank = ([name, bytes]: [string, number]): number =>
    bytes <= bound && ['installed', 'digests', 'node'].includes(name) ? bytes - bound : bytes;
  let total = sum(sizes.values());
  const mebibytes = (bytes: number): string => `${Math.ceil(bytes / 1024 ** 2)} MiB`;
  const lines: string[] = [];
  for (const [name, bytes] of [...sizes].sort((one, two) => rank(two) - rank(one))) {
    if (total <= bound) break;
    if (name === 'installed') renameSync(movable(cache.installed), join(workDir, evictedName));
    else await remove(join(root, name));
    sizes.delete(name);
    total -= bytes;
    lines.push(`removed the cache "${name}" (${mebibytes(bytes)}): a service keeps ${mebibytes(bound)} on this host`);
  }
  writeFileSync(join(root, sizesName), JSON.stringify({ age, sizes: Object.fromEntries(sizes) }));
  return lines;
}
