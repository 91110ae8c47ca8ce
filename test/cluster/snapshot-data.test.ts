/** The steps dump, unpack and start as real programs, with real SQLite and PostgreSQL. `cp` stands for the repository. */
import { type ChildProcess, execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import * as fs from 'node:fs';
import { dirname, join } from 'node:path';
import { createInterface } from 'node:readline';
import { build } from 'esbuild';
import { beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import type { ServiceSpec } from '../../src/ports/services.ts';
import { readSpec } from '../../src/release/service-tree.ts';
import { dataLinkTarget } from '../../src/release/tree-hash.js';
import { startServer } from '../../src/sandbox/postgres/server.ts';
import { copyDatabase } from '../../src/sandbox/snapshots/data/sqlite-copy.ts';
import { dataRoot } from '../../src/services/data.ts';
import { clientVariables, postgresRoot } from '../../src/services/postgres.ts';
import { followStep } from '../../src/services/snapshots/follow-step.ts';
import type { StepInput, StepName, Steps } from '../../src/services/snapshots/steps.ts';
import { writeServiceTree } from '../../src/services/testing/service-tree.ts';
import { longer } from '../support/longer.ts';
import { psql, unqualifiedNames } from '../support/postgres.ts';
import { tempDir } from '../support/temp.ts';
import { waitFor } from '../support/wait.ts';

const program = join(tempDir('step'), 'step.cjs');
const { signal } = new AbortController();
const hostNetwork = fs.readlinkSync('/proc/self/ns/net');
const inNamespace = (setup = 'true') => ['unshare', '-n', 'sh', '-ec', `ip link set lo up; ${setup}; exec "$@"`, 'sh'];

beforeAll(async () => {
  await build({
    entryPoints: ['src/sandbox/programs/snapshot-step.ts'],
    bundle: true,
    platform: 'node',
    outfile: program,
  });
});

function write(file: string, data: string | Buffer): void {
  fs.mkdirSync(dirname(file), { recursive: true });
  fs.writeFileSync(file, data);
}

function createService(fields: Partial<ServiceSpec> = {}) {
  const dir = tempDir('data');
  const [state, copy] = [join(dir, 'state'), join(dir, 'copy')];
  const [dumps, release, restored] = [join(copy, 'dumps'), join(copy, 'release'), join(copy, 'state')];
  for (const one of [state, dumps]) fs.mkdirSync(one, { recursive: true });
  writeServiceTree(release, { v: 2 });
  const spec = { ...(readSpec(release) as ServiceSpec), ...fields };
  const envOf = (at: string) => ({
    PATH: process.env.PATH ?? '',
    STATE_DIRECTORY: at,
    TOKEN: 'very-secret',
    PORT: '8000',
    ...clientVariables(at),
  });
  function step<Name extends StepName>(input: StepInput<Name>, wrapper: string[] = []) {
    const [file = '', ...args] = [...wrapper, process.execPath, program];
    return followStep(spawn(file, args), input as StepInput, { signal, onProgress() {} }) as Promise<
      Steps[Name]['result']
    >;
  }
  const databases = () =>
    fs.existsSync(postgresRoot(restored)) ? { postgres: { port: 20_001, password: 'secret' } } : {};
  return {
    ...{ dir, state, dumps, release, restored },
    async dump(local?: { hasPostgres: boolean }) {
      const order = { spec, env: envOf(state), ...(local && { local }) };
      const result = await step({ step: 'dump', order, dirs: { state, dumps, release } });
      const filter = (path: string): boolean => !result.leaveOut.includes(path.slice(state.length + 1));
      fs.cpSync(state, restored, { recursive: true, verbatimSymlinks: true, filter });
      return result;
    },
    unpack: ({ dumps }: Pick<Steps['dump']['result'], 'dumps'>, skipFailed = false) =>
      step({ step: 'unpack', order: { service: 'shop', dumps, skipFailed }, dirs: { copy } }),
    start: (wrapper = inNamespace(), network = hostNetwork) =>
      step(
        {
          step: 'start',
          order: { spec, env: envOf(restored), hostNetwork: network, domains: [], databases: databases() },
          dirs: { copy },
        },
        wrapper,
      ),
  };
}

const python = (file: string, code: string): string[] => [
  '-uc',
  `import os, sqlite3, sys\ndb = sqlite3.connect(sys.argv[1], isolation_level=None, timeout=60)\nsql = db.executescript\n${code}`,
  file,
];
const inSqlite = (file: string, code: string): string =>
  execFileSync('python3', python(file, code), { encoding: 'utf8' }).trim();
const select = (file: string, query: string): string => inSqlite(file, `print(*db.execute("${query}").fetchone())`);
const accounts = (
  pragmas = '',
): string => `sql("""${pragmas}; PRAGMA synchronous=OFF; CREATE TABLE accounts(balance, padding);
  WITH n(i) AS (SELECT 1 UNION SELECT i + 1 FROM n LIMIT 5000) INSERT INTO accounts SELECT 0, randomblob(2000) FROM n""")\n`;
/** Each transaction changes the first and the last page. */
const transfers = `for n in range(1, 10**9):
  sql(f'BEGIN IMMEDIATE; UPDATE accounts SET balance = {n} WHERE rowid = 1; UPDATE accounts SET balance = -{n} WHERE rowid = 5000; COMMIT')
  print(n)`;
const totals = 'SELECT count(*), sum(balance) FROM accounts';

/** Returns a function for the last number that the writer has printed. */
async function follow(writer: ChildProcess & { stdout: NodeJS.ReadableStream }): Promise<() => number> {
  const closed = once(writer, 'close');
  onTestFinished(async () => void (writer.kill('SIGKILL') && (await closed)));
  let last = 0;
  createInterface(writer.stdout).on('line', (line) => {
    last = Number(line) || last;
  });
  await waitFor('the first write', async () => last > 0, { timeoutMs: 60_000 });
  return () => last;
}
const startWriter = (file: string, code: string) => follow(spawn('python3', python(file, code)));
const overwrite = (file: string, at: number): void => write(file, fs.readFileSync(file).fill(0xff, at, at + 4096));

describe('SQLite', () => {
  for (const mode of ['WAL', 'DELETE', 'PERSIST'])
    (mode === 'WAL' ? it : longer)(
      `a copy under constant writes in mode ${mode} is consistent, and has every acknowledged write`,
      async () => {
        const { state, restored, dump, unpack } = await createService();
        const name = "-it's 100% ä?#\n.bin";
        const last = await startWriter(join(state, name), accounts(`PRAGMA journal_mode=${mode}`) + transfers);
        const before = last();
        expect(await unpack(await dump())).toEqual({ notes: [] });
        expect(fs.readdirSync(restored)).toEqual([name]);
        expect(select(join(restored, name), totals)).toBe('5000 0');
        const saved = Number(select(join(restored, name), 'SELECT max(balance) FROM accounts'));
        expect(saved).toBeGreaterThanOrEqual(before);
        await waitFor('further writes', async () => last() > saved, { timeoutMs: 60_000 });
      },
    );

  const unfinished = "sql('PRAGMA cache_size=5; BEGIN; UPDATE accounts SET balance = 1')\n";
  longer('a crash or an exclusive lock leaves only the committed transactions in the copy', async () => {
    const { state, restored, dump, unpack } = await createService();
    for (const mode of ['WAL', 'DELETE']) {
      const pragmas = `PRAGMA journal_mode=${mode}; PRAGMA wal_autocheckpoint=0`;
      inSqlite(join(state, `crashed-${mode}`), `${accounts(pragmas)}${unfinished}os._exit(0)`);
      await startWriter(
        join(state, `locked-${mode}`),
        `${accounts(`PRAGMA locking_mode=EXCLUSIVE; ${pragmas}`)}${unfinished}print(1); input()`,
      );
    }
    expect(await unpack(await dump())).toEqual({ notes: [] });
    expect(fs.readdirSync(restored).map((name) => select(join(restored, name), totals))).toEqual(
      Array(4).fill('5000 0'),
    );
  });

  longer("a database that needs the application's extensions is saved, and is not called damaged", async () => {
    const { state, dump, unpack } = await createService();
    const schemas = {
      collation: 'CREATE INDEX i ON t(a COLLATE own)',
      function: 'CREATE INDEX i ON t(own(a))',
      generated: 'ALTER TABLE t ADD b AS (own(a)) CHECK (own(a) <> 0)',
      search: "CREATE VIRTUAL TABLE s USING fts5(a); INSERT INTO s VALUES ('x'); CREATE VIRTUAL TABLE o USING fts4(a)",
      module: "INSERT INTO sqlite_master VALUES ('table', 'v', 'v', 0, 'CREATE VIRTUAL TABLE v USING vec0(a)')",
      syntax: "UPDATE sqlite_master SET sql = sql || ' RANDOM ROWID'",
    };
    const extensions =
      "db.create_collation('own', lambda a, b: (a < b) - (a > b)); db.create_function('own', 1, str, deterministic=True)";
    for (const [name, schema] of Object.entries(schemas))
      inSqlite(
        join(state, name),
        `${extensions}; sql("PRAGMA writable_schema=ON; CREATE TABLE t(a); INSERT INTO t VALUES ('a'), ('b'); ${schema}")`,
      );
    const dumped = await dump();
    expect([dumped.notes, dumped.dumps.sqlite.length]).toEqual([[], 6]);
    expect((await unpack(dumped)).damage).toBeUndefined();
  });

  longer('uploads keep their bytes, and a damaged one is reported without stopping the snapshot', async () => {
    const { state, restored, dump, unpack } = await createService();
    inSqlite(join(state, 'whole'), accounts('PRAGMA journal_mode=WAL'));
    fs.chmodSync(join(state, 'whole'), 0o640);
    write(join(state, 'cut'), fs.readFileSync(join(state, 'whole')).subarray(0, 50_000));
    write(join(state, 'text'), 'SQLite format 3\0 is how such files begin');
    const sums = (cwd: string): string =>
      execFileSync('sh', ['-c', 'sha256sum *; stat -c "%a %Y" whole'], { cwd, encoding: 'utf8' });
    const before = sums(state);
    const dumped = await dump();
    expect(dumped.notes).toEqual([expect.stringContaining('in "." is damaged')]);
    expect((await unpack(dumped)).damage).toContain('in "." is damaged');
    expect([sums(state), sums(restored)]).toEqual([before, before]);
  });

  longer('a damaged database that is in use fails the snapshot', async () => {
    const { state, dump } = await createService();
    await startWriter(
      join(state, 'db'),
      `${accounts('PRAGMA journal_mode=WAL')}sql('PRAGMA wal_checkpoint(TRUNCATE)')\n${transfers}`,
    );
    overwrite(join(state, 'db'), 4096 * 100);
    await expect(dump()).rejects.toThrow('a SQLite database in "." is damaged');
  });

  longer('an index that does not match its table is found when the copy is unpacked', async () => {
    const { state, dump, unpack } = await createService();
    inSqlite(
      join(state, 'db'),
      `sql("""CREATE TABLE t(a, b); CREATE INDEX i ON t(a); INSERT INTO t VALUES (1, 2);
      PRAGMA writable_schema=ON; UPDATE sqlite_master SET sql = replace(sql, '(a)', '(b)')""")`,
    );
    expect((await unpack(await dump())).damage).toContain('missing from index i');
  });

  longer('a journal that names another file does not delete it', async () => {
    const { state, restored, dump, unpack } = await createService();
    inSqlite(join(state, 'db'), `${accounts()}${unfinished}os._exit(0)`);
    const other = Buffer.from(join(state, 'db-mj123456912'));
    write(String(other), 'kept');
    const end = Buffer.from('0000000000000000d9d505f920a163d7', 'hex');
    end.writeUInt32BE(other.length);
    end.writeUInt32BE(
      other.reduce((sum, byte) => sum + byte),
      4,
    );
    fs.appendFileSync(join(state, 'db-journal'), Buffer.concat([Buffer.alloc(4), other, end]));
    await unpack(await dump());
    expect(fs.existsSync(other)).toBe(true);
    expect(select(join(restored, 'db'), totals)).toBe('5000 0');
  });
});

longer('a database that changes under an exclusive lock is not copied in a torn state', async () => {
  const { state, dumps } = createService();
  await startWriter(join(state, 'db'), accounts('PRAGMA locking_mode=EXCLUSIVE') + transfers);
  const why = await copyDatabase(join(state, 'db'), join(dumps, 'db'), signal, 0);
  // A busy machine can pause the writer for long enough.
  if (why === '') expect(select(join(dumps, 'db'), totals)).toBe('5000 0');
  else expect([why, fs.readdirSync(dumps)]).toEqual(['database is locked', []]);
});

longer('a database that has a log and no header is reported, and prevents a local copy', async () => {
  const { state, dump } = createService();
  inSqlite(join(state, 'db'), `${accounts('PRAGMA journal_mode=WAL')}os._exit(0)`);
  overwrite(join(state, 'db'), 0);
  expect((await dump()).notes).toEqual([expect.stringContaining('in "." is encrypted or damaged')]);
  await expect(dump({ hasPostgres: false })).rejects.toThrow('the local copy would lack it');
});

longer('a dump runs the command in the release, leaves out the excluded paths, and follows no link', async () => {
  const snapshots = { dump: ['cp', 'file', '$STATE_DIRECTORY/out'], exclude: ['storage/cache', 'storage2'] };
  const { dir, state, release, restored, dump } = createService({ data: ['storage'], snapshots });
  write(join(release, 'file'), '');
  inSqlite(join(dir, 'db'), "sql('CREATE TABLE t(a)')");
  const kept = '.claudecluster-data/storage/cache2';
  for (const path of [kept, '.claudecluster-data/storage/cache/db', 'storage2'])
    write(join(state, path), fs.readFileSync(join(dir, 'db')));
  write(join(state, 'storage2-wal'), '');
  fs.symlinkSync(dir, join(state, 'to-dir'));
  fs.symlinkSync(join(dir, 'db'), join(state, 'to-file'));
  expect((await dump()).dumps).toEqual({ sqlite: [kept] });
  expect(fs.readdirSync(restored)).toEqual(['.claudecluster-data', 'out', 'to-dir', 'to-file']);
  expect(fs.readdirSync(join(dataRoot(restored), 'storage'))).toEqual([]);
});

longer('a dump command that fails stops the snapshot, with its output masked', async () => {
  const { dump } = createService({ snapshots: { dump: ['sh', '-c', 'echo bad $TOKEN > /dev/stderr; exit 3'] } });
  await expect(dump()).rejects.toMatchObject({
    message: expect.stringContaining('exit code 3'),
    detail: { evidence: ['bad ***'] },
  });
});

longer('unpacking follows no link, and refuses a missing dump', async () => {
  const { dir, state: outside, dumps, restored, unpack } = createService();
  for (const file of [join(outside, 'db'), join(restored, 'file')]) write(file, 'kept');
  write(join(dumps, 'sqlite/into/db'), '');
  for (const link of [
    join(restored, 'into'),
    join(dumps, 'sqlite/from'),
    join(dumps, 'postgres'),
    postgresRoot(restored),
  ])
    fs.symlinkSync(outside, link);
  fs.symlinkSync(join(outside, 'db'), join(dumps, 'sqlite/link'));
  for (const path of ['into/db', 'from/db', 'link', '../../../state/db', 'missing'])
    await expect(unpack({ dumps: { sqlite: [path] } }), path).rejects.toThrow('the snapshot is damaged');
  await expect(unpack({ dumps: { sqlite: [], postgres: { major: 1, bytes: 1 } } })).rejects.toThrow(
    'is not a directory',
  );
  expect(fs.readFileSync(join(dir, 'state/db'), 'utf8')).toBe('kept');
});

longer('PostgreSQL comes back with its writes, roles, extensions and databases, and web gets the copy', async () => {
  const health = { kind: 'exec' as const, argv: ['psql', '-c', 'CREATE TABLE tested()'] };
  const { state, dumps, restored, dump, unpack, start } = createService({ run: ['sleep', '600'], health });
  onTestFinished((await startServer(state)).stop);
  psql(
    state,
    `CREATE ROLE reader; GRANT reader TO app; CREATE EXTENSION file_fdw; CREATE DATABASE "a=b/c" OWNER app; ALTER SYSTEM SET work_mem = '8MB'`,
    'postgres',
  );
  psql(
    state,
    `CREATE EXTENSION citext; CREATE TABLE orders(id serial PRIMARY KEY); CREATE TABLE items(id int REFERENCES orders);
    GRANT SELECT ON orders TO reader; CREATE TABLE hidden AS SELECT lo_from_bytea(0, 'large') AS file;
    ALTER TABLE hidden ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY; ALTER DATABASE app SET timezone = 'Asia/Tokyo'`,
  );
  const order =
    'WITH o AS (INSERT INTO orders DEFAULT VALUES RETURNING id) INSERT INTO items SELECT id FROM o RETURNING id';
  const writer = spawn('psql', ['-qAt'], { env: { ...process.env, ...clientVariables(state) } });
  writer.stdin.end(`${order} \\watch 0.005\n`);
  const before = (await follow(writer))();
  const dumped = await dump();
  expect(fs.readdirSync(restored)).toEqual([]);

  await expect(unpack({ dumps: { sqlite: [], postgres: { major: 99, bytes: 1 } } })).rejects.toThrow(
    /from PostgreSQL 99, and this host has only PostgreSQL \d+/,
  );
  const file = join(dumps, 'postgres/app.dump');
  const whole = fs.readFileSync(file);
  write(file, whole.subarray(0, -100));
  await expect(unpack(dumped, true)).rejects.toThrow('pg_restore failed');
  write(file, whole);
  expect((await unpack(dumped)).notes).toEqual([expect.stringContaining('work_mem')]);
  expect(await start()).toEqual({ started: true, why: '' });

  onTestFinished((await startServer(restored)).stop);
  expect(psql(restored, `SELECT count(*) >= ${before}, count(*) = (SELECT count(*) FROM items) FROM orders`)).toBe(
    't|t',
  );
  expect(Number(psql(restored, order))).toBeGreaterThan(before);
  expect(psql(restored, 'SET ROLE reader; SELECT min(id) FROM orders; SHOW timezone; SHOW fsync')).toBe(
    '1\nAsia/Tokyo\non',
  );
  expect(
    psql(
      restored,
      "SELECT encode(lo_get(file), 'escape') FROM hidden, pg_database WHERE datname = 'a=b/c'",
      'postgres',
    ),
  ).toBe('large');
  expect([state, restored].map((at) => psql(at, "SELECT to_regclass('tested')"))).toEqual(['', 'tested']);
});

const owners = `SELECT extname, extowner::regrole FROM pg_extension ORDER BY 1;
  SELECT pg_describe_object(classid, objid, 0), refobjid::regrole FROM pg_shdepend, pg_database d
  WHERE dbid = d.oid AND datname = current_database() AND deptype = 'o' ORDER BY 1`;
const contentsOf = (state: string, bin: string): string =>
  execFileSync(join(bin, 'pg_dumpall'), ['--no-role-passwords'], {
    env: clientVariables(state, 'postgres'),
    encoding: 'utf8',
  }).replace(/^\\(un)?restrict .*/gm, '') + psql(state, owners);

it('databases whose functions name no schemas come back unchanged, with the owners of their extensions', async () => {
  const { state, dumps, restored, dump, unpack } = createService();
  const { bin, stop } = await startServer(state);
  onTestFinished(stop);
  psql(
    state,
    `ALTER ROLE app PASSWORD 'generated'; CREATE DATABASE second OWNER app; CREATE EXTENSION hstore;
    CREATE EXTENSION tablefunc; ALTER FUNCTION normal_rand OWNER TO app`,
    'postgres',
  );
  psql(state, unqualifiedNames('DATABASE app'));
  psql(state, `\\c second\n${unqualifiedNames('ROLE app IN DATABASE second')}`);
  psql(
    state,
    `CREATE TABLE audit (tag text);
    CREATE FUNCTION audit() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO audit VALUES (tg_tag); END';
    CREATE EVENT TRIGGER audit ON ddl_command_end EXECUTE FUNCTION audit()`,
    'postgres',
  );
  const dumped = await dump();
  expect(fs.readFileSync(join(dumps, 'postgres/roles.sql'), 'utf8')).not.toContain('PASSWORD');
  expect(await unpack(dumped)).toEqual({ notes: [] });
  onTestFinished((await startServer(restored)).stop);
  expect(contentsOf(restored, bin)).toBe(contentsOf(state, bin));
  for (const database of ['app', 'second'])
    expect(psql(restored, `\\c ${database}\nSELECT slug FROM products WHERE id = 1; TABLE a_count`)).toBe('cafe\n2');
  expect(() => psql(restored, 'INSERT INTO a_orders VALUES (9)')).toThrow('violates check constraint');
});

longer('without recorded owners, app gets the extensions that it may create', async () => {
  const { state, dumps, restored, dump, unpack } = createService();
  onTestFinished((await startServer(state)).stop);
  psql(state, 'CREATE EXTENSION file_fdw; SET ROLE app; CREATE EXTENSION pg_trgm', 'postgres');
  const dumped = await dump();
  fs.rmSync(join(dumps, 'postgres/app.owners.json'));
  await unpack(dumped);
  onTestFinished((await startServer(restored)).stop);
  expect(psql(restored, owners)).toBe(psql(state, owners));
});

longer('an object that fails is named without its rows, and skipFailed restores all the rest', async () => {
  const { state, dumps, restored, dump, unpack } = createService();
  onTestFinished((await startServer(state)).stop);
  psql(
    state,
    `CREATE TABLE users AS SELECT 'ann@example.com' AS mail;
    CREATE FUNCTION f(text) RETURNS text IMMUTABLE LANGUAGE sql AS 'SELECT $1';
    CREATE INDEX by_mail ON users (f(mail)); CREATE INDEX intact ON users (mail);
    CREATE MATERIALIZED VIEW numbers AS SELECT mail::int FROM users WHERE mail ~ '^b'; INSERT INTO users VALUES ('bob is out of memory');
    CREATE OR REPLACE FUNCTION f(text) RETURNS text IMMUTABLE LANGUAGE plpgsql AS $$BEGIN RAISE 'bad %', $1; END$$`,
  );
  psql(state, `CREATE DATABASE other TEMPLATE template0 LOCALE 'C.utf8'`, 'postgres');
  const dumped = await dump();
  const index = 'INDEX public by_mail (the error is not shown, because it may quote a row)';
  await expect(unpack(dumped)).rejects.toMatchObject({
    message: `PostgreSQL cannot restore ${index}`,
    detail: { next: expect.stringContaining('--skip-failed') },
  });
  fs.appendFileSync(join(dumps, 'postgres/roles.sql'), 'ALTER ROLE app SET removed TO 1;');
  const other = join(dumps, 'postgres/other.dump');
  fs.writeFileSync(other, fs.readFileSync(other, 'latin1').replace('C.utf8', 'xx_XXX'), 'latin1');
  const notes = (await unpack(dumped, true)).notes.join();
  for (const part of [index, 'numbers (invalid input syntax for type integer)', '"removed"', 'DATABASE other'])
    expect(notes).toContain(part);
  onTestFinished((await startServer(restored)).stop);
  expect(psql(restored, "SELECT count(*), 'intact'::regclass FROM users")).toBe('2|intact');
});

describe('the start of a copy', () => {
  const web = (script: string): Partial<ServiceSpec> => ({
    run: ['node', '-e', script],
    domain: ['shop.test'],
    health: { kind: 'http', host: 'localhost', port: null, path: '/' },
  });
  const serve = "http.createServer((q, s) => s.writeHead(q.headers.host === 'shop.test' ? 200 : 400).end())";

  longer('runs web with its data and writable directories, and ends it', async () => {
    const script = `fs.writeFileSync('a/storage/pid', String(process.pid)); ${serve}.listen(process.env.PORT)`;
    const { release, restored, start } = createService({ ...web(script), data: ['a/storage'], writable: ['tmp'] });
    for (const name of ['a', 'tmp']) fs.mkdirSync(join(release, name), 0o555);
    fs.symlinkSync(dataLinkTarget('a/storage'), join(release, 'a/storage'));
    expect(await start()).toEqual({ started: true, why: '' });
    expect(fs.statSync(join(release, 'tmp')).mode & 0o777).toBe(0o755);
    expect(fs.existsSync(`/proc/${fs.readFileSync(join(dataRoot(restored), 'a/storage/pid'))}`)).toBe(false);
  });

  longer('passes a held socket', async () => {
    expect((await createService({ ...web(`${serve}.listen({ fd: 3 })`), socket: true }).start()).started).toBe(true);
  });

  longer("runs nothing in the host's namespace, in an unknown one, or in one with another interface", async () => {
    const { release, start } = createService({ run: ['touch', 'ran'] });
    // This host has only loopback itself.
    const host = spawn('env', [...inNamespace('echo 1'), 'cat']);
    await follow(host);
    const namespace = `/proc/${host.pid}/ns/net`;
    const wired = 'ip link add one up type veth peer two; ip link set two up; ip address add 192.0.2.1/24 dev one';
    for (const result of [
      await start(['nsenter', `--net=${namespace}`], fs.readlinkSync(namespace)),
      await start(inNamespace(), ''),
      await start(inNamespace(wired)),
    ])
      expect(result).toEqual({ started: false, why: expect.stringContaining('network namespace') });
    expect(fs.existsSync(join(release, 'ran'))).toBe(false);
  });

  longer.each([
    [web("net.connect(8001, '127.0.0.1')"), 'web needs the network (ECONNREFUSED): it ended (exit code 1)'],
    [
      { ...web('setInterval(() => {}, 1000)'), readyMs: 500 },
      'did not become healthy within 1s (last: connection refused',
    ],
    [{ run: ['./missing'] }, 'cannot run ./missing'],
    [{ run: [] }, 'no process `web`'],
  ])('says why web did not start: %#', async (fields, why) => {
    expect(await createService(fields).start()).toMatchObject({ started: false, why: expect.stringContaining(why) });
  });
});
