/** Collects the log of a service from its hosts and merges it by time, once or continuously. */
import { isBuildHash, isHashPrefix } from '../../base/build-hash.ts';
import { createLimiter } from '../../base/queue.ts';
import { checkServiceName, isPartName } from '../../base/service-names.ts';
import type { ServiceDetail } from '../../deploy/service-api.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import { rehearsalJob } from '../../ports/rehearsal.ts';
import type { ReleaseRef } from '../../ports/release-info.ts';
import { webProcess } from '../../ports/services.ts';
import { enginesOf } from '../../services/databases.ts';
import { isProcessOrReplica, type LogWriter, oneOffJob, processOf } from '../../services/log-sources.ts';
import type { LogLine, LogPage, LogQuery } from '../../services/messages.ts';
import { type Line, releaseText, short, span } from '../render/text.ts';
import type { NodeEndpoint, Session } from '../session.ts';
import { plainOutput, withoutRepeats } from './error-line.ts';
import { adviseOnOutput } from './output-advice.ts';
import { locateService, type MaybePartial, type PartialView } from './partial.ts';
import { listText } from './words.ts';

const hostsAtOnce = 16;
const pollMs = 500;
/** How often a follower looks for new hosts, and how long it leaves an unreachable host alone. */
const refreshMs = 5000;
const pageLines = 1000;
/** Bounds the latest lines of one host. A page has at most a megabyte. */
const maxPages = 32;
/** A follower stops reading while this many lines wait to be printed. */
const maxWaitingLines = 20_000;

/** `process` is a process, one of its replicas, or the kind of a database. */
export interface LogRequest extends LogWriter {
  service: string;
  /** Default: all hosts of the service. */
  nodes?: string[] | undefined;
  /** A version, which means its newest release, or a prefix of a buildHash. Default: all releases. */
  release?: string | undefined;
  sinceMs?: number | undefined;
  /** Reads the access log, with or without its query strings. Default: the application's output. */
  requests?: { queryStrings: boolean } | undefined;
  /** How many of the latest lines to return, from all hosts together. */
  limit: number;
}

export type HostLogLine = LogLine & { nodeId: string };

type HostPage = Omit<LogPage, 'lines'> & { lines: HostLogLine[] };
export type DeniedWriteNote = HostLogLine & { advice: string };

export interface CollectedLogs {
  /** The last lines of the requested release if it failed; by default those of a failed latest deployment. */
  failure: { release: ReleaseRef; nodeId: string; seen: string; lines: string[] } | null;
  /** Oldest first, by the hosts' own clocks. */
  lines: HostLogLine[];
  unreachable: { nodeId: string; why: string }[];
  /** The lines that have raised `service.write-denied`, one for each host, with the remedy. Absent if there is none. */
  deniedWrites?: DeniedWriteNote[] | undefined;
  /** While following the access log: the requests that a host dropped before they were read. */
  missed?: { nodeId: string; requests: number }[];
  /** Present if the store does not respond, so that only the responding hosts of the service are known. */
  partial?: PartialView;
}

/** Throws ClusterError 'not-found' or 'denied'. A host that does not respond is only named in the result. */
export async function collectLogs(session: Session, request: LogRequest): Promise<CollectedLogs> {
  return (await readLatest(session, request)).logs;
}

/** Passes the latest lines to `print`, and then new ones until `signal` aborts. Each outage is named once. */
export async function followLogs(
  clock: Clock,
  session: Session,
  request: LogRequest,
  signal: AbortSignal,
  print: (logs: CollectedLogs) => Promise<void>,
): Promise<void> {
  const startedMs = clock.nowMs();
  const { logs, query, cursors, hosts } = await readLatest(session, request);
  await print(logs);
  const waiting: CollectedLogs = { failure: null, lines: [], unreachable: [] };
  const missed: NonNullable<CollectedLogs['missed']> = [];
  const retryAtMs = new Map(logs.unreachable.map(({ nodeId }) => [nodeId, startedMs + refreshMs]));
  const known = new Map(hosts.map((host) => [host.nodeId, host]));
  const busy = new Set<string>();
  const limited = createLimiter(hostsAtOnce);
  let denied: ClusterError | null = null;

  const read = async (host: Host): Promise<void> => {
    const { nodeId } = host;
    try {
      for (let more = true; more && !signal.aborted && waiting.lines.length < maxWaitingLines;) {
        const cursor = cursors.get(nodeId);
        const from = cursor ? { cursor } : { sinceMs: Math.ceil(clock.nowMs() - startedMs) + (request.sinceMs ?? 0) };
        const page = await readPage(session, host, { ...query, ...from, limit: pageLines }, cursors);
        waiting.lines.push(...page.lines);
        if (page.missed) missed.push({ nodeId, requests: page.missed });
        retryAtMs.delete(nodeId);
        more = page.more && cursors.get(nodeId) !== cursor;
      }
    } catch (thrown) {
      const error = asClusterError(thrown);
      if (error.code === 'denied') denied = error;
      else if (!retryAtMs.has(nodeId)) waiting.unreachable.push({ nodeId, why: error.message });
      retryAtMs.set(nodeId, clock.nowMs() + refreshMs);
    } finally {
      busy.delete(nodeId);
    }
  };
  let refreshAtMs = startedMs + refreshMs;
  const refresh = async (): Promise<void> => {
    refreshAtMs = Number.POSITIVE_INFINITY;
    // The known hosts still serve their logs while no voter responds.
    const found = await findHosts(session, request).catch(() => null);
    for (const host of found?.hosts ?? []) known.set(host.nodeId, host);
    refreshAtMs = clock.nowMs() + refreshMs;
  };

  // No request is awaited here, so a host that hangs does not delay the lines of the others.
  while (!signal.aborted) {
    if (clock.nowMs() >= refreshAtMs) void refresh();
    for (const [nodeId, host] of known) {
      if (busy.has(nodeId) || clock.nowMs() < (retryAtMs.get(nodeId) ?? 0)) continue;
      busy.add(nodeId);
      void limited(() => read(host));
    }
    await clock.sleep(pollMs, signal);
    const lines = byTime(waiting.lines.splice(0));
    await print({ failure: null, lines, unreachable: waiting.unreachable.splice(0), missed: missed.splice(0) });
    if (denied !== null) throw denied;
  }
}

/** "2026-02-17T15:00:00.000Z host1 1.8.0 worker.2 | ready" */
export function logLine({ at, nodeId, version, release, process, job = process, text }: HostLogLine): Line {
  const source = ` ${version || short(release) || '-'}${job ? ` ${job}` : ''} | `;
  return [span(at && `${at} `, 'dim'), span(nodeId, 'bold'), span(source, 'dim'), span(plainOutput(text))];
}

interface Host extends NodeEndpoint {
  /** It is offline and was not asked for by name, so waiting for it is pointless. */
  isSkipped: boolean;
  /** The service has more than `web`, so the lines of `web` name their process too. */
  namesWeb: boolean;
}

async function readLatest(session: Session, request: LogRequest) {
  const { service, process, job, sinceMs, limit, requests } = request;
  if (process !== undefined && job !== undefined)
    throw new ClusterError('usage', 'a line belongs to a process or to a job', { next: 'name only one of them' });
  if (requests && (process ?? job) !== undefined)
    throw new ClusterError('usage', 'the access log has no processes or jobs', { next: 'name neither of them' });
  const { detail, hosts } = await findHosts(session, request);
  const unknown = requests ? missingDomain(detail) : unknownWriter(detail, request);
  const isValid = (process === undefined || isProcessOrReplica(process)) && (job === undefined || isPartName(job));
  if (!isValid) throw unknown ?? new ClusterError('usage', `invalid name: ${process ?? job}`);
  const release = request.release === undefined ? undefined : resolveRelease(detail, request.release);
  const query: Omit<LogQuery, 'limit'> = {
    service,
    ...(release && { release }),
    ...(process && { process }),
    ...(job && { job }),
    ...(requests && { requests: true }),
    ...(requests?.queryStrings && { queryStrings: true }),
  };
  const latest = { ...query, limit: Math.max(1, limit), ...(sinceMs === undefined ? {} : { sinceMs }) };
  const logs: CollectedLogs = { failure: failureOf(detail, request, release), lines: [], unreachable: [] };
  if (detail.partial !== undefined) logs.partial = detail.partial;
  const cursors = new Map<string, string>();
  const denied = new Map<string, HostLogLine>();
  let hasLines = false;
  const read = async (host: Host): Promise<void> => {
    try {
      for await (const { lines, deniedWrite } of latestPages(session, host, latest, cursors)) {
        if (deniedWrite) denied.set(host.nodeId, { ...deniedWrite, nodeId: host.nodeId });
        hasLines ||= lines.length > 0;
        if (limit > 0) logs.lines = byTime([...lines, ...logs.lines]).slice(-limit);
      }
    } catch (thrown) {
      const error = asClusterError(thrown);
      if (error.code === 'denied' || error.code === 'usage') throw error;
      logs.unreachable.push({ nodeId: host.nodeId, why: error.message });
    }
  };
  const limited = createLimiter(hostsAtOnce);
  await Promise.all(hosts.map((host) => limited(() => read(host))));
  // A process of a release that was rolled back is no longer known, but its lines tell why.
  if (unknown !== null && !hasLines) throw unknown;
  if (denied.size > 0) logs.deniedWrites = byTime([...denied.values()]).map((line) => withAdvice(line, detail));
  return { logs, query, cursors, hosts };
}

function withAdvice(line: HostLogLine, { image, nodes }: ServiceDetail): DeniedWriteNote {
  const isAdopted = nodes.some(({ adopted }) => adopted);
  return { ...line, advice: adviseOnOutput([line.text], { image, isAdopted }).join(' ') };
}

/** Returns the text of a note about the latest denied write, or none. Several hosts usually have the same one. */
export function describeDeniedWrites({ deniedWrites = [] }: Pick<CollectedLogs, 'deniedWrites'>): string[] {
  return deniedWrites
    .slice(-1)
    .map(({ at, nodeId, process, job = process, advice }) => `${job ?? webProcess} on ${nodeId} at ${at}: ${advice}`)
    .map(plainOutput);
}

/** The error for a service whose requests pass through no proxy, or null. A partial view does not know the domains. */
function missingDomain({ name, urls = [], partial }: MaybePartial<ServiceDetail>): ClusterError | null {
  if (urls.length > 0 || partial !== undefined) return null;
  return new ClusterError('not-found', `${name} has no access log, because it has no domain`, {
    next: `add \`domain\` to its manifest, or read its own output with \`claudecluster logs ${name}\``,
  });
}

/** The error for a process or a job that the service does not have now, or null. A partial view does not know them all. */
function unknownWriter(detail: MaybePartial<ServiceDetail>, { process, job }: LogWriter): ClusterError | null {
  const { name, nodes, singletons = [], schedules = [], data, partial } = detail;
  const running = nodes.filter(({ release }) => release !== null).map(({ processes }) => processes);
  const processes = [...running.flatMap((all) => all ?? { name: webProcess }), ...singletons].map((one) => one.name);
  const databases = enginesOf(data).map(({ kind }) => kind);
  const known = {
    process: [...new Set([...(running.length === 0 ? [webProcess] : []), ...processes, ...databases])],
    job: [...schedules.map((one) => one.name), oneOffJob, ...(job === rehearsalJob ? [job] : [])],
  };
  const [kind, other] = job === undefined ? (['process', 'job'] as const) : (['job', 'process'] as const);
  const given = job ?? (process && processOf(process));
  if (given === undefined || known[kind].includes(given) || partial !== undefined) return null;
  return new ClusterError('not-found', `${name} has no ${kind} "${given}"`, {
    wanted: known[kind].length === 0 ? `a job: ${known.job.join(', ')}` : `one of ${known[kind].join(', ')}`,
    next: `claudecluster ${known[other].includes(given) ? `logs ${name} --${other} ${given}` : `services show ${name}`}`,
  });
}

/** Yields the last `limit` lines of a host, the newest page first. */
async function* latestPages(
  session: Session,
  host: Host,
  query: LogQuery,
  cursors: Map<string, string>,
): AsyncGenerator<HostPage> {
  let page = await readPage(session, host, query, cursors);
  let { limit } = query;
  for (let count = 1; ; count++) {
    yield page;
    limit -= page.lines.length;
    if (page.earlier === undefined || limit <= 0 || page.lines.length === 0) return;
    if (count === maxPages) throw new ClusterError('refused', `lines before its last ${maxPages} MB are left out`);
    // A follower continues from the newest page, so these cursors are dropped.
    page = await readPage(session, host, { ...query, limit, cursor: page.earlier }, new Map());
  }
}

async function readPage(
  session: Session,
  { nodeId, address, isSkipped, namesWeb }: Host,
  query: LogQuery,
  cursors: Map<string, string>,
): Promise<HostPage> {
  if (isSkipped) throw new ClusterError('unavailable', 'the node is offline');
  const { lines, ...page } = await session.serviceLogs({ nodeId, address }, query);
  if (page.cursor !== '') cursors.set(nodeId, page.cursor);
  const named = (one: LogLine): LogLine =>
    namesWeb && !one.job && !one.request ? { process: webProcess, ...one } : one;
  return { ...page, lines: lines.map((one) => ({ ...named(one), nodeId })) };
}

async function findHosts(
  session: Session,
  { service, nodes: named = [] }: LogRequest,
): Promise<{ detail: MaybePartial<ServiceDetail>; hosts: Host[] }> {
  const [detail, nodes] = await locateService(session, checkServiceName(service));
  const unknown = named.find((name) => !nodes.some(({ nodeId }) => nodeId === name));
  if (unknown !== undefined) {
    const wanted = `one of ${listText(nodes.map(({ nodeId }) => nodeId))}`;
    throw new ClusterError('not-found', 'unknown node', { seen: unknown, wanted, next: 'claudecluster status' });
  }
  // A host on which the first release failed runs nothing now, but it has the log.
  const involved = [...detail.nodes, ...detail.releases.flatMap(({ failure }) => failure ?? [])];
  const wanted = new Set(named.length > 0 ? named : involved.map(({ nodeId }) => nodeId));
  const namesWeb = detail.schedules !== undefined || detail.nodes.some(({ processes }) => processes !== undefined);
  const hosts = nodes
    .filter(({ nodeId }) => wanted.has(nodeId))
    .map(({ nodeId, address, status }) => {
      return { nodeId, address, isSkipped: status === 'offline' && named.length === 0, namesWeb };
    });
  return { detail, hosts };
}

function resolveRelease({ name, releases, deployments }: ServiceDetail, given: string): string {
  const known = [...deployments.map(({ target }) => target), ...releases];
  const named = known.find(({ version }) => version === given);
  if (named !== undefined || isBuildHash(given)) return named?.buildHash ?? given;
  const hashes = known
    .map(({ buildHash }) => buildHash)
    .filter((hash) => isHashPrefix(given) && hash.startsWith(given));
  const [only, another] = new Set(hashes);
  if (only !== undefined && another === undefined) return only;
  throw new ClusterError('not-found', `${given} matches ${only ? 'several releases' : 'no release'} of ${name}`, {
    seen: listText(releases.map(releaseText)) || 'it has no releases',
    wanted: 'a version, or at least 8 digits of a release hash',
    next: `claudecluster services show ${name}`,
  });
}

function failureOf(
  { releases, deployment }: ServiceDetail,
  { nodes = [], process, job, sinceMs, limit, requests }: LogRequest,
  release: string | undefined,
): CollectedLogs['failure'] {
  // The recorded lines are the application's, and do not name their process.
  if (requests || process !== undefined || job !== undefined) return null;
  // The recorded lines have no times, so a request for a period gets them only if it names the release.
  const latest =
    deployment?.outcome === 'committed' || sinceMs !== undefined ? undefined : deployment?.target.buildHash;
  const row = releases.find(({ buildHash }) => buildHash === (release ?? latest));
  if (!row?.failure || row.failure.kind === 'internal' || row.failure.kind === 'operator' || limit === 0) return null;
  const { buildHash, version, gitCommit } = row;
  const { nodeId, seen, evidence } = row.failure;
  if (nodes.length > 0 && !nodes.includes(nodeId)) return null;
  return { release: { buildHash, version, gitCommit }, nodeId, seen, lines: withoutRepeats(evidence) };
}

/** The sort is stable, so lines of the same millisecond keep their order. */
function byTime(lines: HostLogLine[]): HostLogLine[] {
  return lines.sort((one, other) => Date.parse(one.at) - Date.parse(other.at) || 0);
}
