/**
 * The files that record damage to a service's releases, and the hash that a failed trial still waits for
 * (design/releases.md). verify.ts writes the results, and the daemon reads them.
 */

import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { isBuildHash } from '../../../base/build-hash.ts';
import { nodePaths } from '../../../base/paths.ts';
import { shorten } from '../../../base/shorten.ts';
import { readFields } from '../../../base/strict-fields.ts';
import type { InstanceSummary } from '../../../ports/services.ts';
import { committedHere } from '../../../release/committed.ts';
import { emptyRelease } from '../../../services/base-directory.ts';
import type { ServiceRollback } from '../../../services/messages.ts';
import { readDamage } from '../../trial/release-integrity.ts';
import { readInstalled } from '../../trial/trial-view.ts';

/** The installed release, and the three that a host keeps for a rollback. */
const neededMax = 4;

/** Names a trial that was rolled back, until its release has been hashed. systemd runs the watcher while it exists. */
export const unverifiedFile = (base: string): string => join(base, 'trial.unverified.json');
/** Names the last failed trial whose release was damaged. It outlasts the repair. */
export const damagedTrialFile = (base: string): string => join(nodePaths(base).data, 'damaged-trial.json');

export const isOnDisk = (base: string, release: string): boolean => existsSync(join(nodePaths(base).releases, release));

/** Releases share files, so all of them are in doubt while one is marked as damaged. */
export const hasMarks = (base: string): boolean => readDamage(base).some((one) => isOnDisk(base, one.release));

/** The guard's record has the differences only at the end of the verification's message. */
const differencesIn = (why: string): string => why.replace(/^the tree does not match release \w+: /, '');

/** The installed release and the rollback targets. Never throws. */
export function neededReleases(base: string): string[] {
  const all = new Set([readInstalled(base), ...committedHere(base).filter((hash) => isOnDisk(base, hash))]);
  return [...all].filter((hash): hash is string => isBuildHash(hash) && hash !== emptyRelease).slice(0, neededMax);
}

/**
 * The damage that is worth a repair: that of the needed releases, and of one whose trial it has ended. The next
 * deployment of any other release repairs it. Never throws.
 */
export function summariseDamage(base: string): Pick<InstanceSummary, 'damaged' | 'damage'> {
  const marks = readDamage(base);
  if (marks.length === 0) return {};
  const { release: failed } = readFields(damagedTrialFile(base));
  const wanted = new Set([...neededReleases(base), ...(isBuildHash(failed) && isOnDisk(base, failed) ? [failed] : [])]);
  const found = [...wanted].flatMap((hash) => marks.filter(({ release }) => release === hash));
  if (found[0] === undefined) return {};
  return { damaged: found.map(({ release }) => release), damage: shorten(differencesIn(found[0].why), 200) };
}

/** What the hash after the rollback of this trial has shown so far. Never throws. */
export function readVerdict(base: string, trialId: string): Pick<ServiceRollback, 'verifying' | 'damage'> {
  // The watcher records the damage before it removes the first file, so they are read in this order.
  if (readFields(unverifiedFile(base)).trialId === trialId) return { verifying: true };
  const found = readFields(damagedTrialFile(base));
  return found.trialId === trialId ? { damage: differencesIn(String(found.why)) } : {};
}
