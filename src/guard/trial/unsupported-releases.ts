/** Keeps a node from returning to a release of claudecluster that precedes the previous one. Builtins only. */
import { join } from 'node:path';
import { nodePaths } from '../../base/paths.ts';
import { downgradeThroughError, isUnsupportedVersion } from '../../base/previous-release.ts';
import { readFields } from '../../base/strict-fields.ts';
import { committedHere } from '../../release/committed.ts';
import { serviceOfBase } from '../../release/service-tree.ts';
import { completeReleases } from './release-integrity.ts';

const versionIn = (dir: string): string => String(readFields(join(dir, 'version.json')).version ?? '');

/** Throws ClusterError 'refused' if `dir` has such a release. The versions of a service are its own. */
export function requireSupportedRelease(base: string, dir: string): void {
  if (serviceOfBase(base) !== null) return;
  const version = versionIn(dir);
  if (isUnsupportedVersion(version)) throw downgradeThroughError(version);
}

/**
 * Lists the complete releases that are too old to start. So that the node always has something to run (P2), it lists
 * none until the node has committed a supported release, and none if no supported release is complete. Never throws.
 */
export function unsupportedReleases(base: string): string[] {
  if (serviceOfBase(base) !== null) return [];
  const complete = completeReleases(base);
  const unsupported = complete.filter((hash) => isUnsupportedVersion(versionIn(join(nodePaths(base).releases, hash))));
  if (unsupported.length === complete.length) return [];
  const [latest] = committedHere(base);
  return latest === undefined || unsupported.includes(latest) ? [] : unsupported;
}
