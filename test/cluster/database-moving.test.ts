/** A database moves from PostgreSQL 18 with glibc's en_US into `dev up`. Each test continues from the one before. */
import { execFile, execFileSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { application, type Client, clientOf, deployArgs, eventually } from '../support/applications.ts';
import { condaProgram } from '../support/conda.ts';
import { type DevCluster, startDevCluster } from '../support/dev-cluster.ts';
import { psql, unqualifiedNames } from '../support/postgres.ts';
import { tempDir } from '../support/temp.ts';

const dir = tempDir('moving');
const newer = dirname(condaProgram('postgres', '18', 'postgresql'));
const asUser = process.getuid?.() === 0 ? 'unshare --map-user=65534 --map-group=65534' : '';
const sorted = "SELECT string_agg(name, ',' ORDER BY name) FROM public.people";
const manifest = { database: 'postgres' };
let cluster: DevCluster;
let client: Client;
let order: string;

/** The user's shell, which has the programs of the old server. */
async function sh(script: string): Promise<string> {
  const env = { PATH: `${dir}:${newer}:${process.env.PATH}`, HOME: dir, PGHOST: dir, PGUSER: 'postgres' };
  return (await promisify(execFile)('sh', ['-ec', script], { cwd: dir, env })).stdout.trim();
}
const stateOf = (service: string): string => join(cluster.nodes[0]?.base ?? '', 'service-state', service);
const sql = (text: string, user?: string): string => psql(stateOf('shop'), text, user);

beforeAll(async () => {
  cluster = await startDevCluster({ nodes: 1 });
  client = clientOf(cluster);
  const program = join(cluster.nodes[0]?.base ?? '', 'dist/index.js');
  writeFileSync(join(dir, 'claudecluster'), `#!/bin/sh\nexec node ${program} "$@"`, { mode: 0o755 });
  execFileSync('localedef', ['-i', 'en_US', '-f', 'UTF-8', join(dir, 'en_US.UTF-8')]);
  writeFileSync(
    join(dir, 'schema.sql'),
    `CREATE ROLE "u-123"; CREATE ROLE reader; CREATE DATABASE hosted OWNER "u-123";\n\\c hosted\nSET ROLE "u-123";
    CREATE TABLE people (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, name text NOT NULL UNIQUE);
    INSERT INTO people (name) SELECT unnest('{adam,Zoe,Émile,Bob,bob,Dean,de la Cruz,+x,$5,1-2,11}'::text[]);
    GRANT SELECT ON people TO reader; ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO reader;
    SELECT lo_from_bytea(77, 'large'); ${unqualifiedNames('DATABASE hosted')}`,
  );
  await sh(`export LOCPATH=${dir}
    ${asUser} initdb -D old -U postgres --no-sync --locale=en_US.UTF-8
    ${asUser} pg_ctl start -D old -l log -o "-F -h '' -k ${dir}"
    psql -v ON_ERROR_STOP=1 -f schema.sql`);
  order = await sh(`psql -Atc "${sorted}" hosted`);
  await client.deploy(application('node', '1.0.0', { manifest }));
  await client.run(['stop', 'shop', '--yes']);
}, 300_000);
afterAll(() => Promise.all([cluster?.stop(), sh(`${asUser} pg_ctl stop -D old`)]));

/** Runs the commands that the failed import prints. */
async function followAdvice(dump: string): Promise<void> {
  sql('DROP TABLE IF EXISTS people');
  const output = await sh(`${dump} > 'my dump'
    ! claudecluster database import shop 'my dump' --yes --config ${cluster.config} 2>&1`);
  for (const [, command = ''] of output.matchAll(/`(.*?)`/gs)) await sh(command.replace('"OLD"', '"hosted"'));
  expect(sql('ALTER TABLE people ADD age int; SELECT count(*) FROM people'), output).toBe('11');
}

it('the advice for SQL from another tool works with foreign owners', async () => {
  await followAdvice("pg_dump -t public.people hosted | grep -v '^--'");
});

it.each(['pg_dumpall', 'pg_dump --create --statistics hosted | gzip', 'pg_dump -Fc hosted'])(
  'the advice for `%s` of PostgreSQL 18 works with foreign owners, and keeps the sort order',
  async (dump) => {
    await followAdvice(dump);
    expect(sql(sorted)).toBe(order);
    expect(
      sql(
        "INSERT INTO products (name) VALUES ('Thé') RETURNING id, slug; TABLE a_count; SELECT encode(lo_get(77), 'escape')",
      ),
    ).toBe('4|the\n2\nlarge');
  },
);

it('a rehearsal, a restore and a copy keep the sort order', { timeout: 400_000 }, async () => {
  sql("SELECT 'DROP DATABASE ' || datname FROM pg_database WHERE datname ~ '^app_before' \\gexec");
  await client.run(['start', 'shop', '--yes']);
  const releaseCommand = ['psql', '-c', `SELECT 1 / ((${sorted}) = '${order}')::int`];
  const next = application('node', '2.0.0', { manifest: { ...manifest, releaseCommand, rehearse: true } });
  expect((await client.run(deployArgs(next))).stdout).toContain('✓ releaseCommand succeeded');
  const snapshots = (...args: string[]) => client.run(['snapshots', ...args, '--yes']);
  await snapshots('setup', 'shop', '--repository', join(dir, 'repository'), '--restore-file', join(dir, 'restore'));
  await client.deploy(application('node', '1.0.0', { manifest: { ...manifest, name: 'copy' } }));
  await snapshots('restore', 'copy', '--copy-of', 'shop');
  await snapshots('restore', 'shop');
  expect([sql(sorted), psql(stateOf('copy'), sorted)]).toEqual([order, order]);
});

const status = async (): Promise<string> => (await cluster.cli(['status'])).stdout;

it('the host repairs a changed collation, and has a condition only while it cannot', { timeout: 400_000 }, async () => {
  expect(await status()).not.toContain('collation');
  // Another locale in the catalog breaks the indexes as a new ICU can.
  const locale = sql("SELECT attname FROM pg_attribute WHERE attname IN ('daticulocale', 'datlocale')");
  sql(
    `CREATE EXTENSION amcheck; UPDATE pg_database SET ${locale} = 'en', datcollversion = '1' WHERE datname = 'app';
    CREATE DATABASE "an=other";\n\\c "dbname='an=other'"\nCREATE TABLE t (name text COLLATE "de-x-icu" UNIQUE, id int UNIQUE, twin text COLLATE "de-x-icu");
    INSERT INTO t VALUES ('a', 1, 'x'), ('b', 2, 'x'); CREATE INDEX twins ON t (twin);
    UPDATE pg_index SET indisunique = true WHERE indexrelid = 'twins'::regclass;
    UPDATE pg_collation SET collversion = '1' WHERE collprovider = 'i'`,
    'postgres',
  );
  const checkIndex = (): string => sql("SELECT bt_index_check('people_name_key')", 'postgres');
  expect(checkIndex).toThrow('invariant violated');
  const repair = await eventually(
    'the condition',
    async () => /collation-changed.*?next: claudecluster ([^\n]*)/s.exec(await status())?.[1],
  );
  const args = [...String(repair).split(' '), '--yes'];

  expect(checkIndex()).toBe('');
  expect((await client.run(args, 4)).stderr).toMatch(/twins.*duplicate rows/s);

  sql(`\\c "dbname='an=other'"\nDELETE FROM t WHERE id = 2`, 'postgres');
  expect((await client.run(args)).stdout).toContain('The indexes of shop match the collations');
  expect(sql(`\\c "dbname='an=other'"\nSELECT collversion = '1' FROM pg_collation WHERE collname = 'de-x-icu'`)).toBe(
    'f',
  );
  await eventually('its end', async () => !(await status()).includes('collation'));
  await client.run(['status', '--check']);
});
