/** Keeps what compilers and bundlers cache in a project for the next build, and out of the release. */
import { createHash } from 'node:crypto';
import { lstatSync, mkdirSync, renameSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { quietly } from '../../base/files.ts';
import { type BuildCache, emptyDirectory, isReachedDirectly, remove } from './cache.ts';

/** No application needs these to run. Other parts of node_modules/.cache may have a browser or a database engine. */
const known = [
  ...['.next/cache', '.angular/cache', '.parcel-cache', 'node_modules/.astro', 'node_modules/.vite'],
  ...['babel-loader', 'webpack', 'default-production'].map((name) => `node_modules/.cache/${name}`),
];

/**
 * Lends the caches to `work`. If that fails they are lost, because they may be torn. Throws like `work`, or errno errors.
 * @param packages the directories in `top` that have a package.json
 */
export async function withFrameworkCaches<T>(
  { cache, top, packages }: { cache: BuildCache; top: string; packages: string[] },
  work: () => Promise<T>,
): Promise<T> {
  const stored = (path: string): string =>
    join(cache.movable(cache.frameworks), createHash('sha256').update(path).digest('hex').slice(0, 32));
  const exists = (path: string): boolean => lstatSync(path, { throwIfNoEntry: false }) !== undefined;
  // A directory of the source or of `install` is no cache.
  const paths = packages
    .flatMap((dir) => known.map((name) => join(dir, name)))
    .filter((path) => isReachedDirectly(top, path) && !exists(path));
  for (const path of paths.filter((one) => exists(stored(one)))) {
    mkdirSync(dirname(path), { recursive: true });
    renameSync(stored(path), path);
  }
  await emptyDirectory(cache.frameworks);
  const result = await work();
  // With these answers of other servers, Next.js would render the pages of an earlier deployment.
  const answersIn = (path: string): string => join(path, 'fetch-cache');
  for (const path of paths.filter((one) => isReachedDirectly(top, answersIn(one)) && exists(one))) {
    await remove(answersIn(path));
    quietly(() => renameSync(path, stored(path)));
  }
  return result;
}
