/** Explains a refusal by a cluster whose release has no services: it finds the nodes that need an update. */
import type { ClusterStatus, NodeStatusView } from '../cluster/control/status.ts';
import { asClusterError, ClusterError } from '../errors.ts';
import { createChannel } from './channel.ts';
import { isUnknownCall } from './errors.ts';
import type { FailoverOptions } from './failover-client.ts';
import { clusterMethods } from './methods.ts';
import type { Proto } from './proto.ts';

interface SearchDeps extends Pick<FailoverOptions, 'tls' | 'channel' | 'reach'> {
  proto: Proto;
  status(): Promise<ClusterStatus>;
}

/** Whether a call was refused because the node's release has no services. */
export function lacksServices(error: unknown): boolean {
  return error instanceof ClusterError && error.code === 'refused' && isUnknownCall(error);
}

const refusalMs = 30_000;

/**
 * Repeats the refusal of an older cluster for a while. Finding it out asks every node, including those that time out,
 * which would stall each refresh of `status --watch` and of the page.
 */
export function rememberRefusal<T>(read: () => Promise<T>, nowMs = () => performance.now()): () => Promise<T> {
  let last: { error: unknown; untilMs: number } | null = null;
  return async () => {
    if (last !== null && nowMs() < last.untilMs) throw last.error;
    try {
      return await read();
    } catch (error) {
      if (lacksServices(error)) last = { error, untilMs: nowMs() + refusalMs };
      throw error;
    }
  };
}

/**
 * Returns the nodes whose release has no services. A status does not name protocols, so one node of each release is
 * asked.
 * @param older buildHashes that are known to have no services; it gains the new findings
 */
export async function findOlderNodes(deps: SearchDeps, older: Set<string>): Promise<string[]> {
  const { nodes } = await deps.status();
  const samples = new Map<string, NodeStatusView>();
  for (const node of nodes) {
    const hash = node.release?.buildHash;
    if (hash === undefined || node.status === 'offline' || older.has(hash)) continue;
    // A client is more likely to reach a voter than a worker.
    if (samples.get(hash)?.role !== 'voter') samples.set(hash, node);
  }
  await Promise.all(
    [...samples].map(async ([hash, node]) => {
      if (await isOlder(deps, node)) older.add(hash);
    }),
  );
  return nodes.filter(({ release }) => older.has(release?.buildHash ?? '')).map(({ nodeId }) => nodeId);
}

async function isOlder(deps: SearchDeps, node: NodeStatusView): Promise<boolean> {
  const address = (await deps.reach?.(node)) ?? node.address;
  const channel = createChannel(address, deps.tls, { ...deps.channel, nodes: [node.nodeId] });
  try {
    await channel.unary(deps.proto.cluster.ListServices, {}, { timeoutMs: clusterMethods.ListServices.timeoutMs });
    return false;
  } catch (thrown) {
    return isUnknownCall(asClusterError(thrown));
  } finally {
    channel.close();
  }
}
