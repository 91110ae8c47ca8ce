/** Makes hosts delete the releases and the data of a removed service. */

import pMap from 'p-map';
import type { NodeInfo } from '../../ports/membership.ts';
import { attempt } from '../../rollout/attempt.ts';
import { inspectTimeoutMs } from '../1-gather/gather.ts';
import { concurrency, type DeploymentsDeps, isOnline, readNodes, summaryOf } from '../hosts.ts';
import type { DeploymentRecord } from '../model/record.ts';
import { type KeptData, keepsDataOn, keptDataOf } from '../snapshots/removal.ts';

interface CleanOrder {
  service: string;
  epoch: number;
  kept: KeptData;
  /** How long a busy or unreachable host is asked again, ms. Default 0. */
  patienceMs?: number;
}

const repeatMs = 1_000;
const removalPatienceMs = 10_000;

/** Returns the nodes that have confirmed the deletion. Throws ClusterError 'stale-epoch'. */
export async function cleanHosts(deps: DeploymentsDeps, nodes: NodeInfo[], order: CleanOrder): Promise<NodeInfo[]> {
  const { clock, logger } = deps;
  const { service, epoch, kept, patienceMs = 0 } = order;
  const untilMs = clock.nowMs() + patienceMs;
  const clean = async (node: NodeInfo): Promise<NodeInfo[]> => {
    const request = { epoch, keepData: keepsDataOn(kept, node.nodeId) };
    const outcome = await attempt(deps, async () => {
      await deps.agents(node).call(service, 'remove', request, { timeoutMs: inspectTimeoutMs });
    });
    if (outcome.kind === 'ok') return [node];
    if (outcome.kind === 'retry' && clock.nowMs() < untilMs) return clock.sleep(repeatMs).then(() => clean(node));
    const why = outcome.kind === 'retry' ? { seen: outcome.seen } : { err: outcome.error.toJSON() };
    logger.warn({ service, nodeId: node.nodeId, ...why }, 'releases of a removed service not deleted, retrying later');
    return [];
  };
  return (await pMap(nodes, clean, { concurrency })).flat();
}

/** The last step of a removal. Returns and throws as `cleanHosts`. */
export async function cleanForRemoval(deps: DeploymentsDeps, record: DeploymentRecord): Promise<NodeInfo[]> {
  const { service, epoch, tasks, deployment } = record;
  const phases = new Map(tasks.map(({ nodeId, phase }) => [nodeId, phase]));
  const hasRemains = (node: NodeInfo): boolean => {
    const summary = summaryOf(node, service);
    if (!isOnline(node) || summary?.adopted !== undefined) return false;
    // An upload hides an absent instance from the heartbeats of the leader.
    return summary?.state === 'absent' || phases.get(node.nodeId) === 'committed' || node.nodeId === deps.selfNodeId;
  };
  const order = { service, epoch, kept: keptDataOf(deployment), patienceMs: removalPatienceMs };
  return cleanHosts(deps, (await readNodes(deps)).filter(hasRemains), order);
}
