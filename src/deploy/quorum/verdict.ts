/** What the quorum means for a member's trial, for blame (P10), and for a revert. Pure. */

import { countWithout } from '../../rollout/quorum.ts';
import { releaseFailureKinds } from '../../rollout/record.ts';
import { waitFor } from '../../rollout/waits.ts';
import { seconds, withVerdict } from '../4-plan/blame.ts';
import { waitReason } from '../4-plan/waits.ts';
import type {
  DeploymentRecord,
  DeploymentStep,
  Host,
  HostFailure,
  HostTask,
  ServiceObservation,
} from '../model/record.ts';
import { isGated, isRevertible, limitsOf, mustCatchUp, timingOf } from '../model/task-rules.ts';
import { hostTimerKey } from '../model/timers.ts';
import { passGate, waitForMembers } from './gate.ts';
import { findMember, objectionTo, othersHaveQuorum } from './members.ts';

export type CatchUp = { kind: 'done' } | { kind: 'behind'; wait: DeploymentStep } | { kind: 'failed'; why: string };

/** A healthy member is done once it has been caught up for `soak`. Any other instance is done at once. */
export function catchUpOf({ observation, record, task, report, timer }: Host): CatchUp {
  if (!mustCatchUp(record, task)) return { kind: 'done' };
  const timing = timingOf(record, task);
  const { status = null, problem = '', caughtUpForMs = 0, behindForMs = timer('stable') } = report.member ?? {};
  if (status?.caughtUp && caughtUpForMs >= timing.soakMs) return { kind: 'done' };
  const limitMs = limitsOf(timing).stabilizeTimeoutMs;
  const behind = status === null ? `its status command has not answered${problem && ` (${problem})`}` : 'not caught up';
  if (!status?.caughtUp && Math.min(timer('stable'), behindForMs) >= timing.readyMs)
    return { kind: 'failed', why: `did not catch up within ${seconds(timing.readyMs)} (last: ${behind})` };
  if (timer('stable') >= limitMs)
    return { kind: 'failed', why: `did not stay caught up for ${seconds(timing.soakMs)}` };
  const seen = status?.caughtUp ? `caught up, checking for ${seconds(timing.soakMs)}` : behind;
  const { nodeId } = task;
  const reason = waitReason('member-catch-up', nodeId);
  return { kind: 'behind', wait: waitFor(observation, hostTimerKey('stable', nodeId), nodeId, reason, seen, limitMs) };
}

/** Applies the rules of a quorum to the plan for a host in flight. */
export function planMember(
  observation: ServiceObservation,
  record: DeploymentRecord,
  task: HostTask,
  plan: (record: DeploymentRecord) => DeploymentStep,
): DeploymentStep {
  const step = plan(record);
  if (record.deployment.quorum === undefined) return step;
  if (step.kind !== 'rollback' && step.kind !== 'rolledBack' && step.kind !== 'failed')
    return passGate(observation, record, task, step);
  const { failure } = step;
  const isAbort = step.kind === 'rollback' && failure.kind === 'operator' && task.phase !== 'rolling-back';
  if (isAbort && record.requested === 'abort' && isGated(record) && !record.deployment.quorum.acceptDowntime) {
    const { members } = observation;
    if (members === undefined) return waitForMembers(observation);
    // The service depends on this member, so its trial ends as if the abort had come later.
    if (findMember(members, task.nodeId)?.state === 'up' && objectionTo(members, task.nodeId) !== null)
      return planMember(observation, { ...record, requested: null }, task, plan);
  }
  if (!releaseFailureKinds.includes(failure.kind)) return step;
  // The state of the others at the time of the failure decides, and not that after the rollback.
  if (task.failure !== null) {
    const { cause, seen, next, lackedQuorum } = task.failure;
    if (!lackedQuorum) return step;
    return { ...step, failure: withVerdict(record, { ...failure, seen, lackedQuorum }, { recorded: { cause, next } }) };
  }
  if (observation.members === undefined) return waitForMembers(observation);
  const steadyMs = failure.kind === 'join' ? timingOf(record, task).readyMs / 2 : 0;
  return { ...step, failure: withBlame(observation, record, failure, steadyMs) };
}

/**
 * A member cannot be expected to work while the others have no quorum.
 * @param steadyMs how long they must have had it. One member shows that, because another's daemon may have restarted.
 */
function withBlame(
  { members = [], askedAtMs = 0, answeredAtMs = askedAtMs }: ServiceObservation,
  record: DeploymentRecord,
  failure: HostFailure,
  steadyMs = 0,
): HostFailure {
  const hasQuorum = othersHaveQuorum(members, failure.nodeId);
  // They must have had it when the failure was reported. A silent host delays their answers long enough for an election.
  const neededMs = Math.max(steadyMs, answeredAtMs - askedAtMs);
  const isSteady = members.length === 1 || members.some(({ caughtUpForMs = 0 }) => caughtUpForMs >= neededMs);
  if (hasQuorum && isSteady) return failure;
  const { missing } = countWithout(members, failure.nodeId);
  return withVerdict(record, failure, { lackedQuorum: { isRegained: hasQuorum, missing } });
}

/** Applies the rules of a quorum to a step that stops the deployment. */
export function planEnd(
  observation: ServiceObservation,
  record: DeploymentRecord,
  step: DeploymentStep,
): DeploymentStep {
  if ((step.kind !== 'revert' && step.kind !== 'finish') || !isGated(record)) return step;
  const isNew = step.failure?.kind === 'stability' && record.tasks.every(({ failure }) => failure !== step.failure);
  const wasClosed = record.failure?.kind === 'quorum' && step.kind === 'revert' && record.requested !== 'revert';
  if (!isNew && !wasClosed) return step;
  const { members } = observation;
  if (members === undefined) return waitForMembers(observation);
  if (step.failure !== undefined && isNew) return { ...step, failure: withBlame(observation, record, step.failure) };
  const changed = record.tasks.filter((task) => task.phase === 'committed' && isRevertible(record, task));
  const mayRevert = changed.some(({ nodeId }) => objectionTo(members, nodeId) === null);
  return mayRevert ? step : { kind: 'finish', outcome: 'failed', operatorMust: null };
}
