import type { UpdateEvent } from '../../cluster/update/event.ts';
import type { UpdateRecord } from '../../cluster/update/record.ts';
import type { Session } from '../session.ts';

/**
 * Reads all events of an update so far, even if it is still running. Throws ClusterError.
 * @param known events that were already read
 */
export async function eventsOf(
  { control }: { control: Pick<Session['control'], 'watch'> },
  { id, lastEvent }: UpdateRecord,
  known: readonly UpdateEvent[] = [],
): Promise<UpdateEvent[]> {
  const after = known.at(-1)?.number ?? 0;
  const events = [...known];
  if (lastEvent <= after) return events;
  const stop = new AbortController();
  for await (const event of control.watch(id, after, stop.signal)) {
    events.push(event);
    if (event.number >= lastEvent) break;
  }
  stop.abort();
  return events;
}
