/** What `top` shows, on the page of a service: charts of its processor time and memory, and what is slow. */
import { formatBytes } from '../../client/duration.ts';
import { html } from '../../client/render/html.ts';
import type { Tree } from '../../client/render/tree.ts';
import {
  describeLock,
  hostText,
  lockWaitTexts,
  notableOthers,
  notableRows,
  pageColumns,
  processColumns,
  queryColumns,
  runningColumns,
  topRemarks,
  waitingColumns,
} from '../../client/services/top-text.ts';
import type { TopDetails, TopView } from '../../ports/top.ts';
import { plot } from './charts.ts';
import { aside, card, notice, tableOf } from './elements.ts';
import type { PlotSpec } from './plot-spec.ts';
import type { Figures } from './service-feed.ts';

const minuteMs = 60_000;
const hostsShown = 10;

/** @param spanMs the period of the other charts. Default: the hour */
export function loadCharts({ series = [], to }: TopView, spanMs: number | undefined, marks: PlotSpec['marks']): Tree {
  const points = spanMs === undefined ? series : series.slice(-Math.ceil(spanMs / minuteMs));
  const known = points.filter((point) => point !== null);
  if (known.length === 0) return null;
  const times = points.map((_, at) => (Date.parse(to) - (points.length - 1 - at) * minuteMs) / 1_000);
  const unlabelled = marks.filter(({ time }) => time >= (times[0] ?? 0)).map((mark) => ({ ...mark, label: '' }));
  const chart = (summary: string, label: string, values: (number | null)[]): Tree =>
    plot(summary, { height: 110, times, series: [{ label, values, colour: '--accent' }], marks: unlabelled });
  const mostCores = Math.max(...known.map(({ cores }) => cores));
  const mostBytes = Math.max(...known.map(({ memoryBytes }) => memoryBytes));
  return [
    chart(
      `Processor time of the last hour: at most ${mostCores.toFixed(2)} cores`,
      'Processor (cores)',
      points.map((point) => point?.cores ?? null),
    ),
    chart(
      `Memory of the last hour: at most ${formatBytes(mostBytes)}`,
      'Memory (MB)',
      points.map((point) => point && Math.round(point.memoryBytes / 1e6)),
    ),
  ];
}

/** Without its own element, a text in backticks would become a command. */
const literal = (text: string): Tree => html`<code class="wraps">${text}</code>`;

function lockOf(lock: TopDetails['locks'][number], service: string, view: TopView): Tree {
  const { text, query, next } = describeLock(lock, service, view);
  const last = query && html` Its last query: ${literal(query)}.`;
  const { 'Waiting now': _, ...figures } = waitingColumns;
  return [
    notice('warn', html`<strong>${text}.</strong>${last} To end it, run ${literal(next)}`),
    tableOf(lock.waiting, { 'Waiting now': (row) => literal(row.query), ...figures }),
  ];
}

function detailsOf(service: string, view: TopView): Tree {
  const { details } = view;
  if (details === undefined) {
    return [
      lockWaitTexts(view).map((text) => notice('warn', `${text}.`)),
      html`<p>Pages and queries need the right to read logs. Run <code>claudecluster top ${service}</code> or <code>claudecluster ui</code> on a machine with such a certificate.</p>`,
    ];
  }
  const { Query: _query, ...queryFigures } = queryColumns;
  const { 'Running now': _running, ...runningFigures } = runningColumns;
  return [
    details.locks.map((lock) => lockOf(lock, service, view)),
    tableOf(notableRows(details.pages), { ...pageColumns, Page: ({ page }) => literal(page) }),
    tableOf(notableRows(details.queries), { Query: ({ query }) => literal(query), ...queryFigures }),
    tableOf(details.running, { 'Running now': ({ query }) => literal(query), ...runningFigures }),
  ];
}

export function topCard(service: string, { value: view, problem }: Figures<TopView>): Tree {
  if (view === undefined) return card('What takes the time', aside(problem));
  const body = [
    view.hosts.slice(0, hostsShown).map((host) => html`<p><strong>${host.nodeId}</strong> ${hostText(host)}</p>`),
    tableOf(view.processes.slice(0, 2 * hostsShown), processColumns(view)),
    tableOf(notableOthers(view, service), processColumns(view, true)),
    view.hosts.length === 0 ? null : detailsOf(service, view),
    topRemarks(view).map(aside),
  ];
  return card('What takes the time', body, aside('The last five minutes, in UTC'));
}
