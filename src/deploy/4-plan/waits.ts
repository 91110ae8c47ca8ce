/** The waits that only a deployment has. Pure. */

import { type AnyStep, nodeOf, type StepOutcome } from '../../rollout/record.ts';
import { dropTimers, noteAwait, noteStep, type Timers } from '../../rollout/timers.ts';
import { createWaits } from '../../rollout/waits.ts';

export const deploymentWaitTexts = {
  'rotation-drain': { what: 'the load balancer to drain $1' },
  settle: { what: '$1 to settle in the load balancer' },
  rotation: { what: 'a host other than $1 to be in rotation' },
  beside: {
    what: '$1 to be healthy beside the old process',
    shown: '$1 to be healthy before it gets requests',
    release: 1,
  },
  'beside-stop': { what: 'the processes that do not serve to stop' },
  'old-stop': { what: 'the old process on $1 to stop' },
  approval: { what: 'an operator to approve the one-way upgrade' },
  'member-quorum': { what: 'a safe moment to stop $1 on $2' },
  'member-leader': { what: 'another member of $1 to take over from $2' },
  'member-catch-up': { what: '$1 to be caught up' },
  'member-holds': { what: 'the host holds of all members of $1 that are down' },
  snapshot: { what: 'the snapshot of $1' },
  pages: { what: 'the pages of $1' },
  job: { what: '$1 to end on $2' },
};

export const { waitReason, waitCode, describeWait } = createWaits(deploymentWaitTexts);

/** Says why a process may take long to stop, and which field of the manifest limits that. */
export function describeStop(stopMs: number, settings?: { processes?: unknown }): string {
  // With `processes`, `stopMs` includes the time of the workers, and the record lacks that of `web` alone.
  const time = settings?.processes === undefined ? `up to ${stopMs / 1000}s` : 'time';
  return `open requests, such as event streams and WebSockets, get ${time} to finish (\`stop\` in the manifest)`;
}

export function noteDeploymentWait(timers: Timers, key: string, nowMs: number): void {
  noteAwait(timers, key, nowMs);
  const [kind, nodeId] = key.split(':');
  // The time at a closed gate counts against its own limit alone, and that begins anew after any progress.
  if (kind === 'quorum' || kind === 'hand-over')
    for (const timer of ['first:drain', 'first:activate', 'health']) timers.delete(`${timer}:${nodeId}`);
  if (!['quorum', 'members', 'answer'].includes(kind ?? '')) dropTimers(timers, (one) => one.startsWith('quorum:'));
  // A drain that is repeated after a lost activation does not count as time to become healthy.
  if (key.startsWith('rotation-drain:')) timers.delete(key.replace('rotation-drain:', 'health:'));
}

/** `done:stopBeside:NODE` runs while the latest stop on that host has succeeded. */
export function noteDeploymentStep(timers: Timers, step: AnyStep, outcome: StepOutcome, nowMs: number): void {
  noteStep(timers, step, outcome, nowMs);
  if (step.kind !== 'stopBeside') return;
  const key = `done:stopBeside:${nodeOf(step)}`;
  if (outcome.kind === 'ok') timers.set(key, nowMs);
  else timers.delete(key);
}
