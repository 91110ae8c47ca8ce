import { expect, it } from 'vitest';
import { isShare, resolveUpdateOptions } from './options.ts';

it('a percentage in maxUnavailableWorkers becomes a count of at least one', () => {
  const settled = (asked: string | number, workers: number) =>
    resolveUpdateOptions({ maxUnavailableWorkers: asked }, workers).maxUnavailableWorkers;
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
