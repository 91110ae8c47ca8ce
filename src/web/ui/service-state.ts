/** Answers "is it fine, and what changed?" for one service, in the words that its row and its page share. */

import { formatDuration } from '../../client/duration.ts';
import { html } from '../../client/render/html.ts';
import { userOf } from '../../client/render/report.ts';
import type { Tree } from '../../client/render/tree.ts';
import {
  deploymentIdOf,
  entryText,
  type HistoryEntry,
  isAborted,
  isDeployment,
} from '../../client/services/history.ts';
import { quorumText } from '../../client/services/quorum-text.ts';
import { liveShareOf } from '../../client/services/requests-text.ts';
import { dataActivityText, hasFailed, hostsText } from '../../client/services/words.ts';
import type { UpdateRecord } from '../../cluster/update/record.ts';
import type { ServiceView } from '../../deploy/service-api.ts';
import {
  expectedQuorum,
  hasCode,
  isMeantToRun,
  isServiceDown,
  serviceConditions,
} from '../../deploy/views/conditions.ts';
import { type Condition, type ConditionCode, needsAction } from '../../ports/conditions.ts';
import { defaultErrorLimits, type Figures, type Tally } from '../../ports/traffic.ts';
import { percentOf } from '../../services/errors.ts';
import { agoOf, type Tone } from './elements.ts';
import { activityOf, awaitsOperator } from './rollout.ts';

export interface ServiceState {
  tone: Tone;
  label: string;
  /** What requires action, the worst first. */
  problems: Condition[];
  /** What else describes it, such as "3 hosts". */
  remarks: string[];
}

/** The first one that a service has names its state. */
const labels: [ConditionCode, string][] = [
  ['service.quorum-lost', 'No quorum'],
  ['service.database-down', 'Database down'],
  ['service.redis-down', 'Redis down'],
  ['service.crash-loop', 'Crash loop'],
  ['service.unhealthy', 'Degraded'],
  ['service.missing', 'Degraded'],
];

/** @param record that of its running deployment */
export function stateOf(service: ServiceView, record?: UpdateRecord): ServiceState {
  const { nodes, stopped, maintenance, deployment } = service;
  const running = record?.deployment?.partOf ? undefined : record;
  const dataActivity = dataActivityText(service);
  const healthy = nodes.filter((node) => node.healthy).length;
  const health = `healthy on ${healthy} of ${hostsText(nodes.length)}`;
  const problems = serviceConditions(service).filter(needsAction);
  const has = (wanted: ConditionCode): boolean => problems.some(({ code }) => code === wanted);
  const quorum = expectedQuorum(service);
  const headline = (): [Tone, string] => {
    const [, worst] = labels.find(([code]) => has(code)) ?? [];
    if (worst !== undefined) return ['bad', worst === 'Degraded' && isServiceDown(service) ? 'Down' : worst];
    // A process that has lost its data may still run.
    if (has('service.data-missing') && healthy < nodes.length)
      return ['bad', isServiceDown(service) ? 'Down' : 'Degraded'];
    const isCritical = problems[0]?.severity === 'critical';
    if (dataActivity !== '')
      return [isCritical ? 'bad' : 'busy', dataActivity.replace(/^./, (letter) => letter.toUpperCase())];
    if (running !== undefined && awaitsOperator(running)) return [isCritical ? 'bad' : 'warn', activityOf(running)];
    if (running !== undefined) return [isCritical || running.failure ? 'bad' : 'busy', activityOf(running)];
    if (problems.length > 0) return [isCritical ? 'bad' : 'warn', has('service.errors') ? 'Errors' : 'Needs attention'];
    if (!hasCode(service)) return deployment === null ? ['idle', 'Not deployed'] : ['warn', 'Not running'];
    if (stopped) return ['idle', 'Stopped'];
    if (maintenance) return ['warn', 'Maintenance'];
    return healthy === nodes.length ? ['good', 'Healthy'] : ['busy', service.reboot ? 'Rebooting' : 'Starting'];
  };
  const [tone, label] = headline();
  const share = running && liveShareOf(running);
  const remarks = [
    ...(share === undefined ? [] : [`${running?.target.version} has ${share} % of clients`]),
    ...(maintenance && label !== 'Maintenance' ? ['in maintenance'] : []),
    ...(quorum ? [quorumText(quorum)] : []),
    ...(isMeantToRun(service) && !quorum ? [healthy === nodes.length ? hostsText(healthy) : health] : []),
  ];
  return { tone, label, problems, remarks };
}

/** What changed, as a link to its report. */
export function changeOf(entry: HistoryEntry): Tree {
  const id = deploymentIdOf(entry);
  const isAutomatic = isDeployment(entry) && entry.automatic !== undefined;
  const isBad = hasFailed(entry) && !isAborted(entry);
  const text = `${isBad ? '✗ ' : ''}${entryText(entry)}${isAutomatic ? ' automatically' : ''}`;
  const style = isBad || isAutomatic ? 'bad' : 'quiet';
  return id === undefined
    ? html`<span class="${style}">${text}</span>`
    : html`<a class="${style}" href="/updates/${id}">${text}</a>`;
}

export const whoAndWhen = ({ startedBy, startedAt }: Pick<HistoryEntry, 'startedBy' | 'startedAt'>): Tree =>
  html`${userOf(startedBy) || 'unknown'}, ${agoOf(startedAt)}`;

export const countText = (count: number): string =>
  count.toLocaleString('en-US', { maximumFractionDigits: count < 10 ? 1 : 0 });

/** One or two failures of a quiet service do not stand out. */
export const errorShare = (tally: Tally): Tree =>
  tally.failures > 2 && 100 * tally.failures >= defaultErrorLimits.percent * tally.requests
    ? html`<strong class="bad">${percentOf(tally)}</strong>`
    : percentOf(tally);

export const responseText = ({ responseMs }: Figures, which: 'median' | 'p95'): string => {
  if (responseMs === null) return '–';
  return responseMs[which] < 1_000 ? `${countText(responseMs[which])} ms` : formatDuration(responseMs[which]);
};
