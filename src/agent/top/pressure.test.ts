import { expect, it } from 'vitest';
import type { PressureResource } from '../../ports/conditions.ts';
import { minuteMs } from '../../services/messages/traffic.ts';
import { PressureWatch } from './pressure.ts';

const unused = { cpuMs: 0, peak: { cores: 0, atMs: 0 }, memoryBytes: 0, diskWaitMs: 0 };
const processes = [
  { ...unused, process: '(unaccounted)', cpuMs: 70_000 },
  { ...unused, service: 'shop', process: 'worker', cpuMs: 50_000 },
  { ...unused, service: 'shop', process: 'web', memoryBytes: 1e9 },
  { ...unused, service: 'shop', process: 'postgres', diskWaitMs: 20_000 },
];

/** Returns a function that lets the processes wait for some minutes, and returns the pressures after them. */
function waitingFor(resource: PressureResource) {
  const watch = new PressureWatch();
  let nowMs = 0;
  return (minutes: number, percent: number) => {
    for (let passed = 0; passed < minutes; passed++) {
      nowMs += minuteMs;
      watch.add({
        ...unused,
        fromMs: nowMs - minuteMs,
        toMs: nowMs,
        observedMs: minuteMs,
        cores: 2,
        memoryTotalBytes: 2e9,
        waitedMs: { cpu: 0, memory: 0, disk: 0, [resource]: (percent * minuteMs) / 100 },
        processes,
        services: [],
      });
    }
    return watch.current(nowMs);
  };
}

it.each([
  ['cpu', 80, 'worker'],
  ['memory', 10, 'web'],
  ['disk', 30, 'postgres'],
] as const)(
  'a pressure on %s begins after five minutes at %i percent, and ends after two below half of that',
  (resource, percent, process) => {
    const wait = waitingFor(resource);
    const found = [{ resource, percent, service: 'shop', process }];
    expect(wait(10, percent - 1)).toEqual([]);
    expect(wait(4, percent)).toEqual([]);
    expect(wait(1, percent)).toEqual(found);
    expect(wait(10, percent / 2)).toEqual(found);
    expect(wait(1, percent / 2 - 1)).toEqual(found);
    expect(wait(1, percent / 2 - 1)).toEqual([]);
  },
);
