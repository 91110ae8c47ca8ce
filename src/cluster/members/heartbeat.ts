/**
 * A node's heartbeat. The node rewrites its record at every interval, immediately after a change, and soon after a
 * failed write. The record and the node's leadership share one lease, which is replaced when it is lost and revoked on
 * a graceful stop. Workers use only the loop, and send their heartbeats through link.ts.
 */
import { withSignals } from '../../base/signals.ts';
import { keys } from '../../base/store-keys.ts';
import { asClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Logger } from '../../ports/logger.ts';
import type { Lease, Store } from '../../ports/store.ts';
import type { NodeRecord } from './records.ts';
import { changeMember } from './registration.ts';

/** The fields that the daemon supplies. The heartbeat fills in the rest of the record. */
export type HeartbeatFields = Pick<
  NodeRecord,
  | 'address'
  | 'role'
  | 'status'
  | 'release'
  | 'trial'
  | 'healthy'
  | 'damaged'
  | 'host'
  | 'supervisorContract'
  | 'platform'
  | 'pushBytesMax'
  | 'ingress'
  | 'certificate'
  | 'lowDisks'
  | 'pressures'
  | 'rebootNeed'
  | 'services'
  | 'protocol'
  | 'memberId'
>;

export interface HeartbeatOptions {
  /**
   * On a voter this must use only its own etcd member, so that each heartbeat is a linearizable write through it (P4).
   */
  store: Store;
  clock: Clock;
  logger: Logger;
  nodeId: string;
  /** Random id of this start of the daemon. */
  incarnation: string;
  heartbeatMs: number;
  /** How long after its last heartbeat a node may still count as online. */
  leaseMs: number;
  /** The TTL to request from the store. Default: `leaseMs`. */
  leaseTtlMs?: number;
  /** Called for every heartbeat. */
  describe(): HeartbeatFields;
}

export interface Heartbeat extends HeartbeatLoop {
  /** The lease while it is certainly alive; null otherwise. */
  lease(): Lease | null;
  /** Calls the listener when a lease is granted or lost. Returns an unsubscribe function. */
  onLease(listener: () => void): () => void;
  /** With `revoke` (a graceful stop), the node's record and its leadership are removed immediately. */
  stop(options?: { revoke?: boolean }): Promise<void>;
}

export function createHeartbeat(options: HeartbeatOptions): Heartbeat {
  const { store, logger, nodeId, leaseMs, leaseTtlMs = leaseMs } = options;
  const stopping = new AbortController();
  /** The fields that were last copied to the member record, as JSON. */
  let recorded = '{}';
  const heartbeatLoop = createHeartbeatLoop({
    ...options,
    beat: async (seq) => {
      const { incarnation, heartbeatMs } = options;
      const wall = options.clock.wallIso();
      const own = { nodeId, incarnation, seq, leaseId: '', heartbeatMs, leaseMs, wall };
      const fields = options.describe();
      await putOnLease(store, lease, { ...own, ...fields });
      // A package is upgraded without a restart of the daemon, so the registration at the start is not enough.
      const contract = fields.host?.contract;
      const copied = { ...(contract !== undefined && { contract }), ingress: fields.ingress };
      if (JSON.stringify(copied) === recorded) return;
      if (await changeMember(store, nodeId, copied)) recorded = JSON.stringify(copied);
    },
  });
  const lease = createNodeLease({
    store,
    logger,
    nodeId,
    ttlMs: leaseTtlMs,
    stopping: stopping.signal,
    onLost: () => void heartbeatLoop.touch(),
  });

  return {
    ...heartbeatLoop,
    lease: lease.live,
    onLease: lease.onChange,
    async stop({ revoke = true } = {}) {
      stopping.abort();
      await heartbeatLoop.stop();
      if (revoke) await lease.revoke();
    },
  };
}

/** Writes a node's record on its own lease. Throws ClusterError. */
async function putOnLease(store: Store, lease: NodeLease, record: NodeRecord): Promise<void> {
  try {
    const { id } = await lease.ensure();
    await store.put(keys.node(record.nodeId), JSON.stringify({ ...record, leaseId: id }), id);
  } catch (thrown) {
    const error = asClusterError(thrown);
    // The lease expired unnoticed. The next heartbeat gets a new one.
    if (error.code === 'not-found') lease.forget();
    throw error;
  }
}

export interface HeartbeatLoopOptions {
  clock: Clock;
  logger: Logger;
  nodeId: string;
  heartbeatMs: number;
  /** Records the heartbeat with this sequence number. Throws ClusterError if it may not have been recorded. */
  beat(seq: number): Promise<void>;
}

export interface HeartbeatLoop {
  start(): void;
  /**
   * Requests an immediate heartbeat. Resolves when one that began after this call is recorded, or when the loop stops.
   */
  touch(): Promise<void>;
  /** Returns the number of recorded heartbeats of this incarnation, and the ms since the last one (null: none yet). */
  written(): { seq: number; lastMsAgo: number | null };
  /** Aborts when the first heartbeat is recorded. */
  firstWritten: AbortSignal;
  stop(): Promise<void>;
}

/** Maximum delay before a failed heartbeat is retried. */
const retryMs = 250;

export function createHeartbeatLoop(options: HeartbeatLoopOptions): HeartbeatLoop {
  const { clock, logger, nodeId, heartbeatMs } = options;
  const stopping = new AbortController();
  const first = new AbortController();
  /** The callers of `touch` that wait for a heartbeat, oldest first. */
  const waiting: (() => void)[] = [];
  let wake = new AbortController();
  let written: { seq: number; atMs: number | null } = { seq: 0, atMs: null };
  let running: Promise<void> = Promise.resolve();

  const beat = async (): Promise<void> => {
    const waitingBefore = waiting.length;
    // Failed heartbeats do not count, because a commit requires three recorded ones (P4).
    const seq = written.seq + 1;
    await options.beat(seq);
    written = { seq, atMs: clock.nowMs() };
    for (const done of waiting.splice(0, waitingBefore)) done();
    if (seq === 1) first.abort();
  };

  /** Sends heartbeats until stopped. A failure is retried soon and logged once. */
  const run = async (): Promise<void> => {
    let failing = false;
    let nextMs = clock.nowMs();
    while (!stopping.signal.aborted) {
      wake = new AbortController();
      try {
        await beat();
        if (failing) logger.info({ nodeId }, 'heartbeats are written again');
        failing = false;
        nextMs = Math.max(nextMs + heartbeatMs, clock.nowMs());
      } catch (thrown) {
        const error = asClusterError(thrown);
        const fields = { nodeId, error: error.message, ...error.detail };
        if (!failing) logger.warn(fields, 'heartbeat not written');
        failing = true;
        nextMs = clock.nowMs() + Math.min(retryMs, heartbeatMs);
      }
      await withSignals([wake.signal, stopping.signal], (signal) => clock.sleep(nextMs - clock.nowMs(), signal));
      // An extra heartbeat restarts the interval, so that heartbeats do not bunch up.
      if (wake.signal.aborted) nextMs = clock.nowMs();
    }
  };

  return {
    start() {
      running = run();
    },
    touch() {
      if (stopping.signal.aborted) return Promise.resolve();
      const answered = new Promise<void>((done) => waiting.push(done));
      wake.abort();
      return answered;
    },
    firstWritten: first.signal,
    written: () => ({ seq: written.seq, lastMsAgo: written.atMs === null ? null : clock.nowMs() - written.atMs }),
    async stop() {
      stopping.abort();
      await running;
      for (const done of waiting.splice(0)) done();
    },
  };
}

export interface NodeLeaseOptions {
  store: Store;
  logger: Logger;
  nodeId: string;
  /** The TTL to request. It is rounded up to whole seconds. */
  ttlMs: number;
  /** After this signal aborts, a lost lease is not reported. */
  stopping: AbortSignal;
  /** Called after the listeners when the lease is lost and a new one is needed. */
  onLost(): void;
}

export interface NodeLease {
  /** The lease while it is certainly alive; null otherwise. */
  live(): Lease | null;
  /** Returns the live lease, or gets a new one. Throws ClusterError 'unavailable'. */
  ensure(): Promise<Lease>;
  /** Discards a lease that expired unnoticed, so that the next `ensure` gets a new one. */
  forget(): void;
  /** Calls the listener when a lease is granted or lost. Returns an unsubscribe function. */
  onChange(listener: () => void): () => void;
  /** Revokes the lease, which deletes all its keys. Never rejects. */
  revoke(): Promise<void>;
}

function createNodeLease(options: NodeLeaseOptions): NodeLease {
  const { store, logger, nodeId, ttlMs, stopping } = options;
  const listeners = new Set<() => void>();
  let lease: Lease | null = null;

  const notifyListeners = (): void => {
    for (const listener of listeners) listener();
  };
  const live = (): Lease | null => (lease?.alive() ? lease : null);

  return {
    live,
    async ensure() {
      const held = live();
      if (held) return held;
      const granted = await store.grantLease(Math.ceil(ttlMs / 1_000));
      lease = granted;
      granted.lost.addEventListener('abort', () => {
        if (lease !== granted || stopping.aborted) return;
        logger.warn({ nodeId, leaseId: granted.id }, 'lease lost: the store was unreachable for too long');
        notifyListeners();
        options.onLost();
      });
      notifyListeners();
      return granted;
    },
    forget() {
      lease = null;
    },
    onChange(listener) {
      listeners.add(listener);
      return () => listeners.delete(listener);
    },
    async revoke() {
      await lease?.revoke();
    },
  };
}
