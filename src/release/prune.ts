/** Removes old releases from the disk. It never removes the running release or a rollback target (P2). */

import { existsSync, readdirSync } from 'node:fs';
import { readFile, readlink, rename } from 'node:fs/promises';
import { basename } from 'node:path';
import { isBuildHash } from '../base/build-hash.ts';
import { namesIn } from '../base/files.ts';
import { nodePaths } from '../base/paths.ts';
import { committedHere } from './committed.ts';
import { pruneCompileCaches } from './compile-cache.ts';
import { removeManifest } from './hash.ts';
import { layersDir, layerTree, mountsDir, mountsOf, readKeptLayers } from './layers.ts';
import { emptyRelease, kindOfBase } from './service-tree.ts';
import { hashesByInstall, partialPath, releaseHashes, releasePath } from './store.ts';
import { discard } from './trash.ts';
import { removeTree, syncDirectory } from './tree.ts';

const hashes = /(?<![0-9a-f])[0-9a-f]{64}(?![0-9a-f])/g;

/**
 * Every release that dist, dist.bak, a trial or a probation names. Any hash in those files counts, so a file that
 * cannot be parsed still protects its releases.
 */
export async function protectedHashes(base: string): Promise<Set<string>> {
  const { dist, distBak, trial, trialEnding, probation, probationEnding } = nodePaths(base);
  const links = await Promise.all([dist, distBak].map((link) => readlink(link).catch(() => '')));
  const files = [trial, trialEnding, probation, probationEnding];
  const texts = await Promise.all(files.map((file) => readFile(file, 'utf8').catch(() => '')));
  return new Set([
    ...(kindOfBase(base) === 'service' ? [emptyRelease] : []),
    ...links.map((link) => basename(link)).filter(isBuildHash),
    ...texts.flatMap((text) => text.match(hashes) ?? []),
  ]);
}

/** Renames the release before deleting it. `removeStale` (cleanup.ts) completes an interrupted removal. */
export async function removeDirectory(release: string): Promise<void> {
  const gone = `${release}.gone`;
  await removeTree(gone);
  await rename(release, gone);
  await removeTree(gone);
}

/** Removes a tree of a base directory. That of a service goes into the trash, which the caller must have emptied. */
export function removeFromBase(base: string, tree: string): Promise<void> {
  return kindOfBase(base) === 'service' ? discard(base, tree) : removeDirectory(tree);
}

/**
 * Removes all releases except those in use, those in `protect`, and the `keep` most recently installed others. Returns
 * the removed hashes. Throws errno errors.
 */
export async function prune(base: string, keep: number, protect: Iterable<string> = []): Promise<string[]> {
  const inUse = await protectedHashes(base);
  // Keep one more committed release as the rollback target in case the known-good release is damaged (P7).
  const there = await releaseHashes(base);
  const spares = committedHere(base).filter((hash) => !inUse.has(hash) && there.includes(hash));
  // A service keeps more for `rollback`: its latest commits here may belong to deployments that were reverted.
  for (const spare of spares.slice(0, kindOfBase(base) === 'service' ? 3 : 1)) inUse.add(spare);
  for (const hash of protect) inUse.add(hash);
  const removable = (await hashesByInstall(base)).filter((hash) => !inUse.has(hash)).slice(Math.max(0, keep));
  for (const hash of removable) {
    await removeFromBase(base, releasePath(base, hash));
    await removeManifest(base, hash);
  }
  if (removable.length > 0) await syncDirectory(nodePaths(base).releases);
  await pruneLayers(base);
  pruneCompileCaches(base, await releaseHashes(base));
  return removable;
}

/** Removes the layers that no release keeps. A release stays while a process uses it. Throws errno errors. */
export async function pruneLayers(base: string): Promise<void> {
  // An import keeps a layer before it creates it, so they are read in the other order.
  const names = namesIn(layersDir(base));
  const kept = new Set<string>();
  for (const hash of existsSync(mountsDir(base)) ? readdirSync(mountsDir(base)) : []) {
    if (isBuildHash(hash) && (existsSync(partialPath(base, hash)) || existsSync(releasePath(base, hash))))
      for (const { id } of readKeptLayers(base, hash)) kept.add(id);
    else await discard(base, mountsOf(base, hash));
  }
  const unused = names.filter((name) => !kept.has(basename(name, '.partial')));
  for (const name of unused) await discard(base, layerTree(base, name));
  // A power cut must not give a half-deleted layer its name back.
  if (unused.length > 0) await syncDirectory(layersDir(base));
}
