import { expect, it } from 'vitest';
import { createBatchQueue } from './write-queue.ts';

it('the write queue batches entries that arrive during a write, in order', async () => {
  const served: number[][] = [];
  const line = createBatchQueue<number, string>(async (items) => {
    served.push(items);
    await new Promise((resolve) => setImmediate(resolve));
    return { taken: items.slice(0, 3).map((item) => ({ result: `done ${item}` })) };
  });
  const answers = Promise.all([1, 2, 3, 4, 5].map((item) => line(item)));
  expect(await answers).toEqual([1, 2, 3, 4, 5].map((item) => `done ${item}`));
  expect(served).toEqual([[1], [2, 3, 4, 5], [5]]);
});

it('a rejected entry does not block the write queue', async () => {
  const line = createBatchQueue<string, string>(async (items) => ({
    taken: items.map((item) => (item === 'bad' ? { thrown: new Error('no') } : { result: item })),
  }));
  const asked = await Promise.allSettled([line('first'), line('bad'), line('good')]);
  expect(asked.map(({ status }) => status)).toEqual(['fulfilled', 'rejected', 'fulfilled']);
});
