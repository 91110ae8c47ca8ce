/** The conditions of the cluster and its nodes. deploy/views/conditions.ts adds those of services. Pure. */

import { isNearlyFull } from '../../base/store-limits.ts';
import type { Condition, ConditionCode, LowDisk, Pressure, Severity } from '../../ports/conditions.ts';
import { backgroundProcesses } from '../../ports/top.ts';
import { clockText } from '../update/refusals.ts';
import { describeWait, waitCode } from '../update/waits.ts';
import type { ClusterStatus, NodeStatusView } from './status.ts';

/** A certificate with fewer days left should have been renewed long ago. */
export const certificateWarningDays = 7;

export type ConditionParts = Partial<Pick<Condition, 'nodeIds' | 'detail' | 'values'>>;

export function condition(
  code: ConditionCode,
  severity: Severity,
  summary: string,
  next: string,
  { nodeIds = [], detail = '', values = {} }: ConditionParts = {},
): Condition {
  return { code, severity, nodeIds, summary, detail, values, next };
}

export const clusterConditions = (status: ClusterStatus): Condition[] => [
  ...ofQuorum(status),
  ...ofOperations(status),
  ...status.nodes.flatMap((node) => [...ofHealth(node, status), ...ofHost(node, status)]),
];

const journalOn = (nodeId: string): string => `on ${nodeId}: journalctl -u claudecluster`;
const megabytes = (bytes: number): string => `${Math.round(bytes / 1e6)} MB`;

function* ofQuorum({ cluster, update, nodes }: ClusterStatus): Generator<Condition> {
  const { voters, healthyVoters, quorum, leader, store } = cluster;
  const detail = `${healthyVoters} of ${voters} voters are healthy, and ${quorum} are needed`;
  const parts = { detail: voters === 1 ? 'services keep running' : detail, values: { voters, healthyVoters, quorum } };
  const next = journalOn(nodes.find(({ role, healthy }) => role === 'voter' && !healthy)?.nodeId ?? 'a voter');
  if (healthyVoters < quorum)
    yield condition(
      'quorum.lost',
      'critical',
      voters === 1 ? 'the only voter is not healthy' : 'the quorum is lost',
      next,
      parts,
    );
  // An update takes voters out of service on purpose, and two voters never have a margin.
  if (healthyVoters === quorum && voters > 1) {
    const [severity, remedy] = voters === 2 ? ['info' as const, 'add a third voter with `claudecluster setup`'] : [];
    const summary = 'the cluster loses quorum if one more voter fails';
    yield condition(
      'quorum.margin-lost',
      severity ?? (update?.reservation ? 'info' : 'warning'),
      summary,
      remedy ?? next,
      parts,
    );
  }
  if (leader === null) yield condition('cluster.no-leader', 'critical', 'the cluster has no leader', next);
  if (store !== undefined && isNearlyFull(store)) {
    const remedy = 'free space before it is full: docs/operating/troubleshooting.md, "The store is full"';
    const size = `${megabytes(store.bytes)} of ${megabytes(store.quotaBytes)}`;
    yield condition('cluster.store-full', 'warning', 'the store is nearly full', remedy, {
      detail: size,
      values: store,
    });
  }
}

function* ofOperations({ update, updateProblem, byHand, backup }: ClusterStatus): Generator<Condition> {
  if (update?.waiting && waitCode(update.waiting) === 'operator') {
    const { nodeId, what, seen } = update.waiting;
    const summary = `${update.reboot ? 'reboot' : 'update'} ${update.id} is waiting for ${describeWait(update.waiting)}`;
    const parts = { detail: seen, values: { updateId: update.id, nodeId, what, seen } };
    yield condition('update.action-required', 'warning', summary, `claudecluster updates show ${update.id}`, parts);
  }
  if (updateProblem !== undefined) {
    const { message, seen: detail = '', next = 'claudecluster updates list' } = updateProblem;
    yield condition('update.unreadable', 'warning', message, next, { detail });
  }
  if (byHand !== undefined) {
    const { nodeId, updateId, at } = byHand;
    const summary = `voter hold: ${nodeId} is out of service for ${updateId} since ${at}`;
    yield condition('cluster.voter-hold', 'warning', summary, journalOn(nodeId), { nodeIds: [nodeId], values: byHand });
  }
  if (backup?.problem) {
    const { nodeId, seen, next } = backup.problem;
    const last = backup.last
      ? `last successful backup: ${backup.last.at} on ${backup.last.nodeId}`
      : 'no backup exists yet';
    const parts = { nodeIds: [nodeId], detail: `${seen}; ${last}`, values: { nodeId, seen, next } };
    yield condition('backup.failed', 'warning', `backup failed on ${nodeId}`, next, parts);
  }
}

function* ofHealth(node: NodeStatusView, { update }: ClusterStatus): Generator<Condition> {
  const { nodeId, status, healthy, reasons, trial } = node;
  if (healthy && status === 'active') return;
  const nodeIds = [nodeId];
  const phase = update?.tasks.findLast((task) => task.nodeId === nodeId)?.phase ?? '';
  const severity = trial || ['draining', 'activating', 'trial'].includes(phase) ? 'info' : 'warning';
  const parts = { nodeIds, detail: reasons.join('; ') };
  if (status === 'pending_approval')
    yield condition(
      'node.pending',
      'warning',
      `${nodeId} is waiting for approval`,
      `claudecluster nodes approve ${nodeId}`,
      { nodeIds },
    );
  else if (status === 'offline')
    yield condition('node.away', severity, `${nodeId} is offline`, journalOn(nodeId), { nodeIds });
  else if (!healthy) yield condition('node.unhealthy', severity, `${nodeId} is not healthy`, journalOn(nodeId), parts);
}

function* ofHost(node: NodeStatusView, cluster: ClusterStatus): Generator<Condition> {
  const { update, release: committed } = cluster;
  const { nodeId, status, release, trial, certificate, clockAheadMs, lowDisks = [], pressures = [] } = node;
  const nodeIds = [nodeId];
  for (const disk of lowDisks) yield ofDisk(nodeId, disk);
  for (const pressure of pressures) yield ofPressure(nodeId, pressure);
  if (node.rebootNeed !== undefined) {
    const [next, parts] = ['claudecluster nodes reboot --if-needed', { nodeIds, detail: node.rebootNeed }];
    yield condition(
      'node.reboot-needed',
      willReboot(cluster, nodeId) ? 'info' : 'warning',
      `${nodeId} needs a reboot`,
      next,
      parts,
    );
  }
  if (certificate !== undefined && certificate.daysLeft < certificateWarningDays) {
    const { until } = certificate;
    const summary = `the certificate of ${nodeId} expires at ${until} and has not been renewed`;
    yield condition('certificate.ends-soon', 'warning', summary, journalOn(nodeId), {
      nodeIds,
      values: { nodeId, until },
    });
  }
  if (clockAheadMs !== undefined) {
    const [summary, next] = [
      `the clock of ${nodeId} is ${clockText(clockAheadMs)}`,
      `on ${nodeId}: timedatectl set-ntp true`,
    ];
    yield condition('node.clock', 'warning', summary, next, { nodeIds, values: { clockAheadMs } });
  }
  const isSettled =
    (update === null || update.kind === 'straggler' || update.kind === 'reboot') &&
    trial === null &&
    (status === 'active' || status === 'draining');
  if (isSettled && release && committed !== null && release.buildHash !== committed) {
    const { version, buildHash } = release;
    const summary = `${nodeId} was left on claudecluster ${version}`;
    const parts = { nodeIds, detail: `the cluster has ${committed.slice(0, 10)}`, values: { version, buildHash } };
    yield condition('node.old-release', update ? 'info' : 'warning', summary, 'claudecluster updates list', parts);
  }
}

/** A schedule that cannot keep its time notifies. */
function willReboot({ update, rebootSchedule: schedule }: ClusterStatus, nodeId: string): boolean {
  if (update?.reboot && update.tasks.some((task) => task.nodeId === nodeId)) return true;
  return schedule !== undefined && (schedule.nodes.length === 0 || schedule.nodes.includes(nodeId));
}

function ofDisk(nodeId: string, { critical, ...values }: LowDisk): Condition {
  const { path, lacks, free, total } = values;
  const share = `${Math.floor(100 - (100 * free) / total)} % used`;
  const [what, left] = lacks === 'bytes' ? ['space', megabytes(free)] : [lacks, free];
  const parts = { nodeIds: [nodeId], detail: `${share}, ${left} left`, values };
  const summary = `the disk ${path} of ${nodeId} is low on ${what}`;
  return condition('node.disk-low', critical ? 'critical' : 'warning', summary, 'claudecluster status --disk', parts);
}

export const resourceNames: Record<string, string> = { cpu: 'the processor', memory: 'memory', disk: 'the disk' };

/** Builds and snapshots have a low priority, so they are the ones that wait for the processor and the disk. */
function ofPressure(nodeId: string, { resource, percent, service, process }: Pressure): Condition {
  const user = service === undefined ? process : `${process} of ${service}`;
  const givesWay = resource !== 'memory' && Object.values(backgroundProcesses).includes(process);
  const summary = `the processes of ${nodeId} keep waiting for ${resourceNames[resource]}`;
  const detail = `${percent} % of the time; the largest user is ${user}`;
  const parts = { nodeIds: [nodeId], detail, values: { resource, percent, user } };
  const next = service === undefined ? 'claudecluster top' : `claudecluster top ${service}`;
  return condition('node.overloaded', givesWay ? 'info' : 'warning', summary, next, parts);
}
