/** Plans a node in flight: drain, activation and trial, up to its commit. Pure. */

import { findNode, noAnswer, waited } from '../../rollout/observation.ts';
import { failureOf } from '../../rollout/plan.ts';
import { describeFailure } from '../../rollout/record.ts';
import { waitFor, waitForHost } from '../../rollout/waits.ts';
import { gateBefore } from './gates.ts';
import { isCommitted, type NodeObservation, type Observation } from './observation.ts';
import {
  detectRollback,
  failStep,
  isRollbackComplete,
  planRollingBack,
  rollBack,
  wasStoppedExternally,
} from './plan-rollback.ts';
import type { NodeTask, UpdateRecord, UpdateStep } from './record.ts';
import { catchesUpForMs, judgeNode } from './soak.ts';
import { describeWait, waitCode, waitReason } from './waits.ts';

/** The activation is repeated if a switched node has not restarted after this long, ms. A clean stop takes less. */
const restartAgainMs = 15_000;

export function planActive(observation: Observation, record: UpdateRecord, task: NodeTask): UpdateStep {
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
    return rollBack(task, 'operator', 'an operator aborted the update', 'the update to continue');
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
function planRemovedWorker(task: NodeTask): UpdateStep {
  const { nodeId, address, phase } = task;
  const wanted = `${nodeId} to stay a member during its update`;
  const removed = failureOf(task, 'unknown', 'removed from the cluster', wanted, 'start the update again');
  const failure = task.failure ?? removed;
  // A trial can end only in a commit or a rollback.
  return phase === 'trial' ? { kind: 'rollback', nodeId, address, failure } : { kind: 'failed', nodeId, failure };
}

function planDraining(
  observation: Observation,
  record: UpdateRecord,
  task: NodeTask,
  node: NodeObservation | undefined,
): UpdateStep {
  if (record.requested === 'abort') {
    const next = 'start a new update when you are ready';
    return failStep(task, 'operator', 'aborted by an operator', 'the update to continue', next);
  }
  if (record.state === 'stopping') {
    // Another worker in flight has failed, so no further node is activated.
    const why = `the update is stopping${record.failure === null ? '' : `: ${describeFailure(record.failure)}`}`;
    return failStep(task, 'unknown', why, 'the update to continue', `see the failure of ${record.failure?.nodeId}`);
  }
  if (node?.health != null && !node.health.draining) {
    // The request was lost, or the node has restarted since. Retry until the gate timeout.
    if (waited(observation, `first:drain:${task.nodeId}`) < record.options.gateTimeoutMs) {
      return { kind: 'drain', nodeId: task.nodeId, address: task.address };
    }
    const wanted = `the node to drain within ${record.options.gateTimeoutMs} ms`;
    return failStep(task, 'activate', `${task.nodeId} did not start draining`, wanted, `see the log of ${task.nodeId}`);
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
      return failStep(task, 'quorum', closed.seen, describeWait(closed), 'fix the cause, then start the update again');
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
): UpdateStep {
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
    const activate: UpdateStep = { kind: 'activate', nodeId: task.nodeId, address: task.address, release: task.to };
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
      return rollBack(task, 'activate', last, `${task.nodeId} to be activated within ${gateTimeoutMs} ms`);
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
  return rollBack(task, (health?.trial?.spared ?? 0) > 0 ? 'unknown' : kind, seen, `${what} within ${limit} ms`);
}

/** Drains a node again that was killed before its switch and accepts tasks again. Returns null when it is drained. */
function drainAgain(
  observation: Observation,
  record: UpdateRecord,
  task: NodeTask,
  { draining, runningTasks }: NonNullable<NodeObservation['health']>,
): UpdateStep | null {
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
): UpdateStep {
  const reason = waitReason('stability', task.nodeId, task.to.slice(0, 12));
  const what = describeWait(reason);
  const limit = record.options.stabilizeTimeoutMs;
  const key = `stable:${task.nodeId}`;
  if (node === undefined) return rollBack(task, 'join', 'not a member of the cluster', what);
  const verdict = judgeNode(observation, node, task.incarnationTrial, task.to, record.options);
  const commit: UpdateStep = { kind: 'commit', nodeId: task.nodeId, address: task.address };
  if (isCommitted(record, task, node)) {
    // The node committed, but that was not recorded. The record follows the node (P5). During a revert the node may
    // have rolled back automatically, and then it would refuse a commit for this update.
    const rolledBackAutomatically = node.health?.lastRollback?.updateId === record.id;
    const commitStep: UpdateStep =
      task.direction === 'back' && rolledBackAutomatically ? { ...commit, done: true } : commit;
    if (node.health?.healthy === true || waited(observation, key) >= limit) return commitStep;
    return waitFor(observation, key, task.nodeId, reason, verdict.stable ? 'stable' : verdict.seen, limit);
  }
  if (verdict.stable) {
    const asked = waited(observation, `first:commit:${task.nodeId}`);
    if (asked < record.options.gateTimeoutMs) return commit;
    return rollBack(task, 'unknown', `the node did not accept the commit for ${asked} ms`, `${task.nodeId} committed`);
  }
  const { health } = node;
  const interrupted = wasStoppedExternally(task, health);
  if (health !== null && health.incarnation !== task.incarnationTrial) {
    // The soak applies to one incarnation: a process that had to be restarted has failed its trial (P4). After an
    // external stop or a reboot it has not failed, and the checks start again with the next process.
    if (!interrupted) return rollBack(task, 'stability', verdict.seen, what);
    if (health.healthy) return { kind: 'trial', nodeId: task.nodeId, incarnation: health.incarnation };
  }
  const more = catchesUpForMs(node);
  if (waited(observation, key) < limit || more > 0) {
    const atMostMs = Math.max(limit, waited(observation, key) + more);
    return waitFor(observation, key, task.nodeId, reason, verdict.seen, more > 0 ? atMostMs : limit);
  }
  return rollBack(task, interrupted ? 'unknown' : verdict.kind, verdict.seen, `${what} within ${limit} ms`);
}
