/** Observes the instances of one service. A few hosts are polled, and heartbeats describe the others (P12). */

import type { NodeInfo } from '../../ports/membership.ts';
import type { ReleaseRef } from '../../ports/release-info.ts';
import type { InstanceSummary } from '../../ports/services.ts';
import { findNode } from '../../rollout/observation.ts';
import { inFlightPhases, isOpen } from '../../rollout/record.ts';
import { noteAwait, type Timers, waitsAt } from '../../rollout/timers.ts';
import { emptyRelease, emptyReleaseRef } from '../../services/base-directory.ts';
import type { InstanceReport, JobStatus } from '../../services/messages.ts';
import type { GatherDeps } from '../1-gather/gather.ts';
import { asksToStop, endsWithJob, jobCandidates, latestJob } from '../4-plan/plan-job.ts';
import type { AssetSpreader } from '../domains/assets.ts';
import { type DeploymentsDeps, isOnline, readNodes, reportTimeoutMs, summaryOf } from '../hosts.ts';
import { isUnfinished, jobMoments } from '../model/jobs.ts';
import { reportedWeb, summarisedWeb } from '../model/processes.ts';
import {
  type DeploymentRecord,
  type DeploymentStrategy,
  type HostTask,
  hostResponds,
  type InstanceObservation,
  type ServiceObservation,
} from '../model/record.ts';
import {
  besideHosts,
  isPaused,
  isSharing,
  isTargetBeside,
  lackedPortsOf,
  mustCatchUp,
  runsTarget,
  shouldServe,
  startsBeside,
  timingOf,
  willRevert,
} from '../model/task-rules.ts';
import { type BesideTimer, type ConditionTimer, type HostTimer, hostTimerKey } from '../model/timers.ts';
import { observeSnapshots } from '../snapshots/migration.ts';
import { observePages } from './observe-pages.ts';
import { createBystanderObserver, hasFailedVisitors } from './observe-requests.ts';
import { createReportCache } from './report-cache.ts';
import { createPoller } from './silent-hosts.ts';

/** Maximum number of deployed hosts that are polled because they are suspect, and because they are recent. */
const maxRechecked = 8;
/** Polling interval when the end of a soak is due, ms. */
const duePollMs = 100;
/** The number of hosts that are polled to confirm that they are in rotation, and that they can run a job. */
const witnesses = 3;
/** Polling interval for a running job. Each poll may start a program on its host, ms. */
const jobPollMs = 1_000;
const jobTimeoutMs = 5 * reportTimeoutMs;

export function createInstanceObserver(
  deps: GatherDeps,
  service: string,
  spreadAssets: AssetSpreader,
): DeploymentStrategy['observe'] {
  const { selfNodeId, raft, clock } = deps;
  const observeJob = createJobObserver(deps);
  const observeBystanders = createBystanderObserver(deps);
  const cache = createReportCache();
  const poll = createPoller(deps);
  return async (timers, record, busy) => {
    const [members, leadership] = await Promise.all([readNodes(deps), raft.leadership()]);
    const wanted = hostsToPoll(record, members, timers);
    const watched = new Set(endsWithJob(record) ? [] : besideHosts(record));
    const needed = members.filter(
      (node) => isOnline(node) && !busy.has(node.nodeId) && (wanted.has(node.nodeId) || watched.has(node.nodeId)),
    );
    const askedAtMs = clock.nowMs();
    const known = cache.valid({ record, timers, nodes: needed, wanted, nowMs: askedAtMs });
    const { reports, errors } = await poll(
      record,
      needed.filter(({ nodeId }) => !known.has(nodeId)),
    );
    cache.note(record, reports, askedAtMs);
    const nodes = members.map((node): InstanceObservation => {
      const { nodeId, address, status } = node;
      const instance = reports.get(nodeId) ?? known.get(nodeId);
      return {
        nodeId,
        address,
        status,
        asked: reports.has(nodeId) || errors.has(nodeId),
        healthError: errors.get(nodeId) ?? (isOnline(node) ? '' : 'offline'),
        ...(instance === undefined ? {} : { instance, installed: installedOf(node, service, instance) }),
        ...(node.host !== undefined && { hasPackage: true }),
        ...(isOnline(node) && statesOf(instance, summaryOf(node, service))),
      };
    });
    runTimers(timers, record, nodes, { busy, nowMs: clock.nowMs() });
    const job = record.deployment.jobs === undefined ? undefined : await observeJob(record, nodes, timers);
    const saves = record.deployment.snapshots ?? record.deployment.snapshotsAfter;
    const snapshots = saves && (await observeSnapshots(deps, record, members, timers));
    const pages = record.pagesRound && (await observePages(deps, record, nodes));
    const bystanders = await observeBystanders(record, nodes);
    await markFailedVisitors(deps, record, nodes);
    const epoch = leadership.leader === selfNodeId && raft.isLeader() ? leadership.epoch : 0;
    return {
      self: selfNodeId,
      epoch,
      nodes,
      askedAtMs,
      waits: waitsOfReports(timers, askedAtMs, clock.nowMs()),
      ...(job === undefined ? {} : { job }),
      ...(snapshots && { snapshots }),
      ...(pages && { pages }),
      ...(bystanders && { bystanders }),
      ...(record.deployment.assets && epoch === record.epoch && { lackAssets: spreadAssets(record, members) }),
    };
  };
}

function statesOf(
  report: InstanceReport | undefined,
  summary: InstanceSummary | undefined,
): Pick<
  InstanceObservation,
  'instanceState' | 'webState' | 'runsNothing' | 'healthyBeside' | 'oldProcess' | 'failsVisitors'
> {
  const instanceState = (report ?? summary)?.state ?? 'absent';
  const webState = report === undefined ? summarisedWeb(summary) : reportedWeb(report);
  const { beside, oldProcess } = report ?? summary ?? {};
  return {
    instanceState,
    ...(webState !== instanceState && { webState }),
    ...(summary?.processes?.length === 0 && { runsNothing: true }),
    ...(beside?.state === 'healthy' && { healthyBeside: beside.release }),
    ...(oldProcess && { oldProcess }),
    ...((summary?.errors || summary?.databaseDown || summary?.redisDown) && { failsVisitors: true }),
  };
}

/** The observer returns the status of the unfinished job, and runs its timers. */
function createJobObserver({ agents, clock }: DeploymentsDeps) {
  let last: { key: string; atMs: number; status: JobStatus | undefined } | null = null;
  return async (record: DeploymentRecord, nodes: InstanceObservation[], timers: Timers) => {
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
    runTimer(timers, 'job-silent', status === undefined, clock.nowMs());
    runTimer(timers, 'job-ignored', status?.state === 'none' || asksToStop(record), clock.nowMs());
    return status;
  };
}

/** One silent host delays all reports by seconds. A report proves a missed deadline only if it was requested after it. */
function waitsOfReports(timers: Timers, askedAtMs: number, nowMs: number): ServiceObservation['waits'] {
  const waits = { ...waitsAt(timers, nowMs) };
  for (const [key, sinceMs] of timers) {
    if (/^(?:health|ready|stable|unwell|beside|beside-ports):/.test(key)) waits[key] = Math.max(0, askedAtMs - sinceMs);
  }
  return waits;
}

function hostsToPoll(record: DeploymentRecord, members: NodeInfo[], timers: Timers): Set<string> {
  const idsOf = (which: (task: HostTask) => boolean): string[] =>
    record.tasks.filter(which).map(({ nodeId }) => nodeId);
  const inFlight = idsOf(({ phase }) => inFlightPhases.includes(phase));
  const job = latestJob(record);
  if (job !== null && isUnfinished(job)) return new Set([job.nodeId]);
  const always = [...inFlight, ...rotationWitnesses(record, members, inFlight), ...bystanders(record, inFlight)];
  // The gate asks the members too, and both must agree on which hosts are silent.
  if (record.deployment.quorum && inFlight.length === 0) always.push(...idsOf(isOpen));
  if (record.revertBegun) return new Set(always);
  const sources = record.tasks.some(({ phase }) => phase === 'pending') ? (record.deployment.sources ?? []) : [];
  const deployed = idsOf((task) => task.phase === 'committed' && shouldServe(record, task));
  const states = new Map(members.filter(isOnline).map((node) => [node.nodeId, summaryOf(node, record.service)?.state]));
  const suspects = deployed.filter(
    (nodeId) =>
      timers.has(hostTimerKey('unwell', nodeId)) || ['unhealthy', 'starting'].includes(states.get(nodeId) ?? ''),
  );
  // A heartbeat may be seconds old, so the latest hosts are asked before the next one begins and before the end.
  const recent = inFlight.length === 0 ? deployed.slice(-maxRechecked) : [];
  const forJobs = (inFlight.length === 0 ? jobMoments : []).flatMap((moment) =>
    jobCandidates(record, moment)
      .map(({ nodeId }) => nodeId)
      .filter((nodeId) => states.has(nodeId))
      .slice(0, witnesses),
  );
  return new Set([...always, ...sources, ...suspects.slice(0, maxRechecked), ...recent, ...forJobs]);
}

/** Before a failed deployment ends, untouched hosts are asked whether they have passed every check since its start. */
function bystanders(record: DeploymentRecord, inFlight: string[]): string[] {
  const isEnding = record.state !== 'running' || record.requested === 'abort';
  return isEnding && inFlight.length === 0 ? (record.deployment.passingSince ?? []).map(([nodeId]) => nodeId) : [];
}

/** Asks the proxies of those hosts too, but never delays a rollback or a revert for it. */
async function markFailedVisitors(
  deps: DeploymentsDeps,
  record: DeploymentRecord,
  nodes: InstanceObservation[],
): Promise<void> {
  const { service, deployment, tasks, startedAt } = record;
  if (deployment.domains === undefined || record.failure?.errors) return;
  const hasHostsToRevert = record.revertBegun
    ? tasks.some(isOpen)
    : willRevert(record) && tasks.some(({ phase }) => phase === 'committed');
  if (hasHostsToRevert || tasks.some(({ phase }) => inFlightPhases.includes(phase))) return;
  const forMs = Date.parse(deps.clock.wallIso()) - Date.parse(startedAt);
  const mark = async (nodeId: string): Promise<void> => {
    const node = findNode({ nodes }, nodeId);
    if (node && (await hasFailedVisitors(deps, service, node, forMs))) node.failsVisitors = true;
  };
  await Promise.all(bystanders(record, []).map(mark));
}

/** Heartbeats do not show the rotation, so the next host, the latest ones and a few that should serve are asked. */
function rotationWitnesses(record: DeploymentRecord, members: NodeInfo[], inFlight: string[]): string[] {
  if (record.deployment.rotation === undefined) return [];
  const next = record.tasks.filter(({ phase }) => phase === 'staged').slice(0, 1);
  const changed = record.tasks.filter(({ phase }) => phase === 'committed' || phase === 'rolled-back');
  const healthy = members.filter(
    (node) => summarisedWeb(summaryOf(node, record.service)) === 'healthy' && !inFlight.includes(node.nodeId),
  );
  return [...next, ...changed.slice(-maxRechecked), ...healthy.slice(-witnesses)].map(({ nodeId }) => nodeId);
}

/** Runs each timer for exactly as long as its condition holds. */
function runTimers(
  timers: Timers,
  record: DeploymentRecord,
  nodes: InstanceObservation[],
  { busy, nowMs }: { busy: ReadonlySet<string>; nowMs: number },
): void {
  const paused = record.deployment.overlap === true && isPaused(record) && !isSharing(record);
  for (const [nodeId, task] of new Map(record.tasks.map((one) => [one.nodeId, one]))) {
    if (busy.has(nodeId)) continue;
    const node = findNode({ nodes }, nodeId);
    const report = node?.instance;
    const conditions: Record<ConditionTimer, boolean> = {
      silent: !hostResponds(node),
      health: task.phase === 'activating' && report !== undefined,
      ready: task.phase === 'activating' && report !== undefined && hasStarted(record, task, report),
      stable: task.phase === 'trial' && report !== undefined,
      rollback: task.phase === 'rolling-back',
      unwell: task.incarnationTrial !== '' && report !== undefined && !isSteady(record, task, report),
    };
    for (const timer of Object.keys(conditions) as ConditionTimer[])
      runTimer(timers, hostTimerKey(timer, nodeId), conditions[timer], nowMs);
    if (startsBeside(record, task)) runBesideTimers(timers, { record, task, report, paused }, nowMs);
  }
}

/** `ready` counts only while the deployment waits for the process, so no limit runs during a pause. */
function runBesideTimers(
  timers: Timers,
  {
    record,
    task,
    report,
    paused,
  }: { record: DeploymentRecord; task: HostTask; report: InstanceReport | undefined; paused: boolean },
  nowMs: number,
): void {
  const { nodeId, phase } = task;
  const run = (timer: BesideTimer, holds: boolean): void => runTimer(timers, hostTimerKey(timer, nodeId), holds, nowMs);
  const reset = (...names: HostTimer[]): void => {
    for (const timer of names) timers.delete(hostTimerKey(timer, nodeId));
  };
  const waits = isOpen(task) ? !paused : phase === 'draining' || phase === 'activating';
  const exists = report !== undefined && !report.beside?.ending && isTargetBeside(record, task, report);
  const isStarting = waits && exists && report.beside?.state !== 'healthy';
  // The process of a replaced deployment may be slow to leave the slot, and that is not the new release's fault.
  const awaitsSlot = report?.beside?.incarnation === '';
  run('beside', isStarting && !awaitsSlot);
  run('beside-slot', isStarting && awaitsSlot);
  const lacksPorts = exists && !isStarting && lackedPortsOf(task, report).length > 0;
  run('beside-ports', waits && lacksPorts);
  run('beside-hash', waits && report?.lastBeside?.verifying === true);
  if (exists || !waits) reset('first:startBeside', 'last:startBeside');
  if (!exists || report.beside?.share) reset('first:share');
  // A start that is repeated after the host was held has its own limit. After the switch, nothing repeats it.
  const hasSwitched = phase === 'activating' && report !== undefined && hasStarted(record, task, report);
  if (isStarting && !hasSwitched) reset('first:drain', 'first:activate', 'health');
}

function runTimer(timers: Timers, key: string, holds: boolean, nowMs: number): void {
  if (holds) noteAwait(timers, key, nowMs);
  else timers.delete(key);
}

export function hasStarted(record: DeploymentRecord, task: HostTask, report: InstanceReport): boolean {
  return report.incarnation !== task.incarnationBefore && runsTarget(record, task, report) && !report.hasOldReplica;
}

/** Whether the process that was checked is still healthy, or its successor has been healthy for a whole soak. */
export function isSteady(record: DeploymentRecord, task: HostTask, report: InstanceReport): boolean {
  if (report.state !== 'healthy') return false;
  return report.incarnation === task.incarnationTrial || report.healthyForMs >= timingOf(record, task).soakMs;
}

function installedOf(node: NodeInfo, service: string, { release, installed }: InstanceReport): ReleaseRef {
  if (release.buildHash === installed) return release;
  const version = summaryOf(node, service)?.version ?? '';
  return installed === emptyRelease ? emptyReleaseRef : { buildHash: installed, version, gitCommit: '' };
}

/** Returns the time until the first soak, drain or settling ends, in ms. */
export function untilDueMs(observation: ServiceObservation, record: DeploymentRecord): number {
  const exact: number[] = [];
  const left: number[] = [];
  for (const task of record.tasks.filter(({ phase }) => phase === 'trial')) {
    const report = findNode(observation, task.nodeId)?.instance;
    const { caughtUpForMs = 0 } = report?.member ?? {};
    const behindMs = mustCatchUp(record, task) ? timingOf(record, task).soakMs - caughtUpForMs : 0;
    if (behindMs > 0) exact.push(Math.max(duePollMs, behindMs, report?.soakLeftMs ?? 0));
    else if (report?.soakLeftMs !== undefined) exact.push(report.soakLeftMs);
    else if (report?.state === 'healthy') left.push(timingOf(record, task).soakMs - report.healthyForMs);
  }
  // The next step may be a repeated stop.
  if (observation.nodes.some(({ instance }) => instance?.beside?.ending && !instance.beside.stopping))
    exact.push(duePollMs);
  const { drainMs = 0, settleMs = 0 } = record.deployment.rotation ?? {};
  for (const { instance } of observation.nodes) {
    const { state = 'out', forMs = 0 } = instance?.rotation ?? {};
    const leftMs = { draining: drainMs, in: settleMs, out: 0 }[state] - forMs;
    if (leftMs > 0) exact.push(leftMs);
  }
  return Math.min(...exact, Math.max(duePollMs, Math.min(...left) / 2));
}

/**
 * A host checks a starting instance five times a second, and one in its soak twice. A drain ends at a known time, and the
 * end of a staging wakes the loop. So does the heartbeat of a host whose process beside has changed.
 */
export function idlePollMs(waitKey: string): number {
  if (waitKey.startsWith('health:')) return 200;
  return /^(?:stable:|rotation-drain:|quorum:|staging$|beside(?:-stop)?$)/.test(waitKey) ? 500 : 0;
}
