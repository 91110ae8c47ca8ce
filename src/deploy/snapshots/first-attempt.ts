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

/** Leaves out those whose snapshots have expired, lie in another repository, or were restored. */
export function openAttempts(definition: Definition | null, now: string): FirstAttempt[] {
  const { firstAttempts = [], snapshots: on, snapshotsOff, restore } = definition ?? {};
  const settings = on ?? snapshotsOff;
  if (settings === undefined) return [];
  const { latest } = restore ?? {};
  const restored = latest?.to === 'restored' && latest.phase !== 'failed' ? latest.snapshot.id : '';
  return firstAttempts.filter(
    ({ at, repository, snapshots }) =>
      repository === settings.repository &&
      Date.parse(now) - Date.parse(at) < Math.max(keepAllMs, settings.keep.days * dayMs) &&
      !snapshots.some(({ id }) => id === restored),
  );
}

/** The snapshots that this deployment has completed before a job. */
export const savedBefore = (deployment: Deployment, job: FirstAttempt['job']): FirstAttempt['snapshots'] =>
  (deployment[jobRules[job].snapshots] ?? []).flatMap(({ nodeId, id }) => (id === undefined ? [] : { nodeId, id }));

/** An attempt is settled when its job has succeeded and its release is committed. */
export function withAttemptsOf(record: DeploymentRecord, definition: Definition): Definition {
  const { deployment, outcome, startedAt: at, target } = record;
  const { firstAttempts: _, ...rest } = definition;
  const attempts = new Map(openAttempts(definition, at).map((one) => [one.job, one]));
  const repository = definition.snapshots?.repository;
  for (const { kind: job, state } of recordedJobs(record)) {
    if (state === 'succeeded' && outcome === 'committed') attempts.delete(job);
    else if (repository !== undefined && !attempts.has(job))
      attempts.set(job, { job, version: target.version, at, repository, snapshots: savedBefore(deployment, job) });
  }
  // An operator has answered that the migration completed.
  if (deployment.action === 'deploy' && deployment.migratedBy && outcome === 'committed') attempts.delete(migration);
  return attempts.size === 0 ? rest : { ...rest, firstAttempts: [...attempts.values()] };
}

export function attemptText({ job, version, at, snapshots }: FirstAttempt): string {
  const ids = nameSome(snapshots.map(({ nodeId, id }) => `${id.slice(0, 8)} of ${nodeId}`));
  const saved = ids === '' ? 'No snapshot was taken before it' : `The snapshot from before it is ${ids}`;
  return `the first attempt of the ${job} (${version}, ${at.slice(0, 16).replace('T', ' ')} UTC) may have changed the data. ${saved}`;
}
