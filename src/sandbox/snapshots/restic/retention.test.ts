import { describe, expect, it } from 'vitest';
import { defaultRetention } from '../../../ports/snapshots.ts';
import { completeOf, type Entry } from './catalog.ts';
import { expiredOf } from './retention.ts';

/** A Wednesday. */
const nowMs = Date.parse('2026-12-30T12:00:00Z');
const dayMs = 86_400_000;

/** A snapshot and its receipt. */
function taken(daysAgo: number, given: Partial<Entry> = {}): [Entry, Entry] {
  const [at, run] = [new Date(nowMs - daysAgo * dayMs).toISOString(), JSON.stringify([daysAgo, given])];
  const names = { id: run, run, service: 'shop', cluster: 'c', nodeId: 'host1', version: '' };
  const entry: Entry = { ...names, at, reason: 'schedule', bytes: 0, isReceipt: false, ...given };
  return [entry, { ...entry, isReceipt: true }];
}

function pruned(entries: Entry[], keep = defaultRetention, atMs = nowMs): Entry[] {
  const sorted = entries.toSorted((one, other) => Date.parse(other.at) - Date.parse(one.at));
  const expired = expiredOf(sorted, keep, atMs);
  return sorted.filter((entry) => !expired.includes(entry));
}

const daily = (from: number, count: number, given: Partial<Entry> = {}): Entry[] =>
  Array.from({ length: count }, (_, day) => taken(from + day, given)).flat();
const datesOf = (entries: Entry[]): string =>
  completeOf(entries)
    .map(({ at }) => at.slice(5, 10))
    .join(' ');
const nothing = { daily: 0, weekly: 0, monthly: 0, days: 0 };
const ofOneYear = '12-30 12-29 12-28 12-27 12-26 12-25 12-24 12-20 12-13 11-30 10-31 09-30 08-31 07-31';

describe('the retention of snapshots', () => {
  it('keeps 7 daily, 4 weekly and 6 monthly ones after a year of daily pruning', () => {
    let entries: Entry[] = [];
    for (let day = 365; day >= 0; day -= 1)
      entries = pruned([...entries, ...taken(day)], undefined, nowMs - day * dayMs);
    expect(datesOf(entries)).toBe(ofOneYear);
    expect(entries).toHaveLength(28);
  });

  it.each(['manual', 'migration'] as const)('keeps every %s one for 14 days, and they displace no other', (reason) => {
    const left = pruned([...daily(0.4, 365), ...daily(0.1, 30, { reason }), ...daily(0.2, 30, { reason })]);
    expect(datesOf(left.filter((entry) => entry.reason === 'schedule'))).toBe(ofOneYear);
    expect(completeOf(left).filter((entry) => entry.reason === reason)).toHaveLength(28);
  });

  it('removes incomplete ones without counting them, unless their upload may still run', () => {
    const [running, complete] = [taken(0)[0], [...taken(1), ...daily(20, 6)]];
    const incomplete = [...daily(2, 10), ...taken(8, { cluster: 'lost' })].filter(({ isReceipt }) => !isReceipt);
    expect(pruned([running, ...incomplete, ...complete])).toEqual([running, ...complete]);
  });

  it('keeps as many for each host, and in the end only the newest of a lost server', () => {
    const left = pruned([
      ...daily(0, 200),
      ...daily(0.1, 200, { nodeId: 'host2' }),
      ...daily(200, 50, { cluster: 'lost' }),
    ]);
    expect(datesOf(left.filter(({ nodeId }) => nodeId === 'host2'))).toBe(ofOneYear);
    expect(datesOf(left.filter(({ cluster }) => cluster === 'lost'))).toBe('06-13');
  });

  it('keeps every one for 48 hours with any settings', () => {
    const hourly = Array.from({ length: 60 }, (_, hour) => taken(hour / 24, hour % 2 ? { reason: 'manual' } : {}));
    expect(pruned(hourly.flat(), nothing)).toEqual(hourly.slice(0, 48).flat());
  });

  it('keeps the one of a removal for good', () => {
    const entries = [...taken(0), ...taken(4000, { reason: 'manual', final: true })];
    expect(pruned(entries, nothing)).toEqual(entries);
  });

  it('keeps the newest one with any settings', () => {
    expect(datesOf(pruned(daily(100, 3, { reason: 'manual' }), nothing))).toBe('09-21');
  });

  it('does not count those from the future', () => {
    const entries = [...daily(-400, 300), ...daily(0, 7)];
    expect(pruned(entries)).toHaveLength(entries.length);
  });
});
