/** The step 'replay' with a real PostgreSQL, on a base and a log that the test makes with PostgreSQL's own programs. */
import { execFileSync } from 'node:child_process';
import * as fs from 'node:fs';
import { join } from 'node:path';
import { beforeAll, expect, it, onTestFinished } from 'vitest';
import type { ReplayTarget } from '../../src/ports/moments.ts';
import { startServer } from '../../src/sandbox/postgres/server.ts';
import { temporarySettings } from '../../src/sandbox/snapshots/data/postgres.ts';
import { replay } from '../../src/sandbox/snapshots/data/replay.ts';
import { unpack } from '../../src/sandbox/snapshots/data/unpack.ts';
import { clientVariables } from '../../src/services/postgres.ts';
import { psql } from '../support/postgres.ts';
import { removeDir, tempDir } from '../support/temp.ts';
import { waitFor } from '../support/wait.ts';

const watch = { signal: new AbortController().signal, onProgress() {} };
const saved = tempDir('saved');
let afterBase: ReplayTarget;
let beforeDelete: ReplayTarget;
let duringDrop: ReplayTarget;
let beforeDrop: ReplayTarget;
let mark: ReplayTarget;
let major: number;
let segmentOfDelete: string;

/** Returns a time that shares its millisecond with no write. */
async function pause(): Promise<ReplayTarget> {
  const atMs = Date.now() + 1;
  await waitFor('the next millisecond', () => Date.now() > atMs, { timeoutMs: 30_000, everyMs: 1 });
  return { kind: 'time', at: new Date(atMs).toISOString() };
}

beforeAll(async () => {
  const state = tempDir('live');
  let server = await startServer(state, { settings: temporarySettings });
  major = server.major;
  const env = { ...process.env, ...clientVariables(state, 'postgres') };
  const run = (program: string, ...args: string[]) =>
    execFileSync(join(server.bin, program), args, { env, stdio: 'pipe' });
  const asSuperuser = (sql: string): string => psql(state, sql, 'postgres');
  try {
    psql(state, 'CREATE TABLE orders (id int); CREATE UNLOGGED TABLE cache AS SELECT 1; INSERT INTO orders VALUES (1)');
    asSuperuser(`SELECT pg_create_physical_replication_slot('log', true);
      ALTER SYSTEM SET archive_cleanup_command = 'touch ${saved}/ran'; ALTER SYSTEM SET recovery_end_command = 'touch ${saved}/ran'`);
    asSuperuser('CREATE DATABASE extra');
    for (const name of ['dumps', 'log']) fs.mkdirSync(join(saved, name));
    run('pg_basebackup', '--wal-method=none', '--checkpoint=fast', '--no-sync', '-D', join(saved, 'dumps/base'));
    afterBase = await pause();
    psql(state, 'INSERT INTO orders VALUES (2)');
    beforeDelete = await pause();
    asSuperuser('SELECT pg_switch_wal()');
    psql(state, 'DELETE FROM orders WHERE id = 1');
    segmentOfDelete = asSuperuser('SELECT pg_walfile_name(pg_current_wal_lsn())');
    // The search for the last commit reads a few segments at a time.
    for (let count = 0; count < 4; count++)
      asSuperuser("SELECT pg_logical_emit_message(false, 'test', ''), pg_switch_wal()");
    beforeDrop = await pause();
    asSuperuser('DROP DATABASE extra');
    // This is the first thing that a DROP DATABASE does.
    asSuperuser("CREATE DATABASE half; UPDATE pg_database SET datconnlimit = -2 WHERE datname = 'half'");
    duringDrop = await pause();
    // The base has a lower limit.
    await server.stop();
    server = await startServer(state, { settings: { ...temporarySettings, max_prepared_transactions: '2' } });
    asSuperuser('SELECT pg_switch_wal()');
    psql(
      state,
      "INSERT INTO orders VALUES (3); BEGIN; LOCK orders; INSERT INTO orders VALUES (4); PREPARE TRANSACTION 'open'",
    );
    const emit = (): string => asSuperuser("SELECT pg_logical_emit_message(true, 'test', '')");
    mark = { kind: 'mark', lsn: emit() };
    run(
      'pg_receivewal',
      '--slot=log',
      '--no-loop',
      '--compress=gzip:1',
      `--endpos=${emit()}`,
      '-D',
      join(saved, 'log'),
    );
  } finally {
    await server.stop();
  }
}, 300_000);

function createCopy(): string {
  const copy = tempDir('copy');
  onTestFinished(() => removeDir(copy));
  fs.cpSync(saved, copy, { recursive: true });
  return copy;
}

const replayTo = (copy: string, target: ReplayTarget, leaves: 'dump' | 'database' = 'database') =>
  replay({ step: 'replay', order: { target, leaves }, dirs: { copy } }, watch);

async function ordersIn(copy: string, before = ''): Promise<string> {
  const state = join(copy, 'state');
  const server = await startServer(state, { settings: temporarySettings });
  try {
    return psql(state, `${before}SELECT string_agg(id::text, ' ' ORDER BY id) FROM orders`);
  } finally {
    await server.stop();
  }
}

it('a replay to a time has the writes before it, and none after it', async () => {
  const copy = createCopy();
  const { notes } = await replayTo(copy, beforeDelete);
  expect(await ordersIn(copy)).toBe('1 2');
  expect(notes).toEqual([expect.stringContaining('unlogged table cache is empty')]);
});

it('a replay to the time before a DROP DATABASE has that database, although no commit lies between them', async () => {
  const copy = createCopy();
  await replayTo(copy, beforeDrop);
  expect(await ordersIn(copy, '\\connect extra\n\\connect app\n')).toBe('2');
});

it('a restore to a time at which a database is half dropped fails, unless it may leave objects out', async () => {
  await expect(replayTo(createCopy(), duringDrop, 'dump')).rejects.toThrow('the database half was being dropped');
  const order = { target: duringDrop, leaves: 'dump', skipFailed: true } as const;
  const { notes } = await replay({ step: 'replay', order, dirs: { copy: createCopy() } }, watch);
  expect(notes.join()).toContain('The database half was being dropped');
});

it('a replay to a time before the first commit after the base has the rows of the base', async () => {
  const copy = createCopy();
  await replayTo(copy, afterBase);
  expect(await ordersIn(copy)).toBe('1');
});

it.each<[string, (segment: string) => void]>([
  ['missing', (segment) => fs.rmSync(segment)],
  ['truncated', (segment) => fs.truncateSync(segment, 40)],
])('a replay to a time fails if the segment with its last commit is %s', async (_, damage) => {
  const copy = createCopy();
  damage(join(copy, 'log', `${segmentOfDelete}.gz`));
  await expect(replayTo(copy, beforeDrop)).rejects.toThrow('the log of PostgreSQL is incomplete or damaged');
});

it('a replay to the mark has all committed writes, also after a limit was raised, runs no command of the saved settings, and its dump loads', async () => {
  const copy = createCopy();
  await replayTo(copy, mark, 'dump');
  const dumps = { sqlite: [], postgres: { major, bytes: 0 } };
  const { notes } = await unpack({ step: 'unpack', order: { service: 'shop', dumps }, dirs: { copy } }, watch);
  expect(await ordersIn(copy)).toBe('2 3');
  expect(notes.join()).toContain('Set these again: archive_cleanup_command, recovery_end_command');
  expect([fs.existsSync(join(saved, 'ran')), fs.readdirSync(copy)]).toEqual([false, ['state']]);
}, 300_000);

it.each<[string, (segments: string[]) => void]>([
  ['a missing segment', (segments) => fs.rmSync(segments.at(-2) as string)],
  ['a missing last segment', (segments) => fs.rmSync(segments.at(-1) as string)],
  ['a truncated segment', (segments) => fs.truncateSync(segments.at(-2) as string, 40)],
])('%s fails the replay to the mark', async (_, damage) => {
  const copy = createCopy();
  damage(fs.globSync(join(copy, 'log/*')).sort());
  await expect(replayTo(copy, mark)).rejects.toMatchObject({
    code: 'verify-failed',
    message: 'the log of PostgreSQL is incomplete or damaged',
  });
});

it('a base with a changed file or with a link is not replayed', async () => {
  const [changed, linked] = [createCopy(), createCopy()];
  fs.appendFileSync(join(changed, 'dumps/base/global/pg_filenode.map'), 'x');
  await expect(replayTo(changed, mark)).rejects.toThrow('the base of PostgreSQL is damaged');
  fs.symlinkSync(saved, join(linked, 'dumps/base/pg_tblspc/1'));
  await expect(replayTo(linked, mark)).rejects.toThrow('has a link');
});
