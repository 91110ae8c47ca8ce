/** Reads and caches the record of the running update. */
import { keys } from '../../base/store-keys.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import type { KeyValue, Store } from '../../ports/store.ts';
import type { UpdateRecord } from '../update/record.ts';
import { type TaskSet, tasksOf } from './parts.ts';
import { type Head, type NodeTasks, parseRunningRecord } from './record-schema.ts';

/** The record of the running update, with its revision and layout in the store. */
export interface Current {
  record: UpdateRecord;
  /** The revision of the key that every writer compares. */
  modRevision: number;
  set: TaskSet;
}

export interface RunningRecord {
  /** Returns null if no update is running. Throws 'operator-needed' if this build cannot read the record (P11). */
  read(): Promise<Current | null>;
  /** Returns the cached record. It may be stale, so a write based on it must compare its revision. */
  known(): Current | null;
  /** Caches a record that was written. null clears the cache when the state is unknown. */
  note(current: Current | null): void;
}

export function createRunningRecord(deps: { store: Store; selfNodeId: string }): RunningRecord {
  const { store, selfNodeId } = deps;
  let known: Current | null = null;

  const withTasks = async (head: Head, modRevision: number): Promise<Current | null> => {
    const same = known?.record.id === head.id && known.set === head.set ? known : null;
    const prefix = keys.taskSet(head.id, head.set);
    const { changed, count } = await store.changes(prefix, same?.modRevision ?? 0);
    // The head and its tasks change together. A newer task or a different count means that this head is stale.
    if (count !== head.nodes || changed.some((kv) => kv.modRevision > modRevision)) return null;
    const before = new Map<string, NodeTasks>();
    same?.record.tasks.forEach((task, at) => {
      const key = keys.task(head.id, head.set, task.nodeId);
      before.set(key, [...(before.get(key) ?? []), [at, task]]);
    });
    const { set, nodes: _, ...rest } = head;
    return { record: { ...rest, v: 1, tasks: tasksOf(before, changed) }, modRevision, set };
  };

  const read = async (): Promise<Current | null> => {
    for (;;) {
      const kv = await store.get(keys.update);
      if (kv === null) known = null;
      if (kv === null || known?.modRevision === kv.modRevision) return known;
      const found = parseRunning(kv, selfNodeId);
      const { modRevision } = kv;
      const current = found.v === 1 ? { record: found, modRevision, set: null } : await withTasks(found, modRevision);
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
function parseRunning({ value }: KeyValue, selfNodeId: string): UpdateRecord | Head {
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
        next: 'restart the leader\'s daemon so that a node with the build that wrote the record takes over, and check `claudecluster status`. A node on trial rolls back automatically. If no build can read the record, see docs/troubleshooting.md, "A record that cannot be read"',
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
