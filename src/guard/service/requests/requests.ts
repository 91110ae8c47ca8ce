/** Carries out the daemon's requests for one service. Repeating a request has no further effect. */

import { existsSync } from 'node:fs';
import { errno, quietly } from '../../../base/files.ts';
import { asClusterError, ClusterError } from '../../../errors.ts';
import { createServiceBase, emptyRelease } from '../../../services/base-directory.ts';
import { deploymentJob } from '../../../services/job.ts';
import type { HealthyStart, HostRequest } from '../../../services/service-host.ts';
import { recordCopy } from '../../../services/writable-move.ts';
import { requireBuildHash, requireUpdateId } from '../../commands/context.ts';
import {
  applySealRequest,
  applySnapshotRequest,
  endRehearsals,
  endTasksBeforeRemoval,
  mayMeetSwap,
  requireNoRestore,
} from '../../snapshots/requests.ts';
import { unmarkDamaged } from '../../trial/release-integrity.ts';
import { openTrial, readInstalled } from '../../trial/trial-view.ts';
import { acceptEmptyData, checkData, isHeld } from '../data/missing-data.ts';
import {
  claimRestartForData,
  recordHealthy,
  removeOverlays,
  settleOverlays,
  surveyOverlays,
} from '../data/overlay-data.ts';
import { addPasswords, withdrawOldPasswords } from '../data/passwords.ts';
import { outdateBaseline, renewBaseline } from '../data/query-baseline.ts';
import { readProcess } from '../files.ts';
import type { ServiceGuardDeps } from '../ports.ts';
import { hasDeletedLayer } from '../releases/lost-layers.ts';
import { hashBeforeImport } from '../releases/verify.ts';
import { readReplicas } from '../replicas.ts';
import { setShare } from '../slots/share.ts';
import { endBeforeRemoval, startBeside, stopBeside } from '../slots/slot-requests.ts';
import { drainMs, restartInstance } from '../slots/traffic.ts';
import { raiseFloor } from '../start/floor.ts';
import { countRequests } from '../verdict/counting.ts';
import { applyBuildCommand } from './builds.ts';
import { requireNoJob, startJob, stopJob } from './jobs.ts';
import { mountAgain, operate } from './operations.ts';
import { assign, restartDueReplicas } from './replica-requests.ts';
import { applyRunRequest, endAllRuns, stopScheduledRuns } from './runs.ts';
import { prune, withCommands } from './trial-commands.ts';
import { activateRelease, commitRelease, hasProcess, rollBack } from './trial-requests.ts';

/** What each request does, in words that fit between "cannot" and the name of the service. */
const actions: Record<Exclude<HostRequest['verb'], 'assets'>, string> = {
  import: 'import',
  activate: 'activate',
  commit: 'commit',
  rollback: 'rollback',
  restart: 'restart',
  stop: 'stop',
  start: 'start',
  assign: 'assign',
  remove: 'remove',
  floor: 'record the minimum version of',
  seal: 'seal',
  unseal: 'unseal',
  'query-baseline': 'count the queries of',
  'check-data': 'check the data of',
  'check-overlays': 'check the overlays of',
  'add-passwords': 'change the passwords of',
  'withdraw-passwords': 'change the passwords of',
  share: 'share the clients of',
  'start-beside': 'start a process of',
  'stop-beside': 'stop a process of',
  'start-build': 'start a build of',
  'reuse-install': 'reuse the installed files of',
  'stop-build': 'stop a build of',
  'start-snapshot-task': 'work on the snapshots of',
  'stop-snapshot-task': 'stop the work on the snapshots of',
  'start-job': 'start a command of',
  'stop-job': 'stop a command of',
  'start-run': 'start a command of',
  'stop-run': 'stop a command of',
  'start-one-off': 'start a command of',
};

/**
 * The caller runs one request at a time for each service, and the daemon has checked its epoch (P6). Throws
 * ClusterError, with the codes of the node commands.
 */
export async function applyRequest(deps: ServiceGuardDeps, request: HostRequest): Promise<void> {
  // It changes nothing in the base directory. `applyWithAssets` carries it out.
  if (request.verb === 'assets') return;
  outdateBaseline(deps, request);
  try {
    if (request.verb === 'query-baseline') return await renewBaseline(deps, request.release);
    if (request.verb === 'import') return await importRelease(deps, request.release);
    if (request.verb === 'remove') return await remove(deps, request.keepData === true);
    if (request.verb === 'floor') return raiseFloor(deps, request.below);
    if (request.verb === 'seal' || request.verb === 'unseal') return await applySealRequest(deps, request);
    if (request.verb === 'assign') return await assign(deps, request);
    if (request.verb === 'start-build' || request.verb === 'stop-build' || request.verb === 'reuse-install')
      return await applyBuildCommand(deps, request);
    if (request.verb === 'start-snapshot-task' || request.verb === 'stop-snapshot-task')
      return await applySnapshotRequest(deps, request);
    if (mayMeetSwap(deps, request)) await requireNoRestore(deps);
    if (request.verb === 'start-job' && deps.unit.snapshots) await endRehearsals(deps);
    if (request.verb === 'check-data') return await resumeWithData(deps, request.acceptEmpty === true);
    if (request.verb === 'check-overlays') return await checkOverlays(deps, request.healthy);
    if (request.verb === 'add-passwords') return await addPasswords(deps);
    if (request.verb === 'withdraw-passwords') return await withdrawOldPasswords(deps);
    if ('id' in request) return await applyRunRequest(deps, request);
    requireUpdateId(request.updateId);
    if (request.verb === 'start-job' || request.verb === 'stop-job') {
      if (!existsSync(deps.base)) createServiceBase(deps.base, deps.disk);
      const job = deploymentJob(request.updateId, request.kind);
      return await (request.verb === 'start-job' ? startJob(deps, job, request) : stopJob(deps, job));
    }
    if (request.verb === 'start-beside') return await startBeside(deps, request);
    if (request.verb === 'stop-beside') return await stopBeside(deps, request);
    if (request.verb === 'share') return await setShare(deps, request);
    // A node that has never seen the service runs the empty release, so there is nothing to change.
    if (request.verb !== 'activate' && !existsSync(deps.base)) return;
    await deps.unit.refresh?.().catch(() => {});
    if (request.verb === 'commit') await countRequests(deps);
    await withCommands(deps, request.verb === 'rollback', (commands) => {
      if (request.verb === 'activate') return activateRelease(deps, commands, request);
      if (request.verb === 'commit') return commitRelease(deps, commands, request);
      if (request.verb === 'rollback') return rollBack(deps, commands, request);
      return operate(deps, commands, request.verb, request);
    });
    if (request.verb === 'stop') await stopScheduledRuns(deps);
  } catch (thrown) {
    throw asRequestError(thrown, `cannot ${actions[request.verb]} ${deps.service}`);
  }
}

/** Turns an errno error into ClusterError 'disk' with this message. */
export function asRequestError(thrown: unknown, message: string): ClusterError {
  if (!/^E[A-Z]+$/.test(errno(thrown))) return asClusterError(thrown);
  const detail = { seen: errno(thrown), next: 'free up disk space or make the disk writable' };
  return new ClusterError('disk', message, detail, thrown);
}

async function checkOverlays(deps: ServiceGuardDeps, healthy: HealthyStart | undefined): Promise<void> {
  if (healthy !== undefined) return recordHealthy(deps, healthy);
  if (!existsSync(deps.base)) createServiceBase(deps.base, deps.disk);
  recordCopy(deps);
  settleOverlays(deps);
  surveyOverlays(deps);
  if (claimRestartForData(deps)) await mountAgain(deps);
}

/** Starts the processes that were refused for missing data, if it is back. A `start` follows `acceptEmpty`, and does that. */
async function resumeWithData(deps: ServiceGuardDeps, acceptEmpty: boolean): Promise<void> {
  if (!existsSync(deps.base)) return;
  if (acceptEmpty) acceptEmptyData(deps);
  if (checkData(deps, readInstalled(deps.base) ?? emptyRelease) !== null || acceptEmpty) return;
  await restartDueReplicas(deps, () => [...readReplicas(deps)].flatMap(([name, start]) => (isHeld(start) ? name : [])));
  if (isHeld(readProcess(deps))) await restartInstance(deps, drainMs.request);
}

async function importRelease(deps: ServiceGuardDeps, release: string): Promise<void> {
  requireBuildHash(release);
  createServiceBase(deps.base, deps.disk);
  if (release === emptyRelease) return;
  await hashBeforeImport(deps);
  const hadDeletedLayer = hasDeletedLayer(deps.base);
  await deps.releases.import(release);
  quietly(() => unmarkDamaged(deps.base, release, deps.disk));
  // A node that only stores releases for others never commits one.
  await prune(deps, release).catch(() => {});
  if (hadDeletedLayer && !hasDeletedLayer(deps.base)) await mountAgain(deps);
}

async function remove(deps: ServiceGuardDeps, keepData: boolean): Promise<void> {
  const installed = readInstalled(deps.base) ?? emptyRelease;
  if (installed === emptyRelease && openTrial(deps.base) === null) await endBeforeRemoval(deps);
  if (installed !== emptyRelease || openTrial(deps.base) !== null || hasProcess(deps)) {
    throw new ClusterError('refused', `${deps.service} is still deployed on this node`, {
      wanted: 'no installed release, trial or process',
      next: `claudecluster services remove ${deps.service}`,
    });
  }
  await endTasksBeforeRemoval(deps);
  await requireNoJob(deps);
  await endAllRuns(deps);
  await removeOverlays(deps, keepData);
  await deps.releases.removeAll(keepData);
}
