/**
 * Converts a plain `dist/` directory into the first release: `releases/<hash>` and a link to it.
 * A link cannot be renamed over a directory, so `dist` is briefly missing. By then the release is complete and the
 * intent is on disk, so either this function or the guard can finish after a crash (P2).
 */

import { existsSync, lstatSync } from 'node:fs';
import { join } from 'node:path';
import {
  createDisk,
  type Disk,
  errno,
  quietly,
  removeDurable,
  renameDurable,
  switchLink,
  writeJsonAtomic,
} from '../base/files.ts';
import { nodePaths } from '../base/paths.ts';
import { ClusterError } from '../errors.ts';
import { isLink } from '../guard/trial/guard.ts';
import { completeReleases } from '../guard/trial/release-integrity.ts';
import { convertFile, convertingDir, readHashField } from '../guard/trial/trial-file.ts';
import { noteCommitted } from '../release/committed.ts';
import { removeTree } from '../release/tree.ts';

export interface ConvertDeps {
  base: string;
  /** Imports a directory into releases/ as a verified release (src/release/stage.ts). */
  importDirectory(base: string, dir: string): Promise<{ version: { buildHash: string } }>;
  /** Wall-clock time, for display. Default ''. */
  atIso?: string;
  disk?: Disk;
}

/**
 * Converts `dist/` if necessary, or finishes an interrupted conversion. Returns the hash that `dist` now points to, or
 * null if there was nothing to do. Throws ClusterError 'release-invalid' or 'verify-failed' if dist/ is not a valid
 * release, and 'disk' if a write fails. After an error `dist/` is unchanged and still runs.
 */
export async function convertDist(deps: ConvertDeps): Promise<string | null> {
  const { base } = deps;
  const { dist } = nodePaths(base);
  const disk = deps.disk ?? createDisk();
  try {
    const state = stateOf(dist);
    if (state === 'directory') return await convert(deps, disk);
    const resumed = state === 'missing' ? resume(base, disk) : null;
    if (isLink(dist)) await cleanUp(base, disk);
    return resumed;
  } catch (cause) {
    if (cause instanceof ClusterError) throw cause;
    const next = 'free up disk space or make the disk writable, then restart the supervisor';
    throw new ClusterError('disk', 'cannot convert dist/', { seen: errno(cause) || String(cause), next }, cause);
  }
}

function stateOf(path: string): 'directory' | 'missing' | 'other' {
  try {
    return lstatSync(path).isDirectory() ? 'directory' : 'other';
  } catch {
    return 'missing';
  }
}

async function convert({ base, importDirectory, atIso = '' }: ConvertDeps, disk: Disk): Promise<string> {
  const { dist } = nodePaths(base);
  const aside = join(base, convertingDir);
  await removeTree(aside);
  const { version } = await importDirectory(base, dist);
  const hash = version.buildHash;
  writeJsonAtomic(join(base, convertFile), { hash }, disk);
  renameDurable(dist, aside, disk);
  try {
    switchLink(dist, join('releases', hash), disk);
    quietly(() => noteCommitted(base, hash, atIso, disk));
  } catch (error) {
    renameDurable(aside, dist, disk);
    throw error;
  }
  await cleanUp(base, disk);
  return hash;
}

/** Handles a crash while dist was missing: links the release named in the intent, or else restores the directory. */
function resume(base: string, disk: Disk): string | null {
  const { dist } = nodePaths(base);
  const hash = readHashField(join(base, convertFile), 'hash');
  if (hash !== null && completeReleases(base).includes(hash)) {
    switchLink(dist, join('releases', hash), disk);
    return hash;
  }
  if (existsSync(join(base, convertingDir))) renameDurable(join(base, convertingDir), dist, disk);
  return null;
}

async function cleanUp(base: string, disk: Disk): Promise<void> {
  removeDurable(join(base, convertFile), disk);
  await removeTree(join(base, convertingDir));
}
