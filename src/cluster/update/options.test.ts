import { expect, it } from 'vitest';
import { isShare, resolveUpdateOptions } from './options.ts';

it('a percentage in maxUnavailableWorkers becomes a count of at least one', () => {
  const settled = (asked: string | number, workers: number) =>
    resolveUpdateOptions({ maxUnavailableWorkers: asked }, workers, 2).maxUnavailableWorkers;
  expect([settled('10%', 1_000), settled('10%', 25), settled('10%', 3), settled('100%', 7), settled(4, 100)]).toEqual([
    100, 2, 1, 7, 4,
  ]);
  expect(['10%', '100%', '0.5%', '0%', '101%', '%', '10', 'ten%'].map(isShare)).toEqual([
    true,
    true,
    true,
    false,
    false,
    false,
    false,
    false,
  ]);
});

it('staging concurrency is unlimited, unless an older leader might read 0 as no node at all (P11)', () => {
  expect(resolveUpdateOptions({}, 0, 2).stageConcurrency).toBe(0);
  expect(resolveUpdateOptions({}, 0, 1).stageConcurrency).toBe(4);
  expect(resolveUpdateOptions({ stageConcurrency: 9 }, 0, 1).stageConcurrency).toBe(9);
});
