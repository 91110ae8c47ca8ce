/** A host's trial as the planners of all its phases see it: where it stands, and the steps that move it on. Pure. */

import { failedStep, rollbackStep } from '../../rollout/plan.ts';
import type { FailureKind } from '../../rollout/record.ts';
import { type WaitReason, waitFor } from '../../rollout/waits.ts';
import type { DeploymentStep, Host, HostFailure } from '../model/record.ts';
import { matchesSecrets, operationOf, retires, shouldServe, staysStopped } from '../model/task-rules.ts';
import { type HostTimer, hostTimerKey } from '../model/timers.ts';
import { failureFor, failureOfRollback, lostPageOf } from './blame.ts';
import { drainMsOf } from './plan-rotation.ts';
import { waitReason } from './waits.ts';

/** Returns the failure if the host reports that it rolled this task back. */
export function reportedFailure(host: Host): HostFailure | null {
  const { record, task, report } = host;
  const last = report.lastRollback;
  if (isOnTrial(host) || last?.updateId !== record.id || last.release !== task.to) return null;
  return { ...failureOfRollback(host, last), ...(last.kept && { kept: true }) };
}

export const isOnTrial = ({ report, record }: Host): boolean => report.trial?.updateId === record.id;

export function hasCommitted(host: Host): boolean {
  const { record, task, report } = host;
  const wasChecked = task.incarnationTrial !== '';
  return (
    wasChecked &&
    operationOf(record, task) === null &&
    report.trial === null &&
    report.installed === task.to &&
    matchesSecrets(record, task, report.secrets?.committed) &&
    reportedFailure(host) === null
  );
}

export function isAsWanted({ record, task, report }: Host): boolean {
  if (retires(task)) return report.state === 'absent';
  return shouldServe(record, task) ? report.state === 'healthy' : staysStopped(report);
}

/** Rolls an open trial back. Without one there is nothing to undo. */
export function giveUp(host: Host, kind: FailureKind, seen: string): DeploymentStep {
  const { signs } = host.report;
  const failure = { ...failureFor(host, kind, seen), ...(signs && kind === 'health' && { signs }) };
  return isOnTrial(host) ? drainAndRollBack(host, { ...failure, ...lostPageOf(host) }) : failedStep(failure);
}

/** An instance that serves leaves the rotation first. */
export function drainAndRollBack({ observation, record, task }: Host, failure: HostFailure): DeploymentStep {
  const drainMs = drainMsOf(observation, record, task);
  return { ...rollbackStep(task, failure), ...(drainMs > 0 ? { drainMs } : {}) };
}

export function reasonOf({ record, task }: Host, code: 'health' | 'stability'): WaitReason {
  if (!shouldServe(record, task)) return waitReason('unknown', `${record.service} to stop on ${task.nodeId}`);
  return waitReason(code, task.nodeId, task.to.slice(0, 12));
}

/** Waits under one of the host's timers. `atMostMs` is only shown; 0 means no limit. */
export function wait(
  { observation, task: { nodeId } }: Host,
  timer: HostTimer,
  reason: WaitReason,
  seen: string,
  atMostMs: number,
): DeploymentStep {
  return waitFor(observation, hostTimerKey(timer, nodeId), nodeId, reason, seen, atMostMs);
}

export function commit(host: Host): DeploymentStep {
  const { nodeId, address } = host.task;
  return { kind: 'commit', nodeId, address, ...(isOnTrial(host) ? {} : { done: true }) };
}

export const beginSoak = ({ task, report }: Host): DeploymentStep => ({
  kind: 'trial',
  nodeId: task.nodeId,
  incarnation: report.incarnation,
});
