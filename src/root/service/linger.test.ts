import { mkdirSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished, vi } from 'vitest';
import { steppedClock } from '../../../test/support/stepped-clock.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import type { QueueRequest } from '../../guard/service/requests/host-request.ts';
import { emptyRelease } from '../../release/service-tree.ts';
import { createExpectation, serveAndLinger } from './linger.ts';

function helper(isOpen: boolean) {
  const [dir, clock] = [tempDir('linger'), steppedClock()];
  onTestFinished(() => removeDir(dir));
  const trial = { isOpen };
  const serve = vi.fn(async () => true);
  const ended = serveAndLinger({ dir, clock, serve, expectsMore: () => trial.isOpen, workAhead: async () => false });
  return { dir, clock, trial, serve, ended };
}

it("root's helper ends at once unless it expects another request", async () => {
  const { serve, ended } = helper(false);
  expect([await ended, serve.mock.calls.length]).toEqual([true, 1]);
});

it("root's helper serves the commit of its trial without a poll, and ends", async () => {
  const { dir, clock, trial, serve, ended } = helper(true);
  await clock.pass(3_000);
  serve.mockImplementation(async () => Boolean(Object.assign(trial, { isOpen: false })));
  writeFileSync(join(dir, 'request'), '');
  expect(await ended).toBe(true);
});

it("root's helper watches a directory that only its owner can reach", async () => {
  const root = tempDir('linger');
  const dir = join(root, 'requests');
  const hidden = join(root, 'hidden');
  mkdirSync(hidden);
  // The directory has its name only while the process acts as the owner.
  vi.spyOn(process, 'geteuid').mockReturnValue(0);
  vi.spyOn(process, 'setegid').mockReturnValue();
  vi.spyOn(process, 'seteuid').mockImplementation((uid) => (uid ? renameSync(hidden, dir) : renameSync(dir, hidden)));
  onTestFinished(() => {
    vi.restoreAllMocks();
    removeDir(root);
  });
  const clock = steppedClock();
  const serve = vi.fn(async () => true);
  const owner = { uid: 990, gid: 990 };
  const ended = serveAndLinger({ dir, owner, clock, serve, expectsMore: () => true, workAhead: async () => false });
  await clock.pass(100);
  serve.mockResolvedValue(false);
  writeFileSync(join(hidden, 'request'), '');
  expect(await ended).toBe(false);
});

it("root's helper ends after a minute of a trial, and if a request cannot be removed", async () => {
  const [long, stuck] = [helper(true), helper(true)];
  stuck.serve.mockResolvedValue(false);
  await long.clock.pass(61_000);
  expect([await long.ended, await stuck.ended]).toEqual([true, false]);
});

it("root's helper serves requests between the slices of its work ahead, and finishes that before it ends", async () => {
  const calls: string[] = [];
  await serveAndLinger({
    dir: '/nonexistent',
    clock: steppedClock(),
    serve: async () => calls.push('serve') > 0,
    expectsMore: () => calls.length === 1,
    workAhead: async () => calls.push('work') < 5,
  });
  expect(calls).toEqual(['serve', 'serve', 'work', 'serve', 'work']);
});

it.for([
  ['a deployment that sends nothing', ['wake'], 10_000],
  ['a plan that nobody confirms', ['wake', 'import', 'stop-build'], 20_000],
  ['the start of a build', ['wake', 'start-build'], 2_000],
  ['a whole deployment', ['wake', 'import', 'start-beside', 'activate', 'commit', 'stop-beside'], 0],
] as const)("root's queue ends in time after %s", ([, verbs, staysMs]) => {
  let nowMs = 0;
  const { follow, expectsMore } = createExpectation({ nowMs: () => nowMs }, () => false);
  for (const verb of verbs)
    follow(verb === 'wake' ? { verb: 'import', release: emptyRelease } : ({ verb } as QueueRequest));
  while (expectsMore() && nowMs < 60_000) nowMs += 1_000;
  expect(nowMs).toBe(staysMs);
});
