import { mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { tryLock } from '../base/lock.ts';
import { nodePaths } from '../base/paths.ts';
import { keys } from '../base/store-keys.ts';
import { ClusterError } from '../errors.ts';
import type { Clock } from '../ports/clock.ts';
import type { Logger } from '../ports/logger.ts';
import { releaseOwnHold, runSelfMaintenance, type SelfMaintenanceDeps } from './self-maintenance.ts';
import { memoryStore } from './testing/memory-store.ts';
import { forceReleaseVoterHold } from './voter-hold.ts';

/** How many times the removal of a lock fails. */
const disk = vi.hoisted(() => ({ refuses: 0 }));
vi.mock('../base/lock.ts', async (original) => {
  const lock = await original<typeof import('../base/lock.ts')>();
  const tryLock: typeof lock.tryLock = (...about) => {
    const attempt = lock.tryLock(...about);
    if (!attempt.held) return attempt;
    const remove = (): boolean => {
      if (disk.refuses === 0) return attempt.release();
      disk.refuses -= 1;
      return false;
    };
    return { held: true, release: remove };
  };
  return { ...lock, tryLock };
});

const release = 'a'.repeat(64);
const other = 'b'.repeat(64);
const quiet = (): void => undefined;
const logger: Logger = { debug: quiet, info: quiet, warn: quiet, error: quiet, child: () => logger };

let base = '';
beforeEach(() => {
  base = mkdtempSync(join(tmpdir(), 'upkeep-'));
  mkdirSync(join(base, 'data'));
  mkdirSync(join(base, 'run'));
  symlinkSync(`releases/${release}`, join(base, 'dist'));
});
afterEach(() => rmSync(base, { recursive: true, force: true }));

const holdOf = (nodeId: string): Record<string, string> => ({
  [keys.voterHold]: JSON.stringify({ v: 1, nodeId, updateId: 'by-hand-1', at: '2026-01-01T00:00:00.000Z' }),
});

function node(held: Record<string, string>, change: Partial<SelfMaintenanceDeps> = {}) {
  const memory = memoryStore(held);
  const clock: Clock = { nowMs: () => 0, wallIso: () => '', randomId: () => '', sleep: async () => undefined };
  const common = { base, nodeId: 'n1', release, heartbeatMs: 1_000, healthy: () => true };
  const deps: SelfMaintenanceDeps = { ...common, store: memory.store, clock, logger, ...change };
  return { deps, held: memory.held };
}

describe("a node's voter hold", () => {
  it('is released when the node is healthy and not on trial', async () => {
    const { deps, held } = node(holdOf('n1'));
    expect(await releaseOwnHold(deps)).toBe(false);
    expect(held[keys.voterHold]).toBeUndefined();
  });

  it.each([
    ['during its trial', () => writeFileSync(nodePaths(base).trial, '{}'), {}],
    ['while its rollback is not finished', () => writeFileSync(nodePaths(base).trialEnding, '{}'), {}],
    ['while it is not healthy', quiet, { healthy: () => false }],
    ['by a release that is about to be rolled back', quiet, { release: other }],
    [
      'while a node command may be acquiring it',
      () => void tryLock(nodePaths(base).commandLock, 'activate by-hand-1'),
      {},
    ],
  ])('is kept %s', async (_, before, change) => {
    before();
    const { deps, held } = node(holdOf('n1'), change);
    expect(await releaseOwnHold(deps)).toBe(true);
    expect(held[keys.voterHold]).toBeDefined();
  });

  it('is released without leaving the command lock behind, even if unlocking fails repeatedly', async () => {
    disk.refuses = 3;
    const slept: number[] = [];
    const clock = { sleep: async (ms: number) => void slept.push(ms) } as Clock;
    const { deps } = node(holdOf('n1'), { clock });
    expect(await releaseOwnHold(deps)).toBe(false);
    expect(slept).toHaveLength(3);
    const next = tryLock(nodePaths(base).commandLock, 'activate u-1');
    expect(next.held).toBe(true);
  });

  it('is not released by another node', async () => {
    const { deps, held } = node(holdOf('n2'));
    expect(await releaseOwnHold(deps)).toBe(false);
    expect(held[keys.voterHold]).toBeDefined();
  });

  it('is released by an operator who names the lost node', async () => {
    const { deps, held } = node(holdOf('n2'));
    await expect(forceReleaseVoterHold(deps.store, 'n3')).rejects.toMatchObject({
      code: 'refused',
      detail: {
        seen: 'n2 has the voter hold for by-hand-1 since 2026-01-01T00:00:00.000Z',
        wanted: 'n3 to have the voter hold',
      },
    });
    expect(await forceReleaseVoterHold(deps.store, 'n2')).toBe(true);
    expect(held[keys.voterHold]).toBeUndefined();
    expect(await forceReleaseVoterHold(deps.store, 'n2')).toBe(false);
  });
});

describe('the voter hold for a restart', () => {
  const renewed = { [keys.voterHold]: JSON.stringify({ v: 1, nodeId: 'n1', updateId: 'new-cas', at: 'now' }) };
  /** Runs the loop until it has slept this many times. */
  async function upkeep(deps: SelfMaintenanceDeps, sleeps: number, afterFirst: () => void = quiet): Promise<void> {
    const stop = new AbortController();
    let slept = 0;
    const sleep = async (): Promise<void> => {
      slept += 1;
      if (slept === 1) afterFirst();
      if (slept >= sleeps) stop.abort();
    };
    await runSelfMaintenance({ ...deps, clock: { ...deps.clock, sleep } }, stop.signal);
  }

  it('is kept by the process that is about to stop, even if it is healthy', async () => {
    const { deps, held } = node({ [keys.epoch]: '1' });
    await upkeep(deps, 5, () => void Object.assign(held, renewed));
    expect(held[keys.voterHold]).toBeDefined();
  });

  it('is released by the next process', async () => {
    const { deps, held } = node({ [keys.epoch]: '1', ...renewed });
    await upkeep(deps, 1);
    expect(held[keys.voterHold]).toBeUndefined();
  });
});

describe("a node's self-maintenance", () => {
  it('resets an epoch that the cluster never reached and releases the voter hold, once the store responds', async () => {
    writeFileSync(join(base, 'data/epoch.json'), `{"epoch":${Number.MAX_SAFE_INTEGER}}`);
    const stop = new AbortController();
    let calls = 0;
    const memory = memoryStore({ ...holdOf('n1'), [keys.epoch]: '7' }, () => {
      calls += 1;
      if (calls < 4) throw new ClusterError('unavailable', 'the store does not answer');
    });
    const slept: number[] = [];
    const clock = {
      sleep: async (ms: number) => {
        slept.push(ms);
        if (memory.held[keys.voterHold] === undefined) stop.abort();
      },
    } as Clock;
    const { deps } = node({}, { store: memory.store, clock });
    await runSelfMaintenance(deps, stop.signal);
    expect(JSON.parse(readFileSync(join(base, 'data/epoch.json'), 'utf8'))).toEqual({ epoch: 7 });
    expect(slept.slice(0, 3)).toEqual([1_000, 1_000, 1_000]);
  });

  it('polls rarely when there is nothing to do', async () => {
    const stop = new AbortController();
    const slept: number[] = [];
    const clock = {
      sleep: async (ms: number) => {
        slept.push(ms);
        stop.abort();
      },
    } as Clock;
    await runSelfMaintenance(node({}, { clock }).deps, stop.signal);
    expect(slept).toEqual([60_000]);
  });
});
