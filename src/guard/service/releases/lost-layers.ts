/** Notices that a release has lost a layer, or the links that name it (design/releases.md). */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { isBuildHash } from '../../../base/build-hash.ts';
import { namesIn, quietly } from '../../../base/files.ts';
import { chooseLayerPaths } from '../../../release/choose-layers.ts';
import { readList } from '../../../release/hash.ts';
import { createTreeFinder, layerSource, layersDir, readKeptLayers, readLayers } from '../../../release/layers.ts';
import { markDamaged } from '../../trial/release-integrity.ts';
import { readInstalled } from '../../trial/trial-view.ts';
import { specOf } from '../files.ts';
import type { ServiceGuardDeps } from '../ports.ts';

/** Returns the path of a layer whose files the release lacks. It reads only top directories. Throws errno errors. */
export function findLostLayer(base: string, release: string): string | undefined {
  if (!isBuildHash(release)) return undefined;
  const treeWith = createTreeFinder(base, release);
  return possibleLayers(base, release).find((path) => namesIn(join(treeWith(`${path}/`), path)).length === 0);
}

function possibleLayers(base: string, release: string): string[] {
  const kept = readKeptLayers(base, release).map(({ path }) => path);
  if (kept.length > 0 || !existsSync(layersDir(base))) return kept;
  // A release that has lost its links looks flat.
  const list = readList(base, release);
  const spec = specOf(base, release);
  return list === null || spec === null ? [] : chooseLayerPaths(list, spec);
}

/** The launcher will refuse such a release, so its repair must not wait for the hourly hash. Never throws. */
export function markLostLayer(
  { base, clock, disk }: Pick<ServiceGuardDeps, 'base' | 'clock' | 'disk'>,
  release: string,
): void {
  quietly(() => {
    const path = findLostLayer(base, release);
    if (path !== undefined) markDamaged(base, { release, why: `${path} is missing`, at: clock.wallIso() }, disk);
  });
}

/** Whether a directory that the installed release mounts has been deleted. Throws errno errors. */
export function hasDeletedLayer(base: string): boolean {
  const release = readInstalled(base);
  return release !== null && readLayers(base, release).some((layer) => !existsSync(layerSource(base, layer)));
}
