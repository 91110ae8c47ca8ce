/** The waits that only a deployment has. Pure. */
import { noteAwait, type Timers } from '../rollout/timers.ts';
import { createWaits } from '../rollout/waits.ts';

export const deploymentWaitTexts = {
  'rotation-drain': { what: 'the load balancer to drain $1' },
  settle: { what: '$1 to settle in the load balancer' },
  rotation: { what: 'a host other than $1 to be in rotation' },
  beside: { what: '$1 to be healthy beside the old process' },
  'beside-stop': { what: 'the processes that do not serve to stop' },
  approval: { what: 'an operator to approve the one-way upgrade' },
  job: { what: '$1 to end on $2' },
};

export const { waitReason, waitCode } = createWaits(deploymentWaitTexts);

export function noteDeploymentWait(timers: Timers, key: string, nowMs: number): void {
  noteAwait(timers, key, nowMs);
  // A drain that is repeated after a lost activation does not count as time to become healthy.
  if (key.startsWith('rotation-drain:')) timers.delete(key.replace('rotation-drain:', 'health:'));
}
