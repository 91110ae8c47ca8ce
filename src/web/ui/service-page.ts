/** The page of one service: its state, what is changing, its last hour, and then its parts (service-tables.ts). */

import { shorten } from '../../base/shorten.ts';
import { formatBytes } from '../../client/duration.ts';
import { html } from '../../client/render/html.ts';
import { userOf } from '../../client/render/report.ts';
import type { Tree } from '../../client/render/tree.ts';
import { type HistoryEntry, historyOf, isAborted, isDeployment, latestEntryOf } from '../../client/services/history.ts';
import { databaseMemoryOf } from '../../client/services/traffic-text.ts';
import { describeParts, hasFailed, runningVersion, versionText } from '../../client/services/words.ts';
import type { UpdateRecord } from '../../cluster/update/record.ts';
import type { ServiceView } from '../../deploy/service-api.ts';
import type { ClusterError } from '../../errors.ts';
import { percentOf } from '../../services/errors.ts';
import { hourCharts, spanMsOf } from './charts.ts';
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
import { loadCharts, topCard } from './top-card.ts';

const sections = [
  'service',
  'deployment',
  'traffic',
  'top',
  'deployments',
  'hosts',
  'logs',
  'jobs',
  'snapshots',
  'certificates',
] as const;

/** The other sections keep what they showed last, unless the service is gone. */
function unreadableParts(name: string, { code, message }: ClusterError): Parts {
  if (code !== 'not-found') {
    const problem = html`<p class="notice bad outdated">Cannot read ${name}: ${message}.</p>`;
    return { service: () => html`<div class="title"><h1>${name}</h1></div>${problem}` };
  }
  const gone = html`<div class="card empty gone"><h1>${name} has been removed</h1><p><a href="/">Back to the services</a></p></div>`;
  return { ...Object.fromEntries(sections.map((id) => [id, () => null])), service: () => gone };
}

/** Whether the deployment says something that the state of the service and its history do not. */
function isNotable(service: ServiceView, record: UpdateRecord): boolean {
  const { id, kind, outcome, deployment } = record;
  const latest = latestEntryOf(service);
  if (latest !== null && !isDeployment(latest)) return latest.lastStep === id && hasFailed(latest) && hasFailed(record);
  if (outcome === null || deployment?.automatic) return true;
  if (outcome === 'committed') return false;
  // These only bring the hosts to the committed release, which may have happened since.
  const onlyStarts = kind === 'straggler' || deployment?.action === 'start' || deployment?.action === 'restart';
  return !onlyStarts || stateOf(service).tone !== 'good';
}

export function serviceParts(name: string, reading: ServiceReading | ClusterError, given: Access | null): Parts {
  if (reading instanceof Error) return unreadableParts(name, reading);
  const { service, record, traffic } = reading;
  const [view] = traffic.value ?? [];
  // Only operators change a service that runs as root.
  const access = given?.isOperator || !service.nodes.some(({ adopted }) => adopted?.asRoot) ? given : null;
  return {
    service: () => headOf(reading),
    deployment: () =>
      record && isNotable(service, record) ? deploymentCard(record, { service, access, traffic: view }) : null,
    traffic: () => trafficCard(reading),
    top: () => topCard(name, reading.top),
    deployments: () => historyCard(service, access),
    hosts: () => hostsCard(service, view),
    logs: () => logsCard(name, given),
    jobs: () => jobsCard(service),
    snapshots: () => snapshotsCard(service),
    certificates: () => certificatesCard(service),
  } satisfies Record<(typeof sections)[number], () => Tree>;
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
    ${maintenance && notice('warn', html`<strong>In maintenance:</strong> clients get 503${maintenance.message && html` with <q>${maintenance.message}</q>`}. Turned on by ${userOf(maintenance.by)}, ${agoOf(maintenance.since)}. To end it, run <code>claudecluster maintenance off ${name}</code>`)}
    ${watchedUntil && notice('busy', html`${onFailure} The watch ends ${agoOf(watchedUntil)}.`)}
    ${notes.map((note) => notice('idle', html`<strong>Note:</strong> ${note}`))}`;
}

function markLabel(entry: HistoryEntry): string {
  if (!isDeployment(entry)) return entry.kind;
  const version = shorten(versionText(entry.target), 20);
  if (entry.action === 'deploy') return version;
  return entry.action === 'rollback' ? `back to ${version}` : entry.action;
}

function markOf(entry: HistoryEntry): PlotSpec['marks'][number] {
  const isBad = hasFailed(entry);
  const end = isAborted(entry) ? ' aborted' : ' failed';
  return { time: Date.parse(entry.startedAt) / 1_000, label: markLabel(entry) + (isBad ? end : ''), hasFailed: isBad };
}

function trafficCard({ service, traffic, top }: ServiceReading): Tree {
  const { urls = [] } = service;
  const [view] = traffic.value ?? [];
  if (view === undefined) return card('Traffic', gapsOf(traffic));
  const { lastMinute, lastHour, memoryBytes } = view;
  const more = databaseMemoryOf(view).map(({ name, bytes }) => `${name}: ${formatBytes(bytes)} more`);
  const note = more.join(', ') || 'on all hosts';
  const memory = ['Memory', memoryBytes === null ? '–' : formatBytes(memoryBytes), note] as const;
  const marks = historyOf(service)
    .filter(({ kind }) => kind !== 'straggler')
    .map(markOf);
  const load = top.value ? loadCharts(top.value, urls.length === 0 ? undefined : spanMsOf([view]), marks) : null;
  if (urls.length === 0)
    return card(
      'Usage',
      html`${facts([memory])}${load}<small>Requests are counted for services with a <code>domain</code>.</small>${gapsOf(traffic)}`,
    );
  const figures = facts([
    ['Requests', `${countText(lastMinute.perMinute)}/min`, `${countText(lastHour.requests)} in the hour`],
    ['Errors', errorShare(lastMinute), `${percentOf(lastHour)} in the hour`],
    ['Response time', responseText(lastMinute, 'median'), `p95: ${responseText(lastMinute, 'p95')}`],
    memory,
  ]);
  return card(
    'Traffic',
    [figures, hourCharts(view, marks), load, gapsOf(traffic)],
    aside('Figures of the last minute, charts of the last hour'),
  );
}
