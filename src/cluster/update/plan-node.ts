/**
 * Plans the next step for one node. Pure. The file follows the node through the update:
 * 1. `planNext`: the gates before it is taken out of service (P1), and the hand-over if it is the leader.
 * 2. `planActive`: drain, activation and trial, up to the stability that a commit requires (P4).
 * 3. `planRollingBack`: a rollback, requested by the leader or performed by the node's guard (P3).
 */
import type { RaftPeer } from '../../ports/raft.ts';
import { releaseFailureKinds, spareWorkers } from './change.ts';
import {
  describePeers,
  describeQuorum,
  findNode,
  healthProblemOf,
  isCommitted,
  isEtcdExternal,
  isResponding,
  lacksRaftMember,
  type NodeObservation,
  noAnswer,
  type Observation,
  quorumWithout,
  waited,
} from './observation.ts';
import { commitMarginMs, type UpdateOptions } from './options.ts';
import {
  describeFailure,
  type Failure,
  type FailureKind,
  type NodeTask,
  type Step,
  type UpdateRecord,
} from './record.ts';
import { describeWait, type WaitReason, waitCode, waitReason } from './waits.ts';

/** An attempt that ended longer ago than this is out of date, ms. */
const lastTryMs = 5_000;

/** A condition that keeps a node in service for now. */
type ClosedGate = WaitReason & { seen: string };

export function planNext(observation: Observation, record: UpdateRecord, task: NodeTask): Step {
  const closed = gateBefore(observation, record, task);
  if (closed !== null) {
    const key = `gate:${task.nodeId}`;
    if (waited(observation, key) < record.options.gateTimeoutMs) {
      return waitFor(observation, key, task.nodeId, closed, closed.seen, record.options.gateTimeoutMs);
    }
    return failStep(
      task,
      'quorum',
      closed.seen,
      describeWait(closed),
      'fix the cause, then start the update again',
      [],
    );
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
        [],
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
    return { ...waitReason('quorum', task.nodeId), seen: describeQuorum(view, task.nodeId) }; // P1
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
  const rankOf = (nodeId: string): number => (isUpdated(nodeId) ? 0 : 2) + (observation.raftLeader === nodeId ? 0 : 1);
  return eligible.sort((one, two) => rankOf(one) - rankOf(two) || (one < two ? -1 : 1))[0] ?? null;
}

/** A voter counts as stalled if its lag has not decreased for this long, ms. */
const lagStalledMs = 5_000;
/** The activation is repeated if a switched node has not restarted after this long, ms. A clean stop takes less. */
const restartAgainMs = 15_000;

export function planActive(observation: Observation, record: UpdateRecord, task: NodeTask): Step {
  const node = findNode(observation, task.nodeId);
  if (node === undefined && task.role === 'worker') return planRemovedWorker(task);
  if (task.phase === 'draining') return planDraining(observation, record, task, node);
  if (task.phase === 'rolling-back') return planRollingBack(observation, record, task, node);

  const rollbackFailure = detectRollback(record, task, node);
  if (rollbackFailure !== null) {
    // The reservation stays until the node is healthy again, so no other voter stops before that (P1).
    if (isRollbackComplete(task, node)) return { kind: 'rolledBack', nodeId: task.nodeId, failure: rollbackFailure };
    return { kind: 'rollback', nodeId: task.nodeId, address: task.address, failure: rollbackFailure };
  }
  if (record.requested === 'abort' && !isCommitted(record, task, node)) {
    return rollBack(task, 'operator', 'an operator aborted the update', 'the update to continue', []);
  }
  const { heldBy, trial, draining } = node?.health ?? {};
  if (task.phase === 'activating' && heldBy !== undefined && trial === null && draining === true) {
    return waitForHost(observation, task, heldBy);
  }
  return task.phase === 'activating'
    ? planActivating(observation, record, task, node)
    : planTrial(observation, record, task, node);
}

/** A removed worker never reports again, and its removal says nothing about the release (P10). */
function planRemovedWorker(task: NodeTask): Step {
  const { nodeId, address, phase } = task;
  const wanted = `${nodeId} to stay a member during its update`;
  const removed = failureOf(task, 'unknown', 'removed from the cluster', wanted, 'start the update again', []);
  const failure = task.failure ?? removed;
  // A trial can end only in a commit or a rollback.
  return phase === 'trial' ? { kind: 'rollback', nodeId, address, failure } : { kind: 'failed', nodeId, failure };
}

function planDraining(
  observation: Observation,
  record: UpdateRecord,
  task: NodeTask,
  node: NodeObservation | undefined,
): Step {
  if (record.requested === 'abort') {
    const next = 'start a new update when you are ready';
    return failStep(task, 'operator', 'aborted by an operator', 'the update to continue', next, []);
  }
  if (record.state === 'stopping') {
    // Another worker in flight has failed, so no further node is activated.
    const why = `the update is stopping${record.failure === null ? '' : `: ${describeFailure(record.failure)}`}`;
    return failStep(task, 'unknown', why, 'the update to continue', `see the failure of ${record.failure?.nodeId}`, []);
  }
  if (node?.health != null && !node.health.draining) {
    // The request was lost, or the node has restarted since. Retry until the gate timeout.
    if (waited(observation, `first:drain:${task.nodeId}`) < record.options.gateTimeoutMs) {
      return { kind: 'drain', nodeId: task.nodeId, address: task.address };
    }
    const wanted = `the node to drain within ${record.options.gateTimeoutMs} ms`;
    return failStep(
      task,
      'activate',
      `${task.nodeId} did not start draining`,
      wanted,
      `see the log of ${task.nodeId}`,
      [],
    );
  }
  // A draining node grants no new host hold, so deployments cannot keep the update waiting forever.
  if (node?.health?.heldBy !== undefined) return waitForHost(observation, task, node.health.heldBy);
  const closed = gateBefore(observation, record, task);
  const running = node?.health?.runningTasks ?? 0;
  const key = `drain:${task.nodeId}`;
  if (closed !== null) {
    // This wait has its own timer, so that a transient fault at the end of a long drain does not stop the update.
    const held = `held:${task.nodeId}`;
    if (waited(observation, held) >= record.options.drainTimeoutMs) {
      return failStep(
        task,
        'quorum',
        closed.seen,
        describeWait(closed),
        'fix the cause, then start the update again',
        [],
      );
    }
    return waitFor(observation, held, task.nodeId, closed, closed.seen, record.options.drainTimeoutMs);
  }
  if (running > 0 && waited(observation, key) < record.options.drainTimeoutMs) {
    const reason = waitReason('drain', task.nodeId);
    return waitFor(observation, key, task.nodeId, reason, `${running} running`, record.options.drainTimeoutMs);
  }
  return { kind: 'activate', nodeId: task.nodeId, address: task.address, release: task.to };
}

function planActivating(
  observation: Observation,
  record: UpdateRecord,
  task: NodeTask,
  node: NodeObservation | undefined,
): Step {
  const health = node?.health ?? null;
  const key = `health:${task.nodeId}`;
  const limit = record.options.healthTimeoutMs;
  const short = task.to.slice(0, 12);
  const overdue = waited(observation, key) >= limit;

  if (health !== null) {
    const restarted = health.incarnation !== task.incarnationBefore;
    const onTarget = health.release.buildHash === task.to;
    if ((restarted && onTarget && health.healthy) || isCommitted(record, task, node)) {
      return { kind: 'trial', nodeId: task.nodeId, incarnation: health.incarnation };
    }
    // Repeat the command, which is idempotent, in two cases. The node never switched, perhaps because the leader died
    // after recording its intent. Or it switched but never restarted, because the command ended too early.
    const trial = health.trial?.updateId === record.id && health.trial.switched ? health.trial : null;
    const last = waited(observation, `last:activate:${task.nodeId}`);
    const lost = !restarted && trial?.bootsUsed === 0 && waited(observation, key) >= restartAgainMs;
    const again = trial === null || (lost && (last === 0 || last >= restartAgainMs));
    const activate: Step = { kind: 'activate', nodeId: task.nodeId, address: task.address, release: task.to };
    const askedMs = waited(observation, `first:activate:${task.nodeId}`);
    const { gateTimeoutMs } = record.options;
    if (!onTarget && again && !overdue && askedMs < (trial === null ? gateTimeoutMs : limit)) {
      return trial === null ? (drainAgain(observation, record, task, health) ?? activate) : activate;
    }
    if (!onTarget && trial === null && !restarted && askedMs >= gateTimeoutMs) {
      // The activation was neither refused nor confirmed. Do not keep an unchanged node out of service any longer.
      const { waiting } = record;
      const isRetried = waiting?.nodeId === task.nodeId && waitCode(waiting) === 'step-activate';
      const last = isRetried ? waiting.seen : 'not restarted yet';
      return rollBack(task, 'activate', last, `${task.nodeId} to be activated within ${gateTimeoutMs} ms`, []);
    }
  }
  const seen =
    health === null
      ? `no answer: ${noAnswer(node)}`
      : health.incarnation === task.incarnationBefore
        ? 'not restarted yet'
        : health.reasons.join('; ') || `runs ${health.release.buildHash.slice(0, 12)}`;
  const reason = waitReason('health', task.nodeId, short);
  if (!overdue) return waitFor(observation, key, task.nodeId, reason, seen, limit);
  const what = describeWait(reason);
  // If the old process still runs, the new release never started and is not to blame.
  const started = health?.incarnation !== task.incarnationBefore;
  const kind = health === null ? 'start' : started ? 'health' : 'activate';
  return rollBack(task, (health?.trial?.spared ?? 0) > 0 ? 'unknown' : kind, seen, `${what} within ${limit} ms`, []);
}

/** Drains a node again that was killed before its switch and accepts tasks again. Returns null when it is drained. */
function drainAgain(
  observation: Observation,
  record: UpdateRecord,
  task: NodeTask,
  { draining, runningTasks }: NonNullable<NodeObservation['health']>,
): Step | null {
  if (!draining) return { kind: 'drain', nodeId: task.nodeId, address: task.address };
  const key = `drain-again:${task.nodeId}`;
  const limit = record.options.drainTimeoutMs;
  if (runningTasks === 0 || waited(observation, key) >= limit) return null;
  return waitFor(observation, key, task.nodeId, waitReason('drain', task.nodeId), `${runningTasks} running`, limit);
}

function planTrial(
  observation: Observation,
  record: UpdateRecord,
  task: NodeTask,
  node: NodeObservation | undefined,
): Step {
  const reason = waitReason('stability', task.nodeId, task.to.slice(0, 12));
  const what = describeWait(reason);
  const limit = record.options.stabilizeTimeoutMs;
  const key = `stable:${task.nodeId}`;
  if (node === undefined) return rollBack(task, 'join', 'not a member of the cluster', what, []);
  const verdict = judgeNode(observation, node, task.incarnationTrial, task.to, record.options);
  const commit: Step = { kind: 'commit', nodeId: task.nodeId, address: task.address };
  if (isCommitted(record, task, node)) {
    // The node committed, but that was not recorded. The record follows the node (P5). During a revert the node may
    // have rolled back automatically, and then it would refuse a commit for this update.
    const rolledBackAutomatically = node.health?.lastRollback?.updateId === record.id;
    const commitStep: Step = task.direction === 'back' && rolledBackAutomatically ? { ...commit, done: true } : commit;
    if (node.health?.healthy === true || waited(observation, key) >= limit) return commitStep;
    return waitFor(observation, key, task.nodeId, reason, verdict.stable ? 'stable' : verdict.seen, limit);
  }
  if (verdict.stable) {
    const asked = waited(observation, `first:commit:${task.nodeId}`);
    if (asked < record.options.gateTimeoutMs) return commit;
    return rollBack(
      task,
      'unknown',
      `the node did not accept the commit for ${asked} ms`,
      `${task.nodeId} committed`,
      [],
    );
  }
  const { health } = node;
  const interrupted = wasStoppedExternally(task, health);
  if (health !== null && health.incarnation !== task.incarnationTrial) {
    // Stability applies to one incarnation: a process that had to be restarted has failed its trial (P4). After an
    // external stop or a reboot it has not failed, and the checks start again with the next process.
    if (!interrupted) return rollBack(task, 'stability', verdict.seen, what, []);
    if (health.healthy) return { kind: 'trial', nodeId: task.nodeId, incarnation: health.incarnation };
  }
  const more = catchesUpForMs(node);
  if (waited(observation, key) < limit || more > 0) {
    const atMostMs = Math.max(limit, waited(observation, key) + more);
    return waitFor(observation, key, task.nodeId, reason, verdict.seen, more > 0 ? atMostMs : limit);
  }
  return rollBack(task, interrupted ? 'unknown' : verdict.kind, verdict.seen, `${what} within ${limit} ms`, []);
}

/**
 * Returns the extra time for a voter that is catching up, in ms: as much as its trial allows before the commit. Returns
 * 0 if it has stalled or has another problem.
 */
function catchesUpForMs(node: NodeObservation): number {
  const { health, lag, lagStandsStillMs } = node;
  const moves = lag !== null && lag > 0 && lagStandsStillMs !== null && lagStandsStillMs < lagStalledMs;
  if (!moves || health?.healthy !== true || health.trial === null) return 0;
  return Math.max(0, health.trial.commitInMs - commitMarginMs);
}

export type Stability = { stable: true } | { stable: false; kind: FailureKind; seen: string };

/**
 * Checks whether this incarnation of the node is stable (P4). A heartbeat counts only if the current incarnation wrote
 * it after it reported healthy. Each heartbeat is a linearizable write through the node's own etcd member.
 *
 * @param incarnation the incarnation on trial; '' accepts the current one
 * @param buildHash the release that must be running
 */
export function judgeStability(
  node: NodeObservation,
  peer: RaftPeer | undefined,
  incarnation: string,
  buildHash: string,
  options: Pick<UpdateOptions, 'heartbeats' | 'maxLagEntries'>,
): Stability {
  const no = (kind: FailureKind, seen: string): Stability => ({ stable: false, kind, seen });
  const { health } = node;
  if (health === null) return no('stability', `no answer: ${node.healthError}`);
  if (incarnation !== '' && health.incarnation !== incarnation) {
    return no('stability', `restarted: incarnation ${health.incarnation} instead of ${incarnation}`);
  }
  if (health.release.buildHash !== buildHash) return no('stability', `runs ${health.release.buildHash.slice(0, 12)}`);
  if (!health.healthy) return no('health', health.reasons.join('; ') || 'unhealthy, no reason given');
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

/** Like `judgeStability`, but a voter must also have a member in the Raft group. */
export function judgeNode(
  observation: Observation,
  node: NodeObservation,
  incarnation: string,
  buildHash: string,
  options: Pick<UpdateOptions, 'heartbeats' | 'maxLagEntries'>,
): Stability {
  const peer = observation.peers.find((one) => one.nodeId === node.nodeId);
  const verdict = judgeStability(node, peer, incarnation, buildHash, options);
  if (!verdict.stable || peer !== undefined || !lacksRaftMember(observation, node)) return verdict;
  return { stable: false, kind: 'join', seen: `it has no Raft member: ${describePeers(observation)}` };
}

/** The kind of failure for each cause of a rollback. */
export const kindOfCause: Record<string, FailureKind> = {
  boots: 'start',
  'healthy-deadline': 'health',
  'commit-deadline': 'stability',
  probation: 'stability',
  operator: 'operator',
  // The release is not to blame for a disk that corrupts files.
  'trial-unreadable': 'unknown',
  damaged: 'unknown',
};

/** The rollback request is repeated if a responding node is still on trial after this long, ms. */
const rollbackRetryMs = 5_000;

export function planRollingBack(
  observation: Observation,
  record: UpdateRecord,
  task: NodeTask,
  node: NodeObservation | undefined,
): Step {
  const recorded =
    task.failure ?? failureOf(task, 'unknown', 'no reason recorded', 'a reason', `see the log of ${task.nodeId}`, []);
  const health = node?.health ?? null;
  // The release seemed not to start, but it runs and is healthy. The node was only unreachable (P10).
  const runsAfterAll = health?.healthy === true && health.release.buildHash === task.to && recorded.kind === 'start';
  const reportedRollback = detectRollback(record, task, node);
  // The node was stopped externally, or its host went down. It reports that when it responds again.
  const interrupted =
    releaseFailureKinds.includes(recorded.kind) &&
    (wasStoppedExternally(task, health) || reportedRollback?.kind === 'operator');
  const externalCauseAdvice = runsAfterAll
    ? `find out why ${task.nodeId} was unreachable, then update again`
    : `find out what restarted ${task.nodeId}, then update again`;
  const failure: Failure =
    runsAfterAll || interrupted ? { ...recorded, kind: 'unknown', next: externalCauseAdvice } : recorded;
  const key = `rollback:${task.nodeId}`;
  const limit = record.options.rollbackTimeoutMs;
  const overdue = waited(observation, key) >= limit;
  if (
    isRollbackComplete(task, node) ||
    (overdue && reportedRollback !== null && isRollbackComplete({ ...task, incarnationBefore: '' }, node))
  ) {
    // A release may log the same line at each start, so drop only the lines that both sources have.
    const more = (reportedRollback?.evidence ?? []).filter((line) => !failure.evidence.includes(line));
    const evidence = [...failure.evidence, ...more];
    return { kind: 'rolledBack', nodeId: task.nodeId, failure: { ...failure, evidence } };
  }
  if (reportedRollback === null && wasNeverSwitched(record, task, node)) {
    // The release never ran, so it is not to blame.
    const kind = ['start', 'health', 'join', 'stability'].includes(failure.kind) ? 'activate' : failure.kind;
    return { kind: 'failed', nodeId: task.nodeId, failure: { ...failure, kind, phase: 'activating' } };
  }
  if (health?.healthy === true && task.incarnationTrial !== '' && isCommitted(record, task, node)) {
    // The node committed, but its response was lost. There is no trial to roll back, so record the commit (P5).
    return { kind: 'commit', nodeId: task.nodeId, address: task.address };
  }
  const seen = health === null ? `no answer: ${noAnswer(node)}` : describeRollbackProgress(task, health);
  if (overdue) {
    const next = `run \`claudecluster node status\` on ${task.nodeId}, then \`claudecluster node rollback\`; the guard logs to log/daemon.log`;
    return failStep(
      task,
      failure.kind,
      seen,
      `${task.nodeId} on its known-good release within ${limit} ms`,
      next,
      failure.evidence,
    );
  }
  // Request the rollback if the node responds and is still on trial. Otherwise its guard rolls back.
  const asked = waited(observation, `last:rollback:${task.nodeId}`);
  if (health?.trial?.updateId === record.id && (asked === 0 || asked > rollbackRetryMs || runsAfterAll)) {
    return { kind: 'rollback', nodeId: task.nodeId, address: task.address, failure };
  }
  return waitFor(observation, key, task.nodeId, waitReason('rollback', task.nodeId), seen, limit);
}

/** Whether the process on trial was stopped externally or by a reboot. The release is not to blame for that (P10). */
export function wasStoppedExternally(task: NodeTask, health: NodeObservation['health']): boolean {
  return health?.trial?.replaced?.includes(task.incarnationTrial) === true;
}

/**
 * Returns the failure if the node rolled back automatically: it restarted, has no trial and does not run the target.
 * The reason comes from its last rollback. A node that was on trial counts as rolled back even without that report.
 */
export function detectRollback(
  record: UpdateRecord,
  task: NodeTask,
  node: NodeObservation | undefined,
): Failure | null {
  const health = node?.health ?? null;
  if (health === null || health.trial !== null || health.release.buildHash === task.to) return null;
  const last = health.lastRollback;
  if (last === null || last.updateId !== record.id || last.release !== task.to) {
    if (health.incarnation === task.incarnationBefore) return null;
    // A node records a rollback even on a full disk. Without one, it was most likely killed before the switch. The
    // activation is then repeated within the health timeout, again with a trial.
    if (task.phase === 'activating') return null;
    const seen = `restarted on ${health.release.buildHash.slice(0, 12)}, with no recorded reason`;
    return failureOf(
      task,
      'unknown',
      seen,
      `${task.nodeId} on ${task.to.slice(0, 12)}`,
      `see the log of ${task.nodeId}`,
      [],
    );
  }
  const ended = last.signal !== null ? `signal ${last.signal}` : `exit code ${last.exitCode}`;
  const kind = kindOfCause[last.cause] ?? 'stability';
  return failureOf(
    task,
    kind,
    `${last.why} (last run: ${ended})`,
    `${task.nodeId} to pass its trial on ${task.to.slice(0, 12)}`,
    nextAfter(kind, task.nodeId),
    last.logTail,
  );
}

/** Whether the rollback is complete: a new, healthy process runs the known-good release and no restart is due (P1). */
export function isRollbackComplete(task: NodeTask, node: NodeObservation | undefined): boolean {
  const health = node?.health ?? null;
  if (health === null || health.trial !== null || !health.healthy) return false;
  const onTarget = health.release.buildHash === task.to || health.installed === task.to;
  return !onTarget && health.incarnation !== task.incarnationBefore;
}

/** Whether the same process still runs the same release, with no trial of this update on disk. */
function wasNeverSwitched(record: UpdateRecord, task: NodeTask, node: NodeObservation | undefined): boolean {
  const health = node?.health ?? null;
  if (health === null || !health.healthy || health.trial?.updateId === record.id) return false;
  const onTarget = health.release.buildHash === task.to || health.installed === task.to;
  return !onTarget && health.incarnation === task.incarnationBefore;
}

function describeRollbackProgress(task: NodeTask, health: NonNullable<NodeObservation['health']>): string {
  if (health.trial !== null)
    return `still on trial; its guard rolls back in ${Math.round(health.trial.commitInMs / 1000)} s`;
  if (health.release.buildHash === task.to) {
    return health.installed === task.to
      ? 'the release is committed, so there is no trial to roll back'
      : 'not restarted yet';
  }
  if (health.installed === task.to) return 'the dist link was not switched back';
  if (health.incarnation === task.incarnationBefore) return 'not restarted yet';
  return health.reasons.join('; ') || 'not healthy yet';
}

/** Returns a wait with its reason, the current state and its time limit (0: no limit). */
export function waitFor(
  observation: Observation,
  key: string,
  nodeId: string | null,
  { code, what }: WaitReason,
  seen: string,
  atMostMs: number,
): Step {
  return { kind: 'await', key, waiting: { nodeId, code, what, seen, waitedMs: waited(observation, key), atMostMs } };
}

/** Waits for another disruption of the host. That one has its own deadlines, so this wait has no limit. */
export function waitForHost(
  observation: Observation,
  { nodeId }: NodeTask,
  heldBy: { service: string; updateId: string },
): Step {
  const reason = waitReason('host-hold', nodeId, heldBy.service);
  return waitFor(observation, `host-hold:${nodeId}`, nodeId, reason, `held by ${heldBy.updateId || heldBy.service}`, 0);
}

export function failureOf(
  task: NodeTask,
  kind: FailureKind,
  seen: string,
  wanted: string,
  next: string,
  evidence: string[],
): Failure {
  return { nodeId: task.nodeId, kind, phase: task.phase, seen, wanted, next, evidence };
}

export function nextAfter(kind: FailureKind, nodeId: string): string {
  if (kind === 'operator') return 'start a new update when you are ready';
  const isReleaseBlameless = kind === 'activate' || kind === 'unknown' || kind === 'quorum';
  return isReleaseBlameless
    ? `check the log of ${nodeId}, fix the cause, then start the update again`
    : 'fix the build, then update to the fixed release';
}

export function rollBack(task: NodeTask, kind: FailureKind, seen: string, wanted: string, evidence: string[]): Step {
  const failure = failureOf(task, kind, seen, wanted, nextAfter(kind, task.nodeId), evidence);
  return { kind: 'rollback', nodeId: task.nodeId, address: task.address, failure };
}

export function failStep(
  task: NodeTask,
  kind: FailureKind,
  seen: string,
  wanted: string,
  next: string,
  evidence: string[],
): Step {
  return { kind: 'failed', nodeId: task.nodeId, failure: failureOf(task, kind, seen, wanted, next, evidence) };
}
