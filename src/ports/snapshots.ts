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
