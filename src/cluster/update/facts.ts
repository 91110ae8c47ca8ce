/** Queries on an observation. */
import { nodeOf } from './describe.ts';
import type { NodeObservation, Observation } from './observation.ts';
import type { NodeTask, UpdateRecord } from './record.ts';

/** Caches each observation's nodes by nodeId, because every rule looks up as many as 1,000 nodes (P12). */
const indexes = new WeakMap<readonly NodeObservation[], Map<string, NodeObservation>>();

export function findNode({ nodes }: Pick<Observation, 'nodes'>, nodeId: string): NodeObservation | undefined {
  let index = indexes.get(nodes);
  if (index === undefined) {
    index = new Map(nodes.map((node) => [node.nodeId, node]));
    indexes.set(nodes, index);
  }
  return index.get(nodeId);
}

/** Whether the node responds. For a node that was not polled, its membership record decides. */
export function isThere(node: NodeObservation | undefined): boolean {
  return node?.asked === false ? node.status !== 'offline' : node?.health != null;
}

/** Returns why the node is unhealthy, or null. For a node that was not polled, its membership record decides. */
export function troubleOf(node: NodeObservation | undefined): string | null {
  if (node?.asked === false) {
    if (node.status === 'offline') return 'offline';
    return node.saysHealthy === false ? 'unhealthy according to its last heartbeat' : null;
  }
  if (node?.health == null) return noAnswer(node);
  return node.health.healthy ? null : reasonsOf(node.health);
}

export function isWell(observation: Observation, nodeId: string): boolean {
  const trouble = troubleOf(findNode(observation, nodeId));
  return trouble === null && !observation.peers.some((peer) => peer.nodeId === nodeId && !peer.healthy);
}

/** Returns the nodes that are running a command. The planner skips them until it completes. */
export function busyNodes({ underWay = [] }: Observation): Set<string> {
  return new Set(underWay.map((step) => nodeOf(step) ?? ''));
}

/**
 * Whether the node has committed the target: it runs it, `dist` points to it, and it has no trial and no rollback from
 * it in this update.
 */
export function isCommitted(record: UpdateRecord, task: NodeTask, node: NodeObservation | undefined): boolean {
  const health = node?.health ?? null;
  if (health === null || health.trial !== null) return false;
  const last = health.lastRollback;
  if (last !== null && last.updateId === record.id && last.release === task.to) return false;
  return health.release.buildHash === task.to && health.installed === task.to;
}

/** Whether etcd is external: no node has a Raft member, so stopping a node does not affect the quorum. */
export function isEtcdApart(observation: Observation): boolean {
  const { peers } = observation;
  return peers.length > 0 && peers.every((peer) => findNode(observation, peer.nodeId) === undefined);
}

/** Whether the node is a voter whose member is missing from the observed Raft group. */
export function lacksRaftMember(observation: Observation, node: Pick<NodeTask, 'nodeId' | 'role'>): boolean {
  if (node.role !== 'voter' || observation.peers.some((peer) => peer.nodeId === node.nodeId)) return false;
  return !isEtcdApart(observation);
}

export function describePeers(observation: Observation): string {
  const names = observation.peers.map((peer) => peer.nodeId).join(', ');
  return names === '' ? 'no Raft member is known' : `the Raft group is ${names}`;
}

export function noAnswer(node: NodeObservation | undefined): string {
  return node === undefined ? 'not a member' : node.healthError || 'no reason given';
}

export function reasonsOf(health: { reasons: string[] }): string {
  return health.reasons.join('; ') || 'unhealthy, no reason given';
}

export function waited(observation: Observation, key: string): number {
  return observation.waits[key] ?? 0;
}
