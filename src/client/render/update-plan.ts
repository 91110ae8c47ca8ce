/** Renders an update plan: the order of the nodes, and every refusal. */

import type { Refusal } from '../../base/refusal.ts';
import type { UpdatePlan } from '../../cluster/update/request.ts';
import { formatBytes, formatDuration } from '../duration.ts';
import { votersText } from './status.ts';
import { type Line, line, releaseText, short, span, table } from './text.ts';

export function planLines(plan: UpdatePlan, { showHash = true } = {}): Line[] {
  const { target } = plan;
  const rows: Line[] = [
    [
      span('Update to '),
      span(`${target.version || '?'} ${short(target.buildHash)}`, 'bold'),
      span(target.gitCommit ? ` (commit ${target.gitCommit}, built ${target.builtAt})` : ''),
    ],
    line(
      `${votersText(plan)} · ` +
        `estimated ${formatDuration(plan.bestMs)} to ${formatDuration(plan.worstMs)} · ` +
        `at most ${formatBytes(plan.bytesAtMost)} to each node`,
    ),
    [],
    ...orderTable(plan),
  ];
  if (plan.leaderMoves.length > 0) rows.push([], line('Leader changes', 'bold'), ...bullets(plan.leaderMoves));
  if (plan.notes.length > 0) rows.push([], line('Notes', 'bold'), ...bullets(plan.notes));
  return [...rows, [], ...verdictLines(plan, showHash)];
}

export function verdictLines(plan: Pick<UpdatePlan, 'planHash' | 'refusals'>, showHash: boolean): Line[] {
  const rows: Line[] = [];
  if (showHash) rows.push([span('Plan hash: '), span(plan.planHash, 'bold')]);
  if (plan.refusals.length === 0) rows.push(line('Preflight passed.'));
  else rows.push(line('Refused', 'bad'), ...plan.refusals.flatMap(refusalLines));
  return rows;
}

function orderTable(plan: UpdatePlan): Line[] {
  const rows = plan.order.map((node, index) => [
    line(String(index + 1)),
    line(node.nodeId, 'bold'),
    line(node.role),
    line(releaseText(node.from)),
    targetCell(plan, node),
    line(node.address),
  ]);
  return table(['#', 'NODE', 'ROLE', 'CURRENT', 'TARGET', 'ADDRESS'], rows, '  ');
}

function targetCell(plan: UpdatePlan, node: UpdatePlan['order'][number]): Line {
  if (node.left) return line(`left out: ${node.left}`, 'warn');
  return node.skip ? line('up to date', 'dim') : line(releaseText(plan.target));
}

function bullets(texts: string[]): Line[] {
  return texts.map((text) => line(`  - ${text}`));
}

/** "  node-stale n3: seen …" and below it what was wanted and what to do. */
export function refusalLines(refusal: Refusal): Line[] {
  const rows: Line[] = [
    [
      span('  '),
      span(refusal.code, 'bad'),
      span(refusal.nodeId ? ` ${refusal.nodeId}` : '', 'bold'),
      span(`: ${refusal.seen}`),
    ],
    [span('    wanted: ', 'dim'), span(refusal.wanted)],
  ];
  if (refusal.next) rows.push([span('    next:   ', 'dim'), span(refusal.next)]);
  return rows;
}
