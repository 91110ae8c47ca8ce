/** Constructors for the steps that several planner rules return. */
import { waited } from './facts.ts';
import type { Failure, FailureKind } from './failure.ts';
import type { Observation } from './observation.ts';
import type { NodeTask } from './record.ts';
import type { Step } from './step.ts';
import type { WaitReason } from './waits.ts';

/** Returns a wait with its reason, the current state and its time limit (0: no limit). */
export function waitFor(
  observation: Observation,
  key: string,
  nodeId: string | null,
  { code, what }: WaitReason,
  seen: string,
  atMostMs: number,
): Step {
  return { kind: 'await', key, waiting: { nodeId, code, what, seen, waitedMs: waited(observation, key), atMostMs } };
}

export function failureOf(
  task: NodeTask,
  kind: FailureKind,
  seen: string,
  wanted: string,
  next: string,
  evidence: string[],
): Failure {
  return { nodeId: task.nodeId, kind, phase: task.phase, seen, wanted, next, evidence };
}

export function nextAfter(kind: FailureKind, nodeId: string): string {
  if (kind === 'operator') return 'start a new update when you are ready';
  const ours = kind === 'activate' || kind === 'unknown' || kind === 'quorum';
  return ours
    ? `check the log of ${nodeId}, fix the cause, then start the update again`
    : 'fix the build, then update to the fixed release';
}

export function rollBack(task: NodeTask, kind: FailureKind, seen: string, wanted: string, evidence: string[]): Step {
  const failure = failureOf(task, kind, seen, wanted, nextAfter(kind, task.nodeId), evidence);
  return { kind: 'rollback', nodeId: task.nodeId, address: task.address, failure };
}

export function failStep(
  task: NodeTask,
  kind: FailureKind,
  seen: string,
  wanted: string,
  next: string,
  evidence: string[],
): Step {
  return { kind: 'failed', nodeId: task.nodeId, failure: failureOf(task, kind, seen, wanted, next, evidence) };
}
