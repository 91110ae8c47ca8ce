/** Renders the final report of an update, `updates list`, `updates show` and `releases list`. */

import type { ReleaseRow, UpdateSummary } from '../../cluster/control/control-api.ts';
import type { UpdateRecord } from '../../cluster/update/record.ts';
import type { Failure, Outcome } from '../../rollout/record.ts';
import { emptyRelease } from '../../services/base-directory.ts';
import { formatBytes, formatDuration } from '../duration.ts';
import { durationMs, type UpdateReport } from '../report.ts';
import { hostCount, rebootPhaseLabel } from './reboot.ts';
import { fit, type Line, line, releaseText, type Style, short, span, table } from './text.ts';

const outcomeText: Record<Outcome, { text: string; style: Style }> = {
  committed: { text: 'committed: every node runs the new release', style: 'good' },
  refused: { text: 'refused: nothing was changed', style: 'bad' },
  'rolled-back': { text: 'rolled back: the node that failed runs its known-good release', style: 'bad' },
  reverted: { text: 'reverted: the updated nodes run their previous releases', style: 'warn' },
  failed: { text: 'failed', style: 'bad' },
};

/** An outcome that only a newer build knows is shown unchanged. */
const unknownOutcome = (outcome: string): { text: string; style: Style } => ({ text: outcome, style: 'warn' });

function rebootSummary({ updateId, outcome, nodes, updateMs }: UpdateReport): Line[] {
  const done = nodes.filter(({ phase }) => phase === 'committed').length;
  const [text, style]: [string, Style] =
    outcome === null ? ['still in progress', 'warn'] : outcome === 'committed' ? ['done', 'good'] : [outcome, 'bad'];
  const took = updateMs === null ? '' : ` in ${formatDuration(updateMs)}`;
  const rows = nodes.map(({ nodeId, phase, durationsMs: { boot } }) => [
    line(nodeId, 'bold'),
    line(rebootPhaseLabel(phase)),
    line(boot === undefined ? '-' : formatDuration(boot)),
  ]);
  return [
    [span(`reboot ${updateId} `), span(text, style), span(`: ${done} of ${hostCount(nodes.length)} rebooted${took}`)],
    [],
    ...table(['NODE', 'PHASE', 'HEALTHY AFTER'], rows, '  '),
  ];
}

function outcomeLabelOf({ outcome, aborted }: UpdateReport): { text: string; style: Style } {
  if (outcome === null) return { text: 'still in progress', style: 'warn' };
  if (aborted) return { text: 'aborted: committed nodes keep the new release', style: 'warn' };
  return outcomeText[outcome] ?? unknownOutcome(outcome);
}

function updateSummary(report: UpdateReport): Line[] {
  const outcomeLabel = outcomeLabelOf(report);
  const allRan = ranBefore(report.nodes);
  return [
    [span(`update ${report.updateId ?? '(none)'} `), span(outcomeLabel.text, outcomeLabel.style)],
    line(
      `took ${formatDuration(report.updateMs ?? report.elapsedMs)}, transferred ${formatBytes(report.bytesTransferred)}, ` +
        `Raft leader changes ${report.raftLeaderChanges}${allRan === null ? '' : `, from ${allRan}`}`,
    ),
    [],
    ...nodesTable(report.nodes),
  ];
}

export function reportLines(report: UpdateReport): Line[] {
  const rows = report.kind === 'reboot' ? rebootSummary(report) : updateSummary(report);
  if (report.failure) rows.push([], ...failureLines(report.failure));
  if (report.operatorMust) rows.push([], [span('Action required: ', 'bad'), span(report.operatorMust)]);
  if (report.updateId) {
    rows.push([], [span('details: ', 'dim'), span(`claudecluster updates show ${report.updateId}`)]);
  }
  return rows;
}

/** The release that all nodes ran before the update, or null if they differed. */
function ranBefore(nodes: UpdateReport['nodes']): string | null {
  const [first, ...others] = new Set(nodes.map(({ before }) => releaseText(before)));
  return first === undefined || others.length > 0 ? null : first;
}

/** Steps in update order. Unknown steps of a newer build are listed after these. */
const stepOrder = ['stage', 'drain', 'activate', 'health', 'stability', 'commit', 'rollback'];

/** Each node's current release and step durations, and its previous release if those differ between nodes. */
export function nodesTable(nodes: UpdateReport['nodes'], noRelease = line('unknown', 'bad')): Line[] {
  const mixed = ranBefore(nodes) === null;
  const taken = new Set(nodes.flatMap(({ durationsMs }) => Object.keys(durationsMs)));
  const steps = [...new Set([...stepOrder, ...taken])].filter((step) => taken.has(step));
  const head = ['NODE', 'PHASE', 'RELEASE', ...(mixed ? ['BEFORE'] : []), ...steps.map((step) => step.toUpperCase())];
  const rows = nodes.map(({ nodeId, phase, before, after, durationsMs }) => [
    line(nodeId, 'bold'),
    line(phase),
    after === null ? noRelease : line(releaseText(after)),
    ...(mixed ? [line(releaseText(before))] : []),
    ...steps.map((step) => line(durationsMs[step] === undefined ? '-' : formatDuration(durationsMs[step]))),
  ]);
  return table(head, rows, '  ');
}

/** A node at which an operator has stopped the rollout has not failed. `--json` keeps the stored phase. */
export function markInterrupted(nodes: UpdateReport['nodes'], { tasks }: UpdateRecord): UpdateReport['nodes'] {
  return nodes.map((node) => {
    const { phase, failure } = tasks.findLast(({ nodeId }) => nodeId === node.nodeId) ?? {};
    return phase === 'failed' && failure?.kind === 'operator' ? { ...node, phase: 'interrupted' } : node;
  });
}

/** "stage 1.2s, health 800ms" */
export function stepsText(durationsMs: Record<string, number>): string {
  return Object.entries(durationsMs)
    .map(([part, ms]) => `${part} ${formatDuration(ms)}`)
    .join(', ');
}

/** "host1 failed". A host at which an operator has stopped a rollout has not failed. */
export const failureTitle = ({ nodeId, kind }: Failure): string =>
  `${nodeId} ${kind === 'operator' ? 'was interrupted' : 'failed'}`;

export function failureLines(failure: Failure): Line[] {
  const rows: Line[] = [
    [span(failureTitle(failure), 'bad'), span(` (${failure.kind}, in phase ${failure.phase}): ${failure.seen}`)],
    // The release's own output is the most useful part, so it comes before our advice.
    ...failure.evidence.map((text) => [span('  | ', 'dim'), span(text)]),
    [span('  wanted: ', 'dim'), span(failure.wanted)],
  ];
  if (failure.next) rows.push([span('  next:   ', 'dim'), span(failure.next)]);
  return rows;
}

const maxUserWidth = 11;
/**
 * Reads `by` of released records: "ann" from "operator/ann (as root@host1)" or the older "root@host1 (operator/ann)".
 * `--json` has the full value.
 */
export const userOf = (by: string): string => {
  const [, identity = by] = /^([\w-]+\/[^ ]+) \(as /.exec(by) ?? /\((\w+\/[^ )]+)\)$/.exec(by) ?? [];
  return identity.replace(/^(operator|deployer|app-deployer|viewer)\//, '');
};

/** The target of a reboot is only the release that its leader ran. */
export const targetText = ({ kind, target }: Pick<UpdateSummary, 'kind' | 'target'>): string =>
  kind === 'reboot' ? 'reboot' : releaseText(target);

export function updatesTable(updates: UpdateSummary[]): Line[] {
  if (updates.length === 0) return [line('No updates recorded.')];
  return table(
    ['UPDATE', 'OUTCOME', 'TARGET', 'NODES', 'BY', 'STARTED', 'TOOK'],
    updates.map((update) => [
      line(update.id, 'bold'),
      outcomeCell(update),
      line(targetText(update)),
      line(String(update.nodes)),
      fit(line(userOf(update.startedBy) || '-'), maxUserWidth),
      line(minuteOf(update.startedAt)),
      line(update.endedAt ? formatDuration(durationMs(update)) : '-'),
    ]),
  );
}

export function outcomeCell({ kind, state, outcome, aborted, paused }: UpdateSummary & { paused?: true }): Line {
  const of = kind === 'straggler' ? ' (straggler)' : '';
  if (outcome === null) return paused ? line(`paused${of}`, 'warn') : line(`${state}${of}`);
  if (aborted) return line(`aborted${of}`, 'warn');
  return line(`${outcome}${of}`, (outcomeText[outcome] ?? unknownOutcome(outcome)).style);
}

/** "2026-02-17 15:00Z"; the seconds are in `--json`. */
export const minuteOf = (iso: string): string => (iso === '' ? '-' : `${iso.slice(0, 16).replace('T', ' ')}Z`);

/** Longer lists of nodes are shown as a count. `--json` has all names. */
const maxNames = 3;
const namesText = (names: string[]): string =>
  names.length > maxNames ? `${names.length} nodes` : names.join(',') || '-';

export function recordHead(record: UpdateRecord): Line[] {
  const { deployment, service, reboot } = record;
  const noun = reboot ? 'reboot' : 'update';
  const target =
    deployment?.action === 'remove' || record.target.buildHash === emptyRelease ? 'none' : releaseText(record.target);
  const rows: Line[] = [
    [
      span(deployment ? `${deployment.action} ${service}: ` : `${noun} `),
      span(record.id, 'bold'),
      span(` ${record.state}`),
    ],
    line(
      `${reboot ? `boot timeout ${formatDuration(reboot.bootTimeoutMs)}` : `target ${target}`}, plan ${short(record.planHash)}`,
    ),
    line(
      `by ${record.startedBy || '-'}, started ${record.startedAt || '-'}` +
        (record.endedAt ? `, ended ${record.endedAt}` : ''),
    ),
    line(`leader ${record.leader || '-'} (epoch ${record.epoch}), ${record.lastEvent} events`),
  ];
  if (record.writeGap) {
    const { ms, nodeId } = record.writeGap;
    rows.push(line(`longest gap between store writes: ${formatDuration(ms)}, seen by ${nodeId}`));
  }
  if (record.requested) rows.push(line(`${record.requested} requested`, 'warn'));
  if (record.reservation) rows.push(line(`out of service for this ${noun}: ${record.reservation}`, 'warn'));
  return rows;
}

export function releasesTable(releases: ReleaseRow[]): Line[] {
  if (releases.length === 0) return [line('No releases found.')];
  const rows = table(
    ['RELEASE', 'VERSION', 'COMMIT', 'BUILT', 'ON', 'RUNS ON', ''],
    releases.map((release) => [
      line(short(release.buildHash), 'bold'),
      line(release.version || '-'),
      line(release.gitCommit.slice(0, 10) || '-'),
      line(minuteOf(release.builtAt)),
      line(namesText(release.onNodes)),
      line(namesText(release.runningOn)),
      release.quarantine ? line('quarantined', 'bad') : release.committed ? line('committed', 'good') : line(''),
    ]),
  );
  for (const { buildHash, quarantine } of releases) {
    if (!quarantine) continue;
    rows.push(
      line(`${short(buildHash)} quarantined by ${quarantine.by} at ${quarantine.at}: ${quarantine.why}`, 'warn'),
    );
  }
  return rows;
}
