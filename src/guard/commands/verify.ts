/**
 * `node verify`, which a node also runs every hour (P7). It hashes the known-good release, sets or clears its damage
 * mark, and reports which releases are damaged.
 */
import { join } from 'node:path';
import { readBootId } from '../../base/boot.ts';
import { isBuildHash } from '../../base/build-hash.ts';
import {
  createDisk,
  type Disk,
  orElse,
  quietly,
  readLinkHash,
  readTextOrNull,
  writeJsonAtomic,
} from '../../base/files.ts';
import { nodePaths } from '../../base/paths.ts';
import { isCount, readFields } from '../../base/strict-fields.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import type { DamageView } from '../../ports/agent.ts';
import type { Clock } from '../../ports/clock.ts';
import { noteCommitted } from '../../release/committed.ts';
import { completeReleases, type Damage, markDamaged, readDamage, unmarkDamaged } from '../trial/release-integrity.ts';
import { openTrial, readInstalled } from '../trial/trial-view.ts';

export interface VerificationDeps {
  base: string;
  nodeId: string;
  clock: Clock;
  /** Hashes the whole tree of releases/<hash> on this disk. Throws ClusterError. */
  verifyRelease(base: string, hash: string): Promise<unknown>;
  disk?: Disk;
  bootId?: string;
}

export interface VerificationResult {
  ok: boolean;
  verb: 'verify';
  nodeId: string;
  /**
   * The known-good release: the running one, or the rollback target of a trial. null if dist is not a link to a
   * release.
   */
  release: string | null;
  /** The known-good release is intact. The name is released. */
  whole: boolean;
  /** Every verified release that is damaged. */
  damaged: Damage[];
  /** When the verification began (CLOCK_MONOTONIC, ms). */
  atMs: number;
  /** Set if the known-good release is damaged. */
  error?: ClusterError;
}

/** `data/last-look.json`: the release that was last verified, with the boot and its monotonic time. */
export interface LastVerification {
  release: string;
  bootId: string;
  atMs: number;
}

const lastVerificationFile = join('data', 'last-look.json');

/** Returns the last verification of the current known-good release in this boot, or null. Never throws. */
export function readLastVerification(base: string, bootId: string = readBootId()): LastVerification | null {
  const { release, bootId: boot, atMs } = readFields(join(base, lastVerificationFile));
  if (!isBuildHash(release) || boot !== bootId || !isCount(atMs)) return null;
  return release === orElse(() => knownGoodOf(base), null) ? { release, bootId, atMs } : null;
}

/** Returns the rollback target during a trial, and the installed release otherwise. Throws errno errors. */
export function knownGoodOf(base: string): string | null {
  return openTrial(base, readTextOrNull)?.knownGood ?? readInstalled(base);
}

/**
 * Verifies the known-good release and every release marked as damaged. Returns the result even if it cannot be recorded
 * on disk. Never throws because of a damaged release.
 */
export async function verifyNodeReleases(deps: VerificationDeps): Promise<VerificationResult> {
  const { base, nodeId, clock } = deps;
  const disk = deps.disk ?? createDisk();
  const atMs = clock.nowMs();
  const release = knownGoodOf(base);
  const marked = readDamage(base).map((one) => one.release);
  const damaged: Damage[] = [];
  for (const hash of new Set([release, ...marked])) {
    if (hash === null) continue;
    const why = await findDamage(deps, hash);
    if (why !== '') {
      const damage = { release: hash, why, at: clock.wallIso() };
      damaged.push(damage);
      quietly(() => markDamaged(base, damage, disk));
    } else quietly(() => unmarkDamaged(base, hash, disk));
  }
  const isIntact = release !== null && damaged.every((one) => one.release !== release);
  const last: LastVerification | null =
    release === null ? null : { release, bootId: deps.bootId ?? readBootId(), atMs };
  quietly(() => {
    if (last === null) return;
    writeJsonAtomic(join(base, lastVerificationFile), { v: 1, ...last }, disk);
    // The list lacks the release if the disk was full at its commit.
    if (isIntact && openTrial(base, readTextOrNull) === null) noteCommitted(base, last.release, clock.wallIso(), disk);
  });
  const result: VerificationResult = { ok: isIntact, verb: 'verify', nodeId, release, whole: isIntact, damaged, atMs };
  return isIntact ? result : { ...result, error: verificationError(result) };
}

function verificationError({ nodeId, release, damaged }: VerificationResult): ClusterError {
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
async function findDamage(deps: VerificationDeps, hash: string): Promise<string> {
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

/** Damage that was detected but may not be recorded on disk, because the disk may be full. */
export interface UnrecordedDamage {
  damaged: Damage[];
  /** When it was detected (CLOCK_MONOTONIC, ms). A later verification on disk takes precedence. */
  atMs: number;
}

/** Lists all known damaged releases. `inUse` marks the installed release and the rollback target. Never throws. */
export function damageOf(base: string, unrecorded: UnrecordedDamage | null): DamageView[] {
  const all = new Map(stillUnrecorded(base, unrecorded).map((one) => [one.release, one]));
  for (const one of readDamage(base)) all.set(one.release, one);
  // Fast path: the list is almost always empty, and this runs four times a second.
  if (all.size === 0) return [];
  const { dist, distBak } = nodePaths(base);
  const used = [readLinkHash(dist), readLinkHash(distBak)];
  return [...all.values()].map(({ release, why }) => ({ release, why, inUse: used.includes(release) }));
}

function stillUnrecorded(base: string, unrecorded: UnrecordedDamage | null): Damage[] {
  if (unrecorded === null || unrecorded.damaged.length === 0) return [];
  const last = readLastVerification(base);
  return last !== null && last.atMs >= unrecorded.atMs ? [] : unrecorded.damaged;
}

/**
 * Returns why a damaged release makes this node unhealthy, or ''. Only the running release and the target of `dist`
 * count: damage to the known-good release is no reason to end the trial of another release.
 */
export function whyDamaged(base: string, running: string, unrecorded: UnrecordedDamage | null): string {
  const damage = damageOf(base, unrecorded);
  if (damage.length === 0) return '';
  const installed = readLinkHash(nodePaths(base).dist);
  const found = damage.find((one) => one.release === running || one.release === installed);
  if (found === undefined) return '';
  const { release, why } = found;
  return `releases/${release.slice(0, 12)} is damaged (${why}): the leader stages it again from another node; to do so manually, run: claudecluster node stage ${release} --from NODE`;
}
