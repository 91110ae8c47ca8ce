/** Decides what a deployment of the release that already runs amounts to: nothing, a repair, or a refusal. */
import { isDown } from '../../deploy/model/record.ts';
import type { DeployPlan } from '../../deploy/service-api.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Meter } from '../meter.ts';
import type { ShownPlan } from './plan-text.ts';

/** The time for the leader to repair the other hosts, and for a process that kept crashing to become healthy. */
const recoveryMs = 90_000;
const askEveryMs = 1_000;

interface Asking {
  clock: Pick<Clock, 'nowMs' | 'sleep'>;
  meter: Meter;
  /** Plans the same request again. */
  ask(): Promise<DeployPlan>;
}

const isAtTarget = ({ action, refusals }: DeployPlan): boolean =>
  action === 'deploy' && refusals.length > 0 && refusals.every(({ code }) => code === 'already-at-target');
const serves = ({ order }: DeployPlan): boolean =>
  order.some(({ state }) => state === 'healthy') && !order.some(({ state }) => isDown(state));
const hasRecovered = (plan: DeployPlan): boolean => serves(plan) && plan.damaged === undefined;

/**
 * Pipelines are run again, so deploying the release that already runs is a success, unless an instance is down. If that
 * release was damaged, this waits for the result of its repair. Never rejects.
 */
export async function settleSameRelease(plan: DeployPlan, asking: Asking): Promise<ShownPlan> {
  if (!isAtTarget(plan)) return plan;
  const hadDamage = plan.repaired !== undefined || plan.damaged !== undefined;
  const step = { verb: 'repairing', subject: plan.service };
  const last = hadDamage ? await asking.meter.during(step, () => awaitRecovery(plan, asking)) : plan;
  const isIntactOn = (nodeId: string): boolean =>
    !last.damaged?.includes(nodeId) && last.order.some((host) => host.nodeId === nodeId && host.state !== 'offline');
  const repaired = [...new Set([...(plan.repaired ?? []), ...(plan.damaged?.filter(isIntactOn) ?? [])])];
  if (repaired.length === 0) return serves(last) ? { ...last, refusals: [], unchanged: true } : last;
  return { ...last, refusals: [], repaired, repair: hasRecovered(last) ? 'succeeded' : 'failed' };
}

async function awaitRecovery(first: DeployPlan, { clock, ask }: Asking): Promise<DeployPlan> {
  const untilMs = clock.nowMs() + recoveryMs;
  let last = first;
  while (!hasRecovered(last) && clock.nowMs() < untilMs) {
    await clock.sleep(askEveryMs);
    // The repair has happened, so a change of the leader must not hide it behind an error.
    const next = await ask().catch(() => null);
    if (next !== null && isAtTarget(next)) last = next;
  }
  return last;
}
