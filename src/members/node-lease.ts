/** A node's one lease: taken, taken anew when it is lost, and given back. Its record and its leadership are on it. */
import type { Logger } from '../ports/logger.ts';
import type { Lease, Store } from '../ports/store.ts';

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

export function createNodeLease(options: NodeLeaseOptions): NodeLease {
  const { store, logger, nodeId, ttlMs, stopping } = options;
  const listeners = new Set<() => void>();
  let lease: Lease | null = null;

  const tell = (): void => {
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
        tell();
        options.onLost();
      });
      tell();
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
