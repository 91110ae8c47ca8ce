/** Observes the instances of one service. A few hosts are polled, and heartbeats describe the others (P12). */
import type { NodeHealth } from '../../ports/agent.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import type { InstanceReport } from '../../ports/services.ts';
import { emptyRelease, emptyReleaseRef } from '../../services/base.ts';
import type { Subject } from '../drive.ts';
import { findNode, isResponding, type NodeObservation, type Observation } from '../update/observation.ts';
import { inFlightPhases, type NodeTask, type UpdateRecord } from '../update/record.ts';
import { noteAwait, waitsAt } from '../update/waits.ts';
import { type DeploymentsDeps, isOnline, pollReports, readMembers, summaryOf } from './deps.ts';
import { deploymentOf, shouldServe, timingOf } from './tasks.ts';

/** Maximum number of deployed hosts that are polled because they are suspect, and because they are recent. */
const maxRechecked = 8;
/** Polling interval when the end of a soak is due, ms. */
const duePollMs = 100;

export function createInstanceObserver(deps: DeploymentsDeps, service: string): Subject['observe'] {
  const { selfNodeId, raft, clock, heartbeatMs } = deps;
  return async (since, record, busy) => {
    const [members, leadership] = await Promise.all([readMembers(deps), raft.leadership()]);
    const wanted = record === undefined ? null : hostsToPoll(record, members, since);
    const asked = members.filter(
      (node) => isOnline(node) && !busy.has(node.nodeId) && (wanted?.has(node.nodeId) ?? true),
    );
    const askedAtMs = clock.nowMs();
    const { reports, errors } = await pollReports(deps, service, asked);
    const nodes = members.map((node): NodeObservation => {
      const { nodeId, address, status, lastSeenMsAgo, protocol } = node;
      const instance = reports.get(nodeId);
      return {
        nodeId,
        address,
        role: 'worker',
        status,
        lastSeenMsAgo,
        protocol,
        release: null,
        asked: instance !== undefined || errors.has(nodeId),
        health: instance === undefined ? null : asHealth(node, service, instance),
        healthError: errors.get(nodeId) ?? (isOnline(node) ? '' : 'offline'),
        heartbeats: 0,
        lag: null,
        lagStandsStillMs: null,
        ...(instance === undefined ? {} : { instance }),
        ...(isOnline(node) ? { instanceState: (instance ?? summaryOf(node, service))?.state ?? 'absent' } : {}),
      };
    });
    if (record !== undefined) runTimers(since, record, nodes, { busy, nowMs: clock.nowMs() });
    const epoch = leadership.leader === selfNodeId && raft.isLeader() ? leadership.epoch : 0;
    return {
      self: selfNodeId,
      epoch,
      nodes,
      peers: [],
      raftLeader: null,
      heartbeatMs,
      waits: waitsOfReports(since, askedAtMs, clock.nowMs()),
    };
  };
}

/** One silent host delays all reports by seconds. A report proves a missed deadline only if it was requested after it. */
function waitsOfReports(since: ReadonlyMap<string, number>, askedAtMs: number, nowMs: number): Observation['waits'] {
  const waits = { ...waitsAt(since, nowMs) };
  for (const [key, sinceMs] of since) {
    if (/^(?:health|ready|stable|unwell):/.test(key)) waits[key] = Math.max(0, askedAtMs - sinceMs);
  }
  return waits;
}

function hostsToPoll(record: UpdateRecord, members: NodeInfo[], since: ReadonlyMap<string, number>): Set<string> {
  const idsOf = (which: (task: NodeTask) => boolean): string[] =>
    record.tasks.filter(which).map(({ nodeId }) => nodeId);
  const inFlight = idsOf(({ phase }) => inFlightPhases.includes(phase));
  if (record.revertBegun) return new Set(inFlight);
  const sources = record.tasks.some(({ phase }) => phase === 'pending') ? (deploymentOf(record).sources ?? []) : [];
  const deployed = idsOf((task) => task.phase === 'committed' && shouldServe(record, task));
  const states = new Map(members.filter(isOnline).map((node) => [node.nodeId, summaryOf(node, record.service)?.state]));
  const suspects = deployed.filter(
    (nodeId) => since.has(`unwell:${nodeId}`) || ['unhealthy', 'starting'].includes(states.get(nodeId) ?? ''),
  );
  // A heartbeat may be seconds old, so the latest hosts are asked before the next one begins and before the end.
  const recent = inFlight.length === 0 ? deployed.slice(-maxRechecked) : [];
  return new Set([...inFlight, ...sources, ...suspects.slice(0, maxRechecked), ...recent]);
}

/** Runs each timer for exactly as long as its condition holds. */
function runTimers(
  since: Map<string, number>,
  record: UpdateRecord,
  nodes: NodeObservation[],
  { busy, nowMs }: { busy: ReadonlySet<string>; nowMs: number },
): void {
  for (const [nodeId, task] of new Map(record.tasks.map((one) => [one.nodeId, one]))) {
    if (busy.has(nodeId)) continue;
    const node = findNode({ nodes }, nodeId);
    const report = node?.instance;
    const conditions = {
      silent: !isResponding(node),
      health: task.phase === 'activating' && report !== undefined,
      ready: task.phase === 'activating' && report !== undefined && hasStarted(task, report),
      stable: task.phase === 'trial' && report !== undefined,
      rollback: task.phase === 'rolling-back',
      unwell: task.incarnationTrial !== '' && report !== undefined && !isSteady(record, task, report),
    };
    for (const [timer, holds] of Object.entries(conditions)) {
      if (holds) noteAwait(since, `${timer}:${nodeId}`, nowMs);
      else since.delete(`${timer}:${nodeId}`);
    }
  }
}

export function hasStarted(task: NodeTask, { incarnation, release }: InstanceReport): boolean {
  return incarnation !== task.incarnationBefore && release.buildHash === task.to;
}

/** Whether the process that was checked is still healthy, or its successor has been healthy for a whole soak. */
export function isSteady(record: UpdateRecord, task: NodeTask, report: InstanceReport): boolean {
  if (report.state !== 'healthy') return false;
  return report.incarnation === task.incarnationTrial || report.healthyForMs >= timingOf(record, task).soakMs;
}

/** The record takes a task's `from` from `release`, so that is the installed release even if it has not started. */
function asHealth(node: NodeInfo, service: string, report: InstanceReport): NodeHealth {
  const { incarnation, installed, trial, lastRollback, staged, state, reason } = report;
  const version = summaryOf(node, service)?.version ?? '';
  const notStarted = installed === emptyRelease ? emptyReleaseRef : { buildHash: installed, version, gitCommit: '' };
  return {
    nodeId: node.nodeId,
    service,
    incarnation,
    installed,
    trial,
    lastRollback,
    staged,
    release: report.release.buildHash === installed ? report.release : notStarted,
    healthy: state === 'healthy',
    reasons: reason === '' ? [] : [reason],
    epoch: 0,
    appliedIndex: null,
    draining: false,
    runningTasks: 0,
    diskFreeBytes: 0,
    heartbeatMs: 0,
  };
}

/** Returns the time until the first soak ends, in ms. */
export function untilSoakedMs(observation: Observation, record: UpdateRecord): number {
  const left = record.tasks
    .filter(({ phase }) => phase === 'trial')
    .flatMap((task) => {
      const report = findNode(observation, task.nodeId)?.instance;
      return report?.state === 'healthy' ? [timingOf(record, task).soakMs - report.healthyForMs] : [];
    });
  return Math.max(duePollMs, Math.min(...left) / 2);
}
