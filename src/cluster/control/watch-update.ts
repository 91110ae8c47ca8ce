/** Finds an update and streams its events. Any voter can do this, because it needs only the store. */
import { ClusterError } from '../../errors.ts';
import type { Journal } from '../journal/journal.ts';
import type { UpdateEvent, UpdateRecord } from '../update/record.ts';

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

/** The events after number `after`, as they come, until the update has ended. */
export async function* watchUpdate(
  { journal }: { journal: Journal },
  updateId: string,
  after: number,
  signal: AbortSignal,
): AsyncGenerator<UpdateEvent> {
  yield* journal.follow((await getUpdate(journal, updateId)).id, after, signal);
}
