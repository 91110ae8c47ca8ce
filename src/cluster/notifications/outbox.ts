/**
 * The outbox in the store: numbered notifications, and how far events and conditions have been processed. Both are
 * written in one transaction, so that the next leader neither repeats nor skips a notification.
 */
import { z } from 'zod';
import { parseOrNull } from '../../base/parse-as.ts';
import { keys } from '../../base/store-keys.ts';
import type { Compare, Op, Store } from '../../ports/store.ts';
import { type ClusterNotification, draftSchema, type NotificationDraft, notificationSchema } from './notification.ts';

/** How many notifications are kept. A receiver that falls further behind misses the older ones. */
const maxKept = 500;

const stateSchema = z.object({
  /** Number of the next notification. */
  next: z.int(),
  /** The last processed update, its last processed event, and whether it has ended. The id is '' if none ever ran. */
  update: z.object({ id: z.string(), after: z.int(), ended: z.boolean() }),
  /** Reported conditions by key, each with the notification for its end. */
  told: z.record(z.string(), draftSchema.nullable()),
  /** The cluster's nodeIds at the last check; null before the first check. */
  members: z.array(z.string()).nullable().default(null),
});
export type OutboxState = z.infer<typeof stateSchema>;

export interface StoredOutboxState {
  state: OutboxState;
  modRevision: number;
}

/** Returns null if the state is missing or damaged. The caller then initialises it. */
export async function readState(store: Pick<Store, 'get'>): Promise<StoredOutboxState | null> {
  const kv = await store.get(keys.notices.state);
  const state = parseOrNull(kv?.value, stateSchema);
  return kv === null || state === null ? null : { state, modRevision: kv.modRevision };
}

/**
 * Appends the drafts to the outbox. Returns null and writes nothing if another node wrote in the meantime.
 * @param at ISO 8601
 * @param also further parts of the same transaction
 * @throws ClusterError 'unavailable'
 */
export async function append(
  store: Pick<Store, 'get' | 'list' | 'txn'>,
  before: StoredOutboxState | null,
  after: Omit<OutboxState, 'next'>,
  drafts: NotificationDraft[],
  at: string,
  also: { compares: Compare[]; ops: Op[] } = { compares: [], ops: [] },
): Promise<StoredOutboxState | null> {
  const first = before?.state.next ?? (await lastNumber(store)) + 1;
  const state = { ...after, next: first + drafts.length };
  const modRevision = before?.modRevision ?? (await store.get(keys.notices.state))?.modRevision ?? 0;
  const entries = drafts.map((draft, index) => {
    const number = first + index;
    const notification: ClusterNotification = { ...draft, id: `${at}-${number}`, at };
    return { put: keys.notices.notification(number), value: JSON.stringify(notification) };
  });
  const old = entries.flatMap((_, index) => {
    const number = first + index - maxKept;
    return number > 0 ? [{ remove: keys.notices.notification(number) }] : [];
  });
  const written = await store.txn(
    [{ key: keys.notices.state, modRevision }, ...also.compares],
    [{ put: keys.notices.state, value: JSON.stringify(state) }, ...entries, ...old, ...also.ops],
  );
  return written === 0 ? null : { state, modRevision: written };
}

/**
 * The highest stored number. Numbering continues there if the state is lost, because receivers wait for higher numbers.
 */
async function lastNumber(store: Pick<Store, 'list'>): Promise<number> {
  const [last] = await store.list(keys.notices.outbox, { descending: true, limit: 1, keysOnly: true });
  return last === undefined ? 0 : Number(last.key.slice(keys.notices.outbox.length));
}

/** The last `limit` notifications, newest first. Throws ClusterError 'unavailable'. */
export async function lastNotifications(store: Pick<Store, 'list'>, limit: number): Promise<ClusterNotification[]> {
  const found = await store.list(keys.notices.outbox, { descending: true, limit });
  return found.flatMap(({ value }) => parseOrNull(value, notificationSchema) ?? []);
}

/**
 * The notifications after number `after`, oldest first; null for an unreadable one. Throws ClusterError 'unavailable'.
 */
export async function notificationsAfter(
  store: Pick<Store, 'list'>,
  after: number,
  limit: number,
): Promise<{ number: number; notification: ClusterNotification | null }[]> {
  const found = await store.list(keys.notices.outbox, { after: keys.notices.notification(after), limit });
  return found.map(({ key, value }) => ({
    number: Number(key.slice(keys.notices.outbox.length)),
    notification: parseOrNull(value, notificationSchema),
  }));
}
