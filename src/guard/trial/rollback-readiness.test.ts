import { spawn } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, unlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { systemClock } from '../../adapters/system-clock.ts';
import { identify } from '../../base/boot.ts';
import { acquireDaemonLock } from '../../daemon/base-directory.ts';
import { createSupervisorClient } from '../../supervisor/node/control-socket.ts';
import { createRollbackReadinessCheck } from './rollback-readiness.ts';

const hash = 'a'.repeat(64);
let base = '';
let nowMs = 0;
beforeEach(() => {
  base = mkdtempSync(join(tmpdir(), 'way-back-'));
  mkdirSync(join(base, 'run'));
  mkdirSync(join(base, 'releases', hash), { recursive: true });
  for (const file of ['index.js', 'guard.js', 'version.json']) writeFileSync(join(base, 'releases', hash, file), '');
  symlinkSync(`releases/${hash}`, join(base, 'dist'));
  nowMs = 0;
});
afterEach(() => rmSync(base, { recursive: true, force: true }));

describe('the rollback readiness check', () => {
  const clock = { ...systemClock, nowMs: () => nowMs };
  const createCheck = (changes: object = {}) =>
    createRollbackReadinessCheck({
      base,
      clock,
      supervised: true,
      serviceManagerAnswers: async () => 'yes',
      ...changes,
    });

  it('passes with a complete release and a responding service manager', async () => {
    expect(await createCheck()()).toBe('');
  });

  it('fails for a daemon without a service manager', async () => {
    expect(await createCheck({ supervised: false })()).toBe(
      'no service manager: a failed trial could not be rolled back',
    );
  });

  it('fails if the service manager does not respond', async () => {
    const serviceManagerAnswers = () => createSupervisorClient(base, 1_000).status();
    expect(await createCheck({ serviceManagerAnswers })()).toContain(
      'the supervisor is not responding: a failed trial could',
    );
  });

  it('fails if the running release cannot be a rollback target', async () => {
    unlinkSync(join(base, 'releases', hash, 'guard.js'));
    expect(await createCheck()()).toContain('lacks index.js, guard.js or version.json');
    unlinkSync(join(base, 'dist'));
    expect(await createCheck()()).toContain('dist is not a link');
  });

  it('is cached for five seconds', async () => {
    let asked = 0;
    const cachedCheck = createCheck({ serviceManagerAnswers: async () => (asked += 1) });
    await Promise.all([cachedCheck(), cachedCheck(), cachedCheck()]);
    nowMs = 4_999;
    await cachedCheck();
    expect(asked).toBe(1);
    nowMs = 5_000;
    await cachedCheck();
    expect(asked).toBe(2);
  });
});

describe('a second daemon of the same base', () => {
  it('is refused, naming the first daemon, only while that one is running', () => {
    const letGo = acquireDaemonLock(base, 'daemon');
    expect(() => acquireDaemonLock(base, 'daemon')).toThrow('a daemon is already running in this base directory');
    letGo();
    acquireDaemonLock(base, 'daemon')();
  });

  it('is refused even if only the supervisor recorded the first one', () => {
    const other = spawn('sleep', ['60']);
    try {
      writeFileSync(join(base, 'run/daemon.json'), JSON.stringify(identify(other.pid ?? 0)));
      const seen = `process ${other.pid} runs ${base}`;
      expect(() => acquireDaemonLock(base, 'daemon')).toThrow(
        expect.objectContaining({ code: 'refused', detail: expect.objectContaining({ seen }) }),
      );
    } finally {
      other.kill('SIGKILL');
    }
  });

  it.each([
    ['is this process', () => identify(process.pid)],
    ['is an earlier process with the same pid', () => ({ ...identify(process.ppid), startTime: '1' })],
    ['cannot be read', () => 'garbage'],
  ])('is allowed if the recorded daemon %s', (_, noted) => {
    writeFileSync(join(base, 'run/daemon.json'), JSON.stringify(noted()));
    acquireDaemonLock(base, 'daemon')();
  });
});
