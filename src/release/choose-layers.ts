/** Selects the directories of a release that become layers (design/releases.md). These functions are pure. */
import { createHash } from 'node:crypto';
import { posix } from 'node:path';
import type { ServiceSpec } from '../ports/services.ts';
import { isBelow, type Layer, layersMax } from './layers.ts';
import { encodeTimes, type ListEntry, type ReleaseList, rangeBelow, recordsBelow } from './list.ts';
import { metadataDir, startDirectory } from './service-tree.ts';

/** Where package managers, our builds and images keep files that rarely change. */
const dependencies = /(^|\/)(node_modules|\.claudecluster-node|\.?venv|vendor|usr(\/local)?\/(lib|share|include))$/;
/** Many images have their application in it, as in /usr/src/app. After its first change, only its parts are layers. */
const system = /(^|\/)usr$/;
/** A unit needs no quotes for such a path. */
const plainPath = /^[\w.@+/-]{1,500}$/;
/** A smaller directory is linked in a few milliseconds. */
export const layerEntriesMin = 500;

/** Returns the largest of the outermost directories of dependencies, in the order of the list. */
export function chooseLayerPaths({ entries }: ReleaseList, spec: ServiceSpec): string[] {
  // An adopted unit has its own mounts, and the `quorum` commands of a staged release run in the unit of another.
  if (spec.unit !== undefined || spec.quorum !== undefined) return [];
  const copied = copiedDirectories(spec);
  const found: { path: string; count: number }[] = [];
  for (const { kind, path } of entries) {
    if (kind !== 'dir' || !(dependencies.test(path) || system.test(path)) || !plainPath.test(path)) continue;
    if (copied.some((dir) => dir === '.' || dir === path || isBelow(path, dir))) continue;
    if (found.some((outer) => isBelow(path, outer.path))) continue;
    const { start, end } = rangeBelow(entries, path);
    if (system.test(path) && hasChanged(entries.slice(start, end))) continue;
    if (end - start >= layerEntriesMin) found.push({ path, count: end - start });
  }
  const largest = found.sort((one, other) => other.count - one.count).slice(0, layersMax);
  return largest.map(({ path }) => path).sort();
}

/** The files of one upload get the same time, and keep it while they are unchanged. */
function hasChanged(entries: ListEntry[]): boolean {
  const first = entries.find(({ kind }) => kind === 'file');
  return entries.some(({ kind, mtimeS }) => kind === 'file' && mtimeS !== first?.mtimeS);
}

/** The host reads each of these as one tree and without mounts. It may lie in a layer, but must not contain one. */
function copiedDirectories(spec: ServiceSpec): string[] {
  const served = [...Object.values(spec.assets ?? {}), ...(spec.static ? [spec.static.dir] : [])];
  const start = startDirectory(spec);
  return [metadataDir, ...(spec.writable ?? []), ...served.map((dir) => posix.join(start, dir, '.'))];
}

/** Names the layer at `path`. Times belong to the files, so they are part of the name. */
export function layerAt(list: ReleaseList, path: string): Layer {
  const { start, end } = rangeBelow(list.entries, path);
  const hash = createHash('sha256').update(`claudecluster layer 1\n${path}\n${end - start}\n`);
  hash.update(recordsBelow(list, path)).update(encodeTimes(list.entries.slice(start, end)));
  return { id: hash.digest('hex'), path };
}
