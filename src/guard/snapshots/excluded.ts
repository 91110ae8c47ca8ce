/** Matches `snapshots.exclude` with the `data` of an image, in which one directory has a relative and an absolute name. Pure. */
import { join, relative } from 'node:path';
import { isWithin } from '../../base/paths.ts';
import { type ImageSettings, imageRoot, imageState } from '../../ports/images.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import { pathInRelease, placeOf } from '../../release/image-settings.ts';

const state = join(imageRoot, imageState);

/** Returns the excluded paths. Those in a data directory begin with the name that `data` has for it. */
export function excludedPaths(spec: Pick<ServiceSpec, 'data' | 'snapshots'>, image?: ImageSettings): string[] {
  const { data = [], snapshots: { exclude = [] } = {} } = spec;
  if (image === undefined) return exclude;
  return exclude.map((path) => {
    const excluded = pathInRelease(image, path);
    for (const dir of data) {
      const top = [pathInRelease(image, dir), placeOf(image, dir)].find((one) => isWithin(excluded, one));
      if (top !== undefined) return join(dir, relative(top, excluded));
    }
    return path.startsWith(`${state}/`) ? relative(state, path) : path;
  });
}
