/**
 * Computes the timeline of an update from its record and events, for reports and the page. A segment lasts until the
 * next one begins, so a lane has gaps only where the node was idle.
 */
import type { UpdateEvent } from '../../cluster/update/event.ts';
import type { UpdateRecord } from '../../cluster/update/record.ts';
import type { StepKind } from '../../cluster/update/step.ts';
import { describeWait } from '../../cluster/update/waits.ts';

/**
 * The kinds of segments, named as in the report. `health` lasts from the switch until the node is healthy, and
 * `stability` until it is stable. During `wait` no node is active, for example while a canary waits for an operator.
 */
export const parts = ['stage', 'drain', 'activate', 'health', 'stability', 'commit', 'rollback', 'wait'] as const;
export type Part = (typeof parts)[number];

export interface Stretch {
  part: Part;
  /** Since the update began, ms. */
  fromMs: number;
  toMs: number;
  /** The waits during this segment, each with its last observation. */
  waitedFor: string[];
}

export interface Lane {
  /** '' for the lane with the waits of the whole update. */
  nodeId: string;
  /** The phase of the node's last task. */
  phase: string;
  stretches: Stretch[];
}

/** Something that happened to the update as a whole. */
export interface Mark {
  atMs: number;
  kind: 'leader' | 'failure' | 'asked';
  text: string;
}

export interface Timeline {
  updateId: string;
  totalMs: number;
  lanes: Lane[];
  marks: Mark[];
}

const beginsWith: Partial<Record<StepKind, Part>> = {
  stage: 'stage',
  drain: 'drain',
  activate: 'activate',
  trial: 'stability',
  commit: 'commit',
  rollback: 'rollback',
};
/** In these phases a node is idle or done. */
const restPhases = ['staged', 'committed', 'skipped', 'rolled-back', 'failed'];

const leastWaitMs = 1_000;

export function timelineOf(record: UpdateRecord, events: readonly UpdateEvent[]): Timeline {
  const beganMs = Date.parse(record.startedAt);
  const phases = new Map(record.tasks.map(({ nodeId, phase }) => [nodeId, phase]));
  const lanes = new Map<string, Lane>();
  const open = new Map<string, Stretch>();
  const marks: Mark[] = [];
  /** The last observation of each wait, by segment. */
  const waits = new Map<Stretch, Map<string, string>>();
  let lastMs = 0;

  const end = (nodeId: string, atMs: number): void => {
    const stretch = open.get(nodeId);
    if (stretch !== undefined) stretch.toMs = atMs;
    open.delete(nodeId);
  };
  const begin = (nodeId: string, part: Part, atMs: number): void => {
    // A retry continues the same segment.
    if (open.get(nodeId)?.part === part) return;
    end(nodeId, atMs);
    const stretch: Stretch = { part, fromMs: atMs, toMs: atMs, waitedFor: [] };
    open.set(nodeId, stretch);
    lanes.get(nodeId)?.stretches.push(stretch);
  };
  const noteWait = (stretch: Stretch | undefined, waiting: NonNullable<UpdateEvent['waiting']>): void => {
    if (stretch === undefined) return;
    const latest = waits.get(stretch) ?? new Map<string, string>();
    const what = describeWait(waiting);
    // Deleting first moves a repeated wait to the end.
    latest.delete(what);
    waits.set(stretch, latest.set(what, `${what}: ${waiting.seen}`));
    stretch.waitedFor = [...latest.values()];
  };

  for (const [nodeId, phase] of phases) lanes.set(nodeId, { nodeId, phase, stretches: [] });
  const whole: Lane = { nodeId: '', phase: '', stretches: [] };
  lanes.set('', whole);
  for (const event of events) {
    // The clocks of two leaders may differ, so an event is never placed before its predecessor.
    lastMs = Math.max(lastMs, Date.parse(event.at) - beganMs || 0);
    const { nodeId, kind, text } = event;
    if (kind === 'leader') marks.push({ atMs: lastMs, kind, text });
    if (kind === 'failure') marks.push({ atMs: lastMs, kind, text: nodeId === null ? text : `${nodeId}: ${text}` });
    if (event.step?.kind === 'revert') marks.push({ atMs: lastMs, kind: 'asked', text });
    // Any action ends a wait of the whole update.
    if (kind !== 'waiting') end('', lastMs);
    if (event.waiting !== undefined && open.size === 0) begin('', 'wait', lastMs);
    if (event.waiting !== undefined && open.has('')) noteWait(open.get(''), event.waiting);
    if (nodeId === null || !lanes.has(nodeId)) continue;
    const part = event.step === undefined ? undefined : beginsWith[event.step.kind];
    if (part !== undefined) begin(nodeId, part, lastMs);
    if (event.phase !== undefined && restPhases.includes(event.phase)) end(nodeId, lastMs);
    if (event.waiting === undefined) continue;
    if (open.get(nodeId)?.part === 'activate') begin(nodeId, 'health', lastMs);
    noteWait(open.get(nodeId), event.waiting);
  }
  const endedMs = record.endedAt === '' ? lastMs : Math.max(lastMs, Date.parse(record.endedAt) - beganMs);
  for (const nodeId of [...open.keys()]) end(nodeId, endedMs);
  // Short gaps between two nodes do not count as waits.
  whole.stretches = whole.stretches.filter(({ fromMs, toMs }) => toMs - fromMs >= leastWaitMs);
  if (whole.stretches.length === 0) lanes.delete('');
  return { updateId: record.id, totalMs: Math.max(1, endedMs), lanes: [...lanes.values()], marks };
}
