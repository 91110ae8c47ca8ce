/**
 * The record of a rollout in the store: its schema, its layout and a cached reader.
 * Values are validated once, here. Unknown fields and values are kept, because builds read each other's records (P11).
 * A running rollout is stored as a small head and one key per node, so a step writes the same amount with 1,000 nodes
 * as with 3 (P12). An ended one is a single value.
 * All writers compare the head, and it changes in the same revision as any task. The reader always reads the head
 * linearizably, and then fetches only the tasks that have changed.
 */

import { z } from 'zod';
import { parseAs } from '../../base/parse-as.ts';
import { releaseRefSchema } from '../../base/release-ref.ts';
import type { JournalKeys } from '../../base/store-keys.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import type { KeyValue, Op, Store } from '../../ports/store.ts';
import type { Rollout, RolloutEvent, Task } from '../record.ts';

const failureSchema = z.looseObject({ nodeId: z.string(), kind: z.string(), seen: z.string(), wanted: z.string() });
const taskSchema = z.looseObject({
  nodeId: z.string(),
  address: z.string(),
  role: z.string(),
  from: releaseRefSchema.nullable(),
  to: z.string(),
  direction: z.string(),
  phase: z.string(),
  incarnationBefore: z.string(),
  incarnationTrial: z.string(),
  durations: z.record(z.string(), z.number()),
  failure: failureSchema.nullable(),
});
const common = {
  service: z.string(),
  id: z.string(),
  state: z.string(),
  target: releaseRefSchema,
  options: z.looseObject({ healthTimeoutMs: z.number() }),
  lastEvent: z.int(),
  epoch: z.number(),
  protocol: z.int().nonnegative().optional(),
  waiting: z.looseObject({ code: z.string().optional(), values: z.array(z.string()).optional() }).nullish(),
};
const record = z.looseObject({ v: z.literal(1), ...common, tasks: z.array(taskSchema) });
const headSchema = z.looseObject({ v: z.literal(2), ...common, set: z.string().min(1), nodes: z.int() });
const running = z.discriminatedUnion('v', [record, headSchema]);
const nodeTasks = z.array(z.tuple([z.int().nonnegative(), taskSchema]));

/** A record without its tasks. */
export type Head = Omit<Rollout, 'v' | 'tasks'> & {
  v: 2;
  /** The name of its set of tasks; `nodes` is the number of keys in that set. */
  set: string;
  nodes: number;
};

/** The tasks of one node, each with its position among all tasks. A revert adds a second task. */
export type NodeTasks = [number, Task][];
const event = z.looseObject({ number: z.int(), updateId: z.string(), kind: z.string(), text: z.string() });

/** @throws ClusterError 'internal' that names the field */
function parse<T>(schema: z.ZodType, text: string, what: string): T {
  const parsed = parseAs(text, schema);
  if ('value' in parsed) return parsed.value as T;
  const next = 'it is damaged or was written by a newer build; use a node that runs the newest build';
  throw new ClusterError('internal', `${what} is not readable by this build`, { seen: parsed.problem, next });
}

export const parseRecord = <R extends Rollout>(text: string): R => parse<R>(record, text, "the update's record");
/** Parses the value of the running rollout's key: a full record or a head. */
export const parseRunningRecord = (text: string): Rollout | Head =>
  parse<Rollout | Head>(running, text, "the update's record");
const parseNodeTasks = (text: string): NodeTasks => parse<NodeTasks>(nodeTasks, text, "a node's task list");
export const parseEvent = <E extends RolloutEvent>(text: string): E => parse<E>(event, text, 'an event of the update');

/** Returns the write of the running rollout's key. */
export function headOp(keys: JournalKeys, record: Rollout, set: string): Op {
  const { tasks, ...rest } = record;
  const head: Head = { ...rest, v: 2, set, nodes: new Set(tasks.map(({ nodeId }) => nodeId)).size };
  return { put: keys.update, value: JSON.stringify(head) };
}

/**
 * Returns one write for each node whose tasks changed. Tasks are immutable, so they are compared by identity.
 * Returns null if a node has no task left. That needs a new set, because keys are never removed from one.
 */
export function taskOps(keys: JournalKeys, set: string, before: readonly Task[], after: Rollout): Op[] | null {
  if (before === after.tasks) return [];
  const changed = new Set<string>();
  for (let at = 0; at < Math.max(before.length, after.tasks.length); at += 1) {
    const [was, is] = [before[at], after.tasks[at]];
    if (was === is) continue;
    for (const task of [was, is]) if (task !== undefined) changed.add(task.nodeId);
  }
  if (changed.size === 0) return [];
  const byNode = new Map<string, NodeTasks>([...changed].map((nodeId) => [nodeId, []]));
  after.tasks.forEach((task, at) => void byNode.get(task.nodeId)?.push([at, task]));
  if ([...byNode.values()].some((tasks) => tasks.length === 0)) return null;
  return [...byNode].map(([nodeId, tasks]) => ({
    put: keys.task(after.id, set, nodeId),
    value: JSON.stringify(tasks),
  }));
}

/** Returns the tasks in their order. `known` caches the tasks by key and is updated from `changed`. */
function tasksOf(known: Map<string, NodeTasks>, changed: KeyValue[]): Task[] {
  for (const { key, value } of changed) known.set(key, parseNodeTasks(value));
  const all = [...known.values()].flat();
  return all.sort(([one], [other]) => one - other).map(([, task]) => task);
}

/** The record of the running rollout, with its revision and layout in the store. */
export interface Current<R extends Rollout> {
  record: R;
  /** The revision of the key that every writer compares. */
  modRevision: number;
  /** The name of its set of tasks. null for the single value that 0.1.0 stored, until the next write splits it. */
  set: string | null;
}

export interface RunningRecord<R extends Rollout> {
  /** Returns null if no rollout is running. Throws 'operator-needed' if this build cannot read the record (P11). */
  read(): Promise<Current<R> | null>;
  /** Returns the cached record. It may be stale, so a write based on it must compare its revision. */
  known(): Current<R> | null;
  /** Caches a record that was written. null clears the cache when the state is unknown. */
  note(current: Current<R> | null): void;
}

export function createRunningRecord<R extends Rollout>(deps: {
  store: Store;
  selfNodeId: string;
  keys: JournalKeys;
}): RunningRecord<R> {
  const { store, selfNodeId, keys } = deps;
  let known: Current<R> | null = null;

  const withTasks = async (head: Head, modRevision: number): Promise<Current<R> | null> => {
    const same = known?.record.id === head.id && known.set === head.set ? known : null;
    const prefix = keys.taskSet(head.id, head.set);
    const { changed, count } = await store.changes(prefix, same?.modRevision ?? 0);
    // The head and its tasks change together. A newer task or a different count means that this head is stale.
    if (count !== head.nodes || changed.some((kv) => kv.modRevision > modRevision)) return null;
    const before = new Map<string, NodeTasks>();
    same?.record.tasks.forEach((task, at) => {
      const key = keys.task(head.id, head.set, task.nodeId);
      before.getOrInsert(key, []).push([at, task]);
    });
    const { set, nodes: _, ...rest } = head;
    return { record: { ...rest, v: 1, tasks: tasksOf(before, changed) } as R, modRevision, set };
  };

  const read = async (): Promise<Current<R> | null> => {
    for (;;) {
      const kv = await store.get(keys.update);
      if (kv === null) known = null;
      if (kv === null || known?.modRevision === kv.modRevision) return known;
      const found = parseRunning(kv, selfNodeId);
      const { modRevision } = kv;
      const current =
        found.v === 1 ? { record: found as R, modRevision, set: null } : await withTasks(found, modRevision);
      if (current === null) continue;
      known = current;
      return current;
    }
  };

  return {
    read,
    known: () => known,
    note: (current) => {
      known = current;
    },
  };
}

/** This build must not change or end a record that it cannot read, so it reports the problem to the operator. */
function parseRunning({ value }: KeyValue, selfNodeId: string): Rollout | Head {
  try {
    return parseRunningRecord(value);
  } catch (thrown) {
    const { message, detail } = asClusterError(thrown);
    throw new ClusterError(
      'operator-needed',
      `the build on ${selfNodeId} cannot read the record of the running update`,
      {
        nodeId: selfNodeId,
        seen: detail.seen ?? message,
        wanted: 'a record that this build can read',
        next: 'restart the leader\'s daemon so that a node with the build that wrote the record takes over, and check `claudecluster status`. A node on trial rolls back automatically. If no build can read the record, see docs/operating/troubleshooting.md, "A record that cannot be read"',
      },
      thrown,
    );
  }
}

export function unlessUnreadable(thrown: unknown): ClusterError {
  const error = asClusterError(thrown);
  if (error.code !== 'operator-needed') throw error;
  return error;
}
