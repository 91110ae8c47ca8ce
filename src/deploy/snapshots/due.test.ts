import { expect, it } from 'vitest';
import { createDueTimes, dueTask, hourMs, isLate } from './due.ts';
import type { HostRecord } from './stored.ts';

function recordWith(save: HostRecord['save']): HostRecord {
  return { v: 1, setup: '', createdMs: 0, running: [], save, test: {}, last: null, lastTest: null };
}

it.each([
  ['@hourly', 3],
  ['@daily', 30],
])('a snapshot at %s is late %d hours after the last one', (at, hours) => {
  const times = createDueTimes()(at, recordWith({ doneMs: 0 }));
  expect([isLate(times, 'save', hours * hourMs), isLate(times, 'save', hours * hourMs + 1)]).toEqual([false, true]);
});

it.each([
  ['@hourly', 1],
  ['@daily', 4],
])('a snapshot at %s that keeps failing is retried after %d hours', (at, hours) => {
  const record = recordWith({ doneMs: 0, failure: { id: '', why: '', next: '', atMs: 48 * hourMs, count: 9 } });
  expect(dueTask(createDueTimes()(at, record), record, 60 * hourMs)?.sinceMs).toBe((48 + hours) * hourMs);
});
