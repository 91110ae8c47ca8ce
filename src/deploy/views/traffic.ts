/** Asks the hosts for their figures, and adds them up. Any voter does this on demand, and stores nothing. */
import pMap from 'p-map';
import type { NodeInfo } from '../../ports/membership.ts';
import type { ReleaseRef } from '../../ports/release-info.ts';
import type { Counts, Figures, HostTraffic, TrafficView } from '../../ports/traffic.ts';
import { releaseRef } from '../../release/version.ts';
import { addTo, noCounts, quantileMs } from '../../services/counts.ts';
import { minuteMs, minutesKept, releasesMax, type ServiceTraffic } from '../../services/messages/traffic.ts';
import { matchesPlacement } from '../../services/spec.ts';
import { domainsOf, needsSite } from '../domains/rules.ts';
import { type DeploymentsDeps, hasInstance, isOnline, readMembers, summaryOf } from '../hosts.ts';
import { type Definition, findRelease } from '../model/definition.ts';

export type TrafficDeps = DeploymentsDeps & { definitions(): Promise<Definition[]> };

const hostTimeoutMs = 2_000;
/** A round ends before its caller gives up, however many hosts hang. */
const roundMs = 6_000;
const concurrency = 128;
/** A result is reused for this time. Each host adds to it, so that pages cannot keep a large cluster busy. */
const freshMs = { least: 2_000, perHost: 20 };

interface Periods {
  lastMinute: Counts;
  lastHour: Counts;
}

/** What the hosts have reported about one service so far. */
interface Sum extends Periods {
  definition: Definition;
  /** The hosts that have not reported it yet. */
  silent: Set<string>;
  minutes: (Counts | null)[];
  releases: Map<string, Periods & { release: ReleaseRef; idleMs: number }>;
  hosts: HostTraffic[];
  databaseMemoryBytes: number;
  redisMemoryBytes: number;
  lags: NonNullable<TrafficView['lags']>;
  uncounted: NonNullable<TrafficView['uncounted']>;
}

/** Callers share a round and its result. The function rejects only if the store does not respond. */
export function createTrafficViews(deps: TrafficDeps): (service?: string) => Promise<TrafficView[]> {
  const { clock } = deps;
  const rounds = new Map<string | undefined, { views: Promise<TrafficView[]>; untilMs: number }>();
  return (service) => {
    for (const [key, { untilMs }] of rounds) if (clock.nowMs() >= untilMs) rounds.delete(key);
    const round = rounds.getOrInsertComputed(service, () => ({
      untilMs: Number.POSITIVE_INFINITY,
      views: askHosts(deps, service).then(
        ({ views, asked }) => {
          round.untilMs = clock.nowMs() + freshMs.least + asked * freshMs.perHost;
          return views;
        },
        (thrown: unknown): never => {
          rounds.delete(service);
          throw thrown;
        },
      ),
    }));
    return round.views;
  };
}

async function askHosts(deps: TrafficDeps, service?: string): Promise<{ views: TrafficView[]; asked: number }> {
  const { clock } = deps;
  const untilMs = clock.nowMs() + roundMs - hostTimeoutMs;
  const [definitions, members] = await Promise.all([deps.definitions(), readMembers(deps)]);
  const at = clock.wallIso();
  const sums = new Map<string, Sum>();
  for (const definition of definitions) {
    if (definition.removedAt !== null || (service !== undefined && definition.name !== service)) continue;
    const silent = new Set(members.filter((node) => isHostOf(definition, node)).map(({ nodeId }) => nodeId));
    const minutes = Array.from({ length: minutesKept }, () => null);
    sums.set(definition.name, {
      ...noPeriods(),
      definition,
      silent,
      minutes,
      releases: new Map(),
      hosts: [],
      databaseMemoryBytes: 0,
      redisMemoryBytes: 0,
      lags: [],
      uncounted: [],
    });
  }
  const ask = async (node: NodeInfo): Promise<void> => {
    if (clock.nowMs() >= untilMs) return;
    const query = service === undefined ? {} : { service };
    const asking = deps.agents(node).traffic?.(query, { timeoutMs: hostTimeoutMs });
    for (const reported of (await asking?.catch(() => [])) ?? []) {
      const sum = sums.get(reported.service);
      // A worker may be hostile. It counts once, and only for the services that it runs.
      if (sum?.silent.delete(node.nodeId)) addHost(sum, node.nodeId, reported);
    }
  };
  const all = [...sums.values()];
  const hosts = members.filter((node) => isOnline(node) && all.some(({ silent }) => silent.has(node.nodeId)));
  await pMap(hosts, ask, { concurrency });
  return { views: all.map((sum) => viewOf(sum, at, service !== undefined)), asked: hosts.length };
}

/** A heartbeat alone does not make a node a host of the service. */
export function isHostOf({ name, hosts, running, adopted }: Definition, node: NodeInfo): boolean {
  const isPlaced = matchesPlacement(hosts, node) || (running !== null && matchesPlacement(running.hosts, node));
  if (!isPlaced && !adopted?.some(({ nodeId }) => nodeId === node.nodeId)) return false;
  return !isOnline(node) || hasInstance(node, name) || summaryOf(node, name)?.site !== undefined;
}

const noPeriods = (): Periods => ({ lastMinute: noCounts(), lastHour: noCounts() });

function addPeriods(sum: Periods, more: Periods): void {
  addTo(sum.lastMinute, more.lastMinute);
  addTo(sum.lastHour, more.lastHour);
}

function addHost(sum: Sum, nodeId: string, reported: ServiceTraffic): void {
  addPeriods(sum, reported);
  sum.hosts.push({ nodeId, lastMinute: figuresOf(reported.lastMinute, 1), memoryBytes: reported.memoryBytes });
  sum.databaseMemoryBytes += reported.databaseMemoryBytes ?? 0;
  sum.redisMemoryBytes += reported.redisMemoryBytes ?? 0;
  if (reported.lag !== undefined) sum.lags.push({ nodeId, lag: reported.lag });
  // Its site only leads to its targets, so the proxy sees no requests for it.
  const isOnlyCaller = needsSite(sum.definition) && domainsOf(sum.definition).length === 0;
  if (reported.uncountedMs && !isOnlyCaller) sum.uncounted.push({ nodeId, forMs: reported.uncountedMs });
  for (const [at, counts] of isOnlyCaller ? [] : reported.minutes.entries()) {
    const minute = minutesKept - reported.minutes.length + at;
    if (counts !== null) sum.minutes[minute] = addTo(sum.minutes[minute] ?? noCounts(), counts);
  }
  for (const { buildHash, version, gitCommit, idleMs, ...periods } of reported.releases) {
    // A host can neither rename the cluster's releases, nor push them off the list with others.
    const known = findRelease(sum.definition, buildHash)?.version;
    const release = known ? releaseRef(known) : { buildHash, version, gitCommit };
    const ofRelease = sum.releases.get(buildHash) ?? { ...noPeriods(), release, idleMs: Number.MAX_SAFE_INTEGER };
    addPeriods(ofRelease, periods);
    if (known) ofRelease.idleMs = Math.min(ofRelease.idleMs, idleMs);
    sum.releases.set(buildHash, ofRelease);
  }
}

function figuresOf(counts: Counts, minutes: number): Figures {
  const { requests, failures } = counts;
  const [median, p95] = [quantileMs(counts, 0.5), quantileMs(counts, 0.95)];
  return {
    requests,
    failures,
    perMinute: Number((requests / Math.max(minutes, 1)).toFixed(2)),
    errorPercent: requests === 0 ? 0 : Number(((100 * failures) / requests).toPrecision(3)),
    responseMs: median === null || p95 === null ? null : { median, p95 },
  };
}

const byNode = (one: { nodeId: string }, other: { nodeId: string }): number => one.nodeId.localeCompare(other.nodeId);

function viewOf(sum: Sum, at: string, withHosts: boolean): TrafficView {
  const observedMinutes = sum.minutes.filter((counts) => counts !== null).length;
  const bothOf = ({ lastMinute, lastHour }: Periods) => ({
    lastMinute: figuresOf(lastMinute, 1),
    lastHour: figuresOf(lastHour, observedMinutes),
  });
  const memory = sum.hosts.flatMap(({ memoryBytes }) => memoryBytes ?? []);
  return {
    service: sum.definition.name,
    at,
    ...bothOf(sum),
    memoryBytes: memory.length === 0 ? null : memory.reduce((all, bytes) => all + bytes),
    ...(sum.databaseMemoryBytes > 0 && { databaseMemoryBytes: sum.databaseMemoryBytes }),
    ...(sum.redisMemoryBytes > 0 && { redisMemoryBytes: sum.redisMemoryBytes }),
    series: {
      stepMs: minuteMs,
      points: sum.minutes.map(
        (counts) => counts && { requests: counts.requests, failures: counts.failures, p95Ms: quantileMs(counts, 0.95) },
      ),
    },
    releases: [...sum.releases.values()]
      .sort((one, other) => one.idleMs - other.idleMs)
      .slice(0, releasesMax)
      .map((one) => ({ ...one.release, ...bothOf(one) })),
    ...(withHosts && { hosts: sum.hosts.sort(byNode) }),
    ...(sum.lags.length > 0 && { lags: sum.lags.sort(byNode) }),
    ...(sum.uncounted.length > 0 && { uncounted: sum.uncounted.sort(byNode) }),
    silent: [...sum.silent].sort(),
  };
}
