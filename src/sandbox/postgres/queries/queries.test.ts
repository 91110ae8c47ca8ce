import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, beforeEach, expect, it } from 'vitest';
import { psql } from '../../../../test/support/postgres.ts';
import { removeDir, tempDir } from '../../../../test/support/temp.ts';
import { postgresRoot } from '../../../services/postgres.ts';
import { findRequiredColumns, readTables } from '../../snapshots/data/tables.ts';
import { createClient } from '../load/client.ts';
import { type Server, startServer } from '../server.ts';
import { beginJudging } from './judge.ts';
import { readRecording, takeBaseline } from './recorded.ts';

const { signal } = new AbortController();
const state = tempDir('queries');
let server: Server;
let release = '';

async function restart() {
  await server?.stop();
  server = await startServer(state, { settings: { fsync: 'off' } });
}

async function recorded(of: string | null = release) {
  const recording = await readRecording(state, of, signal);
  return 'queries' in recording ? recording.queries.map(({ text }) => text).sort() : recording.unrecorded;
}

async function rehearse(migration: string) {
  const recording = await readRecording(state, release, signal);
  if ('unrecorded' in recording) throw new Error(recording.unrecorded);
  const finish = await beginJudging(createClient(state, signal), recording);
  psql(state, migration);
  const { total, unprepared, failures, warnings } = await finish();
  return {
    total,
    prepared: total - unprepared,
    errors: failures.map(({ error }) => error),
    warnings: warnings.map(({ kind, object }) => `${kind} ${object}`),
  };
}

beforeAll(restart, 120_000);
afterAll(() => server.stop().finally(() => removeDir(state)));
beforeEach(async ({ task }) => {
  release = task.id;
  psql(state, 'DROP TABLE IF EXISTS users; CREATE TABLE users (id serial, name text, seen timestamptz)');
  await takeBaseline(state, signal);
}, 60_000);

const slowly = { timeout: 120_000 };

it('finds every form of query that needs a dropped column, and executes none', slowly, async () => {
  const queries = [
    "INSERT INTO users (name) VALUES ('Ann')",
    "/* it's a \\ $$ :name; é */ UPDATE users SET name = 'Bob' WHERE id IN (1, 2)",
    "DELETE FROM users WHERE name = 'Zoe' AND seen < now() - interval '1 day'",
    "SELECT json_build_object('n', name), extract(year FROM seen), DATE '2020-01-01' FROM users LIMIT 1",
    '(SELECT name FROM users) UNION (SELECT name FROM users)',
    'PREPARE mine (int) AS SELECT name FROM users WHERE id = $1; EXECUTE mine (1)',
  ];
  psql(
    state,
    `BEGIN; ${queries.join(';\n')}; COMMIT; INSERT INTO users DEFAULT VALUES; CREATE TEMP TABLE t (); TABLE t`,
  );
  expect(await rehearse('ALTER TABLE users DROP name')).toEqual({
    total: queries.length + 2,
    prepared: queries.length + 1,
    errors: queries.map(() => expect.stringMatching(/column "name".* does not exist/)),
    warnings: [],
  });
  expect(psql(state, "SELECT count(*), nextval('users_id_seq') FROM users")).toBe('2|3');
});

it('warns about a dropped column under `*`, and names the columns that an INSERT must now fill', slowly, async () => {
  const tables = () => readTables(state, [], createClient(state, signal));
  psql(state, 'SELECT name FROM users; TABLE users');
  const before = await tables();
  const migration = `CREATE TABLE fresh (id int NOT NULL); CREATE INDEX ON users (name);
    ALTER TABLE users DROP seen, ADD plan int NOT NULL, ALTER name SET NOT NULL, ADD age int,
      ADD points int NOT NULL DEFAULT 0, ADD number int GENERATED ALWAYS AS IDENTITY`;
  expect(await rehearse(migration)).toEqual({ total: 2, prepared: 2, errors: [], warnings: ['dropped users.seen'] });
  expect(findRequiredColumns(before, await tables())).toEqual(['users.name', 'users.plan']);
});

it('calls no volatile function, and lets none write that the planner calls', slowly, async () => {
  psql(
    state,
    `CREATE SEQUENCE calls; CREATE FUNCTION counted() RETURNS int LANGUAGE sql AS 'SELECT nextval(''calls'')::int';
    CREATE FUNCTION disguised() RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN counted(); END';
    SELECT counted(); SELECT disguised()`,
  );
  expect(await rehearse('')).toEqual({ total: 2, prepared: 2, errors: [], warnings: [] });
  expect(psql(state, "SELECT nextval('calls')")).toBe('3');
});

it('warns by the names in a text that cannot be prepared', slowly, async () => {
  psql(state, 'SELECT 1 + 2, name FROM users');
  expect(await rehearse('ALTER TABLE users DROP name, DROP seen')).toMatchObject({
    prepared: 0,
    warnings: ['dropped users.name'],
  });
});

it('fails a text that cannot be prepared, if it now misses a dropped column', slowly, async () => {
  psql(state, 'SELECT name, 1 + 2 FROM users');
  expect(await rehearse('ALTER TABLE users DROP name')).toEqual({
    total: 1,
    prepared: 1,
    errors: ['column "name" does not exist'],
    warnings: [],
  });
});

it('follows the renames of several deployments, and only in the table that had them', slowly, async () => {
  const query = (table: string, column: string) =>
    `SELECT ${table}.${column}, tags.name, seen FROM ${table} JOIN tags ON tags.id = ${table}.id`;
  psql(state, `CREATE TABLE tags (id int, name text); ${query('users', 'name')}`);
  await takeBaseline(state, signal);
  for (const migration of ['users RENAME name TO nick', 'users RENAME nick TO "Login"', 'users RENAME TO people']) {
    psql(state, `ALTER TABLE ${migration}`);
    await takeBaseline(state, signal);
  }
  psql(state, query('people', '"Login"'));
  expect(await recorded()).toEqual([query('users', 'name')]);
  expect(await rehearse('ALTER TABLE people ADD age int')).toEqual({ total: 1, prepared: 1, errors: [], warnings: [] });
  expect((await rehearse('ALTER TABLE people DROP "Login"')).errors).toEqual(['column people.Login does not exist']);
});

it('prepares a query in its own database, with the search path of `app`', slowly, async () => {
  psql(state, 'CREATE DATABASE "job queue" OWNER app; ALTER DATABASE "job queue" SET search_path = jobs', 'postgres');
  psql(state, '\\c "job queue"\nCREATE SCHEMA jobs; CREATE TABLE due (at date); SELECT at FROM due');
  expect((await rehearse('DROP DATABASE "job queue"')).errors).toEqual([expect.stringContaining('job queue')]);
});

it(
  'counts only the queries of `app` since the baseline, and keeps them for the retry of a deployment',
  slowly,
  async () => {
    psql(state, 'SELECT name FROM users; SELECT id FROM users');
    await takeBaseline(state, signal);
    psql(state, 'SELECT id FROM users');
    psql(state, 'SELECT seen FROM users', 'postgres');
    await restart();
    expect(await recorded()).toEqual(['SELECT id FROM users']);
    psql(state, 'SELECT name FROM users');
    await takeBaseline(state, signal);
    expect(await recorded()).toEqual(['SELECT id FROM users']);
    expect([await recorded('the next release'), await recorded(null)]).toEqual([[], 'no-baseline']);
  },
);

it("adds no extension, keeps the user's statistics, and survives their reset", slowly, async () => {
  psql(state, 'SELECT max(seen) FROM users');
  await takeBaseline(state, signal);
  const create = 'CREATE EXTENSION pg_stat_statements;';
  const calls = "SELECT calls FROM pg_stat_statements WHERE query ~ 'max.seen.';";
  expect(psql(state, `${create} ${calls}\n\\c template1\n${create}`, 'postgres')).toBe('1');
  psql(state, 'SELECT pg_stat_statements_reset()', 'postgres');
  psql(state, 'SELECT max(seen) FROM users');
  expect(await recorded()).toEqual(['SELECT max(seen) FROM users']);
});

it('says why no queries are recorded, and gives a running database of 0.7.0 our defaults', slowly, async () => {
  const main = join(postgresRoot(state), 'postgresql.conf');
  writeFileSync(main, readFileSync(main, 'utf8').replace(/^include.*\n/, ''));
  const interval = () => expect.poll(() => psql(state, 'SHOW client_connection_check_interval'), slowly);
  psql(state, "ALTER SYSTEM SET pg_stat_statements.track = 'none'; SELECT pg_reload_conf()", 'postgres');
  await interval().toBe('0');
  expect(await recorded()).toBe('turned-off');
  await takeBaseline(state, signal);
  await interval().toBe('1s');

  psql(state, 'ALTER SYSTEM SET shared_preload_libraries = auto_explain', 'postgres');
  await restart();
  await takeBaseline(state, signal);
  expect(await recorded()).toBe('own-modules');
  psql(state, 'ALTER SYSTEM RESET ALL', 'postgres');
  expect(await recorded()).toBe('awaits-restart');
  await restart();
  expect(await recorded()).toBe('no-baseline');
});
