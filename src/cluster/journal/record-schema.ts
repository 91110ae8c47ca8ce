/**
 * Validates records read from the store. Unknown fields and values are kept, because builds read each other's (P11).
 */
import { z } from 'zod';
import { parseAs } from '../../base/parse-as.ts';
import { ClusterError } from '../../errors.ts';
import type { UpdateEvent } from '../update/event.ts';
import type { NodeTask, UpdateRecord } from '../update/record.ts';

const releaseRef = z.looseObject({ buildHash: z.string(), version: z.string(), gitCommit: z.string() });
const failure = z.looseObject({ nodeId: z.string(), kind: z.string(), seen: z.string(), wanted: z.string() });
const task = z.looseObject({
  nodeId: z.string(),
  address: z.string(),
  role: z.string(),
  from: releaseRef.nullable(),
  to: z.string(),
  direction: z.string(),
  phase: z.string(),
  incarnationBefore: z.string(),
  incarnationTrial: z.string(),
  durations: z.record(z.string(), z.number()),
  failure: failure.nullable(),
});
const common = {
  service: z.string(),
  id: z.string(),
  state: z.string(),
  target: z.looseObject({ buildHash: z.string(), version: z.string(), gitCommit: z.string() }),
  options: z.looseObject({ healthTimeoutMs: z.number() }),
  lastEvent: z.int(),
  epoch: z.number(),
  protocol: z.int().nonnegative().optional(),
  waiting: z.looseObject({ code: z.string().optional() }).nullish(),
};
const record = z.looseObject({ v: z.literal(1), ...common, tasks: z.array(task) });
const head = z.looseObject({ v: z.literal(2), ...common, set: z.string().min(1), nodes: z.int() });
const running = z.discriminatedUnion('v', [record, head]);
const nodeTasks = z.array(z.tuple([z.int().nonnegative(), task]));

/** A record without its tasks. */
export type Head = Omit<UpdateRecord, 'v' | 'tasks'> & {
  v: 2;
  /** The name of its set of tasks; `nodes` is the number of keys in that set. */
  set: string;
  nodes: number;
};

/** The tasks of one node, each with its position in the update order. A revert adds a second task. */
export type NodeTasks = [number, NodeTask][];
const event = z.looseObject({ number: z.int(), updateId: z.string(), kind: z.string(), text: z.string() });

/** @throws ClusterError 'internal' that names the field */
function parse<T>(schema: z.ZodType, text: string, what: string): T {
  const parsed = parseAs(text, schema);
  if ('value' in parsed) return parsed.value as T;
  const next = 'it is damaged or was written by a newer build; use a node that runs the newest build';
  throw new ClusterError('internal', `${what} is not readable by this build`, { seen: parsed.problem, next });
}

export const parseUpdateRecord = (text: string): UpdateRecord =>
  parse<UpdateRecord>(record, text, "the update's record");
/** Parses the value of the running update's key: a full record or a head. */
export const parseRunningRecord = (text: string): UpdateRecord | Head =>
  parse<UpdateRecord | Head>(running, text, "the update's record");
export const parseNodeTasks = (text: string): NodeTasks => parse<NodeTasks>(nodeTasks, text, "a node's task list");
export const parseUpdateEvent = (text: string): UpdateEvent =>
  parse<UpdateEvent>(event, text, 'an event of the update');
