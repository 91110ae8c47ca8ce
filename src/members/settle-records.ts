/** Puts the records of a voter's workers right again: after a new lease, and where others see another record than ours. */
import { keys } from '../base/store-keys.ts';
import { asClusterError } from '../errors.ts';
import type { Logger } from '../ports/logger.ts';
import type { Lease, Store } from '../ports/store.ts';
import type { LiveMembership } from './membership.ts';
import type { Heard, WorkerStreams } from './worker-streams.ts';

/** etcd allows 128 operations per transaction. */
const perTransaction = 100;

export interface SettleDeps {
  /** This voter's nodeId. */
  nodeId: string;
  store: Pick<Store, 'list' | 'txn'>;
  logger: Logger;
  lease(): Lease | null;
  membership: Pick<LiveMembership, 'lastView'>;
}

/** Closes the stream if another voter has the worker now. A live worker reconnects, and its new stream wins. */
const settle = (streams: WorkerStreams, one: Heard, lease: Lease): Promise<void> =>
  one.record.settle(lease).catch((thrown: unknown) => streams.end(one, asClusterError(thrown)));

/**
 * Repairs records after each membership read: an old stream's write may have arrived late, or a lease may have expired.
 */
export function settleSeen({ nodeId: via, lease, membership }: SettleDeps, streams: WorkerStreams): void {
  const on = lease();
  const ours = new Map(streams.open().map((one) => [one.nodeId, one]));
  if (on === null || ours.size === 0) return;
  for (const node of membership.lastView().nodes) {
    const one = ours.get(node.nodeId);
    const last = one?.record.last();
    if (one === undefined || !last) continue;
    if (node.via !== via || node.incarnation !== last.incarnation) void settle(streams, one, on);
  }
}

/** Rewrites all worker records on this voter's current lease, in batches. Never rejects. */
export async function writeAgain(deps: SettleDeps, streams: WorkerStreams): Promise<void> {
  const lease = deps.lease();
  const all = streams.open().filter((one) => one.record.last() !== null);
  if (lease === null || all.length === 0) return;
  try {
    const kvs = await deps.store.list(keys.nodes, { keysOnly: true });
    const there = new Map(kvs.map((kv) => [kv.key, kv.modRevision]));
    for (let at = 0; at < all.length; at += perTransaction) {
      const some = all.slice(at, at + perTransaction);
      const left = await writeSome(deps.store, some, there, lease);
      await Promise.all(left.map((one) => settle(streams, one, lease)));
    }
  } catch (thrown) {
    deps.logger.warn({ err: asClusterError(thrown).toJSON() }, 'cannot rewrite the worker records');
    streams.endAll('cannot write its worker records to the store');
  }
}

/** Writes one batch, and returns the workers that must be handled individually. */
async function writeSome(
  store: Pick<Store, 'txn'>,
  some: Heard[],
  there: Map<string, number>,
  lease: Lease,
): Promise<Heard[]> {
  const writes = some.map((one) => one.record.again(lease, there.get(keys.node(one.nodeId)) ?? 0));
  const able = writes.filter((one) => one !== null);
  if (able.length === 0) return some;
  const compares = able.map((one) => one.compare);
  const ops = able.map((one) => one.op);
  const revision = await store.txn(compares, ops);
  if (revision === 0) return some;
  for (const one of able) one.done(revision);
  return some.filter((_, index) => writes[index] === null);
}
