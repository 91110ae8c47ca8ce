/** The first screen: one row for each service, those in trouble first. */

import { html } from '../../client/render/html.ts';
import type { Tree } from '../../client/render/tree.ts';
import { latestEntryOf } from '../../client/services/history.ts';
import { uncountedText } from '../../client/services/traffic-text.ts';
import { hasFailed, listText, runningVersion } from '../../client/services/words.ts';
import type { UpdateRecord } from '../../cluster/update/record.ts';
import type { ServiceView } from '../../deploy/service-api.ts';
import type { ClusterError } from '../../errors.ts';
import type { TrafficView } from '../../ports/traffic.ts';
import { spanMsOf, sparkline } from './charts.ts';
import { clusterLine } from './cluster-page.ts';
import { aside, badge, notice, type Parts, type Tone, urlOf } from './elements.ts';
import type { PageSnapshot } from './live-feed.ts';
import { progressOf } from './rollout.ts';
import type { ServiceList, Traffic } from './service-feed.ts';
import { changeOf, countText, errorShare, type ServiceState, stateOf, whoAndWhen } from './service-state.ts';

interface Row {
  service: ServiceView;
  state: ServiceState;
  traffic: TrafficView | undefined;
  running: UpdateRecord | undefined;
}

const urgency: Record<Tone, number> = { bad: 0, warn: 1, busy: 2, good: 3, idle: 4 };

/** A service whose last deployment failed comes before the other healthy ones. */
const rankOf = ({ state, service }: Row): number => urgency[state.tone] - (hasFailed(latestEntryOf(service)) ? 0.5 : 0);

export const overviewParts = ({ status, record, services: { list } }: PageSnapshot): Parts => ({
  cluster: () => clusterLine(status, record),
  ...(list && { services: () => servicesOf(list) }),
});

function servicesOf(list: ServiceList | ClusterError): Tree {
  if (list instanceof Error) {
    const { message, detail } = list;
    const problem = `Cannot list services: ${message}.${detail.next ? ` Next: ${detail.next}` : ''}`;
    return html`<h1>Services</h1>${notice('bad', problem)}`;
  }
  const { all, running, traffic } = list;
  if (all.length === 0) return emptyState;
  const rows = all
    .map((service): Row => {
      const own = {
        traffic: traffic.value?.find((one) => one.service === service.name),
        running: running.find((one) => one.service === service.name),
      };
      return { service, ...own, state: stateOf(service, own.running) };
    })
    .sort((one, other) => rankOf(one) - rankOf(other));
  const spanMs = spanMsOf(traffic.value ?? []);
  const heads = ['Service', 'State', 'Version', 'Requests', 'Last change'];
  return html`<div class="title"><h1>Services</h1><p>${summaryOf(rows)}</p></div>
    <div class="card flush"><table class="services">
      <thead><tr>${heads.map((head) => html`<th scope="col">${head}</th>`)}</tr></thead>
      <tbody>${rows.map((row) => rowOf(row, spanMs))}</tbody>
    </table></div>${gapsOf(traffic)}`;
}

const emptyState = html`<div class="card empty"><h1>No services yet</h1>
  <p>Run this in the directory of your application. It appears here as soon as its deployment starts.</p>
  <p><code>claudecluster deploy</code></p></div>`;

/** "All 5 services are healthy.", or "1 needs attention · 2 changing · 47 healthy". */
function summaryOf(rows: Row[]): string {
  if (rows.every(({ state }) => state.tone === 'good'))
    return rows.length === 1 ? 'Your service is healthy.' : `All ${rows.length} services are healthy.`;
  const count = (test: (row: Row) => boolean): number => rows.filter(test).length;
  const isTroubled = ({ state }: Row): boolean =>
    state.tone === 'bad' || (state.tone === 'warn' && state.label !== 'Maintenance');
  const troubled = count(isTroubled);
  const groups: [number, string][] = [
    [troubled, troubled === 1 ? 'needs attention' : 'need attention'],
    [count(({ state }) => state.label === 'Maintenance'), 'in maintenance'],
    [count(({ state }) => state.tone === 'busy'), 'changing'],
    [count(({ state }) => state.tone === 'good'), 'healthy'],
    [count(({ state }) => state.tone === 'idle'), 'not running'],
  ];
  return groups.flatMap(([number, text]) => (number === 0 ? [] : `${number} ${text}`)).join(' · ');
}

function rowOf({ service, state, traffic, running }: Row, spanMs: number): Tree {
  const { name, urls = [], nodes } = service;
  const latest = latestEntryOf(service);
  const [url, ...moreUrls] = urls.length > 0 ? urls : nodes.flatMap((node) => node.url ?? []);
  const [problem, ...moreProblems] = state.problems.map(({ summary }) => summary);
  const more = ({ length }: string[]): string => (length === 0 ? '' : ` +${length} more`);
  const requests =
    traffic && urls.length > 0
      ? html`<div class="traffic">${sparkline(traffic, spanMs)}<div>${countText(traffic.lastMinute.perMinute)}/min${aside(html`${errorShare(traffic.lastMinute)} errors`)}</div></div>`
      : null;
  return html`<tr key="${name}" class="is-${state.tone}">
    <th scope="row"><a href="/services/${name}">${name}</a>${aside(url && [urlOf(url), more(moreUrls)])}</th>
    <td>${badge(state.tone, state.label)}${aside(problem ? `${problem}${more(moreProblems)}` : state.remarks.join(', '))}</td>
    <td class="version">${runningVersion(service)}</td>
    <td>${requests}</td>
    <td>${latest && [changeOf(latest), aside(whoAndWhen(latest))]}${running && running.id === latest?.id && progressOf(running)}</td>
  </tr>`;
}

/** Says what the figures lack. */
export function gapsOf({ value: views = [], problem }: Traffic): Tree {
  const silent = listText([...new Set(views.flatMap((view) => view.silent))]);
  const uncounted = uncountedText({ uncounted: views.flatMap((view) => view.uncounted ?? []) });
  const lacking = silent && `The figures lack ${silent}, which did not respond.`;
  return aside(problem || lacking || (uncounted && `${uncounted}.`));
}
