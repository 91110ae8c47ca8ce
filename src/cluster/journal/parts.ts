/** The layout of a running update in the store: a head and one key per node (P12), or a single value (P11). */
import { keys } from '../../base/store-keys.ts';
import type { KeyValue, Op } from '../../ports/store.ts';
import { speaks } from '../update/features.ts';
import type { NodeTask, UpdateRecord } from '../update/record.ts';
import { type Head, type NodeTasks, parseNodeTasks } from './record-schema.ts';

/** The name of a head's set of tasks, or null if the record is stored as a single value. */
export type TaskSet = string | null;

/** @param name the name for a new set */
export const setFor = (record: UpdateRecord, name: string): TaskSet =>
  speaks(record, 'record in parts') ? name : null;

/** Returns the write of the running update's key. */
export function headOp(record: UpdateRecord, set: TaskSet): Op {
  if (set === null) return { put: keys.update, value: JSON.stringify(record) };
  const { tasks, ...rest } = record;
  const head: Head = { ...rest, v: 2, set, nodes: new Set(tasks.map(({ nodeId }) => nodeId)).size };
  return { put: keys.update, value: JSON.stringify(head) };
}

/**
 * Returns one write for each node whose tasks changed. Tasks are immutable, so they are compared by identity.
 * Returns null if a node has no task left. That needs a new set, because keys are never removed from one.
 */
export function taskOps(set: TaskSet, before: readonly NodeTask[], after: UpdateRecord): Op[] | null {
  if (set === null || before === after.tasks) return [];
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

/** Returns the tasks in update order. `known` caches the tasks by key and is updated from `changed`. */
export function tasksOf(known: Map<string, NodeTasks>, changed: KeyValue[]): NodeTask[] {
  for (const { key, value } of changed) known.set(key, parseNodeTasks(value));
  const all = [...known.values()].flat();
  return all.sort(([one], [other]) => one - other).map(([, task]) => task);
}
