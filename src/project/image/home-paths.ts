/** The rules about the home directory of an image's user that the offer and the plan share. All paths are absolute. */
import { isWithin } from '../../base/paths.ts';

/**
 * Returns the paths that `writable` needs for this HOME. They must not overlap those that the manifest lists. So if one of
 * those lies in the home, only the cache and the other directories of the home remain.
 * @param directories those at the top of the home that have files
 */
export function writableForHome(home: string, directories: string[], listed: string[]): string[] {
  if (listed.some((path) => isWithin(home, path))) return [];
  const isFree = (path: string): boolean => !listed.some((other) => isWithin(other, path));
  return isFree(home) ? [home] : [...new Set([`${home}/.cache`, ...directories])].filter(isFree);
}
