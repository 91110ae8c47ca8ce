/**
 * Computes every change of an update's record: before a step (`recordIntent`), after it (`recordOutcome`), and for
 * failures, waits and leader changes. Pure; the journal writes the results with compare-and-swap.
 * An illegal transition of a phase or a state is an internal error and throws.
 */
import { notStarted, recordJob } from './change-job.ts';
import { findNode, type Observation } from './observation.ts';
import {
  currentTask,
  describeFailure,
  describeStep,
  type EventDraft,
  type Failure,
  type FailureKind,
  inFlightPhases,
  isDown,
  type NodeTask,
  nodeOf,
  type Outcome,
  type StageResult,
  type Step,
  type StepOutcome,
  type TaskPhase,
  taskTransitions,
  type UpdateRecord,
  type UpdateState,
  updateTransitions,
  type Waiting,
} from './record.ts';
import { describeWait, stepWaitReason } from './waits.ts';

/** Records the step as the intent, together with everything that must be stored before it runs (P1, P5). */
export function recordIntent(record: UpdateRecord, step: Step, observation: Observation): Change {
  if (step.kind === 'job') return recordJob(record, step, step.does === 'record' ? step.status : notStarted);
  let next: UpdateRecord = { ...record, intent: step, waiting: null };
  if (record.deployment !== undefined) next = noteInstances(next, step, observation);
  if (step.kind === 'drain') {
    // Only voters are reserved, because workers do not count towards the quorum (P1).
    if (currentTask(next, step.nodeId).role === 'voter') next = { ...next, reservation: step.nodeId };
    if (phaseOf(next, step.nodeId) === 'staged') next = withPhase(next, step.nodeId, 'draining');
  } else if (step.kind === 'activate') {
    const seen = observation.nodes.find((node) => node.nodeId === step.nodeId)?.health;
    const change = (task: NodeTask): NodeTask => ({
      ...task,
      incarnationBefore: seen?.incarnation ?? task.incarnationBefore,
      from: seen?.release ?? task.from,
    });
    next = changeTask(next, step.nodeId, change);
    if (phaseOf(next, step.nodeId) === 'draining') next = withPhase(next, step.nodeId, 'activating');
  } else if (step.kind === 'rollback') {
    next = changeTask(next, step.nodeId, (task) => ({ ...task, failure: step.failure }));
    if (phaseOf(next, step.nodeId) !== 'rolling-back') next = withPhase(next, step.nodeId, 'rolling-back');
    next = stopping(next, step.failure);
  }
  const text = describeStep(step);
  return { record: next, events: [{ kind: 'step', nodeId: nodeOf(step), text, step }], quarantine: null };
}

/** Records what the hosts of a deployment report at its steps. The state before a change may differ from the plan's. */
function noteInstances(record: UpdateRecord, step: Step, observation: Observation): UpdateRecord {
  const { deployment } = record;
  const reportOf = (nodeId: string) => findNode(observation, nodeId)?.instance;
  if (step.kind === 'commit' && reportOf(step.nodeId)?.loopbackOnly)
    return changeTask(record, step.nodeId, (task) => ({ ...task, loopbackOnly: true }));
  if (step.kind === 'finish' && step.outcome !== 'committed' && deployment?.passingSince !== undefined) {
    const unbroken = deployment.passingSince.filter(([nodeId, since]) => reportOf(nodeId)?.passingSince === since);
    return { ...record, deployment: { ...deployment, served: unbroken.map(([nodeId]) => nodeId) } };
  }
  if (step.kind !== 'activate' || phaseOf(record, step.nodeId) !== 'draining') return record;
  const { instanceState: stateBefore, instance } = findNode(observation, step.nodeId) ?? {};
  if (stateBefore === undefined) return record;
  const secrets = record.deployment?.secrets === undefined ? {} : { secretsBefore: instance?.secrets?.committed ?? '' };
  return changeTask(record, step.nodeId, (task) => ({ ...task, stateBefore, ...secrets }));
}

/** Applies `change` after recording a failure that changes no task, if there is one. */
function afterFailure(
  record: UpdateRecord,
  failure: Failure | undefined,
  change: (record: UpdateRecord) => Change,
): Change {
  if (failure === undefined) return change(record);
  const changed = change({ ...record, failure: record.failure ?? failure });
  if (currentTask(record, failure.nodeId).failure !== null) return changed; // Its event is written already.
  const event: EventDraft = { kind: 'failure', nodeId: failure.nodeId, text: describeFailure(failure), failure };
  return { ...changed, events: [event, ...changed.events] };
}

/** Returns the record after the step. `partDurations` has the waits that ended with the step, in ms by name. */
export function recordOutcome(
  record: UpdateRecord,
  step: Step,
  outcome: StepOutcome,
  partDurations: Record<string, number> = {},
): Change {
  const base: UpdateRecord = { ...record, intent: null };
  if (isAlreadyRecorded(base, step)) return withoutEvents(base);
  if (outcome.kind === 'retry') return recordRetry(base, step, outcome.seen);
  if (outcome.kind === 'refused') {
    const { failure } = outcome;
    if (step.kind === 'job')
      return recordJob(base, step, { ...notStarted, state: 'failed', why: `not started: ${failure.seen}` });
    const phase = base.tasks.findLast((one) => one.nodeId === failure.nodeId)?.phase;
    // A refused activation may be partly done, so the leader watches the node until it is known to be rolled back.
    if (phase === 'activating') return beginRollback(base, failure);
    const decides = phase === 'pending' || phase === 'staged' || phase === 'draining';
    return decides ? failedTask(base, failure.nodeId, failure) : recordRetry(base, step, failure.seen);
  }
  if (outcome.kind === 'staged') return recordStaged(base, outcome.results);
  switch (step.kind) {
    case 'drain':
      return withoutEvents(addDurations(base, step.nodeId, { drain: outcome.ms, ...partDurations }));
    case 'activate':
      return withoutEvents(addDurations(base, step.nodeId, { activate: outcome.ms }));
    case 'trial': {
      const change = (task: NodeTask): NodeTask => ({ ...task, incarnationTrial: step.incarnation });
      const next = changeTask(addDurations(base, step.nodeId, partDurations), step.nodeId, change);
      if (phaseOf(base, step.nodeId) === 'trial') {
        const text = `${step.nodeId}: healthy again after an external restart; the trial continues`;
        return {
          record: next,
          events: [{ kind: 'phase', nodeId: step.nodeId, text, phase: 'trial' }],
          quarantine: null,
        };
      }
      return phaseChange(next, step.nodeId, 'trial', 'healthy on the new release, on trial');
    }
    case 'commit': {
      const next = addDurations(base, step.nodeId, { commit: outcome.ms, ...partDurations });
      // If a rollback was requested but the node had committed, clear its failure. The update keeps its reason to stop.
      const withoutFailure = changeTask(releaseReservation(next, step.nodeId), step.nodeId, (task) => ({
        ...task,
        failure: null,
      }));
      return phaseChange(withoutFailure, step.nodeId, 'committed', 'stable, committed');
    }
    case 'rollback':
      // A deployment shows how long the failed release ran.
      return withoutEvents(base.deployment === undefined ? base : addDurations(base, step.nodeId, partDurations));
    case 'rolledBack':
      return recordRolledBack(base, step.nodeId, step.failure, partDurations);
    case 'failed':
      return failedTask(base, step.nodeId, step.failure);
    case 'handOver':
      return withoutEvents(base);
    case 'rehearse':
      return withoutEvents({ ...base, rehearsed: true });
    case 'canaryPassed':
      return withoutEvents({ ...base, canaryPassed: true });
    case 'revert':
      return afterFailure(base, step.failure, beginRevert);
    case 'finish':
      return afterFailure(base, step.failure, (now) => finish(now, step.outcome, step.operatorMust));
    default:
      return withoutEvents(base);
  }
}

/** The phase of a node after a step of each kind. */
const phaseAfterStep: Partial<Record<Step['kind'], TaskPhase>> = {
  trial: 'trial',
  commit: 'committed',
  rolledBack: 'rolled-back',
  failed: 'failed',
};

/** Whether the outcome is already recorded. A write whose response was lost may land after the next read (P5). */
function isAlreadyRecorded(record: UpdateRecord, step: Step): boolean {
  const phase = phaseAfterStep[step.kind];
  if (phase === undefined || !('nodeId' in step) || phaseOf(record, step.nodeId) !== phase) return false;
  return step.kind !== 'trial' || currentTask(record, step.nodeId).incarnationTrial === step.incarnation;
}

function recordRetry(record: UpdateRecord, step: Step, seen: string): Change {
  const waiting = { nodeId: nodeOf(step), ...stepWaitReason(step), seen, waitedMs: 0, atMostMs: 0 };
  return withoutEvents({ ...record, waiting });
}

function recordStaged(record: UpdateRecord, results: StageResult[]): Change {
  const all: Change = withoutEvents(record);
  for (const result of results) {
    // A revert drops the task of a node that is still being staged.
    if (all.record.tasks.findLast(({ nodeId }) => nodeId === result.nodeId)?.phase !== 'pending') continue;
    let change: Change;
    if (result.failure === null) {
      const withBytes = changeTask(all.record, result.nodeId, (task) => ({
        ...task,
        bytesTransferred: task.bytesTransferred + result.bytesTransferred,
      }));
      const timed = addDurations(withBytes, result.nodeId, { stage: result.ms });
      change = phaseChange(
        timed,
        result.nodeId,
        'staged',
        `staged and verified, ${result.bytesTransferred} bytes transferred`,
      );
    } else {
      change = failedTask(all.record, result.nodeId, result.failure);
    }
    all.record = change.record;
    all.events.push(...change.events);
    all.quarantine = change.quarantine ?? all.quarantine;
  }
  return all;
}

/** Whether a task of a deployment changes something that a revert restores. */
export function isRevertible({ deployment }: UpdateRecord, { from, to }: NodeTask): boolean {
  return from?.buildHash !== to || deployment?.secrets?.revision !== deployment?.secrets?.before;
}

/** Adds tasks that revert the updated nodes in reverse order. They pass the same gates and use the releases on disk. */
function beginRevert(record: UpdateRecord): Change {
  const updated = record.tasks.filter((task) => task.direction === 'forward' && task.phase === 'committed');
  const back: NodeTask[] = updated.toReversed().flatMap((task) =>
    task.from === null || (record.deployment !== undefined && !isRevertible(record, task))
      ? []
      : [
          {
            ...task,
            to: task.from.buildHash,
            from: { buildHash: task.to, version: record.target.version, gitCommit: record.target.gitCommit },
            direction: 'back' as const,
            phase: 'pending' as const,
            incarnationBefore: '',
            incarnationTrial: '',
            durations: {},
            bytesTransferred: 0,
            failure: null,
            ...(record.deployment?.secrets === undefined ? {} : { secretsBefore: record.deployment.secrets.revision }),
          },
        ],
  );
  const tasks = [...record.tasks.filter((task) => task.phase !== 'pending' && task.phase !== 'staged'), ...back];
  const requested = record.requested === 'revert' ? null : record.requested;
  const next = withState({ ...record, tasks, revertBegun: true, requested }, 'reverting');
  const text = `reverting ${back.map((task) => task.nodeId).join(', ')}`;
  return { record: next, events: [{ kind: 'step', nodeId: null, text }], quarantine: null };
}

export function beginRollback(record: UpdateRecord, failure: Failure): Change {
  const withFailure = changeTask(record, failure.nodeId, (task) => ({ ...task, failure }));
  const change = phaseChange(
    stopping(withFailure, failure),
    failure.nodeId,
    'rolling-back',
    'the activation was refused',
  );
  const event: EventDraft = { kind: 'failure', nodeId: failure.nodeId, text: describeFailure(failure), failure };
  return { ...change, events: [event, ...change.events] };
}

export function recordRolledBack(
  record: UpdateRecord,
  nodeId: string,
  failure: Failure,
  durations: Record<string, number>,
): Change {
  const withFailure = changeTask(addDurations(record, nodeId, durations), nodeId, (task) => ({ ...task, failure }));
  const stopped = stopping(releaseReservation(withFailure, nodeId), failure);
  const change = phaseChange(stopped, nodeId, 'rolled-back', 'runs its known-good release again');
  const events: EventDraft[] = [{ kind: 'failure', nodeId, text: describeFailure(failure), failure }, ...change.events];
  return { record: change.record, events, quarantine: quarantineReason(stopped, nodeId, failure) };
}

export function failedTask(record: UpdateRecord, nodeId: string, failure: Failure): Change {
  const withFailure = changeTask(record, nodeId, (task) => ({ ...task, failure }));
  const stopped = stopping(releaseReservation(withFailure, nodeId), failure);
  const change = phaseChange(stopped, nodeId, 'failed', `failed: ${failure.kind}`);
  const events: EventDraft[] = [{ kind: 'failure', nodeId, text: describeFailure(failure), failure }, ...change.events];
  return { record: change.record, events, quarantine: quarantineReason(stopped, nodeId, failure) };
}

/** Returns the failure if it should quarantine the target (P10). A failed revert quarantines nothing. */
export function quarantineReason(record: UpdateRecord, nodeId: string, failure: Failure): Failure | null {
  const task = currentTask(record, nodeId);
  if (isTolerated(record, failure)) return null;
  return task.direction === 'forward' && releaseFailureKinds.includes(failure.kind) ? failure : null;
}

const failedPhases: readonly TaskPhase[] = ['rolling-back', 'rolled-back', 'failed'];

/** Returns how many more workers may fail (`maxFailedWorkers`). A large cluster usually has an unhealthy one. */
export function spareWorkers(record: UpdateRecord): number {
  const maxFailed = record.options.maxFailedWorkers ?? 0;
  return maxFailed === 0 ? 0 : Math.max(0, maxFailed - failedWorkers(record).length);
}

/** Whether the update continues despite this failure. It never does after an operator's request or while stopping. */
export function isTolerated(
  record: UpdateRecord,
  { nodeId, kind, postponed }: Pick<Failure, 'nodeId' | 'kind' | 'postponed'>,
): boolean {
  if (record.deployment !== undefined) {
    // An instance that did not serve before must not block the release that fixes the others.
    return kind !== 'operator' && (postponed === true || isDown(currentTask(record, nodeId).stateBefore));
  }
  const maxFailed = record.options.maxFailedWorkers ?? 0;
  if (maxFailed === 0 || record.state !== 'running' || kind === 'operator') return false;
  const { role, direction } = currentTask(record, nodeId);
  if (role !== 'worker' || direction !== 'forward') return false;
  return failedWorkers(record).filter((one) => one !== nodeId).length < maxFailed;
}

/** The kinds of failure that are blamed on the release, rather than on the network, the disk or the operator. */
export const releaseFailureKinds: readonly FailureKind[] = ['self-test', 'start', 'health', 'join', 'stability'];

/** Returns a tolerated worker failure that quarantines the release if the update does not commit (P10), or null. */
export function deferredQuarantine(record: UpdateRecord): Failure | null {
  if ((record.options.maxFailedWorkers ?? 0) === 0) return null;
  const failed = record.tasks.find(
    ({ role, direction, failure }) =>
      role === 'worker' && direction === 'forward' && failure !== null && releaseFailureKinds.includes(failure.kind),
  );
  return failed?.failure ?? null;
}

/** Returns the nodeIds of the workers that failed to update. */
export function failedWorkers(record: UpdateRecord): string[] {
  const failed = record.tasks.filter(
    ({ role, direction, phase }) => role === 'worker' && direction === 'forward' && failedPhases.includes(phase),
  );
  return failed.map(({ nodeId }) => nodeId);
}

/** Records the current wait, so that operators can see it. */
export function noteWaiting(record: UpdateRecord, waiting: Waiting): Change {
  const left =
    waiting.atMostMs > 0 ? `, at most ${Math.ceil((waiting.atMostMs - waiting.waitedMs) / 1000)} s more` : '';
  const text = `waiting for ${describeWait(waiting)}: ${waiting.seen}${left}`;
  const events: Change['events'] = [{ kind: 'waiting', nodeId: waiting.nodeId, text, waiting }];
  return { record: { ...record, waiting }, events, quarantine: null };
}

/** Records that `leader` has taken over the update from another leader (P5). */
export function noteLeader(record: UpdateRecord, leader: string, epoch: number): Change {
  const text = `${leader} is now the leader (epoch ${epoch}) and continues the update`;
  const next = { ...record, leader, epoch, leaderMoves: record.leaderMoves + 1, waiting: null };
  return { record: next, events: [{ kind: 'leader', nodeId: leader, text }], quarantine: null };
}

/** Records the Raft leader. The first one observed does not count as a change. */
export function noteRaftLeader(record: UpdateRecord, raftLeader: string): Change {
  const first = record.raftLeader === null;
  const next = { ...record, raftLeader, raftLeaderChanges: record.raftLeaderChanges + (first ? 0 : 1) };
  const text = `the Raft leader is now ${raftLeader}`;
  return { record: next, events: first ? [] : [{ kind: 'leader', nodeId: raftLeader, text }], quarantine: null };
}

/** Describes how a node in flight recovers after the update has ended. */
function describeRecovery({ nodeId, phase }: NodeTask): string {
  if (phase === 'draining') return `${nodeId} is draining and will be returned to service`;
  return `${nodeId} is in phase ${phase}, and its guard will roll it back`; // P3
}

/**
 * Ends the update after an internal error. The next step is unknown, so no node is touched, and the guards roll back
 * the nodes in flight. The release is not blamed for the error (P8), only for a rollback that had begun (P10).
 * @param seen the error message
 * @param evidence the first lines of the stack trace
 */
export function recordInternalError(record: UpdateRecord, seen: string, evidence: string[]): Change {
  const nodeId = (record.intent === null ? null : nodeOf(record.intent)) ?? record.waiting?.nodeId ?? record.leader;
  const phase = record.tasks.findLast((one) => one.nodeId === nodeId)?.phase ?? 'pending';
  const inFlight = record.tasks.filter((task) => inFlightPhases.includes(task.phase)).map(describeRecovery);
  const check = ['check with `claudecluster status` that every node is healthy', ...inFlight].join('; ');
  const report = `report the error with \`claudecluster updates show ${record.id} --json\` and the log of ${record.leader}`;
  const next = `${check}. Then ${report}, and start the update again with another node as leader`;
  const wanted =
    'a valid update step; this is an internal error in claudecluster, not a problem with the target release';
  const failure: Failure = { nodeId, kind: 'internal', phase, seen, wanted, next, evidence };
  const ended = finish({ ...record, failure: record.failure ?? failure, intent: null }, 'failed', next);
  const event = { kind: 'failure' as const, nodeId, text: describeFailure(failure), failure };
  return { ...ended, events: [event, ...ended.events], quarantine: pendingQuarantine(record) ?? ended.quarantine };
}

/** Returns the failure of a rollback in progress that would have quarantined the release when it completed. */
function pendingQuarantine(record: UpdateRecord): Failure | null {
  for (const { nodeId, phase, failure } of record.tasks) {
    if (failure === null || !inFlightPhases.includes(phase)) continue;
    const blamed = quarantineReason(record, nodeId, failure);
    if (blamed !== null) return blamed;
  }
  return null;
}

export interface Change {
  record: UpdateRecord;
  events: EventDraft[];
  /** The failure for which the target is quarantined in the same transaction (P10). */
  quarantine: Failure | null;
}

export const withoutEvents = (record: UpdateRecord): Change => ({ record, events: [], quarantine: null });

/** Releases the node's reservation, if it has one. */
export function releaseReservation(record: UpdateRecord, nodeId: string): UpdateRecord {
  return record.reservation === nodeId ? { ...record, reservation: null } : record;
}

export function phaseOf(record: UpdateRecord, nodeId: string): TaskPhase {
  return currentTask(record, nodeId).phase;
}

export function changeTask(record: UpdateRecord, nodeId: string, change: (task: NodeTask) => NodeTask): UpdateRecord {
  const current = currentTask(record, nodeId);
  return { ...record, tasks: record.tasks.map((task) => (task === current ? change(task) : task)) };
}

export function addDurations(record: UpdateRecord, nodeId: string, durations: Record<string, number>): UpdateRecord {
  return changeTask(record, nodeId, (task) => {
    const sum = { ...task.durations };
    for (const [part, ms] of Object.entries(durations)) sum[part] = (sum[part] ?? 0) + ms;
    return { ...task, durations: sum };
  });
}

export function withPhase(record: UpdateRecord, nodeId: string, phase: TaskPhase): UpdateRecord {
  return changeTask(record, nodeId, (task) => {
    // A deployment has nothing to roll back after a restart, and leaves an unreachable host to its guard.
    const givesUp = record.deployment !== undefined && task.phase === 'trial' && phase === 'failed';
    if (!taskTransitions[task.phase].includes(phase) && !givesUp) {
      throw new Error(`illegal transition of ${nodeId} in ${record.id}: ${task.phase} -> ${phase}`);
    }
    return { ...task, phase };
  });
}

export function phaseChange(record: UpdateRecord, nodeId: string, phase: TaskPhase, text: string): Change {
  const next = withPhase(record, nodeId, phase);
  return { record: next, events: [{ kind: 'phase', nodeId, text: `${nodeId}: ${text}`, phase }], quarantine: null };
}

export function withState(record: UpdateRecord, state: UpdateState): UpdateRecord {
  if (!updateTransitions[record.state].includes(state)) {
    throw new Error(`illegal transition of update ${record.id}: ${record.state} -> ${state}`);
  }
  return { ...record, state };
}

/** Stops the update because of a failure, unless the node is a worker that is allowed to fail. */
export function stopping(record: UpdateRecord, failure: Failure): UpdateRecord {
  if (isTolerated(record, failure)) return record;
  // The first node that failed is the reason. Later findings about that node replace earlier ones.
  const better = record.failure?.nodeId === failure.nodeId && failure.phase !== 'rolling-back';
  const first = record.failure === null || better ? failure : record.failure;
  return record.state === 'running'
    ? withState({ ...record, failure: first }, 'stopping')
    : { ...record, failure: first };
}

/** Ends the update. `operatorMust` is the required action, or null if there is none. */
export function finish(record: UpdateRecord, outcome: Outcome, operatorMust: string | null): Change {
  const state: UpdateState = outcome === 'committed' ? 'done' : outcome === 'reverted' ? 'reverted' : 'aborted';
  const next = withState(
    { ...record, outcome, operatorMust, waiting: null, reservation: null, requested: null },
    state,
  );
  const left = outcome === 'committed' ? failedWorkers(record) : [];
  const exceptText = left.length === 0 ? '' : `, except for ${left.join(', ')}`;
  const text =
    operatorMust === null ? `ended: ${outcome}${exceptText}` : `ended: ${outcome}; action required: ${operatorMust}`;
  const quarantine = outcome === 'committed' ? null : deferredQuarantine(record);
  const must = operatorMust === null ? {} : { operatorMust };
  return { record: next, events: [{ kind: 'ended', nodeId: null, text, outcome, ...must }], quarantine };
}
