/** The second page: the nodes, and the updates and releases of claudecluster itself. Required actions come first. */

import { z } from 'zod';
import { isNearlyFull } from '../../base/store-limits.ts';
import { formatBytes, formatDuration } from '../../client/duration.ts';
import type { LastChanges } from '../../client/last-changes.ts';
import { html } from '../../client/render/html.ts';
import { votersText } from '../../client/render/status.ts';
import { releaseText, short } from '../../client/render/text.ts';
import type { Tree } from '../../client/render/tree.ts';
import { durationMs } from '../../client/report.ts';
import { describeWait, waitCode } from '../../client/waits.ts';
import type { ReleaseRow, UpdateSummary } from '../../cluster/control/control-api.ts';
import type { ClusterStatus, NodeStatusView } from '../../cluster/control/status.ts';
import type { ClusterNotification } from '../../cluster/notifications/notification.ts';
import type { UpdateRecord } from '../../cluster/update/record.ts';
import type { UpdatePlan } from '../../cluster/update/request.ts';
import { plot } from './charts.ts';
import { type Access, card, countDown, facts, folded, form, notice, type Parts, table, whenOf } from './elements.ts';
import type { PageSnapshot } from './live-feed.ts';
import { controlButtons, failureOf, requiredAction, timelineSection, waitOf } from './rollout.ts';

export function clusterParts(snapshot: PageSnapshot, access: Access | null): Parts {
  const { status, record, timeline, updates, notifications, releases } = snapshot;
  return {
    now: () => statusSection(status, record),
    update: () =>
      record && card('Update of claudecluster', updateSection(record), controlButtons(record, access?.token ?? null)),
    story: () => record && timeline && card('Timeline', timelineSection(record, timeline)),
    history: () =>
      card('History', historySection(updates, notifications), access && html`<a href="/changes">Audit log</a>`),
    releases: () => card('Releases and backups', releasesSection(releases, status, access !== null)),
  };
}

/** A certificate that has fewer days left should have been renewed. */
const expiryWarningDays = 7;

/**
 * The action that the last update requires, as long as a node is unhealthy or runs another release. It disappears after
 * the repair, without an acknowledgement.
 */
function requiredActions({ nodes, release, update }: ClusterStatus, last: UpdateRecord | null): string[] {
  if (update !== null || last === null || !last.operatorMust) return [];
  const isRepaired = nodes.every((node) => node.healthy && (release === null || node.release?.buildHash === release));
  return isRepaired ? [] : [`Update ${last.id} requires action: ${last.operatorMust}`];
}

/** Problems that need an operator's attention. Empty if all is healthy. */
function problemsOf(status: ClusterStatus): string[] {
  const { cluster, nodes, byHand, backup, update, updateProblem } = status;
  const found: string[] = [];
  const margin = cluster.healthyVoters - cluster.quorum;
  if (margin < 0 && cluster.voters === 1) found.push('The only voter is not healthy. Services keep running.');
  else if (margin < 0)
    found.push(
      `The quorum is lost: ${cluster.healthyVoters} of ${cluster.voters} voters are healthy, ${cluster.quorum} are needed.`,
    );
  else if (margin === 0 && cluster.voters > 1) found.push('The cluster loses quorum if one more voter fails.');
  if (cluster.leader === null) found.push('The cluster has no leader.');
  if (isNearlyFull(cluster.store))
    found.push(
      'The store is nearly full: free space before it rejects writes (docs/operating/troubleshooting.md, "The store is full").',
    );
  if (update?.waiting && waitCode(update.waiting) === 'operator')
    found.push(`Update ${update.id} is waiting for ${describeWait(update.waiting)}: ${update.waiting.seen}.`);
  if (updateProblem !== undefined) found.push(`${updateProblem.message}. ${updateProblem.next ?? ''}`);
  for (const node of nodes) {
    const { nodeId, status: is, healthy, reasons, certificate } = node;
    if (is === 'pending_approval')
      found.push(`${nodeId} is waiting for approval: claudecluster nodes approve ${nodeId}`);
    else if (is === 'offline') found.push(`${nodeId} is offline.`);
    else if (!healthy && node.trial === null)
      found.push(`${nodeId} is not healthy: ${reasons.join('; ') || 'no reason reported'}`);
    if (certificate !== undefined && certificate.daysLeft < expiryWarningDays)
      found.push(`The certificate of ${nodeId} has ${Math.floor(certificate.daysLeft)} days left.`);
  }
  if (byHand !== undefined)
    found.push(`Voter hold: ${byHand.nodeId} is out of service (${byHand.updateId}) since ${byHand.at}.`);
  if (backup?.problem) found.push(`The last backup failed on ${backup.problem.nodeId}: ${backup.problem.seen}`);
  return found;
}

/** The cluster on the first screen: one line if it has a problem or updates itself, otherwise nothing. */
export function clusterLine(status: ClusterStatus, last: UpdateRecord | null): Tree {
  const [first, ...others] = [...requiredActions(status, last), ...problemsOf(status)];
  const link = html`<a href="/cluster">${others.length === 0 ? 'Details' : `${others.length} more`}</a>`;
  if (first !== undefined) return notice('bad', html`<strong>Cluster:</strong> ${first} ${link}`);
  return (
    status.update && notice('busy', html`claudecluster is updating itself to ${status.update.target.version}. ${link}`)
  );
}

/** @param last the running update, or else the latest one */
export function statusSection(status: ClusterStatus, last: UpdateRecord | null): Tree {
  const { cluster, nodes, release } = status;
  const found = [...requiredActions(status, last), ...problemsOf(status)];
  const list =
    found.length === 0
      ? notice('good', '✓ All healthy. No action required.')
      : html`<ul class="notice bad">${found.map((text) => html`<li>${text}</li>`)}</ul>`;
  const figures = facts([
    [cluster.voters === 1 ? 'Voters' : 'Quorum', votersText(cluster)],
    ['Leader', cluster.leader ?? 'none'],
    ['Raft leader', `${cluster.raftLeader ?? 'none'}, term ${cluster.term}`],
    ['Release', release === null ? 'as installed (no update yet)' : short(release)],
  ]);
  const rows = table(
    ['Node', 'Role', 'Status', 'Health', 'Release', 'Trial', 'Raft lag', 'Certificate', 'Last seen'],
    nodes.map((node) => nodeRow(node, cluster.leader)),
  );
  return html`<div class="title"><h1>Cluster</h1></div>${list}${card('Status', html`<div class="plain">${figures}</div>${rows}`)}`;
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
  return html`<p data-event="${record.lastEvent}"><strong>${id}</strong> to ${releaseText(target)}: ${outcome ?? state}${requested === null ? '' : `, ${requested} requested`}</p>${waitOf(record)}${requiredAction(record)}${failureOf(record)}`;
}

function historySection(updates: readonly UpdateSummary[], notifications: readonly ClusterNotification[]): Tree {
  const line = ({ at, text }: ClusterNotification): Tree => html`<li>${whenOf(at)} ${text}</li>`;
  const list = notifications.length === 0 ? null : html`<ul>${notifications.map(line)}</ul>`;
  return [updatesTable(updates), folded('Notifications', list)];
}

function outcomeOf(outcome: UpdateSummary['outcome']): Tree | null {
  if (outcome === null) return null;
  return outcome === 'committed'
    ? html`<span class="good">✓ committed</span>`
    : html`<span class="bad">✗ ${outcome}</span>`;
}

function updatesTable(updates: readonly UpdateSummary[]): Tree {
  if (updates.length === 0) return html`<p>No updates yet.</p>`;
  const row = (update: UpdateSummary): Tree => {
    const { id, outcome, state, target, startedBy, startedAt, endedAt, writeGapMs } = update;
    const [took, gap] = [endedAt === '' ? undefined : durationMs(update), writeGapMs].map((ms) =>
      ms === undefined ? '-' : formatDuration(ms),
    );
    return html`<tr><th scope="row"><a href="/updates/${id}">${id}</a></th><td>${outcomeOf(outcome) ?? state}</td><td>${releaseText(target)}</td><td>${startedBy || '-'}</td><td>${whenOf(startedAt)}</td><td>${took}</td><td>${gap}</td></tr>`;
  };
  return html`${table(['Update', 'Outcome', 'Release', 'By', 'Started', 'Duration', 'Write gap'], updates.map(row))}${plotOf(updates)}`;
}

/** Fewer points show no trend. */
const minPlotPoints = 3;

/** The data of the table as a chart, which the browser draws (in-browser/components.ts). */
function plotOf(updates: readonly UpdateSummary[]): Tree {
  const ended = updates.filter(({ startedAt, endedAt }) => startedAt !== '' && endedAt !== '').toReversed();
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
