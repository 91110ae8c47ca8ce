import { afterEach, expect, it, vi } from 'vitest';
import { systemClock } from './system-clock.ts';

afterEach(() => {
  vi.useRealTimers();
});

it('a sleep beyond the timer limit of Node.js does not end immediately', async () => {
  vi.useFakeTimers();
  let over = false;
  const stop = new AbortController();
  const slept = systemClock.sleep(1_000 * 3_600_000, stop.signal).then(() => {
    over = true;
  });
  await vi.advanceTimersByTimeAsync(3_600_000);
  expect(over).toBe(false);
  stop.abort();
  await slept;
  expect(over).toBe(true);
});

it('polls with one interval coincide, and none pauses for longer than its interval', async () => {
  vi.useFakeTimers();
  const pauses: [fromMs: number, toMs: number][] = [];
  const poll = async (): Promise<void> => {
    for (let round = 0; round < 3; round += 1) {
      const fromMs = systemClock.nowMs();
      await systemClock.sleep(1_000, undefined, 'poll');
      pauses.push([fromMs, systemClock.nowMs()]);
    }
  };
  void poll();
  await vi.advanceTimersByTimeAsync(333);
  void poll();
  await vi.advanceTimersByTimeAsync(4_000);
  expect(pauses).toHaveLength(6);
  expect(pauses.filter(([fromMs, toMs]) => toMs - fromMs > 1_002)).toEqual([]);
  const phases = pauses.slice(-2).map(([, toMs]) => toMs % 1_000);
  expect(new Set(phases).size).toBe(1);
});

it('polls that coincide share a timer, which outlives an aborted one and goes with the last', async () => {
  vi.useFakeTimers();
  const [one, two] = [new AbortController(), new AbortController()];
  const ended: string[] = [];
  void systemClock.sleep(7_000, one.signal, 'poll').then(() => ended.push('one'));
  void systemClock.sleep(7_000, undefined, 'poll').then(() => ended.push('two'));
  expect(vi.getTimerCount()).toBe(1);
  one.abort();
  await vi.advanceTimersByTimeAsync(0);
  expect(ended).toEqual(['one']);
  await vi.advanceTimersByTimeAsync(7_002);
  expect(ended).toEqual(['one', 'two']);
  void systemClock.sleep(7_000, two.signal, 'poll');
  two.abort();
  expect(vi.getTimerCount()).toBe(0);
});
