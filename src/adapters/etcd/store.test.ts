import { expect, it } from 'vitest';
import { memoryStore } from '../../cluster/testing/memory-store.ts';
import { withPrefix } from './store.ts';

it('a prefixed store works normally and touches no key outside its prefix', async () => {
  const { store: all, held } = memoryStore({ '/k/1': "somebody else's", '/k/2': "somebody else's" });
  const store = withPrefix(all, '/ours');
  await store.put('/k/1', 'a');
  expect(await store.txn([{ key: '/k/2', modRevision: 0 }], [{ put: '/k/2', value: 'b' }])).toBeGreaterThan(0);
  expect(await store.get('/k/1')).toMatchObject({ key: '/k/1', value: 'a' });
  expect((await store.list('/k/')).map(({ key }) => key)).toEqual(['/k/1', '/k/2']);
  expect((await store.list('/k/', { after: '/k/1' })).map(({ key }) => key)).toEqual(['/k/2']);
  expect((await store.changes('/k/', 0)).changed.map(({ value }) => value)).toEqual(['a', 'b']);
  await store.txn([], [{ remove: '/k/1' }]);
  await store.txn([], [{ removeAll: '/k/' }]);
  expect(held).toEqual({ '/k/1': "somebody else's", '/k/2': "somebody else's" });
});
