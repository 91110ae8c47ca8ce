/**
 * Computes the timeline of an update from its record and events, for reports and the page. A segment lasts until the
 * next one begins, so a lane has gaps only where the node was idle.
 */
import type { StepKind, UpdateEvent, UpdateRecord } from '../../cluster/update/record.ts';
import type { Session } from '../session.ts';
import { describeWait } from '../waits.ts';

/**
 * The kinds of segments, named as in the report. `health` lasts from the switch until the node is healthy, and
 * `stability` until it is stable. During `wait` no node is active, for example while a canary waits for an operator.
 */
export const segmentKinds = [
  'stage',
  'drain',
  'activate',
  'health',
  'stability',
  'commit',
  'rollback',
  'wait',
] as const;
export type SegmentKind = (typeof segmentKinds)[number];

export interface Segment {
  part: SegmentKind;
  /** Time since the start of the update. */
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
  stretches: Segment[];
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

const beginsWith: Partial<Record<StepKind, SegmentKind>> = {
  stage: 'stage',
  drain: 'drain',
  activate: 'activate',
  trial: 'stability',
  commit: 'commit',
  rollback: 'rollback',
};
/** In these phases a node is idle or done. */
const idlePhases = ['staged', 'committed', 'skipped', 'rolled-back', 'failed'];

const minWaitMs = 1_000;

export function timelineOf(record: UpdateRecord, events: readonly UpdateEvent[]): Timeline {
  const beganMs = Date.parse(record.startedAt);
  const phases = new Map(record.tasks.map(({ nodeId, phase }) => [nodeId, phase]));
  const lanes = new Map<string, Lane>();
  const open = new Map<string, Segment>();
  const marks: Mark[] = [];
  /** The last observation of each wait, by segment. */
  const waits = new Map<Segment, Map<string, string>>();
  let lastMs = 0;

  const end = (nodeId: string, atMs: number): void => {
    const segment = open.get(nodeId);
    if (segment !== undefined) segment.toMs = atMs;
    open.delete(nodeId);
  };
  const begin = (nodeId: string, part: SegmentKind, atMs: number): void => {
    // A retry continues the same segment.
    if (open.get(nodeId)?.part === part) return;
    end(nodeId, atMs);
    const segment: Segment = { part, fromMs: atMs, toMs: atMs, waitedFor: [] };
    open.set(nodeId, segment);
    lanes.get(nodeId)?.stretches.push(segment);
  };
  const noteWait = (segment: Segment | undefined, waiting: NonNullable<UpdateEvent['waiting']>): void => {
    if (segment === undefined) return;
    const latest = waits.get(segment) ?? new Map<string, string>();
    const what = describeWait(waiting);
    // Deleting first moves a repeated wait to the end.
    latest.delete(what);
    waits.set(segment, latest.set(what, `${what}: ${waiting.seen}`));
    segment.waitedFor = [...latest.values()];
  };

  for (const [nodeId, phase] of phases) lanes.set(nodeId, { nodeId, phase, stretches: [] });
  const updateLane: Lane = { nodeId: '', phase: '', stretches: [] };
  lanes.set('', updateLane);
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
    // A reboot has no event for the step that begins this phase.
    if (record.reboot && event.phase === 'trial') begin(nodeId, 'stability', lastMs);
    if (event.phase !== undefined && idlePhases.includes(event.phase)) end(nodeId, lastMs);
    if (event.waiting === undefined) continue;
    if (open.get(nodeId)?.part === 'activate') begin(nodeId, 'health', lastMs);
    noteWait(open.get(nodeId), event.waiting);
  }
  const endedMs = record.endedAt === '' ? lastMs : Math.max(lastMs, Date.parse(record.endedAt) - beganMs);
  for (const nodeId of [...open.keys()]) end(nodeId, endedMs);
  // Short gaps between two nodes do not count as waits.
  updateLane.stretches = updateLane.stretches.filter(({ fromMs, toMs }) => toMs - fromMs >= minWaitMs);
  if (updateLane.stretches.length === 0) lanes.delete('');
  return { updateId: record.id, totalMs: Math.max(1, endedMs), lanes: [...lanes.values()], marks };
}

/**
 * Reads all events of an update so far, even if it is still running. Throws ClusterError.
 * @param known events that were already read
 */
export async function readUpdateEvents(
  { control }: { control: Pick<Session['control'], 'watch'> },
  { id, lastEvent }: UpdateRecord,
  known: readonly UpdateEvent[] = [],
): Promise<UpdateEvent[]> {
  const after = known.at(-1)?.number ?? 0;
  const events = [...known];
  if (lastEvent <= after) return events;
  const stop = new AbortController();
  for await (const event of control.watch(id, after, stop.signal)) {
    events.push(event);
    if (event.number >= lastEvent) break;
  }
  stop.abort();
  return events;
}
