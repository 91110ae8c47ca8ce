/** Carries out the daemon's requests for one service. Repeating a request has no further effect. */

import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { errno, quietly, removeDurable, writeJsonAtomic } from '../../../base/files.ts';
import { nodePaths } from '../../../base/paths.ts';
import { readFields } from '../../../base/strict-fields.ts';
import { within } from '../../../base/within.ts';
import { asClusterError, ClusterError } from '../../../errors.ts';
import { webProcess } from '../../../ports/services.ts';
import { createServiceBase, emptyRelease } from '../../../services/base-directory.ts';
import { enginesOf, keepDatabases } from '../../../services/databases.ts';
import { deploymentJob } from '../../../services/job.ts';
import type { Fenced } from '../../../services/messages.ts';
import { openRevision } from '../../../services/secrets/revisions.ts';
import type { HostRequest } from '../../../services/service-host.ts';
import { orderMove, readMoves, recordCopy } from '../../../services/writable-move.ts';
import { beginTrial } from '../../commands/activate.ts';
import { commitTrial } from '../../commands/commit.ts';
import {
  guard,
  otherTrialError,
  requireBuildHash,
  requireUpdateId,
  type TrialCommandDeps,
} from '../../commands/context.ts';
import { rollback } from '../../commands/rollback.ts';
import { refuseStaleEpoch } from '../../epoch.ts';
import { releasesOfTasks } from '../../snapshots/marks.ts';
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
import { recordPathChange } from '../data/earlier-data.ts';
import { acceptEmptyData, checkData, isHeld, rememberData, requireData } from '../data/missing-data.ts';
import {
  claimRestartForData,
  markGivenUp,
  pruneOverlays,
  recordHealthy,
  removeOverlays,
  settleOverlays,
  surveyOverlays,
} from '../data/overlay-data.ts';
import { outdateBaseline, renewBaseline } from '../data/query-baseline.ts';
import { forgetUnstarted, readUnstarted } from '../data/unstarted.ts';
import { hasInstalledSecrets, isStopped, readProcess, readRevisions, specOf, stopMark } from '../files.ts';
import { awaitsCopy, readServiceRollback } from '../instance.ts';
import type { ServiceGuardDeps } from '../ports.ts';
import { hasDeletedLayer } from '../releases/lost-layers.ts';
import {
  hashBeforeImport,
  isMismatch,
  verifiesQuickly,
  verifyForUse,
  verifyRollbackTargets,
} from '../releases/verify.ts';
import { readInstanceStart, readReplicas } from '../replicas.ts';
import { requireSoundShare, setShare } from '../slots/share.ts';
import { isOutgoing, readTarget } from '../slots/slot-choice.ts';
import {
  chooseBeside,
  endBeforeRemoval,
  endBeside,
  prepareWithoutBeside,
  requireOwnRelease,
  startBeside,
  stopBeside,
  undoRestart,
} from '../slots/slot-requests.ts';
import { readBeside, readSlots, versionsInSlots } from '../slots/slots.ts';
import { drainMs, hasExecTrial, markOutgoing, restartInstance, routeTraffic, tryRouting } from '../slots/traffic.ts';
import { raiseFloor } from '../start/floor.ts';
import { requireNotForbidden } from '../start/start-plan.ts';
import { beginCounting, countRequests } from '../verdict/counting.ts';
import { awaitsResponses } from '../verdict/counts.ts';
import {
  factsOf,
  findTrialErrors,
  findUnhealthy,
  isSwitched,
  markHealthy,
  moveTrafficBack,
  runServiceGuard,
} from '../verdict/run.ts';
import { readSmokeState } from '../verdict/smoke.ts';
import { applyBuildCommand } from './builds.ts';
import { requireNoJob, startJob, stopJob, unfinishedJob } from './jobs.ts';
import {
  assign,
  endSuccession,
  markForRestart,
  markWebReplaced,
  restartAfterTrial,
  restartDueReplicas,
  restartForTrial,
  restartProcess,
  startStoppedReplicas,
} from './replica-requests.ts';
import { applyRunRequest, endAllRuns, stopScheduledRuns, unfinishedRuns } from './runs.ts';

type Request<V> = HostRequest & { verb: V };

/** A comparison turns into a hash if the target differs or has no list, and a rollback must not wait for that, ms. */
const compareWaitMs = 2_000;
const byLeader = { cause: 'leader', why: 'requested by the leader' } as const;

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
    if (request.verb === 'check-overlays') return await checkOverlays(deps, request);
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

async function prune(deps: ServiceGuardDeps, ...protect: string[]): Promise<void> {
  // After a rollback, a replica may still finish its task in the release that failed.
  const users = [unfinishedJob(deps), ...unfinishedRuns(deps), ...readReplicas(deps).values()];
  const inUse = [...users, ...versionsInSlots(deps), readUnstarted(deps.base)].flatMap((one) => one?.release ?? []);
  recordCopy(deps);
  const uncopied = readMoves(deps.base, readInstalled(deps.base) ?? emptyRelease)?.order.from ?? [];
  await deps.releases.prune([emptyRelease, ...protect, ...inUse, ...releasesOfTasks(deps)].concat(uncopied));
  await pruneOverlays(deps);
}

async function checkOverlays(deps: ServiceGuardDeps, { healthy }: Request<'check-overlays'>): Promise<void> {
  if (healthy !== undefined) return recordHealthy(deps, healthy);
  if (!existsSync(deps.base)) createServiceBase(deps.base, deps.disk);
  recordCopy(deps);
  settleOverlays(deps);
  surveyOverlays(deps);
  if (claimRestartForData(deps)) await mountAgain(deps);
}

/** Adapts the node commands. Any of them may find an expired trial, and every rollback ends with a start. */
async function withCommands(
  deps: ServiceGuardDeps,
  isRollback: boolean,
  work: (commands: TrialCommandDeps) => Promise<void>,
): Promise<void> {
  const { base, service, clock, disk, bootId, unit } = deps;
  let restartDue = false;
  const commands: TrialCommandDeps = {
    base,
    service,
    clock,
    disk,
    bootId,
    nodeId: 'this node',
    probation: false,
    verifyRelease: (_base, hash) => verifyForUse(deps, hash),
    prune: () => prune(deps),
    guard(forced) {
      const result = runServiceGuard(deps, 'verb', forced);
      restartDue ||= result.rolledBack !== null;
      return result;
    },
    serviceManager: {
      armTrial: () => unit.watch(),
      // The watcher ends when it finds no trial.
      disarmTrial: async () => {},
      async requestRestart() {
        await (restartDue || isRollback ? restartAfterTrial(deps) : restartForTrial(deps));
        restartDue = false;
      },
    },
  };
  try {
    if (isSwitched(deps)) await moveTrafficBack(deps);
    await work(commands);
  } finally {
    if (restartDue) await restartAfterTrial(deps);
  }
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

/** Only a restart gives a process a layer that has been repaired, or the data of another overlay. Never rejects. */
async function mountAgain(deps: ServiceGuardDeps): Promise<void> {
  if (isStopped(deps.base)) return;
  const updateId = `repair-${deps.clock.randomId(8)}`;
  // A trial or a restore refuses the restart, and the import has succeeded all the same.
  await requireNoRestore(deps)
    .then(() => withCommands(deps, false, (commands) => operate(deps, commands, 'restart', { updateId })))
    .catch(() => {});
}

async function activateRelease(
  deps: ServiceGuardDeps,
  commands: TrialCommandDeps,
  request: Request<'activate'>,
): Promise<void> {
  const { base, disk } = deps;
  const { release, updateId, beside } = request;
  if (!existsSync(base)) createServiceBase(base, disk);
  const { committed } = readRevisions(base);
  const secrets = release === emptyRelease || request.secrets === committed ? undefined : request.secrets;
  // This runs once the release is verified, and only if a new trial follows.
  const admit = async (): Promise<'unasked'> => {
    requireOwnRelease(deps, release);
    requireNotForbidden(deps, release);
    requireUsableData(deps, release);
    const version = { release, secrets: secrets ?? committed };
    if (release !== emptyRelease) openRevision(deps, version.secrets);
    if (beside !== undefined) requireSoundShare(deps);
    await beginCounting(deps, { ...request, isShare: false }, beside === undefined ? null : readBeside(deps));
    markGivenUp(deps, release, request.leavesOverlays === true);
    orderMove(deps, {
      updateId,
      from: readInstalled(base) ?? emptyRelease,
      to: release,
      isBeside: beside !== undefined,
    });
    recordPathChange(deps, release);
    if (beside === undefined) await prepareWithoutBeside(deps, updateId, version);
    else chooseBeside(deps, updateId, version, beside);
    if (readInstalled(base) === release) {
      // A trial of secrets alone begins with its file, and would accept the marker of the release's own trial.
      removeDurable(nodePaths(base).healthy, disk);
      await deps.unit.watch();
    }
    recordOperation(deps, `start ${updateId}`, null);
    removeDurable(nodePaths(base).lastExit, disk);
    if (isStopped(base)) writeJsonAtomic(stopMark(base), { v: 1, except: release, secrets }, disk);
    else removeDurable(stopMark(base), disk);
    return 'unasked';
  };
  const { changed, trial } = await beginTrial({ ...commands, admit, secrets }, request);
  if (changed || trial !== null || release === emptyRelease) return;
  const isBeside = beside !== undefined && readBeside(deps)?.incarnation === beside;
  await (isBeside ? operate(deps, commands, 'restart', request) : operate(deps, commands, 'start', { updateId }));
}

async function commitRelease(
  deps: ServiceGuardDeps,
  commands: TrialCommandDeps,
  request: Request<'commit'>,
): Promise<void> {
  const checked = () => {
    const latest = readInstanceStart(deps);
    const runs = (latest?.state === 'running' || latest?.release === emptyRelease) && latest.isComplete;
    return runs && latest.incarnation === request.incarnation && hasInstalledSecrets(deps.base, latest) ? latest : null;
  };
  const beforeCommit = (): void => {
    // The watcher has counted on while the release was verified.
    const { why: seen } = findTrialErrors(deps) ?? {};
    if (seen !== undefined) throw new ClusterError('refused', `${deps.service} fails too many requests`, { seen });
    if (awaitsResponses(deps, request.updateId, deps.clock.nowMs())) {
      const next = 'wait until it responds; otherwise it rolls back automatically';
      throw new ClusterError('refused', `${deps.service} has too many requests without a response`, { next });
    }
    // The request may have waited seconds for a hash since the daemon's check.
    const { why } = findUnhealthy(deps, readProcess(deps)?.incarnation) ?? {};
    if (why !== undefined) throw new ClusterError('refused', `${deps.service} is no longer healthy`, { seen: why });
    requireCopy(deps);
    if (checked() !== null) return;
    throw new ClusterError('refused', `the process of ${deps.service} that passed the health checks has ended`, {
      seen: readProcess(deps)?.why || 'it was restarted',
      wanted: `incarnation ${request.incarnation}, running`,
      next: 'wait until the service is healthy; otherwise it rolls back automatically',
    });
  };
  const verifyRelease = async (_base: string, hash: string): Promise<void> => {
    await verifyForUse(deps, hash);
    await deps.unit.refresh?.().catch(() => {});
  };
  // The request itself says that this incarnation is healthy.
  const healthy = checked();
  if (healthy !== null) {
    markHealthy(deps, healthy);
    deps.unit.withhold?.(null);
  }
  // A trial whose requests never reached the new process has proved nothing.
  if (isSwitched(deps) || hasExecTrial(deps) || readSmokeState(deps) !== null) await routeTraffic(deps);
  try {
    const { changed } = await commitTrial({ ...commands, beforeCommit, verifyRelease }, request);
    if (!changed) refuseIfRolledBack(deps, request.updateId);
  } catch (thrown) {
    if (!isMismatch(thrown)) throw thrown;
    const { message: seen } = asClusterError(thrown);
    if (deps.readOnlyReleases) {
      guard(commands, { cause: 'boots', why: 'its files changed during the trial' });
      throw new ClusterError('refused', `the release of ${deps.service} is damaged on this node`, { seen }, thrown);
    }
    const next = 'releases are read-only, so write to $STATE_DIRECTORY instead';
    guard(commands, { cause: 'boots', why: `it wrote into its own release (${seen}); ${next}` });
    throw new ClusterError('refused', `${deps.service} wrote into its own release`, { seen, next }, thrown);
  }
  if (!isStopped(deps.base)) quietly(() => removeDurable(stopMark(deps.base), deps.disk));
  if (!isStopped(deps.base)) quietly(() => forgetUnstarted(deps));
  // Before the commit, a rollback must not hand a new, empty database to a release that never had one.
  quietly(() => healthy && keepDatabases(enginesOf(specOf(deps.base, healthy.release)), deps));
  rememberData(deps);
  // The next data check repeats it, and reports a failure.
  quietly(() => settleOverlays(deps));
  // Only a committed process can be the proxy's last resort.
  await tryRouting(deps);
  // A slot that ended during the commit waits for a rollback that will not come.
  const web = readProcess(deps);
  if (web?.slot !== undefined && web.state === 'exited') await deps.unit.restart();
}

/** A local rollback may take a launcher that still copies for a healthy process. Without one, the first command copies. */
function requireCopy(deps: ServiceGuardDeps): void {
  recordCopy(deps);
  if (!awaitsCopy(deps.base) || !hasProcess(deps)) return;
  const next = `wait until it has; otherwise it rolls back automatically. See \`claudecluster logs ${deps.service}\``;
  throw new ClusterError('refused', `${deps.service} has not copied the previous release's files to \`data\``, {
    next,
  });
}

const hasProcess = (deps: ServiceGuardDeps): boolean =>
  [readProcess(deps), ...readReplicas(deps).values(), ...readSlots(deps).values()].some(
    (one) => one?.state === 'running',
  );

/** The installed release does not show that a trial has failed if it changed only the secrets, or the floor kept it. */
function refuseIfRolledBack(deps: ServiceGuardDeps, updateId: string): void {
  const last = readServiceRollback(deps);
  if (last?.updateId !== updateId || (last.release !== last.knownGood && !last.kept)) return;
  const what = last.kept ? 'has failed' : 'has been rolled back';
  throw new ClusterError('refused', `deployment ${updateId} ${what} on this node`, { seen: last.why });
}

async function rollBack(
  deps: ServiceGuardDeps,
  commands: TrialCommandDeps,
  { updateId, epoch }: Fenced,
): Promise<void> {
  const trial = openTrial(deps.base);
  if (trial?.updateId === updateId && isSwitched(deps)) {
    refuseStaleEpoch(deps.base, epoch, commands.nodeId);
    await moveTrafficBack(deps, byLeader);
  }
  // Otherwise the watcher has begun with that at the switch.
  if (trial !== null && verifiesQuickly(deps))
    await within(deps.clock, compareWaitMs, verifyRollbackTargets(deps, trial));
  try {
    await rollback(commands, { updateId, epoch });
  } catch (thrown) {
    if (asClusterError(thrown).code !== 'disk') throw thrown;
    // A full disk has no room for the lock. The rollback itself only renames files (P3).
    if (trial !== null && trial.updateId !== updateId) throw otherTrialError(commands, trial, updateId);
    guard(commands, byLeader);
    if (openTrial(deps.base) !== null) throw thrown;
  }
  if (trial !== null) return;
  if (undoRestart(deps, updateId)) return restartInstance(deps, drainMs.rollback);
  // An earlier attempt may have died between its switch and its restart.
  const latest = readProcess(deps);
  const isCurrent = latest?.release === readInstalled(deps.base) && hasInstalledSecrets(deps.base, latest);
  if (!isCurrent || isOutgoing(deps, latest)) await restartAfterTrial(deps);
}

async function operate(
  deps: ServiceGuardDeps,
  commands: TrialCommandDeps,
  action: 'restart' | 'stop' | 'start',
  { updateId, process, beside }: { updateId: string; process?: string; beside?: string },
): Promise<void> {
  const { base, disk, service } = deps;
  const key = `${action} ${updateId}`;
  const latest = readProcess(deps);
  const incarnation = latest?.incarnation ?? '';
  const { keys, replaces } = readOperations(base);
  const repeated = keys.includes(key);
  // The latest operation is unfinished until the incarnation has changed.
  if (repeated && (keys.at(-1) !== key || replaces !== incarnation)) return;
  const trial = openTrial(base);
  if (trial !== null) throw otherTrialError(commands, trial, updateId);
  if (process !== undefined && isStopped(base))
    throw new ClusterError('refused', `${service} is stopped`, { next: `claudecluster start ${service}` });
  // This also keeps a restart from stopping a process that still has its files open.
  if (action !== 'stop') requireUsableData(deps, readInstalled(base) ?? emptyRelease);
  // After the stop, nothing shows that a volume was unmounted under the process.
  else rememberData(deps);
  if (!repeated && action === 'start' && !isStopped(base)) {
    await startStoppedReplicas(deps);
    if (latest?.state === 'running' || latest?.idle === 'web') return recordOperation(deps, key, null);
  }
  // A restart would stop a process that cannot start again.
  if (action !== 'stop') requireNotForbidden(deps, readInstalled(base) ?? emptyRelease);
  if (beside !== undefined) chooseBeside(deps, updateId, readTarget(deps), beside);
  if (!repeated) recordOperation(deps, key, incarnation);
  if (process !== undefined && process !== webProcess) return restartProcess(deps, updateId, process);
  // They restart after `web`.
  if (action === 'restart' && process === undefined) markForRestart(deps, updateId);
  if (action !== 'stop' || !isStopped(base)) forgetUnstarted(deps);
  if (action !== 'stop') removeDurable(stopMark(base), disk);
  // The process is ending already, so a full disk must not make the repetition report a failure.
  else if (!repeated || !isStopped(base)) writeJsonAtomic(stopMark(base), { v: 1 }, disk);
  if (action === 'stop') await endBeside(deps);
  if (action === 'restart') endSuccession(deps, latest);
  if (action === 'restart' && beside === undefined && latest?.slot !== undefined) markOutgoing(deps, incarnation);
  const isDone = (): boolean => {
    const now = readProcess(deps);
    if (now?.incarnation === incarnation) return false;
    // The service manager may restart a failed unit just now, and that start sees the change too.
    return repeated || (action === 'start' && now?.state === 'running');
  };
  await restartInstance(deps, drainMs.request, isDone);
  if (action === 'restart' && beside === undefined) markWebReplaced(deps, latest);
  // Operators mount a volume after a stop, so the host must know which directories had files then.
  if (action === 'stop') rememberData(deps);
}

const operationsFile = (base: string): string => join(nodePaths(base).data, 'operations.json');

/** The recent operations, oldest first, and the incarnation that the latest one replaces. */
function readOperations(base: string): { keys: unknown[]; replaces: unknown } {
  const { keys, replaces } = readFields(operationsFile(base));
  return { keys: Array.isArray(keys) ? keys : [], replaces };
}

function recordOperation({ base, disk }: ServiceGuardDeps, key: string, replaces: string | null): void {
  const keys = [...readOperations(base).keys, key].slice(-32);
  writeJsonAtomic(operationsFile(base), { v: 1, keys, replaces }, disk);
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

/** Throws ClusterError 'refused' if the data is missing, or lies behind a link with which no process can start. */
function requireUsableData(deps: ServiceGuardDeps, release: string): void {
  requireData(deps, release);
  const { volumeProblem } = factsOf(deps, release);
  if (volumeProblem?.preventsStart) throw new ClusterError('refused', volumeProblem.seen, { next: volumeProblem.next });
}
