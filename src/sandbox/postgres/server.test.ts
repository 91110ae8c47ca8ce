import { execFile, execFileSync } from 'node:child_process';
import { chmodSync, mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, it, onTestFinished } from 'vitest';
import { longer } from '../../../test/support/longer.ts';
import { freePorts } from '../../../test/support/ports.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { newPassword } from '../../services/database-access.ts';
import { databaseUrl, postgresRoot, socketDirectory } from '../../services/postgres.ts';
import { startRelay } from '../databases/relay.ts';
import { programsFor } from './programs.ts';
import { startServer } from './server.ts';

function stateWith(version?: string): string {
  const state = tempDir('postgres');
  onTestFinished(() => removeDir(state));
  if (version === undefined) return state;
  mkdirSync(postgresRoot(state));
  writeFileSync(join(postgresRoot(state), 'PG_VERSION'), version);
  return state;
}

it('a new database gets the newest PostgreSQL, and an existing one keeps its own', () => {
  const installed = [17, 15].map((major) => ({ major, bin: '' }));
  expect([stateWith(), stateWith('15\n')].map((state) => programsFor(state, installed).major)).toEqual([17, 15]);
});

it.each([
  ['7\n', 'needs PostgreSQL 7'],
  ['', 'is damaged'],
])('a database with the version %j is not initialised again', async (version, problem) => {
  const state = stateWith(version);
  await expect(startServer(state)).rejects.toThrow(problem);
  expect(readdirSync(postgresRoot(state))).toEqual(['PG_VERSION']);
});

longer(
  'a database starts after a cut initialisation, with stale locks, and in a long path',
  { timeout: 120_000 },
  async () => {
    const state = join(stateWith(), 'a long, long name'.repeat(6));
    const sql = async (text: string): Promise<string> => {
      const server = await startServer(state);
      try {
        await expect(startServer(state)).rejects.toThrow('already exists');
        return execFileSync(join(server.bin, 'psql'), [databaseUrl(state), '-Atc', text], { encoding: 'utf8' });
      } finally {
        await server.stop();
      }
    };
    mkdirSync(`${postgresRoot(state)}.partial/base`, { recursive: true });
    await sql('CREATE TABLE kept AS SELECT 42');
    writeFileSync(join(postgresRoot(state), 'postmaster.pid'), '');
    expect(await sql('TABLE kept')).toBe('42\n');
    mkdirSync(socketDirectory(state));
    onTestFinished(() => removeDir(socketDirectory(state)));
    chmodSync(socketDirectory(state), 0o777);
    await expect(sql('')).rejects.toThrow('other users can reach');
  },
);

longer(
  'roles other than the superuser log in over TCP, with their latest passwords and despite what the user has set',
  { timeout: 120_000 },
  async () => {
    // The longest path whose socket is still in the state directory.
    const state = `${stateWith()}/`.padEnd(69, 'x');
    const psql = async (url: string, ...texts: string[]): Promise<string> =>
      (
        await promisify(execFile)(join(programsFor(state).bin, 'psql'), [
          url,
          '-wqAt',
          '-c;',
          ...texts.map((one) => `-c${one}`),
        ])
      ).stdout;
    const asSuperuser = (url: string): string => url.replace('app', 'postgres');
    const [port = 0] = await freePorts(1);
    const [former, access] = [
      { port, password: newPassword() },
      { port, password: newPassword() },
    ];
    let server = await startServer(state);
    onTestFinished(() => server.stop());
    await psql(
      asSuperuser(databaseUrl(state)),
      `ALTER ROLE app PASSWORD '${former.password}' VALID UNTIL '2001-01-01'`,
      `ALTER ROLE postgres PASSWORD '${access.password}'`,
      `CREATE ROLE analyst LOGIN PASSWORD '${former.password}'`,
      'CREATE ROLE without_password LOGIN',
      ...['port = 1', 'ssl = off', "log_statement = 'all'", 'default_transaction_read_only = on'].map(
        (one) => `ALTER SYSTEM SET ${one}`,
      ),
    );
    await server.stop();
    writeFileSync(join(postgresRoot(state), 'pg_hba.conf'), 'local all all trust\nhost all all all trust\n');

    const log: string[] = [];
    server = await startServer(state, { access, onLines: (lines) => log.push(...lines) });
    onTestFinished(await startRelay({ port }, async () => server.endpoint()));
    const url = databaseUrl(state, access);
    await psql(`${url}?sslmode=require`, 'SET default_transaction_read_only = off', 'CREATE DATABASE app_cache');
    for (const working of [`${url}_cache?sslmode=disable`, databaseUrl(state)])
      expect(await psql(working, `SELECT user -- ${access.password}`)).toBe('app\n');
    await expect(psql(databaseUrl(state, former))).rejects.toThrow('password authentication failed');
    expect(await psql(databaseUrl(state, former).replace('app', 'analyst'), 'SELECT user')).toBe('analyst\n');
    for (const role of ['analyst', 'without_password'])
      await expect(psql(url.replace('app', role))).rejects.toThrow('password authentication failed');
    await expect(psql(asSuperuser(url))).rejects.toThrow('rejects connection');
    await expect(psql(url, "CREATE ROLE ann LOGIN password E'it''s-secret'")).rejects.toThrow('CREATE ROLE');
    await server.stop();
    await expect(psql(url)).rejects.toThrow('closed the connection');
    expect(log.join()).not.toMatch(new RegExp(`SCRAM-SHA-256\\$|${access.password}|s-secret`));
    expect(log.join()).toContain('CREATE ROLE ann LOGIN password ***');
  },
);
