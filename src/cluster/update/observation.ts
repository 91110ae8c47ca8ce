/** Everything that may influence a decision, as one plain value; `../observe.ts` gathers it. */
import type { NodeHealth } from '../../ports/agent.ts';
import type { HostPackage, NodeRole, NodeStatus } from '../../ports/membership.ts';
import type { RaftPeer } from '../../ports/raft.ts';
import type { ReleaseRef } from '../../ports/releases.ts';
import type { Step } from './step.ts';

export interface Observation {
  self: string;
  /** The epoch of this node's leadership, or 0 if it is not the leader. */
  epoch: number;
  nodes: NodeObservation[];
  peers: RaftPeer[];
  /** nodeId of the Raft leader; null: none known. */
  raftLeader: string | null;
  heartbeatMs: number;
  /**
   * This leader's timers, in ms: since each wait began (by its `key`), and since a step ran first
   * (`first:<kind>:<nodeId>`) and last (`last:<kind>:<nodeId>`). A missing key means 0.
   */
  waits: Record<string, number>;
  /** Concurrent steps that are still running. The planner skips their nodes. Default: none. */
  underWay?: Step[];
}

/** Everything that may influence a decision about one node. */
export interface NodeObservation {
  nodeId: string;
  address: string;
  role: NodeRole;
  status: NodeStatus;
  lastSeenMsAgo: number | null;
  protocol: { min: number; max: number };
  /** The running release according to the membership record. */
  release: ReleaseRef | null;
  /** The buildHash on trial according to the membership record. Default: none. */
  trial?: string | null;
  /** The node's health according to the membership record. Absent if it is offline or runs an older build. */
  saysHealthy?: boolean;
  /** Whether the node depends on a voter because it has no access to the store. Default: false. */
  needsVoter?: boolean;
  /** The package of the node's host. Absent if the node is offline or not on an installed host. */
  host?: HostPackage;
  /** The remaining and total lifetime of its certificate, ms. Absent if it is offline or runs an older build. */
  certificate?: { leftMs: number; lifeMs: number };
  /**
   * How far its clock is ahead of the other nodes (negative: behind), ms. Absent if within about a minute, or unknown.
   */
  clockAheadMs?: number;
  /** False if the node was not polled this time, so only its membership record is known (P12). Default: true. */
  asked?: boolean;
  /** The result of the health check, or null if the node did not respond or was not polled. */
  health: NodeHealth | null;
  /** Why the health check has no result. */
  healthError: string;
  /**
   * Consecutive heartbeats that this leader has seen from the current incarnation since it first reported healthy, or 0
   * if it is unhealthy. A heartbeat is a linearizable write by the node (P4).
   */
  heartbeats: number;
  /** Entries behind the Raft leader; null: a worker, or unknown. */
  lag: number | null;
  /** Milliseconds since the lag last became smaller; null without lag. */
  lagStandsStillMs: number | null;
}
