/**
 * A node looks at its known-good release: hashes the whole tree, says whether it is what its name says, and marks it or
 * takes the mark back. `node verify` is this, and so is the look that a node takes by itself every hour (P7).
 */

import { join } from 'node:path';
import { readBootId } from '../base/boot.ts';
import { isBuildHash } from '../base/build-hash.ts';
import { createDisk, type Disk, quietly, readLinkHash, readTextOrNull, writeJsonAtomic } from '../base/files.ts';
import { nodePaths } from '../base/paths.ts';
import { asClusterError, ClusterError } from '../errors.ts';
import type { Clock } from '../ports/clock.ts';
import { noteCommitted } from '../release/committed.ts';
import { completeReleases } from '../trial/complete.ts';
import { type Damage, markDamaged, readDamage, unmarkDamaged } from '../trial/damage-file.ts';
import { fieldsOf, isCount, parseTrial, type Trial } from '../trial/trial-file.ts';
import { readInstalled, readTrial } from '../trial/trial-view.ts';

export interface LookDeps {
  base: string;
  nodeId: string;
  clock: Clock;
  /** Hashes the whole tree of releases/<hash> on this disk. Throws ClusterError. */
  verifyRelease(base: string, hash: string): Promise<unknown>;
  disk?: Disk;
  bootId?: string;
}

export interface LookResult {
  ok: boolean;
  verb: 'verify';
  nodeId: string;
  /**
   * The known-good release: the running one, or the rollback target of a trial. null if dist is not a link to a
   * release.
   */
  release: string | null;
  whole: boolean;
  /** Every verified release that is damaged. */
  damaged: Damage[];
  /** When the verification began (CLOCK_MONOTONIC, ms). */
  atMs: number;
  /** Set if the known-good release is damaged. */
  error?: ClusterError;
}

/** `data/last-look.json`: the release that was last verified, with the boot and its monotonic time. */
export interface LastLook {
  release: string;
  bootId: string;
  atMs: number;
}

const lastLookFile = join('data', 'last-look.json');

/** Returns the last verification of the current known-good release in this boot, or null. Never throws. */
export function readLastLook(base: string, bootId: string = readBootId()): LastLook | null {
  try {
    const { release, bootId: boot, atMs } = fieldsOf(readTextOrNull(join(base, lastLookFile)) ?? '') ?? {};
    if (!isBuildHash(release) || boot !== bootId || !isCount(atMs) || release !== knownGoodOf(base)) return null;
    return { release, bootId, atMs };
  } catch {
    return null;
  }
}

/** Returns the rollback target during a trial, and the installed release otherwise. */
export function knownGoodOf(base: string): string | null {
  return openTrial(base)?.knownGood ?? readInstalled(base);
}

/** Includes a trial that is rolling back: until the switch, `dist` still points to the trial release (seed 7237401). */
function openTrial(base: string): Trial | null {
  const ending = readTextOrNull(nodePaths(base).trialEnding);
  return readTrial(base) ?? (ending === null ? null : parseTrial(ending));
}

/**
 * Verifies the known-good release and every release marked as damaged. Returns the result even if it cannot be recorded
 * on disk. Never throws because of a damaged release.
 */
export async function lookAtReleases(deps: LookDeps): Promise<LookResult> {
  const { base, nodeId, clock } = deps;
  const disk = deps.disk ?? createDisk();
  const atMs = clock.nowMs();
  const release = knownGoodOf(base);
  const marked = readDamage(base).map((one) => one.release);
  const damaged: Damage[] = [];
  for (const hash of new Set([release, ...marked])) {
    if (hash === null) continue;
    const why = await whyDamaged(deps, hash);
    if (why !== '') {
      const damage = { release: hash, why, at: clock.wallIso() };
      damaged.push(damage);
      quietly(() => markDamaged(base, damage, disk));
    } else quietly(() => unmarkDamaged(base, hash, disk));
  }
  const whole = release !== null && damaged.every((one) => one.release !== release);
  const last: LastLook | null = release === null ? null : { release, bootId: deps.bootId ?? readBootId(), atMs };
  quietly(() => {
    if (last === null) return;
    writeJsonAtomic(join(base, lastLookFile), { v: 1, ...last }, disk);
    // Add a release that an older build committed to the list.
    if (whole && openTrial(base) === null) noteCommitted(base, last.release, clock.wallIso(), disk);
  });
  const result: LookResult = { ok: whole, verb: 'verify', nodeId, release, whole, damaged, atMs };
  return whole ? result : { ...result, error: notWhole(result) };
}

function notWhole({ nodeId, release, damaged }: LookResult): ClusterError {
  if (release === null) {
    const next = 'restart the service to convert the plain dist/ directory into a release';
    return new ClusterError('not-found', 'dist is not a link to a release', { nodeId, next });
  }
  return new ClusterError('verify-failed', `the known-good release of ${nodeId} is damaged`, {
    nodeId,
    seen: damaged.find((one) => one.release === release)?.why ?? 'hash mismatch',
    wanted: release,
    next: `the leader stages it again; to do so manually, run: claudecluster node stage ${release} --from NODE`,
  });
}

/** Returns '' for a release that is intact, or that was removed and is no longer linked. */
async function whyDamaged(deps: LookDeps, hash: string): Promise<string> {
  const { dist, distBak } = nodePaths(deps.base);
  const needed = [readLinkHash(dist), readLinkHash(distBak)].includes(hash);
  try {
    await deps.verifyRelease(deps.base, hash);
    return '';
  } catch (thrown) {
    const { code, message, detail } = asClusterError(thrown);
    if (code === 'not-found' && !needed && !completeReleases(deps.base).includes(hash)) return '';
    return detail.seen === undefined ? message : `${message}: ${detail.seen}`;
  }
}
