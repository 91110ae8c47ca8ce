/** The tables on the page of a service. A new column is one more entry, and shows only where it has content. */

import { formatBytes } from '../../client/duration.ts';
import { html } from '../../client/render/html.ts';
import { userOf } from '../../client/render/report.ts';
import { short } from '../../client/render/text.ts';
import type { Tree } from '../../client/render/tree.ts';
import { type HistoryEntry, historyOf, isDeployment } from '../../client/services/history.ts';
import {
  cronText,
  holdText,
  processStyle,
  runStyle,
  runText,
  singletonText,
} from '../../client/services/process-words.ts';
import { memberRemark, memberStyle, withLags } from '../../client/services/quorum-text.ts';
import { roundsStatements } from '../../client/services/rounds-text.ts';
import { hostsByNeed, placementText } from '../../client/services/service-text.ts';
import { idText, policyText, testText } from '../../client/services/snapshot-text.ts';
import { realRelease, restartsText, secondsText, versionText } from '../../client/services/words.ts';
import type { DeploymentSummary, InstanceView, RunView, ServiceDetail, ServiceView } from '../../deploy/service-api.ts';
import type { ProcessSummary } from '../../ports/services.ts';
import type { TrafficView } from '../../ports/traffic.ts';
import { type Access, agoOf, aside, badge, type Columns, card, folded, marked, tableOf, urlOf } from './elements.ts';
import { rollbackOffer } from './rollback.ts';
import { failureOf } from './rollout.ts';
import { changeOf, countText, errorShare } from './service-state.ts';

const hostsShown = 10;
const deploymentsShown = 5;
/** Of each schedule. `claudecluster jobs` has more. */
const runsShown = 5;

/** Folds away the rows after the first `rowsShown`. */
function longTable<Row>(rows: readonly Row[], rowsShown: number, columns: Columns<Row>): Tree {
  const rest = rows.slice(rowsShown);
  const first = tableOf(rows.slice(0, rowsShown), columns);
  return first && [first, folded(`${rest.length} more`, tableOf(rest, columns))];
}

const tookText = ({ startedAt, endedAt }: { startedAt?: string; endedAt?: string }): string =>
  startedAt && endedAt ? secondsText(Date.parse(endedAt) - Date.parse(startedAt)) : '';

function instanceState(node: InstanceView, mayBeStopped: boolean): Tree {
  const { healthy, state, reason, crashLoop, onTrial, lastCrash, proxyProblem } = node;
  const isExpected = mayBeStopped && state === 'stopped';
  const tone = crashLoop ? 'bad' : healthy ? 'good' : state === 'starting' ? 'busy' : isExpected ? 'idle' : 'bad';
  const remarks = [reason === state || reason === lastCrash ? '' : reason, restartsText(node), proxyProblem];
  return [badge(tone, `${crashLoop ? 'crash loop' : state}${onTrial ? ', on trial' : ''}`), remarks.map(aside)];
}

function processOf(process: ProcessSummary): Tree {
  const { name, state, healthy, count, reason = state } = process;
  const remarks = [state === 'healthy' ? '' : reason, restartsText(process)];
  return html`<div>${marked(`${name} ${healthy}/${count}`, processStyle(state))}${remarks.map(aside)}</div>`;
}

export function hostsCard(service: ServiceView, traffic: TrafficView | undefined): Tree {
  const view = withLags(service, traffic ? [traffic] : []);
  const { nodes, stopped, singletons = [], urls = [] } = view;
  const figures = new Map(traffic?.hosts?.map((host) => [host.nodeId, host]));
  const minuteOf = ({ nodeId }: InstanceView) => (urls.length === 0 ? undefined : figures.get(nodeId)?.lastMinute);
  const sorted = nodes.length > hostsShown ? hostsByNeed(view) : nodes;
  const hosts = longTable(sorted, hostsShown, {
    Host: ({ nodeId }) => nodeId,
    State: (node) => instanceState(node, stopped || view.move?.pause === 'expected'),
    Role: ({ member }) => member && [marked(member.role, memberStyle(member)), aside(memberRemark(member))],
    Lag: ({ member }) => (member?.lag === undefined ? null : countText(member.lag)),
    Version: ({ release }) => release && realRelease(release) && versionText(release, service.release),
    Processes: ({ processes }) => processes?.map(processOf),
    Requests(node) {
      const minute = minuteOf(node);
      return (
        minute &&
        html`${countText(minute.perMinute)}/min${minute.failures > 0 && aside(html`${errorShare(minute)} errors`)}`
      );
    },
    Memory({ nodeId }) {
      const bytes = figures.get(nodeId)?.memoryBytes;
      return bytes ? formatBytes(bytes) : null;
    },
    URL: ({ url }) => url && urlOf(url),
  });
  const single = tableOf(singletons, {
    Singleton: ({ name }) => name,
    Host: ({ nodeId }) => nodeId,
    State: (one) => marked(singletonText(one, stopped), processStyle(one.state)),
  });
  const adopted = tableOf(
    nodes.flatMap(({ nodeId, adopted: unit }) => (unit ? { nodeId, ...unit } : [])),
    {
      Host: ({ nodeId }) => nodeId,
      'Adopted unit': ({ unit }) => unit,
      Code: ({ code }) => code,
      User: ({ user, asRoot }) => (asRoot ? `${user} (--as-root)` : user),
      Guard: ({ bypassed }) => (bypassed ? marked('bypassed', 'bad') : marked('active', 'good')),
    },
  );
  const body = [hosts ?? html`<p>No host runs this service.</p>`, single, adopted];
  return card('Hosts and processes', body, aside(`Placement: ${placementText(service.hosts)}`));
}

const resultOf = (run: RunView): Tree => marked(runText(run), runStyle(run));

export function jobsCard({ schedules = [] }: ServiceView): Tree {
  const all = tableOf(schedules, {
    Job: ({ name }) => name,
    Schedule: (schedule) => html`<code>${cronText(schedule)}</code>`,
    'Next run': (schedule) => holdText(schedule) || agoOf(schedule.nextAt ?? ''),
    'Last run': ({ runs: [last] }) => last && [resultOf(last), aside(agoOf(last.dueAt))],
    'Last success': ({ lastSuccessAt }) => lastSuccessAt && agoOf(lastSuccessAt),
  });
  const recent = tableOf(
    schedules.flatMap(({ runs }) => runs.slice(0, runsShown)),
    {
      Job: ({ schedule }) => schedule,
      Due: ({ dueAt }) => agoOf(dueAt),
      Result: resultOf,
      Duration: tookText,
      By: ({ by }) => by && userOf(by),
    },
  );
  return card('Jobs', all && [all, folded('Recent runs', recent)]);
}

export function snapshotsCard({ name, snapshots, lacksSnapshots }: ServiceView): Tree {
  if (snapshots === undefined) {
    const advice = html`<p>Its data has no snapshots. Run <code>claudecluster snapshots setup ${name}</code></p>`;
    return card('Snapshots', lacksSnapshots ? advice : null);
  }
  const trouble = (problem: string, isLate: boolean): Tree =>
    problem || isLate ? aside(marked(problem ? `the latest attempt failed: ${problem}` : 'late', 'bad')) : null;
  const hosts = tableOf(snapshots.hosts, {
    Host: ({ nodeId }) => nodeId,
    'Last snapshot': ({ last, problem, isLate }) => [
      last ? [agoOf(last.at), aside(`${idText(last)}, ${formatBytes(last.bytes)}`)] : 'none yet',
      trouble(problem, isLate),
    ],
    'Last test': ({ lastTest, testProblem, isTestLate }) => [
      lastTest ? [agoOf(lastTest.at), aside(testText(lastTest))] : 'none yet',
      trouble(testProblem, isTestLate),
    ],
  });
  const moments = roundsStatements(name, snapshots).map(({ words, style }) => {
    const text = words.map((word) => (typeof word === 'string' ? word : agoOf(word.agoOf)));
    return style === 'bad' ? html`<p><span class="bad">✗ ${text}</span></p>` : html`<p>${text}</p>`;
  });
  return card('Snapshots', [
    moments,
    hosts,
    aside(html`<code>${snapshots.repository}</code> ${policyText(snapshots)}`),
  ]);
}

export function certificatesCard({ urls = [], redirects = [], certificates = [], internal }: ServiceView): Tree {
  if (internal) return null;
  const rowOf = (name: string, label: Tree) => ({ label, own: certificates.find(({ domain }) => domain === name) });
  const rows = [
    ...urls.map((url) => rowOf(new URL(url).hostname, urlOf(url))),
    ...redirects.map((name) => rowOf(name, [name, aside(`redirects to ${urls[0]}`)])),
  ];
  const domains = tableOf(rows, {
    Domain: ({ label }) => label,
    Certificate({ own }) {
      if (own === undefined) return 'none (plain HTTP)';
      const { state, problem, dns } = own;
      const tone = state === 'valid' ? 'good' : state === 'pending' && problem === null ? 'busy' : 'bad';
      const records = dns.state === 'wrong' ? dns.records.map((record) => aside(html`<code>${record}</code>`)) : null;
      return [badge(tone, state), problem && [aside(`${problem.seen}. Next: ${problem.next}.`), records]];
    },
    Issuer: ({ own }) => own?.issuer,
    Expires: ({ own }) => own?.expiresAt && agoOf(own.expiresAt),
  });
  return card('Domains and certificates', domains);
}

export function historyCard(service: ServiceDetail, access: Access | null): Tree {
  const { deployments, releases } = service;
  const installs = ({ action, outcome, kind }: DeploymentSummary): boolean =>
    kind === 'update' && outcome === 'committed' && (action === 'deploy' || action === 'rollback');
  /** A release is offered once, at the latest deployment that installed it. */
  const latestOf = (hash: string) => deployments.find((one) => installs(one) && one.target.buildHash === hash);
  const remarkOf = (one: HistoryEntry) => (isDeployment(one) ? one.automatic?.why : undefined);
  const history = longTable(historyOf(service), deploymentsShown, {
    Change: (one) => [changeOf(one), aside(one.outcome === null ? 'in progress' : remarkOf(one))],
    By: ({ startedBy }) => userOf(startedBy),
    When: ({ startedAt }) => agoOf(startedAt),
    Duration: tookText,
    Release(one) {
      if (!isDeployment(one)) return null;
      const { buildHash } = one.target;
      if (one !== latestOf(buildHash)) return null;
      const offer = rollbackOffer(service, buildHash, access);
      return buildHash === service.release?.buildHash ? [badge('good', 'current'), offer && [' ', offer]] : offer;
    },
  });
  const kept = tableOf(releases, {
    Version: (release) => versionText(release),
    Hash: ({ buildHash }) => html`<code>${short(buildHash)}</code>`,
    Commit: ({ gitCommit }) => gitCommit && html`<code>${gitCommit.slice(0, 12)}</code>`,
    State: (release) => [
      release.blocked === null ? release.role : marked(`blocked: ${release.blocked.why}`, 'bad'),
      folded('Last failure', failureOf(release.failure, release.blocked !== null)),
    ],
    Rollback: ({ buildHash }) => (latestOf(buildHash) ? null : rollbackOffer(service, buildHash, access)),
  });
  return card('History', (history ?? kept) && [history, folded('Releases', kept)]);
}
