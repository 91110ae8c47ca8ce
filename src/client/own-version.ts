/** The version of the running program. */
import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type { VersionInfo } from '../ports/release-info.ts';
import { readVersion } from '../release/version.ts';

/**
 * Reads version.json next to `bundle`; null when running from source. Throws ClusterError 'release-invalid' if it is
 * malformed.
 */
export async function ownVersion(bundle: string): Promise<VersionInfo | null> {
  const dir = dirname(bundle);
  return existsSync(join(dir, 'version.json')) ? readVersion(dir) : null;
}
