/** Starts and stops the tasks of snapshots and moves, and seals the data for a move. All functions run in the service's request queue. */

import { existsSync } from 'node:fs';
import { ClusterError } from '../../errors.ts';
import type { TaskStatus } from '../../ports/snapshots.ts';
import { releasePath } from '../../release/store.ts';
import { createServiceBase, emptyRelease } from '../../services/base-directory.ts';
import type { HostRequest, SealRequest, SnapshotTaskRequest } from '../../services/service-host.ts';
import { readOverlayData, surveyOverlays } from '../service/data/overlay-data.ts';
import { isStopped, readProcess } from '../service/files.ts';
import type { ServiceGuardDeps, SnapshotRunner } from '../service/ports.ts';
import { readReplicas } from '../service/replicas.ts';
import { lostResult, unfinishedJob } from '../service/requests/jobs.ts';
import { endAllRuns } from '../service/requests/runs.ts';
import { endBeforeRemoval } from '../service/slots/slot-requests.ts';
import { readSlots } from '../service/slots/slots.ts';
import { liftSeal, readSeal, writeSeal } from '../service/start/seal.ts';
import { openTrial, readInstalled } from '../trial/trial-view.ts';
import { afterTask, failureOf, readMark, readTaskStatus, unfinishedTasks, writeMark, writeProgress } from './marks.ts';

const endMs = 30_000;
/** These give way to a swap and to the removal of the service. */
const routine = ['save', 'save-local', 'test', 'rehearse'];
const passes = ['send', 'receive'];

function runnerOf({ unit, service }: ServiceGuardDeps): SnapshotRunner {
  if (unit.snapshots !== undefined) return unit.snapshots;
  throw new ClusterError('refused', `this host cannot take snapshots of ${service}`);
}

/** Records a task that has neither a result nor a conductor as unknown. Throws ClusterError. */
export async function snapshotTaskStatus(deps: ServiceGuardDeps, id: string): Promise<TaskStatus> {
  const read = (): TaskStatus | null => readTaskStatus(deps, id, deps.clock.nowMs());
  const mark = readMark(deps, id);
  if (mark === null) return { state: 'none' };
  if (!mark.fields.status && (await runnerOf(deps).isRunning(id))) return read() ?? { state: 'running' };
  const lost = { state: 'unknown', why: lostResult(deps, mark).why, next: 'try again' } as const;
  afterTask(deps, id, lost);
  return read() ?? lost;
}

/** Throws ClusterError 'unavailable' while a swap or a final save must wait for a process, errno errors, and those of the runner. */
export async function applySnapshotRequest(deps: ServiceGuardDeps, request: SnapshotTaskRequest): Promise<void> {
  const { id } = request;
  const runner = runnerOf(deps);
  createServiceBase(deps.base, deps.disk);
  const { state } = await snapshotTaskStatus(deps, id);
  if (request.verb === 'stop-snapshot-task' && state === 'running') return runner.stop(id);
  if (state !== 'none') return;
  // The mark keeps a late request from starting the task.
  if (request.verb === 'stop-snapshot-task')
    return writeMark(deps, id, { status: failureOf('not started: it was cancelled') });
  const { task } = request;
  // Otherwise a swap can only confirm that the service has the data already.
  const isDown = runsNothing(deps);
  // They would start the databases, or save a copy that another host has overtaken.
  if (routine.includes(task.does) && readSeal(deps.base) !== undefined)
    return writeMark(deps, id, { status: failureOf(`${deps.service} has moved to another host, or is moving`) });
  const final = task.does === 'save' ? task.final : undefined;
  if (final && !isDown) return writeMark(deps, id, { status: failureOf(`${deps.service} is not stopped`) });
  // A request that arrives after the deletion would make empty data the newest snapshot.
  if (final && (final.release === emptyRelease || !existsSync(releasePath(deps.base, final.release))))
    return writeMark(deps, id, { status: failureOf('the host does not have the release') });
  if (final) await endBeforeRemoval(deps);
  if (task.does === 'save-local' || (task.does === 'save' && task.reason === 'migration')) await endRehearsals(deps);
  // A new leader repeats a pass under new ids, and the old one would keep its turn.
  if (passes.includes(task.does)) await endTasks(deps, [task.does]);
  if (final || (task.does === 'swap' && isDown)) await endUsersOfData(deps);
  writeMark(deps, id, { does: task.does, bootId: deps.bootId, isDown });
  writeProgress(deps, id, { step: 'starting' });
  await runner.start({ id, task }).catch(async (thrown: unknown) => {
    // A service manager may have accepted a start that timed out.
    if (!(await runner.isRunning(id))) afterTask(deps, id, failureOf(thrown));
  });
}

const runsNothing = ({ base }: ServiceGuardDeps): boolean =>
  (isStopped(base) || readInstalled(base) === emptyRelease) && openTrial(base) === null;

/** After a seal, only the databases may still run. Throws like `applySnapshotRequest`, and 'refused' unless it is stopped. */
export async function applySealRequest(deps: ServiceGuardDeps, request: SealRequest): Promise<void> {
  createServiceBase(deps.base, deps.disk);
  if (request.verb === 'unseal') {
    // A last pass that is still under way would stop the databases again.
    await endTasks(deps, ['send']);
    return liftSeal(deps, request.move);
  }
  if (!runsNothing(deps)) throw new ClusterError('refused', `${deps.service} is not stopped on this host`);
  // The seal comes first, so that nothing starts in the place of what ends.
  writeSeal(deps, request);
  await endUsersOfData(deps);
  // The service may have written its first data since the plan.
  surveyOverlays(deps);
  if (readOverlayData(deps).directories.length > 0) {
    const next = 'move it again, and that plan names the line for `data`';
    throw new ClusterError('refused', `${deps.service} has written data outside \`data\`, which a move does not copy`, {
      next,
    });
  }
}

async function runningTasks(deps: ServiceGuardDeps, kinds: unknown[]): Promise<string[]> {
  const ids: string[] = [];
  for (const { id, fields } of unfinishedTasks(deps))
    if (kinds.includes(fields.does) && (await snapshotTaskStatus(deps, id)).state === 'running') ids.push(id);
  return ids;
}

async function awaitEnd({ clock, service }: ServiceGuardDeps, what: string, runs: () => Promise<boolean>) {
  const untilMs = clock.nowMs() + endMs;
  while (await runs()) {
    if (clock.nowMs() >= untilMs)
      throw new ClusterError('unavailable', `${what} of ${service} has not ended yet`, { next: 'try again' });
    await clock.sleep(100);
  }
}

/** A real migration outdates them, and would wait for the locks of their dumps. */
export async function endRehearsals(deps: ServiceGuardDeps): Promise<void> {
  for (const id of await runningTasks(deps, ['rehearse'])) await runnerOf(deps).stop(id);
}

async function endTasks(deps: ServiceGuardDeps, kinds: string[]): Promise<void> {
  for (const id of await runningTasks(deps, kinds)) await runnerOf(deps).stop(id);
  await awaitEnd(deps, 'a snapshot', async () => (await runningTasks(deps, kinds)).length > 0);
}

async function endUsersOfData(deps: ServiceGuardDeps): Promise<void> {
  const { unit } = deps;
  const job = unfinishedJob(deps)?.id ?? '';
  const hasJob = async (): Promise<boolean> => job !== '' && (await unit.jobs?.isRunning(job)) === true;
  if (await hasJob()) await unit.jobs?.stop(job);
  await endAllRuns(deps);
  await endTasks(deps, routine);
  await awaitEnd(deps, 'a process', async () => {
    await unit.refresh?.().catch(() => {});
    const records = [readProcess(deps), ...readReplicas(deps).values(), ...readSlots(deps).values()];
    return records.some((one) => one?.state === 'running') || hasJob();
  });
}

const usesData: HostRequest['verb'][] = [
  'activate',
  'start',
  'restart',
  'start-beside',
  'start-job',
  'start-run',
  'start-one-off',
  'add-passwords',
];

/** Whether `requireNoRestore` must precede this request. */
export const mayMeetSwap = (deps: ServiceGuardDeps, { verb }: HostRequest): boolean =>
  deps.unit.snapshots !== undefined && usesData.includes(verb);

/** Throws ClusterError 'unavailable' while one of these tasks runs, or a database is being deleted. */
export async function requireNoRestore(deps: ServiceGuardDeps, kinds = ['swap']): Promise<void> {
  if ((await runningTasks(deps, ['discard-database'])).length > 0)
    throw new ClusterError('unavailable', `this host is deleting a database of ${deps.service}`, { next: 'try again' });
  if ((await runningTasks(deps, kinds)).length === 0) return;
  const next = 'try again when the restore has ended';
  throw new ClusterError('unavailable', `${deps.service} is being restored on this host`, { next });
}

/** A service that is being restored on a new host looks like a leftover. Throws ClusterError 'unavailable'. */
export async function endTasksBeforeRemoval(deps: ServiceGuardDeps): Promise<void> {
  await requireNoRestore(deps, [
    'open',
    'list',
    'describe',
    'compare-secrets',
    'fetch',
    'fetch-local',
    'swap',
    'discard',
    'receive',
    'set-aside',
  ]);
  await endTasks(deps, [...routine, 'send', 'survey', 'run-at']);
}
