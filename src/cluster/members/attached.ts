/**
 * The workers attached to this voter (design/membership.md). Each worker has one stream to one voter, which keeps its
 * record in the store. The voter closes a stream when the worker stops reporting or the voter has no lease. It rewrites
 * records after a new lease, or when the store differs from what it wrote. worker-record.ts writes a single record;
 * news.ts defines what workers receive.
 */
import { withSignals } from '../../base/signals.ts';
import { keys } from '../../base/store-keys.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Logger } from '../../ports/logger.ts';
import type { Lease, Store } from '../../ports/store.ts';
import type { LiveMembership } from './membership.ts';
import type { News, Reply } from './news.ts';
import type { NodeRecord } from './records.ts';
import { registerMember } from './registration.ts';
import { createWorkerRecord, type WorkerRecord } from './worker-record.ts';

/** Interval between checks for workers that have stopped reporting. */
const sweepMs = 250;
/** The same without workers. The first one that connects ends this pause. */
const emptySweepMs = 5_000;
/** A stream is closed if its first report does not arrive within this time. */
const firstReportMs = 5_000;

export interface AttachedDeps {
  /** This voter's nodeId. */
  nodeId: string;
  store: Store;
  clock: Clock;
  logger: Logger;
  membership: Pick<LiveMembership, 'onChange' | 'lastView' | 'getAllNodes'>;
  lease(): Lease | null;
  onLease(listener: () => void): () => void;
  /** Whether this voter's bootstrap file lists the node as an initial node of the cluster. */
  isNamed(nodeId: string): boolean;
  /** Returns the same object until its content changes. */
  news(): News;
}

/** One stream of one worker. */
export interface Attachment {
  /** Writes the report to the store if necessary. Throws ClusterError, which ends the stream. */
  report(record: NodeRecord): Promise<Reply>;
  /** Aborts, with a ClusterError as its reason, when this voter ends the stream. */
  ended: AbortSignal;
  /**
   * Call when the stream has ended. With `goodbye` the worker is shutting down, and its record is removed at once.
   * Never rejects.
   */
  close(goodbye: boolean): Promise<void>;
}

export interface Attached {
  /** Throws ClusterError 'unavailable' if this voter cannot accept workers now. */
  attach(nodeId: string): Attachment;
  /** Monitors the streams until `signal` aborts. Never rejects. */
  run(signal: AbortSignal): Promise<void>;
  /**
   * Sends the workers to other voters, and waits up to `ms` for them to move. Call before revoking this voter's lease.
   */
  sendAway(ms: number): Promise<void>;
}

export function createAttached(deps: AttachedDeps): Attached {
  const { nodeId: via, store, clock } = deps;
  const streams = createWorkerStreams(deps);
  let stopping = false;
  let firstAttached = new AbortController();
  deps.membership.onChange(() => repairRecords(deps, streams));
  deps.onLease(() => void rewriteRecords(deps, streams));

  return {
    attach(nodeId) {
      if (stopping) throw streams.away('is stopping');
      if (deps.lease() === null) throw streams.away('has no lease in the store');
      const record = createWorkerRecord({ store, via, nodeId });
      const times = { heardMs: clock.nowMs(), silentMs: firstReportMs, leaseMs: firstReportMs, leftMs: null };
      const one: AttachedWorker = { nodeId, record, ...times, end: new AbortController() };
      if (streams.isEmpty()) firstAttached.abort();
      streams.add(one);
      let lastSent: News | null = null;
      return {
        ended: one.end.signal,
        async report(given) {
          const lease = deps.lease();
          if (lease === null) throw streams.away('has no lease in the store');
          await recordReport(deps, one, given, lease);
          if (one.end.signal.aborted) throw one.end.signal.reason as ClusterError;
          const news = deps.news();
          const isNew = news !== lastSent;
          lastSent = news;
          return { recorded: given.seq, wall: clock.wallIso(), ...(isNew ? { news } : {}) };
        },
        async close(goodbye) {
          if (streams.get(nodeId) !== one) return;
          one.leftMs = clock.nowMs();
          if (!goodbye) return;
          streams.end(one, streams.away(`closed the stream because ${nodeId} is stopping`));
          await streams.remove(one);
        },
      };
    },
    async run(signal) {
      while (!signal.aborted) {
        streams.sweep();
        firstAttached = new AbortController();
        if (!streams.isEmpty()) await clock.sleep(sweepMs, signal, 'poll');
        else await withSignals([signal, firstAttached.signal], (wake) => clock.sleep(emptySweepMs, wake, 'poll'));
      }
    },
    async sendAway(ms) {
      stopping = true;
      const sent = new Set(streams.open().map((one) => one.nodeId));
      streams.endAll('is stopping');
      const endsAtMs = clock.nowMs() + ms;
      while (sent.size > 0 && clock.nowMs() < endsAtMs) {
        const nodes = await deps.membership.getAllNodes();
        const others = nodes.some((one) => one.role === 'voter' && one.nodeId !== via && one.status === 'active');
        if (!others || !nodes.some((one) => one.via === via && sent.has(one.nodeId))) return;
        await clock.sleep(50);
      }
    },
  };
}

async function recordReport(deps: AttachedDeps, one: AttachedWorker, given: NodeRecord, lease: Lease): Promise<void> {
  const { store, clock } = deps;
  one.heardMs = clock.nowMs();
  one.leaseMs = given.leaseMs;
  one.silentMs = Math.max(given.leaseMs, 3 * given.heartbeatMs);
  const last = one.record.last();
  const copied = ({ host, ingress }: NodeRecord): string => JSON.stringify([host?.contract, ingress]);
  if (last === null || copied(last) !== copied(given)) {
    const { address, protocol, release, host, ingress } = given;
    // Approval comes from this voter's files, never from the worker's report.
    const approved = deps.isNamed(one.nodeId);
    await registerMember(store, {
      nodeId: one.nodeId,
      address,
      role: 'worker',
      approved,
      protocol,
      release,
      ingress,
      ...(host && { contract: host.contract }),
    });
  }
  // A commit requires three recorded heartbeats (P4).
  const always = given.trial !== null || given.status !== 'active';
  await one.record.keep(given, lease, always);
}

/** How long a voter keeps its workers after losing its lease. A new lease often follows immediately. */
const leaseGraceMs = 1_000;

/** A worker with an open or recently broken stream. */
export interface AttachedWorker {
  nodeId: string;
  record: WorkerRecord;
  /** The time of the last report, or of the stream's start. */
  heardMs: number;
  /** The stream is closed after this long without a report. */
  silentMs: number;
  /** The worker goes offline this long after its stream broke. */
  leaseMs: number;
  /** When the stream broke, or null. */
  leftMs: number | null;
  end: AbortController;
}

type WorkerStreams = ReturnType<typeof createWorkerStreams>;

function createWorkerStreams(deps: AttachedDeps) {
  const { nodeId: via, clock, logger } = deps;
  const workers = new Map<string, AttachedWorker>();
  let withoutLeaseMs: number | null = null;

  /** Creates the error that sends a worker to another voter. */
  const away = (why: string): ClusterError =>
    new ClusterError('unavailable', `${via} ${why}`, { nodeId: via, next: 'connect to another voter' });
  /** Closes the stream and sends the reason to the worker. The record stays. */
  const end = (one: AttachedWorker, why: ClusterError): void => {
    if (workers.get(one.nodeId) === one) workers.delete(one.nodeId);
    one.record.stop();
    one.end.abort(why);
  };
  const endAll = (why: string): void => {
    for (const one of [...workers.values()]) end(one, away(why));
  };
  /** Deletes the worker's record. Never rejects. */
  const remove = (one: AttachedWorker): Promise<void> =>
    one.record.remove().catch((thrown: unknown) => {
      // The record will expire with the lease.
      logger.debug({ worker: one.nodeId, error: asClusterError(thrown).message }, 'cannot remove a worker record');
    });
  const isTimedOut = ({ leftMs, heardMs, leaseMs, silentMs }: AttachedWorker): boolean =>
    leftMs === null ? clock.nowMs() - heardMs > silentMs : clock.nowMs() - leftMs > leaseMs;

  return {
    away,
    end,
    endAll,
    remove,
    get: (nodeId: string) => workers.get(nodeId),
    /** Adds a stream, and closes the worker's previous one. */
    add(one: AttachedWorker): void {
      const before = workers.get(one.nodeId);
      if (before !== undefined) end(before, away(`has a newer stream from ${one.nodeId}`));
      workers.set(one.nodeId, one);
    },
    /** Lists the workers that have an open stream and are still reporting. */
    open: () => [...workers.values()].filter((one) => one.leftMs === null && !isTimedOut(one)),
    isEmpty: () => workers.size === 0,
    /** Drops workers that stopped reporting or did not reconnect, and all workers if this voter has no lease. */
    sweep(): void {
      withoutLeaseMs = deps.lease() === null ? (withoutLeaseMs ?? clock.nowMs()) : null;
      const hasNone = withoutLeaseMs !== null && clock.nowMs() - withoutLeaseMs > leaseGraceMs;
      if (hasNone && workers.size > 0) endAll('has no lease in the store');
      for (const one of [...workers.values()].filter(isTimedOut)) {
        if (one.leftMs === null) logger.info({ worker: one.nodeId }, 'worker is not responding');
        end(one, away(`received no report from ${one.nodeId} for ${one.silentMs} ms`));
        void remove(one);
      }
    },
  };
}

/** etcd allows 128 operations per transaction. */
const perTransaction = 100;

/** Closes the stream if another voter has the worker now. A live worker reconnects, and its new stream wins. */
const claim = (streams: WorkerStreams, one: AttachedWorker, lease: Lease): Promise<void> =>
  one.record.claim(lease).catch((thrown: unknown) => streams.end(one, asClusterError(thrown)));

/**
 * Repairs records after each membership read: an old stream's write may have arrived late, or a lease may have expired.
 */
function repairRecords({ nodeId: via, lease, membership }: AttachedDeps, streams: WorkerStreams): void {
  const on = lease();
  const ours = new Map(streams.open().map((one) => [one.nodeId, one]));
  if (on === null || ours.size === 0) return;
  for (const node of membership.lastView().nodes) {
    const one = ours.get(node.nodeId);
    const last = one?.record.last();
    if (one === undefined || !last) continue;
    if (node.via !== via || node.incarnation !== last.incarnation) void claim(streams, one, on);
  }
}

/** Rewrites all worker records on this voter's current lease, in batches. Never rejects. */
async function rewriteRecords(deps: AttachedDeps, streams: WorkerStreams): Promise<void> {
  const lease = deps.lease();
  const all = streams.open().filter((one) => one.record.last() !== null);
  if (lease === null || all.length === 0) return;
  try {
    const kvs = await deps.store.list(keys.nodes, { keysOnly: true });
    const storedRevisions = new Map(kvs.map((kv) => [kv.key, kv.modRevision]));
    for (let at = 0; at < all.length; at += perTransaction) {
      const some = all.slice(at, at + perTransaction);
      const left = await writeBatch(deps.store, some, storedRevisions, lease);
      await Promise.all(left.map((one) => claim(streams, one, lease)));
    }
  } catch (thrown) {
    deps.logger.warn({ err: asClusterError(thrown).toJSON() }, 'cannot rewrite the worker records');
    streams.endAll('cannot write its worker records to the store');
  }
}

/** Writes one batch, and returns the workers that must be handled individually. */
async function writeBatch(
  store: Pick<Store, 'txn'>,
  some: AttachedWorker[],
  storedRevisions: Map<string, number>,
  lease: Lease,
): Promise<AttachedWorker[]> {
  const writes = some.map((one) => one.record.again(lease, storedRevisions.get(keys.node(one.nodeId)) ?? 0));
  const batchable = writes.filter((one) => one !== null);
  if (batchable.length === 0) return some;
  const compares = batchable.map((one) => one.compare);
  const ops = batchable.map((one) => one.op);
  const revision = await store.txn(compares, ops);
  if (revision === 0) return some;
  for (const one of batchable) one.done(revision);
  return some.filter((_, index) => writes[index] === null);
}
