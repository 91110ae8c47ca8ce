/** Streams the events of a rollout. Any voter can do this, because it needs only the store. */
import type { JournalKeys } from '../../base/store-keys.ts';
import type { Clock } from '../../ports/clock.ts';
import type { ChangedKey, Store } from '../../ports/store.ts';
import { isEnded, type Rollout, type RolloutEvent } from '../record.ts';
import { readEvents } from './history.ts';
import { parseEvent } from './stored-record.ts';

/** A watch polls at this interval even if the store reports no change, ms. */
const rereadMs = 3_000;

interface FollowDeps {
  store: Store;
  clock: Clock;
  keys: JournalKeys;
  get(id: string): Promise<Rollout | null>;
}

/** A slow client gets the events from a read, so that they do not pile up in memory. */
const maxHeard = 100;

/** Returns the events after number `last`, or null unless the changes have them without a gap. */
function eventsIn<E extends RolloutEvent>(
  keys: JournalKeys,
  changes: ChangedKey[] | null,
  id: string,
  last: number,
): E[] | null {
  const later = changes?.filter(({ key }) => key > keys.event(id, last));
  const isComplete = later?.every(({ key, value }, at) => value !== '' && key === keys.event(id, last + at + 1));
  return isComplete ? (later?.map(({ value }) => parseEvent<E>(value)) ?? null) : null;
}

/** The events after number `after`, as they come, until the rollout has ended. */
export async function* followEvents<E extends RolloutEvent>(
  { store, clock, keys, get }: FollowDeps,
  id: string,
  after: number,
  signal: AbortSignal,
): AsyncGenerator<E> {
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
      const reported = isHinted ? eventsIn<E>(keys, heard, id, last) : null;
      heard = [];
      const events = reported ?? (await readEvents<E>({ store, keys }, id, last));
      for (const event of events) {
        yield event;
        last = event.number;
        if (event.kind === 'ended') return;
      }
      // The final event may have been pruned or seen earlier. The record shows whether more will come.
      if (events.length === 0 && !isHinted) {
        const record = await get(id);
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
