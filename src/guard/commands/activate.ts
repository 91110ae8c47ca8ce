/** `node activate`. The order of its steps guarantees that no release runs without a rollback target. */
import { join } from 'node:path';
import { readBootId } from '../../base/boot.ts';
import { createDisk, quietly } from '../../base/files.ts';
import { nodePaths } from '../../base/paths.ts';
import { ClusterError } from '../../errors.ts';
import { noteCommitted } from '../../release/committed.ts';
import { armTrial, disarm, switchTo, type TrialOptions, trialOptions } from '../trial/arm.ts';
import { endProbation } from '../trial/probation-lifecycle.ts';
import { completeReleases } from '../trial/release-integrity.ts';
import type { Trial } from '../trial/trial-file.ts';
import { readInstalled, readLastRollback, readTrial, readTrialView } from '../trial/trial-view.ts';
import { requireSupportedRelease } from '../trial/unsupported-releases.ts';
import {
  acceptEpoch,
  exclusively,
  guard,
  type NodeCommandResult,
  requireBuildHash,
  requireUpdateId,
  result,
  type TrialCommandDeps,
} from './context.ts';

export interface TrialRequest extends Partial<TrialOptions> {
  release: string;
  updateId: string;
  epoch: number;
}

/**
 * Puts a staged release on trial: verify (P7), epoch (P6), arm, switch, request the restart. A repeated call for the
 * same trial requests the restart again if the release has not started yet.
 * Throws ClusterError 'usage' | 'not-found' | 'verify-failed' | 'stale-epoch' | 'trial-busy' | 'quarantined' |
 * 'refused' (signature, version or unknown epoch) | 'operator-needed' | 'service-manager' | 'disk'. After an error nothing is
 * switched, unless only the restart request failed: then the trial stays open, with its limits.
 * @param aroundStop surrounds the steps that stop the running release, and may refuse them
 */
export async function beginTrial(
  deps: TrialCommandDeps,
  request: TrialRequest,
  aroundStop: (stop: () => Promise<void>) => Promise<void> = (stop) => stop(),
): Promise<NodeCommandResult> {
  const { release, updateId, epoch } = request;
  requireUpdateId(updateId);
  requireBuildHash(release);
  const options = trialOptions(request);
  return exclusively(deps, `activate ${updateId}`, async () => {
    await deps.verifyRelease(deps.base, release);
    await acceptEpoch(deps, epoch);
    guard(deps);
    const trial = readTrial(deps.base);
    if (trial !== null) return activateAgain(deps, request, trial);
    if (readInstalled(deps.base) === release && deps.secrets === undefined) {
      return result(deps, 'activate', updateId, false, `releases/${release} is already installed and committed`);
    }
    refuseFailedBefore(deps, request);
    const dir = join(nodePaths(deps.base).releases, release);
    requireSupportedRelease(deps.base, dir);
    await deps.admit?.(dir, release);
    const knownGood = requireRollbackTarget(deps);
    const { nodeId, service, clock } = deps;
    await aroundStop(() => {
      const stamp = {
        id: clock.randomId(8),
        bootId: deps.bootId ?? readBootId(),
        startedAtMs: clock.nowMs(),
        armedAt: clock.wallIso(),
        ...(deps.secrets === undefined ? {} : { secrets: deps.secrets }),
      };
      return putOnTrial(deps, { v: 1, service, updateId, release, knownGood, epoch, ...stamp, ...options });
    });
    return result(deps, 'activate', updateId, true, `${nodeId} is on trial with releases/${release}`);
  });
}

async function putOnTrial(deps: TrialCommandDeps, trial: Trial): Promise<void> {
  const disk = deps.disk ?? createDisk();
  // The list may lack the running release, because a commit records it only if the disk allows.
  quietly(() => noteCommitted(deps.base, trial.knownGood, trial.armedAt, disk));
  armTrial(deps.base, trial, disk);
  try {
    await deps.serviceManager.armTrial();
    switchTo(deps.base, trial.release, disk);
    // The running release is now the rollback target, so its probation ends. A leftover file is ignored during a trial.
    quietly(() => endProbation(deps.base, disk));
  } catch (cause) {
    disarm(deps.base, trial, disk);
    await deps.serviceManager.disarmTrial();
    throw cause;
  }
  // From here on the trial stays open: a restart request that failed may still have been carried out, and then the
  // trial release is running. Its limits apply either way, and a repeated call retries the request.
  await deps.serviceManager.requestRestart(`update ${trial.updateId}: trial of ${trial.release}`);
}

async function activateAgain(deps: TrialCommandDeps, request: TrialRequest, trial: Trial): Promise<NodeCommandResult> {
  const { release, updateId } = request;
  if (trial.updateId !== updateId || trial.release !== release || trial.secrets !== deps.secrets) {
    throw new ClusterError('trial-busy', `${deps.nodeId} is on trial for another update or release`, {
      nodeId: deps.nodeId,
      seen: `update ${trial.updateId}, releases/${trial.release}`,
      wanted: `no trial, or the trial of update ${updateId} with releases/${release}`,
      next: `end that trial first: claudecluster node rollback --update ${trial.updateId}`,
    });
  }
  const hasStarted = (): boolean => readTrialView(deps.base, deps.clock, deps.bootId)?.bootsUsed !== 0;
  if (!hasStarted()) await deps.serviceManager.armTrial();
  if (hasStarted()) return result(deps, 'activate', updateId, false, 'already on trial');
  // Either the previous command died before it requested the restart, or that restart is still under way.
  await deps.serviceManager.requestRestart(`update ${updateId}: trial of ${release}`, release);
  return result(deps, 'activate', updateId, false, 'already on trial; requested the restart again');
}

/** A late or duplicate command of the same update must not reactivate a release that this node just rolled back. */
function refuseFailedBefore(deps: TrialCommandDeps, request: TrialRequest): void {
  const last = readLastRollback(deps.base);
  if (last === null || last.updateId !== request.updateId || last.release !== request.release) return;
  throw new ClusterError(
    'quarantined',
    `this update's trial of releases/${request.release} has been rolled back here`,
    {
      nodeId: deps.nodeId,
      seen: `${last.cause}: ${last.why} (${last.at})`,
      wanted: 'an update that this node has not rolled back',
      next: 'start a new update, with another build or with the quarantine lifted',
    },
  );
}

/** Returns the installed release, and throws if it cannot serve as the rollback target. */
function requireRollbackTarget(deps: TrialCommandDeps): string {
  const installed = readInstalled(deps.base);
  if (installed !== null && completeReleases(deps.base).includes(installed)) return installed;
  throw new ClusterError('operator-needed', `${deps.nodeId} has no release to roll back to`, {
    nodeId: deps.nodeId,
    seen:
      installed === null
        ? 'dist is not a link to a release'
        : `releases/${installed} lacks index.js, guard.js or version.json`,
    wanted: 'dist -> releases/<hash>, complete',
    next: 'restart the supervisor to convert a plain dist/ directory into a release, or install a complete release',
  });
}
