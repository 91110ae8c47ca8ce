/** Polls the health of nodes, so that all results are fresh when the last one arrives. */
import pMap from 'p-map';
import { asClusterError } from '../errors.ts';
import type { ClientPool, NodeHealth } from '../ports/agent.ts';
import type { Clock } from '../ports/clock.ts';
import type { NodeInfo } from '../ports/membership.ts';

/** Timeout of one health check, ms. */
const healthCheckTimeoutMs = 2_000;
/** A health check older than this is repeated before the leader decides, ms. */
const freshMs = 500;
const secondLookTimeoutMs = 1_000;

/** Maximum number of concurrent health checks. */
const atOnce = 64;

interface Look {
  health: NodeHealth | null;
  healthError: string;
}

/**
 * Returns the health of each node, by nodeId. If a slow node delays the round, the responding nodes are polled again: a
 * node must not be committed because it was healthy two seconds ago (P4).
 */
export async function lookAfresh(
  deps: { clientPool: ClientPool; clock: Clock },
  infos: NodeInfo[],
): Promise<Map<string, Look>> {
  const beganMs = deps.clock.nowMs();
  const looks = new Map<string, Look>();
  const lookAt = (timeoutMs: number) => async (info: NodeInfo) => {
    looks.set(info.nodeId, await look(deps.clientPool, info, timeoutMs));
  };
  await pMap(infos, lookAt(healthCheckTimeoutMs), { concurrency: atOnce });
  if (deps.clock.nowMs() - beganMs <= freshMs) return looks;
  const answered = infos.filter(({ nodeId }) => looks.get(nodeId)?.health !== null);
  await pMap(answered, lookAt(secondLookTimeoutMs), { concurrency: atOnce });
  return looks;
}

async function look(clientPool: ClientPool, info: NodeInfo, timeoutMs: number): Promise<Look> {
  if (info.status === 'pending_approval') return { health: null, healthError: 'pending approval' };
  try {
    return {
      health: await clientPool.getConnection(info.address, info.nodeId).healthCheck(timeoutMs),
      healthError: '',
    };
  } catch (thrown) {
    // A stale channel would respond late, so the next health check reconnects.
    clientPool.closeConnection(info.address);
    return { health: null, healthError: asClusterError(thrown).message };
  }
}
