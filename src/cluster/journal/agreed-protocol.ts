/**
 * The protocol that the cluster has agreed on. It decides the format of what voters write for other nodes, for example
 * whether a worker's record is written only when it changes (members/).
 * The leader raises it in one write when every node supports it and no update is running. It is lowered in the
 * transaction that begins an update which an older build may have to continue (P11).
 */
import { z } from 'zod';
import { parseOrNull } from '../../base/parse-as.ts';
import { keys } from '../../base/store-keys.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Compare, KeyValue, Op, Store } from '../../ports/store.ts';

/** The protocol of a cluster that has no agreement. */
export const firstProtocol = 1;

const schema = z.looseObject({ protocol: z.int().positive() });

/** Parses the stored value. A missing or invalid value means the first protocol. */
export function agreedProtocol(kv: Pick<KeyValue, 'value'> | null): number {
  return parseOrNull(kv?.value, schema)?.protocol ?? firstProtocol;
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
  return { compares, ops: agreedProtocol(kv) > protocol ? [put(clock, Math.max(firstProtocol, protocol))] : [] };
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
