/**
 * One worker's record, which its voter writes on the voter's lease. Every write compares the revision that it replaces,
 * so a voter that resumes after a freeze cannot overwrite another voter's newer write.
 */

import { parseOrNull } from '../../base/parse-as.ts';
import { createQueue } from '../../base/queue.ts';
import { keys } from '../../base/store-keys.ts';
import { ClusterError } from '../../errors.ts';
import type { Compare, Lease, Op, Store } from '../../ports/store.ts';
import { type NodeRecord, nodeRecordSchema } from './records.ts';

export interface WorkerRecordDeps {
  store: Pick<Store, 'get' | 'txn'>;
  /** nodeId of this voter, and of the worker. */
  via: string;
  nodeId: string;
}

export interface WorkerRecord {
  /**
   * Writes the record on this lease if anything but its sequence number changed, or if `always` is set. Throws
   * ClusterError 'conflict' if another voter has a newer report, or 'unavailable'.
   */
  keep(record: NodeRecord, lease: Lease, always: boolean): Promise<void>;
  /** Prepares a batched rewrite on another lease. Returns null if the record must be handled individually. */
  again(lease: Lease, present: number): { compare: Compare; op: Op; done(revision: number): void } | null;
  /** Returns the last written record, or null. */
  last(): NodeRecord | null;
  /** Rewrites the record if it is missing or on an old lease. Throws as `keep` does. */
  claim(lease: Lease): Promise<void>;
  /** Stops all further writes after the stream has ended. The stored record stays. */
  stop(): void;
  /** Deletes the record unless another writer has replaced it. Throws ClusterError 'unavailable'. */
  remove(): Promise<void>;
}

interface Written {
  record: NodeRecord;
  /** The record as JSON, without its sequence number. */
  content: string;
  revision: number;
}

export function createWorkerRecord({ store, via, nodeId }: WorkerRecordDeps): WorkerRecord {
  const key = keys.node(nodeId);
  let written: Written | null = null;
  /**
   * The worker is gone or has a newer stream. A pending write must not recreate the record, because nothing would
   * remove it.
   */
  let isClosed = false;

  const recordOn = (record: NodeRecord, lease: Lease): NodeRecord => ({
    ...record,
    nodeId,
    role: 'worker',
    memberId: null,
    via,
    leaseId: lease.id,
  });
  const contentOf = (record: NodeRecord): string => JSON.stringify({ ...record, seq: 0 });
  const put = (record: NodeRecord): Op => ({ put: key, value: JSON.stringify(record), leaseId: record.leaseId });

  /** Returns the revision to replace. Throws 'conflict' if the store has a newer report. */
  const replaceable = async (record: NodeRecord): Promise<number> => {
    const kv = await store.get(key);
    const storedRecord = parseOrNull(kv?.value, nodeRecordSchema);
    const isNewer = storedRecord?.incarnation === record.incarnation && storedRecord.seq > record.seq;
    // After this voter's first write, any record from another writer is newer. Its own or an expired record is not.
    const isFromOtherWriter = written !== null && storedRecord !== null && storedRecord.via !== via;
    if (isNewer || isFromOtherWriter) throw superseded(nodeId, storedRecord?.via ?? nodeId);
    return kv?.modRevision ?? 0;
  };

  /** Serialises writes, so that a repair cannot restore a record that a report has just replaced. */
  const { run: serialised } = createQueue();

  const keep: WorkerRecord['keep'] = async (given, lease, always) => {
    if (isClosed) throw superseded(nodeId, null);
    const record = recordOn(given, lease);
    const content = contentOf(record);
    if (!always && written?.content === content) return;
    let replaces = written?.revision ?? (await replaceable(record));
    for (;;) {
      const revision = await store.txn([{ key, modRevision: replaces }], [put(record)]);
      if (revision > 0) {
        written = { record, content, revision };
        return;
      }
      replaces = await replaceable(record);
      if (isClosed) throw superseded(nodeId, via);
    }
  };

  return {
    keep: (record, lease, always) => serialised(() => keep(record, lease, always)),
    again(lease, present) {
      if (isClosed || written === null || (present !== 0 && present !== written.revision)) return null;
      const record = recordOn(written.record, lease);
      return {
        compare: { key, modRevision: present },
        op: put(record),
        done: (revision) => {
          if (written !== null && written.revision > revision) return; // A later report was written.
          written = { record, content: contentOf(record), revision };
        },
      };
    },
    last: () => written?.record ?? null,
    claim: (lease) =>
      serialised(async () => {
        if (isClosed || written === null) return;
        const isThere = (await store.get(key))?.modRevision === written.revision;
        if (isThere && written.record.leaseId === lease.id) return;
        await keep(written.record, lease, true);
      }),
    stop: () => {
      isClosed = true;
    },
    remove: () => {
      isClosed = true;
      return serialised(async () => {
        if (written === null) return;
        const { record, revision } = written;
        const removeAt = (modRevision: number) => store.txn([{ key, modRevision }], [{ remove: key }]);
        if ((await removeAt(revision)) > 0) return;
        // The record may still be this voter's, if a batch has just rewritten it.
        const kv = await store.get(key);
        const storedRecord = parseOrNull(kv?.value, nodeRecordSchema);
        const isOurs =
          storedRecord?.via === via &&
          storedRecord.incarnation === record.incarnation &&
          storedRecord.seq <= record.seq;
        if (kv !== null && isOurs) await removeAt(kv.modRevision);
      });
    },
  };
}

function superseded(nodeId: string, by: string | null): ClusterError {
  const message = by === null ? `the stream of ${nodeId} is closed` : `${by} has a newer report from ${nodeId}`;
  return new ClusterError('conflict', message, { nodeId, next: 'reconnect to a voter' });
}
