/**
 * The order of hosts: computes the next step from an observation and the record. Pure: the same input gives the same
 * step on any node. Crash recovery needs no code of its own, because the next leader plans from the same record (P5).
 */

import { busyNodes, type RolloutObservation, waited } from './observation.ts';
import {
  type AnyStep,
  type Failure,
  type FailureKind,
  inFlightPhases,
  isStep,
  nodeOf,
  type Rollout,
  type Step,
  type Task,
  type TaskOf,
  type Wait,
} from './record.ts';
import type { PlanRules } from './strategy.ts';
import { commonWaits, type WaitReason, waitFor } from './waits.ts';

const { waitReason } = commonWaits;

export function planStep<R extends Rollout, O extends RolloutObservation, S extends AnyStep>(
  rules: PlanRules<R, O, S>,
  observation: O,
  record: R,
): S | Wait {
  const busy = busyNodes(observation);
  const claimed = busyNodes({
    ...observation,
    underWay: observation.underWay?.filter((one) => !rules.isAside?.(one)) ?? [],
  });
  // A concurrent step may not be recorded yet, but its node already counts as in flight.
  const active = record.tasks.filter(
    (task) => inFlightPhases.includes(task.phase) || (task.phase === 'staged' && claimed.has(task.nodeId)),
  );
  if (active.length === 0) return rules.planBetweenHosts(observation, record);
  const steps: S[] = [];
  for (const task of active.filter(({ nodeId }) => !busy.has(nodeId))) {
    const step = rules.planActive(observation, record, task);
    if (step.kind !== 'await') return step;
    steps.push(step);
  }
  return (
    rules.planTogether?.(observation, record, active) ??
    planAnother(rules, observation, record, active) ??
    // Plan each host's wait once, so that all timers start now and not one after another.
    steps.find((one) => isStep(one, 'await') && waited(observation, one.key) === 0) ??
    rules.planMeanwhile?.(observation, record, active) ??
    steps[0] ??
    waitForAnswer(observation, rules.stepWaitReason)
  );
}

function planAnother<R extends Rollout, O extends RolloutObservation, S extends AnyStep>(
  rules: PlanRules<R, O, S>,
  observation: O,
  record: R,
  active: TaskOf<R>[],
): S | null {
  const { canary, maxUnavailableWorkers } = record.options;
  const mayContinue = record.failure === null && record.requested === null && (!canary || record.canaryPassed);
  if (!mayContinue || active.length >= maxUnavailableWorkers) return null;
  const begun = new Set(active);
  const next = record.tasks.find((task) => task.phase === 'staged' && !begun.has(task));
  const step = next && rules.planAnother(observation, record, next, active);
  return step?.kind === 'drain' ? step : null;
}

/** Returns the keys of the waits of all hosts in flight, so that their timers run concurrently. */
export function awaited<R extends Rollout, O extends RolloutObservation, S extends AnyStep>(
  rules: PlanRules<R, O, S>,
  observation: O,
  record: R,
): string[] {
  const busy = busyNodes(observation);
  const active = record.tasks.filter((task) => inFlightPhases.includes(task.phase) && !busy.has(task.nodeId));
  const steps = active.map((task) => rules.planActive(observation, record, task));
  return steps.flatMap((step) => (isStep(step, 'await') ? [step.key] : []));
}

/** Waits while every host in flight is running a command. Each command has its own timeout. */
export function waitForAnswer<S extends AnyStep>(
  observation: RolloutObservation,
  reasonOf: (step: S) => WaitReason,
): Wait {
  const [first, ...others] = (observation.underWay ?? []) as S[];
  const seen = others.length === 0 ? 'in progress' : `in progress, along with ${others.length} more`;
  if (first === undefined) return waitFor(observation, 'answer', null, waitReason('response'), seen, 0);
  return waitFor(observation, 'answer', nodeOf(first), reasonOf(first), seen, 0);
}

/** Pauses after the first node until an operator resumes the rollout or the canary period ends. */
export function planCanary(observation: RolloutObservation, record: Rollout, toGo: number): Step | null {
  const { canary, canaryMs } = record.options;
  const first = record.tasks.find((task) => task.phase === 'committed');
  if (!canary || record.canaryPassed || record.revertBegun || first === undefined) return null;
  if (canaryMs > 0 && waited(observation, 'canary') >= canaryMs) return { kind: 'canaryPassed' };
  const seen = `the canary ${first.nodeId} is committed, ${toGo} nodes to go`;
  return waitFor(observation, 'canary', first.nodeId, waitReason('operator'), seen, canaryMs);
}

/** The kind of failure for each cause of a rollback. */
export const kindOfCause: Record<string, FailureKind> = {
  boots: 'start',
  'healthy-deadline': 'health',
  'commit-deadline': 'stability',
  unhealthy: 'stability',
  probation: 'stability',
  errors: 'stability',
  operator: 'operator',
  // The release is not to blame for a disk that corrupts files.
  'trial-unreadable': 'unknown',
  damaged: 'unknown',
};

export function failureOf(
  task: Task,
  kind: FailureKind,
  seen: string,
  wanted: string,
  next: string,
  evidence: string[] = [],
): Failure {
  return { nodeId: task.nodeId, kind, phase: task.phase, seen, wanted, next, evidence };
}

/** Ends the task of the failure's host, which has nothing to roll back. */
export const failedStep = <F extends Failure>(failure: F): Step<F> => ({
  kind: 'failed',
  nodeId: failure.nodeId,
  failure,
});

export function rollbackStep<F extends Failure>({ nodeId, address }: Task, failure: F): Step<F> {
  return { kind: 'rollback', nodeId, address, failure };
}
