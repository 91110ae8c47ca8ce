/** The second page: the nodes, and the updates and releases of claudecluster itself. Required actions come first. */

import { z } from 'zod';
import { formatBytes, formatDuration } from '../../client/duration.ts';
import type { LastChanges } from '../../client/last-changes.ts';
import { needsNoAction, nobodyText, type Overview, overviewOf } from '../../client/overview.ts';
import { html } from '../../client/render/html.ts';
import { scheduleText } from '../../client/render/reboot.ts';
import { targetText } from '../../client/render/report.ts';
import { votersText } from '../../client/render/status.ts';
import { releaseText, short } from '../../client/render/text.ts';
import type { Tree } from '../../client/render/tree.ts';
import { durationMs } from '../../client/report.ts';
import { todosOf } from '../../client/services/service-state.ts';
import type { ReleaseRow, UpdateSummary } from '../../cluster/control/control-api.ts';
import type { ClusterStatus, NodeStatusView } from '../../cluster/control/status.ts';
import type { ClusterNotification } from '../../cluster/notifications/notification.ts';
import type { UpdateRecord } from '../../cluster/update/record.ts';
import type { UpdatePlan } from '../../cluster/update/request.ts';
import { conditionsOf } from '../../deploy/views/conditions.ts';
import { type Condition, describeCondition, needsAction } from '../../ports/conditions.ts';
import { wasAborted } from '../../rollout/record.ts';
import { plot } from './charts.ts';
import {
  type Access,
  card,
  conditionNotice,
  countDown,
  facts,
  folded,
  form,
  nextStep,
  notice,
  type Parts,
  table,
  whenOf,
} from './elements.ts';
import type { PageSnapshot } from './live-feed.ts';
import { controlButtons, failureOf, requiredAction, timelineSection, waitOf } from './rollout.ts';

export function clusterParts(snapshot: PageSnapshot, access: Access | null): Parts {
  const { status, services, record, timeline, updates, notifications, releases } = snapshot;
  const listed = services.list instanceof Error ? services.list : services.list?.all;
  return {
    ...(listed && { now: () => statusSection(overviewOf(status, listed), record) }),
    update: () =>
      record &&
      card(
        record.reboot ? 'Reboot of hosts' : 'Update of claudecluster',
        updateSection(record),
        controlButtons(record, access?.token ?? null),
      ),
    story: () => record && timeline && card('Timeline', timelineSection(record, timeline)),
    history: () =>
      card('History', historySection(updates, notifications), access && html`<a href="/changes">Audit log</a>`),
    releases: () => card('Releases and backups', releasesSection(releases, status, access !== null)),
  };
}

/** The advice of the last update, as long as a node shows its failure. It disappears without an acknowledgement. */
function requiredActions({ update }: ClusterStatus, last: UpdateRecord | null, conditions: Condition[]): string[] {
  const isOpen = conditions.some(({ code }) => ['node.away', 'node.unhealthy', 'node.old-release'].includes(code));
  return update === null && last?.operatorMust && isOpen
    ? [`${last.reboot ? 'Reboot' : 'Update'} ${last.id} requires action: ${last.operatorMust}`]
    : [];
}

/** The cluster on the first screen: one line if it has a problem or updates itself, otherwise nothing. */
export function clusterLine(status: ClusterStatus, last: UpdateRecord | null): Tree {
  const conditions = conditionsOf(status, []).filter(needsAction);
  const [first, ...others] = [
    ...requiredActions(status, last, conditions),
    ...conditions.map((one) => `${describeCondition(one)}.`),
  ];
  const link = html`<a href="/cluster">${others.length === 0 ? 'Details' : `${others.length} more`}</a>`;
  if (first !== undefined) return notice('bad', html`<strong>Cluster:</strong> ${first} ${link}`);
  if (status.update?.reboot) return notice('busy', html`Hosts are rebooting, one at a time. ${link}`);
  return (
    status.update && notice('busy', html`claudecluster is updating itself to ${status.update.target.version}. ${link}`)
  );
}

/** The same list as `claudecluster status` begins with. */
function actionsOf(overview: Overview, last: UpdateRecord | null): Tree {
  const { status, services } = overview;
  const { conditions, servicesProblem, notified } = status;
  const allWell = conditions.length === 0 ? '✓ All healthy. No action required.' : '✓ No action required.';
  return [
    needsNoAction(overview) ? notice('good', allWell) : null,
    ...requiredActions(status, last, conditions).map((text) => notice('bad', text)),
    ...conditions.map(conditionNotice),
    servicesProblem ? notice('bad', `Cannot list services: ${servicesProblem}.`) : null,
    ...todosOf(services).map(({ what, next }) => notice('warn', html`${what}. Next: ${nextStep(next)}`)),
    notified?.nobody ? notice('idle', nobodyText(notified)) : null,
  ];
}

/** @param last the running update, or else the latest one */
export function statusSection(overview: Overview, last: UpdateRecord | null): Tree {
  const { status } = overview;
  const { cluster, nodes, release } = status;
  const figures = facts([
    [cluster.voters === 1 ? 'Voters' : 'Quorum', votersText(cluster)],
    ['Leader', cluster.leader ?? 'none'],
    ['Raft leader', `${cluster.raftLeader ?? 'none'}, term ${cluster.term}`],
    ['Release', release === null ? 'as installed (no update yet)' : short(release)],
    ['Reboots', status.rebootSchedule ? scheduleText(status.rebootSchedule) : 'not scheduled'],
  ]);
  const rows = table(
    ['Node', 'Role', 'Status', 'Health', 'Release', 'Trial', 'Raft lag', 'Certificate', 'Last seen'],
    nodes.map((node) => nodeRow(node, cluster.leader)),
  );
  return html`<div class="title"><h1>Cluster</h1></div>${actionsOf(overview, last)}${card('Status', html`<div class="plain">${figures}</div>${rows}`)}`;
}

/** Younger heartbeats show as "just now". An exact age would resend the section to every user each second. */
const freshMs = 15_000;
const lastSeenText = (msAgo: number | null): string =>
  msAgo === null ? '-' : msAgo < freshMs ? 'just now' : `${formatDuration(msAgo)} ago`;

/** A smaller lag is normal in a busy store. */
const minLag = 100;
const behind = (lag: number | undefined): string =>
  lag === undefined ? '-' : lag < minLag ? 'none' : `${lag} entries`;

/** The time left to become healthy and to commit before the node rolls back automatically. */
function trialCell(trial: NodeStatusView['trial']): Tree | string {
  if (trial === null) return '-';
  const { healthyInMs, commitInMs } = trial;
  const healthy = healthyInMs === null ? null : html`${countDown(healthyInMs)} to be healthy, `;
  return html`${healthy}${countDown(commitInMs)} to commit`;
}

function nodeRow(node: NodeStatusView, leader: string | null): Tree {
  const { nodeId, role, status, healthy, reasons, release, trial, certificate, lastSeenMsAgo } = node;
  const health = healthy
    ? html`<span class="good">✓ healthy</span>`
    : html`<span class="bad">✗ ${reasons[0] ?? 'not healthy'}</span>`;
  return html`<tr><th scope="row">${nodeId}${nodeId === leader ? ' ★' : ''}</th><td>${role}</td><td>${status}</td><td>${status === 'offline' ? '-' : health}</td><td>${releaseText(release)}</td><td>${trialCell(trial)}</td><td>${behind(node.lag)}</td><td>${certificate === undefined ? '-' : `${Math.floor(certificate.daysLeft)} days`}</td><td>${lastSeenText(lastSeenMsAgo)}</td></tr>`;
}

export function updateSection(record: UpdateRecord): Tree {
  const { id, state, outcome, target, requested } = record;
  return html`<p data-event="${record.lastEvent}"><strong>${id}</strong>${record.reboot ? '' : ` to ${releaseText(target)}`}: ${wasAborted(record) ? 'aborted' : (outcome ?? state)}${requested === null ? '' : `, ${requested} requested`}</p>${waitOf(record)}${requiredAction(record)}${failureOf(record.failure)}`;
}

function historySection(updates: readonly UpdateSummary[], notifications: readonly ClusterNotification[]): Tree {
  const line = ({ at, text }: ClusterNotification): Tree => html`<li>${whenOf(at)} ${text}</li>`;
  const list = notifications.length === 0 ? null : html`<ul>${notifications.map(line)}</ul>`;
  return [updatesTable(updates), folded('Notifications', list)];
}

function outcomeOf({ outcome, aborted }: UpdateSummary): Tree | null {
  if (outcome === null) return null;
  if (aborted) return 'aborted';
  return outcome === 'committed'
    ? html`<span class="good">✓ committed</span>`
    : html`<span class="bad">✗ ${outcome}</span>`;
}

function updatesTable(updates: readonly UpdateSummary[]): Tree {
  if (updates.length === 0) return html`<p>No updates yet.</p>`;
  const row = (update: UpdateSummary): Tree => {
    const { id, state, startedBy, startedAt, endedAt, writeGapMs } = update;
    const [took, gap] = [endedAt === '' ? undefined : durationMs(update), writeGapMs].map((ms) =>
      ms === undefined ? '-' : formatDuration(ms),
    );
    return html`<tr><th scope="row"><a href="/updates/${id}">${id}</a></th><td>${outcomeOf(update) ?? state}</td><td>${targetText(update)}</td><td>${startedBy || '-'}</td><td>${whenOf(startedAt)}</td><td>${took}</td><td>${gap}</td></tr>`;
  };
  return html`${table(['Update', 'Outcome', 'Release', 'By', 'Started', 'Duration', 'Write gap'], updates.map(row))}${plotOf(updates)}`;
}

/** Fewer points show no trend. */
const minPlotPoints = 3;

/** The data of the table as a chart, which the browser draws (in-browser/components.ts). */
function plotOf(updates: readonly UpdateSummary[]): Tree {
  const ended = updates
    .filter(({ kind, startedAt, endedAt }) => kind !== 'reboot' && startedAt !== '' && endedAt !== '')
    .toReversed();
  if (ended.length < minPlotPoints) return null;
  const caption = 'Duration of each update and its longest gap between store writes';
  const durations = ended.map((update) => durationMs(update) / 1_000);
  const gaps = ended.map(({ writeGapMs }) => (writeGapMs === undefined ? null : writeGapMs / 1_000));
  const chart = plot(`${caption}: same data as the table`, {
    height: 180,
    times: ended.map(({ startedAt }) => Date.parse(startedAt) / 1_000),
    series: [
      { label: 'Duration (s)', values: durations, colour: '--accent', shape: 'dots' },
      { label: 'Write gap (s, right axis)', values: gaps, colour: '--bad', shape: 'dots-right' },
    ],
    marks: [],
  });
  return html`<figure><figcaption>${caption}</figcaption>${chart}</figure>`;
}

const evidenceSchema = z.looseObject({ evidence: z.array(z.string()).min(1) });

/** The reason for a quarantine, and the release's last output if the user may read it. */
function quarantineOf({ why, by, evidence }: NonNullable<ReleaseRow['quarantine']>): Tree {
  const { data } = evidenceSchema.safeParse(evidence);
  const words =
    data === undefined
      ? null
      : html`<details><summary>Last output</summary><pre>${data.evidence.join('\n')}</pre></details>`;
  return html`<span class="bad">✗ quarantined: ${why} (${by})</span>${words}`;
}

/** @param access whether the user may plan updates */
function releasesSection(releases: readonly ReleaseRow[], { backup, release }: ClusterStatus, access: boolean): Tree {
  const row = (one: ReleaseRow): Tree => {
    const { buildHash, version, gitCommit, onNodes, runningOn, quarantine } = one;
    const why = quarantine === null ? null : quarantineOf(quarantine);
    const now = buildHash === release ? html`<span class="good">✓ current</span>` : null;
    const plan = access && quarantine === null ? html`<a href="/plan/${buildHash}">show plan</a>` : null;
    return html`<tr><th scope="row">${version} ${short(buildHash)}</th><td>${gitCommit}</td><td>${runningOn.length}</td><td>${onNodes.length}</td><td>${why ?? now ?? '-'}</td><td>${plan}</td></tr>`;
  };
  return html`${table(['Release', 'Commit', 'Running on', 'Stored on', 'State', 'Plan'], releases.map(row))}${backupsOf(backup)}`;
}

function backupsOf(backup: ClusterStatus['backup']): Tree {
  const { last = null, earlier = [] } = backup ?? {};
  if (last === null) return html`<p>The store has no backup yet.</p>`;
  const line = ({ at, nodeId }: typeof last): Tree => html`<li>${whenOf(at)} on ${nodeId}</li>`;
  const before =
    earlier.length === 0
      ? null
      : html`<details><summary>Earlier backups</summary><ul>${earlier.map(line)}</ul></details>`;
  return html`<p>Last backup of the store: ${whenOf(last.at)} on ${last.nodeId}.</p>${before}`;
}

/**
 * An update plan, with the button or the command that starts exactly this plan.
 * @param token the CSRF token, or null to show the command because the user cannot start updates here
 */
export function planSection(plan: UpdatePlan, token: string | null): Tree {
  const { target, order, refusals, leaderMoves, notes } = plan;
  const row = (node: UpdatePlan['order'][number], at: number): Tree => {
    const then = node.left || (node.skip ? 'up to date' : releaseText(target));
    return html`<tr><td>${at + 1}</td><th scope="row">${node.nodeId}</th><td>${node.role}</td><td>${releaseText(node.from)}</td><td>${then}</td></tr>`;
  };
  const list = (title: string, texts: readonly string[]): Tree | null =>
    texts.length === 0 ? null : html`<h2>${title}</h2><ul>${texts.map((text) => html`<li>${text}</li>`)}</ul>`;
  const refused = refusals.map(({ code, nodeId, seen, wanted, next }) =>
    [`${code}${nodeId ? ` ${nodeId}` : ''}: ${seen}`, `wanted: ${wanted}`, next].filter(Boolean).join('. '),
  );
  const command = `claudecluster update ${target.buildHash.slice(0, 12)} --plan ${plan.planHash.slice(0, 12)}`;
  const begin =
    token === null
      ? html`<p>To start this plan, run this on a machine with your certificate: <code>${command}</code></p>`
      : form(
          '/start',
          { token, release: target.buildHash, plan: plan.planHash },
          html`<button class="primary" data-ask="Update ${order.length} nodes to ${releaseText(target)}?">Start this update</button>`,
        );
  return html`<p>To <strong>${releaseText(target)}</strong>: ${votersText(plan)}. It takes ${formatDuration(plan.bestMs)} at best and ${formatDuration(plan.worstMs)} at worst, and transfers at most ${formatBytes(plan.bytesAtMost)} to each node.</p>
${table(['#', 'Node', 'Role', 'Current', 'Target'], order.map(row))}
${list('Leader changes', leaderMoves)}${list('Notes', notes)}${list('Refused', refused)}${refused.length === 0 ? begin : null}`;
}

/** The audit log of the voters, including refused requests. */
export function auditSection({ lines, missing }: LastChanges): Tree {
  const row = ({ at, nodeId, who, peer, method, what, outcome, why }: LastChanges['lines'][number]): Tree => {
    const succeeded = outcome === 'done' || outcome === 'begun';
    const end = html`<span class="${succeeded ? 'good' : 'bad'}">${succeeded ? '✓' : '✗'} ${[outcome, why].filter(Boolean).join(', ')}</span>`;
    return html`<tr><td>${whenOf(at)}</td><th scope="row">${who || 'unknown'}</th><td>${what || method}</td><td>${end}</td><td>${nodeId}</td><td>${peer}</td></tr>`;
  };
  const unreachable = missing.map(({ nodeId, why }) => html`<li>Cannot read the audit log of ${nodeId}: ${why}</li>`);
  return html`<p>Entries from all voters, newest first. To see the arguments of a command, run this on the host that executed it: <code>claudecluster audit tail</code>.</p>${unreachable.length === 0 ? null : html`<ul>${unreachable}</ul>`}
${table(['When', 'Who', 'What', 'Outcome', 'Node', 'From'], lines.map(row))}`;
}
