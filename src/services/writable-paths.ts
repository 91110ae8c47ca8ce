/** Compares the paths of `writable` and `data` of two releases, and knows which paths are caches. Pure. */
import { posix } from 'node:path';
import { isWithin } from '../base/paths.ts';
import { withoutImageRoot } from '../ports/images.ts';
import type { ServiceSpec } from '../ports/services.ts';
import { startDirectory } from '../release/service-tree.ts';

/** Paths as the manifest has them. */
export interface WrittenPaths {
  paths: string[];
  /** Only for an image. */
  workdir?: string | undefined;
}

/** Files that one release has under `writable`, and another one under `data`. */
export interface SharedPath {
  writable: string;
  data: string;
  /** The way from the outer of the two to the inner one. At least one of them is ''. */
  belowWritable: string;
  belowData: string;
}

/** In the root of the data. It has the files that a move from `writable` could neither use nor delete. */
export const asideDir = '.claudecluster-aside';

const cacheName = /^(\.(next|nuxt|npm|turbo|vite)|__pycache__|_?te?mp|(.*[._-])?caches?|.*[._-]te?mp|pids)$/i;
/** nginx has only the bodies of requests in its part of /var/lib. */
const cacheTop = /^(\/var)?\/(run|lock)(\/|$)|^\/var\/lib\/nginx(\/|$)/;

/** Whether the path is a known cache or temporary directory, or lies in one. */
export const isCache = (path: string): boolean =>
  cacheTop.test(path) || path.split('/').some((name) => cacheName.test(name));

/** Returns a path of the stored spec as the manifest has it. */
export function nameInManifest(spec: ServiceSpec, field: 'writable' | 'data', path: string): string {
  const home = field === 'writable' ? startDirectory(spec) : '';
  return home === '' ? withoutImageRoot(path) : path.slice(home.length + 1);
}

/** A path of an image may be written in two ways, and its WORKDIR may change between releases. */
function formsOf(path: string, { workdir }: WrittenPaths): string[] {
  if (workdir === undefined) return [path];
  const absolute = posix.resolve(workdir, path);
  return [absolute, isWithin(absolute, workdir) ? posix.relative(workdir, absolute) || '.' : path];
}

function relate(from: string, to: string): Pick<SharedPath, 'belowWritable' | 'belowData'> | undefined {
  if (isWithin(to, from)) return { belowWritable: to.slice(from.length + 1), belowData: '' };
  return isWithin(from, to) ? { belowWritable: '', belowData: from.slice(to.length + 1) } : undefined;
}

export function findSharedPaths(before: WrittenPaths, after: WrittenPaths): SharedPath[] {
  return before.paths.flatMap((writable) =>
    after.paths.flatMap((data) => {
      const found = formsOf(writable, before).flatMap((from) => formsOf(data, after).map((to) => relate(from, to)));
      const relation = found.find((one) => one !== undefined);
      return relation === undefined ? [] : { writable, data, ...relation };
    }),
  );
}

/** The inner of the two paths, for display. */
export const nameOfShared = ({ writable, data, belowData }: SharedPath): string => (belowData === '' ? data : writable);
