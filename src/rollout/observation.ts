/** What the engine reads of a strategy's observation. An observation is one plain value. */
import type { NodeStatus } from '../ports/membership.ts';
import { type AnyStep, nodeOf } from './record.ts';

export interface RolloutObservation {
  self: string;
  /** The epoch of this node's leadership, or 0 if it is not the leader. */
  epoch: number;
  nodes: HostObservation[];
  /** Parts of it are a few seconds old. That is enough to keep waiting, but not to take a step. */
  isPartlyOld?: true;
  /**
   * This leader's timers, in ms: since each wait began (by its `key`), and since a step ran first
   * (`first:<kind>:<nodeId>`) and last (`last:<kind>:<nodeId>`). A missing key means 0.
   */
  waits: Record<string, number>;
  /** Concurrent steps that are still running. The planner skips their nodes. Default: none. */
  underWay?: AnyStep[];
}

export interface HostObservation {
  nodeId: string;
  address: string;
  status: NodeStatus;
  /** False if the node was not polled this time, so only its heartbeat is known (P12). Default: true. */
  asked?: boolean;
  /** Why the poll has no result. */
  healthError: string;
}

/** Caches each observation's nodes by nodeId, because every rule looks up as many as 1,000 nodes (P12). */
const indexes = new WeakMap<readonly HostObservation[], Map<string, HostObservation>>();

export function findNode<H extends HostObservation>({ nodes }: { nodes: H[] }, nodeId: string): H | undefined {
  let index = indexes.get(nodes);
  if (index === undefined) {
    index = new Map(nodes.map((node) => [node.nodeId, node]));
    indexes.set(nodes, index);
  }
  return index.get(nodeId) as H | undefined;
}

/** Returns the nodes that are running a command. The planner skips them until it completes. */
export function busyNodes({ underWay = [] }: RolloutObservation): Set<string> {
  return new Set(underWay.map((step) => nodeOf(step) ?? ''));
}

export function noAnswer(node: HostObservation | undefined): string {
  return node === undefined ? 'not a member' : node.healthError || 'no reason given';
}

export function waited(observation: RolloutObservation, key: string): number {
  return observation.waits[key] ?? 0;
}
