/**
 * Implements the `Store` port on etcd. connect.ts opens one endpoint, and failover.ts chooses among them.
 * reads.ts, txn.ts, lease.ts and watch.ts implement reads, transactions, leases and watches.
 */
import type { IKeyValue, IRangeRequest } from 'etcd3';
import type { Clock } from '../../ports/clock.ts';
import type { ChangedKey, Changes, KeyValue, Op, Store } from '../../ports/store.ts';
import { callDeadline, connectEndpoint, type EtcdTls } from './connect.ts';
import { createEtcdFailover } from './failover.ts';
import { grantLease, leaseToDecimal, leaseToHex } from './lease.ts';
import { endOfPrefix } from './range.ts';
import { createReads } from './reads.ts';
import { runTxn } from './txn.ts';
import { shareWatches, watchPrefix } from './watch.ts';

export interface EtcdStoreOptions {
  /** host:port; the first is preferred, the others are asked when it does not answer. */
  endpoints: string[];
  /** Undefined: plain text, for an external etcd without TLS only. */
  tls: EtcdTls | undefined;
  clock: Clock;
  /** Prefix of every key, for a shared etcd. Default: none. */
  prefix?: string;
  /** Deadline of every request in ms, all endpoints together. Default 3,000. */
  requestTimeoutMs?: number;
  /**
   * A transaction that puts every key it compares is also sent to the next endpoint after this many ms without a
   * response. It is still applied only once. Default 250.
   */
  hedgeMs?: number;
}

/**
 * Creates a store on these endpoints. It connects on the first request.
 *
 * A voter creates two. One uses only its own member, for its lease and heartbeats, which proves that this member
 * accepts linearizable writes (P4). The other one, for everything else, falls back to the other members.
 */
export function createEtcdStore(options: EtcdStoreOptions): Store {
  const { clock, requestTimeoutMs = 3_000, hedgeMs = 250 } = options;
  const endpoints = options.endpoints.map((address) => connectEndpoint(address, options.tls));
  const failover = createEtcdFailover(endpoints, clock, requestTimeoutMs);
  const watches = shareWatches((prefix, onChange) => watchPrefix(failover, clock, prefix, onChange, requestTimeoutMs));

  const read = createReads(failover);
  const keysIn = async (range: IRangeRequest): Promise<KeyValue[]> =>
    (await read([range])).answers.flatMap(({ kvs }) => kvs.map(toKeyValue));
  const get = async (key: string): Promise<KeyValue | null> => (await keysIn({ key: Buffer.from(key) }))[0] ?? null;

  const changesOf: Store['changesOf'] = async (asked) => {
    const { answers, revision } = await read(asked.map(({ prefix, since }) => rangeSince(prefix, since)));
    return answers.map(({ kvs, count }) => ({ changed: kvs.map(toKeyValue), count: Number(count), revision }));
  };

  const store: Store = {
    get,

    list(prefix, { limit = 0, descending = false, keysOnly = false, after } = {}) {
      return keysIn({
        key: Buffer.from(after !== undefined && !descending ? `${after}\0` : prefix),
        range_end: after !== undefined && descending ? Buffer.from(after) : endOfPrefix(prefix),
        limit,
        keys_only: keysOnly,
        sort_target: 'Key',
        sort_order: descending ? 'Descend' : 'Ascend',
      });
    },

    changes: async (prefix, since) => (await changesOf([{ prefix, since }]))[0] as Changes,
    changesOf,

    async put(key, value, leaseId = '') {
      const request = { key: Buffer.from(key), value: Buffer.from(value), lease: leaseToDecimal(leaseId) };
      await failover.request('write', (endpoint, timeoutMs) =>
        endpoint.client.kv.put(request, callDeadline(timeoutMs)),
      );
    },

    txn: (compares, then) => runTxn({ failover, clock, requestTimeoutMs, hedgeMs, read: get }, compares, then),

    watch: watches.watch,

    grantLease: (ttlSeconds, kept = true) => grantLease(failover, clock, ttlSeconds, kept),

    async close() {
      await watches.closeAll();
      for (const endpoint of endpoints) endpoint.client.close();
    },
  };
  return withPrefix(store, options.prefix ?? '');
}

const rangeSince = (prefix: string, since: number): IRangeRequest => ({
  key: Buffer.from(prefix),
  range_end: endOfPrefix(prefix),
  min_mod_revision: String(since + 1),
  sort_target: 'Key',
  sort_order: 'Ascend',
});

function toKeyValue(kv: IKeyValue): KeyValue {
  return {
    key: kv.key.toString(),
    value: kv.value.toString(),
    modRevision: Number(kv.mod_revision),
    leaseId: leaseToHex(kv.lease),
  };
}

/**
 * Confines `store` to `prefix` ('' for none). In a shared etcd it sees no other keys and needs no permission for them.
 */
export function withPrefix(store: Store, prefix: string): Store {
  if (prefix === '') return store;
  const inner = <T extends ChangedKey>(kv: T): T => ({ ...kv, key: kv.key.slice(prefix.length) });
  const innerChanges = (changes: Changes): Changes => ({ ...changes, changed: changes.changed.map(inner) });
  const outer = (op: Op): Op => {
    if ('put' in op) return { ...op, put: prefix + op.put };
    return 'remove' in op ? { remove: prefix + op.remove } : { removeAll: prefix + op.removeAll };
  };
  return {
    async get(key) {
      const kv = await store.get(prefix + key);
      return kv === null ? null : inner(kv);
    },
    async list(below, { after, ...options } = {}) {
      const all = await store.list(prefix + below, {
        ...options,
        ...(after === undefined ? {} : { after: prefix + after }),
      });
      return all.map(inner);
    },
    changes: async (below, since) => innerChanges(await store.changes(prefix + below, since)),
    async changesOf(asked) {
      const outside = asked.map(({ prefix: below, since }) => ({ prefix: prefix + below, since }));
      return (await store.changesOf(outside)).map(innerChanges);
    },
    put: (key, value, leaseId) => store.put(prefix + key, value, leaseId),
    txn: (compares, then) =>
      store.txn(
        compares.map((one) => ({ ...one, key: prefix + one.key })),
        then.map(outer),
      ),
    watch: (below, onChange) => store.watch(prefix + below, (changed) => onChange(changed?.map(inner))),
    grantLease: store.grantLease,
    close: store.close,
  };
}
