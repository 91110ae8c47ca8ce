/** Between deployments, stops the processes that a deployment has left beside `web`, for example on a silent host. */

import pMap from 'p-map';
import { deploymentId } from '../../base/service-names.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import { bestEffort } from '../../rollout/attempt.ts';
import { concurrency, type DeploymentsDeps, isOnline, summaryOf } from '../hosts.ts';
import type { Definition } from '../model/definition.ts';

/** The time for a stop to appear in the heartbeats, ms. */
const restMs = 3_000;
const stopTimeoutMs = 15_000;

export interface LeftoverStopper {
  /** Reads nothing, so that an idle service costs no request (P12). */
  due(definition: Definition | null, members: NodeInfo[]): NodeInfo[];
  apply(definition: Definition | null, nodes: NodeInfo[], epoch: number): Promise<void>;
}

export function createLeftoverStopper({ agents, clock }: DeploymentsDeps, service: string): LeftoverStopper {
  let triedMs = Number.NEGATIVE_INFINITY;
  let deployedMs: number | undefined;
  return {
    due(definition, members) {
      deployedMs = definition?.running == null ? (deployedMs ?? clock.nowMs()) : undefined;
      if (deployedMs === undefined || clock.nowMs() - triedMs < restMs) return [];
      // The deployment has just sent its own stop. A later repetition covers a signal that was lost.
      const hasJustEnded = clock.nowMs() - deployedMs < restMs;
      return members.filter((node) => {
        const { beside, onTrial, oldProcess } = summaryOf(node, service) ?? {};
        if (hasJustEnded && oldProcess?.state === 'stopping') return false;
        return beside !== undefined && onTrial !== true && isOnline(node);
      });
    },
    async apply(definition, nodes, epoch) {
      triedMs = clock.nowMs();
      // A recovered store may know no deployment of the service.
      const request = { updateId: definition?.last?.id ?? deploymentId(service, clock.wallIso(), '0000000'), epoch };
      const stop = (node: NodeInfo): Promise<void> =>
        bestEffort(() => agents(node).call(service, 'stopBeside', request, { timeoutMs: stopTimeoutMs }));
      await pMap(nodes, stop, { concurrency });
    },
  };
}
