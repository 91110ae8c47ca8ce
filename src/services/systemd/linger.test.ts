import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished, vi } from 'vitest';
import { steppedClock } from '../../../test/support/stepped-clock.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { serveThroughTrial } from './linger.ts';

/** Starts a helper whose first request leaves the trial in the state `after`. */
function helper(before: boolean, after: boolean) {
  const [dir, clock] = [tempDir('linger'), steppedClock()];
  onTestFinished(() => removeDir(dir));
  const trial = { isOpen: before };
  const serve = vi
    .fn(async () => true)
    .mockImplementationOnce(async () => Boolean(Object.assign(trial, { isOpen: after })));
  const ended = serveThroughTrial({ dir, clock, serve, isOnTrial: () => trial.isOpen });
  return { dir, clock, trial, serve, ended };
}

it.each([false, true])("root's helper ends at once unless it has begun a trial (open: %s)", async (isOpen) => {
  const { serve, ended } = helper(isOpen, isOpen);
  expect([await ended, serve.mock.calls.length]).toEqual([true, 1]);
});

it("root's helper serves the commit of its trial without a poll, and ends", async () => {
  const { dir, clock, trial, serve, ended } = helper(false, true);
  await clock.pass(3_000);
  serve.mockImplementation(async () => Boolean(Object.assign(trial, { isOpen: false })));
  writeFileSync(join(dir, 'request'), '');
  expect(await ended).toBe(true);
});

it("root's helper ends after a minute of a trial, and if a request cannot be removed", async () => {
  const [long, stuck] = [helper(false, true), helper(false, true)];
  stuck.serve.mockResolvedValue(false);
  await long.clock.pass(61_000);
  expect([await long.ended, await stuck.ended]).toEqual([true, false]);
});
