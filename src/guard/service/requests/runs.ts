/**
 * Runs schedules and one-off commands in the committed release, many at once (design/instances.md). As with a job, a
 * mark precedes the start and later receives the result. Only `readRunStatus`, `unfinishedRuns` and
 * `runsWithPasswords` may be called outside the service's request queue.
 */

import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { isBuildHash } from '../../../base/build-hash.ts';
import { nodePaths } from '../../../base/paths.ts';
import { shorten } from '../../../base/shorten.ts';
import { isCount, isRevision, isText, readFields } from '../../../base/strict-fields.ts';
import { asClusterError, ClusterError } from '../../../errors.ts';
import { emptyRelease } from '../../../services/base-directory.ts';
import { oneOffJob } from '../../../services/log-sources.ts';
import type { RunStatus } from '../../../services/messages.ts';
import type { NumberedFile } from '../../../services/numbered-files.ts';
import { isOutOfMemory } from '../../../services/out-of-memory.ts';
import type { RunRequest } from '../../../services/service-host.ts';
import { endedTrialFile } from '../../trial/trial-file.ts';
import { rememberData } from '../data/missing-data.ts';
import { committedRelease, releaseOfData } from '../data/unstarted.ts';
import { isStopped, runDirOf, specOf, whyCodeIn } from '../files.ts';
import type { InstanceFiles, RunPlan, RunRunner, ServiceGuardDeps } from '../ports.ts';
import type { ServiceExit } from '../start/exit.ts';
import { type JobInput, lastJobFields, lostResult, outcomeOf, prepareCommand } from './jobs.ts';
import { createMarkStore, type Mark } from './marks.ts';

/** The time from SIGTERM to SIGKILL when a run is stopped or times out. */
export const runStopMs = 10_000;

type Kind = 'spare' | 'scheduled' | 'oneOff';

const marks = createMarkStore<Kind>({
  // Each kind has its own bound, so that one-off commands never displace the mark of a schedule.
  kept: { spare: 500, scheduled: 500, oneOff: 50 },
  // Only the mark of a schedule must survive a reboot. So a one-off command also starts on a full disk.
  dirOf: (files, kind) =>
    kind === 'scheduled' ? join(nodePaths(files.base).data, 'runs') : join(runDirOf(files), `${kind}-runs`),
  hasResult: (mark) => resultOf(mark) !== null,
  outlastsBoot: true,
  spare: 'spare',
});

function resultOf({
  fields: { state, why, whyCode, durationMs, notStarted, outOfMemory },
}: NumberedFile): RunStatus | null {
  if ((state !== 'succeeded' && state !== 'failed' && state !== 'unknown') || !isText(why, 500)) return null;
  return {
    state,
    why,
    ...(state === 'failed' && { whyCode: whyCodeIn({ why, whyCode }) }),
    ...(isCount(durationMs) && { durationMs }),
    ...(notStarted === true && { notStarted }),
    ...(isOutOfMemory(outOfMemory) && { outOfMemory }),
  };
}

/** The releases and the revisions of secrets that must stay, because a run may use them. Throws errno errors. */
export function unfinishedRuns(files: InstanceFiles, only?: Kind): { release: string; secrets: string }[] {
  return marks
    .unfinished(files)
    .filter(({ kind }) => kind === (only ?? kind))
    .flatMap(({ fields: { bootId, release, secrets } }) =>
      bootId === files.bootId && isBuildHash(release) && isRevision(secrets) ? { release, secrets } : [],
    );
}

/** The ids of the runs that may still log in to a database with a password. Throws errno errors. */
export const runsWithPasswords = (files: InstanceFiles): string[] =>
  marks
    .unfinished(files)
    .flatMap(({ id, fields }) => (fields.bootId === files.bootId && !fields.usesNoPassword ? id : []));

/** Returns null for a run that has a mark and no result. Never throws. */
export function readRunStatus(files: InstanceFiles, id: string): RunStatus | null {
  const mark = marks.read(files, id);
  return mark === null ? { state: 'none', why: '' } : resultOf(mark);
}

function runnerOf({ unit, service }: ServiceGuardDeps): RunRunner {
  if (unit.runs !== undefined) return unit.runs;
  throw new ClusterError('refused', `this host cannot run commands of ${service}`);
}

/** Records a run that has neither a result nor a process as unknown. Throws ClusterError. */
export async function runStatus(deps: ServiceGuardDeps, id: string): Promise<RunStatus> {
  if (readRunStatus(deps, id) === null && (await runnerOf(deps).isRunning(id))) return { state: 'running', why: '' };
  // The run may have ended since the mark was read.
  const mark = marks.read(deps, id);
  if (mark === null) return { state: 'none', why: '' };
  return resultOf(mark) ?? recordResult(deps, mark, lostResult(deps, mark));
}

/** The mark becomes the newest one, so the result of a long run stays as long as any other. */
function recordResult(deps: ServiceGuardDeps, { kind, id }: Mark<Kind>, result: RunStatus): RunStatus {
  marks.finish(deps, kind, id, result);
  return result;
}

/** Records how a run ended. Only the first call has an effect. Never throws. */
export function afterRun(deps: ServiceGuardDeps, id: string, exit: ServiceExit): void {
  const mark = marks.read(deps, id);
  if (mark === null || resultOf(mark) !== null) return;
  // It may have been the first to create the data.
  rememberData(deps);
  const { startedAtMs } = mark.fields;
  const duration = isCount(startedAtMs) && { durationMs: Math.max(0, Math.round(deps.clock.nowMs() - startedAtMs)) };
  const memory = mark.kind === 'oneOff' && exit.outOfMemory && { why: 'out of memory', outOfMemory: exit.outOfMemory };
  recordResult(deps, mark, {
    ...outcomeOf(exit),
    ...memory,
    ...(exit.how === 'never-ran' ? { notStarted: true } : duration),
  });
}

/** The exit of a run that its host has ended for its timeout. */
export const timedOut: ServiceExit = { how: 'itself', exitCode: null, signal: null, why: 'timed out' };

/**
 * A schedule that cannot start gets the result 'failed' with `notStarted`. A one-off command throws the reason as
 * ClusterError. Also throws errno errors, and those of the service manager.
 */
export async function applyRunRequest(deps: ServiceGuardDeps, request: RunRequest): Promise<void> {
  const { id, verb } = request;
  if (verb === 'stop-run') return stopRun(deps, id);
  if (!existsSync(deps.base)) throw notDeployed(deps);
  const runner = runnerOf(deps);
  if (marks.read(deps, id) !== null) return;
  // A mark without a result is never pruned, and nobody may ask about one of an earlier boot any more.
  for (const mark of marks.unfinished(deps)) if (mark.fields.bootId !== deps.bootId) await runStatus(deps, mark.id);
  const { release, secrets } = chooseRelease(deps, verb);
  let plan: RunPlan;
  try {
    plan = planRun(deps, request, release, secrets);
  } catch (thrown) {
    if (verb === 'start-one-off') throw thrown;
    return markNotStarted(deps, id, asClusterError(thrown).message);
  }
  const mark = { release, secrets, bootId: deps.bootId, startedAtMs: Math.round(deps.clock.nowMs()) };
  marks.write(deps, verb === 'start-run' ? 'scheduled' : 'oneOff', id, {
    ...mark,
    ...('usesNoPassword' in request && { usesNoPassword: true }),
  });
  await runner.start(plan);
}

/** The database of a failed first deployment may need a superuser's command before any release can be committed. */
function chooseRelease(files: InstanceFiles, verb: RunRequest['verb']): JobInput {
  const { base } = files;
  if (verb !== 'start-one-off') return committedRelease(base);
  const ofData = releaseOfData(base);
  if (ofData.release === emptyRelease) {
    for (const { release, secrets = '' } of [lastJobFields(files), readFields(join(base, endedTrialFile))])
      if (isBuildHash(release) && isRevision(secrets) && specOf(base, release)?.database) return { release, secrets };
  }
  return ofData;
}

function notDeployed({ service }: ServiceGuardDeps): ClusterError {
  const next = `see its hosts with \`claudecluster services show ${service}\``;
  return new ClusterError('refused', `${service} has no committed release on this host`, { next });
}

function planRun(deps: ServiceGuardDeps, request: RunRequest, release: string, revision: string): RunPlan {
  const { base, service } = deps;
  const spec = specOf(base, release);
  if (spec === null) throw notDeployed(deps);
  if (spec.unit !== undefined) {
    const next = `run the command on the host, as the user of ${spec.unit}`;
    throw new ClusterError('refused', `${service} runs under the host's own ${spec.unit}`, { next });
  }
  const plan = { id: request.id, spec, ...prepareCommand(deps, release, revision) };
  if (request.verb !== 'start-run')
    return { ...plan, name: oneOffJob, schedule: null, ...('outside' in request && { outside: true }) };
  const { schedule: name, timeoutMs } = request;
  if (isStopped(base, release, revision)) throw new ClusterError('refused', `${service} is stopped on this host`);
  const argv = spec.schedule?.[name]?.run;
  if (argv === undefined) throw new ClusterError('refused', `release ${spec.version} has no schedule ${name}`);
  return { ...plan, name, schedule: { argv, timeoutMs } };
}

function markNotStarted(deps: ServiceGuardDeps, id: string, why: string): void {
  marks.write(deps, 'scheduled', id, {
    state: 'failed',
    why: shorten(`not started: ${why}`, 500),
    whyCode: 'not-started',
    notStarted: true,
  });
}

/** A run that has not started gets its mark, so that a late request cannot start it. */
async function stopRun(deps: ServiceGuardDeps, id: string): Promise<void> {
  if (!existsSync(deps.base)) return;
  const { state } = await runStatus(deps, id);
  if (state === 'none') markNotStarted(deps, id, 'it was cancelled');
  else if (state === 'running') await runnerOf(deps).stop(id);
}

/** Tells the runs of schedules to end if the service is stopped. One-off commands continue. Throws ClusterError. */
export async function stopScheduledRuns(deps: ServiceGuardDeps): Promise<void> {
  if (!isStopped(deps.base)) return;
  for (const { id, kind } of marks.unfinished(deps)) if (kind === 'scheduled') await stopRun(deps, id);
}

/** Ends all runs, and waits for them. Throws ClusterError 'unavailable' if one stays. */
export async function endAllRuns(deps: ServiceGuardDeps): Promise<void> {
  const { clock, service } = deps;
  const ids = marks.unfinished(deps).map(({ id }) => id);
  for (const id of ids) await stopRun(deps, id);
  const untilMs = clock.nowMs() + 2 * runStopMs;
  for (const id of ids) {
    while ((await runStatus(deps, id)).state === 'running') {
      if (clock.nowMs() >= untilMs)
        throw new ClusterError('unavailable', `run ${id} of ${service} has not ended yet`, { next: 'try again' });
      await clock.sleep(200);
    }
  }
}
