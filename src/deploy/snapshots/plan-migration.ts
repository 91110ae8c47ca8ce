/** What snapshots add to the plan and the steps of a deployment: above all, one before each `releaseCommand`. Pure. */

import type { Refusal } from '../../base/refusal.ts';
import { deployCommand } from '../../base/service-names.ts';
import type { HostSnapshot, SnapshotStep } from '../../ports/deployment.ts';
import type { JobKind } from '../../ports/services.ts';
import type { TaskProgress } from '../../ports/snapshots.ts';
import { waited } from '../../rollout/observation.ts';
import { failureOf } from '../../rollout/plan.ts';
import { currentTask } from '../../rollout/record.ts';
import type { Change } from '../../rollout/strategy.ts';
import { waitFor } from '../../rollout/waits.ts';
import { matchesPlacement } from '../../services/spec.ts';
import type { DeployInput } from '../1-gather/input.ts';
import { waitReason } from '../4-plan/waits.ts';
import { migration } from '../model/jobs.ts';
import type { DeploymentRecord, DeploymentStep, HostFailure, ServiceObservation } from '../model/record.ts';
import { isDue, nameSome } from '../model/task-rules.ts';
import type { DeployPlan, PlannedHost } from '../service-api.ts';
import { isEntitled, whyUnsupported } from './rules.ts';

/** The hosts that take their snapshot at the same time. */
const atOnce = 32;

/** A migration cannot change the data of an offline host, and a new host has none. */
export function plannedSnapshots(
  { definition, request, members, hosts }: DeployInput,
  order: PlannedHost[],
  jobs: JobKind[],
): Pick<DeployPlan, 'snapshotHosts'> {
  if (!definition?.snapshots || !jobs.includes(migration) || request.options?.skipSnapshot) return {};
  const entitled = new Set(
    members.filter((node) => isEntitled(definition, node) || matchesPlacement(hosts, node)).map(({ nodeId }) => nodeId),
  );
  const withData = new Set([...(definition.dataOn ?? []), definition.restore?.latest.nodeId]);
  const snapshotHosts = order
    .filter(({ nodeId, state, from }) => state !== 'offline' && entitled.has(nodeId) && (from || withData.has(nodeId)))
    .map(({ nodeId }) => nodeId);
  return snapshotHosts.length === 0 ? {} : { snapshotHosts };
}

/** A release must not end the snapshots unnoticed. A rollback is never refused; its snapshots then fail and notify. */
export function refuseWithSnapshots({ definition, request, target, stragglers }: DeployInput): Refusal[] {
  if (!definition?.snapshots || request.action !== 'deploy' || stragglers !== null) return [];
  const refused = whyUnsupported(definition, target.settings);
  return refused === null
    ? []
    : [{ ...refused, next: `run \`claudecluster snapshots off ${definition.name}\`, and ${refused.next}` }];
}

export function snapshotNotes({ definition, request }: DeployInput, { action, jobs }: DeployPlan): string[] {
  if (!definition?.snapshots) return [];
  if (action === 'remove')
    return [`its snapshots stay in ${definition.snapshots.repository}; keep the restore file, which opens them`];
  return request.options?.skipSnapshot && jobs?.includes(migration)
    ? ['no snapshot is taken before the releaseCommand']
    : [];
}

/** The hosts whose snapshot the deployment waits for now. One that has dropped out does not run the migration. */
export function awaitedSnapshots({ deployment: { snapshots = [] }, tasks }: DeploymentRecord): HostSnapshot[] {
  const failed = new Set(tasks.flatMap(({ nodeId, phase }) => (phase === 'failed' ? nodeId : [])));
  return snapshots.filter(({ nodeId, id }) => id === undefined && !failed.has(nodeId)).slice(0, atOnce);
}

export function snapshotFailure(record: DeploymentRecord, nodeId: string, why: string, remedy = ''): HostFailure {
  const seen = `the snapshot before the releaseCommand failed on ${nodeId}: ${why}`;
  const next = `${remedy || 'fix the cause'}. Then deploy again, or go on without a snapshot: ${deployCommand(record.service, '--skip-snapshot')}`;
  return failureOf(currentTask(record, nodeId), 'job', seen, 'a complete snapshot', next);
}

/** Returns null when the migration may begin. */
export function planSnapshots(observation: ServiceObservation, record: DeploymentRecord): DeploymentStep | null {
  const awaited = awaitedSnapshots(record);
  if (awaited[0] === undefined) return null;
  const hosts: HostSnapshot[] = [];
  for (const { nodeId, begun } of awaited) {
    const status = observation.snapshots?.get(nodeId);
    const fail = (why: string, next?: string): DeploymentStep => ({
      kind: 'finish',
      outcome: 'failed',
      operatorMust: null,
      failure: snapshotFailure(record, nodeId, why, next),
    });
    if (status && 'why' in status) return fail(status.why, status.next);
    if (waited(observation, `snapshot-silent:${nodeId}`) >= record.options.gateTimeoutMs)
      return fail(status ? 'the host did not start it' : 'the host does not respond');
    if (status?.state === 'succeeded') hosts.push({ nodeId, id: status.result.snapshot.id });
    else if (!begun || (status?.state === 'none' && isDue(waited(observation, 'last:snapshot:'))))
      hosts.push({ nodeId, begun: true });
  }
  if (hosts.length > 0) return { kind: 'snapshot', hosts };
  const { nodeId } = awaited[0];
  const status = observation.snapshots?.get(nodeId);
  const seen = status?.state === 'running' ? describeProgress(status.progress) : 'not confirmed yet';
  return waitFor(observation, 'snapshot', nodeId, waitReason('snapshot', nodeId), seen, 0);
}

/** Each new text is an event, so it counts in tenths. */
function describeProgress({ step, bytes = 0, totalBytes }: TaskProgress = { step: 'running' }): string {
  return totalBytes ? `${step}, ${10 * Math.floor(10 * Math.min(1, bytes / totalBytes))} %` : step;
}

export function recordSnapshots(record: DeploymentRecord, { hosts }: SnapshotStep): Change<DeploymentRecord> {
  const { deployment } = record;
  const begun: string[] = [];
  const texts: string[] = [];
  const snapshots = (deployment.snapshots ?? []).map((before) => {
    const after = hosts.find(({ nodeId }) => nodeId === before.nodeId);
    if (after === undefined || before.id !== undefined) return before;
    if (after.id !== undefined) texts.push(`snapshot ${after.id.slice(0, 8)} of ${after.nodeId} is complete`);
    else if (!before.begun) begun.push(after.nodeId);
    return after;
  });
  if (begun.length > 0) texts.push(`take a snapshot on ${nameSome(begun)}`);
  const events = texts.map((text) => ({ kind: 'step' as const, nodeId: null, text }));
  return { record: { ...record, deployment: { ...deployment, snapshots } }, events, quarantine: null };
}
