/** Renders the requests and the memory of a service. */
import type { Figures, TrafficView } from '../../ports/traffic.ts';
import { percentOf } from '../../services/errors.ts';
import { formatBytes, formatDuration } from '../duration.ts';
import { type Line, line, releaseText, type Style, span, table } from '../render/text.ts';
import { listText } from './words.ts';

/** A view with the figures, if the cluster has them. */
export type WithTraffic<T> = T & { traffic?: TrafficView };

/** A service without a domain is not behind the proxy, so nothing counts its requests. */
const isCounted = ({ series }: TrafficView): boolean => series.points.some((point) => point !== null);
const errorStyle = ({ errorPercent }: Figures): Style => (errorPercent >= 5 ? 'bad' : 'plain');
const timeText = (ms: number): string => (ms < 1 ? '<1ms' : formatDuration(ms));
const missingText = ({ silent }: TrafficView): string => `no figures from ${listText(silent)}`;

/** "n1 did not count requests for 2m of the last hour", or '' if every host has counted throughout. */
export function uncountedText({ uncounted = [] }: Pick<TrafficView, 'uncounted'>): string {
  if (uncounted.length === 0) return '';
  const hosts = [...new Set(uncounted.map(({ nodeId }) => nodeId))];
  const longest = formatDuration(Math.max(...uncounted.map(({ forMs }) => forMs)));
  return `${listText(hosts)} did not count requests for ${hosts.length === 1 ? '' : 'up to '}${longest} of the last hour`;
}

/** The databases that run, by the names that views give them. */
export const databaseMemoryOf = (
  view: Pick<TrafficView, 'databaseMemoryBytes' | 'redisMemoryBytes'>,
): { name: string; bytes: number }[] =>
  Object.entries({ database: view.databaseMemoryBytes, Redis: view.redisMemoryBytes }).flatMap(([name, bytes]) =>
    bytes ? { name, bytes } : [],
  );

/** The last minute in one line, or nothing if there is nothing to show. */
export function trafficLine(view: TrafficView): Line[] {
  const { lastMinute, memoryBytes, silent } = view;
  const { requests, responseMs } = lastMinute;
  const parts = [
    isCounted(view) && span(`${requests} ${requests === 1 ? 'request' : 'requests'}/min`),
    requests > 0 && span(`${percentOf(lastMinute)} errors`, errorStyle(lastMinute)),
    responseMs !== null && span(`median ${timeText(responseMs.median)}, p95 ${timeText(responseMs.p95)}`),
    memoryBytes !== null && span(`${formatBytes(memoryBytes)} memory`),
    ...databaseMemoryOf(view).map(({ name, bytes }) => span(`${formatBytes(bytes)} ${name} memory`)),
  ].filter((part) => part !== false);
  if (parts.length === 0) return [];
  const missing = silent.length === 0 ? [] : [span(` (${missingText(view)})`, 'warn')];
  return [[...parts.flatMap((part, at) => [span(at === 0 ? '  ' : ', '), part]), ...missing]];
}

/** The last minute by host, and the last hour by release. */
export function trafficTable(view: TrafficView): Line[] {
  const { lastMinute, lastHour, memoryBytes, hosts = [], releases, silent } = view;
  if (!isCounted(view) && memoryBytes === null && databaseMemoryOf(view).length === 0) return [];
  const columns = isCounted(view) ? ['REQUESTS', 'ERRORS', 'MEDIAN', 'P95'] : [];
  const row = (name: string, figures: Figures, bytes: number | null = null): Line[] => {
    const { requests, responseMs } = figures;
    const ofRequests = [
      line(String(requests)),
      requests === 0 ? line('-') : line(percentOf(figures), errorStyle(figures)),
      ...(['median', 'p95'] as const).map((key) => line(responseMs === null ? '-' : timeText(responseMs[key]))),
    ];
    return [line(name), ...(isCounted(view) ? ofRequests : []), line(bytes === null ? '' : formatBytes(bytes))];
  };
  const ofHosts = hosts.length + silent.length > 1 ? hosts : [];
  const rows = [
    row(isCounted(view) ? 'last minute' : 'now', lastMinute, memoryBytes),
    ...ofHosts.map((host) => row(`  ${host.nodeId}`, host.lastMinute, host.memoryBytes)),
    ...(isCounted(view) ? [row('last hour', lastHour)] : []),
    ...releases.map((release) => row(`  ${releaseText(release)}`, release.lastHour)),
    ...databaseMemoryOf(view).map(({ name, bytes }) => [
      line(name),
      ...columns.map(() => line('')),
      line(formatBytes(bytes)),
    ]),
  ];
  return [
    ...table(['FIGURES', ...columns, 'MEMORY'], rows, '  '),
    ...(silent.length === 0 ? [] : [line(`  ${missingText(view)}`, 'warn')]),
    ...(view.uncounted ? [line(`  ${uncountedText(view)}`, 'dim')] : []),
  ];
}
