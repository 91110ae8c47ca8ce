/** Reads an update record from a store value: either a complete record, or a head joined with its current tasks. */
import { keys } from '../../src/base/store-keys.ts';
import type { UpdateRecord } from '../../src/cluster/update/record.ts';
import type { Head, NodeTasks } from '../../src/rollout/journal/stored-record.ts';
import type { SimStore } from '../world/store.ts';
import { readBack } from '../world/texts.ts';

/** Caches the last record, because the checkers ask for the same one in turn. */
let last: { head: Head; revision: number; record: UpdateRecord } | null = null;

export function recordOf({ store }: { store: Pick<SimStore, 'below' | 'revision'> }, text: string): UpdateRecord {
  const found = readBack(text) as UpdateRecord | Head;
  if (found.v === 1) return found;
  if (last?.head === found && last.revision === store.revision()) return last.record;
  const tasks = store.below(keys.taskSet(found.id, found.set)).flatMap(({ value }) => readBack(value) as NodeTasks);
  const inOrder = tasks.sort(([one], [other]) => one - other).map(([, task]) => task);
  const record = { ...found, v: 1, tasks: inOrder } as unknown as UpdateRecord;
  last = { head: found, revision: store.revision(), record };
  return record;
}
