/**
 * Keeps updates compatible between releases (P11): the protocol that an update's nodes have in common, and the refusal
 * of a record from a newer release. Pure.
 */

import { ClusterError } from '../../errors.ts';
import type { VersionInfo } from '../../ports/release-info.ts';
import { type Rollout, stateTransitions, type Task, taskTransitions } from '../../rollout/record.ts';
import type { NodeObservation } from './observation.ts';

/**
 * Returns the highest protocol that all nodes and the target support, or 0 if a node never reported one. Offline nodes
 * count with their stored protocol. Nodes that are pending approval do not count.
 */
export function updateProtocol(
  members: Pick<NodeObservation, 'protocol' | 'status'>[],
  target: Pick<VersionInfo, 'protocol'>,
): number {
  const approved = members.filter(({ status }) => status !== 'pending_approval');
  return lowestProtocol([...approved, target]);
}

/** Returns the protocol that a node may be left with when this record ends. A reboot changes no release, so it sets no limit. */
export const protocolLimitOf = ({ kind, protocol = 0 }: Pick<Rollout, 'kind' | 'protocol'>): number =>
  kind === 'reboot' ? Number.POSITIVE_INFINITY : protocol;

/** Returns the highest protocol that all nodes support. Returns 0 if there are none, or if one never reported any. */
export function lowestProtocol(members: Pick<NodeObservation, 'protocol'>[]): number {
  return members.length === 0 ? 0 : Math.min(...members.map(({ protocol }) => protocol.max));
}

type PlannedRecord = Omit<Rollout, 'tasks'> & { tasks: (Task & { role?: string })[] };

/** Yields each field that the planner depends on, with its value and the values that this build knows. */
function* plannerFieldsOf(record: PlannedRecord): Generator<{ what: string; value: string; known: string[] }> {
  yield { what: 'state', value: record.state, known: Object.keys(stateTransitions) };
  yield { what: 'requested', value: record.requested ?? 'nothing', known: ['nothing', 'pause', 'abort', 'revert'] };
  yield { what: 'options.onFailure', value: record.options.onFailure ?? 'abort', known: ['abort', 'revert'] };
  for (const { nodeId, phase, direction, role = 'none' } of record.tasks) {
    yield { what: `phase of ${nodeId}`, value: phase, known: Object.keys(taskTransitions) };
    yield { what: `direction of ${nodeId}`, value: direction, known: ['forward', 'back'] };
    yield { what: `role of ${nodeId}`, value: role, known: ['voter', 'worker'] };
  }
}

/**
 * Call this before acting on a record. Every build may show a record, but only one that knows all its values may take
 * the next step (P11).
 * @throws ClusterError 'operator-needed' with the unknown value
 */
export function refuseNewerRecord(record: PlannedRecord, nodeId: string): void {
  for (const { what, value, known } of plannerFieldsOf(record)) {
    if (known.includes(value)) continue;
    throw new ClusterError('operator-needed', `update ${record.id} was written by a newer build than ${nodeId} runs`, {
      nodeId,
      seen: `${what}: ${JSON.stringify(value)}`,
      wanted: known.join(', '),
      next: `restart the daemon of ${nodeId} so that a node with the newer build becomes leader, then check \`claudecluster status\``,
    });
  }
}
