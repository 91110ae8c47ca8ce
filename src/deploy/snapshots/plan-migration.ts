/** What snapshots add to the plan and the steps of a deployment: one before each job, and one in a removal. Pure. */

import type { Refusal } from '../../base/refusal.ts';
import { deployCommand } from '../../base/service-names.ts';
import { shorten } from '../../base/shorten.ts';
import type { HostSnapshot, SnapshotList, SnapshotStep } from '../../ports/deployment.ts';
import type { JobKind } from '../../ports/services.ts';
import type { TaskProgress } from '../../ports/snapshots.ts';
import { stopFor, withoutEvents } from '../../rollout/change.ts';
import { waited } from '../../rollout/observation.ts';
import type { Change } from '../../rollout/strategy.ts';
import { waitFor } from '../../rollout/waits.ts';
import { matchesPlacement } from '../../services/spec.ts';
import type { DeployInput } from '../1-gather/input.ts';
import { waitReason } from '../4-plan/waits.ts';
import { jobAt, migration } from '../model/jobs.ts';
import type { DeploymentRecord, DeploymentStep, HostFailure, ServiceObservation } from '../model/record.ts';
import { commandOf, isDue, nameSome } from '../model/task-rules.ts';
import type { DeployPlan, PlannedHost } from '../service-api.ts';
import { attemptText, snapshotNoun } from './first-attempt.ts';
import { plannedLocalCopies, removedCopiesNotes } from './plan-local-copies.ts';
import { finalSnapshots, removalNotes } from './removal.ts';
import { isEntitled, whyUnsupported } from './rules.ts';

/** The hosts that take their snapshot at the same time. */
const atOnce = 32;
/** The record may have a reason for each of 1,000 hosts, in characters. */
const maxWhyLength = 300;

/** A job cannot change the data of an offline host, and a new host has none before the migration. */
export function plannedSnapshots(
  input: DeployInput,
  order: PlannedHost[],
  jobs: JobKind[],
): Pick<DeployPlan, 'snapshotHosts' | 'snapshotsAfter' | 'localCopies'> {
  const { definition, request, members, hosts, stragglers } = input;
  if (!definition?.snapshots) return plannedLocalCopies(input, order, jobs);
  if (stragglers !== null || request.options?.skipSnapshot) return {};
  if (request.action === 'remove') return { snapshotsAfter: finalSnapshots(input, definition, order) };
  const entitled = new Set(
    members.filter((node) => isEntitled(definition, node) || matchesPlacement(hosts, node)).map(({ nodeId }) => nodeId),
  );
  const withData = new Set([...(definition.dataOn ?? []), definition.restore?.latest.nodeId]);
  const able = order.filter(({ nodeId, state }) => state !== 'offline' && entitled.has(nodeId));
  const before = jobs.includes(migration) ? able.filter(({ nodeId, from }) => from || withData.has(nodeId)) : [];
  const after = jobAt('after-hosts', jobs) ? able.filter(({ does }) => does !== 'retire') : [];
  return {
    ...(before.length > 0 && { snapshotHosts: before.map(({ nodeId }) => nodeId) }),
    ...(after.length > 0 && { snapshotsAfter: after.map(({ nodeId }) => ({ nodeId })) }),
  };
}

/** A release must not end the snapshots unnoticed. A rollback is never refused; its snapshots then fail and notify. */
export function refuseWithSnapshots({ definition, request, target, stragglers }: DeployInput): Refusal[] {
  if (!definition?.snapshots || request.action !== 'deploy' || stragglers !== null) return [];
  const refused = whyUnsupported(definition, target.settings);
  return refused === null
    ? []
    : [{ ...refused, next: `run \`claudecluster snapshots off ${definition.name}\`, and ${refused.next}` }];
}

export function snapshotNotes(input: DeployInput, plan: DeployPlan): string[] {
  const { action, jobs = [], firstAttempts = [] } = plan;
  if (action === 'remove')
    return input.obstacles.length > 0 ? [] : [...removalNotes(input, plan), ...removedCopiesNotes(input, plan)];
  const skipped = input.definition?.snapshots && input.request.options?.skipSnapshot ? jobs : [];
  return [...skipped.map((job) => `no snapshot is taken before the ${job}`), ...firstAttempts.map(attemptText)];
}

const isSettled = ({ id, why, empty }: HostSnapshot): boolean => (id ?? why ?? empty) !== undefined;

const failedHosts = ({ tasks }: DeploymentRecord): Set<string> =>
  new Set(tasks.flatMap(({ nodeId, phase }) => (phase === 'failed' || phase === 'rolled-back' ? nodeId : [])));

/** The hosts whose snapshot the deployment waits for now. One that has dropped out does not run the migration. */
export function awaitedSnapshots(record: DeploymentRecord, list: SnapshotList): HostSnapshot[] {
  const dropped = list === 'snapshots' ? failedHosts(record) : null;
  return (record.deployment[list] ?? [])
    .filter((host) => !isSettled(host) && !dropped?.has(host.nodeId))
    .slice(0, atOnce);
}

export function failureOn(
  record: DeploymentRecord,
  nodeId: string,
  what: Pick<HostFailure, 'kind' | 'seen' | 'next'>,
): HostFailure {
  const { phase = 'skipped' } = record.tasks.find((task) => task.nodeId === nodeId) ?? {};
  return { nodeId, phase, ...what, wanted: `a complete ${snapshotNoun(record.deployment)}`, evidence: [] };
}

function snapshotFailure(
  record: DeploymentRecord,
  list: SnapshotList,
  { nodeId, why, next: remedy }: { nodeId: string; why: string; next?: string | undefined },
): HostFailure {
  const noun = snapshotNoun(record.deployment);
  const what =
    list === 'snapshots' ? `the ${noun} before the releaseCommand` : `afterCommand did not run: the ${noun} before it`;
  const next = `${remedy || 'fix the cause'}. Then deploy again, or go on without a ${noun}: ${deployCommand(record.service, '--skip-snapshot')}`;
  return failureOn(record, nodeId, { kind: 'job', seen: `${what} failed on ${nodeId}: ${why}`, next });
}

/** Returns null when a removal may delete. Until then, an abort leaves the service with its data and its secrets. */
export function planFinalSnapshots(observation: ServiceObservation, record: DeploymentRecord): DeploymentStep | null {
  const [first] = awaitedSnapshots(record, 'snapshotsAfter');
  if (first === undefined) return null;
  if (record.requested === 'pause')
    return waitFor(observation, 'pause', null, waitReason('operator'), 'paused before the deletion', 0);
  if (record.requested !== 'abort') return planSnapshots(observation, record, 'snapshotsAfter');
  const next = `nothing was deleted: run \`claudecluster start ${record.service}\`, or ${commandOf(record)} again`;
  const failure = failureOn(record, first.nodeId, { kind: 'operator', seen: 'aborted by an operator', next });
  return { kind: 'finish', outcome: 'failed', operatorMust: null, failure };
}

/** Returns null when the job may begin. A removal only records a failure, and that host keeps its data. */
export function planSnapshots(
  observation: ServiceObservation,
  record: DeploymentRecord,
  list: SnapshotList,
): DeploymentStep | null {
  const isRemoval = record.deployment.action === 'remove';
  const fail = (nodeId: string, why: string, next?: string): DeploymentStep => ({
    kind: 'finish',
    outcome: list === 'snapshots' ? 'failed' : 'committed',
    operatorMust: null,
    failure: snapshotFailure(record, list, { nodeId, why, next }),
  });
  const refused = record.deployment[list]?.find(({ why }) => why !== undefined);
  if (refused && !isRemoval) return fail(refused.nodeId, refused.why ?? '');
  const awaited = awaitedSnapshots(record, list);
  if (awaited[0] === undefined) return null;
  const statusOf = (nodeId: string) => observation.snapshots?.get(`${list} ${nodeId}`);
  const failed = failedHosts(record);
  const problemOf = (nodeId: string): { why: string; next?: string } | null => {
    const status = statusOf(nodeId);
    if (failed.has(nodeId)) return { why: 'the host has not confirmed the stop' };
    if (status && 'why' in status) return status;
    if (waited(observation, `snapshot-silent:${nodeId}`) < record.options.gateTimeoutMs) return null;
    return { why: status ? 'the host did not start it' : 'the host does not respond' };
  };
  const hosts: HostSnapshot[] = [];
  for (const { nodeId, begun } of awaited) {
    const [status, problem] = [statusOf(nodeId), problemOf(nodeId)];
    if (problem && !isRemoval) return fail(nodeId, problem.why, problem.next);
    if (problem) hosts.push({ nodeId, why: problem.why });
    else if (status?.state === 'succeeded') {
      const { snapshot, notes } = status.result;
      const saved = snapshot === null ? { empty: true as const } : { id: snapshot.id };
      hosts.push({ nodeId, ...saved, ...(notes[0] && { note: shorten(notes[0], maxWhyLength) }) });
    } else if (!begun || (status?.state === 'none' && isDue(waited(observation, 'last:snapshot:'))))
      hosts.push({ nodeId, begun: true });
  }
  if (hosts.length > 0) return { kind: 'snapshot', list, hosts };
  const { nodeId } = awaited[0];
  const status = statusOf(nodeId);
  const seen = status?.state === 'running' ? describeProgress(status.progress) : 'not confirmed yet';
  return waitFor(observation, 'snapshot', nodeId, waitReason('snapshot', nodeId), seen, 0);
}

/** Each new text is an event, so it counts in tenths. */
function describeProgress({ step, bytes = 0, totalBytes }: TaskProgress = { step: 'running' }): string {
  return totalBytes ? `${step}, ${10 * Math.floor(10 * Math.min(1, bytes / totalBytes))} %` : step;
}

export function recordSnapshots(
  record: DeploymentRecord,
  { hosts, list = 'snapshots' }: SnapshotStep,
): Change<DeploymentRecord> {
  const { deployment } = record;
  const noun = snapshotNoun(deployment);
  const begun: string[] = [];
  const texts: string[] = [];
  const snapshots = (deployment[list] ?? []).map((before) => {
    const after = hosts.find(({ nodeId }) => nodeId === before.nodeId);
    if (after === undefined || isSettled(before)) return before;
    if (after.why !== undefined) {
      const why = shorten(after.why, maxWhyLength);
      texts.push(`the ${noun} of ${after.nodeId} failed: ${why}`);
      return { ...after, why };
    }
    if (after.id !== undefined) texts.push(`${noun} ${after.id.slice(0, 8)} of ${after.nodeId} is complete`);
    else if (after.empty) texts.push(`${after.nodeId} has no database to copy`);
    else if (!before.begun) begun.push(after.nodeId);
    return after;
  });
  if (begun.length > 0) texts.push(`take a ${noun} on ${nameSome(begun)}`);
  const events = texts.map((text) => ({ kind: 'step' as const, nodeId: null, text }));
  return { record: { ...record, deployment: { ...deployment, [list]: snapshots } }, events, quarantine: null };
}

/** Records that a host has refused to start its snapshot. After the hosts have changed, that must cause no revert. */
export function recordRefusal(
  record: DeploymentRecord,
  step: SnapshotStep,
  { nodeId, seen: why, next }: HostFailure,
): Change<DeploymentRecord> {
  if (step.list === 'snapshotsAfter') return recordSnapshots(record, { ...step, hosts: [{ nodeId, why }] });
  if (record.state !== 'running') return withoutEvents(record);
  return stopFor(record, snapshotFailure(record, 'snapshots', { nodeId, why, next }));
}
