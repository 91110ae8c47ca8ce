/** Confines a store to a key prefix in a shared etcd. It sees no other keys and needs no permission for them. */
import type { Changes, KeyValue, Op, Store } from '../../ports/store.ts';

/**
 * Confines `store` to `prefix` ('' for none). In a shared etcd it sees no other keys and needs no permission for them.
 */
export function withPrefix(store: Store, prefix: string): Store {
  if (prefix === '') return store;
  const inner = (kv: KeyValue): KeyValue => ({ ...kv, key: kv.key.slice(prefix.length) });
  const within = (changes: Changes): Changes => ({ ...changes, changed: changes.changed.map(inner) });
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
    changes: async (below, since) => within(await store.changes(prefix + below, since)),
    async changesOf(asked) {
      const outside = asked.map(({ prefix: below, since }) => ({ prefix: prefix + below, since }));
      return (await store.changesOf(outside)).map(within);
    },
    put: (key, value, leaseId) => store.put(prefix + key, value, leaseId),
    txn: (compares, then) =>
      store.txn(
        compares.map((one) => ({ ...one, key: prefix + one.key })),
        then.map(outer),
      ),
    watch: (below, onChange) => store.watch(prefix + below, onChange),
    grantLease: store.grantLease,
    close: store.close,
  };
}
