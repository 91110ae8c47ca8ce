/**
 * Determines which releases on disk are complete (they have the files needed to start) and intact (they match their
 * hash). `data/damaged.json` records failed verifications, by the guard or by the node, until a later verification
 * passes. A node whose known-good release is listed there is unhealthy and does not lead (P7). The guard imports this
 * file, so it uses only Node.js builtins.
 */
import { readdirSync, readFileSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { isBuildHash } from '../../base/build-hash.ts';
import { createDisk, type Disk, quietly, removeDurable, writeJsonAtomic } from '../../base/files.ts';
import { nodePaths } from '../../base/paths.ts';
import { fieldsOf, readFields } from '../../base/strict-fields.ts';
import { readLayerSources } from '../../release/layers.ts';
import { checkServiceTree, isCompleteServiceTree, serviceOfBase } from '../../release/service-tree.ts';
import { hashServiceTreeSync, hashTreeSync } from '../../release/tree-hash.js';

/** Lists the releases that have all files needed to start, newest first. It does not verify their content. */
export function completeReleases(base: string): string[] {
  const dir = nodePaths(base).releases;
  const found: { hash: string; ctimeMs: number }[] = [];
  quietly(() => {
    const isComplete = serviceOfBase(base) === null ? hasDaemonFiles : isCompleteServiceTree;
    for (const hash of readdirSync(dir)) {
      if (isBuildHash(hash) && isComplete(join(dir, hash)))
        found.push({ hash, ctimeMs: statSync(join(dir, hash)).ctimeMs });
    }
  });
  found.sort((a, b) => b.ctimeMs - a.ctimeMs || (a.hash < b.hash ? -1 : 1));
  return found.map((one) => one.hash);
}

function hasDaemonFiles(dir: string): boolean {
  return ['index.js', 'guard.js', 'version.json'].every((name) => {
    try {
      return statSync(join(dir, name)).isFile();
    } catch {
      return false;
    }
  });
}

/**
 * Hashes the release (P7). Returns '' if it is intact, otherwise a description of the damage or read error. Never
 * throws.
 */
export function findReleaseDamage(base: string, hash: string): string {
  const dir = join(nodePaths(base).releases, hash);
  try {
    const service = serviceOfBase(base);
    const tree = service === null ? hashTreeSync(dir) : hashServiceTreeSync(dir, readLayerSources(base, hash));
    const seen = tree.hash;
    if (seen !== hash) return `the tree on the disk has the hash ${seen.slice(0, 12)}`;
    if (service !== null) {
      checkServiceTree(service, dir, tree);
      return '';
    }
    // The hash does not cover version.json.
    const stamp = fieldsOf(readFileSync(join(dir, 'version.json'), 'utf8'));
    return stamp?.buildHash === hash ? '' : 'its version.json has a different or missing buildHash';
  } catch (error) {
    return `it cannot be read: ${(error as Error).message}`;
  }
}

/** Relative to the base. */
const damageFile = join('data', 'damaged.json');

export interface Damage {
  /** buildHash. */
  release: string;
  /** Description of the damage. */
  why: string;
  /** Wall-clock time, for display only. */
  at: string;
}

/** Returns the releases marked as damaged, oldest first, or [] if the file is unreadable. Never throws. */
export function readDamage(base: string): Damage[] {
  const { releases } = readFields(join(base, damageFile));
  if (!Array.isArray(releases)) return [];
  return releases.flatMap((one: Partial<Damage> | null) =>
    isBuildHash(one?.release) ? [{ release: one.release, why: String(one.why ?? ''), at: String(one.at ?? '') }] : [],
  );
}

/** Marks a release as damaged, replacing an earlier mark. Durable when it returns. Throws errno errors. */
export function markDamaged(base: string, damage: Damage, disk: Disk = createDisk()): void {
  const others = readDamage(base).filter((one) => one.release !== damage.release);
  writeDamage(base, [...others, damage], disk);
}

/** Removes the mark of a release. Throws errno errors. */
export function unmarkDamaged(base: string, release: string, disk: Disk = createDisk()): void {
  const before = readDamage(base);
  const after = before.filter((one) => one.release !== release);
  if (after.length === before.length) return;
  if (after.length === 0) removeDurable(join(base, damageFile), disk);
  else writeDamage(base, after, disk);
}

function writeDamage(base: string, releases: Damage[], disk: Disk): void {
  const path = join(base, damageFile);
  disk.mkdir(dirname(path));
  writeJsonAtomic(path, { v: 1, releases }, disk);
}
