import { expect, it } from 'vitest';
import { steppedClock } from '../../test/support/stepped-clock.ts';
import { keys } from '../base/store-keys.ts';
import { fakeRecord } from '../client/testing/documents.ts';
import { memoryStore } from '../cluster/testing/memory-store.ts';
import { withGap, withGaps } from '../cluster/write-gaps.ts';
import { ClusterError } from '../errors.ts';
import { summarise } from '../rollout/journal/history.ts';
import { createWriteProbe } from './write-probe.ts';

const everyMs = 200;

/** A store whose writes fail after a delay while `away` is set. */
function watched() {
  const { store, put } = memoryStore();
  const clock = steppedClock();
  const state = { away: false, updateId: null as string | null };
  const ending = new AbortController();
  const probe = createWriteProbe({
    store: {
      get: store.get,
      put: async (key, value) => {
        if (!state.away) return put(key, value);
        await clock.sleep(3_000);
        throw new ClusterError('unavailable', 'no quorum');
      },
    },
    clock,
    nodeId: 'n1',
    everyMs,
    running: async () => state.updateId,
  });
  return { store, clock, state, probe, ending, run: probe.run(ending.signal) };
}

it('the write probe records the longest gap during an update', async () => {
  const { store, clock, state, probe, ending, run } = watched();
  await clock.pass(2_000);
  expect(Math.max(...probe.gaps())).toBe(everyMs);
  state.updateId = 'u-1';
  await clock.pass(2_000);
  state.away = true;
  await clock.pass(5_000);
  expect(probe.lastMsAgo()).toBeGreaterThanOrEqual(4_800);
  state.away = false;
  await clock.pass(2_000);
  state.updateId = null;
  await clock.pass(1_000);
  ending.abort();
  await run;
  const { writeGap } = await withGap(store, fakeRecord({ id: 'u-1' }));
  expect(writeGap).toMatchObject({ nodeId: 'n1', probes: 1 });
  expect(writeGap?.ms).toBeGreaterThanOrEqual(5_000);
  expect(writeGap?.ms).toBeLessThanOrEqual(5_000 + 2 * everyMs);
  expect(await withGap(store, fakeRecord({ id: 'u-2' })), 'no probe ran then').not.toHaveProperty('writeGap');
});

it('the write probe reports the longest gap of the last five minutes, including an ongoing one', async () => {
  const { clock, state, probe, ending, run } = watched();
  expect(probe.longestMs()).toBeNull();
  await clock.pass(2_000);
  expect(probe.longestMs()).toBe(everyMs);
  state.away = true;
  await clock.pass(90_000);
  expect(probe.longestMs()).toBeGreaterThanOrEqual(89_000);
  state.away = false;
  await clock.pass(240_000);
  expect(probe.longestMs()).toBeGreaterThanOrEqual(90_000);
  await clock.pass(90_000);
  expect(probe.longestMs()).toBe(everyMs);
  ending.abort();
  await run;
});

it('an update shows the longest gap of all write probes and ignores unreadable records', async () => {
  const { store, put } = memoryStore();
  put(keys.writeGap('n1'), '[{"updateId":"u-1","ms":300}]');
  put(keys.writeGap('n2'), '[{"updateId":"u-1","ms":900},{"updateId":"u-2","ms":1}]');
  put(keys.writeGap('n3'), '{half');
  expect((await withGap(store, fakeRecord({ id: 'u-1' }))).writeGap).toEqual({ ms: 900, nodeId: 'n2', probes: 2 });
  const listed = await withGaps(
    store,
    ['u-1', 'u-2', 'u-3'].map((id) => summarise(fakeRecord({ id }))),
  );
  expect(listed.map(({ writeGapMs }) => writeGapMs)).toEqual([900, 1, undefined]);
});
