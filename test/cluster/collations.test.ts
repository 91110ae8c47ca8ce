/** The repair of a changed collation beside a real PostgreSQL, and what can get in its way. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, rmSync } from 'node:fs';
import { afterAll, afterEach, beforeAll, beforeEach, expect, it, onTestFinished, vi } from 'vitest';
import type { JobDatabase } from '../../src/ports/job-database.ts';
import type { DatabaseServer } from '../../src/sandbox/databases/program.ts';
import type { Launch } from '../../src/sandbox/launch.ts';
import { reindex } from '../../src/sandbox/postgres/collations/reindex.ts';
import { startWatchedServer } from '../../src/sandbox/postgres/collations/watch.ts';
import { monitorJob } from '../../src/sandbox/postgres/job-monitor.ts';
import { clientVariables, collationMarkIn } from '../../src/services/postgres.ts';
import { psql } from '../support/postgres.ts';
import { tempDir } from '../support/temp.ts';
import { waitFor } from '../support/wait.ts';

const disk = vi.hoisted(() => ({ isFull: false }));
vi.mock('../../src/release/disk-space.ts', async (original) => ({
  ...(await original<object>()),
  readDiskSpace: async () => ({ freeBytes: disk.isFull ? 1e6 : 1e12, reserveBytes: 1e9 }),
}));

const state = tempDir('collations');
const mark = collationMarkIn(state);
const { signal } = new AbortController();
let server: DatabaseServer;
let log: string[] = [];

const sql = (text: string): string => psql(state, text, 'postgres');
const until = (what: string, holds: () => boolean) => waitFor(what, holds, { timeoutMs: 60_000, everyMs: 200 });
const fileOf = (index: string): string => sql(`SELECT pg_relation_filenode('${index}')`);
const copies = (): string => sql("SELECT relname FROM pg_class WHERE relname ~ '_cc(new|old)'");
const isRepaired = (): boolean => sql("SELECT datcollversion <> '1' FROM pg_database WHERE datname = 'app'") === 't';
const untilRepaired = () => until('the repair', () => isRepaired() && !existsSync(mark));
const untilMarked = () => until('the mark', () => existsSync(mark));
const untilWaiting = () =>
  until(
    'a rebuild that waits',
    () => sql("SELECT 1 FROM pg_stat_progress_create_index WHERE phase ~ '^waiting'") !== '',
  );

async function start(patienceMs = 60_000): Promise<void> {
  const onLines = (lines: string[]): number => log.push(...lines);
  const options = { settings: { fsync: 'off' }, collationMark: mark, onLines };
  server = await startWatchedServer(state, options, { pauseMs: 300, patienceMs });
}

/** Another locale in the catalog breaks the indexes as a new ICU can: digits now sort as numbers. */
function changeCollation(): void {
  const locale = sql("SELECT attname FROM pg_attribute WHERE attname IN ('daticulocale', 'datlocale')");
  sql(`UPDATE pg_database SET ${locale} = 'en-u-kn', datcollversion = '1' WHERE datname = 'app'`);
  // The server's warning to a new session starts the repair.
  sql('SELECT');
}

/** Returns the function that ends the transaction. */
async function openTransaction(statement: string): Promise<() => Promise<unknown>> {
  const session = spawn('psql', ['-XqAt'], { env: { ...process.env, ...clientVariables(state) } });
  onTestFinished(() => void session.kill());
  session.stdin.on('error', () => {}).write(`BEGIN ISOLATION LEVEL REPEATABLE READ; ${statement};\n`);
  await once(session.stdout, 'data');
  return () => once(session.stdin.end() && session, 'exit');
}

beforeAll(() => start(), 120_000);
afterAll(() => server.stop());
beforeEach(() => {
  sql(`\\c postgres\nDROP DATABASE app WITH (FORCE);
    CREATE DATABASE app OWNER app TEMPLATE template0 LOCALE_PROVIDER icu ICU_LOCALE 'en';
    \\c app\nCREATE EXTENSION amcheck; CREATE EXTENSION btree_gist; SET ROLE app;
    CREATE TABLE people (id int PRIMARY KEY, name text UNIQUE);
    INSERT INTO people SELECT n, n FROM generate_series(1, 2000) n`);
  log = [];
});
afterEach(({ task }) => {
  disk.isFull = false;
  if (task.result?.state === 'fail')
    console.log(log.filter((line) => !/version mismatch|DETAIL|HINT/.test(line)).join('\n'));
});

it('queries and a migration go on during a rebuild, which then ends without a condition', async () => {
  const end = await openTransaction('SELECT 1');
  const byId = fileOf('people_pkey');
  changeCollation();
  await untilWaiting();
  expect(() => sql("SELECT bt_index_check('people_name_key')")).toThrow('invariant violated');
  sql("SET lock_timeout = 1; INSERT INTO people VALUES (0, 'Ann'); SELECT FROM people");

  const reports: JobDatabase[] = [];
  const launch = { spec: { database: 'postgres' }, env: { STATE_DIRECTORY: state } } as unknown as Launch;
  const job = monitorJob(launch, (found) => reports.push(found));
  sql("SET lock_timeout = '20s'; ALTER TABLE people ADD age int");
  await untilWaiting();
  await job?.finish({ hasFailed: true });
  expect(reports.at(-1)).toMatchObject({ invalidIndexes: [], stillRunning: [] });
  expect(existsSync(mark)).toBe(false);

  await end();
  await untilRepaired();
  expect([sql("SELECT bt_index_check('people_name_key', true)"), copies(), fileOf('people_pkey')]).toEqual([
    '',
    '',
    byId,
  ]);
});

it('a migration that rewrites the table during a rebuild leaves no second index', async () => {
  const end = await openTransaction('SELECT 1');
  changeCollation();
  await untilWaiting();
  sql('ALTER TABLE people ALTER name TYPE varchar(9)');
  await end();
  await untilRepaired();
  expect(sql("SELECT count(*) FROM pg_index WHERE indrelid = 'people'::regclass")).toBe('2');
});

it("a restart in the middle drops the invalid copy, continues, and keeps the user's invalid index", async () => {
  sql('SET ROLE app; CREATE TABLE tags (name text UNIQUE)');
  expect(() => sql('CREATE UNIQUE INDEX CONCURRENTLY own ON people ((id % 2))')).toThrow('could not create');
  const outdated = fileOf('people_name_key');
  await openTransaction('LOCK tags IN ROW EXCLUSIVE MODE;\n\\echo locked\n--');
  changeCollation();
  await until('the second copy', () => copies() === 'tags_name_key_ccnew');
  const rebuilt = fileOf('people_name_key');
  await server.stop();
  await start();
  await untilRepaired();
  expect(rebuilt).not.toBe(outdated);
  expect(fileOf('people_name_key')).toBe(rebuilt);
  expect(sql('SELECT indexrelid::regclass FROM pg_index WHERE NOT indisvalid')).toBe('own');
});

it('duplicates are a condition, also after a restart, until the user removes them', async () => {
  sql(`CREATE TABLE tags (name text); CREATE INDEX a_tag ON tags (name); INSERT INTO tags VALUES ('a'), ('a');
    UPDATE pg_index SET indisunique = true WHERE indexrelid = 'a_tag'::regclass`);
  changeCollation();
  await untilMarked();
  expect(log.join('\n')).toMatch(/cannot repair the index public.a_tag .*remove the duplicate rows/);
  expect(sql("SELECT bt_index_check('people_name_key')")).toBe('');
  await server.stop();
  rmSync(mark);
  await start();
  expect(existsSync(mark)).toBe(true);
  sql('DELETE FROM tags');
  await untilRepaired();
  expect(copies()).toBe('');
});

it('an exclusion constraint on text is rebuilt only while nobody uses its table, and one without text never', async () => {
  sql(`SET ROLE app; CREATE TABLE rooms (name text, EXCLUDE (name WITH =));
    CREATE TABLE halls (name text, EXCLUDE (name WITH =));
    CREATE TABLE stays (room int, at tstzrange, a date, b date, gone bool,
      EXCLUDE USING gist (room WITH =, at WITH &&, daterange(a, b) WITH &&) WHERE (NOT gone))`);
  const [rooms, halls, stays] = ['rooms_name_excl', 'halls_name_excl', 'stays_room_at_daterange_excl'].map(fileOf);
  const end = await openTransaction('LOCK rooms IN ROW EXCLUSIVE MODE;\n\\echo locked\n--');
  changeCollation();
  await untilMarked();
  expect(fileOf('rooms_name_excl')).toBe(rooms);
  expect(fileOf('halls_name_excl')).not.toBe(halls);
  await end();
  await reindex(state, signal);
  await untilRepaired();
  expect(fileOf('rooms_name_excl')).not.toBe(rooms);
  expect(fileOf('stays_room_at_daterange_excl')).toBe(stays);
});

it('partitions get their indexes, and rows in the wrong one are a condition until the user moves them', async () => {
  sql(`CREATE TABLE codes (code text PRIMARY KEY) PARTITION BY RANGE (code);
    CREATE TABLE low PARTITION OF codes FOR VALUES FROM (MINVALUE) TO ('5'); CREATE TABLE high PARTITION OF codes DEFAULT;
    INSERT INTO codes VALUES ('1'), ('10'), ('2'), ('7')`);
  changeCollation();
  await untilMarked();
  expect(sql("SELECT bt_index_check('low_pkey')")).toBe('');
  const refusal = await reindex(state, signal).catch((thrown) => thrown);
  expect(refusal.message).toContain('rows of low now belong in another one');
  sql(refusal.detail.next.split('`')[1]);
  await untilRepaired();
  expect(sql("SELECT count(*) FROM codes WHERE code = '10'")).toBe('1');
});

it("a rebuild neither begins nor goes on at the disk's reserve, and does when there is room", async () => {
  const end = await openTransaction('SELECT 1');
  changeCollation();
  await untilWaiting();
  disk.isFull = true;
  await untilMarked();
  await end();
  await expect(reindex(state, signal)).rejects.toMatchObject({ code: 'disk' });
  expect([isRepaired(), copies()]).toEqual([false, '']);
  disk.isFull = false;
  await untilRepaired();
});

it("the user's command replaces a repair that waits", async () => {
  const end = await openTransaction('SELECT 1');
  changeCollation();
  await untilWaiting();
  const command = reindex(state, signal);
  await until('the end of the first', () => log.some((line) => line.startsWith('cannot repair')));
  await end();
  expect(await command).toEqual({ databases: [{ name: 'app', indexes: 1 }] });
  expect([isRepaired(), copies(), existsSync(mark)]).toEqual([true, '', false]);
});

it('a transaction that does not end is a condition', async () => {
  await server.stop();
  await start(500);
  const end = await openTransaction('SELECT 1');
  changeCollation();
  await untilMarked();
  expect(log.join('\n')).toContain('wait until the long query or transaction has ended');
  await end();
  await untilRepaired();
  expect(copies()).toBe('');
});
