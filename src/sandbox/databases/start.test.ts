import { execFile } from 'node:child_process';
import { appendFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, it, onTestFinished } from 'vitest';
import { longer } from '../../../test/support/longer.ts';
import { freePorts } from '../../../test/support/ports.ts';
import { psql } from '../../../test/support/postgres.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { newPassword } from '../../services/database-access.ts';
import { type Engine, postgres, redis } from '../../services/databases.ts';
import { databaseUrl, postgresRoot } from '../../services/postgres.ts';
import { startRelay } from './relay.ts';
import { startDatabase } from './start.ts';

const exec = promisify(execFile);
const [old, next, wrong] = [newPassword(), newPassword(), newPassword()];

async function serve(engine: Engine, alsoAccepted?: string[]) {
  const state = tempDir('passwords');
  onTestFinished(() => removeDir(state));
  const [port = 0] = await freePorts(1);
  const access = { port, password: old, ...(alsoAccepted && { alsoAccepted }) };
  const server = await startDatabase(engine, state, { access, settings: { fsync: 'off' } });
  onTestFinished(() => server.stop());
  onTestFinished(await startRelay({ port }, async () => server.endpoint()));
  const ask = (password: string, command: string) =>
    engine === postgres
      ? exec('psql', [databaseUrl(state, { port, password }), '-Atc', command])
      : exec('redis-cli', ['-e', '-p', `${port}`, '-a', password, ...command.split(' ')]);
  const succeeds = (asked: Promise<unknown>): Promise<boolean> => asked.then(Boolean, () => false);
  const logsIn = (password: string): Promise<boolean> => succeeds(ask(password, 'SELECT 1'));
  /** Opens a session, and returns a function that tells whether it is still open. */
  const hold = async (password: string): Promise<() => boolean> => {
    const count = async (): Promise<number> =>
      engine === postgres
        ? Number(psql(state, "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'"))
        : Number(/blocked_clients:(\d+)/.exec((await ask(password, 'INFO clients')).stdout)?.[1]);
    const before = await count();
    let isOpen = true;
    void succeeds(ask(password, engine === postgres ? 'SELECT pg_sleep(60)' : 'BLPOP none 60')).then(() => {
      isOpen = false;
    });
    await expect.poll(count, { timeout: 20_000 }).toBe(before + 1);
    return () => isOpen;
  };
  return { state, accept: server.accept, hold, logsIn, logins: () => Promise.all([old, next, wrong].map(logsIn)) };
}

async function expectChange(engine: Engine): Promise<void> {
  const { accept, hold, logsIn, logins } = await serve(engine);
  /** Logs in without a pause while the passwords change. */
  const failsNoLogin = async (password: string, passwords: string[]): Promise<void> => {
    let isDone = false;
    const changing = accept(passwords).finally(() => (isDone = true));
    while (!isDone) expect(await logsIn(password)).toBe(true);
    await changing;
  };
  const earlier = await hold(old);
  await accept([old, wrong]);
  await accept([old]);
  await failsNoLogin(old, [old, next]);
  expect([await logins(), earlier()]).toEqual([[true, true, false], true]);
  const later = await hold(next);
  await failsNoLogin(next, [next]);
  await expect.poll(earlier, { timeout: 20_000 }).toBe(false);
  expect([await logins(), later()]).toEqual([[false, true, false], true]);
}

it('Redis accepts two passwords for a while, and then ends the sessions of the old one', () => expectChange(redis));

longer('PostgreSQL does the same', { timeout: 120_000 }, () => expectChange(postgres));

it('a database that starts during a change accepts both passwords', async () => {
  expect(await (await serve(redis, [next])).logins()).toEqual([true, true, false]);
});

longer('PostgreSQL keeps its password if it cannot load the rule for two', { timeout: 120_000 }, async () => {
  const { state, accept, logins } = await serve(postgres);
  appendFileSync(join(postgresRoot(state), 'claudecluster-hba.conf'), 'nonsense\n');
  await expect(accept([old, next])).rejects.toThrow('cannot load its rules');
  expect(await logins()).toEqual([true, false, false]);
});
