/**
 * Where a host stores the layers of a service's releases (design/releases.md). choose-layers.ts selects them, install.ts
 * places them, and root/service/mounts.ts mounts them. Guards import this file, so it uses only Node.js builtins.
 *
 *   releases/<hash>/<path>       an empty mount point. Readers ignore anything in it
 *   layers/<id>/<path>           the files, at their full path, so that the trees merge into the flat release
 *   mounts/<hash>/N.from, N.to   links to those two directories, which systemd follows
 *   mounts/<hash>/<id>.kept      each layer that the release has ever had, because a process may still have it mounted
 */
import { readdirSync, readlinkSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { errno, orElse } from '../base/files.ts';
import { nodePaths } from '../base/paths.ts';

export interface Layer {
  /** The SHA-256 of its entries and their times. */
  id: string;
  /** Its directory in the release. It has no character that a unit would have to quote. */
  path: string;
}

/** The package's units have this many mounts. */
export const layersMax = 8;

export const layersDir = (base: string): string => join(base, 'layers');
export const layerTree = (base: string, id: string): string => join(layersDir(base), id);
/** The directory that units mount. */
export const layerSource = (base: string, { id, path }: Layer): string => join(layerTree(base, id), path);
export const mountsDir = (base: string): string => join(base, 'mounts');
export const mountsOf = (base: string, hash: string): string => join(mountsDir(base), hash);

/** Whether `path` lies below the directory `dir`. */
export const isBelow = (path: string, dir: string): boolean => path[dir.length] === '/' && path.startsWith(dir);

function readLinks(base: string, hash: string, suffix: string): Layer[] {
  const dir = mountsOf(base, hash);
  let names: string[] = [];
  try {
    names = readdirSync(dir).filter((name) => name.endsWith(suffix));
  } catch (thrown) {
    if (errno(thrown) !== 'ENOENT') throw thrown;
  }
  return names.sort().flatMap((name) => {
    const target = orElse(() => readlinkSync(join(dir, name)), '');
    const [, id, path] = /\/layers\/([0-9a-f]{64})\/(.+)$/.exec(target) ?? [];
    return id === undefined || path === undefined ? [] : { id, path };
  });
}

/** Returns [] for a flat release. Throws errno errors. */
export const readLayers = (base: string, hash: string): Layer[] => readLinks(base, hash, '.from');

/** The layers that a process of the release may have mounted. Throws errno errors. */
export const readKeptLayers = (base: string, hash: string): Layer[] => readLinks(base, hash, '.kept');

/** No layer is empty. It reads only the top directory. Never throws. */
export const hasLayer = (base: string, layer: Layer): boolean =>
  orElse(() => readdirSync(layerSource(base, layer)).length > 0, false);

/** The directories that replace the mount points of a release, by path. Throws errno errors. */
export const readLayerSources = (base: string, hash: string): Map<string, string> =>
  new Map(readLayers(base, hash).map((layer) => [layer.path, layerSource(base, layer)]));

/** Returns a function that names the tree with a path of the release: its own, or a layer. Throws errno errors. */
export function createTreeFinder(base: string, hash: string): (path: string) => string {
  const own = join(nodePaths(base).releases, hash);
  const layers = readLayers(base, hash).map(({ id, path }) => ({ path, tree: layerTree(base, id) }));
  return (path) => layers.find((layer) => isBelow(path, layer.path))?.tree ?? own;
}

/** Returns a layer of the release that this process does not see at its mount point. Throws errno errors. */
export function findUnmounted(base: string, hash: string): Layer | undefined {
  const inodeOf = (dir: string): bigint | null => orElse(() => statSync(dir, { bigint: true }).ino, null);
  const present = readKeptLayers(base, hash).filter((layer) => hasLayer(base, layer));
  const inodes = present.map((layer) => inodeOf(layerSource(base, layer)));
  return readLayers(base, hash).find(
    ({ path }) => !inodes.includes(inodeOf(join(nodePaths(base).releases, hash, path))),
  );
}
