/**
 * Finds the releases on a node's disk: the immutable trees `<base>/releases/<buildHash>` (P2). A directory
 * gets that name only after it is verified and durable. Until then it is a partial, `<buildHash>.partial`.
 *
 * stage.ts and transfer.ts fetch releases, verify.ts checks them, install.ts installs them, and prune.ts removes them.
 * disk-space.ts protects the disk reserve, and cleanup.ts cleans up after crashes. The release of a service travels as
 * a list (list.ts): upload.ts and list-transfer.ts move it, assemble.ts builds it, and trash.ts deletes it.
 */
import { lstatSync } from 'node:fs';
import { lstat, readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { checkBuildHash, isBuildHash } from '../base/build-hash.ts';
import { orElse } from '../base/files.ts';
import { nodePaths } from '../base/paths.ts';
import { readOrder } from './hash.ts';

/** The path of a release, whether or not it exists. Throws ClusterError 'usage' for an invalid hash. */
export function releasePath(base: string, hash: string): string {
  return join(nodePaths(base).releases, checkBuildHash(hash));
}

/** The path at which a release is received before it is installed. */
export function partialPath(base: string, hash: string): string {
  return `${releasePath(base, hash)}.partial`;
}

/** Whether the path is a directory. A link to one does not count. */
export async function isDirectory(path: string): Promise<boolean> {
  return (await lstat(path).catch(() => null))?.isDirectory() ?? false;
}

/** Hashes of the releases on disk, in no order, whether or not they can be read. */
export async function releaseHashes(base: string): Promise<string[]> {
  const { releases } = nodePaths(base);
  const names = await readdir(releases, { withFileTypes: true }).catch(() => []);
  return names.filter((entry) => entry.isDirectory() && isBuildHash(entry.name)).map((entry) => entry.name);
}

/** Hashes of the releases on disk, the last installed first. */
export async function hashesByInstall(base: string): Promise<string[]> {
  // For a few small files, the trips to the thread pool would cost more than the calls.
  const found = (await releaseHashes(base)).map((hash) => {
    const changedMs = orElse(() => lstatSync(releasePath(base, hash)).ctimeMs, 0);
    return { hash, order: readOrder(base, hash), changedMs };
  });
  return found.sort((a, b) => b.order - a.order || b.changedMs - a.changedMs).map(({ hash }) => hash);
}
