/** The page of one service: its state, what is changing, its last hour, and then its parts (service-tables.ts). */
import { formatBytes } from '../../client/duration.ts';
import { html } from '../../client/render/html.ts';
import { userOf } from '../../client/render/report.ts';
import type { Tree } from '../../client/render/tree.ts';
import { databaseMemoryOf } from '../../client/services/traffic-text.ts';
import { describeParts, hasFailed, runningVersion, versionText } from '../../client/services/words.ts';
import type { DeploymentSummary } from '../../deploy/service-api.ts';
import { percentOf } from '../../services/errors.ts';
import { hourCharts } from './charts.ts';
import { deploymentCard } from './deployment-card.ts';
import {
  type Access,
  agoOf,
  aside,
  badge,
  card,
  conditionNotice,
  facts,
  notice,
  type Parts,
  urlOf,
} from './elements.ts';
import { logsCard } from './logs.ts';
import { gapsOf } from './overview.ts';
import type { PlotSpec } from './plot-spec.ts';
import type { ServiceReading } from './service-feed.ts';
import { countText, errorShare, responseText, stateOf } from './service-state.ts';
import { certificatesCard, historyCard, hostsCard, jobsCard, snapshotsCard } from './service-tables.ts';

export function serviceParts(name: string, reading: ServiceReading | Error, given: Access | null): Parts {
  // The other sections keep what they showed last.
  if (reading instanceof Error)
    return { service: () => html`<h1>${name}</h1>${notice('bad', `Cannot read ${name}: ${reading.message}.`)}` };
  const { service, record, traffic } = reading;
  const [view] = traffic.views;
  // Only operators change a service that runs as root.
  const access = given?.isOperator || !service.nodes.some(({ adopted }) => adopted?.asRoot) ? given : null;
  const isNotable = record !== null && (record.outcome !== 'committed' || record.deployment?.automatic !== undefined);
  return {
    service: () => headOf(reading),
    deployment: () => (isNotable ? deploymentCard(record, access?.token ?? null, view) : null),
    traffic: () => trafficCard(reading),
    deployments: () => historyCard(service, access),
    hosts: () => hostsCard(service, view),
    logs: () => logsCard(name, given),
    jobs: () => jobsCard(service),
    snapshots: () => snapshotsCard(service),
    certificates: () => certificatesCard(service),
  };
}

function headOf({ service, record }: ServiceReading): Tree {
  const { name, urls = [], maintenance, watchedUntil, notes = [] } = service;
  const { tone, label, problems, remarks } = stateOf(service, record?.endedAt === '' ? record : undefined);
  const floor = service.minimumVersion && `minimum version ${service.minimumVersion}`;
  const onFailure = service.watchOnlyNotifies
    ? 'If this release fails, the leader sends a notification and does not roll back.'
    : 'This release rolls back automatically if it fails.';
  const about = [runningVersion(service), floor, ...remarks, ...urls.map(urlOf), ...describeParts(service)].filter(
    Boolean,
  );
  return html`<div class="title"><h1>${name}</h1>${badge(tone, label)}<p class="about">${about.map((one) => html`<span>${one}</span>`)}</p></div>
    ${problems.map(conditionNotice)}
    ${maintenance && notice('warn', html`<strong>In maintenance:</strong> clients get 503${maintenance.message && ` with "${maintenance.message}"`}. Turned on by ${userOf(maintenance.by)}, ${agoOf(maintenance.since)}. To end it, run <code>claudecluster maintenance off ${name}</code>`)}
    ${watchedUntil && notice('busy', html`${onFailure} The watch ends ${agoOf(watchedUntil)}.`)}
    ${notes.map((note) => notice('idle', html`<strong>Note:</strong> ${note}`))}`;
}

function markOf(deployment: DeploymentSummary): PlotSpec['marks'][number] {
  const { action, target, startedAt } = deployment;
  const isBad = hasFailed(deployment);
  const version = versionText(target).slice(0, 20);
  const what = action === 'deploy' ? version : action === 'rollback' ? `back to ${version}` : action;
  return { time: Date.parse(startedAt) / 1_000, label: isBad ? `${what} failed` : what, hasFailed: isBad };
}

function trafficCard({ service: { urls = [], deployments }, traffic }: ServiceReading): Tree {
  const [view] = traffic.views;
  if (view === undefined) return card('Traffic', gapsOf(traffic));
  const { lastMinute, lastHour, memoryBytes } = view;
  const more = databaseMemoryOf(view).map(({ name, bytes }) => `${name}: ${formatBytes(bytes)} more`);
  const note = more.join(', ') || 'on all hosts';
  const memory = ['Memory', memoryBytes === null ? '–' : formatBytes(memoryBytes), note] as const;
  if (urls.length === 0)
    return card(
      'Usage',
      html`${facts([memory])}<small>Requests are counted for services with a <code>domain</code>.</small>${gapsOf(traffic)}`,
    );
  const figures = facts([
    ['Requests', `${countText(lastMinute.perMinute)}/min`, `${countText(lastHour.requests)} in the hour`],
    ['Errors', errorShare(lastMinute), `${percentOf(lastHour)} in the hour`],
    ['Response time', responseText(lastMinute, 'median'), `p95: ${responseText(lastMinute, 'p95')}`],
    memory,
  ]);
  const charts = hourCharts(view, deployments.filter(({ kind }) => kind === 'update').map(markOf));
  return card(
    'Traffic',
    [figures, charts, gapsOf(traffic)],
    aside('Figures of the last minute, charts of the last hour'),
  );
}
