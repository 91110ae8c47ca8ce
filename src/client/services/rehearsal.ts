/** Has a host rehearse a deployment. For the CLI and MCP. */

import type { DeployPlan, DeployRequest } from '../../deploy/service-api.ts';
import type { Clock } from '../../ports/clock.ts';
import type { KnownImage } from '../../ports/images.ts';
import { unmask } from '../../ports/rehearsal.ts';
import type { Meter } from '../meter.ts';
import type { Session } from '../session.ts';
import { despiteElection } from './build.ts';
import { adviseOnOutput } from './output-advice.ts';

export interface RehearsalView {
  clock: Clock;
  /** Gets the last lines of the commands that failed. They may quote customers' rows. Default: nobody. */
  output?: ((lines: string[]) => Promise<void>) | undefined;
  /** Ends the rehearsal. It also ends when this process does. */
  signal?: AbortSignal;
}

/** Returns the request with the ticket of a rehearsal that has ended, and notes for the plan. Throws ClusterError. */
export async function rehearse(
  { services }: Session,
  request: DeployRequest,
  nodeId: string,
  view: RehearsalView & { meter: Meter },
  image?: KnownImage,
): Promise<{ request: DeployRequest; notes: string[] }> {
  const rehearsal = { id: view.clock.randomId(8), nodeId };
  const ask = () => services.followRehearsal({ ...rehearsal, service: request.service });
  let subject = `on ${nodeId}`;
  const metered = { verb: 'rehearsing', subject, poll: async () => ({ subject, progress: null }) };
  const output = await view.meter.during(metered, async () => {
    await despiteElection(view, () => services.startRehearsal({ ...request, rehearsal }));
    for (;;) {
      const { step, output } = await despiteElection(view, ask);
      if (step === null || view.signal?.aborted) return output;
      subject = `on ${nodeId}: ${step}`;
    }
  });
  if (output.length > 0)
    await view.output?.([...output, ...adviseOnOutput(output, { image }).map((text) => `Note: ${text}`)]);
  // A plan may be published, and a path may come from a customer's row.
  const notes = view.output ? [] : adviseOnOutput(output, { hidesPath: true, image });
  return { request: { ...request, rehearsal }, notes };
}

/** Restores what a host of 0.9.0 has masked. */
export const withWarnings = (plan: DeployPlan): DeployPlan =>
  plan.rehearsal && 'checks' in plan.rehearsal ? { ...plan, rehearsal: unmask(plan.rehearsal) } : plan;
