/** Asks the hosts for their history of a period, and adds it up. Any voter does this on demand, and stores nothing. */

import pMap from 'p-map';
import { sumBy } from '../../base/sum.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import type { When } from '../../ports/moments.ts';
import {
  type HostLoad,
  type Load,
  type ProcessLoad,
  type QueryLoad,
  type RequestLoad,
  type ServiceLoad,
  type TopDetails,
  type TopRequest,
  type TopView,
  topLimits,
} from '../../ports/top.ts';
import { responseBoundsMs } from '../../ports/traffic.ts';
import { quantileMs } from '../../services/counts.ts';
import { postgres } from '../../services/databases.ts';
import type {
  DatabaseNow,
  HostFigures,
  HostTop,
  RecordedQueries,
  Timed,
  TopQuery,
  Use,
} from '../../services/messages/top.ts';
import { minuteMs, minutesKept } from '../../services/messages/traffic.ts';
import { querySampleMs } from '../../services/service-host.ts';
import { sumDetails } from '../../services/top/details.ts';
import { mergeRows, slowestFirst, sumTimed } from '../../services/top/sums.ts';
import { isOnline, readMembers } from '../hosts.ts';
import { currentEngines, type Definition } from '../model/definition.ts';
import { isHostOf, type TrafficDeps } from './traffic.ts';

/** One host's answer, with only the services that it may report. */
type Answer = HostTop & { nodeId: string; figures: HostFigures };

/** A host may wait for its database, and for the program that asks it. */
const hostTimeoutMs = querySampleMs + 10_000;
const concurrency = 128;
const othersMax = 5;
const notableRestMs = 1_000;
const restOfQueries =
  "(planning, commits, maintenance, and queries that failed or timed out, which the database's log has)";

/** Throws ClusterError 'usage' for a period that no host keeps. @param now ISO 8601 */
export function agesOf({ since, until }: TopRequest, now: string): Pick<TopQuery, 'sinceMs' | 'untilMs'> {
  const ageOf = (when: When): number => {
    if (when.kind === 'latest') return 0;
    return when.kind === 'age' ? when.ageMs : Date.parse(now) - Date.parse(when.at);
  };
  const untilMs = until === undefined ? 0 : Math.max(0, ageOf(until));
  const sinceMs = since === undefined ? untilMs + topLimits.defaultMs : ageOf(since);
  if (sinceMs <= untilMs) {
    const next = 'let it begin earlier, as in --since 9h --until 8h. A time without a zone is in UTC';
    throw new ClusterError('usage', 'the period does not begin before its end', { next });
  }
  if (sinceMs > topLimits.keptMs)
    throw new ClusterError('usage', 'the period begins more than a day ago', { next: 'hosts keep a day: --since 24h' });
  return { sinceMs, untilMs };
}

/** Rejects only for an invalid period, or if the store does not respond. */
export async function readTop(deps: TrafficDeps, request: TopRequest): Promise<TopView> {
  const { service, withHour = false, withoutDetails = false } = request;
  const now = deps.clock.wallIso();
  const ages = agesOf(request, now);
  const [all, members] = await Promise.all([deps.definitions(), readMembers(deps)]);
  const definitions = all.filter(({ removedAt }) => removedAt === null);
  const named = definitions.find(({ name }) => name === service);
  const withDetails = service !== undefined && !withoutDetails;
  const query: TopQuery = { ...ages, ...(service && { service }), withDetails, withHour };
  const silent: TopView['silent'] = [];
  const ask = async (node: NodeInfo): Promise<Answer[]> => {
    const { nodeId } = node;
    try {
      if (!isOnline(node)) throw new ClusterError('unavailable', 'it is offline');
      const answer = await deps.agents(node).top?.(query, { timeoutMs: hostTimeoutMs });
      if (!answer?.figures) throw new ClusterError('not-found', 'it has not observed this period');
      const database = answer.database ?? stoppedDatabase(named, nodeId, query);
      const figures = withOwnServices(answer.figures, node, definitions);
      return [{ ...answer, nodeId, figures, ...(database && { database }) }];
    } catch (thrown) {
      silent.push({ nodeId, why: asClusterError(thrown).message });
      return [];
    }
  };
  const hosts = members.filter((node) => (named ? isHostOf(named, node) : node.status !== 'pending_approval'));
  const answers = (await pMap(hosts.toSorted(byNode), ask, { concurrency })).flat();
  return { ...viewOf(answers, query, Date.parse(now)), silent: silent.sort(byNode) };
}

const byNode = (one: { nodeId: string }, other: { nodeId: string }): number => one.nodeId.localeCompare(other.nodeId);

/** A worker may be hostile, so it counts only for the services that it runs. */
function withOwnServices(figures: HostFigures, node: NodeInfo, definitions: Definition[]): HostFigures {
  const names = new Set(definitions.filter((one) => isHostOf(one, node)).map(({ name }) => name));
  return { ...figures, services: figures.services.filter(({ service }) => names.has(service)) };
}

/** For an answer without `database`. A host asks only a PostgreSQL that runs, and does not know whether one should. */
function stoppedDatabase(named: Definition | undefined, nodeId: string, query: TopQuery): DatabaseNow | undefined {
  const wasAsked = query.withDetails && query.untilMs === 0;
  if (!wasAsked || named?.databaseOn !== nodeId || !currentEngines(named).includes(postgres)) return undefined;
  const problem = `PostgreSQL is not running. Next: claudecluster logs ${named.name} --process postgres`;
  return { locks: [], running: [], problem };
}

const iso = (ms: number): string => new Date(ms).toISOString();
const rounded = (value: number, digits: number): number => Number(value.toFixed(digits));
const percent = (part: number, whole: number): number =>
  whole > 0 ? rounded(Math.min(100, (100 * part) / whole), 1) : 0;

const busiestFirst = <T extends Pick<Load, 'cores' | 'memoryBytes'>>(rows: T[]): T[] =>
  rows.toSorted((one, other) => other.cores - one.cores || other.memoryBytes - one.memoryBytes);

function loadOf({ cpuMs, peak, memoryBytes }: Use, host: HostFigures): Load {
  const cores = cpuMs / host.observedMs;
  return {
    cores: rounded(cores, 2),
    cpuPercent: percent(cores, host.cores),
    peak: { cpuPercent: percent(Math.max(cores, peak.cores), host.cores), at: iso(peak.atMs) },
    memoryBytes,
  };
}

function requestsOf(timed: Timed): RequestLoad {
  const { requests, failures, totalMs, longestMs } = timed;
  const estimateMs = quantileMs(timed, 0.95) ?? 0;
  // The last bucket of the histogram has no upper bound.
  const p95Ms = estimateMs === responseBoundsMs.at(-1) ? longestMs : Math.min(estimateMs, longestMs);
  return { requests, failures, p95Ms, totalMs };
}

function hostOf({ nodeId, figures, diskPercent }: Answer): HostLoad {
  const { waitedMs: waited, observedMs } = figures;
  const share = (ms: number): number => percent(ms, observedMs);
  return {
    nodeId,
    ...loadOf(figures, figures),
    coresTotal: figures.cores,
    memoryPercent: percent(figures.memoryBytes, figures.memoryTotalBytes),
    ...(diskPercent !== undefined && { diskPercent: rounded(diskPercent, 1) }),
    ...(waited && {
      waitedPercent: { cpu: share(waited.cpu), memory: share(waited.memory), disk: share(waited.disk) },
    }),
  };
}

function servicesOf(answers: Answer[]): ServiceLoad[] {
  const instances = answers.flatMap(({ figures, lockWaits = [] }) =>
    figures.services.map((use) => ({
      use,
      load: loadOf(use, figures),
      host: figures,
      waits: lockWaits.filter(({ service }) => service === use.service),
    })),
  );
  return mergeRows(
    instances,
    ({ use }) => use.service,
    (same, first) => {
      const cores = sumBy(same, ({ use, host }) => use.cpuMs / host.observedMs);
      const coresTotal = sumBy(same, ({ host }) => host.cores);
      const peaks = same.map(({ load }) => load.peak);
      const lockWaits = sumBy(
        same.flatMap(({ waits }) => waits),
        ({ sessions }) => sessions,
      );
      return {
        service: first.use.service,
        cores: rounded(cores, 2),
        cpuPercent: percent(cores, coresTotal),
        peak: peaks.reduce((highest, one) => (one.cpuPercent > highest.cpuPercent ? one : highest)),
        memoryBytes: sumBy(same, ({ use }) => use.memoryBytes),
        ...requestsOf(sumTimed(same.map(({ use }) => use))),
        ...(lockWaits > 0 && { lockWaits }),
      };
    },
  );
}

/** Without the last row, a query that always times out would leave the blame to the others. */
function queriesOf({ slowest, totalMs, activeMs }: RecordedQueries): QueryLoad[] {
  const restMs = activeMs - totalMs >= notableRestMs ? activeMs - totalMs : 0;
  const rest = restMs === 0 ? [] : [{ query: restOfQueries, calls: 0, totalMs: restMs }];
  return slowestFirst([...slowest, ...rest]).map((one) => ({
    query: one.query,
    calls: one.calls,
    meanMs: one.calls === 0 ? 0 : rounded(one.totalMs / one.calls, 2),
    timePercent: percent(one.totalMs, totalMs + restMs),
  }));
}

function detailsOf(answers: Answer[], fromMs: number): TopDetails {
  const { pages, queries } = sumDetails(answers.flatMap(({ details }) => details ?? []));
  const pagesMs = sumBy(pages, ({ totalMs }) => totalMs);
  return {
    pages: pages.map((one) => ({ page: one.page, ...requestsOf(one), timePercent: percent(one.totalMs, pagesMs) })),
    queries: queries === undefined ? [] : queriesOf(queries),
    ...(queries && queries.fromMs < fromMs - minuteMs && { queriesFrom: iso(queries.fromMs) }),
    locks: answers.flatMap(({ nodeId, database }) => database?.locks.map((one) => ({ nodeId, ...one })) ?? []),
    running: answers.flatMap(({ nodeId, database }) => database?.running.map((one) => ({ nodeId, ...one })) ?? []),
    connections: answers.flatMap(({ nodeId, database }) =>
      database?.connections ? { nodeId, ...database.connections } : [],
    ),
    problems: answers.flatMap(({ nodeId, database }) => (database?.problem ? { nodeId, why: database.problem } : [])),
  };
}

const seriesOf = (answers: Answer[]): NonNullable<TopView['series']> =>
  Array.from({ length: minutesKept }, (_, at) => {
    const points = answers.flatMap(({ series }) => series?.[at] ?? []);
    if (points.length === 0) return null;
    const cores = sumBy(points, (one) => one.cores);
    return { cores: rounded(cores, 3), memoryBytes: sumBy(points, ({ memoryBytes }) => memoryBytes) };
  });

function viewOf(answers: Answer[], query: TopQuery, nowMs: number): Omit<TopView, 'silent'> {
  const { service, sinceMs, untilMs } = query;
  const periods = answers.map(({ figures }) => figures);
  const fromMs = answers.length === 0 ? nowMs - sinceMs : Math.min(...periods.map((one) => one.fromMs));
  const toMs = answers.length === 0 ? nowMs - untilMs : Math.max(...periods.map((one) => one.toMs));
  const processes = busiestFirst(
    answers.flatMap(({ nodeId, figures }) =>
      figures.processes.map(
        (one): ProcessLoad => ({
          nodeId,
          ...(one.service && { service: one.service }),
          process: one.process,
          ...loadOf(one, figures),
        }),
      ),
    ),
  );
  const isShown = (one: { service?: string }): boolean =>
    one.service !== undefined && one.service === (service ?? one.service);
  return {
    from: iso(fromMs),
    to: iso(toMs),
    hosts: answers.map(hostOf),
    services: busiestFirst(servicesOf(answers).filter(isShown)),
    processes: service === undefined ? [] : processes.filter(isShown),
    others: processes.filter((one) => !isShown(one)).slice(0, othersMax),
    ...(query.withDetails && { details: detailsOf(answers, fromMs) }),
    ...(query.withHour && { series: seriesOf(answers) }),
  };
}
