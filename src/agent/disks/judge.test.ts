import { expect, it } from 'vitest';
import type { LowDisk } from '../../ports/conditions.ts';
import { type DiskFacts, judgeDisk } from './judge.ts';

const capacity = (total: number, free: number) => ({ total, free, used: total - free });
const disk = (totalGb: number, freeGb: number, inodes = capacity(0, 0)): DiskFacts => ({
  path: '/',
  space: { bytes: capacity(totalGb * 1e9, freeGb * 1e9), inodes },
});
const severityOf = (low?: LowDisk): string => (low ? (low.critical ? 'critical' : 'low') : 'fine');

function follow(totalGb: number, freeGb: number[]): (LowDisk | undefined)[] {
  const results: (LowDisk | undefined)[] = [];
  for (const free of freeGb) results.push(judgeDisk(disk(totalGb, free), results.at(-1)));
  return results;
}

it('a disk whose blocks are mostly reserved for root is judged by the others', () => {
  const space = { bytes: { total: 250e9, used: 10e9, free: 20e9 }, inodes: capacity(0, 0) };
  expect(judgeDisk({ path: '/', space })).toBeUndefined();
});

it.each([
  [1, 0.21, 'fine'],
  [1, 0.19, 'low'],
  [1, 0.09, 'critical'],
  [40, 6, 'low'],
  [250, 60, 'fine'],
  [250, 26, 'low'],
  [250, 2, 'critical'],
  [8_000, 200, 'fine'],
  [8_000, 100, 'low'],
  [0, 0, 'fine'],
])('a disk of %d GB with %d GB free is %s', (total, free, severity) => {
  expect(severityOf(judgeDisk(disk(total, free)))).toBe(severity);
});

it('a larger reserve brings the warning forward, and a smaller one does not delay it', () => {
  expect(severityOf(judgeDisk({ ...disk(250, 60), reserveBytes: 50e9 }))).toBe('low');
  expect(severityOf(judgeDisk({ ...disk(10, 1.9), reserveBytes: 0 }))).toBe('low');
});

it('a disk lacks inodes before builds end for them, and the worse of two shortages counts', () => {
  expect(judgeDisk(disk(10, 9, capacity(600_000, 100_000)))).toMatchObject({ lacks: 'inodes', critical: false });
  expect(judgeDisk(disk(10, 1.5, capacity(600_000, 10)))).toMatchObject({ lacks: 'inodes', critical: true });
});

it('a disk that hovers at a threshold keeps its state', () => {
  expect(follow(10, [2.1, 1.9, 2.4, 1.01, 0.99, 1.01, 1.2, 2.6, 2.1]).map(severityOf).join(' ')).toBe(
    'fine low low low critical critical low fine fine',
  );
});

it('the figures of a low disk follow only large changes', () => {
  const reported = follow(250, [20, 19, 21, 15, 2, 1.9, 0, 0.1, 0]).map((low) => (low?.free ?? -1) / 1e9);
  expect(reported).toEqual([20, 20, 20, 15, 2, 2, 0, 0, 0]);
});
