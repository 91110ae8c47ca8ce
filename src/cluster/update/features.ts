/**
 * Keeps the record of an update compatible between builds: a feature is used only when all nodes support it (P11).
 * Every enumerated value of a record needs a protocol number here, or the code does not compile. The journal writes
 * no value above the update's protocol. Other features, such as a new layout or a flag of a node command, get a name
 * of their own, and the code that uses them calls `speaks` first. Pure.
 */

import { ClusterError } from '../../errors.ts';
import type { VersionInfo } from '../../ports/release-info.ts';
import {
  type FailureKind,
  type Outcome,
  type Rollout,
  stateTransitions,
  type Task,
  type TaskPhase,
  taskTransitions,
} from '../../rollout/record.ts';
import type { NodeObservation } from './observation.ts';
import type { StepKind, UpdateEvent, UpdateRecord } from './record.ts';

type FeatureName =
  | `state ${UpdateRecord['state']}`
  | `phase ${TaskPhase}`
  | `step ${StepKind}`
  | `event ${UpdateEvent['kind']}`
  | `failure ${FailureKind}`
  | `outcome ${Outcome}`
  | `requested ${NonNullable<UpdateRecord['requested']>}`
  | 'record in parts'
  | 'option maxFailedWorkers'
  | 'workers without a store'
  | 'staging during a trial';

/** The first protocol that supports each feature. Existing numbers never change, because those builds are in use. */
export const features = {
  'state running': 1,
  'state stopping': 1,
  'state reverting': 1,
  'state done': 1,
  'state refused': 1,
  'state aborted': 1,
  'state reverted': 1,
  'phase pending': 1,
  'phase staged': 1,
  'phase draining': 1,
  'phase activating': 1,
  'phase trial': 1,
  'phase committed': 1,
  'phase rolling-back': 1,
  'phase rolled-back': 1,
  'phase failed': 1,
  'phase skipped': 1,
  'step stage': 1,
  'step rehearse': 1,
  'step canaryPassed': 1,
  'step moveRaftLeader': 1,
  'step drain': 1,
  'step activate': 1,
  'step trial': 1,
  'step commit': 1,
  'step rollback': 1,
  'step rolledBack': 1,
  'step failed': 1,
  'step handOver': 1,
  'step revert': 1,
  'step finish': 1,
  'step await': 1,
  'event started': 1,
  'event step': 1,
  'event phase': 1,
  'event waiting': 1,
  'event failure': 1,
  'event leader': 1,
  'event ended': 1,
  'failure fetch': 1,
  'failure verify': 1,
  'failure self-test': 1,
  'failure rehearsal': 1,
  'failure activate': 1,
  'failure start': 1,
  'failure health': 1,
  'failure join': 1,
  'failure stability': 1,
  'failure quorum': 1,
  'failure operator': 1,
  // 0.1.0 does not know this kind but accepts any string, and it blames no release for an unknown kind.
  'failure internal': 1,
  'failure unknown': 1,
  'outcome committed': 1,
  'outcome refused': 1,
  'outcome rolled-back': 1,
  'outcome reverted': 1,
  'outcome failed': 1,
  'requested pause': 1,
  'requested abort': 1,
  'requested revert': 1,
  // A small head, and a separate key for each node's tasks (rollout/journal/stored-record.ts).
  'record in parts': 2,
  // An older leader would stop at the first failed worker and blame the release.
  'option maxFailedWorkers': 2,
  // Workers report to voters and need no access to the store.
  'workers without a store': 2,
  'step job': 3,
  'failure job': 3,
  // An older leader cannot record a transfer that ends after a revert has begun.
  'staging during a trial': 3,
  'step undrain': 6,
  'step moveServiceLeader': 6,
} as const satisfies Record<FeatureName, number>;

export type Feature = keyof typeof features;

/** The first protocol that supports services. */
export const servicesProtocol = 3;

/** The protocol of a record that does not name one. */
const firstProtocol = 1;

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
export const protocolLimitOf = ({ kind, protocol = firstProtocol }: Pick<Rollout, 'kind' | 'protocol'>): number =>
  kind === 'reboot' ? Number.POSITIVE_INFINITY : protocol;

/** Whether all nodes in this update support the feature. This is fixed when the update begins. */
export function speaks<F extends string = Feature>(
  record: Pick<UpdateRecord, 'protocol'>,
  feature: NoInfer<F>,
  table: Readonly<Record<F, number>> = features as Readonly<Record<string, number>>,
): boolean {
  return table[feature] <= Math.max(firstProtocol, record.protocol ?? firstProtocol);
}

function* featuresOf(record: Rollout): Generator<string> {
  yield `state ${record.state}`;
  if (record.requested !== null) yield `requested ${record.requested}`;
  if (record.outcome !== null) yield `outcome ${record.outcome}`;
  if (record.intent !== null) yield `step ${record.intent.kind}`;
  if (record.failure !== null) yield `failure ${record.failure.kind}`;
  for (const { phase, failure } of record.tasks) {
    yield `phase ${phase}`;
    if (failure !== null) yield `failure ${failure.kind}`;
  }
}

/**
 * Call this before writing a record. Values that this build does not know come from a newer one and are kept.
 * @throws ClusterError 'internal' with the value that the writer should have checked with `speaks`
 */
export function assertSupported(record: Rollout, table: Readonly<Record<string, number>> = features): void {
  for (const featureName of featuresOf(record)) {
    if (table[featureName] === undefined || speaks(record, featureName, table)) continue;
    throw new ClusterError(
      'internal',
      `cannot write update ${record.id}: it contains a value that some nodes do not support`,
      {
        seen: `${featureName}, which requires protocol ${table[featureName]}`,
        wanted: `protocol ${record.protocol ?? firstProtocol}, which all nodes and the target support`,
        next: 'no action required: the update continues without it, or ends',
      },
    );
  }
}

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
