/** The plan of a move, and the line of each part that it has finished. Pure. */
import { formatBytes } from '../../client/duration.ts';
import { type Line, line, span } from '../../client/render/text.ts';
import { refusalLines } from '../../client/render/update-plan.ts';
import { noteLine } from '../../client/services/plan-text.ts';
import { healthyText, labelled } from '../../client/services/result-text.ts';
import { listText, secondsText } from '../../client/services/words.ts';
import type { UpdateRecord } from '../../cluster/update/record.ts';
import { heldMsMax, type MovePhase, type MovePlan, type MoveView } from '../../deploy/snapshots/move/api.ts';

/** @param login where ssh installs the missing packages */
export function movePlanLines(plan: MovePlan, login?: string): Line[] {
  const { service, to, refusals, missingPackages, notes } = plan;
  if (refusals.length > 0)
    return [
      [span(`Refused to move ${service} to ${to}.`, 'bad'), span(' Its data is unchanged.')],
      ...refusals.flatMap(refusalLines),
    ];
  return [
    ...(plan.usesOldCopy ? oldCopyLines(plan) : [...subjectLines(plan), line(effectsText(plan))]),
    ...(login ? [line(`First, this installs ${listText(missingPackages)} on ${to}, through ssh to ${login}.`)] : []),
    ...notes.map(noteLine),
  ];
}

const dataText = (holds: string[], bytes: number): string => `${listText(holds)} (${formatBytes(bytes)})`;

function subjectLines({ service, from, to, services, bytes }: MovePlan): Line[] {
  const route = `will move from ${from} to ${to}`;
  if (services.length === 1) {
    const holds = services.flatMap((one) => one.holds);
    const data = holds.length === 0 ? '. It has no data' : `, with its ${dataText(holds, bytes)}`;
    return [line(`${service} ${route}${data}.`, 'bold')];
  }
  const width = Math.max(...services.map(({ name }) => name.length));
  return [
    line(`${listText(services.map(({ name }) => name))} ${route}, because \`uses\` or \`routes\` tie them:`, 'bold'),
    ...services.map(({ name, holds, bytes }) =>
      line(`  ${name.padEnd(width)}  ${holds.length === 0 ? 'no data' : dataText(holds, bytes)}`),
    ),
  ];
}

function effectsText({ from, services, pauseMs }: MovePlan): string {
  const running = services.filter(({ isStopped }) => !isStopped);
  const isHeld = running.some(({ domains }) => domains.length > 0);
  const pause = isHeld ? 'Requests will wait' : `${listText(running.map(({ name }) => name))} will be down`;
  const afterwards = [
    services.some(({ holds }) => holds.length > 0) && 'keeps the old data',
    services.some(({ domains }) => domains.length > 0) && 'forwards visitors',
  ].filter(Boolean);
  return [
    running.length > 0 && `${pause} for about ${secondsText(Math.max(1_000, Math.round(pauseMs / 1_000) * 1_000))}.`,
    isHeld && pauseMs > heldMsMax && `They fail after ${heldMsMax / 1_000}s.`,
    afterwards.length > 0 && `${from} ${afterwards.join(', and ')}.`,
    running.length + afterwards.length === 0 && 'Nothing runs, so nothing is interrupted.',
  ]
    .filter(Boolean)
    .join(' ');
}

function oldCopyLines({ from, to, services }: MovePlan): Line[] {
  const names = listText(services.map(({ name }) => name));
  return [
    line(`${names} will start on ${to}, on the old copy of the data that an earlier move has left there.`, 'bold'),
    line(`Everything that was written since that move is lost. It was on ${from}, which has left the cluster.`, 'bad'),
  ];
}

/** A part has one progress bar, and ends with one line. */
export type Part = 'copy' | 'stop' | 'start' | 'revert';

const parts: Record<MovePhase, Part | null> = {
  copying: 'copy',
  stopping: 'stop',
  sealing: 'stop',
  swapping: 'start',
  starting: 'start',
  reverting: 'revert',
  moved: null,
  unhealthy: null,
  failed: null,
  'too-slow': null,
};

/** Returns null once the move has ended, and for a phase of a newer leader. */
export const partOf = ({ phase }: MoveView): Part | null => parts[phase] ?? null;

export function verbOf({ from, to, usesOldCopy }: MoveView, part: Part): string {
  return {
    copy: usesOldCopy ? `preparing ${to}` : `copying to ${to}`,
    stop: `stopping on ${from}`,
    start: `starting on ${to}`,
    revert: `starting again on ${from}`,
  }[part];
}

const hostLine = ({ from, to }: MoveView, nodeId: string, text: Line): Line =>
  labelled(nodeId, Math.max(from.length, to.length) + 1, text);
const doneLine = (view: MoveView, nodeId: string, text: string): Line =>
  hostLine(view, nodeId, [span('✓ ', 'good'), span(text)]);

/** Like the next one, it returns no line before that part has succeeded. */
export function copiedLines(view: MoveView): Line[] {
  const { copiedBytes, services, stopped, to } = view;
  if (copiedBytes === undefined) return [];
  const serving = services.filter((name) => !stopped.includes(name));
  const meanwhile = serving.length === 0 ? '' : ` while ${listText(serving)} served`;
  return [doneLine(view, to, `copied ${formatBytes(copiedBytes)}${meanwhile}`)];
}

export function stoppedLines(view: MoveView): Line[] {
  const { lastBytes, from } = view;
  if (lastBytes === undefined) return [];
  const copied = lastBytes === 0 ? 'nothing more to copy' : `copied the last ${formatBytes(lastBytes)}`;
  return [doneLine(view, from, `stopped; ${copied}`)];
}

/** @param record of the deployment that has started the service on the target, or null if it is unknown */
export function startedLines(view: MoveView, service: string, record: UpdateRecord | null): Line[] {
  const task = record?.tasks.find(({ nodeId, phase }) => nodeId === view.to && phase === 'committed');
  const text = record && task ? healthyText(record, task) : 'healthy';
  return [doneLine(view, view.to, view.services.length === 1 ? text : `${service}: ${text}`)];
}

export function revertedLines(view: MoveView): Line[] {
  if (view.sourceMayBeDown || view.stopped.length === view.services.length) return [];
  return [hostLine(view, view.from, [span('↺ ', 'warn'), span('serves again')])];
}
