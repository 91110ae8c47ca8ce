/** The plan of a deployment as the CLI and MCP present it. */

import { isDown } from '../../cluster/update/record.ts';
import type { DeployPlan } from '../../deploy/service-api.ts';

export interface ShownPlan extends DeployPlan {
  /** The release already runs everywhere, so nothing is started. */
  unchanged?: true;
}

/** Pipelines are run again, so deploying the release that already runs is a success, unless an instance is down. */
export function shownPlan(plan: DeployPlan): ShownPlan {
  const { action, refusals, order } = plan;
  const isAtTarget = refusals.length > 0 && refusals.every(({ code }) => code === 'already-at-target');
  const serves = order.some(({ state }) => state === 'healthy') && !order.some(({ state }) => isDown(state));
  return action === 'deploy' && isAtTarget && serves ? { ...plan, refusals: [], unchanged: true } : plan;
}
