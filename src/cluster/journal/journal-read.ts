/** Reads running and ended updates and their events. */
import { keys } from '../../base/store-keys.ts';
import { ClusterError } from '../../errors.ts';
import type { Store } from '../../ports/store.ts';
import type { UpdateSummary } from '../control/control-api.ts';
import type { UpdateEvent } from '../update/event.ts';
import type { UpdateRecord } from '../update/record.ts';
import { parseUpdateEvent, parseUpdateRecord } from './record-schema.ts';
import { type RunningRecord, unlessUnreadable } from './running-record.ts';
import { summarise, summaryOf } from './summaries.ts';

/** Returns null if the update does not exist. Throws 'operator-needed' if it may be an unreadable running update. */
export async function readUpdate(
  { store }: { store: Store },
  record: RunningRecord,
  id: string,
): Promise<UpdateRecord | null> {
  const running = await record.read().catch(unlessUnreadable);
  if (running !== null && !(running instanceof ClusterError) && running.record.id === id) return running.record;
  const kv = await store.get(keys.updateRecord(id));
  if (kv !== null) return parseUpdateRecord(kv.value);
  if (running instanceof ClusterError) throw running; // It may be the requested update.
  return null;
}

/** Lists updates, newest first. A limit of 0 means all. */
export async function listUpdates(store: Store, record: RunningRecord, limit: number): Promise<UpdateSummary[]> {
  const running = await record.read().catch(unlessUnreadable);
  const now = running instanceof ClusterError ? await store.get(keys.update) : null;
  const first = now !== null ? [summaryOf(now.value, '')] : [];
  if (running !== null && !(running instanceof ClusterError)) first.push(summarise(running.record));
  // Ids sort by time. Limit the read, because each value is a full record and most callers need few.
  const ended = await store.list(keys.updates, { descending: true, limit: Math.max(0, limit) });
  const all = [...first, ...ended.map((kv) => summaryOf(kv.value, kv.key.slice(keys.updates.length)))];
  return all.slice(0, limit > 0 ? limit : undefined);
}

/** Returns the events whose number is greater than `after`. */
export async function readEvents(store: Store, id: string, after: number): Promise<UpdateEvent[]> {
  const kvs = await store.list(keys.events(id), { after: keys.event(id, after) });
  return kvs.map((kv) => parseUpdateEvent(kv.value)).filter((event) => event.number > after);
}
