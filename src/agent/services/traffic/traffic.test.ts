import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { steppedClock } from '../../../../test/support/stepped-clock.ts';
import { removeDir, tempDir } from '../../../../test/support/temp.ts';
import type { Logger } from '../../../ports/logger.ts';
import type { Slot } from '../../../ports/services.ts';
import type { WaitingStreams } from '../../../ports/traffic.ts';
import { quantileMs } from '../../../services/counts.ts';
import { plainTally } from '../../../services/errors.ts';
import { nodeTrafficSchema } from '../../../services/messages/traffic.ts';
import type { BesideProcess, Counters, RequestEntry, Upstream } from '../../../services/service-host.ts';
import { createTrafficRecorder, type RecorderDeps } from './traffic.ts';
import { addPeriod, outcomesOf, type Period } from './traffic-hour.ts';

const [old, next] = ['1'.repeat(64), '2'.repeat(64)];
const tally = (requests: number, failures = 0) => ({ requests, failures });
const processOf = (release: string, slot?: Slot) => ({ release, slot }) as BesideProcess;

/** A host on which `old` serves in place. The recorder has its baseline. */
async function setUp({ hasSite = true, trafficFile = '', clock = steppedClock(), counters = {} as Counters } = {}) {
  const instance = { release: old, ...(hasSite && { site: {} }) } as ReturnType<RecorderDeps['summaries']>[string];
  const state = { web: processOf(old), beside: null as BesideProcess | null, worker: 'w1', counters, isHeld: false };
  const followRequests = vi.fn<(onEntry: (entry: RequestEntry) => void, signal: AbortSignal) => void>();
  const streams = vi.fn(async (): Promise<WaitingStreams> => ({ waiting: 0, silent: [], overdue: 0 }));
  const proxy = { counters: vi.fn(async () => ({ shop: structuredClone(state.counters) })), streams, followRequests };
  const memory = vi.fn(async () => new Map([['shop', 5e7]]));
  const [warn, onRequest] = [vi.fn(), vi.fn()];
  const isDisturbed = vi.fn(() => false);
  const sleep = vi.fn(clock.sleep);
  const recorder = createTrafficRecorder({
    ...(trafficFile && { trafficFile }),
    clock: { ...clock, sleep },
    logger: { warn } as unknown as Logger,
    host: { process: () => state.web, beside: () => state.beside, proxy, memory },
    summaries: () => ({ shop: instance }),
    describe: (_, buildHash) => ({ buildHash, version: buildHash.slice(0, 1), gitCommit: '' }),
    onRequest,
    isHeld: () => state.isHeld,
    isDisturbed,
  });
  const end = new AbortController();
  onTestFinished(() => end.abort());
  void recorder.run(end.signal);
  await clock.pass(300);
  const log = (entry: Partial<RequestEntry>): void => {
    const usual = { service: 'shop', upstream: 'web', handledBy: 'instance', status: 200, durationMs: 20 };
    followRequests.mock.lastCall?.[0]({ ...usual, atMs: Date.parse(clock.wallIso()), ...entry } as RequestEntry);
  };
  const serve = (requests: number, failures = 0, upstream: Upstream = 'web'): void => {
    const { requests: were = 0, failures: failed = 0 } = state.counters[state.worker]?.[upstream] ?? {};
    const now = tally(were + requests, failed + failures);
    state.counters[state.worker] = { ...state.counters[state.worker], [upstream]: now };
  };
  const sample = async (): Promise<void> => {
    await clock.pass(100);
    await recorder.refresh();
  };
  const both = () => [old, next].map((release) => plainTally(recorder.lastHour('shop', release)));
  const report = async () => nodeTrafficSchema.parse(await recorder.report({ service: 'shop' }))[0];
  const mocks = { proxy, memory, warn, sleep, onRequest, isDisturbed };
  return { ...mocks, recorder, clock, instance, state, end, log, serve, sample, both, report };
}

it('requests during the restart of a database count for the service, but for no release', async () => {
  const { serve, sample, both, report, isDisturbed } = await setUp();
  isDisturbed.mockReturnValueOnce(true);
  serve(40, 30);
  await sample();
  serve(10, 1);
  await sample();
  expect(both()[0]).toEqual(tally(10, 1));
  expect((await report())?.lastHour).toMatchObject(tally(50, 31));
});

describe('the requests of a host count for the release that had them', () => {
  it('during a canary share, a switch between slots, and a rollback', async () => {
    const { state, instance, serve, sample, both } = await setUp();
    Object.assign(state, { web: processOf(old, 'web.1'), beside: processOf(next, 'web.2') });
    serve(90, 0, 'web.1');
    serve(10, 2, 'web.2');
    await sample();
    Object.assign(state, { web: state.beside, beside: state.web });
    Object.assign(instance, { release: next, onTrial: true });
    serve(5, 0, 'web.1');
    serve(50, 10, 'web.2');
    await sample();
    Object.assign(state, { web: state.beside, beside: null });
    Object.assign(instance, { release: old, onTrial: undefined });
    serve(20, 0, 'web.1');
    serve(3, 3, 'web.2');
    await sample();
    expect(both()).toEqual([tally(115), tally(63, 15)]);
  });

  it('and the last failures before a rollback in place never count for the previous release', async () => {
    const { state, instance, serve, sample, both } = await setUp();
    serve(100, 1);
    await sample();
    state.web = processOf(next);
    Object.assign(instance, { release: next, onTrial: true });
    serve(10, 5);
    await sample();
    Object.assign(instance, { release: old, onTrial: undefined });
    await sample();
    serve(10, 5);
    state.web = processOf(old);
    await sample();
    serve(7);
    await sample();
    expect(both()).toEqual([tally(107, 1), tally(20, 10)]);
  });

  it('once, although the proxy reloads, a counter dips, or a worker is missing from a sample', async () => {
    const { state, serve, sample, both } = await setUp();
    serve(10, 2);
    await sample();
    serve(-1, -1);
    await sample();
    serve(3, 1);
    state.worker = 'w2';
    serve(5);
    await sample();
    const { w1, w2 = {} } = state.counters;
    state.counters = { w2 };
    await sample();
    Object.assign(state.counters, { w1 });
    await sample();
    expect(both()[0]).toEqual(tally(17, 2));
  });

  it('unless they came before the daemon started, or during a long gap', async () => {
    const { proxy, clock, serve, sample, both, warn, report } = await setUp({
      counters: { w1: { web: tally(900, 900) } },
    });
    serve(10);
    await sample();
    const counters = proxy.counters.getMockImplementation() ?? expect.unreachable();
    proxy.counters.mockRejectedValue(new Error('no answer'));
    serve(50, 50);
    await clock.pass(180_000);
    proxy.counters.mockImplementation(counters);
    await sample();
    await sample();
    expect(both()[0]).toEqual(tally(10));
    expect((await report())?.minutes.slice(-4).map((one) => one?.requests)).toEqual([10, undefined, undefined, 0]);
    expect(warn).toHaveBeenCalledOnce();
  });
});

it('a request without an instance fails the service but no release, and forwarded or maintenance ones do not count', async () => {
  const { log, sample, both, report, onRequest } = await setUp();
  for (const handledBy of ['unavailable', 'peer', 'maintenance', 'proxy'] as const)
    log({ handledBy, upstream: null, status: 503 });
  await sample();
  expect(await report()).toMatchObject({ lastMinute: { ...tally(1, 1), responses: [] }, releases: [] });
  expect(both()[0]).toEqual(tally(0));
  expect(onRequest).toHaveBeenCalledTimes(4);
});

it('response times leave out WebSockets, clients that gave up, and the backlog of the log', async () => {
  const { log, serve, sample, report, recorder, onRequest } = await setUp();
  serve(20);
  for (let at = 0; at < 20; at += 1) log({ durationMs: at < 18 ? 12 : 200 });
  for (const ignored of [{ status: 101 }, { status: 499 }, { atMs: 0 }]) log({ ...ignored, durationMs: 50_000 });
  await sample();
  const counts = (await report())?.lastMinute ?? expect.unreachable();
  expect([0.5, 0.95].map((share) => quantileMs(counts, share))).toEqual([12.8, 200]);
  expect((await recorder.totals())[0]?.releases).toContainEqual({
    ...counts,
    buildHash: old,
    version: '1',
    responseSumMs: 616,
  });
  expect(onRequest).toHaveBeenLastCalledWith(expect.anything(), expect.objectContaining({ buildHash: old }));
});

it('requests leave the figures after an hour, and stay in the totals', async () => {
  const { recorder, clock, serve, sample, both, report } = await setUp();
  serve(60, 6);
  await sample();
  await clock.pass(150_000);
  expect([60_000, 180_000].map((ms) => recorder.recent('shop', old, ms))).toEqual([tally(0), tally(60, 6)]);
  expect((await report())?.minutes.slice(-4).map((one) => one?.requests)).toEqual([undefined, 60, 0, 0]);
  await clock.pass(3_500_000);
  expect([both()[0], (await report())?.releases]).toEqual([tally(0), []]);
  expect((await recorder.totals())[0]?.releases).toContainEqual(expect.objectContaining(tally(60, 6)));
});

it('frequent samples do not add to the memory that an hour takes', () => {
  const hour: Period[] = [];
  for (let fromMs = 0; fromMs < 3_600_000; fromMs += 500)
    addPeriod(hour, { ...tally(1), waiting: 0, responses: [], release: old, fromMs, toMs: fromMs + 100 });
  expect(hour).toHaveLength(180);
});

describe('the recorder costs little', () => {
  it('without a domain: it sets no timer, and measures the memory only when asked', async () => {
    const { clock, proxy, memory, sleep, report } = await setUp({ hasSite: false });
    await clock.pass(60_000);
    expect([sleep, memory].map(({ mock }) => mock.calls)).toEqual([[], []]);
    expect(await report()).toMatchObject({ memoryBytes: 5e7, minutes: [] });
    expect([proxy.counters, proxy.followRequests].map(({ mock }) => mock.calls)).toEqual([[], []]);
  });

  it('without requests: it samples twice a minute, and at once after the next request', async () => {
    const { clock, proxy, log, serve, both } = await setUp();
    await clock.pass(610_000);
    expect(proxy.counters).toHaveBeenCalledTimes(21);
    serve(1);
    log({});
    await clock.pass(0);
    expect(both()[0]).toEqual(tally(1));
  });

  it('with a proxy that hangs: a command waits only briefly', async () => {
    const { clock, proxy, recorder } = await setUp();
    proxy.counters.mockReturnValue(new Promise(() => {}));
    const done = vi.fn();
    void recorder.refresh().then(done);
    await clock.pass(500);
    expect(done).toHaveBeenCalled();
  });
});

describe('the hour across a restart of the daemon', () => {
  async function stopped() {
    const dir = tempDir('traffic');
    onTestFinished(() => removeDir(dir));
    const trafficFile = join(dir, 'traffic.json');
    const first = await setUp({ trafficFile });
    first.serve(100, 10);
    await first.sample();
    first.end.abort();
    return { trafficFile, counters: first.state.counters };
  }

  it('survives, also when a reboot has reset the monotonic clock', async () => {
    const before = await stopped();
    const stepped = steppedClock();
    const clock = { ...stepped, wallIso: () => new Date(Date.parse(stepped.wallIso()) + 600_000).toISOString() };
    const { recorder, both } = await setUp({ ...before, clock });
    expect([both()[0], recorder.recent('shop', old, 300_000)]).toEqual([tally(100, 10), tally(0)]);
  });

  it.each([5_000, 600_000])('says that nothing has counted for %i ms', async (awayMs) => {
    const before = await stopped();
    const stepped = steppedClock();
    const clock = { ...stepped, wallIso: () => new Date(Date.parse(stepped.wallIso()) + awayMs).toISOString() };
    const { serve, sample, report } = await setUp({ ...before, clock });
    serve(5);
    await sample();
    expect(((await report())?.uncountedMs ?? 0) / 10_000).toBeCloseTo(awayMs / 10_000, 1);
  });

  it('has no gap without a restart', async () => {
    const { serve, clock, report } = await setUp();
    serve(5);
    await clock.pass(120_000);
    expect(await report()).not.toHaveProperty('uncountedMs');
  });

  it('begins again after a half-written file, and goes on if the file cannot be written', async () => {
    const { trafficFile } = await stopped();
    writeFileSync(trafficFile, readFileSync(trafficFile).subarray(0, 50));
    expect((await setUp({ trafficFile })).both()[0]).toEqual(tally(0));
    const { serve, clock, both, warn } = await setUp({ trafficFile: join(trafficFile, 'below') });
    serve(5);
    await clock.pass(400_000);
    expect(both()[0]).toEqual(tally(5));
    expect(warn).toHaveBeenCalledWith(expect.anything(), expect.stringContaining('cannot save'));
  });
});

describe('under `watch`, requests without a response', () => {
  const baseline = { percent: 5, factor: 3, before: { ...tally(1_000), waiting: 0 } };

  it.each<[string, () => WaitingStreams, number, number?]>([
    ['count if their streams were silent', () => ({ waiting: 2, silent: ['a', 'b'], overdue: 2 }), 2],
    ['do not count if their uploads flowed', () => ({ waiting: 2, silent: [], overdue: 0 }), 0, 2],
    ['do not count if the proxy lists nothing', () => expect.unreachable(), 0, 2],
  ])('%s', async (_, list, waiting, unconfirmed = undefined) => {
    const { state, recorder, clock, proxy } = await setUp();
    const seen = () => recorder.recent('shop', old, 60_000, baseline);
    seen();
    proxy.streams.mockImplementation(async () => list());
    state.counters.w1 = { web: { ...tally(0), waiting: 2 } };
    await clock.pass(17_000);
    expect(seen().waiting).toBe(waiting);
    proxy.streams.mockImplementation(async () => list() && { waiting: 0, silent: [], overdue: 0 });
    state.counters.w1 = { web: { ...tally(0), abandoned: 2 } };
    await clock.pass(1_000);
    expect(seen()).toEqual({ ...tally(0), abandoned: 2, unconfirmed });
  });

  it('cause no list of streams while they are few, or after the leader has stopped asking', async () => {
    const { state, recorder, clock, proxy } = await setUp();
    recorder.recent('shop', old, 60_000, baseline);
    for (let second = 1; second < 65; second += 1) {
      state.counters.w1 = { web: { ...tally(100 * second), abandoned: second, waiting: 2 } };
      await clock.pass(1_000);
    }
    state.counters.w1 = { web: { ...tally(0), waiting: 5_000 } };
    await clock.pass(30_000);
    expect(proxy.streams).not.toHaveBeenCalled();
  });
});

describe('outcomes other than 5xx', () => {
  it('enter the baseline with the peak of waiting requests, and leave the published figures alone', async () => {
    const { state, sample, recorder, report } = await setUp();
    const counts = { requests: 50, failures: 1, cut: 2, clientErrors: 3, abandoned: 4 };
    for (const waiting of [7, 30, 5]) {
      state.counters.w1 = { web: { ...counts, waiting } };
      await sample();
    }
    expect(recorder.lastHour('shop', old)).toEqual({ ...counts, waiting: 30 });
    expect(recorder.recent('shop', old, 60_000)).toEqual(counts);
    expect((await report())?.lastHour).toEqual({ ...tally(50, 1), responses: [] });
  });

  it('include waiting requests for `watch` after 15 s, unless slow responses explain them', async () => {
    const { state, sample, recorder, clock, log } = await setUp();
    const waitingAfter = async (ms: number) => {
      await clock.pass(ms);
      await sample();
      return recorder.recent('shop', old, 60_000).waiting;
    };
    await waitingAfter(60_000);
    state.counters.w1 = { web: { ...tally(0), waiting: 20 } };
    expect([await waitingAfter(0), await waitingAfter(14_000), await waitingAfter(1_000)]).toEqual([
      undefined,
      undefined,
      20,
    ]);
    for (let count = 0; count < 20; count += 1) log({ durationMs: 4_000 });
    expect(await waitingAfter(0)).toBeUndefined();
  });

  it.each([
    ['while it stops in place', { isHeld: true }],
    ['before it was replaced', { web: { ...processOf(old, 'web.1'), incarnation: 'next' } }],
    ['beside the next one', { web: processOf(old, 'web.2'), beside: processOf(old, 'web.1') }],
  ])('leave out the streams that a process cuts %s', async (_, restart) => {
    const { state, sample, recorder } = await setUp();
    state.web = { ...processOf(old, 'web.1'), incarnation: 'first' };
    await sample();
    Object.assign(state, restart, { counters: { w1: { 'web.1': { ...tally(50), cut: 40 } } } });
    await sample();
    expect(recorder.recent('shop', old, 60_000)).toEqual(tally(50));
  });

  it('are unknown for an hour that 0.5.0 has saved, until later periods stand in for it', () => {
    const hour: Period[] = [{ ...tally(900), responses: [], release: old, fromMs: 0, toMs: 10 }];
    expect(outcomesOf(hour, 0, 20, old)).toEqual(tally(900));
    addPeriod(hour, { ...tally(100), abandoned: 20, waiting: 3, responses: [], release: old, fromMs: 10, toMs: 20 });
    expect(outcomesOf(hour, 0, 20, old)).toEqual({ ...tally(1_000), abandoned: 200, waiting: 3 });
  });
});
