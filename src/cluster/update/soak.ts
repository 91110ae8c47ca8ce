/** What proves a node: the soak that a commit requires (P4). It counts heartbeats, where a service's counts time. Pure. */

import type { RaftPeer } from '../../ports/raft.ts';
import { commitMarginMs, type FailureKind } from '../../rollout/record.ts';
import { describePeers, lacksRaftMember, type NodeObservation, type Observation, reasonsOf } from './observation.ts';
import type { UpdateOptions } from './options.ts';

/** A voter counts as stalled if its lag has not decreased for this long, ms. */
const lagStalledMs = 5_000;

/**
 * Returns the extra time for a voter that is catching up, in ms: as much as its trial allows before the commit. Returns
 * 0 if it has stalled or has another problem.
 */
export function catchesUpForMs(node: NodeObservation): number {
  const { health, lag, lagStandsStillMs } = node;
  const moves = lag !== null && lag > 0 && lagStandsStillMs !== null && lagStandsStillMs < lagStalledMs;
  if (!moves || health?.healthy !== true || health.trial === null) return 0;
  return Math.max(0, health.trial.commitInMs - commitMarginMs);
}

export type SoakVerdict = { stable: true } | { stable: false; kind: FailureKind; seen: string };

/**
 * Checks whether this incarnation of the node is stable (P4). A heartbeat counts only if the current incarnation wrote
 * it after it reported healthy. Each heartbeat is a linearizable write through the node's own etcd member.
 *
 * @param incarnation the incarnation on trial; '' accepts the current one
 * @param buildHash the release that must be running
 */
export function judgeSoak(
  node: NodeObservation,
  peer: RaftPeer | undefined,
  incarnation: string,
  buildHash: string,
  options: Pick<UpdateOptions, 'heartbeats' | 'maxLagEntries'>,
): SoakVerdict {
  const no = (kind: FailureKind, seen: string): SoakVerdict => ({ stable: false, kind, seen });
  const { health } = node;
  if (health === null) return no('stability', `no answer: ${node.healthError}`);
  if (incarnation !== '' && health.incarnation !== incarnation) {
    return no('stability', `restarted: incarnation ${health.incarnation} instead of ${incarnation}`);
  }
  if (health.release.buildHash !== buildHash) return no('stability', `runs ${health.release.buildHash.slice(0, 12)}`);
  if (!health.healthy) return no('health', reasonsOf(health));
  if (node.status !== 'active') return no('join', `its status is ${node.status}`);
  if (node.role === 'voter' && peer !== undefined) {
    if (!peer.healthy) return no('join', `its Raft member is not healthy: ${peer.reason}`);
    if (node.lag === null) return no('join', 'its Raft lag is unknown');
    if (node.lag > options.maxLagEntries) {
      return no('join', `${node.lag} Raft entries behind the leader, at most ${options.maxLagEntries}`);
    }
  }
  if (node.heartbeats < options.heartbeats) {
    return no('stability', `heartbeat ${node.heartbeats} of ${options.heartbeats}`);
  }
  return { stable: true };
}

/** Like `judgeSoak`, but a voter must also have a member in the Raft group. */
export function judgeNode(
  observation: Observation,
  node: NodeObservation,
  incarnation: string,
  buildHash: string,
  options: Pick<UpdateOptions, 'heartbeats' | 'maxLagEntries'>,
): SoakVerdict {
  const peer = observation.peers.find((one) => one.nodeId === node.nodeId);
  const verdict = judgeSoak(node, peer, incarnation, buildHash, options);
  if (!verdict.stable || peer !== undefined || !lacksRaftMember(observation, node)) return verdict;
  return { stable: false, kind: 'join', seen: `it has no Raft member: ${describePeers(observation)}` };
}
