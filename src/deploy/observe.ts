/** Observes the instances of one service. A few hosts are polled, and heartbeats describe the others (P12). */

import type { Subject } from '../cluster/drive.ts';
import { isUnfinished } from '../cluster/update/change-job.ts';
import { findNode, isResponding, type NodeObservation, type Observation } from '../cluster/update/observation.ts';
import { inFlightPhases, type NodeTask, type UpdateRecord } from '../cluster/update/record.ts';
import { noteAwait, waitsAt } from '../cluster/update/waits.ts';
import type { NodeHealth } from '../ports/agent.ts';
import type { NodeInfo } from '../ports/membership.ts';
import { emptyRelease, emptyReleaseRef } from '../services/base-directory.ts';
import type { InstanceReport, JobStatus } from '../services/messages.ts';
import { type DeploymentsDeps, isOnline, pollReports, readNodes, reportTimeoutMs, summaryOf } from './hosts.ts';
import { asksToStop, jobCandidates, latestJob } from './plan-job.ts';
import { deploymentOf, runsTarget, shouldServe, timingOf } from './task-rules.ts';

/** Maximum number of deployed hosts that are polled because they are suspect, and because they are recent. */
const maxRechecked = 8;
/** Polling interval when the end of a soak is due, ms. */
const duePollMs = 100;
/** The number of hosts that are polled to confirm that they are in rotation, and that they can run a job. */
const witnesses = 3;
/** Polling interval for a running job. Each poll may start a program on its host, ms. */
const jobPollMs = 1_000;
const jobTimeoutMs = 5 * reportTimeoutMs;

export function createInstanceObserver(deps: DeploymentsDeps, service: string): Subject['observe'] {
  const { selfNodeId, raft, clock, heartbeatMs } = deps;
  const observeJob = createJobObserver(deps);
  return async (since, record, busy) => {
    const [members, leadership] = await Promise.all([readNodes(deps), raft.leadership()]);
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
    const job = record?.deployment?.jobs === undefined ? undefined : await observeJob(record, nodes, since);
    const epoch = leadership.leader === selfNodeId && raft.isLeader() ? leadership.epoch : 0;
    return {
      self: selfNodeId,
      epoch,
      nodes,
      peers: [],
      raftLeader: null,
      heartbeatMs,
      waits: waitsOfReports(since, askedAtMs, clock.nowMs()),
      ...(job === undefined ? {} : { job }),
    };
  };
}

/** The observer returns the status of the unfinished job, and runs its timers. */
function createJobObserver({ agents, clock }: DeploymentsDeps) {
  let last: { key: string; atMs: number; status: JobStatus | undefined } | null = null;
  return async (record: UpdateRecord, nodes: NodeObservation[], since: Map<string, number>) => {
    const job = latestJob(record);
    if (job === null || !isUnfinished(job)) return undefined;
    const key = `${record.id} ${job.kind}`;
    if (last?.key !== key || last.status?.state !== 'running' || clock.nowMs() - last.atMs >= jobPollMs) {
      const node = findNode({ nodes }, job.nodeId);
      const status =
        node &&
        (await agents(node)
          .call(record.service, 'job', { updateId: record.id, kind: job.kind }, { timeoutMs: jobTimeoutMs })
          .catch(() => undefined));
      last = { key, atMs: clock.nowMs(), status };
    }
    const { status } = last;
    runTimer(since, 'job-silent', status === undefined, clock.nowMs());
    runTimer(since, 'job-ignored', status?.state === 'none' || asksToStop(record), clock.nowMs());
    return status;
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
  const job = latestJob(record);
  if (job !== null && isUnfinished(job)) return new Set([job.nodeId]);
  const always = [...inFlight, ...rotationWitnesses(record, members, inFlight), ...bystanders(record, inFlight)];
  if (record.revertBegun) return new Set(always);
  const sources = record.tasks.some(({ phase }) => phase === 'pending') ? (deploymentOf(record).sources ?? []) : [];
  const deployed = idsOf((task) => task.phase === 'committed' && shouldServe(record, task));
  const states = new Map(members.filter(isOnline).map((node) => [node.nodeId, summaryOf(node, record.service)?.state]));
  const suspects = deployed.filter(
    (nodeId) => since.has(`unwell:${nodeId}`) || ['unhealthy', 'starting'].includes(states.get(nodeId) ?? ''),
  );
  // A heartbeat may be seconds old, so the latest hosts are asked before the next one begins and before the end.
  const recent = inFlight.length === 0 ? deployed.slice(-maxRechecked) : [];
  const forJobs = (inFlight.length === 0 ? (deploymentOf(record).jobsDue ?? []) : []).flatMap((kind) =>
    jobCandidates(record, kind)
      .map(({ nodeId }) => nodeId)
      .filter((nodeId) => states.has(nodeId))
      .slice(0, witnesses),
  );
  return new Set([...always, ...sources, ...suspects.slice(0, maxRechecked), ...recent, ...forJobs]);
}

/** Before a failed deployment ends, untouched hosts are asked whether they have passed every check since its start. */
function bystanders(record: UpdateRecord, inFlight: string[]): string[] {
  const isEnding = record.state !== 'running' || record.requested === 'abort';
  return isEnding && inFlight.length === 0 ? (deploymentOf(record).passingSince ?? []).map(([nodeId]) => nodeId) : [];
}

/** Heartbeats do not show the rotation, so the next host, the latest ones and a few that should serve are asked. */
function rotationWitnesses(record: UpdateRecord, members: NodeInfo[], inFlight: string[]): string[] {
  if (deploymentOf(record).rotation === undefined) return [];
  const next = record.tasks.filter(({ phase }) => phase === 'staged').slice(0, 1);
  const changed = record.tasks.filter(({ phase }) => phase === 'committed' || phase === 'rolled-back');
  const healthy = members.filter(
    (node) => summaryOf(node, record.service)?.state === 'healthy' && !inFlight.includes(node.nodeId),
  );
  return [...next, ...changed.slice(-maxRechecked), ...healthy.slice(-witnesses)].map(({ nodeId }) => nodeId);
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
      ready: task.phase === 'activating' && report !== undefined && hasStarted(record, task, report),
      stable: task.phase === 'trial' && report !== undefined,
      rollback: task.phase === 'rolling-back',
      unwell: task.incarnationTrial !== '' && report !== undefined && !isSteady(record, task, report),
    };
    for (const [timer, holds] of Object.entries(conditions)) runTimer(since, `${timer}:${nodeId}`, holds, nowMs);
  }
}

function runTimer(since: Map<string, number>, key: string, holds: boolean, nowMs: number): void {
  if (holds) noteAwait(since, key, nowMs);
  else since.delete(key);
}

export function hasStarted(record: UpdateRecord, task: NodeTask, report: InstanceReport): boolean {
  return report.incarnation !== task.incarnationBefore && runsTarget(record, task, report);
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

/** Returns the time until the first soak, drain or settling ends, in ms. */
export function untilDueMs(observation: Observation, record: UpdateRecord): number {
  const exact: number[] = [];
  const left: number[] = [];
  for (const task of record.tasks.filter(({ phase }) => phase === 'trial')) {
    const report = findNode(observation, task.nodeId)?.instance;
    // An older node tells only how long its checks have passed, as of the last one.
    if (report?.soakLeftMs !== undefined) exact.push(report.soakLeftMs);
    else if (report?.state === 'healthy') left.push(timingOf(record, task).soakMs - report.healthyForMs);
  }
  const { drainMs = 0, settleMs = 0 } = deploymentOf(record).rotation ?? {};
  for (const { instance } of observation.nodes) {
    const { state = 'out', forMs = 0 } = instance?.rotation ?? {};
    const leftMs = { draining: drainMs, in: settleMs, out: 0 }[state] - forMs;
    if (leftMs > 0) exact.push(leftMs);
  }
  return Math.min(...exact, Math.max(duePollMs, Math.min(...left) / 2));
}

/**
 * A host checks a starting instance five times a second, and one in its soak twice. A drain ends at a known time, and the
 * end of a staging wakes the loop.
 */
export function calmPollMs(waitKey: string): number {
  if (waitKey.startsWith('health:')) return 200;
  return /^(?:stable:|rotation-drain:|staging$)/.test(waitKey) ? 500 : 0;
}
