/** Records the failure of a node, and whether the release is to blame (P10). Pure. */

import { addDurations, type Change, changeTask, phaseChange, release, stopping } from './change.ts';
import { describeFailure } from './describe.ts';
import type { EventDraft } from './event.ts';
import type { Failure } from './failure.ts';
import { currentTask, type UpdateRecord } from './record.ts';
import { buildsFault, isTolerated } from './tolerance.ts';

export function beginRollback(record: UpdateRecord, failure: Failure): Change {
  const told = changeTask(record, failure.nodeId, (task) => ({ ...task, failure }));
  const change = phaseChange(stopping(told, failure), failure.nodeId, 'rolling-back', 'the activation was refused');
  const event: EventDraft = { kind: 'failure', nodeId: failure.nodeId, text: describeFailure(failure), failure };
  return { ...change, events: [event, ...change.events] };
}

export function recordRolledBack(
  record: UpdateRecord,
  nodeId: string,
  failure: Failure,
  durations: Record<string, number>,
): Change {
  const told = changeTask(addDurations(record, nodeId, durations), nodeId, (task) => ({ ...task, failure }));
  const stopped = stopping(release(told, nodeId), failure);
  const change = phaseChange(stopped, nodeId, 'rolled-back', 'runs its known-good release again');
  const events: EventDraft[] = [{ kind: 'failure', nodeId, text: describeFailure(failure), failure }, ...change.events];
  return { record: change.record, events, quarantine: atFault(stopped, nodeId, failure) };
}

export function failedTask(record: UpdateRecord, nodeId: string, failure: Failure): Change {
  const told = changeTask(record, nodeId, (task) => ({ ...task, failure }));
  const stopped = stopping(release(told, nodeId), failure);
  const change = phaseChange(stopped, nodeId, 'failed', `failed: ${failure.kind}`);
  const events: EventDraft[] = [{ kind: 'failure', nodeId, text: describeFailure(failure), failure }, ...change.events];
  return { record: change.record, events, quarantine: atFault(stopped, nodeId, failure) };
}

/** Returns the failure if it should quarantine the target (P10). A failed revert quarantines nothing. */
export function atFault(record: UpdateRecord, nodeId: string, failure: Failure): Failure | null {
  const task = currentTask(record, nodeId);
  if (isTolerated(record, failure)) return null;
  return task.direction === 'forward' && buildsFault.includes(failure.kind) ? failure : null;
}
