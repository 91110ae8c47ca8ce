/** The scheduler's calls to hosts: it finds one for a run, starts and stops the run, and observes it. */

import { sumBy } from '../../base/sum.ts';
import { asClusterError, type ErrorCode } from '../../errors.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import { type InstanceReport, instanceCommands, type RunStatus } from '../../services/messages.ts';
import { matchesPlacement } from '../../services/spec.ts';
import { type DeploymentsDeps, isOnline, pollReports, summaryOf } from '../hosts.ts';
import { type Definition, findRelease } from '../model/definition.ts';
import { isRolledBackLocally } from '../model/local-rollbacks.ts';
import { summarisedWeb } from '../model/processes.ts';
import type { RunObservation } from './plan-schedule.ts';
import type { ActiveRun, ScheduleName } from './record.ts';

/** Maximum number of hosts that are asked, one after another, for one run. */
const maxAsked = 8;
/** A host continues a command after this timeout, and the next round sees the result. */
const limits = { timeoutMs: 10_000 };
/** How much later than its request a run can start, ms. */
const lateStartMs = instanceCommands.startRun.timeoutMs;
/** The time for a host to kill a run that ignores the stop signal, and to report it, ms. */
const marginMs = 30_000;
/** After these errors, the host has finished with the request. After others it may still execute it. */
const refusals: readonly ErrorCode[] = ['disk', 'refused', 'not-found', 'draining'];
/** As for a singleton, `nodes remove` confirms that a host is off for good. */
const removed: RunStatus = { state: 'unknown', why: 'its host was removed from the cluster' };

/**
 * Returns a healthy host with the committed release, or null. The host confirms that itself: its heartbeat outlives a
 * power cut, and a run that is recorded for a silent host blocks its schedule until the timeout.
 */
export async function findHost(
  deps: DeploymentsDeps,
  { service, schedule }: ScheduleName,
  definition: Definition,
  members: NodeInfo[],
): Promise<string | null> {
  const { current, running, last } = definition;
  // A host may have committed the running deployment's release, or an earlier one by `rollback --local`.
  const others = [
    ...(running === null ? [] : [last?.target.buildHash]),
    ...members.filter((node) => isRolledBackLocally(definition, node)).map((node) => summaryOf(node, service)?.release),
  ];
  const releases = [
    current,
    ...others.filter((hash) => Object.hasOwn(findRelease(definition, hash)?.settings.schedule ?? {}, schedule)),
  ];
  const ranked = members.flatMap((node) => {
    const summary = summaryOf(node, service);
    const { state, release, onTrial = false } = summary ?? {};
    const isServing = state === 'healthy' || summarisedWeb(summary) === 'healthy';
    const isPlaced = isOnline(node) && matchesPlacement(definition.hosts, node);
    if (!isServing || !isPlaced || !(onTrial || releases.includes(release))) return [];
    const isChanging = onTrial || release !== current || node.status !== 'active';
    return { node, rank: (state === 'healthy' ? 0 : 2) + Number(isChanging) };
  });
  // Each schedule has its own first choice, so that the jobs of one minute do not all run on one host.
  const first = sumBy([...service, ...schedule], (letter) => letter.charCodeAt(0)) % ranked.length;
  const order = [...ranked.slice(first), ...ranked.slice(0, first)].sort((one, two) => one.rank - two.rank);
  const isFit = ({ state, web, trial, installed }: InstanceReport): boolean =>
    (state === 'healthy' || web === 'healthy') && releases.includes(trial?.knownGood ?? installed);
  for (const { node } of order.slice(0, maxAsked)) {
    const report = (await pollReports(deps, service, [node])).reports.get(node.nodeId);
    if (report !== undefined && !report.rebooting && isFit(report)) return node.nodeId;
  }
  return null;
}

/** What one leader knows about a run on one host. Its times are monotonic, so a new leader counts from the beginning. */
interface Tracked {
  knownSinceMs: number;
  latestStartMs: number;
  hasStarted: boolean;
  /** The host's answer to the only request that was ever sent for the run. */
  refusal?: string;
}

/** No method rejects. */
export interface RunTracker {
  observe(runs: ActiveRun[], members: NodeInfo[]): Promise<Map<string, RunObservation>>;
  start(run: ActiveRun, members: NodeInfo[]): Promise<void>;
  stop(run: ActiveRun, members: NodeInfo[]): Promise<void>;
}

/** Follows the runs of one schedule during one epoch. */
export function createRunTracker(
  deps: DeploymentsDeps,
  { service, schedule }: ScheduleName,
  epoch: number,
): RunTracker {
  const { clock, logger } = deps;
  let tracked = new Map<string, Tracked>();
  const keyOf = ({ id, nodeId }: ActiveRun): string => `${id} ${nodeId}`;
  const track = (run: ActiveRun): Tracked => {
    const nowMs = clock.nowMs();
    return tracked.getOrInsert(keyOf(run), {
      knownSinceMs: nowMs,
      latestStartMs: nowMs + lateStartMs,
      hasStarted: false,
    });
  };
  const agentOf = ({ nodeId }: ActiveRun, members: NodeInfo[]) => {
    const node = members.find((one) => one.nodeId === nodeId && isOnline(one));
    return node && deps.agents(node);
  };
  const warn = ({ id, nodeId }: ActiveRun, thrown: unknown, text: string): void =>
    logger.warn({ service, schedule, runId: id, nodeId, epoch, err: asClusterError(thrown).toJSON() }, text);

  const statusOf = (answer: RunStatus | null, { hasStarted, refusal }: Tracked): RunStatus | null => {
    if (answer?.state !== 'none') return answer;
    if (hasStarted) return { state: 'unknown', why: 'its host no longer knows it' };
    // A full disk cannot record a stop either.
    return refusal === undefined ? answer : { state: 'failed', why: `not started: ${refusal}`, notStarted: true };
  };

  return {
    async observe(runs, members) {
      tracked = new Map(runs.map((run) => [keyOf(run), track(run)]));
      const observe = async (run: ActiveRun): Promise<[string, RunObservation]> => {
        const asked = agentOf(run, members)?.call(service, 'run', { id: run.id }, limits);
        const isMember = members.some(({ nodeId }) => nodeId === run.nodeId);
        const answer = (await asked?.catch(() => null)) ?? (isMember ? null : removed);
        const one = track(run);
        const nowMs = clock.nowMs();
        if (answer?.state === 'running' && !one.hasStarted)
          Object.assign(one, { hasStarted: true, latestStartMs: nowMs });
        const isOverdue = nowMs > one.latestStartMs + run.timeoutMs + marginMs;
        return [run.id, { status: statusOf(answer, one), knownForMs: nowMs - one.knownSinceMs, isOverdue }];
      };
      return new Map(await Promise.all(runs.map(observe)));
    },
    async start(run, members) {
      const agent = agentOf(run, members);
      if (agent === undefined) return;
      // Any run that was read from the store has been observed, and may have been requested before.
      const isFirst = !tracked.has(keyOf(run));
      const one = Object.assign(track(run), { latestStartMs: clock.nowMs() + lateStartMs });
      const request = { epoch, id: run.id, schedule, timeoutMs: run.timeoutMs };
      try {
        await agent.call(service, 'startRun', request, limits);
        Object.assign(one, { hasStarted: true, latestStartMs: clock.nowMs() });
      } catch (thrown) {
        const { code, message } = asClusterError(thrown);
        if (isFirst && refusals.includes(code)) one.refusal = message;
        warn(run, thrown, 'the host has not confirmed the start of a run');
      }
    },
    async stop(run, members) {
      await agentOf(run, members)
        ?.call(service, 'stopRun', { epoch, id: run.id }, limits)
        .catch((thrown: unknown) => warn(run, thrown, 'the host has not confirmed the stop of a run'));
    },
  };
}
