/**
 * Writes changes of the record, fenced by the leader's epoch (P6).
 * Changes that arrive during a transaction are applied in order and written together in the next one, so a hundred
 * concurrent steps cost only a few writes (P12).
 */

import type { JournalKeys } from '../../base/store-keys.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Compare, Op, Store } from '../../ports/store.ts';
import { type Failure, isEnded, type Rollout, type RolloutEvent, type Task } from '../record.ts';
import type { Change } from '../strategy.ts';
import type { Fence } from './fence.ts';
import { quarantineInRecord } from './quarantine.ts';
import { type Current, headOp, type RunningRecord, taskOps } from './stored-record.ts';

/** Maximum number of changes in a batch. Their tasks and events stay well below the limit of a transaction. */
const maxBatchSize = 30;

export interface PendingChange<R extends Rollout> {
  id: string;
  epoch: number;
  change(record: R): Change<R>;
}

interface Applied<R extends Rollout> {
  change: Change<R>;
  taken: ({ thrown: unknown } | null)[];
}

/**
 * Returns a function that queues a change and resolves with the written record. It throws like `Journal.change`.
 * The queue uses the cached record and fence. If either is stale, the transaction fails and both are read again.
 */
export function createWriteQueue<R extends Rollout>(
  deps: WriteDeps<R>,
  running: RunningRecord<R>,
  fence: Fence,
): (pending: PendingChange<R>) => Promise<R> {
  const fresh = async (id: string, epoch: number): Promise<Current<R>> => {
    await fence.read(epoch);
    const current = await running.read();
    // If the rollout is gone, a later leader may have ended it. Report that as a stale epoch.
    if (current?.record.id !== id) await fence.read(epoch);
    return requireRunning(current, id);
  };

  const serve = async ({ id, epoch }: PendingChange<R>, these: PendingChange<R>[]): Promise<BatchResult<R>> => {
    const known = running.known();
    let before = known?.record.id === id && fence.known(epoch) !== null ? known : await fresh(id, epoch);
    for (let again = false; ; again = true) {
      const { change, taken } = applyAll(before.record, these);
      // A change may throw because a later leader has advanced the record. That is not an internal error (P6).
      const faulty = taken.some((one) => one !== null);
      if (faulty && !again) {
        before = await fresh(id, epoch);
        continue;
      }
      if (faulty) await fence.read(epoch);
      if (taken.every((one) => one !== null)) return { taken };
      const fenced = fence.known(epoch) ?? (await fence.read(epoch));
      const written = await writeChange(deps, before, change, [fenced]).catch((thrown: unknown) => {
        running.note(null); // The write may or may not have been applied.
        throw thrown;
      });
      running.note(written);
      if (written !== null) return { taken: taken.map((one) => one ?? { result: written.record }) };
      before = await fresh(id, epoch);
    }
  };

  return createBatchQueue((batch) => {
    const [first] = batch as [PendingChange<R>];
    const same = batch.findIndex((one) => one.id !== first.id || one.epoch !== first.epoch);
    const these = batch.slice(0, same < 0 ? maxBatchSize : Math.min(same, maxBatchSize));
    // An error fails only this batch. Queued changes of another rollout or epoch are not affected.
    return serve(first, these).catch((thrown: unknown) => ({ taken: these.map(() => ({ thrown })) }));
  });
}

/** Applies changes in order, skipping those that throw. A quarantine or the end of the rollout closes the batch. */
function applyAll<R extends Rollout>(from: R, batch: PendingChange<R>[]): Applied<R> {
  let all: Change<R> = { record: from, events: [], quarantine: null };
  const taken: Applied<R>['taken'] = [];
  for (const pending of batch) {
    try {
      const { record, events, quarantine } = pending.change(all.record);
      all = { record, events: [...all.events, ...events], quarantine };
      taken.push(null);
    } catch (thrown) {
      taken.push({ thrown: asClusterError(thrown) });
    }
    if (all.quarantine !== null || isEnded(all.record)) break;
  }
  return { change: all, taken };
}

export function requireRunning<R extends Rollout>(current: Current<R> | null, id: string): Current<R> {
  if (current !== null && current.record.id === id) return current;
  throw new ClusterError('not-found', `update ${id} is not running`, { next: `\`claudecluster updates show ${id}\`` });
}

interface QueueEntry<Item, Result> {
  item: Item;
  resolve(result: Result): void;
  reject(thrown: unknown): void;
}

/** The results for the first entries of a batch, in order. The remaining entries are queued again. */
export interface BatchResult<Result> {
  taken: ({ result: Result } | { thrown: unknown })[];
}

/** @param serve handles at least one entry and returns errors as results; it never rejects */
export function createBatchQueue<Item, Result>(
  serve: (items: Item[]) => Promise<BatchResult<Result>>,
): (item: Item) => Promise<Result> {
  let waiting: QueueEntry<Item, Result>[] = [];
  let busy = false;

  const run = async (): Promise<void> => {
    busy = true;
    while (waiting.length > 0) {
      const these = waiting;
      waiting = [];
      const { taken } = await serve(these.map(({ item }) => item));
      taken.forEach((answer, at) => {
        if ('result' in answer) these[at]?.resolve(answer.result);
        else these[at]?.reject(answer.thrown);
      });
      waiting = [...these.slice(taken.length), ...waiting];
    }
    busy = false;
  };

  return (item) =>
    new Promise((resolve, reject) => {
      waiting.push({ item, resolve, reject });
      if (!busy) void run();
    });
}

export interface WriteDeps<R extends Rollout> extends JournalForm<R> {
  store: Store;
  clock: Clock;
  selfNodeId: string;
}

/** What a strategy tells the journal about its records. */
export interface JournalForm<R extends Rollout> {
  keys: JournalKeys;
  /** What is compared and written together with the first record, and with the last one. */
  atBegin: Companion<R>;
  atEnd: Companion<R>;
  /** What is written together with a quarantine. */
  atQuarantine?(record: R, failure: Failure): Op[];
}

export type Companion<R> = (record: R) => Promise<{ compares: Compare[]; ops: Op[] }>;

/**
 * Limit for task and event writes. etcd allows 128 operations per transaction; the head and other keys need the rest.
 */
export const maxOps = 110;

/** Returns the changed record and the writes of its events, whose numbers continue from `before`. */
export function numberEvents<R extends Rollout>(
  { clock, selfNodeId, keys }: WriteDeps<R>,
  change: Change<R>,
  before: R,
): { record: R; ops: Op[] } {
  let lastEvent = before.lastEvent;
  const ops: Op[] = [];
  const at = clock.wallIso();
  for (const draft of change.events) {
    lastEvent += 1;
    const by = selfNodeId;
    const { epoch } = change.record;
    const event: RolloutEvent = { ...draft, number: lastEvent, updateId: before.id, at, by, epoch };
    ops.push({ put: keys.event(before.id, lastEvent), value: JSON.stringify(event) });
  }
  return { record: { ...change.record, lastEvent, endedAt: isEnded(change.record) ? at : '' }, ops };
}

/**
 * Writes the record, its events and all dependent keys atomically (P5, P10). Returns null if another write came first.
 * @param change includes the events of the entire batch
 */
export async function writeChange<R extends Rollout>(
  deps: WriteDeps<R>,
  before: Current<R>,
  change: Change<R>,
  fences: Compare[],
): Promise<Current<R> | null> {
  const { store, keys } = deps;
  const { record, ops } = numberEvents(deps, change, before.record);
  const compares = [...fences, { key: keys.update, modRevision: before.modRevision }];
  let { set } = before;
  const main: Op[] = [];
  if (isEnded(record)) {
    main.push({ remove: keys.update }, { removeAll: keys.tasks(record.id) });
    main.push({ put: keys.updateRecord(record.id), value: JSON.stringify(record) });
    const more = await deps.atEnd(record);
    main.push(...more.ops);
    compares.push(...more.compares);
  } else {
    const room = maxOps - ops.length;
    const parts = await writeTasks(deps, { record, before: before.record.tasks, set, fences, room });
    set = parts.set;
    main.push(...parts.ops, headOp(keys, record, parts.set));
  }
  if (change.quarantine !== null) {
    const blamed = await quarantineInRecord(deps, record, change.quarantine);
    main.push(...(deps.atQuarantine?.(record, change.quarantine) ?? []), ...blamed.ops);
    compares.push(...blamed.compares);
  }
  const modRevision = await store.txn(compares, [...main, ...ops]);
  return modRevision === 0 ? null : { record, modRevision, set };
}

interface TasksToWrite<R extends Rollout> {
  record: R;
  /** The tasks that the set already contains. */
  before: readonly Task[];
  set: string | null;
  fences: Compare[];
  /** Number of operations left for tasks in the head's transaction. */
  room: number;
}

/**
 * Returns the task writes for the head's transaction. If they do not fit, they are written first as a new set. That set
 * is unused until the head refers to it, so a crash in between leaves the record unchanged (P5).
 */
export async function writeTasks<R extends Rollout>(
  { store, clock, keys }: WriteDeps<R>,
  { record, before, set, fences, room }: TasksToWrite<R>,
): Promise<{ ops: Op[]; set: string }> {
  if (set !== null) {
    const ops = taskOps(keys, set, before, record);
    if (ops !== null && ops.length <= room) return { ops, set };
  }
  const fresh = clock.randomId(4);
  const all = taskOps(keys, fresh, [], record) ?? [];
  for (let at = 0; at < all.length; at += maxOps) {
    // A former leader stops writing here, and its set stays unused (P6). The head's transaction reports the error.
    if ((await store.txn(fences, all.slice(at, at + maxOps))) === 0) break;
  }
  return { ops: [], set: fresh };
}
