/**
 * Keeps one instance in rotation while none is healthy. A load balancer without hosts rejects every request, whereas an
 * application whose health check fails often still serves some.
 */

import pMap from 'p-map';
import type { NodeInfo } from '../../ports/membership.ts';
import { webProcess } from '../../ports/services.ts';
import { bestEffort } from '../../rollout/attempt.ts';
import { matchesPlacement } from '../../services/spec.ts';
import { concurrency, type DeploymentsDeps, isOnline, pollReports, summaryOf } from '../hosts.ts';
import { type Definition, findRelease } from '../model/definition.ts';
import { reportedWeb, selects, summarisedWeb } from '../model/processes.ts';

/** The instance of an offline node may still serve, so an unhealthy one joins it only after this long, ms. */
const offlineGraceMs = 30_000;
/** The time for a change to appear in the heartbeats, ms. */
const restMs = 3_000;
/** Maximum number of hosts that are asked to confirm an outage. */
const maxAsked = 8;

export interface LastResortChange {
  /** The first of these that responds becomes the last resort. */
  candidates: NodeInfo[];
  /** These stop being one. */
  relieved: NodeInfo[];
}

export interface LastResortKeeper {
  /** Reads nothing, so that an idle service costs no request (P12). */
  due(definition: Definition | null, members: NodeInfo[]): LastResortChange | null;
  apply(change: LastResortChange, epoch: number): Promise<void>;
}

export function createLastResortKeeper(deps: DeploymentsDeps, service: string): LastResortKeeper {
  const { clock, logger } = deps;
  let outageSinceMs: number | null = null;
  let changedMs = Number.NEGATIVE_INFINITY;
  const stateOf = (node: NodeInfo) => summarisedWeb(summaryOf(node, service));

  const findChange = (definition: Definition, members: NodeInfo[]): LastResortChange | null => {
    const named = members.filter((node) => summaryOf(node, service)?.lastResort === true);
    const withoutWeb = named.filter((node) => stateOf(node) === 'absent' && summaryOf(node, service)?.processes);
    if (withoutWeb.length > 0) return { candidates: [], relieved: withoutWeb };
    const healthy = members.filter((node) => stateOf(node) === 'healthy');
    if (named.length > 0 || healthy.length > 0) {
      outageSinceMs = null;
      const relieved =
        healthy.length === 0 ? named.slice(1) : named.filter((node) => healthy.some((other) => other !== node));
      return relieved.length === 0 ? null : { candidates: [], relieved };
    }
    outageSinceMs ??= clock.nowMs();
    const instances = members.filter((node) => stateOf(node) !== 'absent');
    const release = findRelease(definition, definition.current)?.settings;
    const offline = members.filter(
      (node) => !isOnline(node) && matchesPlacement(definition.hosts, node) && selects(release, webProcess, node),
    ).length;
    if (instances.length + offline < 2 || (offline > 0 && clock.nowMs() - outageSinceMs < offlineGraceMs)) return null;
    const candidates = ['unhealthy', 'starting'].flatMap((state) => instances.filter((one) => stateOf(one) === state));
    return candidates.length === 0 ? null : { candidates: candidates.slice(0, maxAsked), relieved: [] };
  };

  return {
    due(definition, members) {
      if (definition?.current == null) return null;
      const change = findChange(definition, members);
      return clock.nowMs() - changedMs < restMs ? null : change;
    },
    async apply({ candidates, relieved }, epoch) {
      changedMs = clock.nowMs();
      const set = (node: NodeInfo, on: boolean): Promise<void> =>
        bestEffort(async () => {
          await deps.agents(node).call(service, 'lastResort', { epoch, on }, { timeoutMs: restMs });
          if (on) logger.warn({ service, nodeId: node.nodeId }, 'no instance is healthy; this one stays in rotation');
        });
      await pMap(relieved, (node) => set(node, false), { concurrency });
      // The heartbeats may be seconds old.
      const { reports } = await pollReports(deps, service, candidates);
      const chosen = candidates.find(({ nodeId }) => reports.has(nodeId));
      if (chosen !== undefined && ![...reports.values()].some((report) => reportedWeb(report) === 'healthy'))
        await set(chosen, true);
    },
  };
}
