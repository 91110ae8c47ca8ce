/** Chooses the release that `rollback --local` returns to, from the files of one host. It changes nothing. */
import { createHash } from 'node:crypto';
import { isHashPrefix } from '../../base/build-hash.ts';
import { orElse } from '../../base/files.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import { isStopped, readRevisions, specOf } from '../../guard/service/files.ts';
import { readLocalRollback } from '../../guard/service/releases/local-rollback-mark.ts';
import { isBarred, whyBarred } from '../../guard/service/start/floor.ts';
import { completeReleases } from '../../guard/trial/release-integrity.ts';
import { openTrial, readInstalled } from '../../guard/trial/trial-view.ts';
import type { ReleaseRef, VersionInfo } from '../../ports/release-info.ts';
import { committedHere } from '../../release/committed.ts';
import { readServiceVersion } from '../../release/service-tree.ts';
import { releasePath } from '../../release/store.ts';
import { verifyRelease } from '../../release/verify.ts';
import { releaseRef } from '../../release/version.ts';
import { emptyRelease } from '../../services/base-directory.ts';

export interface LocalPlan {
  service: string;
  from: ReleaseRef;
  target: ReleaseRef;
  /** The buildHash of the committed release. A target that fails returns to it. */
  knownGood: string;
  /** The deployment whose open trial is rolled back first, or null. */
  endsTrial: string | null;
  planHash: string;
  notes: string[];
}

const nameOf = ({ version, buildHash }: ReleaseRef): string => `${version} (${buildHash.slice(0, 12)})`;

/** A damaged release has no readable stamp, and must still be replaceable. */
function describe(base: string, buildHash: string): Pick<VersionInfo, keyof ReleaseRef | 'builtAt'> {
  const unknown = { version: 'unknown', gitCommit: '', builtAt: '' };
  return { ...orElse(() => readServiceVersion(releasePath(base, buildHash)), unknown), buildHash };
}

/**
 * Only a release that was committed on this host qualifies: any other may never have passed a trial, or its migration.
 * Throws ClusterError 'refused'.
 * @param given a version or the start of a buildHash. Default: the previous release
 */
export async function planLocalRollback(base: string, service: string, given?: string): Promise<LocalPlan> {
  const trial = openTrial(base);
  const installed = readInstalled(base) ?? emptyRelease;
  const knownGood = trial?.knownGood ?? installed;
  // An interrupted local rollback is repeated. The trial of a deployment is undone.
  const undoes = trial !== null && readLocalRollback(base, trial.release) !== trial.updateId;
  const from = describe(base, undoes ? installed : knownGood);
  const complete = completeReleases(base);
  const candidates = [...new Set([...(undoes ? [knownGood] : []), ...committedHere(base)])]
    .filter((hash) => hash !== emptyRelease && complete.includes(hash) && (undoes || hash !== knownGood))
    .map((hash) => describe(base, hash));
  const refuse = (message: string, seen?: string, among = candidates): ClusterError => {
    const others = among.filter((one) => !isBarred(base, one.buildHash));
    return new ClusterError('refused', message, {
      ...(seen && { seen }),
      next:
        others.length === 0
          ? 'this host has no other release that it can start; deploy one when the cluster has a quorum'
          : `name one of ${others.map(nameOf).join(', ')}: claudecluster rollback ${service} VERSION --local`,
    });
  };
  if (knownGood === emptyRelease) throw refuse(`${service} has no committed release on this host`, undefined, []);

  // A later release was committed here and then replaced, so it was reverted or rolled back.
  const isEarlier = (one: typeof from): boolean =>
    one.buildHash === knownGood || from.builtAt === '' || Date.parse(one.builtAt) <= Date.parse(from.builtAt);
  const isGiven = ({ version, buildHash }: ReleaseRef): boolean =>
    version === given || (given !== undefined && isHashPrefix(given) && buildHash.startsWith(given));
  const [target, another] = candidates.filter(given === undefined ? isEarlier : isGiven);
  if (target === undefined) {
    if (given === undefined) throw refuse(`${service} has no earlier release on this host than ${from.version}`);
    throw refuse(
      isGiven(from) ? `${service} already runs ${from.version} here` : `this host has no ${service} ${given}`,
    );
  }
  if (given !== undefined && another !== undefined) throw refuse(`${given} matches several releases of ${service}`);
  const barred = whyBarred(base, target.buildHash);
  if (barred !== '') throw refuse(`${service} cannot return to ${target.version} after a one-way upgrade`, barred);
  if (target.buildHash !== knownGood && isStopped(base, knownGood, readRevisions(base).committed)) {
    throw new ClusterError('refused', `${service} is stopped, and a rollback on this host would start it`, {
      next: `when the cluster has a quorum: claudecluster rollback ${service}`,
    });
  }
  // Nothing runs as good that was not verified (P7).
  await verifyRelease(base, target.buildHash).catch((thrown: unknown) => {
    const others = candidates.filter((one) => one !== target);
    throw refuse(`${service} ${target.version} is damaged on this host`, asClusterError(thrown).message, others);
  });

  const endsTrial = trial?.updateId ?? null;
  const hashed = JSON.stringify([service, from.buildHash, target.buildHash, endsTrial]);
  const hasMigrated = from.buildHash !== target.buildHash && specOf(base, from.buildHash)?.releaseCommand !== undefined;
  return {
    service,
    from: releaseRef(from),
    target: releaseRef(target),
    knownGood,
    endsTrial,
    planHash: createHash('sha256').update(hashed).digest('hex'),
    notes: [
      ...(endsTrial === null ? [] : [`this ends the open trial of ${endsTrial}`]),
      ...(hasMigrated ? [`a rollback does not undo the releaseCommand of ${from.version}`] : []),
      `${service} restarts here without a drain`,
      ...(specOf(base, from.buildHash)?.quorum
        ? [`${service} loses its quorum unless most members are up elsewhere`]
        : []),
    ],
  };
}
