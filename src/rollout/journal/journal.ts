/**
 * A journal keeps the records and events of one kind of rollout in the store.
 * Every write of a leader compares the record's revision and the epoch in one transaction, so a former leader cannot
 * write (P6) and no concurrent change is lost (P5). A record that this build cannot read is never overwritten,
 * because a leader of another build may continue from it (P11).
 * stored-record.ts has the layout and reads it, and write-queue.ts writes it.
 */

import { asClusterError, ClusterError } from '../../errors.ts';
import type { Logger } from '../../ports/logger.ts';
import type { ReleaseRef } from '../../ports/release-info.ts';
import type { Compare, Op } from '../../ports/store.ts';
import type { Rollout, RolloutEvent } from '../record.ts';
import type { Change } from '../strategy.ts';
import { createFence } from './fence.ts';
import { followEvents } from './follow.ts';
import { type Kept, listRecords, pruneRecords, type RolloutSummary, readEvents, readRecord } from './history.ts';
import { createQuarantine, type Quarantine } from './quarantine.ts';
import { createRunningRecord, headOp } from './stored-record.ts';
import {
  createWriteQueue,
  maxOps,
  numberEvents,
  requireRunning,
  type WriteDeps,
  writeChange,
  writeTasks,
} from './write-queue.ts';

export interface RolloutJournal<R extends Rollout, E extends RolloutEvent = RolloutEvent> extends Quarantine {
  /** Returns the running rollout. Like all methods that read it, throws 'operator-needed' if this build cannot. */
  current(): Promise<R | null>;
  /**
   * Begins a rollout. `writes` are part of the same transaction.
   * @throws ClusterError 'update-running', 'quarantined' (since preflight), 'stale-epoch', or as `explainConflict`
   */
  create(record: R, text: string, options?: { liftsQuarantine?: boolean; writes?: Op[] }): Promise<R>;
  /**
   * Applies `change` to the current record and writes it as the leader of `epoch`. If an operator's request changed the
   * record in between, `change` is applied again. Throws 'stale-epoch' if the leader has changed.
   */
  change(id: string, epoch: number, change: (record: R) => Change<R>): Promise<R>;
  /**
   * Writes an operator's request from any node, by compare-and-swap without an epoch. Throws 'not-found' if the rollout
   * is not running.
   */
  request(id: string, change: (record: R) => Change<R>): Promise<R>;
  /** Whether the record's write at this revision was the last `change` of this journal. */
  wrote(modRevision: number): boolean;
  get(id: string): Promise<R | null>;
  list(limit: number): Promise<RolloutSummary[]>;
  events(id: string, after: number): Promise<E[]>;
  /** Yields the events after number `after` as they come, until the rollout has ended. */
  follow(id: string, after: number, signal: AbortSignal): AsyncGenerator<E>;
  /** Returns a compare that holds only while `epoch` is the latest epoch. Throws 'stale-epoch'. */
  fence(epoch: number): Promise<Compare>;
}

export interface JournalDeps<R extends Rollout> extends WriteDeps<R> {
  logger: Logger;
  kept: Kept;
  /** What people call such a rollout. */
  noun: string;
  /** Returns the error 'quarantined' for a target that was quarantined after its preflight. */
  quarantinedError(target: ReleaseRef): ClusterError;
  /** Returns a new record with the further fields that its stored form has. Every change keeps them. */
  encode?(record: R): R;
  /** Runs when a rollout could not begin although no other one is running. It throws the reason, if it finds one. */
  explainConflict?(): Promise<void>;
}

export function createRolloutJournal<R extends Rollout, E extends RolloutEvent>(
  deps: JournalDeps<R>,
): RolloutJournal<R, E> {
  const { store, clock, selfNodeId, logger, keys, noun } = deps;
  const fence = createFence(store, selfNodeId);
  const running = createRunningRecord<R>(deps);
  const enqueue = createWriteQueue(deps, running, fence);
  let lastWritten: R | null = null;

  const get = (id: string): Promise<R | null> => readRecord(deps, running, id);

  return {
    current: async () => (await running.read())?.record ?? null,

    create: async (begun, text, { liftsQuarantine = false, writes = [] } = {}) => {
      const record = deps.encode?.(begun) ?? begun;
      const fenced = await fence.read(record.epoch);
      const change: Change<R> = { record, events: [{ kind: 'started', nodeId: null, text }], quarantine: null };
      const started = numberEvents(deps, change, record);
      const { buildHash } = record.target;
      const fences = [fenced];
      const set = clock.randomId(4);
      const room = maxOps - started.ops.length;
      const tasks = await writeTasks(deps, { record: started.record, before: [], set, fences, room });
      const own = await deps.atBegin(record);
      // Check again what preflight checked: no other rollout, and no quarantine.
      const none = [keys.update, keys.quarantined(buildHash)];
      // The quarantine ends in the same transaction, so it stays if the record is not written.
      const lifted = liftsQuarantine ? [keys.quarantined(buildHash)] : [];
      const free = none.filter((key) => !lifted.includes(key)).map((key): Compare => ({ key, modRevision: 0 }));
      const ops = [...tasks.ops, headOp(keys, started.record, tasks.set), ...own.ops, ...started.ops, ...writes];
      ops.unshift(...lifted.map((remove) => ({ remove })));
      const modRevision = await store.txn([fenced, ...free, ...own.compares], ops);
      if (modRevision > 0) {
        running.note({ record: started.record, modRevision, set: tasks.set });
        // The rollout has begun even if pruning fails. The next one prunes again.
        await pruneRecords(deps, deps.kept).catch((thrown) => {
          logger.warn({ err: asClusterError(thrown).toJSON() }, `could not remove old ${noun}s`);
        });
        return started.record;
      }
      await fence.read(record.epoch);
      const other = (await running.read())?.record;
      if (other === undefined) await deps.explainConflict?.();
      if (other === undefined && !liftsQuarantine && (await store.get(keys.quarantined(buildHash))) !== null) {
        throw deps.quarantinedError(record.target);
      }
      throw alreadyRunningError(noun, other);
    },

    change: async (id, epoch, change) => {
      lastWritten = await enqueue({ id, epoch, change });
      return lastWritten;
    },

    wrote: (modRevision) => {
      const known = running.known();
      return known?.modRevision === modRevision && known.record === lastWritten;
    },

    request: async (id, change) => {
      for (;;) {
        const before = requireRunning(await running.read(), id);
        const written = await writeChange(deps, before, change(before.record), []);
        running.note(written);
        if (written !== null) return written.record;
      }
    },

    get,
    list: (limit) => listRecords(deps, running, limit),
    events: (id, after) => readEvents(deps, id, after),
    follow: (id, after, signal) => followEvents({ store, clock, keys, get }, id, after, signal),
    fence: fence.read,
    ...createQuarantine(store, keys),
  };
}

function alreadyRunningError(noun: string, running: Rollout | undefined): ClusterError {
  return new ClusterError('update-running', `${noun} ${running?.id ?? ''} is already running`, {
    seen:
      running === undefined ? `another ${noun}` : `${running.id}, by ${running.startedBy}, since ${running.startedAt}`,
    wanted: `no other ${noun}`,
    next: `\`claudecluster updates watch ${running?.id ?? ''}\``,
  });
}
