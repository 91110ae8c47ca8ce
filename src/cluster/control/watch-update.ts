/** Finds an update and streams its events. Any voter can do this, because it needs only the store. */
import { keys } from '../../base/store-keys.ts';
import { ClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import type { ChangedKey, Store } from '../../ports/store.ts';
import type { Journal } from '../journal/journal.ts';
import { parseUpdateEvent } from '../journal/stored-record.ts';
import { isEnded, type UpdateEvent, type UpdateRecord } from '../update/record.ts';

/** A watch polls at this interval even if the store reports no change, ms. */
const rereadMs = 3_000;

export interface WatchDeps {
  store: Store;
  journal: Journal;
  clock: Clock;
}

/** '' is the running update, or else the last one. */
export async function resolveId(journal: Journal, updateId: string): Promise<string> {
  if (updateId !== '') return updateId;
  const id = (await journal.current())?.id ?? (await journal.list(1))[0]?.id;
  if (id === undefined)
    throw new ClusterError('not-found', 'no update has run yet', { next: '`claudecluster update`' });
  return id;
}

/** Throws 'not-found'. */
export async function getUpdate(journal: Journal, updateId: string): Promise<UpdateRecord> {
  const id = await resolveId(journal, updateId);
  const record = await journal.get(id);
  if (record !== null) return record;
  throw new ClusterError('not-found', `there is no update ${id}`, { seen: id, next: '`claudecluster updates list`' });
}

/** A slow client gets the events from a read, so that they do not pile up in memory. */
const maxHeard = 100;

/** Returns the events after number `last`, or null unless the changes have them without a gap. */
function eventsIn(changes: ChangedKey[] | null, id: string, last: number): UpdateEvent[] | null {
  const later = changes?.filter(({ key }) => key > keys.event(id, last));
  const isComplete = later?.every(({ key, value }, at) => value !== '' && key === keys.event(id, last + at + 1));
  return isComplete ? (later?.map(({ value }) => parseUpdateEvent(value)) ?? null) : null;
}

/** The events after number `after`, as they come, until the update has ended. */
export async function* watchUpdate(
  { store, journal, clock }: WatchDeps,
  updateId: string,
  after: number,
  signal: AbortSignal,
): AsyncGenerator<UpdateEvent> {
  const id = (await getUpdate(journal, updateId)).id;
  let hint = new AbortController();
  const wake = (): void => hint.abort();
  signal.addEventListener('abort', wake);
  /** The changes that the store has reported since the last round, or null if some may be missing. */
  let heard: ChangedKey[] | null = null;
  const watcher = await store.watch(keys.events(id), (changed) => {
    heard = heard === null || changed === undefined || heard.length > maxHeard ? null : [...heard, ...changed];
    wake();
  });
  try {
    let last = after;
    let isHinted = false;
    while (!signal.aborted) {
      hint = new AbortController();
      const reported = isHinted ? eventsIn(heard, id, last) : null;
      heard = [];
      const events = reported ?? (await journal.events(id, last));
      for (const event of events) {
        yield event;
        last = event.number;
        if (event.kind === 'ended') return;
      }
      // The final event may have been pruned or seen earlier. The record shows whether more will come.
      if (events.length === 0 && !isHinted) {
        const record = await journal.get(id);
        if (record === null || (isEnded(record) && last >= record.lastEvent)) return;
      }
      await clock.sleep(rereadMs, hint.signal);
      isHinted = hint.signal.aborted;
    }
  } finally {
    signal.removeEventListener('abort', wake);
    await watcher.close();
  }
}
