/** Creates the base directory of a service. Root's programs use this file, so it uses only Node.js builtins. */
import { chmodSync, existsSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { createDisk, type Disk, readLinkHash, renameDurable, switchLink, writeTextAtomic } from '../base/files.ts';
import { nodePaths } from '../base/paths.ts';
import { checkServiceName } from '../base/service-names.ts';
import { ClusterError } from '../errors.ts';
import { committedHere, noteCommitted } from '../release/committed.ts';
import {
  emptyRelease,
  emptyReleaseRef,
  isCompleteServiceTree,
  metadataDir,
  serviceMarker,
  serviceOfBase,
  serviceStamp,
} from '../release/service-tree.ts';
import { serviceStampFile } from '../release/tree-hash.js';

export { emptyRelease, emptyReleaseRef };

const emptyStamp = serviceStamp(emptyReleaseRef, '1970-01-01T00:00:00.000Z');

/**
 * Creates a base directory that only receives releases. Its parent must exist. New directories are private, and existing
 * ones keep their modes. Throws errno errors, or ClusterError 'usage' or 'refused'.
 */
export function createServiceInbox(dir: string, disk: Disk = createDisk(), name = basename(dir)): void {
  const { dist, releases, data, run } = nodePaths(dir);
  const owner = serviceOfBase(dir);
  if (owner !== checkServiceName(name)) {
    if (owner !== null || readLinkHash(dist) !== null) {
      const detail = { seen: `a base directory of ${owner ?? 'claudecluster'}`, next: 'move that directory away' };
      throw new ClusterError('refused', `${dir} cannot hold the service ${name}`, detail);
    }
    disk.mkdir(dir);
    disk.fsyncDir(dirname(dir));
    // The marker comes first, so that no release is ever received here by the daemon's rules.
    writeTextAtomic(join(dir, serviceMarker), `${name}\n`, disk, 0o644);
  }
  for (const path of [releases, data, run]) if (!existsSync(path)) disk.mkdir(path);
}

/**
 * Creates a base directory whose committed release is the empty one. Another call completes an interrupted one, and
 * changes nothing in a complete base. Throws like `createServiceInbox`.
 */
export function createServiceBase(dir: string, disk: Disk = createDisk(), name = basename(dir)): void {
  const { dist, releases, log } = nodePaths(dir);
  createServiceInbox(dir, disk, name);
  if (!existsSync(log)) disk.mkdir(log);
  const empty = join(releases, emptyRelease);
  if (!isCompleteServiceTree(empty)) writeEmptyRelease(empty, disk);
  // If a base with a history has lost its link, the guard selects the release.
  if (readLinkHash(dist) !== null || committedHere(dir).some((hash) => hash !== emptyRelease)) return;
  disk.fsyncDir(releases);
  disk.fsyncDir(dir);
  noteCommitted(dir, emptyRelease, emptyStamp.builtAt, disk);
  switchLink(dist, `releases/${emptyRelease}`, disk);
}

function writeEmptyRelease(release: string, disk: Disk): void {
  for (const path of [release, join(release, metadataDir)]) {
    disk.mkdir(path);
    chmodSync(path, 0o755);
    disk.fsyncDir(dirname(path));
  }
  // The stamp is written outside the tree, where a temporary file left by a crash cannot change the hash.
  const stamp = join(dirname(release), '.empty-stamp');
  writeTextAtomic(stamp, `${JSON.stringify(emptyStamp)}\n`, disk, 0o444);
  renameDurable(stamp, join(release, serviceStampFile), disk);
}
