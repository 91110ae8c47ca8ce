/** Everything that may influence a decision, as one plain value, and the queries on it. `../observe.ts` gathers it. */

import { shareText } from '../../base/share-text.ts';
import type { NodeHealth } from '../../ports/agent.ts';
import type { HostPackage, NodeRole } from '../../ports/membership.ts';
import type { RaftPeer } from '../../ports/raft.ts';
import type { RebootFacts, RebootInstance } from '../../ports/reboots.ts';
import type { ReleaseRef } from '../../ports/release-info.ts';
import { findNode, type HostObservation, noAnswer, type RolloutObservation } from '../../rollout/observation.ts';
import { countWithout } from '../../rollout/quorum.ts';
import type { NodeTask, UpdateRecord } from './record.ts';

export interface Observation extends RolloutObservation {
  nodes: NodeObservation[];
  peers: RaftPeer[];
  /** nodeId of the Raft leader; null: none known. */
  raftLeader: string | null;
  heartbeatMs: number;
  /** In a reboot: about the host whose turn it is. `problem` says why a part is missing. */
  reboot?: { facts?: RebootFacts; work?: string | null; instances?: RebootInstance[]; problem?: string };
}

/** Everything that may influence a decision about one node. */
export interface NodeObservation extends HostObservation {
  role: NodeRole;
  lastSeenMsAgo: number | null;
  protocol: { min: number; max: number };
  /** The running release according to the membership record. */
  release: ReleaseRef | null;
  /** The buildHash on trial according to the membership record. Default: none. */
  trial?: string | null;
  /** The node's health according to the membership record. Absent if it is offline. */
  saysHealthy?: boolean;
  /** The package of the node's host. Absent if the node is offline or not on an installed host. */
  host?: HostPackage;
  /** The remaining and total lifetime of its certificate, ms. Absent if it is offline. */
  certificate?: { leftMs: number; lifeMs: number };
  /**
   * How far its clock is ahead of the other nodes (negative: behind), ms. Absent if within about a minute, or unknown.
   */
  clockAheadMs?: number;
  /** The result of the health check, or null if the node did not respond or was not polled. */
  health: NodeHealth | null;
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

/** Whether the node responds. For a node that was not polled, its membership record decides. */
export function isResponding(node: NodeObservation | undefined): boolean {
  return node?.asked === false ? node.status !== 'offline' : node?.health != null;
}

/** Returns why the node is unhealthy, or null. For a node that was not polled, its membership record decides. */
export function healthProblemOf(node: NodeObservation | undefined): string | null {
  if (node?.asked === false) {
    if (node.status === 'offline') return 'offline';
    return node.saysHealthy === false ? 'unhealthy according to its last heartbeat' : null;
  }
  if (node?.health == null) return noAnswer(node);
  return node.health.healthy ? null : reasonsOf(node.health);
}

export function isNodeHealthy(observation: Observation, nodeId: string): boolean {
  const trouble = healthProblemOf(findNode(observation, nodeId));
  return trouble === null && !observation.peers.some((peer) => peer.nodeId === nodeId && !peer.healthy);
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
export function isEtcdExternal(observation: Observation): boolean {
  const { peers } = observation;
  return peers.length > 0 && peers.every((peer) => findNode(observation, peer.nodeId) === undefined);
}

/** Whether the node is a voter whose member is missing from the observed Raft group. */
export function lacksRaftMember(observation: Observation, node: Pick<NodeTask, 'nodeId' | 'role'>): boolean {
  if (node.role !== 'voter' || observation.peers.some((peer) => peer.nodeId === node.nodeId)) return false;
  return !isEtcdExternal(observation);
}

export function describePeers(observation: Observation): string {
  const names = observation.peers.map((peer) => peer.nodeId).join(', ');
  return names === '' ? 'no Raft member is known' : `the Raft group is ${names}`;
}

export function reasonsOf(health: { reasons: string[] }): string {
  return health.reasons.join('; ') || 'unhealthy, no reason given';
}

export interface QuorumView {
  voters: number;
  /** The number of healthy voters, without the one that would stop. */
  healthyOthers: number;
  /** floor(voters / 2) + 1, of the full membership. */
  quorum: number;
  /** Whether the quorum holds without that voter. */
  safe: boolean;
  /** Voters that do not count, and why: "n3: offline". */
  missing: string[];
}

/** The part of an observation that the quorum depends on. */
export interface QuorumInput {
  peers: Observation['peers'];
  nodes: Pick<NodeObservation, 'nodeId' | 'status'>[];
}

/** Counts the healthy voters that remain if `nodeId` stops (P1). With null it counts all of them. */
export function quorumWithout(observation: QuorumInput, nodeId: string | null): QuorumView {
  const votes = observation.peers
    .filter((peer) => peer.kind === 'voter')
    .map((voter) => {
      const isOffline = observation.nodes.find((one) => one.nodeId === voter.nodeId)?.status === 'offline';
      const problem = voter.healthy ? (isOffline ? 'offline' : null) : voter.reason || 'Raft member not healthy';
      return { nodeId: voter.nodeId, problem };
    });
  const { members, others, quorum, safe, missing } = countWithout(votes, nodeId);
  return { voters: members, healthyOthers: others, quorum, safe, missing };
}

/** "2 of 3 voters healthy without n2, quorum 2 (n3: offline)" */
export function describeQuorum(view: QuorumView, nodeId: string | null): string {
  const without = nodeId === null ? '' : ` without ${nodeId}`;
  const why = view.missing.length > 0 ? ` (${view.missing.join('; ')})` : '';
  return `${shareText(view.healthyOthers, view.voters, 'voter')} healthy${without}, quorum ${view.quorum}${why}`;
}
