/**
 * The protocol that the cluster has agreed on. A node that returns with a lower one may not stay the leader
 * (leadership/supersede.ts).
 * The leader raises it in one write when every node supports it and no update is running. It is lowered in the
 * transaction that begins an update which the previous release may have to continue (P11).
 */
import { z } from 'zod';
import { parseOrNull } from '../../base/parse-as.ts';
import { keys } from '../../base/store-keys.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Compare, KeyValue, Op, Store } from '../../ports/store.ts';

const schema = z.looseObject({ protocol: z.int().positive() });

/** Parses the stored value. Returns 0 if it is missing or invalid. */
export function agreedProtocol(kv: Pick<KeyValue, 'value'> | null): number {
  return parseOrNull(kv?.value, schema)?.protocol ?? 0;
}

const put = (clock: Clock, protocol: number): Op => ({
  put: keys.protocol,
  value: JSON.stringify({ protocol, at: clock.wallIso() }),
});

/** Returns the compares and writes for the transaction that begins an update with `protocol`. */
export async function lowerAgreed(
  store: Store,
  clock: Clock,
  protocol: number,
): Promise<{ compares: Compare[]; ops: Op[] }> {
  const kv = await store.get(keys.protocol);
  const compares = [{ key: keys.protocol, modRevision: kv?.modRevision ?? 0 }];
  return { compares, ops: agreedProtocol(kv) > protocol ? [put(clock, protocol)] : [] };
}

/** Raises the agreed protocol. Returns false if it was not lower, an update is running, or the leader has changed. */
export async function agreeOn(store: Store, clock: Clock, protocol: number, fence: Compare): Promise<boolean> {
  const kv = await store.get(keys.protocol);
  if (agreedProtocol(kv) >= protocol) return false;
  const compares = [
    fence,
    { key: keys.update, modRevision: 0 },
    { key: keys.protocol, modRevision: kv?.modRevision ?? 0 },
  ];
  return (await store.txn(compares, [put(clock, protocol)])) > 0;
}
