/** Releases share inodes, so one damaged file damages several. A new release that has the file repairs them all. */

import { chmodSync, linkSync, lstatSync, renameSync, rmSync } from 'node:fs';
import { posix } from 'node:path';
import { orElse } from '../base/files.ts';
import { readList } from './hash.ts';
import { layerTree, readKeptLayers } from './layers.ts';
import { pathIn } from './list.ts';
import { releaseHashes, releasePath } from './store.ts';
import { createLocator, writeStamp } from './stored-list.ts';
import { sealedMode, syncDirectory, syncFile } from './tree.ts';
import { serviceStampFile } from './tree-hash.js';

/** The inodes of earlier releases that differ from their lists, by path. */
export type DamagedInodes = Map<string, Set<bigint>>;

export const inodeOf = (file: string | Buffer): bigint => lstatSync(file, { bigint: true }).ino;

/** The damaged files of each release, with the tree that has them: its own, or a layer. */
type SharedDamage = Map<string, { tree: string; path: string }[]>;

/** Call it before the new release is placed, which repairs the layers that it shares. */
export async function findSharedDamage(base: string, damaged: DamagedInodes): Promise<SharedDamage> {
  const found: SharedDamage = new Map();
  for (const hash of damaged.size > 0 ? await releaseHashes(base) : []) {
    const trees = [releasePath(base, hash), ...readKeptLayers(base, hash).map(({ id }) => layerTree(base, id))];
    const files = trees
      .flatMap((tree) => [...damaged.keys()].map((path) => ({ tree, path })))
      .filter(({ tree, path }) => isDamaged(damaged, tree, path));
    if (files.length > 0) found.set(hash, files);
  }
  return found;
}

/** Replaces the damaged inodes in all releases with the files of the release `intact`, which are on the disk by now. */
export async function repairSharedFiles(
  base: string,
  intact: string,
  damaged: DamagedInodes,
  shared: SharedDamage,
): Promise<void> {
  const locate = createLocator(base, intact);
  const spare = `${releasePath(base, intact)}.gone`;
  const replace = async (release: string, path: string, create: () => unknown): Promise<void> => {
    const parent = pathIn(release, posix.dirname(path));
    rmSync(spare, { force: true, recursive: true });
    await create();
    chmodSync(parent, 0o755);
    renameSync(spare, pathIn(release, path));
    chmodSync(parent, sealedMode(posix.dirname(path)));
    await syncDirectory(parent);
  };
  for (const [hash, files] of shared) {
    const own = readList(base, hash);
    if (own === null) continue;
    // The stamp comes first, so that no view outlasts an interrupted repair.
    await replace(releasePath(base, hash), serviceStampFile, () => {
      writeStamp(spare, own);
      return syncFile(spare);
    });
    for (const { tree, path } of files) {
      if (isDamaged(damaged, tree, path)) await replace(tree, path, () => linkSync(locate(path), spare));
    }
  }
}

const isDamaged = (damaged: DamagedInodes, tree: string, path: string): boolean =>
  orElse(() => damaged.get(path)?.has(inodeOf(pathIn(tree, path))) === true, false);
