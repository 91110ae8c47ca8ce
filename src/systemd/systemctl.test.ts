import { expect, it } from 'vitest';
import { hastenRestart, runUnitProgram, stopWasRequested } from './systemctl.ts';

it('a daemon exit counts as requested if systemd has a stop or restart job for it', async () => {
  const jobs = (text: string): Promise<boolean> => stopWasRequested(async () => text);
  expect(await jobs('1234 claudecluster.service restart running\n')).toBe(true);
  expect(await jobs(' 77 other.service start waiting\n 78 claudecluster.service stop running\n')).toBe(true);
  // The daemon exited before it was ready, so the job is still a start job.
  expect(await jobs('1234 claudecluster.service start running\n')).toBe(false);
  expect(await jobs('No jobs running.\n')).toBe(false);
  expect(await stopWasRequested(() => Promise.reject(new Error('busy')))).toBe(false);
});

it.each([
  ['until the restart has begun', ['stop-post', 'auto-restart', 'start-pre'], 3],
  ['once if the daemon stays stopped', ['dead'], 1],
  ['once if it does not answer', [], 1],
  ['a limited number of times', Array(100).fill('auto-restart'), 12],
])('after an exit on trial, the guard wakes systemd %s', async (_, states, times) => {
  let asked = 0;
  await hastenRestart({ sleep: async () => undefined }, async () => {
    const state = states[asked++];
    return state === undefined ? Promise.reject(new Error('busy')) : `SubState=${state}\n`;
  });
  expect(asked).toBe(times);
});

it('a call to systemd that hangs says that time ran out, and one that fails quotes its error', async () => {
  await expect(runUnitProgram('sleep', ['600'], 1)).rejects.toMatchObject({
    message: 'sleep 600 timed out after 1s',
    detail: { next: expect.stringContaining('list-jobs') },
  });
  await expect(runUnitProgram('sh', ['-c', 'echo masked >&2; exit 1'])).rejects.toMatchObject({
    message: 'sh -c failed',
    detail: { seen: 'masked' },
  });
});
