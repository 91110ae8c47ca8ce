import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { systemClock } from '../../adapters/system-clock.ts';
import { nodePaths } from '../../base/paths.ts';
import { type WatchDeps, watchDeadlines } from './watch.ts';

let base = '';
beforeEach(() => {
  base = tempDir('watch');
  mkdirSync(base, { recursive: true });
  // An unfinished rollback makes the guard due at every poll.
  writeFileSync(nodePaths(base).trialEnding, '');
});
afterEach(() => removeDir(base));

/** Watches for five simulated seconds. Returns the times at which the guard ran. */
async function watch(changes: Partial<WatchDeps<object>>): Promise<number[]> {
  let nowMs = 0;
  const checks: number[] = [];
  const sleep = async (ms: number): Promise<void> => {
    nowMs += ms;
  };
  await watchDeadlines<object>({
    base,
    bootId: 'b',
    clock: { ...systemClock, nowMs: () => nowMs, sleep },
    pollMs: 1_000,
    refresh: () => true,
    runGuard: () => ({ number: checks.push(nowMs) }),
    restartIfNeeded: () => {},
    afterPoll: (dueInMs) => dueInMs === null,
    isStopped: () => nowMs >= 5_000,
    ...changes,
  });
  return checks;
}

it('the watcher pauses between checks that change nothing, and longer if it is told to', async () => {
  expect(await watch({})).toEqual([0, 1_000, 2_000, 3_000, 4_000]);
  expect(await watch({ holdOffMs: () => 2_000 })).toEqual([0, 2_000, 4_000]);
});

it('the watcher runs no guard while its facts cannot be refreshed', async () => {
  expect(await watch({ refresh: () => false })).toEqual([]);
});

it('the watcher considers a restart once more when the trial is gone, and then ends', async () => {
  const seen: (number | null)[] = [];
  const restartIfNeeded = (dueInMs: number | null): void => {
    seen.push(dueInMs);
    rmSync(nodePaths(base).trialEnding, { force: true });
  };
  expect(await watch({ restartIfNeeded })).toEqual([0]);
  expect(seen).toEqual([0, null]);
});

it('the watcher retries a failed poll only if it can report the error', async () => {
  const restartIfNeeded = (): Promise<void> => Promise.reject(new Error('busy'));
  await expect(watch({ restartIfNeeded })).rejects.toThrow('busy');
  expect(await watch({ restartIfNeeded, onError: () => {} })).toHaveLength(5);
});
