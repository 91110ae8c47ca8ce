/** Plans a rollback: requests it if the node responds, and detects one that the node's guard performed (P3). */
import { isCommitted, noAnswer, waited } from './facts.ts';
import type { Failure, FailureKind } from './failure.ts';
import type { NodeObservation, Observation } from './observation.ts';
import type { NodeTask, UpdateRecord } from './record.ts';
import type { Step } from './step.ts';
import { failStep, failureOf, nextAfter, waitFor } from './steps.ts';
import { buildsFault } from './tolerance.ts';
import { waitReason } from './waits.ts';

/** The kind of failure for each cause of a rollback. */
const kindOfCause: Record<string, FailureKind> = {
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
const askAgainMs = 5_000;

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
  const remembered = wentBack(record, task, node);
  // The node was stopped externally, or its host went down. It reports that when it responds again.
  const cutShort =
    buildsFault.includes(recorded.kind) && (wasCutShort(task, health) || remembered?.kind === 'operator');
  const notItsFault = runsAfterAll
    ? `find out why ${task.nodeId} was unreachable, then update again`
    : `find out what restarted ${task.nodeId}, then update again`;
  const failure: Failure = runsAfterAll || cutShort ? { ...recorded, kind: 'unknown', next: notItsFault } : recorded;
  const key = `rollback:${task.nodeId}`;
  const limit = record.options.rollbackTimeoutMs;
  const overdue = waited(observation, key) >= limit;
  if (isBack(task, node) || (overdue && remembered !== null && isBack({ ...task, incarnationBefore: '' }, node))) {
    // A release may log the same line at each start, so drop only the lines that both sources have.
    const more = (remembered?.evidence ?? []).filter((line) => !failure.evidence.includes(line));
    const evidence = [...failure.evidence, ...more];
    return { kind: 'rolledBack', nodeId: task.nodeId, failure: { ...failure, evidence } };
  }
  if (remembered === null && wasNeverSwitched(record, task, node)) {
    // The release never ran, so it is not to blame.
    const kind = ['start', 'health', 'join', 'stability'].includes(failure.kind) ? 'activate' : failure.kind;
    return { kind: 'failed', nodeId: task.nodeId, failure: { ...failure, kind, phase: 'activating' } };
  }
  if (health?.healthy === true && task.incarnationTrial !== '' && isCommitted(record, task, node)) {
    // The node committed, but its response was lost. There is no trial to roll back, so record the commit (P5).
    return { kind: 'commit', nodeId: task.nodeId, address: task.address };
  }
  const seen = health === null ? `no answer: ${noAnswer(node)}` : describeWayBack(task, health);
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
  if (health?.trial?.updateId === record.id && (asked === 0 || asked > askAgainMs || runsAfterAll)) {
    return { kind: 'rollback', nodeId: task.nodeId, address: task.address, failure };
  }
  return waitFor(observation, key, task.nodeId, waitReason('rollback', task.nodeId), seen, limit);
}

/** Whether the process on trial was stopped externally or by a reboot. The release is not to blame for that (P10). */
export function wasCutShort(task: NodeTask, health: NodeObservation['health']): boolean {
  return health?.trial?.replaced?.includes(task.incarnationTrial) === true;
}

/**
 * Returns the failure if the node rolled back automatically: it restarted, has no trial and does not run the target.
 * The reason comes from its last rollback. A node that was on trial counts as rolled back even without that report.
 */
export function wentBack(record: UpdateRecord, task: NodeTask, node: NodeObservation | undefined): Failure | null {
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
export function isBack(task: NodeTask, node: NodeObservation | undefined): boolean {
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

function describeWayBack(task: NodeTask, health: NonNullable<NodeObservation['health']>): string {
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
