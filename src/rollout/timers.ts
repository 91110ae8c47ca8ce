/** How long a rollout has waited. The timers belong to one leader, and the next leader starts without any. Pure. */
import { type AnyStep, isStep, nodeOf, type StepOutcome } from './record.ts';

/** When each wait began, and when each step ran first and last, by the monotonic clock, ms. */
export type Timers = Map<string, number>;

/** Steps that end a node's task. Its timers must not carry over to its next task (a revert). */
const taskEndingSteps: readonly string[] = ['commit', 'rolledBack', 'failed'];

/** Starts the timer of a wait, unless it is already running. */
export function noteAwait(timers: Timers, key: string, nowMs: number): void {
  if (!timers.has(key)) timers.set(key, nowMs);
  if (!key.startsWith('host-hold:')) return;
  // The time that another disruption holds the host counts against no limit.
  const nodeId = key.slice('host-hold:'.length);
  for (const timer of ['first:drain', 'first:activate', 'health', 'held']) timers.delete(`${timer}:${nodeId}`);
}

/**
 * Updates the timers after a step: `first:<kind>:<node>` and `last:<kind>:<node>`. A staging that will be retried also
 * records its source and attempt number. Any other staging clears its timers.
 */
export function noteStep(timers: Timers, step: AnyStep, outcome: StepOutcome, nowMs: number): void {
  // A command has completed, so the wait for the next one starts from zero.
  timers.delete('answer');
  if (isStep(step, 'stage')) {
    const nodeId = nodeOf(step) ?? '';
    const staged = `${step.release}:${nodeId}`;
    if (outcome.kind !== 'retry') {
      dropTimers(timers, (key) => key.endsWith(`:${staged}`));
      return;
    }
    timers.set(`try-${step.attempt}:${staged}`, nowMs);
    timers.set(`from:${step.from}:${staged}`, nowMs);
    noteAwait(timers, `first:stage:${staged}`, nowMs);
    timers.set(`last:stage:${staged}`, nowMs);
    return;
  }
  const mark = `${step.kind}:${'to' in step ? step.to : (nodeOf(step) ?? '')}`;
  noteAwait(timers, `first:${mark}`, nowMs);
  timers.set(`last:${mark}`, nowMs);
  const nodeId = nodeOf(step);
  // A process that replaces another one gets the full stabilization timeout.
  if (step.kind === 'trial') timers.delete(`stable:${nodeId}`);
  if (nodeId !== null && taskEndingSteps.includes(step.kind) && outcome.kind === 'ok') {
    dropTimers(timers, (key) => key.endsWith(`:${nodeId}`));
  }
}

/** Returns `RolloutObservation.waits` at `nowMs`. A running timer is at least 1. */
export function waitsAt(timers: Timers, nowMs: number): Record<string, number> {
  return Object.fromEntries([...timers].map(([key, atMs]) => [key, Math.max(1, nowMs - atMs)]));
}

export function dropTimers(timers: Timers, which: (key: string) => boolean): void {
  for (const key of [...timers.keys()]) if (which(key)) timers.delete(key);
}

/** Returns the duration of the wait that ends with this step, by the name that tasks use. */
export function endedWaits(timers: Timers, step: AnyStep, nowMs: number): Record<string, number> {
  const nodeId = nodeOf(step);
  const interrupted = timers.has(`stable:${nodeId}`) ? 'stable' : 'health';
  const parts: Record<string, string> = {
    trial: 'health',
    // A reboot has one timer from its command until the host is healthy again.
    commit: timers.has(`boot:${nodeId}`) ? 'boot' : 'stable',
    rolledBack: 'rollback',
    rollback: interrupted,
  };
  const part = parts[step.kind];
  const begun = timers.get(`${part}:${nodeId}`);
  return part === undefined || begun === undefined ? {} : { [part === 'stable' ? 'stability' : part]: nowMs - begun };
}
