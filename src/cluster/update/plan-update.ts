/** Plans the update as a whole: staging, the order of nodes, pauses and the end. Pure. */

import { busyNodes, findNode, noAnswer, waited } from '../../rollout/observation.ts';
import { planCanary, planStep } from '../../rollout/plan.ts';
import { isOpen } from '../../rollout/record.ts';
import { planStaging } from '../../rollout/staging.ts';
import type { PlanRules } from '../../rollout/strategy.ts';
import { waitFor } from '../../rollout/waits.ts';
import { planNext } from './gates.ts';
import { isNodeHealthy, isResponding, type NodeObservation, type Observation } from './observation.ts';
import { planActive } from './plan-node.ts';
import { detectRollback, failStep } from './plan-rollback.ts';
import type { NodeTask, UpdateRecord, UpdateStep } from './record.ts';
import { updateStepWaitReason, waitCode, waitReason } from './waits.ts';

export const updateRules: PlanRules<UpdateRecord, Observation, UpdateStep> = {
  planBetweenHosts,
  planActive,
  planAnother,
  planMeanwhile: planStagingDuringTrial,
  stepWaitReason: updateStepWaitReason,
};

export const plan = (observation: Observation, record: UpdateRecord): UpdateStep =>
  planStep(updateRules, observation, record);

function planBetweenHosts(observation: Observation, record: UpdateRecord): UpdateStep {
  // Check this even if the update is already stopping: the final record must be correct for every node.
  const probationRollback = planProbationRollback(observation, record);
  if (probationRollback !== null) return probationRollback;
  const revertFailed = record.tasks.some(
    (task) => task.direction === 'back' && (task.phase === 'failed' || task.phase === 'rolled-back'),
  );
  if (record.state === 'stopping' || revertFailed) return planAfterFailure(record);
  return planForward(observation, record);
}

function planAfterFailure(record: UpdateRecord): UpdateStep {
  const hasUpdatedNodes = record.tasks.some((task) => task.direction === 'forward' && task.phase === 'committed');
  const stuck = record.tasks.find((task) => task.phase === 'failed' && task.failure?.phase === 'rolling-back');
  // A node that failed to roll back may restart at any moment, so no other node is taken out of service (P1).
  if (stuck?.failure) {
    return { kind: 'finish', outcome: 'failed', operatorMust: stuck.failure.next };
  }
  // An abort keeps the updated nodes as they are, regardless of `onFailure`.
  const automatic = record.options.onFailure === 'revert' && record.requested !== 'abort';
  const asked = record.requested === 'revert' || automatic;
  if (asked && hasUpdatedNodes && !record.revertBegun) return { kind: 'revert' };
  if (record.revertBegun) {
    const stoppedAt = record.tasks.findLast((task) => task.failure !== null)?.nodeId ?? 'a node';
    return {
      kind: 'finish',
      outcome: 'failed',
      operatorMust: `the revert stopped at ${stoppedAt}: see \`claudecluster updates show ${record.id}\`, repair that node, then start an update to the release that you want`,
    };
  }
  const rolledBack = record.tasks.some((task) => task.phase === 'rolled-back');
  return { kind: 'finish', outcome: rolledBack ? 'rolled-back' : 'failed', operatorMust: null };
}

function planForward(observation: Observation, record: UpdateRecord): UpdateStep {
  if (record.requested === 'abort') return stopHere(observation, record, 'aborted by an operator');
  if (record.requested === 'revert' && !record.revertBegun) {
    const hasUpdatedNodes = record.tasks.some((task) => task.phase === 'committed');
    return hasUpdatedNodes ? { kind: 'revert' } : stopHere(observation, record, 'an operator requested a revert');
  }

  const unstaged = record.tasks.filter((task) => task.phase === 'pending');
  const answers = (task: NodeTask): boolean => isResponding(findNode(observation, task.nodeId));
  // A revert needs no transfer, so a node that does not respond does not delay the others.
  const due = record.revertBegun ? unstaged.filter(answers) : dueBeforeNextNode(observation, record, unstaged);
  if (due.length > 0) return planTransfer(observation, record, due);
  if (record.options.rehearse && !record.rehearsed && !record.revertBegun) return planRehearsal(observation, record);

  const open = record.tasks.filter((task) => task.phase === 'staged');
  if (open.length === 0) {
    if (unstaged.length > 0) return planTransfer(observation, record, unstaged);
    return { kind: 'finish', outcome: record.revertBegun ? 'reverted' : 'committed', operatorMust: null };
  }
  if (record.requested === 'pause') {
    return waitFor(observation, 'pause', null, waitReason('operator'), `paused, ${open.length} nodes to go`, 0);
  }
  const canary = planCanary(observation, record, open.length);
  if (canary !== null) return canary;
  // The leader is updated last, regardless of its position in the list.
  const others = open.filter((task) => task.nodeId !== observation.self);
  // A revert takes an unhealthy node first, because the others need it for the quorum. Nodes that do not respond come
  // after those that do.
  const reachable = others.filter(answers);
  const unhealthy = reachable.find((task) => task.direction === 'back' && !isNodeHealthy(observation, task.nodeId));
  const nextInOrder = record.revertBegun ? (reachable[0] ?? others[0]) : others[0];
  const next = unhealthy ?? nextInOrder ?? open[0];
  return next === undefined ? stopHere(observation, record, 'no node left') : planNext(observation, record, next);
}

/** Detects a probation rollback of a committed node, which stops the update immediately. */
function planProbationRollback(observation: Observation, record: UpdateRecord): UpdateStep | null {
  if (record.revertBegun) return null;
  for (const task of record.tasks) {
    if (task.phase !== 'committed') continue;
    const node = findNode(observation, task.nodeId);
    // The running release decides, whether or not the node recorded a reason.
    if (node?.health?.healthy !== true) continue;
    const failure = detectRollback(record, task, node);
    if (failure !== null) return { kind: 'rolledBack', nodeId: task.nodeId, failure };
  }
  return null;
}

/** A voter is always updated alone, so that only one is ever out of service (P1). */
function planAnother(
  observation: Observation,
  record: UpdateRecord,
  task: NodeTask,
  active: NodeTask[],
): UpdateStep | null {
  if ([task, ...active].some(({ role }) => role !== 'worker')) return null;
  // A worker whose staging step is still returning begins no wave: other transfers or the rehearsal may be due first.
  if (observation.underWay?.some(({ kind }) => kind === 'stage')) return null;
  return planNext(observation, record, task);
}

/** Plans the rollback rehearsal. No node is out of service yet, so one that does not respond gets the gate timeout. */
function planRehearsal(observation: Observation, record: UpdateRecord): UpdateStep {
  const staged = record.tasks.filter((task) => task.phase === 'staged');
  const nodes = staged.map(({ nodeId, address }) => ({ nodeId, address }));
  const step: UpdateStep = { kind: 'rehearse', nodes, release: record.target.buildHash };
  const unresponsive = staged.find((task) => !isResponding(findNode(observation, task.nodeId)));
  const blamed = unresponsive ?? staged[0];
  const { gateTimeoutMs } = record.options;
  if (blamed === undefined || waited(observation, 'first:rehearse:') < gateTimeoutMs) return step;
  const { waiting } = record;
  const last = waiting !== null && waitCode(waiting) === 'step-rehearse' ? waiting.seen : 'no answer';
  const seen = unresponsive === undefined ? last : `no answer: ${noAnswer(findNode(observation, unresponsive.nodeId))}`;
  const wanted = `a completed rollback rehearsal within ${gateTimeoutMs} ms`;
  const next = `check the log of ${blamed.nodeId}, fix the cause, then start the update again`;
  return failStep(blamed, 'rehearsal', seen, wanted, next);
}

/** Stops the update while no node is in flight. The reason is recorded on the next task. */
function stopHere(observation: Observation, record: UpdateRecord, why: string): UpdateStep {
  const open = record.tasks.find(isOpen);
  if (open === undefined) {
    return { kind: 'finish', outcome: record.revertBegun ? 'reverted' : 'committed', operatorMust: null };
  }
  const evidence = [`leader ${observation.self}, epoch ${observation.epoch}`];
  return failStep(open, 'operator', why, 'the update to continue', 'start a new update when you are ready', evidence);
}

/** Whether workers may be staged during the first voter's trial. A rehearsal or a canary stages all nodes first. */
function overlapsStaging(record: UpdateRecord): boolean {
  const { state, requested, options } = record;
  if (options.rehearse || options.canary) return false;
  return state === 'running' && requested === null;
}

/**
 * Returns the tasks to stage before the next node is drained. Only the first voter does not wait for the workers. So no
 * node switches during a transfer, and a worker that cannot be staged stops the update after one voter.
 */
function dueBeforeNextNode(observation: Observation, record: UpdateRecord, unstaged: NodeTask[]): NodeTask[] {
  const { self } = observation;
  const first = record.tasks.find(({ nodeId, phase }) => nodeId !== self && phase !== 'skipped');
  const hasUpdatedNodes = record.tasks.some(({ phase }) => phase === 'committed');
  if (!overlapsStaging(record) || first?.role !== 'voter' || hasUpdatedNodes) return unstaged;
  const mayWait = ({ nodeId, role }: NodeTask): boolean => role === 'worker' && nodeId !== self;
  // Transfers may have begun during a pause. An offline worker must stop the update before any node has changed.
  const busy = busyNodes(observation);
  const isIdle = ({ nodeId }: NodeTask): boolean => !busy.has(nodeId) && isResponding(findNode(observation, nodeId));
  return unstaged.filter(mayWait).every(isIdle) ? unstaged.filter((task) => !mayWait(task)) : unstaged;
}

/** Stages another worker while a healthy voter is on trial. That voter is no source, because it may roll back. */
function planStagingDuringTrial(observation: Observation, record: UpdateRecord, active: NodeTask[]): UpdateStep | null {
  const voter = active.find(({ role, phase }) => role === 'voter' && phase === 'trial');
  if (voter === undefined || !overlapsStaging(record) || !isNodeHealthy(observation, voter.nodeId)) return null;
  const due = record.tasks.filter(({ phase }) => phase === 'pending');
  const nodes = observation.nodes.filter(({ nodeId }) => nodeId !== voter.nodeId);
  const step = planTransfer({ ...observation, nodes }, record, due);
  // Without any source, staging finally tries the leader, which may be that voter.
  return step.kind === 'stage' && step.from !== voter.nodeId ? step : null;
}

function planTransfer(observation: Observation, record: UpdateRecord, due: NodeTask[]): UpdateStep {
  // A revert does not wait for the remaining transfers of the target.
  const abandoned = record.revertBegun ? record.target.buildHash : undefined;
  return planStaging({ hasCopy, abandoned }, observation, record, due);
}

function hasCopy({ health }: NodeObservation, release: string): boolean {
  return health?.staged.includes(release) === true && !health.damage.some((one) => one.release === release);
}
