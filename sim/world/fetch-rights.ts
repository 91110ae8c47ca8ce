/** Decides which releases a worker may fetch, using the real rule and direct reads of the store. */
import { keys } from '../../src/base/store-keys.ts';
import { workerMayFetch } from '../../src/cluster/may-fetch.ts';
import { recordOf } from '../checkers/parse.ts';
import { readBack } from './texts.ts';
import type { Host, World } from './types.ts';

type Facts = Parameters<typeof workerMayFetch>[2];

export function isServed(world: World, { id, role }: Host, release: string): boolean {
  if (role !== 'worker') return true;
  const { store } = world;
  const read = <T>(key: string): T | null => {
    const kv = store.get(key);
    return kv === null ? null : (readBack(kv.value) as T);
  };
  const records = [keys.member(id), keys.node(id)].map((key) => read<{ release?: { buildHash: string } | null }>(key));
  const update = store.get(keys.update);
  return workerMayFetch(id, release, {
    runs: records.flatMap((record) => record?.release?.buildHash ?? []),
    update: update === null ? null : recordOf(world, update.value),
    committed: read<Facts['committed'] & object>(keys.release),
    banned: store.get(keys.quarantined(release)) !== null,
  });
}
