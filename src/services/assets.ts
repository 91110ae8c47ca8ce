/**
 * Where a host keeps the `assets` of all its services (design/traffic.md). Root writes them, the proxy's maps get their
 * prefixes, and one unprivileged server reads nothing else. Builtins only.
 *
 *     SERVICE/index.json            the releases whose files are served
 *     SERVICE/RELEASE/URL_PATH      only regular files
 */
import { join } from 'node:path';
import { isBuildHash } from '../base/build-hash.ts';
import { orElse, readOrEmpty } from '../base/files.ts';
import { checkServiceName } from '../base/service-names.ts';
import { matches, specPatterns } from '../release/service-spec.ts';

export interface KeptAssets {
  release: string;
  prefixes: string[];
  /** Wall clock. Since then, no host is known to need the release. */
  unusedSinceMs?: number;
}

/** `services` is the parent of the services' base directories, so that hard links reach their releases. */
export const assetsRoot = (services: string): string => join(services, '.assets');
export const assetsOf = (root: string, service: string): string => join(root, checkServiceName(service));
export const assetsIndex = (root: string, service: string): string => join(assetsOf(root, service), 'index.json');

/** The latest staged release first. Empty if the index is missing or damaged. */
export function readKeptAssets(root: string, service: string): KeptAssets[] {
  const isValid = ({ release, prefixes }: KeptAssets): boolean =>
    isBuildHash(release) && prefixes.every(matches(specPatterns.assetPrefix));
  return orElse(() => JSON.parse(readOrEmpty(assetsIndex(root, service)) ?? '[]').filter(isValid), []);
}

/** The proxy sets it to `SERVICE/RELEASE`, with the release that this client's other requests reach, or none. */
export const assetsHeader = 'x-forwarded-assets';
/** In the proxy's working directory. */
export const assetsSocket = 'assets.sock';
