/** Ends an update after an internal error, such as an illegal transition. Pure. */

import { type Change, finish } from './change.ts';
import { describeFailure, nodeOf } from './describe.ts';
import type { Failure } from './failure.ts';
import type { NodeTask, UpdateRecord } from './record.ts';
import { atFault } from './record-failure.ts';
import { inFlightPhases } from './states.ts';

/** Describes how a node in flight recovers after the update has ended. */
function inWords({ nodeId, phase }: NodeTask): string {
  if (phase === 'draining') return `${nodeId} is draining and will be returned to service`;
  return `${nodeId} is in phase ${phase}, and its guard will roll it back`; // P3
}

/**
 * Ends the update after an internal error. The next step is unknown, so no node is touched, and the guards roll back
 * the nodes in flight. The release is not blamed for the error (P8), only for a rollback that had begun (P10).
 * @param seen the error message
 * @param evidence the top of the stack trace
 */
export function endInFault(record: UpdateRecord, seen: string, evidence: string[]): Change {
  const nodeId = (record.intent === null ? null : nodeOf(record.intent)) ?? record.waiting?.nodeId ?? record.leader;
  const phase = record.tasks.findLast((one) => one.nodeId === nodeId)?.phase ?? 'pending';
  const inFlight = record.tasks.filter((task) => inFlightPhases.includes(task.phase)).map(inWords);
  const look = ['check with `claudecluster status` that every node is healthy', ...inFlight].join('; ');
  const report = `report the error with \`claudecluster updates show ${record.id} --json\` and the log of ${record.leader}`;
  const next = `${look}. Then ${report}, and start the update again with another node as leader`;
  const wanted =
    'a valid update step; this is an internal error in claudecluster, not a problem with the target release';
  const failure: Failure = { nodeId, kind: 'internal', phase, seen, wanted, next, evidence };
  const ended = finish({ ...record, failure: record.failure ?? failure, intent: null }, 'failed', next);
  const event = { kind: 'failure' as const, nodeId, text: describeFailure(failure), failure };
  return { ...ended, events: [event, ...ended.events], quarantine: blamedAlready(record) ?? ended.quarantine };
}

/** Returns the failure of a rollback in progress that would have quarantined the release when it completed. */
function blamedAlready(record: UpdateRecord): Failure | null {
  for (const { nodeId, phase, failure } of record.tasks) {
    if (failure === null || !inFlightPhases.includes(phase)) continue;
    const blamed = atFault(record, nodeId, failure);
    if (blamed !== null) return blamed;
  }
  return null;
}
