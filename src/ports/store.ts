/** The replicated store (etcd) and its snapshots. Reads are linearizable, and values are UTF-8 JSON text. */

export interface KeyValue {
  key: string;
  value: string;
  /** Revision of the last change, as used in a `Compare`. */
  modRevision: number;
  /** Hex id of the lease that the key is on, '' for none. */
  leaseId: string;
}

/** The key's last change must be this revision; 0: the key must not exist. */
export interface Compare {
  key: string;
  modRevision: number;
}

/** `removeAll`: every key below the prefix. */
export type Op = { put: string; value: string; leaseId?: string } | { remove: string } | { removeAll: string };

/** The changes below a prefix since a given revision. */
export interface Changes {
  /** The changed keys with their current values, sorted. Removed keys are not included. */
  changed: KeyValue[];
  /** The current number of keys. If the caller knows more keys, some were removed. */
  count: number;
  /** The store's revision at the time of the response. Pass it as `since` next time. */
  revision: number;
}

export interface Lease {
  /** Hex. */
  readonly id: string;
  /** Aborts when the lease is known or must be assumed to be lost. */
  readonly lost: AbortSignal;
  /** Checks the monotonic clock on every call. A process that was frozen needs this, because its timers fire late. */
  alive(): boolean;
  /** Revokes the lease, which removes every key on it. Never rejects. */
  revoke(): Promise<void>;
}

export interface Watch {
  close(): Promise<void>;
}

/** The value of a deleted key is ''. */
export type ChangedKey = Pick<KeyValue, 'key' | 'value' | 'modRevision'>;

/** All methods throw ClusterError 'unavailable' when the store does not answer in `requestTimeoutMs` (default 3,000). */
export interface Store {
  get(key: string): Promise<KeyValue | null>;
  /** Every key below the prefix, sorted, of one revision. `limit` 0: all. */
  list(
    prefix: string,
    options?: { limit?: number; descending?: boolean; keysOnly?: boolean; after?: string },
  ): Promise<KeyValue[]>;
  /**
   * Every key below the prefix written after revision `since` (0: all). The response grows only with the changes.
   */
  changes(prefix: string, since: number): Promise<Changes>;
  /** Like `changes` for several prefixes, in one request and at one revision. Results are in the order of `asked`. */
  changesOf(asked: readonly { prefix: string; since: number }[]): Promise<Changes[]>;
  put(key: string, value: string, leaseId?: string): Promise<void>;
  /** Applies `then` and returns the new revision if every comparison holds. Otherwise changes nothing and returns 0. */
  txn(compares: Compare[], then: Op[]): Promise<number>;
  /**
   * Only a hint: `onChange` may be called too often, late, or after a gap. Keys that can change must be read again.
   * It gets the keys that were written or deleted, or nothing if any of them may have been.
   */
  watch(prefix: string, onChange: (changed?: ChangedKey[]) => void): Promise<Watch>;
  /** With `kept` (default true), this process keeps renewing the lease. Otherwise it expires after its TTL. */
  grantLease(ttlSeconds: number, kept?: boolean): Promise<Lease>;
  close(): Promise<void>;
}

/** The whole store as one file in the format of its engine (etcd). A backup is made from it. */
export interface StoreSnapshot {
  /** The store's revision just before the snapshot. The snapshot has this revision or a later one. */
  revision: number;
  /** Identifies the engine, for a later restore. */
  engine: string;
  /** The approximate size. */
  bytes: number;
  /** Can be read once. Throws ClusterError 'unavailable' if the member fails during the transfer. */
  chunks: AsyncIterable<Uint8Array>;
}

export interface SnapshotSource {
  /** Reads from exactly one member. `timeoutMs` covers the whole transfer. Throws ClusterError 'unavailable'. */
  open(timeoutMs: number): Promise<StoreSnapshot>;
}
