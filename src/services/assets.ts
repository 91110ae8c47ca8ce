/**
 * Where a host keeps the `assets` of all its services (design/traffic.md). Root writes them, the proxy's maps get their
 * prefixes, and one unprivileged server reads nothing else. Builtins only.
 *
 *     SERVICE/index.json            the releases whose files are served
 *     SERVICE/RELEASE/URL_PATH      only regular files
 */

import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { isBuildHash } from '../base/build-hash.ts';
import { namesIn, orElse, readOrEmpty } from '../base/files.ts';
import { nodePaths } from '../base/paths.ts';
import { checkServiceName, isServiceName } from '../base/service-names.ts';
import { sumBy } from '../base/sum.ts';
import { matches, specPatterns } from '../release/service-spec.ts';

export interface KeptAssets {
  release: string;
  prefixes: string[];
  /** No other release has been staged since. */
  isLatest?: true;
  /**
   * No host had needed it for `forMs` when the wall clock showed `atMs`. It takes `bytes` of the disk in addition to the
   * files of the release `beyond`.
   */
  unused?: { forMs: number; atMs: number; bytes: number; beyond?: string };
}

/** `services` is the parent of the services' base directories, so that hard links reach their releases. */
export const assetsRoot = (services: string): string => join(services, '.assets');
/** The same, from the base directory of a service. */
export const assetsBeside = (base: string): string => assetsRoot(dirname(base));
export const assetsOf = (root: string, service: string): string => join(root, checkServiceName(service));
export const assetsIndex = (root: string, service: string): string => join(assetsOf(root, service), 'index.json');

export const keepsAssets = (root: string): boolean => namesIn(root).some(isServiceName);
export const arePrefixes = (value: unknown): value is string[] =>
  Array.isArray(value) && value.every(matches(specPatterns.assetPrefix));

/** The latest staged release first. Empty if the index is missing or damaged. */
export function readKeptAssets(root: string, service: string): KeptAssets[] {
  const isValid = ({ release, prefixes, unused }: KeptAssets): boolean =>
    isBuildHash(release) &&
    arePrefixes(prefixes) &&
    (unused === undefined || [unused.forMs, unused.atMs, unused.bytes].every(Number.isFinite));
  return orElse(() => JSON.parse(readOrEmpty(assetsIndex(root, service)) ?? '[]').filter(isValid), []);
}

export const unusedAssetBytes = (root: string, service: string): number =>
  sumBy(readKeptAssets(root, service), ({ unused }) => unused?.bytes ?? 0);

/** The disk space that the host can free for a new release. A release that is still on the disk holds its files too. */
export function reclaimableBytes(services: string): number {
  const root = assetsRoot(services);
  let bytes = 0;
  for (const service of namesIn(root).filter(isServiceName)) {
    for (const { release, unused } of readKeptAssets(root, service))
      if (unused && !existsSync(join(nodePaths(join(services, service)).releases, release))) bytes += unused.bytes;
  }
  return bytes;
}

/** The proxy sets it to `SERVICE/RELEASE`, with the release that this client's other requests reach, or none. */
export const assetsHeader = 'x-forwarded-assets';
/** In the proxy's working directory. */
export const assetsSocket = 'assets.sock';
