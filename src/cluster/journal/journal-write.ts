/** Writes a change of the record, its events and all dependent keys in one transaction (P5, P10). */
import { keys } from '../../base/store-keys.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Compare, Op, Store } from '../../ports/store.ts';
import { placeLeftBy } from '../by-hand.ts';
import type { Change } from '../update/change.ts';
import type { UpdateEvent } from '../update/event.ts';
import { refuseUnspoken } from '../update/features.ts';
import { isEnded, type NodeTask, type UpdateRecord } from '../update/record.ts';
import { releaseOps } from './committed-release.ts';
import { headOp, setFor, type TaskSet, taskOps } from './parts.ts';
import { quarantineInRecord } from './quarantine.ts';
import type { Current } from './running-record.ts';

export interface WriteDeps {
  store: Store;
  clock: Clock;
  selfNodeId: string;
}

/**
 * Limit for task and event writes. etcd allows 128 operations per transaction; the head and other keys need the rest.
 */
export const mostOps = 110;

/** Returns the changed record and the writes of its events, whose numbers continue from `before`. */
export function numbered(
  { clock, selfNodeId }: WriteDeps,
  change: Change,
  before: UpdateRecord,
): { record: UpdateRecord; ops: Op[] } {
  refuseUnspoken(change.record); // P11
  let lastEvent = before.lastEvent;
  const ops: Op[] = [];
  const at = clock.wallIso();
  for (const draft of change.events) {
    lastEvent += 1;
    const by = selfNodeId;
    const { epoch } = change.record;
    const event: UpdateEvent = { ...draft, number: lastEvent, updateId: before.id, at, by, epoch };
    ops.push({ put: keys.event(before.id, lastEvent), value: JSON.stringify(event) });
  }
  return { record: { ...change.record, lastEvent, endedAt: isEnded(change.record) ? at : '' }, ops };
}

/**
 * Writes the record, its events and all dependent keys atomically (P5, P10). Returns null if another write came first.
 * @param change includes the events of the entire batch
 */
export async function writeChange(
  deps: WriteDeps,
  before: Current,
  change: Change,
  fences: Compare[],
): Promise<Current | null> {
  const { store, clock } = deps;
  const { record, ops } = numbered(deps, change, before.record);
  const compares = [...fences, { key: keys.update, modRevision: before.modRevision }];
  let { set } = before;
  const main: Op[] = [];
  if (isEnded(record)) {
    main.push({ remove: keys.update }, { removeAll: keys.tasks(record.id) });
    main.push({ put: keys.updateRecord(record.id), value: JSON.stringify(record) });
    main.push(...(await releaseOps(store, clock, record)), ...placeLeftBy(record)); // P1
  } else {
    const room = mostOps - ops.length;
    const parts = await writeTasks(deps, { record, before: before.record.tasks, set, fences, room });
    set = parts.set;
    main.push(...parts.ops, headOp(record, set));
  }
  if (change.quarantine !== null) {
    const blamed = await quarantineInRecord(store, clock, record, change.quarantine); // P10
    main.push(...blamed.ops);
    compares.push(...blamed.compares);
  }
  const modRevision = await store.txn(compares, [...main, ...ops]);
  return modRevision === 0 ? null : { record, modRevision, set };
}

interface TasksToWrite {
  record: UpdateRecord;
  /** The tasks that the set already contains. */
  before: readonly NodeTask[];
  set: TaskSet;
  fences: Compare[];
  /** Number of operations left for tasks in the head's transaction. */
  room: number;
}

/**
 * Returns the task writes for the head's transaction. If they do not fit, they are written first as a new set. That set
 * is unused until the head refers to it, so a crash in between leaves the record unchanged (P5).
 */
export async function writeTasks(
  { store, clock }: Pick<WriteDeps, 'store' | 'clock'>,
  { record, before, set, fences, room }: TasksToWrite,
): Promise<{ ops: Op[]; set: TaskSet }> {
  const ops = taskOps(set, before, record);
  if (ops !== null && ops.length <= room) return { ops, set };
  const fresh = setFor(record, clock.randomId(4));
  const all = taskOps(fresh, [], record) ?? [];
  for (let at = 0; at < all.length; at += mostOps) {
    // A former leader stops writing here, and its set stays unused (P6). The head's transaction reports the error.
    if ((await store.txn(fences, all.slice(at, at + mostOps))) === 0) break;
  }
  return { ops: [], set: fresh };
}
