/** Judges the replicas of an instance, and combines them with `web`. It reads nothing: replica-monitor.ts gathers. */

import { shorten } from '../../../base/shorten.ts';
import { isCurrent, type SelectedReplica } from '../../../guard/service/replicas.ts';
import {
  crashCounting,
  type InstanceState,
  type ProcessSummary,
  type ServiceSpec,
  webProcess,
} from '../../../ports/services.ts';
import type { ServiceProcess } from '../../../services/service-host.ts';
import {
  type Checks,
  type InstanceStatus,
  isUndecided,
  judgeInstance,
  provedMs,
  type Verdict,
} from './instance-status.ts';

export interface ReplicaFacts extends SelectedReplica {
  /** That of `specOfProcess`. */
  spec: ServiceSpec;
  record: ServiceProcess | null;
  checks: Checks;
  /** When the daemon first saw this record, or that it has none. */
  sinceMs: number;
}

export type ReplicaStatus = ReplicaFacts & { verdict: Verdict };

/** A start within this time after a crash is its restart. */
const restartMs = 15_000;

export function judgeReplica(web: InstanceStatus, replica: ReplicaFacts, nowMs: number): Verdict {
  const { spec, record, checks, sinceMs } = replica;
  if (web.process?.idle === 'instance')
    return record?.state === 'running' ? ['starting', 'stopping'] : ['stopped', 'stopped'];
  if (record !== null && !isCurrent(replica, record))
    return ['starting', record.state === 'running' ? 'the previous process is stopping' : 'not started'];
  const { atMs = [], why = '' } = record?.recentCrashes ?? {};
  const followsCrash = atMs.some((ms) => (record?.startedAtMs ?? 0) - ms < restartMs);
  const around = { nowMs, watchingSinceMs: sinceMs, crash: followsCrash ? why : '', stopped: false };
  return judgeInstance({ ...web, spec, process: record, isPrevious: false }, checks, around);
}

type Part = [name: string, verdict: Verdict];

/** Parts that are stopped beside others that run need an operator, so they make the whole unhealthy. */
function worstOf(parts: Part[]): Part | undefined {
  const first = (wanted: InstanceState): Part | undefined => parts.find(([, [state]]) => state === wanted);
  if (parts.every(([, [state]]) => state === 'stopped')) return parts[0];
  const failed = first('unhealthy') ?? first('stopped');
  return failed === undefined ? first('starting') : [failed[0], ['unhealthy', failed[1][1]]];
}

/** The name is left out where there is only one. */
function verdictOf(parts: Part[], own: string): Verdict {
  const [name, [state, reason]] = worstOf(parts) ?? [own, ['healthy', '']];
  return [state, name === own || state === 'stopped' ? reason : `${name}: ${reason}`];
}

export interface Combination {
  /** The status of `web`. On a host without it, that of a process which is always healthy. */
  web: InstanceStatus & { process: ServiceProcess };
  hasWeb: boolean;
  isWebReplaced: boolean;
  replicas: ReplicaStatus[];
  /** See `outdatedReplicas` and `incarnationOf`. */
  outdated: [string, ServiceProcess][];
  incarnation: string;
}

export function combine({ web, hasWeb, isWebReplaced, replicas, outdated, incarnation }: Combination): InstanceStatus {
  const webPart: Part[] = hasWeb ? [[webProcess, [web.state, web.reason]]] : [];
  const stopping = outdated.map(([name]): Part => [name, ['starting', 'the previous process is stopping']]);
  const decide = (): Verdict => {
    if (web.isPrevious) return [web.state, web.reason];
    if (isWebReplaced) return ['starting', `${webProcess}: the previous process is stopping`];
    if (web.process.idle === 'instance') return stopping.length > 0 ? verdictOf(stopping, '') : [web.state, web.reason];
    const all = verdictOf([...webPart, ...replicas.map(partOf), ...stopping], '');
    return all[0] === 'healthy' ? [web.state, web.reason] : all;
  };
  const [state, reason] = decide();
  const { passingSince, ...findings } = web.findings;
  const series = replicas.map(({ checks }) => checks);
  const silent = replicas.find(({ checks }) => checks.silentSinceMs !== null);
  const isHealthy = state === 'healthy';
  const isPassing = isHealthy && series.every((one) => one.passingSinceMs !== null && !isUndecided(one));
  const failing = replicas.find(({ verdict }) => verdict[0] === 'unhealthy') ?? replicas.find(isFailingChecks);
  return {
    ...web,
    state,
    reason,
    process: { ...web.process, incarnation },
    healthyForMs: isHealthy ? Math.min(web.healthyForMs, ...series.map(provedMs)) : 0,
    findings: {
      ...findings,
      ...(isPassing &&
        passingSince !== undefined && {
          passingSince: Math.max(passingSince, ...series.map((one) => one.passingSinceMs ?? 0)),
        }),
      ...(isHealthy && silent && { unanswered: `${silent.name}: ${silent.checks.last.seen}` }),
      web: hasWeb ? web.state : 'absent',
    },
    processes: summariseProcesses(webPart, replicas),
    ...(outdated[0] && { outdated: outdated[0][1] }),
    ...(failing && { failing: { replica: failing.name, ...(isLate(failing) && { late: true }) } }),
  };
}

const partOf = ({ name, verdict }: ReplicaStatus): Part => [name, verdict];
const isFailingChecks = ({ checks }: ReplicaStatus): boolean => checks.failuresInRow > 0;

const isLate = ({ record, checks, spec }: ReplicaStatus): boolean =>
  record?.state === 'running' && !checks.wasHealthy && checks.lastMs - record.startedAtMs >= spec.readyMs;

function summariseProcesses(webPart: Part[], replicas: ReplicaStatus[]): ProcessSummary[] {
  const summarise = (name: string, parts: Part[], singleton?: true): ProcessSummary => {
    const [state, reason] = verdictOf(parts, parts.length === 1 ? (parts[0]?.[0] ?? '') : '');
    const healthy = parts.filter(([, verdict]) => verdict[0] === 'healthy').length;
    const optional = { ...(singleton && { singleton }), ...(reason !== '' && { reason: shorten(reason, 120) }) };
    return { name, state, count: parts.length, healthy, ...optional };
  };
  const others = [...new Set(replicas.map(({ process }) => process))].map((name) => {
    const own = replicas.filter(({ process }) => process === name);
    return summarise(name, own.map(partOf), own[0]?.singleton);
  });
  return [...webPart.map((part) => summarise(webProcess, [part])), ...others];
}

/** The crashes of several processes as those of one. The reason names the one that crashed last. */
export function mergeCrashes(all: [name: string, ServiceProcess['recentCrashes']][]): ServiceProcess['recentCrashes'] {
  const each = all.flatMap(
    ([name, crashes]) => crashes?.atMs.map((ms) => ({ ms, why: `${name}: ${crashes.why}` })) ?? [],
  );
  const latest = each.sort((one, other) => one.ms - other.ms).slice(-crashCounting.max);
  const last = latest.at(-1);
  return last && { atMs: latest.map(({ ms }) => ms), why: last.why };
}
