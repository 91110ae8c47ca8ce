import { expect, it } from 'vitest';
import { type Activity, findLockWait } from './job-monitor.ts';

const jobMs = 10_000;
const holds = (pid: number, ageMs: number): Activity => ({
  pid,
  ageMs,
  sessionMs: ageMs,
  statementMs: null,
  awaits: null,
  blockedBy: [],
  builds: null,
});
const waits = (pid: number, blocker: number, statementMs = 2_000, awaits = 'relation'): Activity => ({
  ...holds(pid, statementMs),
  statementMs,
  awaits,
  blockedBy: [blocker],
});

it('the holder of a lock is the head of the longest queue, not the migration inside it', () => {
  const sessions = [holds(1, 90_000), waits(2, 1), holds(3, 60_000), waits(4, 3), waits(5, 4), waits(6, 4, 10)];
  expect(findLockWait(sessions, jobMs)).toEqual({ queries: 4, holder: { pid: 3, ageMs: 60_000, predatesJob: true } });
});

it('a holder that has connected during the job may be the job', () => {
  expect(findLockWait([holds(1, 9_000), waits(2, 1, 2_000, 'advisory')], jobMs)?.holder.predatesJob).toBe(false);
});

it.each([
  ['a short wait', [waits(2, 1, 200)]],
  ['a standby worker', [waits(2, 1, 50_000, 'advisory')]],
  ['a deadlock', [waits(2, 3), waits(3, 2)]],
])('%s is not reported as a wait for a lock', (_, sessions) => {
  expect(findLockWait([holds(1, 60_000), ...sessions], jobMs)).toBeNull();
});
