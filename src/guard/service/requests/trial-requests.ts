/** Begins, commits and rolls back the trial of a service. All functions throw ClusterError and errno errors. */
import { existsSync } from 'node:fs';
import { quietly, removeDurable, writeJsonAtomic } from '../../../base/files.ts';
import { nodePaths } from '../../../base/paths.ts';
import { within } from '../../../base/within.ts';
import { asClusterError, ClusterError } from '../../../errors.ts';
import { createServiceBase, emptyRelease } from '../../../services/base-directory.ts';
import { enginesOf, keepDatabases } from '../../../services/databases.ts';
import type { Fenced } from '../../../services/messages.ts';
import { openRevision } from '../../../services/secrets/revisions.ts';
import type { HostRequest } from '../../../services/service-host.ts';
import { orderMove, recordCopy } from '../../../services/writable-move.ts';
import { beginTrial } from '../../commands/activate.ts';
import { commitTrial } from '../../commands/commit.ts';
import { guard, otherTrialError, type TrialCommandDeps } from '../../commands/context.ts';
import { rollback } from '../../commands/rollback.ts';
import { refuseStaleEpoch } from '../../epoch.ts';
import { openTrial, readInstalled } from '../../trial/trial-view.ts';
import { recordPathChange } from '../data/earlier-data.ts';
import { rememberData } from '../data/missing-data.ts';
import { markGivenUp, settleOverlays } from '../data/overlay-data.ts';
import { forgetUnstarted } from '../data/unstarted.ts';
import { hasInstalledSecrets, isStopped, readProcess, readRevisions, specOf, stopMark } from '../files.ts';
import { awaitsCopy, readServiceRollback } from '../instance.ts';
import type { ServiceGuardDeps } from '../ports.ts';
import { isMismatch, verifiesQuickly, verifyForUse, verifyRollbackTargets } from '../releases/verify.ts';
import { readInstanceStart, readReplicas } from '../replicas.ts';
import { requireSoundShare } from '../slots/share.ts';
import { isOutgoing } from '../slots/slot-choice.ts';
import { chooseBeside, prepareWithoutBeside, requireOwnRelease, undoRestart } from '../slots/slot-requests.ts';
import { readBeside, readSlots } from '../slots/slots.ts';
import { drainMs, hasExecTrial, restartInstance, routeTraffic, tryRouting } from '../slots/traffic.ts';
import { requireNotForbidden } from '../start/start-plan.ts';
import { beginCounting } from '../verdict/counting.ts';
import { awaitsResponses } from '../verdict/counts.ts';
import { findTrialErrors, findUnhealthy, isSwitched, markHealthy, moveTrafficBack } from '../verdict/run.ts';
import { readSmokeState } from '../verdict/smoke.ts';
import { operate, recordOperation, requireUsableData } from './operations.ts';
import { restartAfterTrial } from './replica-requests.ts';

type Request<V> = HostRequest & { verb: V };

/** A comparison turns into a hash if the target differs or has no list, and a rollback must not wait for that, ms. */
const compareWaitMs = 2_000;
const byLeader = { cause: 'leader', why: 'requested by the leader' } as const;

export async function activateRelease(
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

export async function commitRelease(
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

/** The installed release does not show that a trial has failed if it changed only the secrets, or the floor kept it. */
function refuseIfRolledBack(deps: ServiceGuardDeps, updateId: string): void {
  const last = readServiceRollback(deps);
  if (last?.updateId !== updateId || (last.release !== last.knownGood && !last.kept)) return;
  const what = last.kept ? 'has failed' : 'has been rolled back';
  throw new ClusterError('refused', `deployment ${updateId} ${what} on this node`, { seen: last.why });
}

export async function rollBack(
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

export const hasProcess = (deps: ServiceGuardDeps): boolean =>
  [readProcess(deps), ...readReplicas(deps).values(), ...readSlots(deps).values()].some(
    (one) => one?.state === 'running',
  );
