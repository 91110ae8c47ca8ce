/** The directories of an image whose files a release keeps outside its overlays, or has declared disposable. */
import { join, posix } from 'node:path';
import { type Disk, orElse, writeJsonAtomic } from '../../base/files.ts';
import { isWithin, nodePaths } from '../../base/paths.ts';
import { readFields } from '../../base/strict-fields.ts';
import { withoutImageRoot } from '../../ports/images.ts';
import { imageSettingsOf, placeOf } from '../../release/image-settings.ts';
import { readStoredSpec } from '../../release/service-tree.ts';
import { releasePath } from '../../release/store.ts';
import { nameInManifest, type WrittenPaths } from '../writable-paths.ts';

/** A directory of `data` or `writable`, and where it is in an image. */
export interface KeptPath {
  /** As the spec has it. */
  path: string;
  /** Absolute. */
  place: string;
}

/** Where the paths of a manifest lie in another image. WORKDIR may change between releases, so a path may have two places. */
export function placesIn(workdir: string, { paths, workdir: own = workdir }: WrittenPaths): string[] {
  const placesOf = (path: string): string[] => {
    const absolute = posix.resolve(own, path);
    return isWithin(absolute, own) ? [absolute, posix.join(workdir, posix.relative(own, absolute))] : [absolute];
  };
  return [...new Set(paths.flatMap(placesOf))];
}

/** Relates one field of a release to an image with this WORKDIR. A release that cannot be read lists nothing. */
export function listKept(base: string, release: string, field: 'data' | 'writable', workdir: string): KeptPath[] {
  const read = (): KeptPath[] => {
    const dir = releasePath(base, release);
    const spec = readStoredSpec(dir);
    const image = imageSettingsOf(spec, dir);
    return (spec?.[field] ?? []).flatMap((path) => {
      const name = image ? withoutImageRoot(placeOf(image, path)) : nameInManifest(spec as never, field, path);
      return placesIn(workdir, { paths: [name], workdir: image?.workdir }).map((place) => ({ path, place }));
    });
  };
  return orElse(read, []);
}

/** The places of both fields. Never throws. */
export function keptPathsOf(base: string, release: string, workdir: string): string[] {
  const listed = (['data', 'writable'] as const).flatMap((field) => listKept(base, release, field, workdir));
  return [...listed, ...readInherited(base, release)].map(({ place }) => place);
}

/** The service's user and the daemon can read it. */
const inheritedFile = (base: string): string => join(nodePaths(base).data, 'inherited-data.json');

/**
 * The directories that a later release has moved from this release's overlays into `data`. It mounts them too, so that a
 * rollback finds all that was written since. Never throws.
 */
export const readInherited = (base: string, release: string): KeptPath[] =>
  (readFields(inheritedFile(base))[release] as KeptPath[] | undefined) ?? [];

/** Replaces the lists of all releases. Throws errno errors. */
export function writeInherited(base: string, all: Record<string, KeptPath[]>, disk: Disk): void {
  const filled = Object.fromEntries(Object.entries(all).filter(([, paths]) => paths.length > 0));
  if (JSON.stringify(filled) !== JSON.stringify(readFields(inheritedFile(base))))
    writeJsonAtomic(inheritedFile(base), filled, disk);
}
