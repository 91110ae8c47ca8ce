/**
 * A host's rounds with the real steps, PostgreSQL and restic. It reads the
 * repository with restic and PostgreSQL alone, so it also checks the format that ports/rounds.ts promises.
 */
import { execFileSync, spawn } from 'node:child_process';
import { existsSync, mkdirSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { spoolOf } from '../../src/guard/rounds/files.ts';
import { pathOfPart, type Round, type RoundPart, type RoundsState } from '../../src/ports/rounds.ts';
import type { RoundsPlan } from '../../src/ports/snapshots.ts';
import { type Server, startServer } from '../../src/sandbox/postgres/server.ts';
import { readCatalog } from '../../src/sandbox/snapshots/restic/catalog.ts';
import { defaultLimits } from '../../src/sandbox/snapshots/restic/run.ts';
import { postgresRoot } from '../../src/services/postgres.ts';
import { chooseMoment, lastMoment, type Moment } from '../../src/services/rounds/moments.ts';
import { readRoundsState } from '../../src/services/rounds/state-file.ts';
import { followStep } from '../../src/services/snapshots/follow-step.ts';
import type { RunStep } from '../../src/services/snapshots/steps.ts';
import { createSupervisedRounds } from '../../src/supervisor/services/rounds.ts';
import { dist } from '../support/cli.ts';
import { psql } from '../support/postgres.ts';
import { forgeRepository } from '../support/restic-repository.ts';
import { createSnapshotHost, writeFiles } from '../support/snapshot-host.ts';
import { tempDir } from '../support/temp.ts';

const keys = { repository: '', password: 'swordfish' };
const env = { PATH: process.env.PATH, TMPDIR: tempDir('steps'), RESTIC_CACHE_DIR: tempDir('cache') };
const steps: string[] = [];
const runStep: RunStep = (input, watch) => {
  steps.push(input.step);
  const program = spawn(process.execPath, [join(dist, 'index.js'), 'supervise', '--snapshot-step'], { env });
  return followStep(program, input, watch);
};
const restic = (...args: string[]): string =>
  execFileSync('restic', ['-r', keys.repository, '--no-lock', ...args], {
    env: { ...env, RESTIC_PASSWORD: keys.password },
    encoding: 'utf8',
  });

let host: Awaited<ReturnType<typeof createSnapshotHost>>;
let plan: RoundsPlan;
let server: Server | undefined;
let state = '';

const now = (): string => new Date().toISOString();
const eventually = <T>(check: () => T): Promise<T> => vi.waitFor(check, { timeout: 60_000, interval: 100 });
const report = (): RoundsState => readRoundsState(host.base) ?? expect.unreachable();
const asSuperuser = (sql: string): string => psql(state, sql, 'postgres');
const slots = (): string => asSuperuser('SELECT count(*) FROM pg_replication_slots');
const limitLog = (): string => asSuperuser("ALTER SYSTEM SET max_slot_wal_keep_size = '64MB'; SELECT pg_reload_conf()");
const order = (item: string): string => psql(state, `INSERT INTO orders VALUES ('${item}')`);

async function rounds(): Promise<Round[]> {
  const session = { keys, env, service: 'shop', limits: defaultLimits, onProgress() {} };
  return (await readCatalog({ ...session, signal: new AbortController().signal })).rounds;
}

/** Waits until the host reports that the repository has everything up to now. */
async function saved(): Promise<void> {
  const at = now();
  await eventually(() => {
    const { spans, parts, problem } = report();
    const times = [spans.at(-1)?.to, ...Object.values(parts).map(({ savedUntil }) => savedUntil)];
    expect({ problem, behind: times.filter((time = '') => time < at) }).toEqual({ behind: [] });
  });
}

function download(round: Round | undefined, part: RoundPart): string {
  const dir = tempDir('copy');
  restic('restore', round?.id ?? '', `--target=${dir}`, `--include=${pathOfPart[part]}`);
  return join(dir, pathOfPart[part]);
}

async function ordersOf(moment: Moment | null): Promise<string> {
  const { base, log, target } = moment?.postgres ?? expect.unreachable();
  const [copy, spool] = [tempDir('replay'), download(log, 'log')];
  renameSync(download(base, 'base'), postgresRoot(copy));
  rmSync(join(postgresRoot(copy), '.s.PGSQL.5432.lock'));
  writeFileSync(join(postgresRoot(copy), 'recovery.signal'), '');
  const replayed = await startServer(copy, {
    settings: {
      hot_standby: 'off',
      fsync: 'off',
      restore_command: `gzip -dc ${spool}/%f.gz* > %p && truncate --size=16M %p`,
      recovery_target_action: 'promote',
      ...(target.kind === 'mark'
        ? { recovery_target_lsn: target.lsn }
        : { recovery_target_time: target.at.replace('Z', '+00') }),
    },
  });
  try {
    return psql(copy, "SELECT string_agg(item, ' ') FROM orders");
  } finally {
    await replayed.stop();
  }
}

async function momentAt(at: string): Promise<Moment> {
  const choice = chooseMoment(await rounds(), at, report().unchanged);
  return choice.kind === 'covered' ? choice.moment : expect.unreachable(JSON.stringify({ at, choice }));
}

const lastOrders = async (): Promise<string> => ordersOf(lastMoment(await rounds()));

beforeEach(async () => {
  keys.repository = join(tempDir('repository'), 'shop');
  forgeRepository(keys.repository, keys.password);
  host = await createSnapshotHost(keys, runStep);
  ({ state } = host.conductor);
  host.database.start.mockImplementation(async () => {
    server ??= await startServer(state);
  });
  host.database.stop.mockImplementation(async () => {
    await server?.stop();
    server = undefined;
  });
  host.conductor.rounds = createSupervisedRounds({ conductorOf: () => host.conductor, log() {} });
  const { does: _does, reason: _reason, ...ofSave } = host.save;
  plan = { ...ofSave, revision: 'first', everyMs: 1_000, days: 7 };
  writeFiles(state, { upload: 'a picture' });
  await host.database.start();
  psql(state, 'CREATE TABLE orders (item text); CREATE EXTENSION pgcrypto');
  // Its transactions would count as writes.
  asSuperuser('ALTER SYSTEM SET autovacuum = off; SELECT pg_reload_conf()');
  {
    using sqlite = new DatabaseSync(join(state, 'shop.db'));
    sqlite.exec("PRAGMA journal_mode = WAL; CREATE TABLE notes AS SELECT 'first' AS note");
  }
  await host.perform({ does: 'start-rounds', plan });
  await saved();
});

afterEach(async () => {
  await host?.conductor.rounds?.stop();
  await host?.database.stop();
});

it('rounds restore PostgreSQL to a chosen time and to their last mark, with the files and SQLite', async () => {
  using sqlite = new DatabaseSync(join(state, 'shop.db'));
  order('tea');
  const between = now();
  order('milk');
  sqlite.exec("UPDATE notes SET note = 'second'");
  writeFiles(state, { upload: 'another picture' });
  await saved();

  expect(await ordersOf(await momentAt(between))).toBe('tea');
  const last = lastMoment(await rounds());
  expect(await ordersOf(last)).toBe('tea milk');
  const files = download(last?.files, 'files');
  expect([readdirSync(files), readFileSync(join(files, 'upload'), 'utf8')]).toEqual([['upload'], 'another picture']);
  using copy = new DatabaseSync(join(download(last?.sqlite, 'sqlite'), 'shop.db'));
  expect(copy.prepare('SELECT note FROM notes').get()).toEqual({ note: 'second' });
  expect(restic('ls', last?.release?.id ?? '')).toContain('/meta/release.list');
});

it('an idle service calls no restic, also after a checkpoint and a reader of SQLite, and stays covered', async () => {
  order('tea');
  await saved();
  await saved();
  steps.length = 0;
  asSuperuser('CHECKPOINT');
  {
    using sqlite = new DatabaseSync(join(state, 'shop.db'));
    sqlite.prepare('SELECT * FROM notes').all();
    await saved();
  }
  const idle = now();
  await saved();
  expect(new Set(steps)).toEqual(new Set(['collect']));
  expect(await ordersOf(await momentAt(idle))).toBe('tea');
});

it('a transaction that began before a round is saved when it commits on an otherwise idle database', async () => {
  const session = spawn('psql', ['-qAt', '-h', postgresRoot(state), '-U', 'app', 'app']);
  session.stdin.write("BEGIN; INSERT INTO orders VALUES ('jam'); SELECT 1;\n");
  await new Promise((done) => session.stdout.once('data', done));
  order('bread');
  await saved();
  session.stdin.end('COMMIT;\n');
  await new Promise((done) => session.once('close', done));
  await saved();
  expect(await lastOrders()).toBe('jam bread');
});

it('a new release and new secrets are saved at once, and earlier moments keep their release', async () => {
  const before = now();
  await saved();
  await host.perform({ does: 'start-rounds', plan: { ...plan, revision: 'hourly', everyMs: 3_600_000 } });
  await eventually(() => expect(report().parts.log?.everyMs).toBe(3_600_000));
  await host.activate(host.v2, 'd-2', host.store('the new token'));
  host.start();
  await host.commit();
  await eventually(async () => expect(lastMoment(await rounds())?.release?.release).toBe(host.v2));
  const { ran } = lastMoment(await rounds()) ?? expect.unreachable();
  expect(JSON.parse(restic('dump', ran.id, '/meta/secrets.json'))).toEqual({ TOKEN: 'the new token' });
  expect((await momentAt(before)).release?.release).toBe(host.v1);
  await host.perform({ does: 'start-rounds', plan });
});

it('a short outage of the repository and a restart of host and database leave no gap', async () => {
  renameSync(keys.repository, `${keys.repository}.away`);
  order('rice');
  const during = now();
  await eventually(() => expect(report().problem?.why).toContain('repository'));
  await host.conductor.rounds?.stop();
  order('salt');
  await host.database.stop();
  renameSync(`${keys.repository}.away`, keys.repository);
  await host.conductor.rounds?.start();
  await saved();
  expect(report().spans).toHaveLength(1);
  expect(await ordersOf(await momentAt(during))).toBe('rice');
});

it('with the repository away, the spool stays within its limit, and the chain restarts after a gap', async () => {
  limitLog();
  renameSync(keys.repository, `${keys.repository}.away`);
  order('oil');
  const noise = 'INSERT INTO noise SELECT gen_random_bytes(1000) FROM generate_series(1, 12000)';
  psql(state, 'CREATE TABLE noise (bytes bytea)');
  const spooledMb = (): number =>
    Number.parseInt(execFileSync('du', ['-sm', spoolOf(host.conductor.store)], { encoding: 'utf8' }), 10);
  for (let batch = 0; slots() === '1'; batch += 1) {
    expect(batch).toBeLessThan(10);
    psql(state, noise);
    const calls = steps.length;
    await eventually(() => expect(steps.slice(calls).filter((step) => step === 'upload-round')).toHaveLength(2));
  }
  expect(spooledMb()).toBeLessThan(64 + 16);
  psql(state, 'DROP TABLE noise');
  order('lost in the gap');
  const inGap = now();

  renameSync(`${keys.repository}.away`, keys.repository);
  await saved();
  expect(report().spans).toHaveLength(2);
  const choice = chooseMoment(await rounds(), inGap);
  const lastBefore = choice.kind === 'uncovered' ? choice.before : expect.unreachable();
  expect(await ordersOf(await momentAt(lastBefore ?? ''))).toBe('oil');
  expect(await lastOrders()).toBe('oil lost in the gap');
});

it('a spool that grows to half of its limit gets a new base and shrinks, without a gap', async () => {
  const bases = async (): Promise<number> => (await rounds()).filter(({ base }) => base).length;
  limitLog();
  order('tea');
  const early = now();
  psql(state, 'CREATE TABLE noise AS SELECT gen_random_bytes(1000) FROM generate_series(1, 34000); DROP TABLE noise');
  await eventually(async () => expect(await bases()).toBe(2));
  await saved();
  order('figs');
  await saved();
  const { postgres } = lastMoment(await rounds()) ?? expect.unreachable();
  expect(postgres?.log.log.bytes).toBeLessThan(8e6);
  expect(report().spans).toHaveLength(1);
  expect(await lastOrders()).toBe('tea figs');
  expect(await ordersOf(await momentAt(early))).toBe('tea');
});

it('a segment that vanishes from the spool, or a dropped slot, starts a new stream instead of a broken one', async () => {
  const spool = spoolOf(host.conductor.store);
  asSuperuser('SELECT pg_switch_wal()');
  order('nuts');
  await saved();
  await host.conductor.rounds?.stop();
  rmSync(join(spool, readdirSync(spool).sort()[0] ?? ''));
  order('eggs');
  await host.conductor.rounds?.start();
  await saved();
  expect(await lastOrders()).toBe('nuts eggs');

  await host.conductor.rounds?.stop();
  asSuperuser('SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots');
  order('ham');
  await host.conductor.rounds?.start();
  await saved();
  expect(await lastOrders()).toBe('nuts eggs ham');
  expect(report().spans).toHaveLength(3);
});

it('a swap begins a new chain, and the idle time before it stays restorable', async () => {
  const aside = 'a'.repeat(16);
  order('ham');
  await host.perform(host.save);
  const [{ id: snapshot } = expect.unreachable()] = (await host.perform({ ...host.order, does: 'list' })).snapshots;
  await host.perform({ ...host.order, does: 'fetch', snapshot, release: false, secrets: false }, aside);
  order('replaced');
  await saved();
  const idle = now();
  await saved();
  await host.stopService();
  await host.perform({ does: 'swap', aside, to: 'restored' });
  await saved();
  order('restored');
  await saved();
  expect(await lastOrders()).toBe('ham restored');
  expect(await ordersOf(await momentAt(idle))).toBe('ham replaced');
});

it('a host whose repository has lost its rounds begins a new chain', async () => {
  for (const name of readdirSync(join(keys.repository, 'snapshots'))) rmSync(join(keys.repository, 'snapshots', name));
  order('honey');
  await eventually(async () => expect(lastMoment(await rounds())).not.toBeNull());
  expect(await lastOrders()).toBe('honey');
});

it('many files are saved less often, and PostgreSQL is not', async () => {
  mkdirSync(join(state, 'many'));
  for (let index = 0; index < 9_000; index += 1) writeFileSync(join(state, 'many', String(index)), '');
  await eventually(() => expect(report().parts.files?.everyMs).toBeGreaterThan(60_000));
  order('dates');
  const at = now();
  await eventually(() => expect(report().parts.log?.savedUntil ?? '').toSatisfy((until: string) => until > at));
  expect(report().parts.log?.everyMs).toBe(1_000);
  expect((await rounds()).filter((round) => round.at > at && round.parts.includes('files'))).toEqual([]);
});

it('an undo after the end of rounds does not bring their slot back', async () => {
  const aside = 'a'.repeat(16);
  const { snapshot } = await host.perform(host.save);
  await host.perform({ ...host.order, does: 'fetch', snapshot: snapshot.id, release: false, secrets: false }, aside);
  await host.stopService();
  await host.perform({ does: 'swap', aside, to: 'restored' });
  await host.perform({ does: 'end-rounds' });
  await host.perform({ does: 'swap', aside, to: 'replaced' });
  await host.database.start();
  expect(slots()).toBe('0');
});

it('the end of rounds deletes the slot, the spool and the keys, also twice, and keeps the idle time restorable', async () => {
  order('tea');
  await saved();
  const idle = now();
  await saved();
  for (const _ of [1, 2]) await host.perform({ does: 'end-rounds' });
  expect([slots(), existsSync(spoolOf(host.conductor.store)), readRoundsState(host.base)]).toEqual(['0', false, null]);
  expect(readdirSync(join(host.base, 'data')).filter((name) => name.startsWith('rounds'))).toEqual([]);
  const choice = chooseMoment(await rounds(), idle);
  expect(await ordersOf(choice.kind === 'covered' ? choice.moment : null)).toBe('tea');
});
