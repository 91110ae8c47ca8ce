/** `database connect` in `dev up`, with PostgreSQL's own clients. Each test continues from the one before. */
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { int32, type Message, MessageReader, message, send } from '../../src/sandbox/postgres/connect/wire.ts';
import { programsFor } from '../../src/sandbox/postgres/programs.ts';
import { application, type Client, clientOf, eventually } from '../support/applications.ts';
import { spawnCli } from '../support/cli.ts';
import { type LocalPort, localPortOf } from '../support/database-connect.ts';
import { type DevCluster, startDevCluster } from '../support/dev-cluster.ts';
import { tempDir } from '../support/temp.ts';

let cluster: DevCluster;
let client: Client;
let writing: LocalPort;
let reading: LocalPort;

const open = (...flags: string[]): Promise<LocalPort> =>
  localPortOf(spawnCli(['database', 'connect', 'shop', '--json', ...flags], { config: cluster.config }));
const program = (name: string): string => join(programsFor('/nonexistent').bin, name);

/** Returns both outputs. */
const run = (name: string, ...args: string[]): Promise<string> =>
  new Promise((resolve) => {
    execFile(program(name), args, { maxBuffer: 1 << 28 }, (_, stdout, stderr) => resolve((stdout + stderr).trim()));
  });
/** Each text is one message, and an error does not end the session. */
const psql = (url: string, ...texts: string[]): Promise<string> =>
  run('psql', url, '-XwqAt', ...texts.map((text) => `-c${text}`));
const sessionsWith = (name: string): Promise<string> =>
  psql(writing.url, `SELECT count(*) FROM pg_stat_activity WHERE application_name = '${name}'`);

beforeAll(async () => {
  cluster = await startDevCluster({ nodes: 1 });
  client = clientOf(cluster);
  await client.deploy(application('node', '1.0.0', { manifest: { database: 'postgres' } }));
  [writing, reading] = await Promise.all([open(), open('--read-only')]);
  const schema = `CREATE TABLE notes (id serial, note text); INSERT INTO notes (note) VALUES ('kept');
    CREATE TABLE guestbook (note text); GRANT ALL ON guestbook, notes_id_seq TO PUBLIC;
    GRANT CREATE ON SCHEMA public TO PUBLIC; ALTER TABLE notes ENABLE ROW LEVEL SECURITY;
    CREATE FUNCTION wipe() RETURNS void SECURITY DEFINER LANGUAGE sql AS 'DELETE FROM notes'`;
  expect(await psql(writing.url, schema)).toBe('');
});
afterAll(async () => {
  await Promise.all([writing?.close(), reading?.close()]);
  await cluster?.stop();
});

it('the port is only on loopback, and each command has its own password', async () => {
  expect(await psql(writing.url, 'SELECT user')).toBe('app');
  const elsewhere = connect(writing.port, '127.0.0.2');
  await expect(once(elsewhere, 'connect')).rejects.toThrow('ECONNREFUSED');
  expect(await psql(writing.url.replace(writing.password, reading.password), 'SELECT')).toContain(
    'authentication failed',
  );
  expect(await psql(reading.url.replace(reading.user, 'app'), 'SELECT')).toContain('admits only the user');
  expect(await psql(writing.url.replace('app', 'postgres'), 'SELECT')).toContain('rejects connection');
});

it("the user's own role logs in with its own password, but not at a read-only port", async () => {
  const create = "CREATE ROLE analyst LOGIN PASSWORD 'only-for-this-test'";
  await client.run(['run', 'shop', '--', 'psql', '-U', 'postgres', '-c', create]);
  const urlOf = ({ port }: LocalPort): string => `postgresql://analyst:only-for-this-test@127.0.0.1:${port}/app`;
  expect(await psql(urlOf(writing), 'SELECT user')).toBe('analyst');
  expect(await psql(urlOf(reading), 'SELECT user')).toContain('admits only the user');
});

describe('a read-only login', () => {
  const state = `SELECT (SELECT count(*) FROM notes), (SELECT count(*) FROM guestbook), (SELECT count(*) FROM pg_class),
    (SELECT count(*) FROM pg_largeobject_metadata), (SELECT count(*) FROM pg_db_role_setting), last_value FROM notes_id_seq`;
  const writes = [
    "INSERT INTO guestbook VALUES ('new')",
    'WITH gone AS (DELETE FROM notes RETURNING 1) TABLE gone',
    'SELECT wipe()',
    "SELECT nextval('notes_id_seq')",
    'SELECT lo_create(0)',
    'SELECT 1 INTO TEMP scratch',
    'EXPLAIN ANALYZE CREATE TABLE scratch AS SELECT 1',
    "ALTER ROLE CURRENT_USER SET work_mem = '1GB'",
    "SELECT set_config('transaction_read_only', NULL, true), wipe()",
    'DO $$ BEGIN COMMIT; SET TRANSACTION READ WRITE; PERFORM wipe(); COMMIT; END $$',
    'DECLARE later CURSOR WITH HOLD FOR SELECT lo_create(0)',
  ];

  it.each([
    'SELECT',
    'SET default_transaction_read_only = off',
    "SELECT set_config('default_transaction_read_only', 'off', false); COMMIT",
    'BEGIN READ WRITE',
    'BEGIN; SELECT; RESET transaction_read_only',
    'RESET ALL',
    'DISCARD ALL',
    'SET ROLE app',
    'SET SESSION AUTHORIZATION postgres',
  ])('cannot write after %s', async (setting) => {
    const before = await psql(writing.url, state);
    const url = `${reading.url}?options=-cdefault_transaction_read_only%3Doff`;
    for (const write of writes) {
      expect(await psql(url, setting, write, 'COMMIT'), write).toContain('ERROR');
      await psql(url, `${setting}; ${write}; COMMIT`);
      expect(await psql(writing.url, state), write).toBe(before);
    }
  });

  it('moves a sequence only on PostgreSQL 15, by leaving the mode in the same statement, and only as PUBLIC may', async () => {
    await psql(writing.url, 'CREATE SEQUENCE own; CREATE SEQUENCE granted; GRANT ALL ON granted TO PUBLIC');
    const leaving = (call: string): Promise<string> =>
      psql(reading.url, `SELECT set_config('transaction_read_only', NULL, true), ${call}`);
    const lastValue = (name: string): Promise<string> => psql(writing.url, `SELECT pg_sequence_last_value('${name}')`);
    const canLeave = programsFor('/nonexistent').major < 16;

    expect(await leaving("nextval('own')")).toContain(canLeave ? 'permission denied' : 'cannot be reset');
    expect(await lastValue('own')).toBe('');
    // No rollback undoes these calls.
    await leaving("setval('granted', 40)");
    await leaving("nextval('granted')");
    expect(await lastValue('granted')).toBe(canLeave ? '41' : '');
  });

  it('cannot write in a pipeline, whose statements all arrive before the first reply', async () => {
    const socket = connect(reading.port, '127.0.0.1');
    onTestFinished(() => void socket.destroy());
    const none = Buffer.alloc(2);
    const statement = (sql: string): Message[] => [
      message('P', '', sql, none),
      message('B', '', '', none, none, none),
      message('E', '', int32(0)),
    ];
    await send(
      socket,
      message('', int32(3 << 16), 'user', 'postgres', 'user', reading.user, 'database', 'app', ''),
      message('p', reading.password),
      ...['BEGIN READ WRITE', 'SELECT lo_create(0)', 'COMMIT'].flatMap(statement),
      message('S'),
      message('Q', 'ROLLBACK; SELECT user'),
    );
    const reader = new MessageReader(socket);
    const replies: Message[] = [];
    while (replies.filter(({ type }) => type === 'Z').length < 3) replies.push(await reader.read(1 << 20));
    expect(replies.map(({ type }) => type).join('')).toMatch(/Z12C12D?EZCTDCZ$/);
    expect(replies.at(-3)?.body.toString()).toContain(reading.user);
    expect(await psql(writing.url, 'SELECT count(*) FROM pg_largeobject_metadata')).toBe('0');
  });

  it('reads later tables and rows under row security, in transactions and with cursors', async () => {
    await psql(writing.url, "CREATE SCHEMA later; CREATE TABLE later.words AS SELECT 'süß; ' AS word");
    const transaction = ['BEGIN', 'SET TRANSACTION ISOLATION LEVEL REPEATABLE READ', 'SAVEPOINT one', 'SELECT 1/0'];
    const cursor = 'ROLLBACK TO one; DECLARE c CURSOR FOR SELECT note FROM notes; FETCH c; COMMIT';
    const output = await psql(reading.url, 'TABLE later.words', ...transaction, cursor, 'SELECT txid_current() > 0');
    expect(output).toBe('süß; \nkept\nt\nERROR:  division by zero');
    expect(await run('pg_dump', reading.url)).toContain('1\tkept');
  });

  it.each(['simple', 'extended', 'prepared'])('serves ten connections at once with %s queries', async (mode) => {
    const script = join(tempDir('pgbench'), 'read.sql');
    writeFileSync(script, '\\set id 1\nSELECT note FROM notes WHERE id = :id \\gset\n');
    expect(await run('pgbench', '-n', '-c10', '-t20', `-M${mode}`, `-f${script}`, reading.url)).toContain('200/200');
  });
});

describe.each([
  ['a writing', () => writing],
  ['a read-only', () => reading],
])('at %s port', (_, port) => {
  const start = (name: string, sql: string) => {
    const child = spawn(program('psql'), [`${port().url}?application_name=${name}`, '-XqAt', `-c${sql}`]);
    onTestFinished(() => void child.kill('SIGKILL'));
    return child;
  };
  const isSleeping = async (): Promise<boolean> =>
    (await psql(port().url, "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'")) === '1';

  it('a client that does not read delays no other, and a large result arrives whole', async () => {
    const large = "COPY (SELECT repeat('x', 999) FROM generate_series(1, 30000)) TO STDOUT";
    await once(start('stuck', large).stdout, 'readable');
    expect(await psql(port().url, large)).toHaveLength(30_000 * 1_000 - 1);
  });

  it('a query ends when its client cancels it, or is killed', async () => {
    for (const signal of ['SIGINT', 'SIGKILL'] as const) {
      const child = start('sleeper', 'SELECT pg_sleep(600)');
      await eventually('the query', isSleeping);
      child.kill(signal);
      await eventually('its end', async () => (await sessionsWith('sleeper')) === '0');
    }
  });

  it('a client learns why the server has ended its session', async () => {
    expect(await psql(port().url, 'SELECT pg_terminate_backend(pg_backend_pid())')).toContain('administrator command');
  });
});

it('a taken port and a service without a database are refused', async () => {
  const taken = await client.run(['database', 'connect', 'shop', '--port', String(writing.port)], 2);
  expect(taken.stderr).toContain('name another --port');
  await client.deploy(application('node', '1.0.0', { manifest: { name: 'plain' } }));
  expect((await client.run(['database', 'connect', 'plain'], 3)).stderr).toContain('`database: postgres`');
});

it('Ctrl-C ends the command and its sessions', async () => {
  const idle = spawn(program('psql'), [`${reading.url}?application_name=idle`]);
  onTestFinished(() => void idle.kill());
  await eventually('its session', async () => (await sessionsWith('idle')) === '1');
  expect(await reading.close()).toBe(0);
  await eventually('its end', async () => (await sessionsWith('idle')) === '0');
});
