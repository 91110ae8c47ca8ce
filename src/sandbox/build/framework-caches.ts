/** Keeps what compilers and bundlers cache in a project for the next build, and out of the release. */
import { createHash } from 'node:crypto';
import { lstatSync, mkdirSync, renameSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { namesIn, quietly } from '../../base/files.ts';
import { type BuildCache, emptyDirectory, isReachedDirectly, remove } from './cache.ts';

/** No application needs these to run. Other parts of node_modules/.cache may have a browser or a database engine. */
const known = [
  ...['.next/cache', '.angular/cache', '.parcel-cache', 'node_modules/.astro', 'node_modules/.vite'],
  ...['babel-loader', 'webpack', 'default-production'].map((name) => `node_modules/.cache/${name}`),
];

/** The rest of .next/cache has fetched data, images, and whatever plugins have loaded from a CMS. */
const ofNextCompilers = /^(webpack|rspack|turbopack|swc|eslint|\.(tsbuild|rsc|preview)info)$/;

/** Returns the parts of a cache with which a build could publish the content of an earlier deployment. */
function contentIn(path: string): string[] {
  if (path.endsWith('/.next/cache'))
    return namesIn(path).flatMap((name) => (ofNextCompilers.test(name) ? [] : join(path, name)));
  // Both keep rendered Markdown there.
  const isDocusaurus = path.endsWith('/.cache/webpack') && exists(join(path, '../../../.docusaurus'));
  return path.endsWith('/.astro') || isDocusaurus ? [path] : [];
}

const exists = (path: string): boolean => lstatSync(path, { throwIfNoEntry: false }) !== undefined;

/**
 * Lends the caches to `work`. If that fails they are lost, because they may be torn. Throws like `work`, or errno errors.
 * @param packages the directories in `top` that have a package.json
 */
export async function withFrameworkCaches<T>(
  { cache, top, packages }: { cache: BuildCache; top: string; packages: string[] },
  work: () => Promise<T>,
): Promise<T> {
  // The prefix discards the caches of 0.6.0, which have content.
  const stored = (path: string): string =>
    join(cache.movable(cache.frameworks), createHash('sha256').update(`code ${path}`).digest('hex').slice(0, 32));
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
  // The cache itself must not be a link either.
  for (const path of paths.filter((one) => isReachedDirectly(top, join(one, 'entry')) && exists(one))) {
    for (const content of contentIn(path)) await remove(content);
    quietly(() => renameSync(path, stored(path)));
  }
  return result;
}
