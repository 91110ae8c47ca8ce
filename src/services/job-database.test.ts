import { expect, it } from 'vitest';
import { maxListed, parseJobDatabase } from './job-database.ts';

it("a service's claims about its database are bounded, and a pid is only a number", () => {
  const index = { database: 'app', name: 'public.one' };
  const session = { pid: '1, 2', ageMs: 1 };
  const claimed = {
    mostWaiting: 1,
    lockWait: { queries: 1, holder: session },
    invalidIndexes: [{ ...index, name: 'x'.repeat(999) }, ...Array(99).fill({ ...index, more: 1 })],
    stillRunning: [session, null],
  };
  const invalidIndexes = Array(maxListed - 1).fill(index);
  expect(parseJobDatabase(claimed)).toEqual({ mostWaiting: 1, lockWait: null, invalidIndexes, stillRunning: [] });
  expect(parseJobDatabase([])).toBeUndefined();
});
