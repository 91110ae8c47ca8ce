/** Ends a deployment that has failed, or that an operator has stopped. Pure. */

import {
  type DeploymentRecord,
  type DeploymentStep,
  type HostFailure,
  type HostTask,
  isDown,
} from '../model/record.ts';
import { isBackOnOldRelease, isRevertible, revertsOnStop } from '../model/task-rules.ts';

export const canRevert = (record: DeploymentRecord): boolean =>
  record.tasks.some((task) => task.phase === 'committed' && isRevertible(record, task));

/** @param failure the reason, if the record does not have it yet */
export function planStop(record: DeploymentRecord, failure?: HostFailure): DeploymentStep {
  const reason = failure === undefined ? {} : { failure };
  const decision = decideStop(gatherStopFacts(record, failure));
  switch (decision.kind) {
    case 'revert':
      return { kind: 'revert', ...reason };
    case 'record-failure':
      return { kind: 'overlap', failure: decision.failure };
    case 'finish':
      return { kind: 'finish', outcome: decision.outcome, operatorMust: null, ...reason };
  }
}

interface StopFacts {
  /** The deployment returns its committed hosts when it stops, and has such a host. */
  reverts: boolean;
  /** Null if the record has the reason. */
  newFailure: HostFailure | null;
  /** The deployment still runs, and has started processes beside the serving ones. */
  runsBeside: boolean;
  /** A host is back on the release that it ran before. */
  hasRolledBack: boolean;
}

function gatherStopFacts(record: DeploymentRecord, failure: HostFailure | undefined): StopFacts {
  const { isFirst, action, beside } = record.deployment;
  return {
    reverts: revertsOnStop(record) && canRevert(record),
    newFailure: failure ?? null,
    runsBeside: beside !== undefined && record.state === 'running',
    hasRolledBack: !isFirst && action !== 'restart' && record.tasks.some(isBackOnOldRelease),
  };
}

type StopDecision =
  | { kind: 'revert' }
  /** The deployment ends in a later step. */
  | { kind: 'record-failure'; failure: HostFailure }
  | { kind: 'finish'; outcome: 'rolled-back' | 'failed' };

/** The first rule that applies decides. */
function decideStop({ reverts, newFailure, runsBeside, hasRolledBack }: StopFacts): StopDecision {
  if (reverts) return { kind: 'revert' };
  // The host may recover while the processes beside stop, and the deployment must not continue without them.
  if (newFailure !== null && runsBeside) return { kind: 'record-failure', failure: newFailure };
  return { kind: 'finish', outcome: hasRolledBack ? 'rolled-back' : 'failed' };
}

/** A revert passes hosts that are down or unreachable. It stops if the old release fails on a host that served. */
export function stopsRevert({ direction, phase, failure, stateBefore }: HostTask): boolean {
  if (direction !== 'back' || failure === null) return false;
  if (failure.kind === 'operator' || failure.kind === 'quorum') return true;
  const hasOldReleaseFailed = phase === 'rolled-back' || failure.beside === true;
  return hasOldReleaseFailed && !isDown(stateBefore) && failure.excused !== true;
}

export function finishRevert(record: DeploymentRecord): DeploymentStep {
  const left = record.tasks.filter(
    ({ direction, phase, failure }) => direction === 'back' && phase !== 'committed' && failure?.postponed !== true,
  );
  const { service, failure } = record;
  const { isFirst, action } = record.deployment;
  if (left.length === 0) {
    const hasFailed = isFirst && failure !== null && failure.kind !== 'operator';
    return { kind: 'finish', outcome: hasFailed ? 'failed' : 'reverted', operatorMust: null };
  }
  const repair = action === 'secrets' ? 'start' : 'rollback';
  const command = `claudecluster ${isFirst ? 'services remove' : repair} ${service}`;
  const requiredAction = `the revert did not complete on ${left.map(({ nodeId }) => nodeId).join(', ')}: check \`claudecluster services show ${service}\`, then deploy a fixed release or run \`${command}\``;
  return { kind: 'finish', outcome: 'failed', operatorMust: requiredAction };
}
