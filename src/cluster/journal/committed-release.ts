/** The cluster's release: the one that an update last committed on all nodes, and its predecessors. */
import { keys } from '../../base/store-keys.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Op, Store } from '../../ports/store.ts';
import type { UpdateRecord } from '../update/record.ts';

/** Number of earlier releases kept in the history. */
const keepHistory = 20;

export interface CommittedRelease {
  buildHash: string;
  previous: string | null;
  /** The cluster's earlier releases, oldest first. A node that runs one of them missed an update. */
  history: string[];
  at: string;
}

/** Returns null if no update has been committed yet. */
export async function readCommittedRelease(store: Store): Promise<CommittedRelease | null> {
  const kv = await store.get(keys.release);
  return kv === null ? null : (JSON.parse(kv.value) as CommittedRelease);
}

/** Returns the writes for an update that ends now. There are none unless it committed on all reachable nodes. */
export async function releaseOps(store: Store, clock: Clock, record: UpdateRecord): Promise<Op[]> {
  if (record.outcome !== 'committed' || record.partial || record.kind !== 'update') return [];
  const before = await readCommittedRelease(store);
  const release: CommittedRelease = {
    buildHash: record.target.buildHash,
    previous: before?.buildHash ?? record.tasks.find((task) => task.from !== null)?.from?.buildHash ?? null,
    history: historyOf(before, record),
    at: clock.wallIso(),
  };
  return [{ put: keys.release, value: JSON.stringify(release) }];
}

/** Returns the cluster's earlier releases, without the new target. */
function historyOf(before: CommittedRelease | null, record: UpdateRecord): string[] {
  const left = record.tasks.flatMap((task) => (task.from === null ? [] : [task.from.buildHash]));
  const all = [...(before?.history ?? []), ...(before === null ? [] : [before.buildHash]), ...left];
  return [...new Set(all)].filter((hash) => hash !== record.target.buildHash).slice(-keepHistory);
}
