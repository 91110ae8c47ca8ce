/** Answers "is it fine, and what changed?" for one service, in the words that its row and its page share. */
import { formatDuration } from '../../client/duration.ts';
import { html } from '../../client/render/html.ts';
import { userOf } from '../../client/render/report.ts';
import type { Tree } from '../../client/render/tree.ts';
import { expectedQuorum, quorumText } from '../../client/services/quorum-text.ts';
import { liveShareOf } from '../../client/services/requests-text.ts';
import { allProblemsOf, isWell } from '../../client/services/service-text.ts';
import {
  crashLoopText,
  hostsText,
  listText,
  mixedReleasesText,
  realRelease,
  versionText,
} from '../../client/services/words.ts';
import type { UpdateRecord } from '../../cluster/update/record.ts';
import type { DeploymentSummary, ServiceView } from '../../deploy/service-api.ts';
import { defaultErrorLimits, type Figures, type Tally, type TrafficView } from '../../ports/traffic.ts';
import { percentOf } from '../../services/errors.ts';
import { agoOf, type Tone } from './elements.ts';
import { activityOf, awaitsOperator, outcomeText } from './rollout.ts';

export interface ServiceState {
  tone: Tone;
  label: string;
  /** What requires action, the worst first. */
  problems: string[];
  /** What else describes it, such as "3 hosts". */
  remarks: string[];
}

/** One or two failures of a quiet service are no reason for alarm. */
const minFailures = 3;

const failsOften = ({ requests, failures }: Tally): boolean =>
  failures >= minFailures && 100 * failures >= defaultErrorLimits.percent * requests;

/** @param running the record of its running deployment */
export function stateOf(service: ServiceView, traffic?: TrafficView, running?: UpdateRecord): ServiceState {
  const { nodes, stopped, maintenance, deployment } = service;
  // An adopted service runs before its first deployment.
  const hasCode = realRelease(service.release) !== null || nodes.some(({ adopted }) => adopted);
  const healthy = nodes.filter((node) => node.healthy).length;
  const health = `healthy on ${healthy} of ${hostsText(nodes.length)}`;
  const changing = new Set(
    running?.tasks.filter(({ phase }) => phase === 'draining' || phase === 'activating').map(({ nodeId }) => nodeId),
  );
  const ailing = nodes.filter(
    (node) => !isWell(node) && !node.onTrial && node.state !== 'starting' && !changing.has(node.nodeId),
  );
  const isMeantToRun = hasCode && !stopped && !['stop', 'start', 'remove'].includes(running?.deployment?.action ?? '');
  const isDegraded = isMeantToRun && (nodes.length === 0 || ailing.length > 0);
  const failing = traffic !== undefined && failsOften(traffic.lastMinute) ? traffic.lastMinute : null;
  const bypassed = listText(nodes.filter(({ adopted }) => adopted?.bypassed).map(({ nodeId }) => nodeId));
  const problems = [
    isDegraded && (crashLoopText(service) || health),
    failing && `${percentOf(failing)} of requests failed in the last minute`,
    ...allProblemsOf(service),
    bypassed && `changed outside claudecluster on ${bypassed}`,
  ].flatMap((text) => text || []);

  const quorum = expectedQuorum(service);
  const headline = (): [Tone, string] => {
    if (quorum?.hasQuorum === false) return ['bad', 'No quorum'];
    if (isDegraded) return ['bad', crashLoopText(service) ? 'Crash loop' : healthy === 0 ? 'Down' : 'Degraded'];
    if (running !== undefined && awaitsOperator(running)) return [failing ? 'bad' : 'warn', activityOf(running)];
    if (running !== undefined) return [failing || running.failure ? 'bad' : 'busy', activityOf(running)];
    if (failing) return ['bad', 'Errors'];
    if (problems.length > 0) return ['warn', 'Needs attention'];
    if (!hasCode) return deployment === null ? ['idle', 'Not deployed'] : ['warn', 'Not running'];
    if (stopped) return ['idle', 'Stopped'];
    if (maintenance) return ['warn', 'Maintenance'];
    return nodes.every(isWell) ? ['good', 'Healthy'] : ['busy', 'Starting'];
  };
  const [tone, label] = headline();
  const share = running && liveShareOf(running);
  const remarks = [
    ...(share === undefined ? [] : [`${running?.target.version} has ${share} % of clients`]),
    ...(maintenance && label !== 'Maintenance' ? ['in maintenance'] : []),
    ...(quorum ? [quorumText(quorum)] : []),
    ...(isMeantToRun && !isDegraded && !quorum ? [healthy === nodes.length ? hostsText(healthy) : health] : []),
  ];
  return { tone, label, problems, remarks };
}

/** The health of the hosts says nothing about a committed release that they do not run, so this names theirs. */
export function runningVersion(service: ServiceView): string {
  const release = realRelease(service.release);
  if (release === null) return service.nodes.some(({ adopted }) => adopted) ? 'adopted' : '';
  return mixedReleasesText(service) || versionText(release);
}

const changeWords = (version: string): Record<DeploymentSummary['action'], [done: string, attempt: string]> => ({
  deploy: [`Deployed ${version}`, `Deployment of ${version}`],
  rollback: [`Rolled back to ${version}`, `Rollback to ${version}`],
  restart: ['Restarted', 'Restart'],
  stop: ['Stopped', 'Stop'],
  start: ['Started', 'Start'],
  remove: ['Removed', 'Removal'],
  secrets: ['Changed secrets', 'Change of secrets'],
});

/** "Deployed 1.9.0", "Deployment of 1.9.0", "Restart" */
export function changeText({ action, target, outcome, kind }: DeploymentSummary): string {
  const version = versionText(target);
  if (kind === 'straggler') return `Catch-up to ${version}`;
  const [done, attempt] = changeWords(version)[action] ?? [action, action];
  return outcome === 'committed' ? done : attempt;
}

export const hasFailed = (deployment: Pick<DeploymentSummary, 'outcome'> | null): boolean =>
  (deployment?.outcome ?? 'committed') !== 'committed';

/** What changed, as a link to its report. */
export function changeOf(deployment: DeploymentSummary): Tree {
  const { id, outcome, automatic } = deployment;
  const isBad = hasFailed(deployment);
  const text =
    isBad && outcome !== null ? `✗ ${changeText(deployment)} ${outcomeText(outcome)}` : changeText(deployment);
  return html`<a class="${isBad || automatic ? 'bad' : 'quiet'}" href="/updates/${id}">${text}${automatic && ' automatically'}</a>`;
}

export const whoAndWhen = ({ startedBy, startedAt }: Pick<DeploymentSummary, 'startedBy' | 'startedAt'>): Tree =>
  html`${userOf(startedBy) || 'unknown'}, ${agoOf(startedAt)}`;

export const countText = (count: number): string =>
  count.toLocaleString('en-US', { maximumFractionDigits: count < 10 ? 1 : 0 });

export const errorShare = (tally: Tally): Tree =>
  failsOften(tally) ? html`<strong class="bad">${percentOf(tally)}</strong>` : percentOf(tally);

export const responseText = ({ responseMs }: Figures, which: 'median' | 'p95'): string => {
  if (responseMs === null) return '–';
  return responseMs[which] < 1_000 ? `${countText(responseMs[which])} ms` : formatDuration(responseMs[which]);
};
