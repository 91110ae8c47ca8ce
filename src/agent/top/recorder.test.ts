import { readdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished, vi } from 'vitest';
import { steppedClock } from '../../../test/support/stepped-clock.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { sumBy } from '../../base/sum.ts';
import type { Logger } from '../../ports/logger.ts';
import { hostTopSchema, type QuerySample } from '../../services/messages/top.ts';
import type { RequestEntry } from '../../services/service-host.ts';
import { createTopRecorder, type TopRecorder } from './recorder.ts';

const [minuteMs, hourMs] = [60_000, 3_600_000];

/** A host with two cores. `load` has the cores that each process of shop keeps busy, and the share of time that they wait. */
function setUp() {
  const clock = steppedClock();
  const dir = join(tempDir('top'), 'top');
  const load = { web: 0.01, worker: 0, postgres: 0, waits: 0, lockWaits: 0 };
  const used = { web: 0, worker: 0, postgres: 0, waits: 0 };
  let usedUntilMs = clock.nowMs();
  const advance = () => {
    for (const name of ['web', 'worker', 'postgres', 'waits'] as const)
      used[name] += load[name] * (clock.nowMs() - usedUntilMs);
    usedUntilMs = clock.nowMs();
  };
  const sampleQueries = vi.fn(async (): Promise<QuerySample> => {
    const slowest = [{ query: 'TABLE items', calls: 2, totalMs: 500 }];
    return {
      locks: [],
      running: [],
      queries: { fromMs: Date.parse(clock.wallIso()), totalMs: 500, activeMs: 500, slowest },
    };
  });
  const logger = { warn: vi.fn() };
  let top: TopRecorder;
  let stop = new AbortController();
  const start = () => {
    stop = new AbortController();
    top = createTopRecorder({
      ...{ clock, dir, logger: logger as unknown as Logger, diskPercent: async () => 42 },
      host: {
        names: () => ['shop'],
        sampleQueries,
        processCounters: () =>
          (['web', 'worker', 'postgres'] as const).map((process) => ({
            ...{ id: process, service: 'shop', process },
            ...{ cpuMs: used[process], diskWaitMs: 0, memoryBytes: 1e8 },
            ...(process === 'postgres' && { lockWaits: load.lockWaits }),
          })),
      },
      machine: {
        read() {
          advance();
          const cpuMs = used.web + used.worker + used.postgres;
          return {
            cores: 2,
            cpuMs,
            memoryBytes: 1e9,
            memoryTotalBytes: 2e9,
            waitedMs: { cpu: used.waits, memory: 0, disk: 0 },
          };
        },
      },
    });
    void top.run(stop.signal);
  };
  start();
  onTestFinished(() => {
    stop.abort();
    return removeDir(join(dir, '..'));
  });
  return {
    ...{ dir, logger, sampleQueries },
    pressures: () => top.pressures(),
    async pass(ms: number, change: Partial<typeof load> = {}) {
      advance();
      Object.assign(load, change);
      await clock.pass(ms);
    },
    async restart() {
      stop.abort();
      await clock.pass(3_000);
      start();
      await clock.pass(0);
    },
    request: (path: string, durationMs: number, more: Partial<RequestEntry> = {}) =>
      top.hear({
        service: 'shop',
        handledBy: 'instance',
        method: 'GET',
        path,
        status: 200,
        durationMs,
        ...more,
      } as RequestEntry),
    async report(sinceMs = 5 * minuteMs, untilMs = 0, withDetails = true) {
      const query = { service: 'shop', sinceMs, untilMs, withDetails, withHour: true };
      const { figures, ...rest } = hostTopSchema.parse(await top.report(query));
      const worker = figures?.processes.find(({ process }) => process === 'worker');
      return { ...rest, figures, worker, workerCores: (worker?.cpuMs ?? 0) / (figures?.observedMs ?? 1) };
    },
  };
}

it("a night's incident can be read hours later, after a restart of the daemon", { timeout: 60_000 }, async () => {
  const { pass, request, restart, report, dir } = setUp();
  await pass(20 * minuteMs - 1_000);
  request('/orders/17', 4_000);
  request('/orders/18', 5_000, { status: 499 });
  await pass(10 * minuteMs, { worker: 1, postgres: 0.5 });
  await pass(30_000, { worker: 0, postgres: 0 });
  request('/', 10);
  await restart();
  await pass(2 * hourMs);

  const night = await report(24 * hourMs, 1);
  expect(night.worker).toMatchObject({ cpuMs: 10 * minuteMs, peak: { cores: 1, atMs: Date.UTC(2026, 0, 1, 0, 30) } });
  expect(night.details?.pages).toMatchObject([
    { page: 'GET /orders/:id', requests: 2, totalMs: 9_000 },
    { page: 'GET /' },
  ]);
  expect(night.details?.queries?.slowest).toEqual([{ query: 'TABLE items', calls: 20, totalMs: 5_000 }]);
  expect(night.figures?.services).toMatchObject([{ service: 'shop', requests: 3, memoryBytes: 3e8 }]);
  expect((await report(2 * hourMs + 10 * minuteMs, 2 * hourMs + minuteMs)).workerCores).toBe(1);
  expect(await report()).toMatchObject({ workerCores: 0, details: { pages: [] }, diskPercent: 42 });
  expect(readdirSync(dir).length).toBeLessThan(80);
});

it('the series has each minute of the hour, and ends with the running one', async () => {
  const { pass, report } = setUp();
  await pass(2 * minuteMs - 1_000, { web: 0 });
  await pass(30_000, { worker: 1 });
  expect((await report()).series?.slice(-4).map((point) => point?.cores)).toEqual([undefined, 0, 0, 1]);
});

it('a scanner displaces no slow page, and its paths and methods take a fixed number of rows', async () => {
  const { pass, request, report } = setUp();
  const word = (at: number) =>
    [...at.toString(26)].map((digit) => 'abcdefghijklmnopqrstuvwxyz'[Number.parseInt(digit, 26)]).join('');
  request('/checkout', 9_000);
  request('/socket', 900_000, { status: 101 });
  for (let at = 0; at < 5_000; at++) {
    request(`/${word(at)}/${word(7 * at)}`, 2);
    request(`/${word(at)}`, 2, { status: 404 });
    request('/', 2, { method: word(at) });
  }
  await pass(2_000);
  const pages = (await report()).details?.pages ?? [];
  expect(pages.map(({ page }) => page).sort()).toEqual(['(not found)', 'GET /**', 'GET /checkout', 'OTHER /']);
  expect(sumBy(pages, ({ requests }) => requests)).toBe(15_001);
});

it('an idle database is not asked until somebody with the right looks, and callers share the sample', async () => {
  const { pass, report, sampleQueries } = setUp();
  await pass(10 * minuteMs, { postgres: 0.001 });
  expect(await report(minuteMs, 0, false)).not.toHaveProperty('details');
  expect(sampleQueries).not.toHaveBeenCalled();
  const [one] = await Promise.all([report(), report()]);
  expect(sampleQueries).toHaveBeenCalledOnce();
  expect(one.details?.queries?.slowest).toMatchObject([{ calls: 2 }]);
});

it('a database that does not answer is named, and the other figures remain', async () => {
  const { pass, report, sampleQueries } = setUp();
  sampleQueries.mockRejectedValue(new Error('too many clients'));
  await pass(2 * minuteMs, { postgres: 1 });
  const problem = 'PostgreSQL cannot be asked, so its locks are unknown too (too many clients)';
  expect(await report()).toMatchObject({ database: { problem }, figures: { cores: 2 } });
});

it('the sessions that wait for a lock now are counted without asking their database', async () => {
  const { pass, report, sampleQueries } = setUp();
  await pass(2 * minuteMs);
  expect(await report(minuteMs, 0, false)).not.toHaveProperty('lockWaits');
  await pass(2_000, { lockWaits: 3 });
  expect((await report(minuteMs, 0, false)).lockWaits).toEqual([{ service: 'shop', sessions: 3 }]);
  expect(await report(2 * minuteMs, minuteMs, false)).not.toHaveProperty('lockWaits');
  expect(sampleQueries).not.toHaveBeenCalled();
});

it('a disk that takes no file loses no minute, and a damaged file only its own', async () => {
  const { pass, report, dir, logger } = setUp();
  writeFileSync(dir, '');
  await pass(3 * minuteMs - 1_000, { worker: 1 });
  expect((await report()).worker?.cpuMs).toBe(179_000);
  expect(logger.warn).toHaveBeenCalledOnce();
  rmSync(dir);
  await pass(minuteMs);
  writeFileSync(join(dir, readdirSync(dir).sort()[1] ?? ''), '{"cut');
  expect((await report()).worker?.cpuMs).toBe(179_000);
});

it('a long wait names the largest user, outlasts a restart and a dip, and ends', async () => {
  const { pass, restart, pressures } = setUp();
  await pass(4 * minuteMs, { worker: 1.9, waits: 0.95 });
  await pass(minuteMs, { waits: 0 });
  await pass(4 * minuteMs, { waits: 0.95 });
  expect(pressures()).toEqual([]);
  await pass(minuteMs);
  expect(pressures()).toEqual([{ resource: 'cpu', percent: 95, service: 'shop', process: 'worker' }]);
  await pass(8 * minuteMs, { waits: 0.6 });
  await restart();
  await pass(minuteMs);
  expect(pressures()).toMatchObject([{ process: 'worker' }]);
  await pass(4 * minuteMs, { waits: 0.1 });
  expect(pressures()).toEqual([]);
});
