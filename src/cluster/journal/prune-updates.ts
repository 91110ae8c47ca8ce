/** Removes old updates and events. */
import { keys } from '../../base/store-keys.ts';
import type { Store } from '../../ports/store.ts';

/** Default number of ended updates whose record is kept. */
export const keptUpdates = 50;
/** Total number of events kept, newest updates first. An update of 1,000 nodes has 12,000. */
const keepEvents = 100_000;

/**
 * Removes the oldest updates and excess events. A record may outlive its events, but events never outlive their record.
 */
export async function pruneUpdates(store: Store, keep: number = keptUpdates): Promise<void> {
  const all = await store.list(keys.updates, { keysOnly: true });
  const ids = all.map((kv) => kv.key.slice(keys.updates.length)).sort();
  const old = ids.splice(0, Math.max(0, ids.length - keep));
  for (const id of old) await store.txn([], [{ removeAll: keys.events(id) }, { remove: keys.updateRecord(id) }]);
  let events = 0;
  for (const id of ids.toReversed()) {
    events += (await store.changes(keys.events(id), Number.MAX_SAFE_INTEGER - 1)).count;
    if (events > keepEvents) await store.txn([], [{ removeAll: keys.events(id) }]);
  }
}
