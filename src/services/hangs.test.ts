import { expect, it } from 'vitest';
import { followListing, type Listing } from './hangs.ts';

// Each letter is a silent stream, and each number the counter of abandoned requests at that list.
it.each([
  ['confirm the requests that were silent before their clients left', ['ab', 'bc', ''], [0, 1, 3], 3],
  ['confirm one that ends between the counter and the list', ['a', '', ''], [0, 0, 1], 1],
  ['confirm nothing while they stay open', ['ab', 'ab', 'ab'], [0, 10, 20], 0],
  ['confirm one request each', ['a', '', ''], [0, 10, 20], 1],
  ['confirm nothing after they were answered', ['ab', '', '', ''], [5, 5, 5, 20], 0],
])('silent streams %s', (_, lists, counters, confirmed) => {
  let last: Listing | undefined;
  let sum = 0;
  for (const [at, ids] of lists.entries()) {
    const { listing, hung } = followListing(last, { waiting: 9, silent: [...ids], overdue: 0 }, counters[at] ?? 0);
    [last, sum] = [listing, sum + hung];
  }
  expect(sum).toBe(confirmed);
});
