import { execFileSync } from 'node:child_process';
import { chmodSync, mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { longer } from '../../../test/support/longer.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { databaseUrl, postgresRoot, socketDirectory } from '../../services/postgres.ts';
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
