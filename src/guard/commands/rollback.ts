/** `node rollback`: runs the guard's rollback at the request of the leader or an operator. */
import { join } from 'node:path';
import { readBootId } from '../../base/boot.ts';
import { readFields } from '../../base/strict-fields.ts';
import { ClusterError } from '../../errors.ts';
import { refuseStaleEpoch } from '../epoch.ts';
import type { GuardResult } from '../trial/guard.ts';
import { lastCommitFile, type Trial } from '../trial/trial-file.ts';
import { readHealthyMarker, readInstalled, readLastRollback, readTrial } from '../trial/trial-view.ts';
import {
  exclusively,
  guard,
  type NodeCommandResult,
  otherTrialError,
  requireUpdateId,
  result,
  type TrialCommandDeps,
} from './context.ts';

export interface RollbackRequest {
  /** The leader sets `updateId` and `epoch`. An operator may omit them. */
  updateId?: string;
  epoch?: number;
  why?: string;
}

/**
 * Rolls back to the known-good release and requests a restart. It needs nothing from the trial release.
 * Throws ClusterError 'usage' | 'stale-epoch' | 'trial-busy' | 'refused' | 'operator-needed' | 'disk' |
 * 'service-manager'.
 */
export async function rollback(deps: TrialCommandDeps, request: RollbackRequest): Promise<NodeCommandResult> {
  const { updateId, epoch } = request;
  if (updateId !== undefined) requireUpdateId(updateId);
  return exclusively(deps, `rollback ${updateId ?? ''}`.trim(), async () => {
    // Neither query the store nor save the epoch: a rollback must work without quorum (P3).
    if (epoch !== undefined) refuseStaleEpoch(deps.base, epoch, deps.nodeId);
    const armed = readTrial(deps.base);
    const first = guard(deps);
    const trial = readTrial(deps.base);
    if (trial === null) return rollbackAgain(deps, updateId, { first, armed });
    if (updateId !== undefined && trial.updateId !== updateId) throw otherTrialError(deps, trial, updateId);
    const cause = epoch === undefined ? 'operator' : 'leader';
    const done = guard(deps, {
      cause,
      why: request.why ?? `requested by ${cause === 'leader' ? 'the leader' : 'an operator'}`,
    });
    if (done.rolledBack === null) throw notRolledBack(deps, trial, done);
    await deps.serviceManager.disarmTrial();
    if (!runsKnownGood(deps, trial)) await deps.serviceManager.requestRestart(`rollback of update ${trial.updateId}`);
    return result(
      deps,
      'rollback',
      trial.updateId,
      true,
      `releases/${trial.release} was rolled back: ${done.rolledBack.why}`,
    );
  });
}

function notRolledBack(deps: TrialCommandDeps, trial: Trial, done: GuardResult): ClusterError {
  const { nodeId } = deps;
  const seen = done.notes.join('; ');
  if (done.action === 'disk-refused') {
    return new ClusterError('disk', `${nodeId} could not roll back`, {
      nodeId,
      seen,
      next: 'make the disk writable, then roll back again',
    });
  }
  return new ClusterError('operator-needed', `${nodeId} has no complete release to roll back to`, {
    nodeId,
    seen,
    wanted: `releases/${trial.knownGood} or another complete release`,
    next: 'stage a good release on this node, then roll back again',
  });
}

/**
 * Detects that the guard has already started the known-good release during this trial, because the disk was not
 * writable. The leader may then have moved on to the next node, and a restart would stop a second voter (P1). If this
 * is wrong, the supervisor still detects that the running release differs from the installed one.
 */
function runsKnownGood(deps: TrialCommandDeps, armed: Trial | null): boolean {
  const marker = readHealthyMarker(deps.base);
  if (marker === null || marker.release !== readInstalled(deps.base)) return false;
  return marker.bootId === (deps.bootId ?? readBootId()) && (armed === null || marker.atMs > armed.startedAtMs);
}

interface InitialGuardRun {
  /** The result of the guard's initial cleanup run. */
  first: GuardResult;
  /** The trial as it was before that run. */
  armed: Trial | null;
}

async function rollbackAgain(
  deps: TrialCommandDeps,
  updateId: string | undefined,
  { first, armed }: InitialGuardRun,
): Promise<NodeCommandResult> {
  const { nodeId, base } = deps;
  const last = readLastRollback(base);
  if (first.rolledBack !== null) {
    if (!runsKnownGood(deps, armed)) {
      await deps.serviceManager.requestRestart('an interrupted rollback was finished');
    }
    return result(
      deps,
      'rollback',
      first.rolledBack.updateId,
      true,
      `an interrupted rollback was finished: ${first.rolledBack.why}`,
    );
  }
  if (updateId === undefined) {
    throw new ClusterError('refused', `${nodeId} is not on trial`, {
      nodeId,
      seen: `releases/${readInstalled(base) ?? '?'} is committed`,
      wanted: 'a trial',
      next: 'to return to an earlier release: claudecluster releases list, then claudecluster update HASH',
    });
  }
  if (last?.updateId !== updateId && readFields(join(base, lastCommitFile)).updateId === updateId) {
    throw new ClusterError('refused', `update ${updateId} is committed on ${nodeId}`, {
      nodeId,
      seen: 'its trial has ended in a commit',
      wanted: 'a trial',
      next: `while the update runs: claudecluster updates revert ${updateId}; afterwards: claudecluster update PREVIOUS_HASH`,
    });
  }
  // The switch may have happened without its restart. The healthy process must run the installed release.
  const marker = readHealthyMarker(base);
  const installed = readInstalled(base);
  if (
    last?.updateId === updateId &&
    marker !== null &&
    marker.release === last.release &&
    marker.release !== installed
  ) {
    await deps.serviceManager.requestRestart(`rollback of update ${updateId}`);
  }
  return result(deps, 'rollback', updateId, false, 'nothing is on trial');
}
