/** The receivers of notifications and their positions in the outbox. Both are stored, so the next leader can continue. */
import { z } from 'zod';
import { parseOrNull } from '../../base/parse-as.ts';
import { keys } from '../../base/store-keys.ts';
import type { Store } from '../../ports/store.ts';
import { usualWaits } from './conditions.ts';
import { type ClusterNotification, chatFormats } from './notification.ts';
import { readState } from './outbox.ts';

const receiverSchema = z.object({
  url: z.string(),
  /** Newest first. They are read from the store only for signing. */
  secrets: z.array(z.string()).min(1),
  /** The subscribed types, or prefixes such as `update`. Empty means all. */
  types: z.array(z.string()),
  /** The wait of an update is reported after this many minutes. */
  waitMinutes: z.int(),
  at: z.string(),
  by: z.string(),
  /** The message format of a chat service. Default: a CloudEvent. */
  format: z.enum(chatFormats).optional(),
  /** When it last accepted a test notification. */
  testedAt: z.string().optional(),
});
export type Receiver = z.infer<typeof receiverSchema>;

const positionSchema = z.object({
  /** Number of the last notification that was delivered or skipped. */
  after: z.int(),
  /** Time of the last delivery, ISO 8601; '' if there was none. */
  heardAt: z.string().default(''),
  /** Why the latest delivery attempt failed; null if it succeeded. */
  problem: z.object({ at: z.string(), seen: z.string(), tries: z.int() }).nullable().default(null),
  /** How many notifications were dropped. */
  missed: z.int().default(0),
  /** The receiver unsubscribed (HTTP 410). */
  gone: z.boolean().default(false),
});
export type ReceiverPosition = z.infer<typeof positionSchema>;

/** The receiver name of the hook. It cannot collide, because other names have no dot. */
export const hookName = '.hook';

/** The values below a prefix, without those that this release cannot read. Throws ClusterError 'unavailable'. */
export async function listByName<T>(
  store: Pick<Store, 'list'>,
  prefix: string,
  schema: z.ZodType<T>,
): Promise<Map<string, T>> {
  const found = new Map<string, T>();
  for (const kv of await store.list(prefix)) {
    const value = parseOrNull(kv.value, schema);
    if (value !== null) found.set(kv.key.slice(prefix.length), value);
  }
  return found;
}

export const listReceivers = (store: Pick<Store, 'list'>): Promise<Map<string, Receiver>> =>
  listByName(store, keys.notices.receivers, receiverSchema);

export const listPositions = (store: Pick<Store, 'list'>): Promise<Map<string, ReceiverPosition>> =>
  listByName(store, keys.notices.position(''), positionSchema);

/** The receiver's position in the outbox. A new receiver starts at the end. Throws ClusterError 'unavailable'. */
export async function positionOf(store: Pick<Store, 'get' | 'put'>, name: string): Promise<ReceiverPosition> {
  const known = parseOrNull((await store.get(keys.notices.position(name)))?.value, positionSchema);
  if (known !== null) return known;
  const position = positionSchema.parse({ after: ((await readState(store))?.state.next ?? 1) - 1 });
  await writePosition(store, name, position);
  return position;
}

export const writePosition = (store: Pick<Store, 'put'>, name: string, position: ReceiverPosition): Promise<void> =>
  store.put(keys.notices.position(name), JSON.stringify(position));

/** Whether the receiver subscribes to this notification. Pure. */
export function subscribesTo(
  { types, waitMinutes }: Pick<Receiver, 'types' | 'waitMinutes'>,
  notification: ClusterNotification,
): boolean {
  const { type, data } = notification;
  if (type === 'update.waits') {
    const minutes = Number(data.minutes);
    if (minutes !== waitMinutes && !(minutes > waitMinutes && usualWaits.includes(minutes))) return false;
  }
  return (
    types.length === 0 || types.some((one) => type === one || type === `${one}-ended` || type.startsWith(`${one}.`))
  );
}
