/** Whether a node may stop now: the gates that keep the quorum (P1), and the hand-over if it is the leader. Pure. */

import { findNode, waited } from '../../rollout/observation.ts';
import { chooseSuccessor } from '../../rollout/quorum.ts';
import { type WaitReason, waitFor } from '../../rollout/waits.ts';
import { spareWorkers } from './change.ts';
import {
  describePeers,
  describeQuorum,
  healthProblemOf,
  isEtcdExternal,
  isResponding,
  lacksRaftMember,
  type NodeObservation,
  type Observation,
  quorumWithout,
} from './observation.ts';
import { failStep } from './plan-rollback.ts';
import type { NodeTask, UpdateRecord, UpdateStep } from './record.ts';
import { describeWait, waitReason } from './waits.ts';

/** An attempt that ended longer ago than this is out of date, ms. */
const lastTryMs = 5_000;

/** A condition that keeps a node in service for now. */
type ClosedGate = WaitReason & { seen: string };

export function planNext(observation: Observation, record: UpdateRecord, task: NodeTask): UpdateStep {
  const closed = gateBefore(observation, record, task);
  if (closed !== null) {
    const key = `gate:${task.nodeId}`;
    if (waited(observation, key) < record.options.gateTimeoutMs) {
      return waitFor(observation, key, task.nodeId, closed, closed.seen, record.options.gateTimeoutMs);
    }
    return failStep(task, 'quorum', closed.seen, describeWait(closed), 'fix the cause, then start the update again');
  }
  const limit = record.options.gateTimeoutMs;
  const nextLeader = chooseNextLeader(observation, record, task.nodeId);
  const leads = task.nodeId === observation.self || task.nodeId === observation.raftLeader;
  if (
    leads &&
    nextLeader === null &&
    votersOf(observation).length > 2 &&
    waited(observation, `heir:${task.nodeId}`) < limit
  ) {
    // One slow health check must not prevent the hand-over.
    const reason = waitReason('next-leader', task.nodeId);
    return waitFor(observation, `heir:${task.nodeId}`, task.nodeId, reason, 'none is healthy and caught up', limit);
  }
  if (task.nodeId === observation.self) {
    if (nextLeader !== null && triesAgain(observation, `handOver:${nextLeader}`, limit))
      return { kind: 'handOver', to: nextLeader };
    // No voter can take over, so the leader updates itself. Its guard protects it like any other node.
  } else if (observation.raftLeader === task.nodeId) {
    if (nextLeader !== null && triesAgain(observation, `moveRaftLeader:${nextLeader}`, limit)) {
      return { kind: 'moveRaftLeader', from: task.nodeId, to: nextLeader };
    }
    if (nextLeader !== null) {
      return failStep(
        task,
        'quorum',
        `the Raft leader stayed on ${task.nodeId}`,
        `the Raft leader to move to ${nextLeader}`,
        'see etcd.log on both nodes',
      );
    }
  }
  return { kind: 'drain', nodeId: task.nodeId, address: task.address };
}

/** Retries for `limitMs`, and once more if the last attempt is old: none is made while the store is unavailable. */
function triesAgain(observation: Observation, step: string, limitMs: number): boolean {
  return waited(observation, `first:${step}`) < limitMs || waited(observation, `last:${step}`) > lastTryMs;
}

/** Returns the reason why this node cannot be taken out of service now, or null if it can. */
export function gateBefore(observation: Observation, record: UpdateRecord, task: NodeTask): ClosedGate | null {
  const node = findNode(observation, task.nodeId);
  const trouble = healthProblemOf(node);
  if (node === undefined || !isResponding(node)) {
    return { ...waitReason('reachable', task.nodeId), seen: trouble ?? 'not a member' };
  }
  const otherTrial = otherTrialOf(record, node);
  if (otherTrial !== null) {
    return { ...waitReason('other-trial', task.nodeId), seen: `on trial for ${otherTrial}` };
  }
  if (task.direction === 'forward' && trouble !== null) {
    // As in preflight: an existing problem would be blamed on the new release. A revert takes unhealthy nodes first.
    return { ...waitReason('next-node-health', task.nodeId), seen: trouble };
  }
  const unhealthy = unhealthyUpdatedNode(observation, record, task);
  if (unhealthy !== null) return unhealthy;
  if (!observation.peers.some((peer) => peer.nodeId === task.nodeId)) {
    if (!lacksRaftMember(observation, task)) return null;
    return { ...waitReason('raft-member', task.nodeId), seen: describePeers(observation) };
  }
  if (observation.raftLeader === null) return { ...waitReason('raft-leader'), seen: 'no Raft leader' };
  const view = quorumWithout(observation, task.nodeId);
  if (!view.safe && !(record.options.acceptDowntime && view.voters < 3)) {
    // Stopping a voter must leave a quorum (P1).
    return { ...waitReason('quorum', task.nodeId), seen: describeQuorum(view, task.nodeId) };
  }
  const behind = observation.nodes.find(
    (other) => other.nodeId !== task.nodeId && other.lag !== null && other.lag > record.options.maxLagEntries,
  );
  if (behind !== undefined) {
    return { ...waitReason('catch-up', behind.nodeId), seen: `${behind.lag} Raft entries behind the leader` };
  }
  return null;
}

/** Returns the node's trial if it does not belong to this update, otherwise null. */
function otherTrialOf(record: UpdateRecord, node: NodeObservation): string | null {
  // A node that was not polled is not in flight, so its trial cannot belong to this update.
  if (node.asked === false) return node.trial ?? null;
  const trial = node.health?.trial ?? null;
  return trial === null || trial.updateId === record.id ? null : trial.updateId;
}

/**
 * An updated node that has become unhealthy blocks the update, except for the workers that are allowed to fail. During
 * a revert only the nodes that are already reverted count.
 */
function unhealthyUpdatedNode(observation: Observation, record: UpdateRecord, task: NodeTask): ClosedGate | null {
  let spare = spareWorkers(record);
  for (const other of record.tasks) {
    if (other.phase !== 'committed' || other.direction !== task.direction || other.nodeId === task.nodeId) continue;
    const node = findNode(observation, other.nodeId);
    const why = node === undefined ? null : healthProblemOf(node);
    if (why === null) continue;
    if (other.role === 'worker' && spare > 0) spare -= 1;
    else return { ...waitReason('updated-node-health', other.nodeId), seen: why };
  }
  return null;
}

/** Returns the nodes that can become leader. The members of an external etcd are not nodes. */
function votersOf(observation: Observation): string[] {
  const voters = isEtcdExternal(observation)
    ? observation.nodes.filter(({ role }) => role === 'voter')
    : observation.peers.filter(({ kind }) => kind === 'voter');
  return voters.map(({ nodeId }) => nodeId);
}

/** Chooses a healthy, caught-up voter to take over from `leaving`. Voters that already run the target come first. */
function chooseNextLeader(observation: Observation, record: UpdateRecord, leaving: string): string | null {
  const isExternal = isEtcdExternal(observation);
  const eligible = votersOf(observation).filter((nodeId) => {
    const node = findNode(observation, nodeId);
    if (nodeId === leaving || node?.health?.healthy !== true || node.status !== 'active') return false;
    if (isExternal) return true;
    const isCaughtUp = node.lag !== null && node.lag <= record.options.maxLagEntries;
    return isCaughtUp && observation.peers.some((peer) => peer.nodeId === nodeId && peer.healthy);
  });
  const isUpdated = (nodeId: string): boolean => {
    const task = record.tasks.findLast((one) => one.nodeId === nodeId);
    return task === undefined || task.phase === 'committed' || task.phase === 'skipped';
  };
  // Among equal candidates prefer the Raft leader, which saves a move.
  return chooseSuccessor(
    eligible.map((nodeId) => ({
      nodeId,
      isUpdated: isUpdated(nodeId),
      isPreferred: observation.raftLeader === nodeId,
    })),
  );
}
