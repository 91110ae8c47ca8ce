/** Small, pure changes of a record. An illegal transition is an internal error and throws. */

import type { EventDraft } from './event.ts';
import type { Failure } from './failure.ts';
import { currentTask, type NodeTask, type UpdateRecord } from './record.ts';
import { type Outcome, type TaskPhase, taskTransitions, type UpdateState, updateTransitions } from './states.ts';
import { heldBack, isTolerated, notTaken } from './tolerance.ts';

export interface Change {
  record: UpdateRecord;
  events: EventDraft[];
  /** The failure for which the target is quarantined in the same transaction (P10). */
  quarantine: Failure | null;
}

export const same = (record: UpdateRecord): Change => ({ record, events: [], quarantine: null });

/** Releases the node's reservation, if it has one. */
export function release(record: UpdateRecord, nodeId: string): UpdateRecord {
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
    if (!taskTransitions[task.phase].includes(phase)) {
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
  const left = outcome === 'committed' ? notTaken(record) : [];
  const but = left.length === 0 ? '' : `, except for ${left.join(', ')}`;
  const text =
    operatorMust === null ? `ended: ${outcome}${but}` : `ended: ${outcome}; action required: ${operatorMust}`;
  const quarantine = outcome === 'committed' ? null : heldBack(record);
  const must = operatorMust === null ? {} : { operatorMust };
  return { record: next, events: [{ kind: 'ended', nodeId: null, text, outcome, ...must }], quarantine };
}
