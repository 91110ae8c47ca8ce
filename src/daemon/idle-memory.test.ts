import { expect, it } from 'vitest';
import { freeMemoryWhenIdle } from './idle-memory.ts';

it.each([
  { daemon: 'an idle daemon', windows: [100, 100, 450, 100], collectsAfter: [] },
  { daemon: 'a daemon that stays busy', windows: [3_000, 600, 600, 600], collectsAfter: [] },
  { daemon: 'a daemon after a deployment', windows: [800, 2_000, 100, 100, 100], collectsAfter: [3] },
])('$daemon collects its garbage after the windows $collectsAfter', async ({ windows, collectsAfter }) => {
  const [stop, collected] = [new AbortController(), [] as number[]];
  let [passed, active] = [0, 0];
  const sleep = async () => {
    if (passed === windows.length) stop.abort();
    active += windows[passed++] ?? 0;
  };
  await freeMemoryWhenIdle(
    { clock: { sleep }, activeMs: () => active, collect: async () => void collected.push(passed) },
    stop.signal,
  );
  expect(collected).toEqual(collectsAfter);
});
