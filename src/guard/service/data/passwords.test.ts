import { expect, it } from 'vitest';
import { createHost } from '../../../../test/support/service-guard.ts';
import { type DatabaseAccess, newPassword, passwordsOf, resumeAccess } from '../../../services/database-access.ts';
import { byKind } from '../../../services/databases.ts';
import { afterTask, writeMark } from '../../snapshots/marks.ts';
import { applyRequest } from '../requests/requests.ts';
import { afterRun } from '../requests/runs.ts';
import { findHolders } from './passwords.ts';

async function withDatabases() {
  const host = await createHost();
  const old = byKind(newPassword);
  const now = byKind(({ kind }): DatabaseAccess => ({ port: 1, password: old[kind] }));
  const faults = { redis: false };
  const idle = async (): Promise<void> => {};
  host.deps.unit.runs = { start: idle, stop: idle, isRunning: async () => true };
  host.deps.unit.databases = byKind(({ kind }) => ({
    start: idle,
    stop: idle,
    access: () => now[kind],
    async changeAccess(access) {
      if (kind === 'redis' && faults.redis) throw new Error('no answer');
      now[kind] = access;
    },
  }));
  const add = () => applyRequest(host.deps, { verb: 'add-passwords' });
  /** Asks for the withdrawal, and returns what prevents it. */
  const withdraw = async () => {
    await applyRequest(host.deps, { verb: 'withdraw-passwords' });
    return findHolders(host.deps);
  };
  return { ...host, old, now, faults, add, withdraw };
}

it('old passwords stay until the processes, commands and snapshots that have them have ended', async () => {
  const { deps, old, now, add, withdraw, start } = await withDatabases();
  const [run, task, later] = ['1'.repeat(16), '2'.repeat(16), '3'.repeat(16)];
  await applyRequest(deps, { verb: 'start-one-off', id: run });
  await applyRequest(deps, { verb: 'start-one-off', id: '4'.repeat(16), usesNoPassword: true });
  writeMark(deps, task, { does: 'save', bootId: deps.bootId });
  await add();
  await applyRequest(deps, { verb: 'start-one-off', id: later });
  expect(await withdraw()).toEqual(['processes', 'commands', 'snapshots']);
  start();
  afterRun(deps, run, { how: 'itself', exitCode: 0, signal: null });
  expect(await withdraw()).toEqual(['snapshots']);
  expect(now).toMatchObject(byKind(({ kind }) => ({ alsoAccepted: [old[kind]] })));
  afterTask(deps, task, { state: 'failed', why: '', next: '' });
  expect(await withdraw()).toBeNull();
  expect(now).toEqual(byKind(({ kind }) => ({ port: 1, password: expect.not.stringContaining(old[kind]) })));
});

it('each repetition before a restart keeps all passwords, up to a limit', async () => {
  const { old, now, add, withdraw, start } = await withDatabases();
  for (let count = 0; count < 7; count += 1) await add();
  await expect(add()).rejects.toThrow('still uses the passwords');
  expect([new Set(passwordsOf(now.redis)).size, passwordsOf(now.redis).includes(old.redis)]).toEqual([8, true]);
  start();
  expect([await withdraw(), passwordsOf(now.redis).length]).toEqual([null, 1]);
});

it('no password changes unless both databases accept a new one', async () => {
  const { deps, old, now, faults, add } = await withDatabases();
  faults.redis = true;
  await expect(add()).rejects.toThrow('no answer');
  expect([now.postgres, findHolders(deps)]).toEqual([{ port: 1, password: old.postgres }, null]);
});

it('a secret with a copy of a password prevents the change', async () => {
  const { old, now, add, v1, store, activate, start, commit } = await withDatabases();
  await activate(v1, 'd-2', store(`redis://default:${old.redis}@127.0.0.1:1/2`));
  start();
  await commit();
  await expect(add()).rejects.toMatchObject({ code: 'refused', detail: { seen: 'TOKEN' } });
  expect(passwordsOf(now.postgres)).toEqual([old.postgres]);
});

it('a restarted database keeps the old passwords, unless its port or its stored password is another', () => {
  const before = { port: 1, password: 'old', alsoAccepted: ['new'] };
  expect(resumeAccess({ port: 1, password: 'old' }, before)).toEqual(before);
  expect(resumeAccess({ port: 1, password: 'new' }, before).alsoAccepted).toEqual(['old']);
  expect(resumeAccess({ port: 2, password: 'new' }, before).alsoAccepted).toBeUndefined();
  expect(resumeAccess({ port: 1, password: 'other' }, before).alsoAccepted).toBeUndefined();
});
