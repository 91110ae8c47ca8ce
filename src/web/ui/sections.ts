/** The sections of the page, built from the same documents that the CLI prints. Required actions come first. */

import { z } from 'zod';
import { isNearlyFull } from '../../base/store-limits.ts';
import { formatBytes, formatDuration } from '../../client/duration.ts';
import type { LastChanges } from '../../client/last-changes.ts';
import { html } from '../../client/render/html.ts';
import { votersText } from '../../client/render/status.ts';
import { releaseText, short } from '../../client/render/text.ts';
import type { Tree } from '../../client/render/tree.ts';
import { durationMs } from '../../client/report.ts';
import { laneName, timelineChart } from '../../client/timeline/chart.ts';
import type { Timeline } from '../../client/timeline/timeline.ts';
import { describeWait, waitCode } from '../../client/waits.ts';
import type { ReleaseRow, UpdateSummary } from '../../cluster/control/control-api.ts';
import type { ClusterStatus, NodeStatusView } from '../../cluster/control/status.ts';
import type { ClusterNotification } from '../../cluster/notifications/notification.ts';
import type { UpdateRecord } from '../../cluster/update/record.ts';
import type { UpdatePlan } from '../../cluster/update/request.ts';
import { withVersions } from '../../deploy/task-rules.ts';

export const table = (heads: readonly string[], rows: readonly Tree[]): Tree =>
  html`<div class="scroll" tabindex="0"><table><thead><tr>${heads.map((head) => html`<th scope="col">${head}</th>`)}</tr></thead><tbody>${rows}</tbody></table></div>`;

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

/**
 * @param last the running update, or else the latest one
 * @param ofServices problems of services, which count as required actions too
 */
export function statusSection(
  status: ClusterStatus,
  last: UpdateRecord | null,
  ofServices: readonly string[] = [],
): Tree {
  const { cluster, nodes, release } = status;
  const found = [...requiredActions(status, last), ...problemsOf(status), ...ofServices];
  const list =
    found.length === 0
      ? html`<p class="well">✓ All healthy. No action required.</p>`
      : html`<ul class="needs">${found.map((text) => html`<li>${text}</li>`)}</ul>`;
  return html`${list}
<dl><dt>${cluster.voters === 1 ? 'Voters' : 'Quorum'}</dt><dd>${votersText(cluster)}</dd><dt>Leader</dt><dd>${cluster.leader ?? 'none'}</dd><dt>Raft leader</dt><dd>${cluster.raftLeader ?? 'none'}, term ${cluster.term}</dd><dt>Release</dt><dd>${release === null ? 'as installed (no update yet)' : short(release)}</dd></dl>
${table(
  ['Node', 'Role', 'Status', 'Health', 'Release', 'Trial', 'Raft lag', 'Certificate', 'Last seen'],
  nodes.map((node) => nodeRow(node, cluster.leader)),
)}`;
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
  const left = (ms: number): Tree => html`<span data-left="${ms}">${formatDuration(ms)}</span>`;
  const { healthyInMs, commitInMs } = trial;
  const healthy = healthyInMs === null ? null : html`${left(healthyInMs)} to be healthy, `;
  return html`${healthy}${left(commitInMs)} to commit`;
}

function nodeRow(node: NodeStatusView, leader: string | null): Tree {
  const { nodeId, role, status, healthy, reasons, release, trial, certificate, lastSeenMsAgo } = node;
  const health = healthy
    ? html`<span class="good">✓ healthy</span>`
    : html`<span class="bad">✗ ${reasons[0] ?? 'not healthy'}</span>`;
  return html`<tr><th scope="row">${nodeId}${nodeId === leader ? ' ★' : ''}</th><td>${role}</td><td>${status}</td><td>${status === 'offline' ? '-' : health}</td><td>${releaseText(release)}</td><td>${trialCell(trial)}</td><td>${behind(node.lag)}</td><td>${certificate === undefined ? '-' : `${Math.floor(certificate.daysLeft)} days`}</td><td>${lastSeenText(lastSeenMsAgo)}</td></tr>`;
}

/** @param access the CSRF token if the user may control the update, otherwise null */
export function updateSection(record: UpdateRecord | null, access: { token: string } | null): Tree {
  if (record === null) return html`<p>No updates recorded.</p>`;
  const { id, state, outcome, target, waiting, requested, endedAt } = record;
  const waits =
    waiting === null || endedAt !== ''
      ? null
      : html`<p>Waiting for ${withVersions(record, describeWait(waiting))}: ${waiting.seen}${waiting.atMostMs === 0 ? '' : html`, at most <span data-left="${waiting.atMostMs - waiting.waitedMs}">${formatDuration(waiting.atMostMs - waiting.waitedMs)}</span> more`}.</p>`;
  const buttons = access === null || endedAt !== '' ? null : controlButtons(record, access.token);
  const action = record.deployment?.action ?? 'deploy';
  const goal = action === 'deploy' || action === 'rollback' ? `to ${releaseText(target)}` : `(${action})`;
  return html`<p data-event="${record.lastEvent}"><strong>${id}</strong> ${goal}: ${outcome ?? state}${requested === null ? '' : `, ${requested} requested`}</p>${waits}${buttons}`;
}

/** The timeline is separate from the countdowns, so that it is sent only when an event changes it. */
export function timelineSection(record: UpdateRecord | null, timeline: Timeline | null): Tree {
  if (record === null || timeline === null) return html``;
  const { id, startedBy, startedAt, endedAt, operatorMust } = record;
  const ended = endedAt === '' ? null : html`, ended ${whenOf(endedAt)}`;
  const must = operatorMust ? html`<p><strong>Action required:</strong> ${operatorMust}</p>` : null;
  return html`<p>Started by ${startedBy || 'unknown'} ${whenOf(startedAt)}${ended}.</p>${must}<div class="scroll" tabindex="0">${timelineChart(timeline, `Timeline of ${id} by node`, false)}</div>${timelineText(timeline)}${gapOf(record)}${failureOf(record)}`;
}

function gapOf({ writeGap }: UpdateRecord): Tree | null {
  if (writeGap === undefined) return null;
  const { ms, nodeId, probes } = writeGap;
  return html`<p>Longest gap between store writes: ${formatDuration(ms)}, seen by ${nodeId} (probes: ${probes}).</p>`;
}

/** The timeline as text for keyboards and screen readers: each node's steps, durations and waits. */
function timelineText({ lanes, marks }: Timeline): Tree {
  const lane = ({ nodeId, phase, stretches }: Timeline['lanes'][number]): Tree => {
    const segments = stretches.map(({ part, fromMs, toMs, waitedFor }) => {
      const waits = waitedFor.length === 0 ? '' : `, waited for ${waitedFor.join('; ')}`;
      return html`<li>${part}, ${formatDuration(toMs - fromMs)}${waits}</li>`;
    });
    return html`<li>${[laneName(nodeId), phase].filter(Boolean).join(': ')}<ul>${segments}</ul></li>`;
  };
  const mark = ({ atMs, text }: Timeline['marks'][number]): Tree =>
    html`<li>after ${formatDuration(atMs)}: ${text}</li>`;
  return html`<details><summary>Timeline as text</summary><ul>${lanes.map(lane)}${marks.map(mark)}</ul></details>`;
}

const actionDescriptions = {
  pause: 'Pause before the next node',
  resume: 'Resume the update',
  abort: 'Stop now and roll back any node on trial',
  revert: 'Return the updated nodes to their previous releases',
} as const;

function controlButtons({ id, service, requested, deployment }: UpdateRecord, token: string): Tree {
  // Several deployments can run at once, so the question names the service.
  const describe = (action: keyof typeof actionDescriptions): string =>
    deployment === undefined
      ? actionDescriptions[action]
      : `${service}: ${action === 'resume' ? 'Resume the deployment' : actionDescriptions[action]}`;
  const availableActions =
    requested === 'pause'
      ? (['resume', 'abort', 'revert'] as const)
      : (['pause', 'resume', 'abort', 'revert'] as const);
  const button = (action: keyof typeof actionDescriptions): Tree =>
    html`<button name="action" value="${action}" title="${describe(action)}" data-ask="${describe(action)}?">${action}</button> `;
  return html`<form method="post" action="/steer"><input type="hidden" name="token" value="${token}" /><input type="hidden" name="update" value="${id}" />${availableActions.map(button)}</form>`;
}

export function failureOf({ failure }: Pick<UpdateRecord, 'failure'>): Tree | null {
  if (failure === null) return null;
  const { nodeId, kind, seen, next, evidence } = failure;
  const lines =
    evidence.length === 0
      ? null
      : html`<p>Last output of the release (untrusted text):</p><pre>${evidence.join('\n')}</pre>`;
  return html`<h3>${nodeId} failed</h3><p>${kind}: ${seen}. ${next}</p>${lines}`;
}

/** @param access whether the user may read the audit log */
export function historySection(
  updates: readonly UpdateSummary[],
  notifications: readonly ClusterNotification[],
  access: boolean,
): Tree {
  const line = ({ at, text }: ClusterNotification): Tree => html`<li>${whenOf(at)} ${text}</li>`;
  const list =
    notifications.length === 0
      ? null
      : html`<details><summary>Notifications</summary><ul>${notifications.map(line)}</ul></details>`;
  const who = access ? html`<p><a href="/changes">Audit log</a></p>` : null;
  return html`${updatesTable(updates)}${list}${who}`;
}

export const whenOf = (at: string): Tree =>
  html`<time datetime="${at}">${at.slice(0, 16).replace('T', ' ')} UTC</time>`;

export function outcomeOf(outcome: UpdateSummary['outcome']): Tree | null {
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
  const points = [
    ended.map(({ startedAt }) => Date.parse(startedAt) / 1_000),
    ended.map((update) => durationMs(update) / 1_000),
    ended.map(({ writeGapMs }) => (writeGapMs === undefined ? null : writeGapMs / 1_000)),
  ];
  const caption = 'Duration of each update and its longest gap between store writes';
  return html`<figure><figcaption>${caption}</figcaption><div role="img" aria-label="${caption}: same data as the table" data-points="${JSON.stringify(points)}"></div></figure>`;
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
export function releasesSection(
  releases: readonly ReleaseRow[],
  { backup, release }: ClusterStatus,
  access: boolean,
): Tree {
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
      : html`<form method="post" action="/start"><input type="hidden" name="token" value="${token}" /><input type="hidden" name="release" value="${target.buildHash}" /><input type="hidden" name="plan" value="${plan.planHash}" /><button data-ask="Update ${order.length} nodes to ${releaseText(target)}?">Start this update</button></form>`;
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
