import { spawn } from 'node:child_process';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { psql } from '../../../../test/support/postgres.ts';
import { removeDir, tempDir } from '../../../../test/support/temp.ts';
import { waitFor } from '../../../../test/support/wait.ts';
import { querySampleSchema } from '../../../services/messages/top.ts';
import { clientVariables } from '../../../services/postgres.ts';
import { countLockWaits } from '../../../services/top/lock-waits.ts';
import { type Server, startServer } from '../server.ts';
import { sampleQueries } from './sample.ts';

const state = tempDir('sample');
const slowly = { timeout: 120_000 };
const patiently = { timeoutMs: 60_000 };
let server: Server;

function openSession(sql: string) {
  const session = spawn(join(server.bin, 'psql'), ['-Xq'], { env: clientVariables(state), stdio: 'pipe' });
  session.stdin.write(`${sql}\n`);
  onTestFinished(() => void session.kill());
}

const sample = async () => querySampleSchema.parse(await sampleQueries(state));
const calls = async () => (await sample()).queries?.slowest.map((one) => [one.query, one.calls]);

beforeAll(async () => {
  server = await startServer(state, { settings: { fsync: 'off', max_connections: '23' } });
  psql(state, 'CREATE TABLE carts (id int, token text)');
  psql(state, 'CREATE EXTENSION pg_stat_statements', 'postgres');
}, 120_000);
afterAll(() => server.stop().finally(() => removeDir(state)));

it("a sample has the queries since the last one, and leaves the user's statistics alone", slowly, async () => {
  const count = (times: number) => psql(state, 'SELECT count(*) FROM carts WHERE id = 7;'.repeat(times));
  const counted = 'SELECT count(*) FROM carts WHERE id = $1';
  count(3);
  psql(state, 'SELECT pg_sleep(0.1)');
  expect(await calls()).toEqual([
    ['SELECT pg_sleep($1)', 1],
    [counted, 3],
  ]);
  count(2);
  expect(await calls()).toEqual([[counted, 2]]);
  expect(await calls()).toEqual([]);
  expect(psql(state, "SELECT calls FROM pg_stat_statements WHERE query ~ 'FROM carts'", 'postgres')).toBe('5');

  psql(state, 'SELECT pg_stat_statements_reset()', 'postgres');
  count(8);
  expect(await calls()).toEqual([[counted, 8]]);

  psql(
    state,
    "SELECT pg_stat_statements_reset(0, 0, queryid) FROM pg_stat_statements WHERE query ~ 'FROM carts'",
    'postgres',
  );
  count(1);
  expect(await calls()).toEqual([[counted, 1]]);
});

it('the time of a query that has timed out counts as active, although it has no entry', slowly, async () => {
  await sample();
  expect(() => psql(state, "SET statement_timeout = '300ms'; SELECT pg_sleep(60)")).toThrow('statement timeout');
  const timedOut = async () => ((await sample()).queries?.activeMs ?? 0) >= 300;
  await waitFor('the statistics of the session', timedOut, patiently);
});

it('a sample names the session at the head of a queue, without the values of any query', slowly, async () => {
  const waiting = async () => (await sample()).locks.flatMap((lock) => lock.waiting);
  openSession("BEGIN; INSERT INTO carts VALUES (1, 'secret');");
  await waitFor(
    'the transaction',
    () => psql(state, "SELECT 1 FROM pg_stat_activity WHERE state ~ 'in transaction'") !== '',
    patiently,
  );
  openSession('ALTER TABLE carts ADD seen date;');
  await waitFor('the migration', async () => (await waiting()).length === 1, patiently);
  for (const id of [1, 2]) openSession(`SELECT token FROM carts WHERE id = ${id};`);
  await waitFor('the readers', async () => (await waiting())[1]?.sessions === 2, patiently);

  expect((await sample()).locks).toMatchObject([
    {
      blocker: { state: 'idle in transaction', query: 'INSERT INTO carts VALUES (?, ?)' },
      waiting: [{ query: 'ALTER TABLE carts ADD seen date' }, { query: 'SELECT token FROM carts WHERE id = ?' }],
    },
  ]);
  const pids = psql(state, 'SELECT pid FROM pg_stat_activity').split('\n').map(Number);
  expect(countLockWaits(pids), 'by the titles of the processes').toBe(3);
});

it('a sample has the connections once nine in ten are in use', slowly, async () => {
  const countOpen = () =>
    Number(psql(state, "SELECT count(*) FROM pg_stat_activity WHERE usename = 'app'", 'postgres'));
  const openUpTo = async (wanted: number) => {
    for (let open = countOpen(); open < wanted; open++) openSession('');
    await waitFor(`${wanted} sessions`, () => countOpen() === wanted, patiently);
  };
  await openUpTo(0);
  await openUpTo(15);
  expect(await sample()).not.toHaveProperty('connections');
  await openUpTo(18);
  // Three of the 23 are reserved for the superuser, and the sample's own sessions may count.
  expect((await sample()).connections).toEqual({ used: expect.toBeOneOf([18, 19, 20]), max: 20 });
});

it('a sample that gets no answer in time says so', slowly, async () => {
  await expect(sampleQueries(state, 1)).rejects.toThrow('no answer within');
});

it('a sample says why the database records no queries', slowly, async () => {
  psql(state, 'ALTER SYSTEM SET pg_stat_statements.track = none; SELECT pg_reload_conf()', 'postgres');
  await waitFor('the reload', () => psql(state, 'SHOW pg_stat_statements.track') === 'none', patiently);
  expect((await sample()).problem).toContain('turns their recording off');
});
