/** Phase 0: computes the plan of an update before any node is touched, and the initial record from that plan. Pure. */

import { createHash } from 'node:crypto';
import { refusal } from '../../base/refusal.ts';
import type { VersionInfo } from '../../ports/release-info.ts';
import { turns } from '../../rollout/quorum.ts';
import { newRollout, newTask } from '../../rollout/record.ts';
import { updateProtocol } from './features.ts';
import { type NodeObservation, type Observation, quorumWithout } from './observation.ts';
import type { UpdateOptions } from './options.ts';
import type { NodeTask, UpdateRecord } from './record.ts';
import {
  noteCertificates,
  noteClocks,
  noteEtcdVersions,
  refuseCertificate,
  refuseClock,
  refuseCluster,
  refuseEtcdVersions,
  refuseIncompatible,
  refuseLimits,
  refuseNode,
  refuseQuorum,
  refuseTiming,
  refuseUnknown,
} from './refusals.ts';
import type { PreflightInput, UpdatePlan } from './request.ts';

/** Typical restart of a node and its Raft member, for the best case, ms. Measured by `npm run bench`. */
const typicalRestartMs = 2_000;

/** Marks a node that is skipped now and updated later as a straggler. */
const leftOffline = 'offline';

export const unknownVersion: VersionInfo = {
  buildHash: '',
  builtAt: '',
  gitCommit: '',
  version: '',
  protocol: { min: 0, max: 0 },
  node: '',
};

/** Returns what an update would do, and every reason why it cannot begin. */
export function preflight(input: PreflightInput): UpdatePlan {
  const { observation, options } = input;
  const invalid = 'invalid' in input.release;
  const target = 'invalid' in input.release ? unknownVersion : input.release.version;
  const sizeBytes = 'invalid' in input.release ? 0 : input.release.sizeBytes;
  const order = selectNodes(input, invalid ? null : target.buildHash);
  const toDo = order.filter((one) => !one.skip && one.left === '');
  const isSkippedOffline = (nodeId: string): boolean =>
    order.some((one) => one.nodeId === nodeId && one.left === leftOffline);
  const checked = observation.nodes.filter((node) => !isSkippedOffline(node.nodeId));
  const all = quorumWithout(observation, null);
  const includesLeader = toDo.some((one) => one.nodeId === observation.self);
  const perNode = options.heartbeats * observation.heartbeatMs;
  const workers = toDo.filter(({ role }) => role === 'worker').length;
  const rounds = toDo.length - workers + Math.ceil(workers / Math.max(1, options.maxUnavailableWorkers));

  const plan: UpdatePlan = {
    target,
    planHash: '',
    order,
    voters: all.voters,
    healthyVoters: all.healthyOthers,
    quorum: all.quorum,
    protocol: updateProtocol(observation.nodes, target),
    leaderMoves: includesLeader && all.voters > 2 ? [`from ${observation.self}, before it is updated`] : [],
    bytesAtMost: sizeBytes * toDo.length,
    bestMs: rounds * (perNode + typicalRestartMs),
    worstMs: rounds * (options.drainTimeoutMs + options.trialMs) + options.rollbackTimeoutMs,
    refusals: [],
    notes: [
      ...(input.notes ?? []),
      ...noteStoreGap(observation, toDo),
      ...noteCertificates(observation.nodes),
      ...noteClocks(observation.nodes),
      ...noteEtcdVersions(observation),
    ],
  };
  plan.planHash = hashPlan(plan, input);
  plan.refusals = [
    ...refuseCluster(input, target),
    ...refuseQuorum(input, toDo),
    ...refuseUnknown(input),
    ...checked.flatMap((node) => refuseNode(node, input, sizeBytes)),
    ...checked.flatMap(refuseCertificate),
    ...checked.flatMap(refuseClock),
    ...refuseEtcdVersions(observation, toDo),
    // A node must be able to run the release (P11).
    ...(invalid ? [] : refuseIncompatible(observation.nodes, target)),
    ...(input.formats ?? []),
    ...refuseLimits(input, toDo),
    ...refuseTiming(options, observation.heartbeatMs),
  ];
  // A prefix identifies a plan. Its minimum length is checked on input (base/build-hash.ts).
  if (input.planHash !== null && !plan.planHash.startsWith(input.planHash)) {
    const seen = `plan ${plan.planHash.slice(0, Math.max(12, input.planHash.length))}`;
    const next = 'review the new plan with --dry-run';
    plan.refusals.push(refusal('plan-changed', null, seen, `plan ${input.planHash}`, next));
  }
  if (toDo.length === 0 && order.some((one) => one.skip) && !invalid) {
    plan.refusals.push(
      refusal(
        'already-at-target',
        null,
        `${order.every((one) => one.left === '') ? 'every node' : 'every selected node'} runs ${target.buildHash.slice(0, 12)}`,
        'a node that runs another release',
        'nothing to do',
      ),
    );
  }
  return plan;
}

/** Says what the restart of a voter costs in a cluster that has no quorum without it. */
function noteStoreGap(observation: Observation, toDo: UpdatePlan['order']): string[] {
  const { voters } = quorumWithout(observation, null);
  const restarts = toDo.some(({ nodeId }) => observation.peers.some((peer) => peer.nodeId === nodeId));
  if (!restarts || voters > 2) return [];
  const who = voters === 1 ? observation.self : 'a voter';
  return [`Services keep running and serving. Commands and schedules wait for a few seconds while ${who} restarts`];
}

/**
 * Returns the update order, and marks the nodes excluded by name, by count or for being offline. The texts in `left`
 * are part of the plan hash and must stay the same as in the previous release.
 */
function selectNodes({ observation, options }: PreflightInput, target: string | null): UpdatePlan['order'] {
  let taken = 0;
  return updateOrder(observation.nodes, observation.self).map((node) => {
    const from = node.health?.release ?? node.release;
    const skip = target !== null && from?.buildHash === target;
    let left = '';
    if (options.only.length > 0 && !options.only.includes(node.nodeId)) left = 'not asked for';
    else if (options.skipOffline && node.status === 'offline') left = leftOffline;
    else if (!skip && options.max > 0 && taken >= options.max) left = `beyond the first ${options.max}`;
    if (left === '' && !skip) taken += 1;
    return { nodeId: node.nodeId, role: node.role, from, skip, left, address: node.address };
  });
}

/** Follower voters first, then workers, the leader last; each by nodeId. */
export function updateOrder(nodes: NodeObservation[], self: string): NodeObservation[] {
  const rank = (node: NodeObservation): number =>
    turns[node.nodeId === self ? 'leader' : node.role === 'voter' ? 'follower' : 'other'];
  return nodes.toSorted((one, two) => rank(one) - rank(two) || (one.nodeId < two.nodeId ? -1 : 1));
}

function hashPlan(plan: UpdatePlan, input: PreflightInput): string {
  const text = JSON.stringify([
    plan.target.buildHash,
    plan.order.map((one) => [one.nodeId, one.role, one.from?.buildHash ?? '', one.skip, one.left]),
    plan.voters,
    Object.entries(input.options).sort(([one], [two]) => (one < two ? -1 : 1)),
  ]);
  return createHash('sha256').update(text).digest('hex');
}

/** Who starts the update, when, and under which leader. */
export interface UpdateStart {
  service: string;
  startedAt: string;
  /** A few random characters, because two updates may begin in the same second. */
  suffix: string;
  by: string;
  kind: UpdateRecord['kind'];
  leader: string;
  epoch: number;
}

/** Creates the initial record from a plan. Its id sorts by time. */
export function newRecord(
  plan: Pick<UpdatePlan, 'order' | 'target' | 'protocol' | 'planHash'> & { voters?: number },
  options: UpdateOptions,
  beginning: UpdateStart,
): UpdateRecord {
  const { suffix, by: startedBy, ...start } = beginning;
  const { target, protocol, planHash, order } = plan;
  const id = `u-${start.startedAt.replace(/\D/g, '').slice(0, 14)}-${suffix}`;
  const taskOf = ({ nodeId, address, role, from, skip }: UpdatePlan['order'][number]): NodeTask => ({
    ...newTask({ nodeId, address, from, to: target.buildHash, phase: skip ? 'skipped' : 'pending' }),
    role,
  });
  return {
    ...newRollout({ ...start, id, startedBy, target, planHash, protocol }),
    // The gates let the only voter stop only with this option.
    options: plan.voters === 1 ? { ...options, acceptDowntime: true } : options,
    tasks: order.filter((one) => one.left === '').map(taskOf),
    partial: order.some((one) => one.left !== '' && one.left !== leftOffline),
    reservation: null,
    raftLeaderChanges: 0,
    raftLeader: null,
    rehearsed: false,
  };
}
