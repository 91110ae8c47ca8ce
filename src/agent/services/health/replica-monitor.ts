/** Follows the replicas of one instance for its monitor, which decides when to read and when to check. */
import { existsSync } from 'node:fs';
import { orElse } from '../../../base/files.ts';
import { createQueue } from '../../../base/queue.ts';
import { asClusterError } from '../../../errors.ts';
import { awaitsCopy } from '../../../guard/service/instance.ts';
import type { InstanceFiles } from '../../../guard/service/ports.ts';
import {
  incarnationOf,
  isCurrent,
  outdatedReplicas,
  readSelection,
  type SelectedReplica,
  withoutRecycling,
} from '../../../guard/service/replicas.ts';
import type { Clock } from '../../../ports/clock.ts';
import { type InstanceSummary, type ServiceSpec, webProcess } from '../../../ports/services.ts';
import { assignmentFile, readAssignment } from '../../../services/assignment.ts';
import type { ServiceHost, ServiceProcess } from '../../../services/service-host.ts';
import { hasProcesses, specOfProcess } from '../../../services/spec.ts';
import type { Crashes } from '../findings/findings.ts';
import { type CheckResult, checkHealth, failedResult, healthOf, stillCopying } from './checks.ts';
import { confirmProgram } from './confirm-program.ts';
import {
  countRestarts,
  excuseRateLimit,
  type InstanceStatus,
  intervalOf,
  intervals,
  never,
  noChecks,
  recordCheck,
  recordGap,
} from './instance-status.ts';
import type { Probe } from './probe.ts';
import { combine, judgeReplica, mergeCrashes, type ReplicaStatus } from './replica-status.ts';
import { checkWorker } from './worker-checks.ts';

interface ReplicaDeps {
  host: ServiceHost;
  probe: Probe;
  clock: Clock;
}

/** No method throws or rejects. All but `observe` use what it has read last. */
export interface ReplicaMonitor {
  /** Returns the status of the instance. It is that of `web` itself if there are no other processes. */
  observe(web: InstanceStatus): InstanceStatus;
  /** The shortest interval that a replica needs, in ms. */
  intervalMs(): number;
  /** Checks those whose last check is older than `maxAgeMs` says for their interval. Returns null if there are none. */
  check(maxAgeMs: (intervalMs: number) => number): Promise<unknown> | null;
  /** Ends their series of passed checks. */
  noteGap(gapMs: number): void;
  /** The counts of crashes for a summary. */
  restarts(summary: InstanceSummary, ofWeb: ServiceProcess['recentCrashes']): Partial<InstanceSummary>;
  crashes(): Crashes;
  assigned(): Pick<InstanceSummary, 'assigned'>;
  /** An instance without an assignment looks for one only after this call. */
  expectAssignment(): void;
}

export function createReplicaMonitor(deps: ReplicaDeps, name: string, files: InstanceFiles): ReplicaMonitor {
  const { host, clock } = deps;
  const createdMs = clock.nowMs();
  let replicas: ReplicaStatus[] = [];
  let onTrial = false;
  let mayBeAssigned = true;
  const checking = new Map<string, Promise<void>>();
  // The commands share one unit and its memory.
  const commands = createQueue();

  const runs = (one: ReplicaStatus): boolean => one.record?.state === 'running' && isCurrent(one, one.record);
  const intervalFor = (one: ReplicaStatus): number => {
    const everyMs = intervalOf({ state: one.verdict[0], spec: one.spec, process: one.record, onTrial }, one.checks);
    return runs(one) ? everyMs : Math.max(everyMs, intervals.socket.trial);
  };
  const checkOnce = async ({ name: replica, spec, checks, record }: ReplicaStatus): Promise<void> => {
    const ask = () => checkHealth(deps, { name, replica, health: healthOf(spec), port: null, ownsSocket: false });
    const check = async (): Promise<CheckResult> => {
      if (onTrial && awaitsCopy(files.base)) return stillCopying;
      const outcome = await (spec.health.kind === 'exec' ? commands.run(ask) : ask()).catch((thrown) =>
        failedResult(`cannot run the health check: ${asClusterError(thrown).message}`),
      );
      const around = { nowMs: clock.nowMs(), isNew: onTrial, committedLimitedMs: never };
      return excuseRateLimit(checks, outcome, around);
    };
    const read = () => host.replicas?.(name).get(replica);
    const answer = await (record &&
      checkWorker(clock, { process: record, readyMs: spec.readyMs, checks, check, read }));
    const result =
      record && confirmProgram(host, { name, replica, process: record, spec, checks, onTrial }, answer, clock.nowMs());
    if (result !== null) recordCheck(checks, result, clock.nowMs());
    checking.delete(replica);
  };

  return {
    observe(web) {
      const { process } = web;
      const before = new Map(replicas.map((one) => [one.name, one]));
      replicas = [];
      onTrial = web.onTrial;
      if (process?.series === undefined) return web;
      const selection = readSelection(files, process);
      const records = withoutRecycling(process, orElse(() => host.replicas?.(name), undefined) ?? new Map());
      const { spec } = selection;
      const nowMs = clock.nowMs();
      const judged = (one: SelectedReplica, own: ServiceSpec): ReplicaStatus => {
        const record = records.get(one.name) ?? null;
        const key = `${one.series} ${record?.incarnation}`;
        const known = before.get(one.name);
        const isInherited = onTrial && record !== null && record.startedAtMs < createdMs;
        const { checks, sinceMs } =
          known?.checks.incarnation === key ? known : { checks: noChecks(key, isInherited), sinceMs: nowMs };
        const facts = { ...one, spec: own, record, checks, sinceMs };
        return { ...facts, verdict: judgeReplica(web, facts, nowMs) };
      };
      if (spec !== null) replicas = selection.placed.map((one) => judged(one, specOfProcess(spec, one.name)));
      const outdated = outdatedReplicas(process, records);
      if (outdated.length === 0 && (spec === null || !hasProcesses(spec))) return web;
      const hasWeb = process.idle === undefined || (process.idle === 'instance' && selection.web);
      const incarnation = incarnationOf(process, selection, records);
      const { isWebReplaced = false } = selection;
      return combine({ web: { ...web, process }, hasWeb, isWebReplaced, replicas, outdated, incarnation });
    },
    intervalMs: () => Math.min(...replicas.map(intervalFor)),
    check(maxAgeMs) {
      const due = replicas.filter(
        (one) => runs(one) && clock.nowMs() - one.checks.lastMs >= maxAgeMs(intervalFor(one)),
      );
      for (const one of due) if (!checking.has(one.name)) checking.set(one.name, checkOnce(one));
      return due.length === 0 ? null : Promise.all(due.map((one) => checking.get(one.name)));
    },
    noteGap(gapMs) {
      for (const { checks } of replicas) recordGap(checks, gapMs);
    },
    restarts({ processes }, ofWeb) {
      const nowMs = clock.nowMs();
      if (processes === undefined) return countRestarts(ofWeb, nowMs);
      const all = [
        { name: webProcess, process: webProcess, crashes: ofWeb },
        ...replicas.map((one) => ({
          ...one,
          crashes: isCurrent(one, one.record) ? one.record?.recentCrashes : undefined,
        })),
      ];
      const count = (some: typeof all) =>
        countRestarts(mergeCrashes(some.map((one) => [one.name, one.crashes])), nowMs);
      return {
        ...count(all),
        processes: processes.map((one) => ({ ...one, ...count(all.filter(({ process }) => process === one.name)) })),
      };
    },
    crashes: () => replicas.map(({ process, record }) => ({ process, crashes: record?.recentCrashes })),
    assigned() {
      mayBeAssigned &&= existsSync(assignmentFile(files.base));
      if (!mayBeAssigned) return {};
      // One that cannot be read counts as outdated. Without any, the leader would conclude that no singleton runs.
      const { epoch = 0, sequence = 0 } = orElse(() => readAssignment(files.base), null) ?? {};
      return { assigned: [epoch, sequence] };
    },
    expectAssignment() {
      mayBeAssigned = true;
    },
  };
}
