/** The text of `top`, for people and agents. The page takes its cells from here too. */
import { shorten } from '../../base/shorten.ts';
import type { HostLoad, Load, ProcessLoad, RequestLoad, TopDetails, TopView } from '../../ports/top.ts';
import { formatBytes, formatDuration } from '../duration.ts';
import { minuteOf } from '../render/report.ts';
import { type Line, line, span, table } from '../render/text.ts';

/** The cells of each column by its heading. */
export type TextColumns<Row> = Record<string, (row: Row) => string>;

const rowsShown = { least: 3, most: 10 };
/** Waits and neighbours below this share are usual. */
const notablePercent = 10;

const count = (value: number): string => value.toLocaleString('en-US');
const share = (percent: number): string => `${Math.round(percent)} %`;
const time = (ms: number): string => (ms < 10 ? `${Number(ms.toFixed(1))}ms` : formatDuration(ms));
const clockOf = (at: string): string => at.slice(11, 16);

const loadColumns: TextColumns<Load> = {
  CPU: ({ cpuPercent }) => share(cpuPercent),
  Cores: ({ cores }) => cores.toFixed(2),
  Peak: ({ peak }) => (peak.cpuPercent < 1 ? '-' : `${share(peak.cpuPercent)} at ${clockOf(peak.at)}`),
  Memory: ({ memoryBytes }) => (memoryBytes === 0 ? '-' : formatBytes(memoryBytes)),
};

const requestColumns: TextColumns<RequestLoad> = {
  Requests: ({ requests }) => count(requests),
  P95: ({ requests, p95Ms }) => (requests === 0 ? '-' : time(p95Ms)),
};

export const processColumns = ({ hosts }: TopView, isOther = false): TextColumns<ProcessLoad> => ({
  [isOther ? 'Others' : 'Process']: ({ service, process }) => (isOther && service ? `${service} ${process}` : process),
  ...(hosts.length > 1 && { Host: ({ nodeId }: ProcessLoad) => nodeId }),
  ...loadColumns,
});

export const pageColumns: TextColumns<TopDetails['pages'][number]> = {
  Page: ({ page }) => page,
  ...requestColumns,
  Time: ({ timePercent }) => share(timePercent),
};

/** The text comes last, so that a long one can run on. */
export const queryColumns: TextColumns<TopDetails['queries'][number]> = {
  Calls: ({ calls }) => (calls === 0 ? '-' : count(calls)),
  Mean: ({ calls, meanMs }) => (calls === 0 ? '-' : time(meanMs)),
  Time: ({ timePercent }) => share(timePercent),
  Query: ({ query }) => query,
};

export const runningColumns: TextColumns<TopDetails['running'][number]> = {
  PID: ({ pid }) => String(pid),
  For: ({ forMs }) => formatDuration(forMs),
  'Running now': ({ query }) => query,
};

export const waitingColumns: TextColumns<TopDetails['locks'][number]['waiting'][number]> = {
  Sessions: ({ sessions }) => count(sessions),
  Longest: ({ longestMs }) => formatDuration(longestMs),
  'Waiting now': ({ query }) => query,
};

export function hostText(host: HostLoad): string {
  const { cpuPercent, coresTotal, memoryPercent, diskPercent, waitedPercent } = host;
  const cores = `${coresTotal} ${coresTotal === 1 ? 'core' : 'cores'}`;
  const disk = diskPercent === undefined ? '' : `, disk ${share(diskPercent)}`;
  const waits = Object.entries(waitedPercent ?? {})
    .filter(([, percent]) => percent >= notablePercent)
    .map(([resource, percent]) => `for ${resource} ${share(percent)}`);
  const waited = waits.length === 0 ? '' : `; processes waited ${waits.join(' and ')} of the time`;
  return `cpu ${share(cpuPercent)} of ${cores}, memory ${share(memoryPercent)}${disk}${waited}`;
}

/** Says who holds a lock, and how to end that session. */
export function describeLock(
  { blocker, nodeId }: TopDetails['locks'][number],
  service: string,
  { hosts }: TopView,
): { text: string; query: string; next: string } {
  const { pid, state, forMs, query } = blocker;
  const [where, node] = hosts.length > 1 ? [` on ${nodeId}`, ` --node ${nodeId}`] : ['', ''];
  const psql = (sql: string): string => `claudecluster run ${service}${node} --outside -- psql -c '${sql}'`;
  if (pid === 0) return { text: `A ${state}${where} holds a lock`, query, next: psql('TABLE pg_prepared_xacts') };
  const text = `Session ${pid}${where} holds a lock (${state}, for ${formatDuration(forMs)})`;
  return { text, query, next: psql(`SELECT pg_terminate_backend(${pid})`) };
}

/** For a view without `details`, which would name the holders. */
export const lockWaitTexts = ({ services }: TopView): string[] =>
  services.flatMap(({ service, lockWaits }) => {
    if (lockWaits === undefined) return [];
    const [sessions, wait] = lockWaits === 1 ? ['session', 'waits'] : ['sessions', 'wait'];
    return `${count(lockWaits)} ${sessions} of ${service} ${wait} for a lock now`;
  });

/** What a reader must know about the figures. */
export const topRemarks = ({ details, silent }: TopView): string[] => [
  ...(details?.queriesFrom
    ? [`The database was quiet, so its queries count from ${minuteOf(details.queriesFrom)}.`]
    : []),
  ...(details?.connections ?? []).map(
    ({ nodeId, used, max }) => `The database on ${nodeId} has ${used} of ${max} connections in use.`,
  ),
  ...(details?.problems ?? []).map(({ nodeId, why }) => `No recent queries from ${nodeId}: ${why}.`),
  ...silent.map(({ nodeId, why }) => `No figures from ${nodeId}: ${why}.`),
];

/** Leaves out the pages or queries that take less than 1 % of the time. The JSON has them. */
export const notableRows = <Row extends { timePercent: number }>(rows: Row[]): Row[] =>
  rows.filter(({ timePercent }, at) => at < rowsShown.least || timePercent >= 1).slice(0, rowsShown.most);

/** The others that matter. Without a service, all of them do. */
export const notableOthers = ({ others }: TopView, service: string | undefined): ProcessLoad[] =>
  others.filter(({ peak }) => service === undefined || peak.cpuPercent >= notablePercent);

function tableOf<Row>(rows: readonly Row[], columns: TextColumns<Row>): Line[] {
  if (rows.length === 0) return [];
  const heads = Object.keys(columns).map((head) => head.toUpperCase());
  const cells = rows.map((row) => Object.values(columns).map((cellOf) => line(cellOf(row))));
  return [[], ...table(heads, cells)];
}

function lockLines(lock: TopDetails['locks'][number], service: string, view: TopView): Line[] {
  const { text, query, next } = describeLock(lock, service, view);
  return [
    [],
    [span(`! ${text}`, 'warn'), span(query && `. Its last query: ${query}`)],
    ...tableOf(lock.waiting, waitingColumns)
      .slice(1)
      .map((row) => [span('  '), ...row]),
    line(`  to end it: ${next}`, 'dim'),
  ];
}

function detailLines(view: TopView, service: string | undefined): Line[] {
  const { details, services } = view;
  const waits = lockWaitTexts(view).map((text) => line(`! ${text}`, 'warn'));
  if (service === undefined) {
    // A service that waits uses no processor, so it is rarely the first.
    const suspect = services.find(({ lockWaits }) => lockWaits !== undefined) ?? services[0];
    return [[], ...waits, line(`For pages, queries and locks: claudecluster top ${suspect?.service ?? 'NAME'}`, 'dim')];
  }
  if (details === undefined) return [[], ...waits, line('Pages and queries need the right to read logs.', 'dim')];
  const pages = notableRows(details.pages).map((one) => ({ ...one, page: shorten(one.page, 70) }));
  return [
    ...tableOf(pages, pageColumns),
    ...tableOf(notableRows(details.queries), queryColumns),
    ...tableOf(details.running, runningColumns),
    ...details.locks.flatMap((lock) => lockLines(lock, service, view)),
  ];
}

export function topLines(view: TopView, service: string | undefined): Line[] {
  const { from, to, hosts } = view;
  const end = from.slice(0, 10) === to.slice(0, 10) ? `${clockOf(to)}Z` : minuteOf(to);
  const nameWidth = Math.max(0, ...hosts.map(({ nodeId }) => nodeId.length));
  const remarks = topRemarks(view).map((text) => line(text, 'warn'));
  const serviceColumns = { Service: (one: { service: string }) => one.service, ...loadColumns, ...requestColumns };
  return [
    line(`${minuteOf(from)} to ${end}`, 'dim'),
    ...hosts.map((host) => [span(host.nodeId.padEnd(nameWidth + 2), 'bold'), span(hostText(host))]),
    ...(service === undefined ? tableOf(view.services, serviceColumns) : tableOf(view.processes, processColumns(view))),
    ...tableOf(notableOthers(view, service), processColumns(view, true)),
    ...(hosts.length === 0 ? [] : detailLines(view, service)),
    ...(remarks.length === 0 ? [] : [[], ...remarks]),
  ];
}
