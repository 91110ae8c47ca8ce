/**
 * Computes every change of a rollout's record: before a step, after it, and for waits, leaders and the end. Pure; the
 * journal writes the results with compare-and-swap. An illegal transition of a phase or a state is an internal error
 * and throws.
 */

import type { RolloutObservation } from './observation.ts';
import {
  type AnyStep,
  currentTask,
  describeFailure,
  type EventDraft,
  type Failure,
  inFlightPhases,
  isOpen,
  isStep,
  newTask,
  nodeOf,
  type Outcome,
  type Rollout,
  type RolloutState,
  type StageResult,
  type StepOutcome,
  stateTransitions,
  type Task,
  type TaskOf,
  type TaskPhase,
  taskTransitions,
  type Waiting,
} from './record.ts';
import type { Change, ChangeRules } from './strategy.ts';

export interface Changes<R extends Rollout, O extends RolloutObservation, S extends AnyStep> {
  /** Records the step as the intent, together with everything that must be stored before it runs (P1, P5). */
  recordIntent(record: R, step: S, observation: O): Change<R>;
  /** Returns the record after the step. `durations` has the waits that ended with the step, in ms by name. */
  recordOutcome(record: R, step: S, outcome: StepOutcome, durations?: Record<string, number>): Change<R>;
  /** Records the current wait, so that operators can see it. */
  noteWaiting(record: R, waiting: Waiting): Change<R>;
  /** Records that `leader` has taken over from another leader. */
  noteLeader(record: R, leader: string, epoch: number): Change<R>;
  /**
   * Ends the rollout after an internal error. The next step is unknown, so no node is touched, and the guards roll back
   * the nodes in flight. `evidence` has the first lines of the stack trace.
   */
  recordInternalError(record: R, seen: string, evidence: string[]): Change<R>;
  /** Ends the rollout. `action` is what an operator must do, or null. */
  finish(record: R, outcome: Outcome, action: string | null): Change<R>;
}

/** The rules that the functions below need, whatever the observation and the steps. */
type Rules<R extends Rollout> = Pick<ChangeRules<R, never, never>, 'tolerates' | 'revertOf' | 'mayAbandonTrial'> & {
  words: Pick<ChangeRules<R, never, never>['words'], 'phaseEvent'>;
};

export function createChanges<R extends Rollout, O extends RolloutObservation, S extends AnyStep>(
  rules: ChangeRules<R, O, S>,
): Changes<R, O, S> {
  const { words, complete } = rules;
  const nounOf = ({ kind }: R): string => (kind === 'reboot' ? kind : words.noun);
  return {
    recordIntent(record, step, observation) {
      const own = rules.beforeStep({ ...record, intent: step, waiting: null }, step, observation);
      const next = beginStep(rules, own.record, step);
      const nodeId = nodeOf(step);
      const phase = record.tasks.findLast((task) => task.nodeId === nodeId)?.phase ?? null;
      const text = words.stepEvent ? words.stepEvent(next, step, phase) : words.describeStep(step);
      const events: EventDraft[] = text === null ? [] : [{ kind: 'step', nodeId, text, step }];
      return complete(record, { ...own, record: next, events: [...own.events, ...events] });
    },
    recordOutcome(record, step, outcome, durations = {}) {
      const base = { ...record, intent: null };
      const retry = (seen: string): Change<R> => {
        const waiting = { nodeId: nodeOf(step), ...rules.stepWaitReason(step), seen, waitedMs: 0, atMostMs: 0 };
        return withoutEvents({ ...base, waiting });
      };
      const changeOf = (): Change<R> => {
        if (isAlreadyRecorded(base, step)) return withoutEvents(base);
        if (outcome.kind === 'retry') return retry(outcome.seen);
        const own = rules.afterStep(base, step, outcome, durations);
        if (own !== null) return own;
        if (outcome.kind === 'refused')
          return recordRefusal(rules, base, outcome.failure) ?? retry(outcome.failure.seen);
        if (outcome.kind === 'staged') return recordStaged(rules, base, outcome.results);
        return endStep(rules, base, step, outcome.ms, durations);
      };
      return complete(record, changeOf());
    },
    noteWaiting(record, waiting) {
      const leftS = Math.ceil(Math.max(0, waiting.atMostMs - waiting.waitedMs) / 1000);
      const left = waiting.atMostMs > 0 ? `, at most ${leftS} s more` : '';
      const text = `waiting for ${words.describeWait(waiting, record)}: ${waiting.seen}${left}`;
      const events: EventDraft[] =
        words.showsWait?.(waiting) === false ? [] : [{ kind: 'waiting', nodeId: waiting.nodeId, text, waiting }];
      return complete(record, { record: { ...record, waiting }, events, quarantine: null });
    },
    noteLeader(record, leader, epoch) {
      const text = `${leader} is now the leader (epoch ${epoch}) and continues the ${nounOf(record)}`;
      const next = { ...record, leader, epoch, leaderMoves: record.leaderMoves + 1, waiting: null };
      return complete(record, { record: next, events: [{ kind: 'leader', nodeId: leader, text }], quarantine: null });
    },
    recordInternalError: (record, seen, evidence) =>
      complete(record, endWithInternalError(nounOf(record), record, seen, evidence)),
    finish: (record, outcome, action) => complete(record, end(record, outcome, action)),
  };
}

/** A step that is repeated finds its host in the later phase already. */
function beginStep<R extends Rollout>(rules: Rules<R>, record: R, step: AnyStep): R {
  if (isStep(step, 'drain') && phaseOf(record, step.nodeId) === 'staged')
    return withPhase(record, step.nodeId, 'draining');
  if (isStep(step, 'activate') && phaseOf(record, step.nodeId) === 'draining')
    return withPhase(record, step.nodeId, 'activating');
  if (!isStep(step, 'rollback')) return record;
  const { nodeId, failure } = step;
  const failed = changeTask(record, nodeId, { failure });
  const isRepeated = phaseOf(record, nodeId) === 'rolling-back';
  return stopping(rules, isRepeated ? failed : withPhase(failed, nodeId, 'rolling-back'), failure);
}

function endStep<R extends Rollout>(
  rules: Rules<R>,
  record: R,
  step: AnyStep,
  ms: number,
  durations: Record<string, number>,
): Change<R> {
  if (isStep(step, 'drain')) return withoutEvents(addDurations(record, step.nodeId, { drain: ms, ...durations }));
  if (isStep(step, 'activate')) return withoutEvents(addDurations(record, step.nodeId, { activate: ms }));
  if (isStep(step, 'trial')) {
    const { nodeId, incarnation } = step;
    const next = changeTask(addDurations(record, nodeId, durations), nodeId, { incarnationTrial: incarnation });
    return phaseOf(record, nodeId) === 'trial'
      ? phaseEvent(rules, next, nodeId, 'healthy again after an external restart; the trial continues')
      : phaseChange(rules, next, nodeId, 'trial', 'healthy on the new release, on trial');
  }
  if (isStep(step, 'commit')) {
    const next = addDurations(record, step.nodeId, { commit: ms, ...durations });
    // If a rollback was requested but the node had committed, clear its failure. The rollout keeps its reason to stop.
    return phaseChange(
      rules,
      changeTask(next, step.nodeId, { failure: null }),
      step.nodeId,
      'committed',
      'stable, committed',
    );
  }
  if (isStep(step, 'rolledBack')) {
    const timed = addDurations(record, step.nodeId, durations);
    return failTask(rules, timed, step.failure, 'rolled-back', 'runs its known-good release again');
  }
  if (isStep(step, 'failed')) return failTask(rules, record, step.failure);
  if (isStep(step, 'canaryPassed')) return withoutEvents({ ...record, canaryPassed: true });
  if (isStep(step, 'revert')) return afterFailure(record, step.failure, (now) => beginRevert(rules, now));
  if (isStep(step, 'finish'))
    return afterFailure(record, step.failure, (now) => end(now, step.outcome, step.operatorMust));
  return withoutEvents(record);
}

/** The phase of a node after a step of each kind. */
const phaseAfterStep: Record<string, TaskPhase> = {
  trial: 'trial',
  commit: 'committed',
  rolledBack: 'rolled-back',
  failed: 'failed',
};

/** Whether the outcome is already recorded. A write whose response was lost may land after the next read (P5). */
function isAlreadyRecorded(record: Rollout, step: AnyStep): boolean {
  const [phase, nodeId] = [phaseAfterStep[step.kind], nodeOf(step)];
  if (phase === undefined || nodeId === null || phaseOf(record, nodeId) !== phase) return false;
  return !isStep(step, 'trial') || currentTask(record, nodeId).incarnationTrial === step.incarnation;
}

/** Returns null if the refusal decides nothing, because the host is past its switch. */
function recordRefusal<R extends Rollout>(rules: Rules<R>, record: R, failure: Failure): Change<R> | null {
  const phase = record.tasks.findLast((one) => one.nodeId === failure.nodeId)?.phase;
  // A refused activation may be partly done, so the leader watches the node until it is known to be rolled back.
  if (phase === 'activating') return failTask(rules, record, failure, 'rolling-back', 'the activation was refused');
  return phase === 'pending' || phase === 'staged' || phase === 'draining' ? failTask(rules, record, failure) : null;
}

function recordStaged<R extends Rollout>(rules: Rules<R>, record: R, results: StageResult[]): Change<R> {
  let all = withoutEvents(record);
  for (const { nodeId, ms, bytesTransferred, failure } of results) {
    const task = all.record.tasks.findLast((one) => one.nodeId === nodeId);
    // A revert drops the task of a node that is still being staged.
    if (task?.phase !== 'pending') continue;
    const counted = changeTask(all.record, nodeId, { bytesTransferred: task.bytesTransferred + bytesTransferred });
    const text = `staged and verified, ${bytesTransferred} bytes transferred`;
    const change =
      failure === null
        ? phaseChange(rules, addDurations(counted, nodeId, { stage: ms }), nodeId, 'staged', text)
        : failTask(rules, all.record, failure);
    all = { ...change, events: [...all.events, ...change.events] };
  }
  return all;
}

/** Adds tasks that revert the changed hosts in reverse order. They pass the same gates and use the releases on disk. */
function beginRevert<R extends Rollout>(rules: Rules<R>, record: R): Change<R> {
  const { version, gitCommit } = record.target;
  const changed = record.tasks.filter((task) => task.direction === 'forward' && task.phase === 'committed');
  const back = changed.toReversed().flatMap((task): Task[] => {
    const { nodeId, address, from, to } = task;
    const own = rules.revertOf(record, task);
    if (from === null || own === null) return [];
    const way = { from: { buildHash: to, version, gitCommit }, to: from.buildHash };
    return [{ ...task, ...newTask({ nodeId, address, ...way, phase: 'pending' }), direction: 'back', ...own }];
  });
  const tasks = [...record.tasks.filter((task) => !isOpen(task)), ...back];
  const requested = record.requested === 'revert' ? null : record.requested;
  const next = withState({ ...record, tasks, revertBegun: true, requested }, 'reverting');
  const text = `reverting ${back.map((task) => task.nodeId).join(', ')}`;
  return { record: next, events: [{ kind: 'step', nodeId: null, text }], quarantine: null };
}

function failTask<R extends Rollout>(
  rules: Rules<R>,
  record: R,
  failure: Failure,
  phase: TaskPhase = 'failed',
  text = `failed: ${failure.kind}`,
): Change<R> {
  const stopped = stopping(rules, changeTask(record, failure.nodeId, { failure }), failure);
  return withFailureEvent(failure, phaseChange(rules, stopped, failure.nodeId, phase, text));
}

/** Stops the rollout because of a failure, unless the strategy tolerates it. */
function stopping<R extends Rollout>(rules: Rules<R>, record: R, failure: Failure): R {
  if (rules.tolerates(record, failure)) return record;
  // The first node that failed is the reason. Later findings about that node replace earlier ones.
  const better = record.failure?.nodeId === failure.nodeId && failure.phase !== 'rolling-back';
  const next = { ...record, failure: record.failure === null || better ? failure : record.failure };
  return record.state === 'running' ? withState(next, 'stopping') : next;
}

/** Stops a running rollout because of a failure that changes no task. */
export function stopFor<R extends Rollout>(record: R, failure: Failure): Change<R> {
  return afterFailure(record, failure, (failed) => withoutEvents(withState(failed, 'stopping')));
}

/** Applies `change` after recording a failure that changes no task, if there is one. */
function afterFailure<R extends Rollout>(
  record: R,
  failure: Failure | undefined,
  change: (record: R) => Change<R>,
): Change<R> {
  if (failure === undefined) return change(record);
  const changed = change({ ...record, failure: record.failure ?? failure });
  // A task with a failure has its event already.
  return currentTask(record, failure.nodeId).failure === null ? withFailureEvent(failure, changed) : changed;
}

function withFailureEvent<R extends Rollout>(failure: Failure, change: Change<R>): Change<R> {
  const event: EventDraft = { kind: 'failure', nodeId: failure.nodeId, text: describeFailure(failure), failure };
  return { ...change, events: [event, ...change.events] };
}

/** Describes how a node in flight recovers after the rollout has ended. */
function describeRecovery({ nodeId, phase }: Task): string {
  if (phase === 'draining') return `${nodeId} is draining and will be returned to service`;
  return `${nodeId} is in phase ${phase}, and its guard will roll it back`;
}

function endWithInternalError<R extends Rollout>(noun: string, record: R, seen: string, evidence: string[]): Change<R> {
  const nodeId = (record.intent === null ? null : nodeOf(record.intent)) ?? record.waiting?.nodeId ?? record.leader;
  const phase = record.tasks.findLast((one) => one.nodeId === nodeId)?.phase ?? 'pending';
  const inFlight = record.tasks.filter((task) => inFlightPhases.includes(task.phase)).map(describeRecovery);
  const check = ['check with `claudecluster status` that every node is healthy', ...inFlight].join('; ');
  const report = `report the error with \`claudecluster updates show ${record.id} --json\` and the log of ${record.leader}`;
  const next = `${check}. Then ${report}, and start the ${noun} again with another node as leader`;
  const wanted = `a valid ${noun} step; this is an internal error in claudecluster, not a problem with the target release`;
  const failure: Failure = { nodeId, kind: 'internal', phase, seen, wanted, next, evidence };
  return withFailureEvent(
    failure,
    end({ ...record, failure: record.failure ?? failure, intent: null }, 'failed', next),
  );
}

function end<R extends Rollout>(record: R, outcome: Outcome, action: string | null): Change<R> {
  const state: RolloutState = outcome === 'committed' ? 'done' : outcome === 'reverted' ? 'reverted' : 'aborted';
  const next = withState({ ...record, outcome, operatorMust: action, waiting: null, requested: null }, state);
  const left = outcome === 'committed' ? failedTasks(record).map(({ nodeId }) => nodeId) : [];
  const exceptText = left.length === 0 ? '' : `, except for ${left.join(', ')}`;
  const text = action === null ? `ended: ${outcome}${exceptText}` : `ended: ${outcome}; action required: ${action}`;
  const event: EventDraft = {
    kind: 'ended',
    nodeId: null,
    text,
    outcome,
    ...(action !== null && { operatorMust: action }),
  };
  return { record: next, events: [event], quarantine: null };
}

const failedPhases: readonly TaskPhase[] = ['rolling-back', 'rolled-back', 'failed'];

/** Returns the tasks that did not bring their hosts to the target. */
export function failedTasks<R extends Rollout>(record: R): TaskOf<R>[] {
  return record.tasks.filter(({ direction, phase }) => direction === 'forward' && failedPhases.includes(phase));
}

export const withoutEvents = <R extends Rollout>(record: R): Change<R> => ({ record, events: [], quarantine: null });

export const phaseOf = (record: Rollout, nodeId: string): TaskPhase => currentTask(record, nodeId).phase;

/** Sets fields of the node's latest task. */
export function changeTask<R extends Rollout>(
  record: R,
  nodeId: string,
  fields: Partial<Task> | Partial<TaskOf<R>>,
): R {
  const current = currentTask(record, nodeId);
  return { ...record, tasks: record.tasks.map((task) => (task === current ? { ...task, ...fields } : task)) };
}

export function addDurations<R extends Rollout>(record: R, nodeId: string, added: Record<string, number>): R {
  const durations = { ...currentTask(record, nodeId).durations };
  for (const [part, ms] of Object.entries(added)) durations[part] = (durations[part] ?? 0) + ms;
  return changeTask(record, nodeId, { durations });
}

export function withPhase<R extends Rollout>(record: R, nodeId: string, phase: TaskPhase): R {
  const before = phaseOf(record, nodeId);
  if (taskTransitions[before].includes(phase)) return changeTask(record, nodeId, { phase });
  throw new Error(`illegal transition of ${nodeId} in ${record.id}: ${before} -> ${phase}`);
}

function phaseChange<R extends Rollout>(
  rules: Rules<R>,
  record: R,
  nodeId: string,
  phase: TaskPhase,
  text: string,
): Change<R> {
  const isAbandoned = rules.mayAbandonTrial(record) && phaseOf(record, nodeId) === 'trial' && phase === 'failed';
  return phaseEvent(
    rules,
    isAbandoned ? changeTask(record, nodeId, { phase }) : withPhase(record, nodeId, phase),
    nodeId,
    text,
  );
}

function phaseEvent<R extends Rollout>({ words }: Rules<R>, record: R, nodeId: string, usual: string): Change<R> {
  const task = currentTask(record, nodeId);
  const text = `${nodeId}: ${words.phaseEvent?.(record, task) ?? usual}`;
  return { record, events: [{ kind: 'phase', nodeId, text, phase: task.phase }], quarantine: null };
}

function withState<R extends Rollout>(record: R, state: RolloutState): R {
  if (stateTransitions[record.state].includes(state)) return { ...record, state };
  throw new Error(`illegal transition of update ${record.id}: ${record.state} -> ${state}`);
}
