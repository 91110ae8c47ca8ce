import { expect, it } from 'vitest';
import type { KeptAssets } from '../../services/assets.ts';
import { selectKept, updateAges } from './retention.ts';

const hourMs = 3_600_000;
const old = (release: string, hours: number, bytes = 1): KeptAssets => ({
  release,
  prefixes: [],
  unused: { forMs: hours * hourMs, atMs: 0, bytes },
});
const namesOf = (index: KeptAssets[]): string => index.map(({ release }) => release).join('');

/** The hourly updates, from this time on, until nothing is kept. */
function hoursLeft(index: KeptAssets[], wallMs: number): number {
  const next = selectKept(updateAges(index, [], wallMs));
  return next.length === 0 ? 0 : 1 + hoursLeft(next, wallMs + hourMs);
}

it('assets stay for a day after the last time that their release was in use', () => {
  expect(hoursLeft(updateAges([old('a', 23)], ['a'], 0), 0)).toBe(24);
});

it('a jump of the clock neither deletes assets nor keeps them for longer', () => {
  expect([9_000, -9_000].map((hours) => hoursLeft([old('a', 4)], hours * hourMs))).toEqual([18, 20]);
});

it('the assets that have been unused longest go first at each bound, and those in use never', () => {
  const mb = 1024 ** 2;
  const index = [{ release: 'a', prefixes: [] }, old('b', 3, 400 * mb), old('c', 1, 400 * mb), old('d', 2, 400 * mb)];
  expect([0, 500 * mb, 5_000 * mb].map((lack) => namesOf(selectKept(index, lack)))).toEqual(['acd', 'ac', 'a']);
  const many = Array.from({ length: 300 }, (_, at) => old(String(at), 0));
  expect(selectKept(many)).toEqual(many.slice(0, 200));
});
