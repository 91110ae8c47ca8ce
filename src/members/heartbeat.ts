/** A node's sign of life: its record, written again every heartbeat, on its one lease (node-lease.ts). */
import { keys } from '../base/store-keys.ts';
import { asClusterError } from '../errors.ts';
import type { Clock } from '../ports/clock.ts';
import type { Logger } from '../ports/logger.ts';
import type { Lease, Store } from '../ports/store.ts';
import { type Beats, createBeats } from './beats.ts';
import { createNodeLease, type NodeLease } from './node-lease.ts';
import type { NodeRecord } from './records.ts';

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
  | 'certificate'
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

export interface Heartbeat extends Beats {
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
  const beats = createBeats({
    ...options,
    beat: async (seq) => {
      const { incarnation, heartbeatMs } = options;
      const wall = options.clock.wallIso();
      const own = { nodeId, incarnation, seq, leaseId: '', heartbeatMs, leaseMs, wall };
      await putOnLease(store, lease, { ...own, ...options.describe() });
    },
  });
  const lease = createNodeLease({
    store,
    logger,
    nodeId,
    ttlMs: leaseTtlMs,
    stopping: stopping.signal,
    onLost: () => void beats.touch(),
  });

  return {
    start: beats.start,
    touch: beats.touch,
    lease: lease.live,
    onLease: lease.onChange,
    written: beats.written,
    async stop({ revoke = true } = {}) {
      stopping.abort();
      await beats.stop();
      if (revoke) await lease.revoke();
    },
  };
}

/** Writes a node's record on its own lease. Throws ClusterError. */
export async function putOnLease(store: Store, lease: NodeLease, record: NodeRecord): Promise<void> {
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
