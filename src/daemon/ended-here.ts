/** Which updates have ended while this node led them: each is counted by one node, whoever leads later. */
import type { Journal } from '../cluster/journal/journal.ts';
import type { UpdateRecord } from '../cluster/update/record.ts';
import type { Clock } from '../ports/clock.ts';

/** Number of recent updates to read. No more than these end between two scrapes. */
const lookBack = 5;

export interface EndedDeps {
  journal: Pick<Journal, 'list' | 'get'>;
  nodeId: string;
  clock: Pick<Clock, 'wallIso'>;
}

/**
 * The returned function lists the updates that ended under this leader since its last call or its creation, so that
 * exactly one node counts each update. It throws ClusterError 'unavailable'.
 */
export function endedHere({ journal, nodeId, clock }: EndedDeps): () => Promise<UpdateRecord[]> {
  const begun = clock.wallIso();
  let known = new Set<string>();
  return async () => {
    const ended = (await journal.list(lookBack)).filter(({ endedAt }) => endedAt !== '' && endedAt >= begun);
    const fresh = ended.filter(({ id }) => !known.has(id));
    const records = await Promise.all(fresh.map(({ id }) => journal.get(id)));
    known = new Set(ended.map(({ id }) => id));
    return records.filter((record) => record !== null && record.leader === nodeId) as UpdateRecord[];
  };
}
