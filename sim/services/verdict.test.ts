/** Seeded runs of the decision alone. Each request fails by chance, which the simulation's load leaves out. */
import { describe, expect, it } from 'vitest';
import { type HostRequests, judgeRequests } from '../../src/deploy/watch/verdict.ts';
import { defaultErrorLimits, type ErrorLimits, type Tally } from '../../src/ports/traffic.ts';
import { addTallies, failsTooOften, noRequests } from '../../src/services/errors.ts';
import { createRandom, type Random } from '../world/random.ts';

/** The requests to one host. Shares are between 0 and 1. */
interface Load {
  perSecond: number;
  share: number;
  usualShare: number;
  /** The requests of the previous release in its last hour. */
  before: number;
}

const soakSeconds = 10;
const watch = { seconds: 600, everySeconds: 2 };

const untilFailure = (random: Random, share: number): number =>
  1 + Math.floor(Math.log(1 - random.next()) / Math.log(1 - share));

function drawTally(random: Random, requests: number, share: number): Tally {
  const mean = requests * share;
  if (mean > 200) {
    const normal = Math.sqrt(-2 * Math.log(1 - random.next())) * Math.cos(2 * Math.PI * random.next());
    return { requests, failures: Math.round(mean + normal * Math.sqrt(mean * (1 - share))) };
  }
  let failures = 0;
  for (let at = untilFailure(random, share); at <= requests; at += untilFailure(random, share)) failures += 1;
  return { requests, failures };
}

/** Judges after every failure, so no guard that polls can find more. */
function failsSoak(random: Random, load: Load, limits = defaultErrorLimits): boolean {
  const before = drawTally(random, load.before, load.usualShare);
  for (let failures = 1, requests = 0; ; failures += 1) {
    requests += untilFailure(random, load.share);
    if (requests > load.perSecond * soakSeconds) return false;
    if (failsTooOften(limits, { seen: { requests, failures }, before })) return true;
  }
}

function failsWatch(random: Random, load: Load, hostCount: number): boolean {
  const hosts = Array.from({ length: hostCount }, (_, at) => ({
    nodeId: `n${at}`,
    before: drawTally(random, load.before, load.usualShare),
    totals: [noRequests],
  }));
  const before = hosts.map((host) => host.before).reduce(addTallies);
  for (let poll = 1; poll <= watch.seconds / watch.everySeconds; poll += 1) {
    const reports = hosts.map(({ nodeId, before, totals }): HostRequests => {
      const latest = drawTally(random, load.perSecond * watch.everySeconds, load.share);
      const since = addTallies(totals.at(-1) ?? noRequests, latest);
      const old = totals[poll - 60 / watch.everySeconds] ?? noRequests;
      totals.push(since);
      const lastMinute = { requests: since.requests - old.requests, failures: since.failures - old.failures };
      return { nodeId, before, since, lastMinute };
    });
    if (judgeRequests(defaultErrorLimits, reports, before) !== null) return true;
  }
  return false;
}

function perThousand(runs: number, fails: (random: Random) => boolean): number {
  const random = createRandom(1, 'verdict');
  let failed = 0;
  for (let run = 0; run < runs; run += 1) if (fails(random)) failed += 1;
  return (1_000 * failed) / runs;
}

const steady = (share: number, perSecond: number, before: number): Load => ({
  share,
  usualShare: share,
  perSecond,
  before,
});

describe.each([0.01, 0.1])(
  'with a steady error share of %d, at most 1 good release in 1,000 is rolled back',
  (share) => {
    it.each([5, 50, 200])('by a guard with %d requests a second, however few the previous release had', (rate) => {
      for (const before of [0, 5, 20, 50, 200, 3_600 * rate]) {
        const rolledBack = perThousand(rate > 5 ? 1_000 : 5_000, (random) =>
          failsSoak(random, steady(share, rate, before)),
        );
        expect(rolledBack, `after ${before} requests of the previous release`).toBeLessThanOrEqual(1);
      }
    });

    it('by any of ten guards', () => {
      const hosts = Array.from({ length: 10 }, () => steady(share, 5, 18_000));
      expect(perThousand(3_000, (random) => hosts.some((load) => failsSoak(random, load)))).toBeLessThanOrEqual(1);
    });

    it('by ten minutes of watch', () => {
      const loads = [steady(share, 0.5, 0), steady(share, 5, 200), steady(share, 17, 3_600 * 17)];
      const fails = (random: Random): boolean => failsWatch(random, random.pick(loads), random.pick([1, 1, 3]));
      expect(perThousand(1_000, fails)).toBeLessThanOrEqual(1);
    });
  },
);

describe('a release that fails a fifth of its requests', () => {
  it.each([50, 17])('is caught within 10 s at %d requests a second', (perSecond) => {
    for (const usualShare of [0.001, 0.01])
      for (const seconds of [60, 3_600]) {
        const load = { perSecond, share: 0.2, usualShare, before: seconds * perSecond };
        expect(perThousand(2_000, (random) => failsSoak(random, load))).toBeGreaterThanOrEqual(999);
      }
  });

  it('is caught by watch with one request a second', () => {
    const load = { perSecond: 1, share: 0.2, usualShare: 0.01, before: 3_600 };
    expect(perThousand(200, (random) => failsWatch(random, load, 1))).toBe(1_000);
  });
});

it('a release with fewer than ten requests stays, even if they all fail', () => {
  const load = { perSecond: 0.9, share: 1, usualShare: 0.001, before: 3_000 };
  expect(perThousand(100, (random) => failsSoak(random, load))).toBe(0);
  expect(perThousand(100, (random) => failsSoak(random, { ...load, perSecond: 1 }))).toBe(1_000);
});

it.each<[keyof ErrorLimits, string, Load]>([
  ['count', 'a handful of failures', { ...steady(0.001, 1, 3_600), share: 0.4 }],
  ['percent', 'a small rise of a tiny share', { ...steady(0.001, 200, 720_000), share: 0.01 }],
  ['factor', 'a moderate rise of a large share', { ...steady(0.1, 200, 720_000), share: 0.14 }],
  ['standardErrors', 'a previous release with few requests', steady(0.1, 50, 20)],
])('only the limit `%s` keeps %s from causing rollbacks', (limit, _, load) => {
  const without = { ...defaultErrorLimits, [limit]: 0 };
  expect(perThousand(1_000, (random) => failsSoak(random, load))).toBeLessThanOrEqual(1);
  expect(perThousand(1_000, (random) => failsSoak(random, load, without))).toBeGreaterThan(20);
});
