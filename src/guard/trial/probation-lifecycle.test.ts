import { existsSync, mkdirSync, mkdtempSync, rmSync, symlinkSync, unlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { createProbationPoll, readProbationView, watchProbation } from '../../agent/node/probation-watch.ts';
import { tryLock } from '../../base/lock.ts';
import { nodePaths } from '../../base/paths.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Logger } from '../../ports/logger.ts';
import { prune } from '../../release/prune.ts';
import { beginProbation } from './probation-lifecycle.ts';
import { parseTrial, type Trial } from './trial-file.ts';

const [good, next, old, older] = ['a', 'b', 'c', 'd'].map((one) => one.repeat(64)) as [string, string, string, string];
const trial: Trial = {
  v: 1,
  id: 't1',
  service: 'claudecluster',
  updateId: 'u1',
  release: next,
  knownGood: good,
  epoch: 4,
  bootId: 'b',
  startedAtMs: 1,
  healthTimeoutMs: 1,
  trialMs: 1,
  bootsMax: 3,
  armedAt: 'x',
};
const quiet = (): void => {};
const logger: Logger = { debug: quiet, info: quiet, warn: quiet, error: quiet, child: () => logger };

let base = '';
let nowMs = 0;
let ended: boolean | Error = false;
let healthy = true;
let asked = 0;
const clock: Clock = {
  nowMs: () => nowMs,
  wallIso: () => 'now',
  sleep: async (ms) => {
    nowMs += ms;
  },
  randomId: () => 'id',
};
const deps = () => ({
  base,
  clock,
  logger,
  probationMs: 600_000,
  healthy: () => healthy,
  updateEnded: async (id: string) => {
    asked += 1;
    expect(id).toMatch(/^u[12]$/);
    if (ended instanceof Error) throw ended;
    return ended;
  },
});
const there = (): boolean => existsSync(join(base, 'probation.json'));

beforeEach(() => {
  base = mkdtempSync(join(tmpdir(), 'probation-'));
  mkdirSync(join(base, 'run'));
  symlinkSync(`releases/${next}`, join(base, 'dist'));
  beginProbation(base, trial, 'x');
  writeFileSync(join(base, 'probation.progress.json'), JSON.stringify({ v: 1, probation: 't1', starts: 1 }));
  nowMs = 1_000;
  ended = false;
  healthy = true;
  asked = 0;
});
afterEach(() => rmSync(base, { recursive: true, force: true }));

describe('a probation', () => {
  it('lasts as long as the update is running', async () => {
    const poll = createProbationPoll(deps());
    for (let hour = 0; hour < 10; hour += 1) {
      nowMs += 3_600_000;
      expect(await poll()).toBe(false);
    }
    expect(there()).toBe(true);
  });

  it('ends exactly probationMs after the update, and its count is removed', async () => {
    const poll = createProbationPoll(deps());
    ended = true;
    expect(await poll()).toBe(false);
    nowMs += 599_999;
    expect(await poll()).toBe(false);
    nowMs += 1;
    expect(await poll()).toBe(true);
    expect([there(), existsSync(join(base, 'probation.progress.json'))]).toEqual([false, false]);
    expect(asked).toBe(1);
    expect(await poll()).toBe(false);
  });

  it('continues while the node is unhealthy', async () => {
    const poll = createProbationPoll(deps());
    ended = true;
    await poll();
    nowMs += 700_000;
    healthy = false;
    expect(await poll()).toBe(false);
    healthy = true;
    expect(await poll()).toBe(true);
  });

  it('starts its timer only when the end of the update is known', async () => {
    const poll = createProbationPoll(deps());
    ended = new Error('no quorum');
    await expect(poll()).rejects.toThrow('no quorum');
    nowMs += 900_000;
    ended = true;
    expect(await poll()).toBe(false);
    expect(there()).toBe(true);
  });

  it('restarts its timer after another commit', async () => {
    const poll = createProbationPoll(deps());
    ended = true;
    await poll();
    nowMs += 500_000;
    beginProbation(base, { ...trial, id: 't2', updateId: 'u2' }, 'x');
    await poll();
    nowMs += 500_000;
    expect(await poll()).toBe(false);
    nowMs += 100_000;
    expect(await poll()).toBe(true);
  });

  it('is not ended during a node command or a trial, or if another release is installed', async () => {
    const poll = createProbationPoll(deps());
    ended = true;
    await poll();
    nowMs += 700_000;
    const heldLock = tryLock(nodePaths(base).commandLock, 'commit u2');
    expect(await poll()).toBe(false);
    if (heldLock.held) heldLock.release();
    writeFileSync(join(base, 'trial.json'), JSON.stringify(trial));
    expect(parseTrial(JSON.stringify(trial))).not.toBeNull();
    expect([await poll(), readProbationView(base)]).toEqual([false, null]);
    unlinkSync(join(base, 'trial.json'));
    expect(readProbationView(base)).toEqual({ updateId: 'u1', release: next, previous: good });
    unlinkSync(join(base, 'dist'));
    symlinkSync(`releases/${good}`, join(base, 'dist'));
    expect([await poll(), readProbationView(base), there()]).toEqual([false, null, true]);
  });

  it('is polled until it ends, despite failures', async () => {
    const stop = new AbortController();
    ended = new Error('not now');
    const counted: Clock = {
      ...clock,
      sleep: async (ms) => {
        nowMs += ms;
        if (asked === 3) ended = true;
        if (!there()) stop.abort();
      },
    };
    await watchProbation({ ...deps(), clock: counted, pollMs: 1_000 }, stop.signal);
    expect(there()).toBe(false);
    expect(asked).toBe(4);
    expect(nowMs).toBeGreaterThanOrEqual(601_000);
  });

  it('protects the previous release from pruning', async () => {
    for (const hash of [good, next, old, older]) mkdirSync(join(base, 'releases', hash), { recursive: true });
    const removed = await prune(base, 0);
    expect(removed.sort()).toEqual([old, older]);
    expect(existsSync(join(base, 'releases', good))).toBe(true);
  });
});
