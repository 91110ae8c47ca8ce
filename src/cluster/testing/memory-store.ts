/** An in-memory store for unit tests, with etcd's compare-and-swap and a hook before every read. */
import type { Compare, KeyValue, Op, Store } from '../../ports/store.ts';

export interface MemoryStore {
  store: Store;
  /** The current values, by key. */
  held: Record<string, string>;
  /** Writes synchronously, to simulate another node. */
  put(key: string, value: string): void;
}

/** `before` runs before each read and each transaction (with its first key). If it throws, the call fails. */
export function memoryStore(
  start: Record<string, string> = {},
  before: (call: 'get' | 'list' | 'txn', key: string) => void = () => undefined,
): MemoryStore {
  const held: Record<string, string> = { ...start };
  const revisions = new Map(Object.keys(held).map((key) => [key, 1]));
  const leases = new Map<string, string | undefined>();
  let revision = 1;
  const get = async (key: string): Promise<KeyValue | null> => {
    before('get', key);
    const value = held[key];
    return value === undefined
      ? null
      : { key, value, modRevision: revisions.get(key) ?? 0, leaseId: leases.get(key) ?? '' };
  };
  const txn = async (compares: Compare[], ops: Op[]): Promise<number> => {
    const [first] = ops;
    before('txn', first === undefined ? '' : keyOf(first));
    if (compares.some(({ key, modRevision }) => (revisions.get(key) ?? 0) !== modRevision)) return 0;
    revision += 1;
    for (const op of ops) {
      if ('put' in op) {
        held[op.put] = op.value;
        revisions.set(op.put, revision);
        leases.set(op.put, op.leaseId);
        continue;
      }
      const gone = 'remove' in op ? [op.remove] : Object.keys(held).filter((key) => key.startsWith(op.removeAll));
      for (const key of gone) {
        delete held[key];
        revisions.delete(key);
      }
    }
    return revision;
  };
  const changes: Store['changes'] = async (prefix, since) => {
    const all = await list(prefix);
    return { changed: all.filter(({ modRevision }) => modRevision > since), count: all.length, revision };
  };
  const changesOf: Store['changesOf'] = (asked) =>
    Promise.all(asked.map(({ prefix, since }) => changes(prefix, since)));
  const list: Store['list'] = async (prefix, { after = '', descending = false, limit = 0 } = {}) => {
    before('list', prefix);
    const found = await Promise.all(
      Object.keys(held)
        .filter((key) => key.startsWith(prefix) && key > after)
        .sort()
        .map(get),
    );
    const all = found.filter((kv) => kv !== null);
    if (descending) all.reverse();
    return limit > 0 ? all.slice(0, limit) : all;
  };
  const watch = async () => ({ close: async () => undefined });
  const put = (key: string, value: string): void => {
    revision += 1;
    held[key] = value;
    revisions.set(key, revision);
  };
  const grantLease = async () => ({ id: '1' });
  const putLater = async (key: string, value: string): Promise<void> => put(key, value);
  return {
    put,
    store: { get, put: putLater, txn, list, changes, changesOf, watch, grantLease } as unknown as Store,
    held,
  };
}

const keyOf = (op: Op): string => ('put' in op ? op.put : 'remove' in op ? op.remove : op.removeAll);
