/** What the guards of both hosts do for the requests of a service that moves. */
import { describe, expect, it } from 'vitest';
import { createSlotHost } from '../../../../test/support/slot-host.ts';
import { emptyRelease } from '../../../services/base-directory.ts';
import { recordUnstarted } from '../data/unstarted.ts';

describe('the stop on the source', () => {
  it.each([
    ['waits for a slow request, and leaves the process the rest of `stop`', true, 30, 12, [12, 18]],
    ['leaves the process half of `stop`', true, 30, 100, [15, 15]],
    ['leaves the process half of a short `stop`', true, 4, 100, [2, 2]],
    ['waits for at most 30 s', true, 90, 100, [30, 60]],
    ['does not wait longer for a WebSocket', true, 30, 0, [5, 25]],
    ['waits 5 s without a hold, and leaves the process all of `stop`', false, 30, 12, [5, 30]],
  ])('%s', async (_, isHeld, stopSeconds, responseSeconds, expectedSeconds) => {
    const host = await createSlotHost({ stopMs: 1_000 * stopSeconds });
    const { clock, unit } = host.deps;
    const startMs = clock.nowMs();
    const streams = async () => ({
      waiting: Number(clock.nowMs() < startMs + 1_000 * responseSeconds),
      silent: [],
      overdue: 0,
    });
    Object.assign(unit.proxy ?? {}, { isHeld: () => isHeld, streams });
    const stopMs: Record<string, number> = { 'web.1': 1_000 * stopSeconds };
    unit.shortenStop = (spec, slot = 'web.2') => Object.assign(stopMs, { [slot]: spec.stopMs });
    // A time limit must not move the clock.
    const { sleep } = clock;
    clock.sleep = (ms, signal) => (signal ? new Promise(() => {}) : sleep(ms));
    host.proxy.open['web.1'] = 1;

    await host.ask('stop', 'd-2');

    const timesMs = [clock.nowMs() - startMs, stopMs['web.1'] ?? 0];
    expect(timesMs.map((ms) => Math.round(ms / 1_000))).toEqual(expectedSeconds);
  });
});

describe('a failed trial on a host without a release', () => {
  async function failTrial(arrived: 'a' | 'b' | null) {
    const host = await createSlotHost();
    await host.activate(emptyRelease, 'd-2');
    await host.runRestarts();
    await host.commit('d-2');
    if (arrived) recordUnstarted(host.deps, { release: host[arrived], stays: true });
    await host.startBeside(host.b, 'd-3');
    await host.runRestarts();
    await host.switchTo(host.b, 'd-3');
    await host.runRestarts();
    const running = [...host.apps.values()];

    await host.ask('rollback', 'd-3');
    await host.runRestarts();
    return { host, running };
  }

  it('keeps the release that a move has brought, and its process', async () => {
    const { host, running } = await failTrial('b');

    expect(host.view()).toMatchObject({ installed: host.b, trial: null, lastRollback: { kept: true } });
    expect([...host.apps.values()]).toEqual(running);
    expect(host.answer()).toBe('b');
  });

  it.each(['a', null] as const)('removes any other release (the move has brought %s)', async (arrived) => {
    const { host } = await failTrial(arrived);

    expect([host.view().installed, host.running()]).toEqual([emptyRelease, []]);
  });

  it('can still retire from the release that it has kept', async () => {
    const { host } = await failTrial('b');

    await host.activate(emptyRelease, 'd-4');
    await host.runRestarts();
    await host.commit('d-4');

    expect([host.view().installed, host.running()]).toEqual([emptyRelease, []]);
  });
});
