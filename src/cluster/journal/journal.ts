/** The record of an update in the store. Every write compares the record's revision and the epoch (P5, P6). */
import { keys } from '../../base/store-keys.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import { readCaProgress } from '../../members/ca-steps.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Logger } from '../../ports/logger.ts';
import type { Compare, Store } from '../../ports/store.ts';
import { type ByHand, heldByHand, readByHand } from '../by-hand.ts';
import type { UpdateSummary } from '../control/control-api.ts';
import type { Change } from '../update/change.ts';
import type { UpdateEvent } from '../update/event.ts';
import type { UpdateRecord } from '../update/record.ts';
import { agreeOn, lowerAgreed } from './agreed.ts';
import { type CommittedRelease, readCommittedRelease } from './committed-release.ts';
import { createFence } from './fence.ts';
import { listUpdates, readEvents, readUpdate } from './journal-read.ts';
import { mostOps, numbered, writeChange, writeTasks } from './journal-write.ts';
import { createLeadersLine, mustRun } from './leaders-line.ts';
import { headOp, setFor } from './parts.ts';
import { keptUpdates, pruneUpdates } from './prune-updates.ts';
import { createQuarantine, type Quarantine } from './quarantine.ts';
import { createRunningRecord } from './running-record.ts';

export interface Journal extends Quarantine {
  /** Returns the running update. Like all methods that read it, throws 'operator-needed' if this build cannot. */
  current(): Promise<UpdateRecord | null>;
  /**
   * Begins an update.
   * @throws ClusterError 'update-running', 'quorum-unsafe' (a voter hold exists), 'quarantined' (since preflight),
   * 'stale-epoch'
   */
  create(record: UpdateRecord, text: string): Promise<UpdateRecord>;
  /**
   * Applies `change` to the current record and writes it as the leader of `epoch`. If an operator's request changed the
   * record in between, `change` is applied again. Throws 'stale-epoch' if the leader has changed.
   */
  change(id: string, epoch: number, change: (record: UpdateRecord) => Change): Promise<UpdateRecord>;
  /**
   * Writes an operator's request from any node, by compare-and-swap without an epoch. Throws 'not-found' if the update
   * is not running.
   */
  request(id: string, change: (record: UpdateRecord) => Change): Promise<UpdateRecord>;
  get(id: string): Promise<UpdateRecord | null>;
  list(limit: number): Promise<UpdateSummary[]>;
  events(id: string, after: number): Promise<UpdateEvent[]>;
  committedRelease(): Promise<CommittedRelease | null>;
  /** Returns the voter hold. No update begins while it exists (P1). */
  byHand(): Promise<ByHand | null>;
  /** Returns the step of the running CA rotation, or null. No update begins during a rotation. */
  caStep(): Promise<string | null>;
  /** Raises the agreed protocol as the leader of `epoch`, unless an update is running (agreed.ts). */
  agree(protocol: number, epoch: number): Promise<boolean>;
}

/** @param keep number of ended updates whose record is kept */
export function createJournal(
  store: Store,
  clock: Clock,
  selfNodeId: string,
  logger: Logger,
  keep: number = keptUpdates,
): Journal {
  const deps = { store, clock, selfNodeId };
  const fence = createFence(store, selfNodeId);
  const running = createRunningRecord(deps);
  const line = createLeadersLine(deps, running, fence);

  return {
    current: async () => (await running.read())?.record ?? null,

    create: async (record, text) => {
      const fenced = await fence.read(record.epoch);
      const change: Change = { record, events: [{ kind: 'started', nodeId: null, text }], quarantine: null };
      const started = numbered(deps, change, record);
      const { buildHash } = record.target;
      const fences = [fenced];
      const set = setFor(record, clock.randomId(4));
      const room = mostOps - started.ops.length;
      const tasks = await writeTasks(deps, { record: started.record, before: [], set, fences, room });
      const agreed = await lowerAgreed(store, clock, record.protocol ?? 1);
      // Check again what preflight checked: no other update, no voter hold (P1) and no quarantine (P10).
      const none = [keys.update, keys.byHand, keys.quarantined(buildHash)];
      const free = none.map((key): Compare => ({ key, modRevision: 0 }));
      const ops = [...tasks.ops, headOp(started.record, tasks.set), ...agreed.ops, ...started.ops];
      const modRevision = await store.txn([fenced, ...free, ...agreed.compares], ops);
      if (modRevision > 0) {
        running.note({ record: started.record, modRevision, set: tasks.set });
        // The update has begun even if pruning fails. The next update prunes again.
        await pruneUpdates(store, keep).catch((thrown) => {
          logger.warn({ err: asClusterError(thrown).toJSON() }, 'could not remove old updates');
        });
        return started.record;
      }
      await fence.read(record.epoch);
      const other = (await running.read())?.record;
      const held = other === undefined ? await readByHand(store) : null;
      if (held !== null) throw heldByHand(held);
      if (other === undefined && (await store.get(keys.quarantined(buildHash))) !== null) {
        throw isQuarantined(buildHash);
      }
      throw alreadyRuns(other);
    },

    change: (id, epoch, change) => line({ id, epoch, change }),

    request: async (id, change) => {
      for (;;) {
        const before = mustRun(await running.read(), id);
        const written = await writeChange(deps, before, change(before.record), []);
        running.note(written);
        if (written !== null) return written.record;
      }
    },

    get: (id) => readUpdate(deps, running, id),
    list: (limit) => listUpdates(store, running, limit),
    events: (id, after) => readEvents(store, id, after),
    committedRelease: () => readCommittedRelease(store),
    byHand: () => readByHand(store),
    caStep: async () => {
      const progress = await readCaProgress(store);
      return progress === null || progress.step === 'done' ? null : progress.step;
    },
    agree: async (protocol, epoch) => agreeOn(store, clock, protocol, await fence.read(epoch)),
    ...createQuarantine(store, fence.read),
  };
}

function isQuarantined(buildHash: string): ClusterError {
  return new ClusterError('quarantined', `${buildHash.slice(0, 12)} has just been quarantined`, {
    wanted: 'a release that is not quarantined',
    next: `\`claudecluster releases list\` shows the reason; update to a fixed release, or run \`claudecluster releases unquarantine ${buildHash}\``,
  });
}

function alreadyRuns(running: UpdateRecord | undefined): ClusterError {
  return new ClusterError('update-running', `update ${running?.id ?? ''} is already running`, {
    seen: running === undefined ? 'an update' : `${running.id}, by ${running.startedBy}, since ${running.startedAt}`,
    wanted: 'no other update',
    next: `\`claudecluster updates watch ${running?.id ?? ''}\``,
  });
}
