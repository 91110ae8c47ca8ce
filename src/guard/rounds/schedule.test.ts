import { expect, it } from 'vitest';
import { logLimitBytes, paceOfFiles, paceOfSqlite } from './schedule.ts';

const mebibyte = 1024 ** 2;
const gibibyte = 1024 ** 3;
const minuteMs = 60_000;

it.each([
  ['5,000 files join every round', paceOfFiles(5_000, [0, mebibyte], minuteMs), true, 1],
  ['100,000 files wait', paceOfFiles(100_000, [0, 0], minuteMs), false, 12.5],
  ['one large upload starts at once, beside the rounds', paceOfFiles(10, [0, 5 * gibibyte], minuteMs), false, 1],
  ['a large file that keeps changing waits', paceOfFiles(0, [500 * mebibyte, 501 * mebibyte], minuteMs), false, 5],
  ['SQLite of 50 MB joins every round', paceOfSqlite(1, 50 * mebibyte, minuteMs), true, 1],
  ['SQLite of 1 GB waits', paceOfSqlite(1, gibibyte, minuteMs), false, 17.1],
  ['no part is saved more often than the plan says', paceOfFiles(100_000, [0, 0], 60 * minuteMs), false, 60],
])('%s', (_, pace, isQuick, minutes) => {
  expect(pace.isQuick).toBe(isQuick);
  expect(pace.everyMs / minuteMs).toBeCloseTo(minutes, 1);
});

it("the limit of PostgreSQL's log follows the disk and its free space", () => {
  const limitOf = (disk: number, free: number): number =>
    logLimitBytes({ diskBytes: disk * gibibyte, freeBytes: free * gibibyte }) / mebibyte;
  expect([limitOf(20, 15), limitOf(20, 2), limitOf(2, 1), limitOf(1_000, 900)]).toEqual([1024, 512, 256, 8192]);
});
