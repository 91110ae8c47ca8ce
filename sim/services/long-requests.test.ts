/** Seeded runs of the guard's verdict on requests that take time. Each one arrives, waits and ends by chance. */
import { describe, expect, it } from 'vitest';
import { followUnanswered, needsStreams } from '../../src/guard/service/verdict/counting.ts';
import { type CountingOrder, type Counts, hasFailed } from '../../src/guard/service/verdict/counts.ts';
import { defaultErrorLimits, type Outcomes } from '../../src/ports/traffic.ts';
import { noRequests } from '../../src/services/errors.ts';
import { silenceMs } from '../../src/services/hangs.ts';
import { createRandom, type Random } from '../world/random.ts';

/** A request waits between a half and one and a half times `waitMs`. Without `end`, it is answered then. */
interface Clients {
  perSecond: number;
  waitMs: number;
  end?: 'cut' | 'abandoned';
  /** Its body flows throughout that time. */
  uploads?: true;
}

const soakMs = 10_000;
const longestMs = 30_000;
const runs = 250;

function drawRequests(random: Random, load: Clients[], forMs: number) {
  return load.flatMap(({ perSecond, waitMs, end, uploads }) => {
    const gapMs = (): number => (-1_000 * Math.log(1 - random.next())) / perSecond;
    const requests = [];
    for (let fromMs = gapMs(); fromMs < forMs; fromMs += gapMs())
      requests.push({ fromMs, toMs: fromMs + waitMs * (0.5 + random.next()), end, uploads });
    return requests;
  });
}

function countAt(requests: ReturnType<typeof drawRequests>, nowMs: number) {
  const sum = { requests: 0, failures: 0, cut: 0, abandoned: 0, waiting: 0 };
  for (const { fromMs, toMs, end } of requests) {
    if (toMs > nowMs) sum.waiting += Number(fromMs <= nowMs);
    else if (end === 'abandoned') sum.abandoned += 1;
    else {
      sum.requests += 1;
      sum.cut += Number(end === 'cut');
    }
  }
  return sum;
}

function failsTrial(random: Random, usual: Outcomes, load: Clients[]): boolean {
  const order = { usual, limits: defaultErrorLimits } as CountingOrder;
  const counts = { seen: noRequests } as Counts;
  const requests = drawRequests(random, load, longestMs);
  for (let nowMs = 0; nowMs < longestMs; nowMs += 250) {
    const { waiting, ...seen } = countAt(requests, nowMs);
    const silentFor = (ms: number): string[] =>
      requests
        .filter((one) => !one.uploads && one.fromMs + ms <= nowMs && one.toMs > nowMs)
        .map((one) => `${one.fromMs}`);
    const streams = needsStreams({ order, counts }, nowMs)
      ? { waiting, silent: silentFor(silenceMs.abandoned), overdue: silentFor(silenceMs.overdue).length }
      : undefined;
    const unconfirmed = (counts.seen.unconfirmed ?? 0) + seen.abandoned - (counts.seen.abandoned ?? 0);
    followUnanswered(order, Object.assign(counts, { seen: { ...seen, unconfirmed }, waiting }), 'seen', nowMs, streams);
    if (hasFailed({ order, counts })) return true;
    if (nowMs >= soakMs && (counts.stall === undefined || counts.stall.checkedMs !== undefined)) break;
  }
  return false;
}

/** The previous release has run for `ageMs`. Its peak of waiting requests is one sample, which is the worst case. */
function failedRuns(previous: Clients[], next: Clients[], ageMs: number): number {
  const random = createRandom(1, 'long requests');
  const fails = (): boolean => failsTrial(random, countAt(drawRequests(random, previous, ageMs), ageMs), next);
  return Array.from({ length: runs }, fails).filter(Boolean).length;
}

const pages: Clients = { perSecond: 10, waitMs: 50 };
const polls: Clients = { perSecond: 2, waitMs: 25_000 };
const impatient: Clients = { perSecond: 2, waitMs: 300, end: 'abandoned' };
const hanging: Clients = { perSecond: 10, waitMs: 600_000 };

describe('no good release is rolled back', () => {
  it.each<[string, Clients]>([
    ['long polls', polls],
    ['long polls that their clients end', { perSecond: 5, waitMs: 8_000, end: 'abandoned' }],
    ['streams that the application cuts', { perSecond: 3, waitMs: 100, end: 'cut' }],
    ['slow uploads', { perSecond: 1, waitMs: 40_000 }],
    ['impatient clients', impatient],
  ])('if both releases have %s', (_, clients) => {
    for (const load of [[clients], [clients, pages]])
      for (const ageMs of [10_000, 300_000]) expect(failedRuns(load, load, ageMs)).toBe(0);
  });

  it.each<[string, Clients]>([
    ['types into a search', { perSecond: 6, waitMs: 180, end: 'abandoned' }],
    ['zooms a map', { perSecond: 20, waitMs: 1_000, end: 'abandoned' }],
    ['uploads photos', { perSecond: 3, waitMs: 40_000, uploads: true }],
    ['cancels uploads', { perSecond: 3, waitMs: 5_000, uploads: true, end: 'abandoned' }],
  ])('if a visitor %s only during its trial', (_, visitor) => {
    for (const load of [[], [pages, polls]]) expect(failedRuns(load, [...load, visitor], 60_000)).toBe(0);
  });

  it('if it takes seconds for each page', () => {
    expect(failedRuns([pages], [{ ...pages, waitMs: 4_000 }], 300_000)).toBe(0);
  });
});

it.each<[string, Clients[], Clients]>([
  ['hangs', [], hanging],
  ['hangs on a third of its pages', [pages], { ...hanging, perSecond: 5 }],
  ['hangs until its visitors give up', [pages], { ...impatient, perSecond: 5, waitMs: 5_000 }],
  ['hangs until its visitors give up after about 3 s', [pages], { ...impatient, perSecond: 5, waitMs: 3_000 }],
  ['hangs among long polls and impatient clients', [polls, impatient], { ...hanging, perSecond: 20 }],
  ['cuts a third of its pages', [pages, polls], { ...pages, perSecond: 5, end: 'cut' }],
])('a release that %s is always rolled back', (_, working, broken) => {
  const previous = [...working, { ...pages, perSecond: broken.perSecond }];
  expect(failedRuns(previous, [...working, broken], 60_000)).toBe(runs);
});
