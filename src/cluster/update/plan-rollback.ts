/** Plans the rollback of a node, requested by the leader or performed by the node's guard (P3). Pure. */

import { noAnswer, waited } from '../../rollout/observation.ts';
import { failedStep, failureOf, kindOfCause, rollbackStep } from '../../rollout/plan.ts';
import { type Failure, type FailureKind, releaseFailureKinds, type Step } from '../../rollout/record.ts';
import { waitFor } from '../../rollout/waits.ts';
import { isCommitted, type NodeObservation, type Observation } from './observation.ts';
import type { NodeTask, UpdateRecord } from './record.ts';
import { waitReason } from './waits.ts';

/** The rollback request is repeated if a responding node is still on trial after this long, ms. */
const rollbackRetryMs = 5_000;

export function planRollingBack(
  observation: Observation,
  record: UpdateRecord,
  task: NodeTask,
  node: NodeObservation | undefined,
): Step {
  const recorded =
    task.failure ?? failureOf(task, 'unknown', 'no reason recorded', 'a reason', `see the log of ${task.nodeId}`);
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

function nextAfter(kind: FailureKind, nodeId: string): string {
  if (kind === 'operator') return 'start a new update when you are ready';
  const isReleaseBlameless = kind === 'activate' || kind === 'unknown' || kind === 'quorum';
  return isReleaseBlameless
    ? `check the log of ${nodeId}, fix the cause, then start the update again`
    : 'fix the build, then update to the fixed release';
}

export function rollBack(task: NodeTask, kind: FailureKind, seen: string, wanted: string): Step {
  return rollbackStep(task, failureOf(task, kind, seen, wanted, nextAfter(kind, task.nodeId)));
}

export const failStep = (...failure: Parameters<typeof failureOf>): Step => failedStep(failureOf(...failure));
