/**
 * Runs a job at most once. The mark `data/jobs/ID.json` is durable before the
 * start, and later receives the result. A mark without a result or a process means that the result is unknown.
 */

import { join } from 'node:path';
import { isBuildHash } from '../../../base/build-hash.ts';
import { orElse } from '../../../base/files.ts';
import { nodePaths } from '../../../base/paths.ts';
import { shorten } from '../../../base/shorten.ts';
import { isCount, isRevision, isText, readFields } from '../../../base/strict-fields.ts';
import { asClusterError, ClusterError } from '../../../errors.ts';
import { collectedErrorsMax } from '../../../services/error-signs.ts';
import type { Job } from '../../../services/job.ts';
import { parseJobDatabase } from '../../../services/job-database.ts';
import type { JobStatus } from '../../../services/messages.ts';
import type { NumberedFile } from '../../../services/numbered-files.ts';
import { orderMove } from '../../../services/writable-move.ts';
import { requireBuildHash } from '../../commands/context.ts';
import { readInstalled } from '../../trial/trial-view.ts';
import { requireData } from '../data/missing-data.ts';
import { runFile, specOf, whyCodeIn, writeRunFile } from '../files.ts';
import type { InstanceFiles, JobPlan, JobRunner, ServiceGuardDeps } from '../ports.ts';
import { codeOfExit, describeExit, type ServiceExit } from '../start/exit.ts';
import { openForApplication } from '../start/registry-logins.ts';
import { requireNotForbidden } from '../start/start-plan.ts';
import { findObstacle } from '../verdict/failure-facts.ts';
import { factsOf, maskedTail } from '../verdict/run.ts';
import { createMarkStore } from './marks.ts';

const keptLines = 50;
const noOutput: ReturnType<JobRunner['output']> = { lines: [], lineCount: 0 };

const marks = createMarkStore({
  kept: { job: 40 },
  dirOf: ({ base }) => join(nodePaths(base).data, 'jobs'),
  hasResult: (mark, files) => resultOf(files, mark) !== null,
  // The job itself may have filled the disk.
  spare: (deps, id, fields) => writeRunFile(deps, 'last-job.json', { ...fields, id }),
});

/** The release that a job runs in, and the revision of its secrets. */
export type JobInput = { release: string; secrets: string };
type PreparedCommand = Pick<JobPlan, 'release' | 'dir' | 'secrets'>;

function runnerOf({ unit, service }: ServiceGuardDeps): JobRunner {
  if (unit.jobs !== undefined) return unit.jobs;
  throw new ClusterError('refused', `this host cannot run commands of ${service}`);
}

/** Throws ClusterError 'unavailable' while another job runs, errno errors, and those of the service manager. */
export async function startJob(deps: ServiceGuardDeps, job: Job, { release, secrets }: JobInput): Promise<void> {
  const runner = runnerOf(deps);
  const { id } = job;
  if (marks.read(deps, id) !== null) return;
  await requireNoJob(deps);
  const plan = await planJob(deps, job, { release, secrets }).catch((thrown: unknown) => asClusterError(thrown));
  if (plan instanceof ClusterError) return markNotStarted(deps, job, plan.message);
  const from = readInstalled(deps.base) ?? release;
  if (from !== release) orderMove(deps, { updateId: job.origin.updateId, from, to: release, isBeside: false });
  marks.write(deps, 'job', id, { ...job.origin, release, secrets, bootId: deps.bootId });
  await runner.start(plan);
}

async function planJob(deps: ServiceGuardDeps, { id, name, argvIn }: Job, request: JobInput): Promise<JobPlan> {
  const { release } = request;
  requireBuildHash(release);
  await deps.releases.verify(release);
  const spec = specOf(deps.base, release);
  const argv = spec?.name === deps.service ? argvIn(spec) : undefined;
  if (spec === null || argv === undefined) throw new ClusterError('refused', `the release has no ${name}`);
  return { id, name, spec, argv, ...prepareCommand(deps, release, request.secrets) };
}

/** Opens the secrets of a job or a run. Throws ClusterError if the release must not start, or lacks data or a variable. */
export function prepareCommand(deps: ServiceGuardDeps, release: string, revision: string): PreparedCommand {
  requireNotForbidden(deps, release);
  requireData(deps, release);
  const secrets = openForApplication(deps, revision);
  const obstacle = findObstacle(factsOf(deps, release, revision));
  if (obstacle !== null) throw new ClusterError('refused', obstacle.seen);
  return { release, dir: join(nodePaths(deps.base).releases, release), secrets };
}

function markNotStarted(deps: ServiceGuardDeps, { id, origin }: Job, why: string): void {
  const result: JobStatus = {
    state: 'failed',
    why: shorten(`not started: ${why}`, 500),
    whyCode: 'not-started',
    ...noOutput,
  };
  marks.write(deps, 'job', id, { ...origin, ...result });
}

/** Ends a running job. One that has not started gets its mark, so that a late request cannot start it. */
export async function stopJob(deps: ServiceGuardDeps, job: Job): Promise<void> {
  const { id } = job;
  const mark = marks.read(deps, id);
  if (mark === null) markNotStarted(deps, job, 'the deployment was stopped');
  else if (resultOf(deps, mark) === null && (await runnerOf(deps).isRunning(id))) await runnerOf(deps).stop(id);
}

/** Records how a job ended. Only the first call has an effect. Never throws. */
export function afterJob(deps: ServiceGuardDeps, id: string, exit: ServiceExit): void {
  const mark = marks.read(deps, id);
  if (mark === null || resultOf(deps, mark) !== null) return;
  marks.finish(deps, 'job', id, { ...mark.fields, ...outcomeOf(exit), ...outputOf(deps, id) });
}

/** A job that was told to stop may exit with code 0 before its work is done. */
export function outcomeOf(exit: ServiceExit): Pick<JobStatus, 'state' | 'why' | 'whyCode'> {
  if (exit.how === 'by-hand') return { state: 'unknown', why: 'it was stopped by hand or by a shutdown of the host' };
  if (exit.how === 'requested') return { state: 'failed', why: 'stopped before it finished', whyCode: 'other' };
  if (exit.how === 'itself' && exit.exitCode === 0 && exit.why === undefined) return { state: 'succeeded', why: '' };
  return { state: 'failed', why: shorten(describeExit(exit), 500), whyCode: codeOfExit(exit) };
}

/** The result of a job or a run that has neither a result in its mark nor a process. */
export function lostResult({ bootId }: InstanceFiles, { fields }: NumberedFile): Pick<JobStatus, 'state' | 'why'> {
  const rebooted = (fields.bootId ?? bootId) !== bootId;
  return { state: 'unknown', why: rebooted ? 'the host rebooted while it ran' : 'it ended without a recorded result' };
}

/** The exit of a job or a run whose host failed to prepare it. */
export function neverRan(thrown: unknown): ServiceExit {
  return { how: 'never-ran', exitCode: null, signal: null, why: `not started: ${asClusterError(thrown).message}` };
}

function outputOf(
  deps: ServiceGuardDeps,
  id: string,
): Pick<JobStatus, 'lines' | 'lineCount' | 'evidence' | 'database'> {
  const { lines, evidence = [], ...others } = orElse(() => runnerOf(deps).output(id), noOutput);
  const errors = maskedTail(deps, evidence, collectedErrorsMax);
  return { lines: maskedTail(deps, lines, keptLines), ...(errors.length > 0 && { evidence: errors }), ...others };
}

function resultOf(files: InstanceFiles, { id, fields }: NumberedFile): JobStatus | null {
  const copy = readFields(runFile(files, 'last-job.json'));
  const result = copy.id === id ? copy : fields;
  const { state, why, lines, lineCount, evidence, database: stored } = result;
  if (state !== 'succeeded' && state !== 'failed' && state !== 'unknown') return null;
  if (!isText(why, 500) || !Array.isArray(lines) || !isCount(lineCount)) return null;
  const database = parseJobDatabase(stored);
  const code = state === 'failed' && { whyCode: whyCodeIn(result) };
  return {
    state,
    why,
    ...code,
    lines,
    lineCount,
    ...(Array.isArray(evidence) && { evidence }),
    ...(database && { database }),
  };
}

/** Runs in the service's request queue, so it never sees a job between its mark and its start. Throws ClusterError. */
export async function jobStatus(deps: ServiceGuardDeps, { id }: Job): Promise<JobStatus> {
  const mark = marks.read(deps, id);
  if (mark === null) return { state: 'none', why: '', ...noOutput };
  if (resultOf(deps, mark) === null && (await runnerOf(deps).isRunning(id)))
    return { state: 'running', why: '', ...outputOf(deps, id) };
  // The job may have ended since the mark was read.
  const result = resultOf(deps, marks.read(deps, id) ?? mark);
  return result ?? { ...lostResult(deps, mark), ...outputOf(deps, id) };
}

interface StartedJob {
  id: string;
  updateId: string;
  release: string;
  secrets: string;
}

/** The job that started last in this boot, unless it has a result. Its release and secrets must stay. */
export function unfinishedJob(files: InstanceFiles): StartedJob | null {
  const mark = marks.list(files).find(({ fields }) => fields.bootId === files.bootId);
  if (mark === undefined || resultOf(files, mark) !== null) return null;
  const { updateId, release, secrets } = mark.fields;
  return isText(updateId) && isBuildHash(release) && isRevision(secrets)
    ? { id: mark.id, updateId, release, secrets }
    : null;
}

/** The fields of the newest mark with a release. Throws errno errors. */
export const lastJobFields = (files: InstanceFiles): NumberedFile['fields'] =>
  marks.list(files).find(({ fields }) => isBuildHash(fields.release))?.fields ?? {};

/** Throws ClusterError 'unavailable' while a job of the service runs on this host. */
export async function requireNoJob(deps: ServiceGuardDeps): Promise<void> {
  const job = unfinishedJob(deps);
  if (job === null || !(await runnerOf(deps).isRunning(job.id))) return;
  throw new ClusterError('unavailable', `a command of deployment ${job.updateId} is still running on this host`, {
    next: 'wait until it ends, or stop its process on the host',
  });
}
