/**
 * Plans the jobs that jobs.ts describes. Pure. The record names one host before a job starts, and that host starts it at
 * most once. Any leader may therefore repeat the command, but none may choose another host.
 */

import type { RecordedJob } from '../../ports/deployment.ts';
import { findNode, noAnswer, waited } from '../../rollout/observation.ts';
import { failureOf } from '../../rollout/plan.ts';
import { currentTask } from '../../rollout/record.ts';
import { waitFor } from '../../rollout/waits.ts';
import { tailWithErrors } from '../../services/error-signs.ts';
import type { JobStatus } from '../../services/messages.ts';
import { hasProgress, notStarted } from '../5-record/change-job.ts';
import { isUnfinished, type JobMoment, jobAt, jobRules, recordedJobs, runsAt } from '../model/jobs.ts';
import type { DeploymentRecord, DeploymentStep, HostTask, ServiceObservation } from '../model/record.ts';
import { isDone, isDue, nameSome, retires, timingOf } from '../model/task-rules.ts';
import { planSnapshots } from '../snapshots/plan-migration.ts';
import { waitReason } from './waits.ts';

/** After an abort, a silent host gets only this long, ms. */
const abortSilenceMs = 5_000;

/** Returns the job that was given a host last. */
export const latestJob = (record: DeploymentRecord): RecordedJob | null => recordedJobs(record).at(-1) ?? null;

/** Returns the tasks whose hosts have the release and the secrets for a job, or none if the job is not waiting to start. */
export function jobCandidates(record: DeploymentRecord, moment: JobMoment): HostTask[] {
  const { jobs = {}, jobsDue } = record.deployment;
  const kind = jobAt(moment, jobsDue);
  if (kind === undefined || jobs[kind] !== undefined || record.revertBegun) return [];
  return record.tasks.filter((task) => !retires(task) && jobRules[kind].hostPhases.includes(task.phase));
}

/** Whether a job has to succeed before any host may change. */
export function awaitsFirstJob({ deployment: { jobs, jobsDue } }: DeploymentRecord): boolean {
  const kind = jobAt('before-hosts', jobsDue);
  return kind !== undefined && jobs?.[kind]?.state !== 'succeeded';
}

/** Whether the job after the hosts has a host, and no revert follows it. */
export function endsWithJob(record: DeploymentRecord): boolean {
  return !record.revertBegun && recordedJobs(record).some(({ kind }) => runsAt('after-hosts', kind));
}

export const asksToStop = ({ requested }: DeploymentRecord): boolean => requested === 'abort' || requested === 'revert';

/** Chooses a host that has just responded. The leader comes last, so that its loss does not also lose the result. */
export function planJobStart(
  observation: ServiceObservation,
  record: DeploymentRecord,
  moment: JobMoment,
): DeploymentStep | null {
  const job = jobAt(moment, record.deployment.jobsDue);
  if (job === undefined) return null;
  const ranked = jobCandidates(record, moment).flatMap(({ nodeId }) => {
    const report = findNode(observation, nodeId)?.instance;
    if (report === undefined) return [];
    const isTroubled = report.heldBy !== null || report.state === 'unhealthy';
    return [{ nodeId, rank: (isTroubled ? 2 : 0) + Number(nodeId === observation.self) }];
  });
  const [best] = ranked.sort((one, two) => one.rank - two.rank);
  return best === undefined ? null : { kind: 'job', does: 'start', job, nodeId: best.nodeId };
}

/** Follows a job to its end. Returns null if there is none, or if the deployment continues after it. */
export function planJob(observation: ServiceObservation, record: DeploymentRecord): DeploymentStep | null {
  const job = latestJob(record);
  if (job === null || record.revertBegun) return null;
  if (isUnfinished(job)) return planUnfinished(observation, record, job);
  if (runsAt('before-hosts', job.kind) && job.state === 'succeeded') return null;
  return finishAfter(record, job);
}

function planUnfinished(observation: ServiceObservation, record: DeploymentRecord, job: RecordedJob): DeploymentStep {
  const { nodeId, kind } = job;
  const step = { kind: 'job', job: kind, nodeId } as const;
  const note = (status: JobStatus): DeploymentStep => ({ ...step, does: 'record', status });
  const unknown = (why: string): DeploymentStep => note({ ...notStarted, state: 'unknown', why });
  const wait = (key: string, seen: string, atMostMs: number): DeploymentStep =>
    waitFor(observation, key, nodeId, waitReason('job', kind, nodeId), seen, atMostMs);
  const { gateTimeoutMs } = record.options;
  const status = observation.job;
  if (status === undefined) {
    const limitMs = asksToStop(record) ? abortSilenceMs : gateTimeoutMs;
    const seen = `its host does not respond (${noAnswer(findNode(observation, nodeId))})`;
    return waited(observation, 'job-silent') < limitMs ? wait('job-silent', seen, limitMs) : unknown(seen);
  }
  if (status.state === 'none' && job.state === 'running') return unknown('its host has lost the record of its start');
  if (status.state !== job.state) return note(status);

  const ignoredMs = waited(observation, 'job-ignored');
  if (ignoredMs >= 2 * gateTimeoutMs + timingOf(record, currentTask(record, nodeId)).stopMs)
    return unknown('its host did not stop it');
  const stops = asksToStop(record) || ignoredMs >= gateTimeoutMs;
  const activity = job.database?.lockWait ? 'running, and queries wait for a lock' : 'running';
  if (status.state === 'running' && !stops)
    return hasProgress(job, status) ? note(status) : wait(`job-${kind}`, activity, 0);
  if (isDue(waited(observation, `last:job:${nodeId}`))) return { ...step, does: stops ? 'stop' : 'start' };
  return wait(`job-${kind}`, stops ? 'stopping it' : 'starting it', 0);
}

function finishAfter(record: DeploymentRecord, job: RecordedJob): DeploymentStep {
  const { kind, nodeId, state, why, whyCode } = job;
  if (state === 'succeeded') return { kind: 'finish', outcome: 'committed', operatorMust: null };
  const { outcomeOnFailure: outcome, adviceOnFailure, adviceOnUnknownResult } = jobRules[kind];
  const lines = tailWithErrors(job.lines, job.evidence ?? []);
  const signs = whyCode !== undefined && !asksToStop(record) && { signs: { whyCode } };
  const finish = (cause: 'operator' | 'job', seen: string, next: string): DeploymentStep => {
    const failure = failureOf(currentTask(record, nodeId), cause, seen, `${kind} to succeed`, next, lines);
    return {
      kind: 'finish',
      outcome,
      operatorMust: state === 'unknown' ? next : null,
      failure: { ...failure, ...signs },
    };
  };
  const { service } = record;
  if (state === 'unknown')
    return finish('job', `the result of ${kind} is unknown: ${why}`, adviceOnUnknownResult(service, nodeId));
  if (!asksToStop(record)) return finish('job', `${kind} failed: ${why}`, adviceOnFailure(service));
  // A committed deployment was not aborted. It only lacks its job.
  const cause = outcome === 'committed' ? 'job' : 'operator';
  return finish(cause, `${kind} was stopped by an operator`, adviceOnFailure(service));
}

/** The job after the hosts may remove what older releases need, so it runs only if no host can still run one. */
export function planLastJob(
  observation: ServiceObservation,
  record: DeploymentRecord,
  withOldProcess: string[],
): DeploymentStep | null {
  const [first] = jobCandidates(record, 'after-hosts');
  if (first === undefined) return null;
  const omit = (why: string): DeploymentStep => {
    const next = 'when all hosts run this release, deploy it again: that runs only its afterCommand';
    const failure = failureOf(first, 'job', `afterCommand did not run: ${why}`, 'afterCommand to run', next);
    return { kind: 'finish', outcome: 'committed', operatorMust: null, failure };
  };
  const { behind = [] } = record.deployment;
  const left = [...behind, ...record.tasks.filter((task) => !isDone(task)).map(({ nodeId }) => nodeId)];
  if (left.length > 0) return omit(`not committed on ${nameSome(left)}`);
  if (withOldProcess.length > 0) return omit(`the old process may still run on ${nameSome(withOldProcess)}`);
  if (asksToStop(record)) return omit('stopped by an operator');
  if (record.requested === 'pause')
    return waitFor(observation, 'pause', null, waitReason('operator'), 'paused before the afterCommand', 0);
  const { gateTimeoutMs } = record.options;
  const reason = waitReason('reachable', first.nodeId);
  return (
    planSnapshots(observation, record, 'snapshotsAfter') ??
    planJobStart(observation, record, 'after-hosts') ??
    (waited(observation, 'job-host') < gateTimeoutMs
      ? waitFor(observation, 'job-host', first.nodeId, reason, 'no host responds', gateTimeoutMs)
      : omit('no host responds'))
  );
}
