import { expect, it } from 'vitest';
import { jumpingClock } from '../../../test/support/jumping-clock.ts';
import { createHashSchedule } from './hourly-hash.ts';

it('each of 50 services is hashed once an hour, at a time of its own, and never two at once', async () => {
  let draws = 0;
  const clock = { ...jumpingClock(), randomId: () => (draws++ * 0x0500_0000).toString(16) };
  const services = Array.from({ length: 50 }, (_, at) => `service-${at}`);
  const startsMs = new Map<string, number[]>();
  let end: (() => void) | null = null;
  const poll = createHashSchedule(clock, (service) => {
    expect(end).toBeNull();
    startsMs.set(service, [...(startsMs.get(service) ?? []), clock.nowMs()]);
    return new Promise((resolve) => {
      end = () => {
        end = null;
        resolve();
      };
    });
  });
  for (let round = 0; round < 720; round++) {
    poll(services);
    // Some hashes last until the next services are due.
    if (round % 3 === 0 && (round < 100 || round > 130)) (end as (() => void) | null)?.();
    await clock.sleep(10_000);
  }
  expect(services.map((service) => startsMs.get(service)?.length)).toEqual(services.map(() => 2));
  const minutes = new Set([...startsMs.values()].map(([firstMs = 0]) => Math.floor(firstMs / 60_000)));
  expect(minutes.size).toBeGreaterThan(40);
});
