/** Starts a trial on disk, and undoes it if the rest of the activation fails. */
import { dirname, join } from 'node:path';
import {
  type Disk,
  errno,
  quietly,
  readLinkHash,
  removeDurable,
  renameDurable,
  switchLink,
  writeJsonAtomic,
} from '../../base/files.ts';
import { nodePaths } from '../../base/paths.ts';
import { ClusterError } from '../../errors.ts';
import type { Trial } from './trial-file.ts';

/** The limits of a trial. */
export interface TrialOptions {
  /** From the activation to the commit, ms. Default 120,000. */
  trialMs: number;
  /** From the activation to healthy, ms. Default 60,000. */
  healthTimeoutMs: number;
  /** Maximum number of starts. Default 3. */
  bootsMax: number;
}

/** A trial lasts at most one day. */
const longestMs = 86_400_000;

/** Fills in the defaults. Throws ClusterError 'usage' for limits that cannot work together. */
export function trialOptions(given: Partial<TrialOptions>): TrialOptions {
  const trialMs = given.trialMs ?? 120_000;
  const healthTimeoutMs = given.healthTimeoutMs ?? Math.min(60_000, trialMs);
  const bootsMax = given.bootsMax ?? 3;
  inRange('trial duration', trialMs, longestMs, 'ms');
  inRange('health timeout', healthTimeoutMs, longestMs, 'ms');
  inRange('number of starts', bootsMax, 100, 'starts');
  if (healthTimeoutMs > trialMs) {
    throw new ClusterError('usage', 'the trial is shorter than the health timeout', {
      seen: `trial ${trialMs} ms, health timeout ${healthTimeoutMs} ms`,
      wanted: 'a trial at least as long as the health timeout',
      next: 'increase --trial',
    });
  }
  return { trialMs, healthTimeoutMs, bootsMax };
}

function inRange(what: string, value: number, max: number, unit: string): void {
  if (Number.isSafeInteger(value) && value >= 1 && value <= max) return;
  throw new ClusterError('usage', `invalid ${what}: ${value} ${unit}`, { wanted: `a whole number from 1 to ${max}` });
}

/**
 * Writes dist.bak and then the trial. Both are durable before dist is switched (P3). On failure it removes both and
 * throws ClusterError 'disk'.
 */
export function armTrial(base: string, trial: Trial, disk: Disk): void {
  const paths = nodePaths(base);
  try {
    // Create the directories now, so that a rollback on a full disk can still move its evidence there.
    for (const dir of [paths.data, paths.run, paths.log]) disk.mkdir(dir);
    disk.fsyncDir(dirname(paths.data));
    switchLink(paths.distBak, join('releases', trial.knownGood), disk);
    writeJsonAtomic(paths.trial, trial, disk);
  } catch (cause) {
    quietly(() => removeDurable(paths.trial, disk));
    quietly(() => removeDurable(paths.distBak, disk));
    const next = 'free up disk space or make the disk writable; the node still runs its current release';
    throw new ClusterError('disk', 'cannot write the trial', { seen: errno(cause) || String(cause), next }, cause);
  }
}

/** Points dist at the release with a single rename (P2). Throws ClusterError 'disk'. */
export function switchTo(base: string, release: string, disk: Disk): void {
  const { dist, releases } = nodePaths(base);
  try {
    // If staging was killed right after its rename, the release directory exists but may not be durable yet.
    disk.fsyncDir(releases);
    switchLink(dist, join('releases', release), disk);
  } catch (cause) {
    throw new ClusterError('disk', 'cannot switch dist', { seen: errno(cause) || String(cause) }, cause);
  }
}

/**
 * Undoes a trial that never ran. It restores dist first, so a crash in between leaves a trial that never switched. If a
 * step fails, the guard completes it at the next start.
 */
export function disarm(base: string, trial: Trial, disk: Disk): void {
  const paths = nodePaths(base);
  try {
    if (readLinkHash(paths.dist) === trial.release) renameDurable(paths.distBak, paths.dist, disk);
    removeDurable(paths.trial, disk);
    removeDurable(paths.distBak, disk);
  } catch {
    // The trial is still armed, so its limits still apply.
  }
}
