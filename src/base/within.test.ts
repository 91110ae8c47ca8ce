import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { realTimers, within } from './within.ts';

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

it('within returns the result or the failure of timely work, and leaves no timer', async () => {
  expect(await within(realTimers, 1_000, Promise.resolve(7))).toBe(7);
  await expect(within(realTimers, 1_000, Promise.reject(new Error('failed')))).rejects.toThrow('failed');
  expect(vi.getTimerCount()).toBe(0);
});

it('within returns null for work that takes too long', async () => {
  const result = within(realTimers, 1_000, new Promise(() => {}));
  await vi.advanceTimersByTimeAsync(1_000);
  expect(await result).toBeNull();
});
