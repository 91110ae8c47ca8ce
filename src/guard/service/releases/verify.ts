/** Verifies the releases of a service, and marks the damaged ones (P7, design/releases.md). */
import { existsSync } from 'node:fs';
import { isBuildHash } from '../../../base/build-hash.ts';
import { quietly, removeDurable, writeJsonAtomic } from '../../../base/files.ts';
import { readFields } from '../../../base/strict-fields.ts';
import { asClusterError } from '../../../errors.ts';
import { committedHere } from '../../../release/committed.ts';
import { emptyRelease } from '../../../services/base-directory.ts';
import { completeReleases, markDamaged, unmarkDamaged } from '../../trial/release-integrity.ts';
import type { Trial } from '../../trial/trial-file.ts';
import { openTrial, readInstalled } from '../../trial/trial-view.ts';
import type { ServiceGuardDeps, ServiceReleases } from '../ports.ts';
import { hasRecentCrash, readWatched, writeCrashFacts } from '../verdict/crash-facts.ts';
import { damagedTrialFile, hasMarks, isOnDisk, neededReleases, summariseDamage, unverifiedFile } from './damage.ts';

type HashDeps = Pick<ServiceGuardDeps, 'base' | 'clock' | 'disk'> & { releases: Pick<ServiceReleases, 'hash'> };

/** Whether an error of a verification says that the files differ. */
export const isMismatch = (thrown: unknown): boolean =>
  ['verify-failed', 'release-invalid'].includes(asClusterError(thrown).code);

/** Whether `verifyForUse` only compares, which is quick enough for a rollback to wait for it. */
export const verifiesQuickly = ({ base, readOnlyReleases }: ServiceGuardDeps): boolean =>
  readOnlyReleases === true && !hasMarks(base);

/**
 * Verifies a release before a switch, a commit or a rollback. `lstat` cannot see all damage, and releases share files,
 * so it hashes while any release is marked. Throws ClusterError.
 */
export async function verifyForUse(deps: ServiceGuardDeps, release: string): Promise<void> {
  if (release === emptyRelease) return;
  const { base, disk, releases } = deps;
  try {
    const isSuspect = hasMarks(base);
    if (isSuspect && deps.readOnlyReleases) await releases.hash(release);
    await releases.verify(release);
    if (isSuspect) quietly(() => unmarkDamaged(base, release, disk));
  } catch (thrown) {
    if (isMismatch(thrown)) mark(deps, release, asClusterError(thrown).message);
    throw thrown;
  }
}

/** Verifies the rollback target, and its substitutes if it is damaged. Never rejects. */
export async function verifyRollbackTargets(deps: ServiceGuardDeps, trial: Trial): Promise<void> {
  if (trial.knownGood === emptyRelease) return;
  const { base } = deps;
  const usable = completeReleases(base).filter((hash) => hash !== emptyRelease && hash !== trial.release);
  for (const release of new Set([trial.knownGood, ...committedHere(base)].filter((hash) => usable.includes(hash)))) {
    if (!(await verifyForUse(deps, release).then(() => false, isMismatch))) return;
  }
}

/**
 * Hashes the installed release and the rollback targets, and returns a line for each damaged one. The commit or the
 * rollback judges a release on trial. Never rejects.
 */
export async function hashNeededReleases(deps: HashDeps): Promise<string[]> {
  const found: string[] = [];
  // The repair of a shared file may have mended a failed release that is still reported.
  const { damaged = [] } = summariseDamage(deps.base);
  for (const release of new Set([...neededReleases(deps.base), ...damaged])) {
    const trial = openTrial(deps.base);
    if (release === trial?.release && release !== trial.knownGood) continue;
    const why = await findDamage(deps, release);
    if (why !== '') found.push(`release ${release.slice(0, 12)} is damaged: ${why}`);
  }
  return found;
}

/** Whether a failed trial waits for `hashFailedRelease`. */
export const hasUnverifiedTrial = (base: string): boolean => existsSync(unverifiedFile(base));

/** Hashes the release that was rolled back, so that the leader may blame it or not. Throws errno errors. */
export async function hashFailedRelease(deps: HashDeps): Promise<string[]> {
  const { base, disk } = deps;
  const { trialId, release } = readFields(unverifiedFile(base));
  const why = await hashTrial(deps, { trialId, release });
  // Another trial may have failed meanwhile.
  if (readFields(unverifiedFile(base)).trialId === trialId) removeDurable(unverifiedFile(base), disk);
  // The rollback target may share the damaged file.
  return why === '' ? [] : [`the release that failed is damaged: ${why}`, ...(await hashNeededReleases(deps))];
}

/** An import repairs shared files, which would hide the cause of a failure from `hashFailedRelease` and `watch`. Never rejects. */
export async function hashBeforeImport(deps: ServiceGuardDeps): Promise<void> {
  if (!deps.readOnlyReleases) return;
  const trial = openTrial(deps.base);
  const about = trial === null ? readFields(unverifiedFile(deps.base)) : { trialId: trial.id, release: trial.release };
  await hashTrial(deps, about).catch(() => '');
  const watched = trial === null ? readWatched(deps.base) : null;
  if (watched === null || !(hasMarks(deps.base) || hasRecentCrash(deps))) return;
  if ((await findDamage(deps, watched)) !== '') writeCrashFacts(deps, watched, { wasRepaired: true });
}

/** Records and returns the damage of a trial's release, or returns ''. Throws errno errors. */
async function hashTrial(deps: HashDeps, { trialId, release }: Record<string, unknown>): Promise<string> {
  const why = isBuildHash(release) && release !== emptyRelease ? await findDamage(deps, release) : '';
  if (why !== '') writeJsonAtomic(damagedTrialFile(deps.base), { v: 1, trialId, release, why }, deps.disk);
  return why;
}

/** Hashes a release and updates its mark. Returns '' unless it is damaged. */
async function findDamage(deps: HashDeps, release: string): Promise<string> {
  const { base, disk } = deps;
  try {
    await deps.releases.hash(release);
    quietly(() => unmarkDamaged(base, release, disk));
    return '';
  } catch (thrown) {
    // It was pruned meanwhile.
    if (!isOnDisk(base, release) && readInstalled(base) !== release) return '';
    const { code, message, detail } = asClusterError(thrown);
    const why = code === 'disk' ? (detail.seen ?? message) : message;
    mark(deps, release, why);
    return why;
  }
}

function mark({ base, clock, disk }: HashDeps, release: string, why: string): void {
  quietly(() => markDamaged(base, { release, why, at: clock.wallIso() }, disk));
}
