/**
 * The journal keeps the records and events of updates in the store.
 * Every write of a leader compares the record's revision and the epoch in one transaction, so a former leader cannot
 * write (P6) and no concurrent change is lost (P5). A record that this build cannot read is never overwritten,
 * because a leader of another build may continue from it (P11).
 * stored-record.ts has the layout and reads it, and write-queue.ts writes it. Its transactions also maintain
 * agreed-protocol.ts, quarantine.ts and committed-release.ts.
 */
import { z } from 'zod';
import { parseAs } from '../../base/parse-as.ts';
import { keys } from '../../base/store-keys.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Logger } from '../../ports/logger.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import type { VersionInfo } from '../../ports/release-info.ts';
import type { Compare, Op, Store } from '../../ports/store.ts';
import { format2Needs } from '../../release/service-spec.ts';
import type { UpdateSummary } from '../control/control-api.ts';
import { readCaProgress } from '../members/ca-steps.ts';
import type { Change } from '../update/change.ts';
import { servicesProtocol } from '../update/features.ts';
import { refusedBy } from '../update/preflight.ts';
import type { UpdateEvent, UpdateRecord } from '../update/record.ts';
import type { Refusal } from '../update/request.ts';
import { readVoterHold, type VoterHold, voterHoldError } from '../voter-hold.ts';
import { agreeOn, lowerAgreed } from './agreed-protocol.ts';
import { type CommittedRelease, readCommittedRelease } from './committed-release.ts';
import { createQuarantine, type Quarantine } from './quarantine.ts';
import { refuseServiceFormats } from './service-formats.ts';
import {
  createRunningRecord,
  headOp,
  parseUpdateEvent,
  parseUpdateRecord,
  type RunningRecord,
  setFor,
  unlessUnreadable,
} from './stored-record.ts';
import {
  type Companion,
  createFence,
  createWriteQueue,
  maxOps,
  numberEvents,
  requireRunning,
  writeChange,
  writeTasks,
} from './write-queue.ts';

export interface Journal extends Quarantine {
  /** Returns the running update. Like all methods that read it, throws 'operator-needed' if this build cannot. */
  current(): Promise<UpdateRecord | null>;
  /**
   * Begins an update. `writes` are part of the same transaction.
   * @throws ClusterError 'update-running', 'quorum-unsafe' (a voter hold exists), 'quarantined' (since preflight),
   * 'stale-epoch'
   */
  create(
    record: UpdateRecord,
    text: string,
    options?: { liftsQuarantine?: boolean; writes?: Op[] },
  ): Promise<UpdateRecord>;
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
  /** Whether the record's write at this revision was the last `change` of this journal. */
  wrote(modRevision: number): boolean;
  get(id: string): Promise<UpdateRecord | null>;
  list(limit: number): Promise<UpdateSummary[]>;
  events(id: string, after: number): Promise<UpdateEvent[]>;
  committedRelease(): Promise<CommittedRelease | null>;
  /** Returns the voter hold. No update begins while it exists (P1). */
  voterHold(): Promise<VoterHold | null>;
  /** Returns the step of the running CA rotation, or null. No update begins during a rotation. */
  caStep(): Promise<string | null>;
  /** Returns the ids of the running deployments, or null if the cluster has never deployed a service. */
  deployments(): Promise<string[] | null>;
  /** For an update to a release that reads only format 1 of services (service-formats.ts). */
  refuseFormats(target: VersionInfo, nodes: NodeInfo[]): Promise<Refusal[]>;
  /** Raises the agreed protocol as the leader of `epoch`, unless an update is running (agreed-protocol.ts). */
  agree(protocol: number, epoch: number): Promise<boolean>;
}

/** The parts in which the journal of a service differs. */
export interface JournalVariant {
  atBegin: Companion;
  atEnd: Companion;
  /** Total number of events kept. */
  keptEvents: number;
}

/** @param keep number of ended updates whose record is kept */
export function createJournal(
  store: Store,
  clock: Clock,
  selfNodeId: string,
  logger: Logger,
  keep: number = keptUpdates,
  variant?: JournalVariant,
): Journal {
  const deps = { store, clock, selfNodeId, ...variant };
  const fence = createFence(store, selfNodeId);
  const running = createRunningRecord(deps);
  const enqueue = createWriteQueue(deps, running, fence);
  let lastWritten: UpdateRecord | null = null;

  return {
    current: async () => (await running.read())?.record ?? null,

    create: async (record, text, { liftsQuarantine = false, writes = [] } = {}) => {
      const fenced = await fence.read(record.epoch);
      const change: Change = { record, events: [{ kind: 'started', nodeId: null, text }], quarantine: null };
      const started = numberEvents(deps, change, record);
      const { buildHash } = record.target;
      const fences = [fenced];
      const set = setFor(record, clock.randomId(4));
      const room = maxOps - started.ops.length;
      const tasks = await writeTasks(deps, { record: started.record, before: [], set, fences, room });
      const agreed = await (variant?.atBegin(record) ?? beginUpdate(store, clock, record));
      // Check again what preflight checked: no other update, no voter hold (P1) and no quarantine (P10).
      const none = [keys.update, keys.byHand, keys.quarantined(buildHash)];
      // The quarantine ends in the same transaction, so it stays if the record is not written.
      const lifted = liftsQuarantine ? [keys.quarantined(buildHash)] : [];
      const free = none.filter((key) => !lifted.includes(key)).map((key): Compare => ({ key, modRevision: 0 }));
      const ops = [...tasks.ops, headOp(started.record, tasks.set), ...agreed.ops, ...started.ops, ...writes];
      ops.unshift(...lifted.map((remove) => ({ remove })));
      const modRevision = await store.txn([fenced, ...free, ...agreed.compares], ops);
      if (modRevision > 0) {
        running.note({ record: started.record, modRevision, set: tasks.set });
        // The update has begun even if pruning fails. The next update prunes again.
        await pruneUpdates(store, keep, variant?.keptEvents).catch((thrown) => {
          logger.warn({ err: asClusterError(thrown).toJSON() }, 'could not remove old updates');
        });
        return started.record;
      }
      await fence.read(record.epoch);
      const other = (await running.read())?.record;
      const held = other === undefined ? await readVoterHold(store) : null;
      if (held !== null) throw voterHoldError(held);
      if (other === undefined && !liftsQuarantine && (await store.get(keys.quarantined(buildHash))) !== null) {
        throw quarantinedError(buildHash);
      }
      throw updateRunningError(other);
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

    get: (id) => readUpdate(deps, running, id),
    list: (limit) => listUpdates(store, running, limit),
    events: (id, after) => readEvents(store, id, after),
    committedRelease: () => readCommittedRelease(store),
    voterHold: () => readVoterHold(store),
    caStep: async () => {
      const progress = await readCaProgress(store);
      return progress === null || progress.step === 'done' ? null : progress.step;
    },
    deployments: async () => (await readDeployments(store)).ids,
    refuseFormats: (target, nodes) => refuseServiceFormats(store, target, nodes),
    agree: async (protocol, epoch) => agreeOn(store, clock, protocol, await fence.read(epoch)),
    ...createQuarantine(store, fence.read),
  };
}

/** `unchanged` holds until another deployment begins. */
async function readDeployments(store: Store): Promise<{ ids: string[] | null; unchanged: Compare }> {
  const last = await store.get(keys.lastDeployment);
  const ids = last === null ? null : (await store.list(keys.deployments)).map(({ value }) => String(JSON.parse(value)));
  return { ids, unchanged: { key: keys.lastDeployment, modRevision: last?.modRevision ?? 0 } };
}

/** Lowers the agreed protocol, and excludes deployments if the target could not continue or read them (P11). */
async function beginUpdate(store: Store, clock: Clock, record: UpdateRecord): ReturnType<Companion> {
  const agreed = await lowerAgreed(store, clock, record.protocol ?? 1);
  const { max } = record.target.protocol;
  if (max >= format2Needs.protocol) return agreed;
  const { ids, unchanged } = await readDeployments(store);
  // A deployment may have begun since preflight.
  const refusals = ids === null ? [] : await refuseServiceFormats(store, record.target, []);
  if (refusals.length > 0) throw refusedBy({ refusals });
  const [id] = ids ?? [];
  if (id === undefined || max >= servicesProtocol) return { ...agreed, compares: [...agreed.compares, unchanged] };
  throw new ClusterError('update-running', `deployment ${id} is running`, {
    wanted: `no running deployment, because ${record.target.version} cannot manage services`,
    next: `\`claudecluster updates watch ${id}\``,
  });
}

function quarantinedError(buildHash: string): ClusterError {
  return new ClusterError('quarantined', `${buildHash.slice(0, 12)} has just been quarantined`, {
    wanted: 'a release that is not quarantined',
    next: `\`claudecluster releases list\` shows the reason; update to a fixed release, or run \`claudecluster releases unquarantine ${buildHash}\``,
  });
}

function updateRunningError(running: UpdateRecord | undefined): ClusterError {
  return new ClusterError('update-running', `update ${running?.id ?? ''} is already running`, {
    seen: running === undefined ? 'an update' : `${running.id}, by ${running.startedBy}, since ${running.startedAt}`,
    wanted: 'no other update',
    next: `\`claudecluster updates watch ${running?.id ?? ''}\``,
  });
}

/** Returns null if the update does not exist. Throws 'operator-needed' if it may be an unreadable running update. */
export async function readUpdate(
  { store }: { store: Store },
  record: RunningRecord,
  id: string,
): Promise<UpdateRecord | null> {
  const running = await record.read().catch(unlessUnreadable);
  if (running !== null && !(running instanceof ClusterError) && running.record.id === id) return running.record;
  const kv = await store.get(keys.updateRecord(id));
  if (kv !== null) return parseUpdateRecord(kv.value);
  if (running instanceof ClusterError) throw running; // It may be the requested update.
  return null;
}

/** Lists updates, newest first. A limit of 0 means all. */
export async function listUpdates(store: Store, record: RunningRecord, limit: number): Promise<UpdateSummary[]> {
  const running = await record.read().catch(unlessUnreadable);
  const now = running instanceof ClusterError ? await store.get(keys.update) : null;
  const first = now !== null ? [summaryOf(now.value, '')] : [];
  if (running !== null && !(running instanceof ClusterError)) first.push(summarise(running.record));
  // Ids sort by time. Limit the read, because each value is a full record and most callers need few.
  const ended = await store.list(keys.updates, { descending: true, limit: Math.max(0, limit) });
  const all = [...first, ...ended.map((kv) => summaryOf(kv.value, kv.key.slice(keys.updates.length)))];
  return all.slice(0, limit > 0 ? limit : undefined);
}

/** Returns the events whose number is greater than `after`. */
export async function readEvents(store: Store, id: string, after: number): Promise<UpdateEvent[]> {
  const kvs = await store.list(keys.events(id), { after: keys.event(id, after) });
  return kvs.map((kv) => parseUpdateEvent(kv.value)).filter((event) => event.number > after);
}

const lenientString = z.string().catch('');
const noTarget = { buildHash: '', version: '', gitCommit: '' };
/** A lenient schema for an unreadable record. It most likely comes from a newer build, so any field may differ. */
const lenientRecord = z.looseObject({
  id: lenientString,
  state: lenientString,
  outcome: z.string().nullable().catch(null),
  target: z.looseObject({ buildHash: lenientString, version: lenientString, gitCommit: lenientString }).catch(noTarget),
  startedAt: lenientString,
  endedAt: lenientString,
  startedBy: lenientString,
});

/**
 * Summarises a stored record. Never throws, because one bad record must not hide the others.
 * @param id the update's id if it is known from the key, otherwise ''
 */
export function summaryOf(value: string, id: string): UpdateSummary {
  try {
    return summarise(parseUpdateRecord(value));
  } catch {
    const parsed = parseAs(value, lenientRecord);
    const known = 'value' in parsed ? parsed.value : { id: '', state: '', outcome: null, target: noTarget };
    const { buildHash, version, gitCommit } = known.target;
    return {
      kind: 'update',
      startedAt: '',
      endedAt: '',
      startedBy: '',
      nodes: 0,
      ...known,
      id: known.id || id || '?',
      state: (known.state || 'unreadable') as UpdateSummary['state'],
      outcome: known.outcome as UpdateSummary['outcome'],
      target: { buildHash, version, gitCommit },
    };
  }
}

export function summarise(record: UpdateRecord): UpdateSummary {
  const { id, state, outcome, startedAt, endedAt, startedBy } = record;
  const { buildHash, version, gitCommit } = record.target;
  return {
    id,
    kind: record.kind ?? 'update',
    state,
    outcome,
    target: { buildHash, version, gitCommit },
    startedAt,
    endedAt,
    startedBy,
    nodes: new Set(record.tasks.map((task) => task.nodeId)).size,
  };
}

/** Default number of ended updates whose record is kept. */
export const keptUpdates = 50;
/** Total number of events kept, newest updates first. An update of 1,000 nodes has 12,000. */
const keepEvents = 100_000;

/**
 * Removes the oldest updates and excess events. A record may outlive its events, but events never outlive their record.
 */
export async function pruneUpdates(store: Store, keep: number = keptUpdates, maxEvents = keepEvents): Promise<void> {
  const all = await store.list(keys.updates, { keysOnly: true });
  const ids = all.map((kv) => kv.key.slice(keys.updates.length)).sort();
  const old = ids.splice(0, Math.max(0, ids.length - keep));
  for (const id of old) await store.txn([], [{ removeAll: keys.events(id) }, { remove: keys.updateRecord(id) }]);
  let events = 0;
  for (const id of ids.toReversed()) {
    events += (await store.changes(keys.events(id), Number.MAX_SAFE_INTEGER - 1)).count;
    if (events > maxEvents) await store.txn([], [{ removeAll: keys.events(id) }]);
  }
}
