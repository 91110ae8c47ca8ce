/** `database import`, and `run` before the first commit, in `dev up`. Each test continues from the one before. */
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { type Server, startServer } from '../../src/sandbox/postgres/server.ts';
import { clientVariables } from '../../src/services/postgres.ts';
import { application, type Client, clientOf, eventually } from '../support/applications.ts';
import { type DevCluster, startDevCluster } from '../support/dev-cluster.ts';
import { psql, unqualifiedNames } from '../support/postgres.ts';
import { tempDir } from '../support/temp.ts';

const provider = tempDir('provider');
const file = join(provider, 'shop.dump');
let cluster: DevCluster;
let client: Client;
let server: Server;

beforeAll(async () => {
  [cluster, server] = await Promise.all([startDevCluster({ nodes: 1 }), startServer(provider)]);
  client = clientOf(cluster);
});
afterAll(() => Promise.all([cluster?.stop(), server?.stop()]));

const state = (): string => join(cluster.nodes[0]?.base ?? '', 'service-state/shop');
const sql = (text: string, user?: string): string => psql(state(), text, user);
const leftovers = (): string =>
  sql("SELECT * FROM (SELECT datname FROM pg_database UNION SELECT rolname FROM pg_roles) n WHERE datname ~ 'import'");

/** The provider's ltree becomes an extension that the host lacks. */
function dumpOf(script: string, ...options: string[]): string {
  psql(provider, `DROP DATABASE IF EXISTS hosted; CREATE DATABASE hosted;\n\\c hosted\n${script}`, 'postgres');
  const env = clientVariables(provider, 'postgres');
  const dump = execFileSync(join(server.bin, 'pg_dump'), ['-Fc', ...options, 'hosted'], { env, encoding: 'latin1' });
  return dump.replaceAll('ltree', 'vault');
}

async function importDump(dump: string, code: number, ...flags: string[]): Promise<string> {
  writeFileSync(file, dump, 'latin1');
  const { stdout, stderr } = await client.run(['database', 'import', 'shop', file, '--yes', ...flags], code);
  return code === 0 ? stdout : stderr;
}

it("a superuser's command runs after a first deployment has failed in its trial or its migration", async () => {
  const deploy = (version: string, fields: object, code = 0) =>
    client.deploy(application('node', version, { manifest: { database: 'postgres', ...fields } }), code);
  const asSuperuser = (text: string) => client.run(['run', 'shop', '--', 'psql', '-U', 'postgres', '-c', text]);
  const releaseCommand = ['psql', '-c', 'CREATE EXTENSION IF NOT EXISTS earthdistance; CREATE TABLE old AS SELECT 42'];
  await deploy('0.9.0', { run: 'false' }, 4);
  await asSuperuser('CREATE EXTENSION cube');
  await deploy('1.0.0', { releaseCommand }, 4);
  await asSuperuser('CREATE EXTENSION earthdistance');
  await deploy('1.0.0', { releaseCommand });
});

const orders = 'CREATE TABLE orders AS SELECT generate_series(1, 5000) AS id;';
const needsExtension = `${orders} CREATE EXTENSION ltree; CREATE TABLE paths (path ltree)`;

it('an import that is refused or fails leaves the old tables, and nothing else', async () => {
  const dump = dumpOf(orders);
  expect(await importDump(dump, 3)).toContain('claudecluster stop shop');
  await client.run(['stop', 'shop', '--yes']);
  for (const [bad = '', advice] of [
    [dump.slice(0, -200), 'a complete file'],
    ['', 'a complete file'],
    [dumpOf(orders, '-Fp').slice(0, -500), 'a complete file'],
    [`PGDMP\x01\x63${dump.slice(7)}`, 'newer pg_dump'],
    [dumpOf(orders, '--data-only'), 'creates no table'],
  ])
    expect(await importDump(bad, 4, '--skip-failed')).toContain(advice);
  expect(await importDump(dumpOf(needsExtension), 4)).toMatch(/TABLE public paths.*EXTENSION vault.*--skip-failed/s);
  expect([sql('TABLE old'), leftovers()]).toEqual(['42', '']);
});

it('an import whose client is killed leaves the old tables, and nothing else', async () => {
  const hangs = "CREATE MATERIALIZED VIEW v AS SELECT pg_sleep(600 * (current_user = 'app')::int)::text";
  writeFileSync(file, dumpOf(orders + hangs), 'latin1');
  const argv = [join(cluster.nodes[0]?.base ?? '', 'dist/index.js'), 'database', 'import', 'shop', '-', '--yes'];
  const child = spawn(process.execPath, [...argv, '--config', join(cluster.dir, 'config.yaml')]);
  child.stdin.end(readFileSync(file));
  await eventually(
    'the last phase',
    () => sql("SELECT 1 FROM pg_stat_activity WHERE wait_event = 'PgSleep'", 'postgres') !== '',
  );
  child.kill('SIGKILL');
  await once(child, 'exit');
  await eventually('the cleanup', () => leftovers() === '');
  expect(sql('TABLE old')).toBe('42');
});

it.each(['-Fc', '-Fp'])(
  "a provider's dump with %s imports, app can migrate it, and the old database stays",
  async (format) => {
    psql(provider, 'DROP DATABASE IF EXISTS hosted; DROP ROLE IF EXISTS u123, anon, authenticated', 'postgres');
    sql('CREATE EXTENSION IF NOT EXISTS earthdistance', 'postgres');
    sql('CREATE TABLE IF NOT EXISTS old AS SELECT 42');
    const dump = dumpOf(
      `CREATE ROLE u123; CREATE ROLE anon; CREATE ROLE authenticated; ALTER DATABASE hosted OWNER TO u123;
    CREATE SCHEMA heroku_ext; CREATE EXTENSION pg_stat_statements SCHEMA heroku_ext; CREATE EXTENSION postgres_fdw;
    CREATE SERVER remote FOREIGN DATA WRAPPER postgres_fdw;
    CREATE SCHEMA vault; CREATE EXTENSION ltree SCHEMA vault; CREATE TABLE vault.secrets (id int);
    ALTER EXTENSION ltree ADD TABLE vault.secrets; CREATE VIEW vault.decrypted AS TABLE vault.secrets;
    UPDATE pg_extension SET extconfig = ARRAY['vault.secrets'::regclass], extcondition = '{""}' WHERE extname = 'ltree';
    SET ROLE u123; ${unqualifiedNames('DATABASE hosted')} SELECT lo_from_bytea(77, 'large'); RESET ROLE;
    CREATE POLICY visitors ON products TO anon, authenticated USING (false); GRANT SELECT ON products TO anon;
    CREATE FUNCTION in_c(text) RETURNS text LANGUAGE c STRICT AS '$libdir/unaccent', 'unaccent_dict';
    CREATE FUNCTION quiet() RETURNS int LANGUAGE sql SET log_min_messages = fatal AS 'SELECT 1';
    CREATE PUBLICATION realtime FOR TABLE products; ALTER DATABASE hosted SET default_transaction_read_only = on;
    ALTER DATABASE hosted SET datestyle = 'ISO, DMY'; ALTER DATABASE hosted SET app.region = 'eu';
    CREATE FUNCTION deny() RETURNS event_trigger LANGUAGE plpgsql AS $$BEGIN RAISE 'denied'; END$$;
    CREATE EVENT TRIGGER validate ON ddl_command_end EXECUTE FUNCTION deny()`,
      format,
      '--create',
    );
    sql("ALTER DATABASE app SET work_mem = '7MB'");
    const { replaced, leftOut, notes } = JSON.parse(await importDump(dump, 0, '--json'));
    expect(leftOut.join()).toMatch(/PUBLICATION realtime.*EVENT TRIGGER validate.*EXTENSION vault.*DATA vault secrets/);
    expect(notes.join()).toMatch(/default_transaction_read_only.*anon/);
    await importDump(dump, 0);
    expect(
      sql(`INSERT INTO products (name) VALUES ('Thé') RETURNING id, slug; TABLE a_count; SHOW work_mem;
      SELECT encode(lo_get(77), 'escape'), count(*) FROM pg_policy; ALTER TABLE products ADD price int;
      CREATE TABLE public.added (); DROP FUNCTION in_c, quiet; DROP EXTENSION pg_stat_statements, earthdistance`),
    ).toBe('4|the\n2\n7MB\nlarge|2');
    expect(sql("SELECT '01/02/2020'::date, current_setting('app.region')")).toBe('2020-02-01|eu');
    expect([sql(`\\c ${replaced}\nTABLE old`), leftovers()]).toEqual(['42', '']);
    await client.run(['run', 'shop', '--', 'dropdb', replaced]);
    sql('DROP POLICY visitors ON products');
    sql(
      `SELECT 'DROP DATABASE ' || datname FROM pg_database WHERE datname ~ '^app_before' \\gexec\nDROP ROLE anon, authenticated`,
      'postgres',
    );
  },
);

it('the rows of a missing extension are left out only with --skip-failed', async () => {
  const dump = dumpOf(`CREATE TABLE notes (); CREATE SCHEMA vault; CREATE EXTENSION ltree SCHEMA vault;
    CREATE TABLE vault.secrets AS SELECT 1; ALTER EXTENSION ltree ADD TABLE vault.secrets;
    UPDATE pg_extension SET extconfig = ARRAY['vault.secrets'::regclass], extcondition = '{""}' WHERE extname = 'ltree'`);
  expect(await importDump(dump, 4)).toMatch(/DATA vault secrets.*--skip-failed/s);
  expect(await importDump(dump, 0, '--skip-failed')).toContain('Not imported: TABLE DATA vault secrets');
});

it('--skip-failed imports the rest, and doubles no row', async () => {
  const refusesOne = `CREATE FUNCTION f(int) RETURNS int IMMUTABLE RETURN 1 / ($1 = 1 OR current_user <> 'app')::int;
    CREATE TABLE few (n int, m int GENERATED ALWAYS AS (f(n)) STORED); INSERT INTO few VALUES (1), (2);`;
  const output = await importDump(
    dumpOf(refusesOne + needsExtension.replace('5000', '5'), '--inserts'),
    0,
    '--skip-failed',
  );
  expect(output).toContain('Not imported: TABLE public paths');
  expect(sql('SELECT count(*) FROM orders; TABLE few')).toBe('5\n1|1');
});
