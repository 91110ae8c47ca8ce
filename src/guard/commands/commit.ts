/** `node commit`. The commit is a single unlink or rename, so it cannot succeed together with a rollback. */
import { join } from 'node:path';
import { readBootId } from '../../base/boot.ts';
import { createDisk, errno, quietly, removeDurable, renameDurable, writeJsonAtomic } from '../../base/files.ts';
import { nodePaths } from '../../base/paths.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import { noteCommitted } from '../../release/committed.ts';
import { beginProbation } from '../trial/probation-lifecycle.ts';
import { markDamaged } from '../trial/release-integrity.ts';
import { committedTrialFile, lastCommitFile, progressPath, type Trial } from '../trial/trial-file.ts';
import { readHealthyMarker, readInstalled, readLastRollback, readTrial } from '../trial/trial-view.ts';
import {
  acceptEpoch,
  exclusively,
  guard,
  type NodeCommandResult,
  otherTrialError,
  requireUpdateId,
  result,
  type TrialCommandDeps,
} from './context.ts';

export interface CommitRequest {
  updateId: string;
  epoch: number;
  /**
   * The process that passed the health check; a later one has proved nothing (P4). Default: any start of the release.
   */
  incarnation?: string;
}

/**
 * Commits the trial release and starts its probation. Removing trial.json is the commit, so exactly one of a concurrent
 * commit and rollback succeeds. Throws ClusterError 'usage' | 'stale-epoch' | 'trial-busy' | 'refused' |
 * 'verify-failed' | 'release-invalid' | 'disk' | 'unavailable' (the epoch could not be read; the trial continues, so
 * retry).
 */
export async function commitTrial(deps: TrialCommandDeps, request: CommitRequest): Promise<NodeCommandResult> {
  const { updateId, epoch } = request;
  requireUpdateId(updateId);
  return exclusively(deps, `commit ${updateId}`, async () => {
    await acceptEpoch(deps, epoch);
    guard(deps);
    const trial = readTrial(deps.base);
    if (trial === null) return commitAgain(deps, updateId);
    if (trial.updateId !== updateId) throw otherTrialError(deps, trial, updateId);
    requireRunning(deps, trial, request.incarnation);
    await requireIntact(deps, trial);
    // Check again, because hashing takes time. Everything from here to the commit is synchronous.
    requireRunning(deps, trial, request.incarnation);
    deps.beforeCommit?.();
    startProbation(deps, trial);
    if (!claimCommit(deps, trial)) return commitAgain(deps, updateId);
    await afterCommit(deps, trial);
    return result(deps, 'commit', updateId, true, `releases/${trial.release} is committed`);
  });
}

/**
 * Verifies the release again, because the process on trial may have modified it (P7). A damaged release is marked. That
 * makes the node unhealthy, so the trial ends immediately and with the right reason.
 */
async function requireIntact(deps: TrialCommandDeps, { release }: Trial): Promise<void> {
  try {
    await deps.verifyRelease(deps.base, release);
  } catch (thrown) {
    const { message: why } = asClusterError(thrown);
    quietly(() => markDamaged(deps.base, { release, why, at: deps.clock.wallIso() }, deps.disk));
    throw thrown;
  }
}

/** The update relies on probation, so the commit fails if probation cannot be recorded. */
function startProbation(deps: TrialCommandDeps, trial: Trial): void {
  if (deps.probation === false) return;
  try {
    beginProbation(deps.base, trial, deps.clock.wallIso(), deps.disk);
  } catch (cause) {
    const next = 'free up disk space or make the disk writable; otherwise the trial ends in a rollback';
    const seen = errno(cause) || String(cause);
    throw new ClusterError('disk', 'cannot write probation.json', { nodeId: deps.nodeId, seen, next }, cause);
  }
}

function claimCommit(deps: TrialCommandDeps, { secrets }: Trial): boolean {
  try {
    if (secrets === undefined) return removeDurable(nodePaths(deps.base).trial, deps.disk);
    renameDurable(nodePaths(deps.base).trial, join(deps.base, committedTrialFile), deps.disk);
    return true;
  } catch (cause) {
    if (errno(cause) === 'ENOENT') return false;
    const next = 'make the disk writable; otherwise the trial ends in a rollback';
    throw new ClusterError(
      'disk',
      'cannot remove trial.json',
      { nodeId: deps.nodeId, seen: errno(cause), next },
      cause,
    );
  }
}

/** The commit is complete. If this cleanup fails or is interrupted, the guard finishes it. */
async function afterCommit(deps: TrialCommandDeps, trial: Trial): Promise<void> {
  const { base, clock } = deps;
  const disk = deps.disk ?? createDisk();
  const { updateId, release } = trial;
  quietly(() => writeJsonAtomic(join(base, lastCommitFile), { updateId, release, at: clock.wallIso() }, disk));
  quietly(() => noteCommitted(base, release, clock.wallIso(), disk));
  quietly(() => removeDurable(nodePaths(base).distBak, disk));
  quietly(() => removeDurable(progressPath(base), disk));
  await deps.serviceManager.disarmTrial();
  await deps.prune(base).catch(() => {});
}

/** The last healthy process must run the trial release, and must be the one that the leader checked (P4). */
function requireRunning(deps: TrialCommandDeps, trial: Trial, incarnation: string | undefined): void {
  const marker = readHealthyMarker(deps.base);
  const runs = marker !== null && marker.release === trial.release && marker.bootId === (deps.bootId ?? readBootId());
  if (runs && (incarnation === undefined || marker.incarnation === incarnation)) return;
  const which = incarnation === undefined ? '' : ` as ${incarnation}`;
  throw new ClusterError('refused', `the release to commit is not running healthy on ${deps.nodeId}`, {
    nodeId: deps.nodeId,
    seen:
      marker === null
        ? 'no process has reported healthy since the last start'
        : `healthy: releases/${marker.release} as ${marker.incarnation}`,
    wanted: `healthy: releases/${trial.release}${which}`,
    next: 'wait until the node is healthy; otherwise it rolls back automatically',
  });
}

function commitAgain(deps: TrialCommandDeps, updateId: string): NodeCommandResult {
  const last = readLastRollback(deps.base);
  if (last?.updateId === updateId && readInstalled(deps.base) !== last.release) {
    throw new ClusterError('refused', `update ${updateId} has been rolled back on ${deps.nodeId}`, {
      nodeId: deps.nodeId,
      seen: `${last.cause}: ${last.why} (${last.at})`,
      wanted: 'a trial of this update',
      next: 'nothing can be committed; the node runs its known-good release',
    });
  }
  return result(deps, 'commit', updateId, false, 'nothing is on trial');
}
