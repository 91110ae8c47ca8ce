import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished, vi } from 'vitest';
import { removeDir, tempDir } from '../../../../test/support/temp.ts';
import { createDisk } from '../../../base/files.ts';
import { hasBaseline, outdateBaseline } from '../../../guard/service/data/query-baseline.ts';
import { writeNumbered } from '../../../services/numbered-files.ts';
import { createBaselineKeeper } from './query-baseline.ts';

const installed = 'a'.repeat(64);
const old = { release: 'b'.repeat(64), state: 'running' };
const mark = { release: old.release, secrets: '', bootId: 'boot', updateId: 'd1' };

function setUp(more = {}) {
  const base = tempDir('baseline');
  onTestFinished(() => removeDir(base));
  mkdirSync(join(base, 'data'));
  const request = vi.fn(async () =>
    writeFileSync(join(base, 'data/query-baseline.json'), JSON.stringify({ release: installed })),
  );
  const host = { request, process: () => null, databases: {}, ...more };
  const clock = { nowMs: vi.fn(() => 0), sleep: () => new Promise(() => {}) };
  const keeper = createBaselineKeeper({ host, clock, logger: { warn() {} } } as never, 'shop', {
    base,
    bootId: 'boot',
  });
  const requestsAfterRound = async (instance = {}) => {
    keeper.observe({ state: 'healthy', spec: { database: 'postgres' }, installed, ...instance } as never);
    await keeper.pending();
    return request.mock.calls.length;
  };
  return { base, request, clock, keeper, requestsAfterRound };
}

it.each([
  ['a trial', {}, { onTrial: true }],
  ['the old web', { beside: () => ({ ...old, slotState: 'stopping' }) }, {}],
  ['an old worker', { replicas: () => new Map([['worker.1', old]]) }, {}],
])('the baseline of the queries waits for %s', async (_, host, instance) => {
  expect(await setUp(host).requestsAfterRound(instance)).toBe(0);
});

it.each(['jobs', 'runs'])('the baseline of the queries waits for unfinished %s', async (kind) => {
  const { base, requestsAfterRound } = setUp();
  writeNumbered(join(base, 'data', kind), 'ab'.repeat(8), mark, createDisk());
  expect(await requestsAfterRound()).toBe(0);
});

it('a baseline that has failed is repeated after a pause, and then no more', async () => {
  const { request, clock, requestsAfterRound } = setUp();
  request.mockRejectedValueOnce(new Error('the database is starting'));
  expect([await requestsAfterRound(), await requestsAfterRound()]).toEqual([1, 1]);
  clock.nowMs.mockReturnValue(5_000);
  expect([await requestsAfterRound(), await requestsAfterRound()]).toEqual([2, 2]);
});

it.each([
  ['a restart keeps', 'start-beside', installed, true],
  ['another release beside outdates', 'start-beside', old.release, false],
  ['a trial in place outdates', 'activate', old.release, false],
  ['afterCommand outdates', 'start-job', installed, false],
])('%s the baseline of the queries', async (_, verb, release, isKept) => {
  const { base, requestsAfterRound } = setUp();
  await requestsAfterRound();
  outdateBaseline({ base, disk: createDisk() } as never, { verb, release } as never);
  expect(hasBaseline(base, installed)).toBe(isKept);
});

it.each([
  ['an old process that exits soon', { database: 'postgres' }, 200, 200],
  ['a slow old process for one second', { database: 'postgres' }, 9_000, 1_000],
  ['nothing without a database', {}, 200, 0],
])('for the baseline, the end of a deployment waits for %s', async (_, spec, exitMs, waitedMs) => {
  const stopping = { ...old, slotState: 'stopping', stoppingSinceMs: 0 };
  let nowMs = 0;
  const { clock, keeper, requestsAfterRound } = setUp({ beside: () => (nowMs < exitMs ? stopping : null) });
  Object.assign(clock, { nowMs: () => nowMs, sleep: async (ms: number) => (nowMs += ms) });
  await requestsAfterRound({ spec });
  await keeper.awaitQuickExit();
  expect(nowMs).toBe(waitedMs);
});
