/** Every node's own answer, for people who ask how the cluster is. The leader's eyes are ../look-afresh.ts. */
import pMap from 'p-map';
import { asClusterError } from '../../errors.ts';
import type { ClientPool, NodeHealth } from '../../ports/agent.ts';

/** Timeout of one health check, ms. It is short because a user is waiting. */
const lookTimeoutMs = 1_500;
/** How many nodes are checked concurrently. */
const atOnce = 64;

export interface NodeLook {
  health: NodeHealth | null;
  /** Why the health check failed. */
  error: string;
}

/** Checks the health of each node, and returns the results by nodeId. Never throws. */
export async function lookAtNodes(
  clientPool: ClientPool,
  nodes: { nodeId: string; address: string }[],
): Promise<Map<string, NodeLook>> {
  const look = async ({ nodeId, address }: { nodeId: string; address: string }): Promise<[string, NodeLook]> => {
    try {
      const health = await clientPool.getConnection(address, nodeId).healthCheck(lookTimeoutMs);
      return [nodeId, { health, error: '' }];
    } catch (thrown) {
      return [nodeId, { health: null, error: asClusterError(thrown).message }];
    }
  };
  return new Map(await pMap(nodes, look, { concurrency: atOnce }));
}
