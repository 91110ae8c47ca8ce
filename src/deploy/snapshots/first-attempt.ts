/**
 * A job that failed may have damaged the data, and the snapshot before its next attempt has that damage. So the
 * definition remembers the first attempt, whichever release repeats the job. Pure.
 */
import type { Deployment, FirstAttempt } from '../../ports/deployment.ts';
import { dayMs, keepAllMs } from '../../services/snapshots/retention.ts';
import type { Definition } from '../model/definition.ts';
import { jobRules, migration, recordedJobs } from '../model/jobs.ts';
import type { DeploymentRecord } from '../model/record.ts';
import { nameSome } from '../model/task-rules.ts';

/** Stands for the repository of local copies. The address of a real one begins with `s3:` or `/`. */
const localRepository = 'local';

export const isLocalAttempt = ({ repository }: FirstAttempt): boolean => repository === localRepository;

export const snapshotNoun = ({ localCopies }: Pick<Deployment, 'localCopies'>): string =>
  localCopies ? 'local copy' : 'snapshot';

/** The ids of the local copies that this host must keep. */
export const pinnedCopies = (attempts: FirstAttempt[], nodeId: string): string[] =>
  attempts
    .filter(isLocalAttempt)
    .flatMap(({ snapshots }) => snapshots.flatMap((one) => (one.nodeId === nodeId ? one.id : [])));

/** Leaves out those whose snapshots have expired, lie in another repository, or were restored. */
export function openAttempts(definition: Definition | null, now: string): FirstAttempt[] {
  const { firstAttempts = [], snapshots: on, snapshotsOff, restore, installedOn } = definition ?? {};
  const settings = on ?? snapshotsOff;
  const { latest } = restore ?? {};
  const isRestored =
    latest?.to === 'restored' && !['fetching', 'stopping', 'swapping', 'failed'].includes(latest.phase);
  const restored = isRestored && !latest.isReverting ? latest.snapshot.id : '';
  const isKept = (attempt: FirstAttempt): boolean => {
    // Only the host that has made a local copy can restore it, so a move ends the attempt.
    const isOnItsHosts = attempt.snapshots.some(({ nodeId }) => installedOn?.includes(nodeId) ?? true);
    if (isLocalAttempt(attempt) && !isOnItsHosts) return false;
    // Without snapshots, the host keeps such a copy for as long as the attempt is open.
    if (isLocalAttempt(attempt) && on === undefined) return true;
    if (settings === undefined || ![localRepository, settings.repository].includes(attempt.repository)) return false;
    return Date.parse(now) - Date.parse(attempt.at) < Math.max(keepAllMs, settings.keep.days * dayMs);
  };
  return firstAttempts.filter((attempt) => isKept(attempt) && !attempt.snapshots.some(({ id }) => id === restored));
}

/** The snapshots that this deployment has completed before a job. */
export const savedBefore = (deployment: Deployment, job: FirstAttempt['job']): FirstAttempt['snapshots'] =>
  (deployment[jobRules[job].snapshots] ?? []).flatMap(({ nodeId, id }) => (id === undefined ? [] : { nodeId, id }));

/** An attempt is settled when its job has succeeded and its release is committed. */
export function withAttemptsOf(record: DeploymentRecord, definition: Definition): Definition {
  const { deployment, outcome, startedAt: at, target } = record;
  const { firstAttempts: _, ...rest } = definition;
  const attempts = new Map(openAttempts(definition, at).map((one) => [one.job, one]));
  for (const { kind: job, state } of recordedJobs(record)) {
    const snapshots = savedBefore(deployment, job);
    const isCopied = deployment.localCopies === true && snapshots.length > 0;
    const repository = isCopied ? localRepository : definition.snapshots?.repository;
    // An attempt from before `snapshots off` may have left nothing to return to.
    const isFirst = !attempts.has(job) || (isCopied && attempts.get(job)?.snapshots.length === 0);
    if (state === 'succeeded' && outcome === 'committed') attempts.delete(job);
    else if (repository !== undefined && isFirst)
      attempts.set(job, { job, version: target.version, at, repository, snapshots });
  }
  // An operator has answered that the migration completed.
  if (deployment.action === 'deploy' && deployment.migratedBy && outcome === 'committed') attempts.delete(migration);
  return attempts.size === 0 ? rest : { ...rest, firstAttempts: [...attempts.values()] };
}

export function attemptText(attempt: FirstAttempt): string {
  const { job, version, at, snapshots } = attempt;
  const noun = isLocalAttempt(attempt) ? 'local copy' : 'snapshot';
  const ids = nameSome(snapshots.map(({ nodeId, id }) => `${id.slice(0, 8)} of ${nodeId}`));
  const saved = ids === '' ? 'No snapshot was taken before it' : `The ${noun} from before it is ${ids}`;
  return `the first attempt of the ${job} (${version}, ${at.slice(0, 16).replace('T', ' ')} UTC) may have changed the data. ${saved}`;
}
