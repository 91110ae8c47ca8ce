import { expect, it } from 'vitest';
import { realTimers, within } from './within.ts';

const countTimers = (): number => process.getActiveResourcesInfo().filter((kind) => kind === 'Timeout').length;

it('within returns the result or the failure of timely work, and leaves no timer', async () => {
  const before = countTimers();
  expect(await within(realTimers, 1_000, Promise.resolve(7))).toBe(7);
  await expect(within(realTimers, 1_000, Promise.reject(new Error('failed')))).rejects.toThrow('failed');
  expect(countTimers()).toBe(before);
});

it('within returns null for work that takes too long', async () => {
  expect(await within(realTimers, 1, new Promise(() => {}))).toBeNull();
});
