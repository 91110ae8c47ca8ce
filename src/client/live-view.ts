/**
 * The live view of an update on a terminal: a summary and one line per node. The view is a plain value that records and
 * events change and a pure function draws. All times in it come from this machine's monotonic clock.
 */

import { sum } from '../base/sum.ts';
import type { ClusterStatus } from '../cluster/control/status.ts';
import type { StepKind, UpdateEvent, UpdateRecord } from '../cluster/update/record.ts';
import { inFlightPhases, type TaskPhase, type Waiting } from '../rollout/record.ts';
import { formatDuration } from './duration.ts';
import { rebootPhaseLabel } from './render/reboot.ts';
import { clusterLine } from './render/status.ts';
import { type Line, line, releaseText, type Style, span } from './render/text.ts';
import { describeWait, waitCode } from './waits.ts';

interface NodeView {
  nodeId: string;
  phase: TaskPhase;
  /** When the node was first seen in this phase. */
  sinceMs: number;
  /** Refines the phase: a `pending` node may be staging, and an `activating` one may be in its health check. */
  activity: 'staging' | 'health check' | null;
  /** The sum of its finished steps. */
  tookMs: number;
  /** True if the node is part of a revert. */
  reverts: boolean;
  /** Why the node failed, or ''. */
  failure: string;
}

export interface View {
  updateId: string;
  startedMs: number;
  status: ClusterStatus | null;
  record: UpdateRecord | null;
  nodes: NodeView[];
  waiting: { what: Waiting; atMs: number } | null;
  /** The text of the latest event, if it concerns the whole update. */
  message: string;
  /** Why no node responds, and since when. Null while connected. */
  disconnected: { why: string; sinceMs: number } | null;
  lastEvent: number;
}

export function startView(updateId: string, record: UpdateRecord | null, nowMs: number): View {
  const view: View = {
    updateId,
    startedMs: nowMs,
    status: null,
    record: null,
    nodes: [],
    waiting: null,
    message: '',
    disconnected: null,
    lastEvent: 0,
  };
  return record ? applyRecord(view, record, nowMs) : view;
}

/** Takes phases and durations from the record, unless the view has already seen newer events. */
export function applyRecord(view: View, record: UpdateRecord, nowMs: number): View {
  if (record.id !== view.updateId && view.updateId !== '') return view;
  if (record.lastEvent < view.lastEvent) return { ...view, record };
  const known = new Map(view.nodes.map((node) => [node.nodeId, node]));
  const tasks = new Map(record.tasks.map((task) => [task.nodeId, task]));
  const nodes = [...tasks.values()].map(({ nodeId, phase, durations, direction, failure }): NodeView => {
    const node = enterPhase(known.get(nodeId) ?? pendingNode(nodeId, nowMs), phase, nowMs);
    return {
      ...node,
      activity: phase === 'activating' && 'activate' in durations ? 'health check' : node.activity,
      tookMs: sum(Object.values(durations)),
      reverts: direction === 'back',
      failure: failure?.seen ?? '',
    };
  });
  // A wait that is read again keeps its arrival time. Otherwise every poll would restart the countdown.
  const isKnown = record.lastEvent === Math.max(view.lastEvent, view.record?.lastEvent ?? 0);
  const kept = isKnown && view.waiting?.what.waitedMs === record.waiting?.waitedMs ? view.waiting : null;
  const waiting = record.waiting ? { what: record.waiting, atMs: kept?.atMs ?? nowMs } : null;
  return { ...view, record, nodes, waiting, updateId: record.id };
}

export function applyStatus(view: View, status: ClusterStatus, nowMs: number): View {
  const next = { ...view, status, disconnected: null };
  return status.update ? applyRecord(next, status.update, nowMs) : next;
}

export function applyEvent(view: View, event: UpdateEvent, nowMs: number): View {
  const { nodeId } = event;
  const next: View = { ...view, disconnected: null, lastEvent: event.number, updateId: event.updateId };
  next.waiting = event.waiting ? { what: event.waiting, atMs: nowMs } : event.kind === 'waiting' ? view.waiting : null;
  next.message = nodeId === null && event.kind === 'step' ? event.text : '';
  // The record already includes a replayed event, which therefore must not move a node to an earlier phase.
  const isReplay = event.number <= (view.record?.lastEvent ?? 0);
  if (event.step?.kind === 'revert' && !isReplay) {
    next.nodes = view.nodes.map((node) =>
      node.phase === 'committed' ? { ...pendingNode(node.nodeId, nowMs), reverts: true } : node,
    );
  }
  // A new leader need not be one of the nodes that are updated.
  if (nodeId === null || event.kind === 'leader') return next;
  const known = view.nodes.find((node) => node.nodeId === nodeId);
  const node = known ?? pendingNode(nodeId, nowMs);
  const changed = withActivity(isReplay ? node : advanceNode(node, event, nowMs), event, nowMs);
  next.nodes = known ? view.nodes.map((each) => (each === known ? changed : each)) : [...view.nodes, changed];
  return next;
}

export function applyDisconnect(view: View, why: string, nowMs: number): View {
  return { ...view, disconnected: { why, sinceMs: view.disconnected?.sinceMs ?? nowMs } };
}

function pendingNode(nodeId: string, nowMs: number): NodeView {
  return { nodeId, phase: 'pending', sinceMs: nowMs, activity: null, tookMs: 0, reverts: false, failure: '' };
}

function enterPhase(node: NodeView, phase: TaskPhase, nowMs: number): NodeView {
  return node.phase === phase ? node : { ...node, phase, sinceMs: nowMs, activity: null };
}

/** These steps change the phase without an event of kind `phase`. */
const phaseByStep: Partial<Record<StepKind, TaskPhase>> = {
  drain: 'draining',
  activate: 'activating',
  rollback: 'rolling-back',
};

function advanceNode(node: NodeView, { phase, step, failure }: UpdateEvent, nowMs: number): NodeView {
  const next = enterPhase(node, phase ?? (step && phaseByStep[step.kind]) ?? node.phase, nowMs);
  return failure ? { ...next, failure: failure.seen } : next;
}

function withActivity(node: NodeView, { step, waiting }: UpdateEvent, nowMs: number): NodeView {
  if (node.activity !== null) return node;
  if (node.phase === 'pending' && step?.kind === 'stage') return { ...node, activity: 'staging', sinceMs: nowMs };
  if (node.phase === 'activating' && waiting && waitCode(waiting) === 'health')
    return { ...node, activity: 'health check' };
  return node;
}

interface PhaseStyle {
  mark: string;
  label: string;
  style: Style;
  /** If the terminal is too short for all nodes, those with the lowest rank are shown. */
  rank: number;
}

const phaseStyles: Record<TaskPhase, PhaseStyle> = {
  pending: { mark: '·', label: 'pending', style: 'dim', rank: 3 },
  staged: { mark: '·', label: 'staged', style: 'plain', rank: 3 },
  draining: { mark: '▸', label: 'draining', style: 'warn', rank: 2 },
  activating: { mark: '▸', label: 'activating', style: 'warn', rank: 2 },
  trial: { mark: '▸', label: 'on trial', style: 'warn', rank: 2 },
  committed: { mark: '✓', label: 'committed', style: 'good', rank: 4 },
  'rolling-back': { mark: '↺', label: 'rolling back', style: 'bad', rank: 1 },
  'rolled-back': { mark: '↺', label: 'rolled back', style: 'bad', rank: 1 },
  failed: { mark: '✗', label: 'failed', style: 'bad', rank: 1 },
  skipped: { mark: '–', label: 'skipped', style: 'dim', rank: 4 },
};

function styleOf({ phase, activity, reverts }: NodeView): PhaseStyle {
  // A phase that only a newer build knows is shown under its own name.
  if (activity !== null || !(phase in phaseStyles)) return { ...phaseStyles.activating, label: activity ?? phase };
  return reverts && phase === 'committed' ? { ...phaseStyles.committed, label: 'reverted' } : phaseStyles[phase];
}

/** Redraws are infrequent, so that a terminal on a slow connection keeps up. */
export const redrawMs = 200;
/** Shorter interruptions are normal, because every update restarts the leader. */
export const disconnectWarningMs = 10_000;
/** Columns of a node's line that hold mark, phase and time. The name gets the rest, but at least `minNameWidth`. */
const fixedWidth = 29;
const minNameWidth = 8;

/** Draws the view at `nowMs` for a terminal of this size. Each line starts with what matters most, as its end may be cut. */
export function viewLines(
  view: View,
  nowMs: number,
  rows = Number.POSITIVE_INFINITY,
  columns = Number.POSITIVE_INFINITY,
): Line[] {
  const head = headLines(view, nowMs);
  const tail = tailLines(view, nowMs);
  const shown = visibleNodes(view, rows - head.length - tail.length);
  const longest = shown.reduce((most, { nodeId }) => Math.max(most, nodeId.length), 0);
  const nameWidth = Math.min(longest, Math.max(minNameWidth, columns - fixedWidth));
  const hidden = view.nodes.length - shown.length;
  const more = hidden === 0 ? [] : [line(`  … ${hidden} more nodes`, 'dim')];
  const nodes = shown.map((node) => nodeLine(view, node, nameWidth, nowMs));
  return [...head, ...nodes, ...more, ...tail].slice(0, Math.max(1, rows));
}

/** The nodes that fit into `rows` lines, in update order. The node that the update waits for is always among them. */
function visibleNodes({ nodes, waiting }: View, rows: number): NodeView[] {
  if (nodes.length <= rows) return nodes;
  const rankOf = (node: NodeView): number => (node.nodeId === waiting?.what.nodeId ? 0 : styleOf(node).rank);
  const chosen = new Set(nodes.toSorted((one, other) => rankOf(one) - rankOf(other)).slice(0, Math.max(1, rows - 1)));
  return nodes.filter((node) => chosen.has(node));
}

function headLines(view: View, nowMs: number): Line[] {
  const { record, disconnected, status } = view;
  const reverting = view.nodes.filter(({ reverts }) => reverts);
  const counted = reverting.length > 0 ? reverting : view.nodes;
  const done = counted.filter(({ phase }) => phase === 'committed' || phase === 'skipped').length;
  const failed = view.nodes.filter(({ phase }) => phase === 'failed' || phase === 'rolled-back').length;
  const summary = line(`${done} of ${counted.length} ${reverting.length > 0 ? 'reverted' : 'done'}`, 'bold');
  if (failed > 0) summary.push(span(`, ${failed} failed`, 'bad'));
  if (record && !['running', 'done', 'reverting', 'reverted'].includes(record.state)) {
    summary.push(span(`, ${record.state}`, 'warn'));
  }
  if (record?.requested) summary.push(span(`, ${record.requested} requested`, 'warn'));
  summary.push(span(`, ${wholeSeconds(nowMs - view.startedMs)} elapsed`));
  const to = record ? ` to ${releaseText(record.target)}` : '';
  summary.push(span(record?.reboot ? `   reboot ${view.updateId}` : `   update ${view.updateId}${to}`, 'dim'));
  if (disconnected && nowMs - disconnected.sinceMs >= disconnectWarningMs) {
    const since = wholeSeconds(nowMs - disconnected.sinceMs);
    return [summary, [span(`no response from the cluster for ${since}: `, 'warn'), span(disconnected.why)]];
  }
  return status ? [summary, clusterLine(status)] : [summary];
}

function nodeLine(view: View, node: NodeView, nameWidth: number, nowMs: number): Line {
  const { mark, label: ofUpdate, style } = styleOf(node);
  const label = view.record?.reboot ? rebootPhaseLabel(node.phase) : ofUpdate;
  const waiting = view.waiting?.what.nodeId === node.nodeId ? view.waiting : null;
  // A view that attaches late has missed the start of the phase, but the leader reports how long it has waited.
  const waitedMs = waiting ? waiting.what.waitedMs + nowMs - waiting.atMs : 0;
  let time = '';
  if (node.activity !== null || inFlightPhases.includes(node.phase)) {
    time = wholeSeconds(Math.max(nowMs - node.sinceMs, waitedMs));
  } else if (waiting) time = wholeSeconds(waitedMs);
  else if (node.phase === 'committed' && node.tookMs > 0) time = wholeSeconds(node.tookMs);
  // For these two waits the label already says what the update waits for.
  const isCheck = waiting !== null && ['health', 'stability'].includes(waitCode(waiting.what));
  let detail = node.failure;
  if (waiting) detail = isCheck ? `${waiting.what.seen}${timeoutText(view, nowMs)}` : waitingText(view, nowMs);
  return [
    span(`  ${mark} `, style),
    span(fitName(node.nodeId, nameWidth), 'bold'),
    span(`  ${label.padEnd(12)}`, style),
    span(`  ${time.padStart(3)}  ${detail}`.trimEnd()),
  ];
}

/** Shortens a name in the middle, because host names tend to differ at either end. */
function fitName(name: string, width: number): string {
  if (name.length <= width) return name.padEnd(width);
  const end = Math.floor(width / 2);
  return `${name.slice(0, width - end - 1)}…${name.slice(-end)}`;
}

/** "12s", "2m 05s". Fractions would change the line at every redraw. */
export function wholeSeconds(ms: number): string {
  const seconds = Math.max(0, Math.floor(ms / 1000));
  return seconds < 60 ? `${seconds}s` : formatDuration(seconds * 1000);
}

function tailLines(view: View, nowMs: number): Line[] {
  const isOfNode = view.nodes.some(({ nodeId }) => nodeId === view.waiting?.what.nodeId);
  if (view.waiting && !isOfNode) return [line(`  ${waitingText(view, nowMs)}`)];
  return view.message && !view.waiting ? [line(`  ${view.message}`, 'dim')] : [];
}

/** Time until the current wait times out. Null if there is no wait, or if it has no timeout. */
export function waitingLeftMs({ waiting }: Pick<View, 'waiting'>, nowMs: number): number | null {
  if (!waiting) return null;
  const { what, atMs } = waiting;
  if (what.atMostMs === 0) return null;
  return Math.max(0, what.atMostMs - what.waitedMs - (nowMs - atMs));
}

function timeoutText(view: Pick<View, 'waiting'>, nowMs: number): string {
  const leftMs = waitingLeftMs(view, nowMs);
  return leftMs === null ? '' : ` (${wholeSeconds(leftMs)} left)`;
}

/** "waiting for n2 to be stable (31s left): 2 of 3 heartbeats", or '' if there is no wait. */
export function waitingText(view: Pick<View, 'waiting'>, nowMs: number): string {
  if (!view.waiting) return '';
  const { what } = view.waiting;
  return `waiting for ${describeWait(what)}${timeoutText(view, nowMs)}: ${what.seen}`;
}

/** The text of an event, prefixed with its node unless the text names it. */
export function eventText({ nodeId, text }: UpdateEvent): string {
  return nodeId === null || text.includes(nodeId) ? text : `${nodeId}: ${text}`;
}
