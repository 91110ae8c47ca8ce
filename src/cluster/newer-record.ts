/** Every build can show a record, but only a build that knows all its values may act on it (P11). */
import { ClusterError } from '../errors.ts';
import type { UpdateRecord } from './update/record.ts';
import { taskTransitions, updateTransitions } from './update/states.ts';

/** Yields each field that the planner depends on, with its value and the values that this build knows. */
function* wordsOf(record: UpdateRecord): Generator<{ what: string; said: string; known: string[] }> {
  yield { what: 'state', said: record.state, known: Object.keys(updateTransitions) };
  yield { what: 'requested', said: record.requested ?? 'nothing', known: ['nothing', 'pause', 'abort', 'revert'] };
  yield { what: 'options.onFailure', said: record.options.onFailure ?? 'abort', known: ['abort', 'revert'] };
  for (const { nodeId, phase, direction, role } of record.tasks) {
    yield { what: `phase of ${nodeId}`, said: phase, known: Object.keys(taskTransitions) };
    yield { what: `direction of ${nodeId}`, said: direction, known: ['forward', 'back'] };
    yield { what: `role of ${nodeId}`, said: role, known: ['voter', 'worker'] };
  }
}

/**
 * Call this before acting on a record. Every build may show a record, but only one that knows all its values may take
 * the next step (P11).
 * @throws ClusterError 'operator-needed' with the unknown value
 */
export function refuseNewerRecord(record: UpdateRecord, nodeId: string): void {
  for (const { what, said, known } of wordsOf(record)) {
    if (known.includes(said)) continue;
    throw new ClusterError('operator-needed', `update ${record.id} was written by a newer build than ${nodeId} runs`, {
      nodeId,
      seen: `${what}: ${JSON.stringify(said)}`,
      wanted: known.join(', '),
      next: `restart the daemon of ${nodeId} so that a node with the newer build becomes leader, then check \`claudecluster status\``,
    });
  }
}
