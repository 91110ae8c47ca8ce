/** Looks up files of a static site in the list of its release. */
import { posix } from 'node:path';
import { listPath } from '../../../release/list.ts';
import { readSpec, startDirectory } from '../../../release/service-tree.ts';
import { releasePath } from '../../../release/store.ts';
import { loadList } from '../../../release/stored-list.ts';

/**
 * Returns those of the paths that the release has in the directory of `static`. Throws ClusterError if this node lacks
 * the release.
 */
export async function filterPublished(base: string, release: string, paths: string[]): Promise<string[]> {
  const spec = readSpec(releasePath(base, release));
  if (spec?.static === undefined) return [];
  const top = posix.join(startDirectory(spec), spec.static.dir);
  const { entries } = await loadList(base, release);
  const files = new Set(entries.filter(({ kind }) => kind !== 'dir').map(({ path }) => path));
  // A name that leads out of the site says nothing about it.
  return paths.filter((path) => !path.split('/').includes('..') && files.has(listPath(posix.join(top, path))));
}
