import { expect, it, vi } from 'vitest';
import { findLastingRequests } from './lasting-requests.ts';

type Listing = string[] | undefined | Error;

it.each<[string, Listing[], number | undefined, number]>([
  [
    'an upload among short requests lasts',
    [
      ['upload', 'a'],
      ['upload', 'b'],
    ],
    1,
    1,
  ],
  [
    'the short requests of a busy service do not last',
    [
      ['a', 'b'],
      ['c', 'd'],
    ],
    undefined,
    1,
  ],
  ['an idle service costs no wait', [[]], undefined, 0],
  ['the package of 0.9.0 lists none', [undefined], undefined, 0],
  ['a proxy that does not respond fails no plan', [['a'], new Error('no response')], undefined, 1],
])('before a stop, %s', async (_, listings, count, waits) => {
  const sleep = vi.fn(async () => {});
  const streams = async () => {
    const open = listings.shift();
    if (open instanceof Error) throw open;
    return { waiting: 0, silent: [], overdue: 0, ...(open && { open }) };
  };

  const found = await findLastingRequests(
    { clock: { sleep }, host: { process: () => ({}), proxy: { streams } } },
    'shop',
    30_000,
  );

  expect(found).toEqual(count && { count, stopMs: 30_000 });
  expect(sleep).toHaveBeenCalledTimes(waits);
});
