/** docs/guides/database.md on one installed host with Debian 13. Each test continues from the one before. */
import { execFileSync } from 'node:child_process';
import { cpSync, existsSync, mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it, onTestFailed } from 'vitest';
import { readDocument } from '../support/manual.ts';
import { waitFor } from '../support/wait.ts';
import { property } from './support/cluster.ts';
import { offerPackages } from './support/debian-archive.ts';
import type { Fleet } from './support/fleet.ts';
import type { Host } from './support/host.ts';
import { type Laptop, startWithLaptop } from './support/laptop.ts';

const timeoutMs = 400_000;
const unit = 'claudecluster-postgres@shop.service';
const files = '/var/lib/private/claudecluster-services/shop/.claudecluster-postgres';

let fleet: Fleet;
let laptop: Laptop;
let host: Host;

beforeAll(async () => {
  ({ fleet, laptop } = await startWithLaptop(1, { debians: ['13'] }));
  [host] = fleet.hosts as [Host];
  await offerPackages(host, ['postgresql', 'python3-venv'], '13');
  mkdirSync(join(laptop.home, 'shop'));
}, 2 * timeoutMs);
afterAll(() => fleet?.stop());

/** It exits unless the database is ready when it starts. */
const server = `
const sql = (text) => require('child_process').execFileSync('psql', [process.env.DATABASE_URL, '-Atc', text]);
sql('SELECT 1');
require('http').createServer((_, response) => response.end(sql('TABLE notes'))).listen(process.env.PORT);`;

async function writeShop(version: string, fields: object = {}): Promise<void> {
  const manifest = {
    name: 'shop',
    run: 'node server.js',
    domain: 'shop.localhost',
    soak: '1s',
    database: 'postgres',
    requires: ['DATABASE_URL'],
    releaseCommand: ['psql', '-c', 'CREATE TABLE IF NOT EXISTS notes (note text)'],
    processes: { worker: ['sh', '-c', 'psql -c "TABLE notes" && exec sleep infinity'] },
    environments: { staging: { domain: null, port: 8001 } },
    ...fields,
  };
  writeFileSync(join(laptop.home, 'shop/claudecluster.yaml'), JSON.stringify(manifest));
  writeFileSync(join(laptop.home, 'shop/server.js'), `// ${version}${server}`);
  await laptop.own();
}

/** Runs a script in the project's directory, confirms every plan, and returns both outputs. */
async function sh(script: string, { fails = false } = {}): Promise<string> {
  const confirmed = script.replace(/^claudecluster (?!run|logs).*/gm, '$& --yes');
  const { code, stdout } = await laptop.run(['sh', '-ec', `exec 2>&1\n${confirmed}`], { cwd: 'shop', timeoutMs });
  onTestFailed(() => void process.stdout.write(`$ ${script}\n${stdout}\n`));
  expect(code !== 0, stdout).toBe(fails);
  return stdout.trim();
}

/** The first commands below a heading of the guide. */
const guide = (heading: string): string =>
  new RegExp(`# ${heading}\n.*?\`\`\`sh\n(.*?)\`\`\``, 's')
    .exec(readDocument('docs/guides/database.md'))?.[1]
    ?.replace(/ +#.*/g, '') ?? expect.unreachable();

const sql = (text: string, service = 'shop'): Promise<string> =>
  sh(`claudecluster run ${service} -- psql -Atc "${text}"`);
const page = async (): Promise<string> =>
  (await host.run(['curl', '-skm', '10', 'https://shop.localhost/'])).stdout.trim();
const serves = (text: string): Promise<unknown> =>
  waitFor(`the page "${text}"`, async () => (await page()) === text, { timeoutMs: 90_000 });
const startDaemon = async (): Promise<void> => {
  await host.ok(['systemctl', 'enable', '--now', 'claudecluster']);
  await waitFor('a leader', async () => (await host.run(['claudecluster', 'status'])).code === 0, {
    timeoutMs: 90_000,
  });
};

it('`setup` installs PostgreSQL without a cluster, and the database precedes the migration', {
  timeout: 2 * timeoutMs,
}, async () => {
  await laptop.own();
  await sh('claudecluster setup root@host1 --name prod');
  await writeShop('1');
  expect(await sh('claudecluster deploy', { fails: true })).toMatch(/postgresql.*claudecluster setup/s);
  expect(await sh(guide('A PostgreSQL database'))).toContain('gets its own PostgreSQL on host1');
  expect(await host.ok(['pg_lsclusters', '--no-header'])).toBe('');
  await sh(guide('Connect') + guide('Extensions'));
  await host.ok(['systemctl', 'restart', unit]);
  expect(await sql('SELECT count(*) >= 0 FROM pg_stat_statements')).toBe('t');
  await sql("INSERT INTO notes VALUES ('first')");
  expect(await page()).toBe('first');
});

it("an environment has its own database, and cannot reach another service's", async () => {
  await sh('claudecluster deploy --env staging');
  expect(await sql('TABLE notes', 'shop-staging')).toBe('');
  const urlOf = async (name: string) => new URL(await sh(`claudecluster run ${name} -- printenv DATABASE_URL`));
  const url = Object.assign(await urlOf('shop-staging'), { port: (await urlOf('shop')).port });
  const fromStaging = (words: string) => sh(`claudecluster run shop-staging -- psql ${words}`, { fails: true });
  expect(await fromStaging(url.href)).toContain('password authentication failed');
  expect(await fromStaging(`-h ${files}`)).toContain('connection to server');
  const exposure = await host.ok(['systemd-analyze', 'security', '--no-pager', unit]);
  expect(Number(/Overall exposure level for \S+: ([\d.]+)/.exec(exposure)?.[1])).toBeLessThanOrEqual(2);
});

it('no deployment or rollback restarts the database, and a release without the line keeps its URL', async () => {
  const before = await property(host, unit, 'InvocationID');
  await writeShop('2', { database: undefined });
  expect(await sh('claudecluster deploy')).toContain(files);
  await writeShop('3');
  await sh('claudecluster deploy\nclaudecluster rollback shop');
  expect(await page()).toBe('first');
  await sh('claudecluster deploy');
  expect(await property(host, unit, 'InvocationID')).toBe(before);
});

it('another source of DATABASE_URL is refused', async () => {
  const envFile = join(host.root, 'etc/claudecluster/services/shop.env');
  writeFileSync(envFile, 'DATABASE_URL=other\n', { mode: 0o600 });
  expect(await sh('claudecluster deploy', { fails: true })).toContain('shop.env and `database: postgres`');
  rmSync(envFile);
  expect(await sh('echo other |\nclaudecluster secrets set shop DATABASE_URL', { fails: true })).toContain(
    'both the secret',
  );
});

it('after a power cut, the database starts before the processes and without the daemon', async () => {
  await host.ok(['systemctl', 'disable', 'claudecluster']);
  await host.cutPower();
  await host.boot();
  await serves('first');
  expect(await property(host, 'claudecluster.service', 'ActiveState')).toBe('inactive');
  const restarts = ['show', '-P', 'NRestarts', 'claudecluster-process-*', 'claudecluster-service@shop-staging'];
  expect(await host.ok(['systemctl', ...restarts])).toMatch(/^(0\s+)+$/);
  await startDaemon();
});

it("the guide imports another owner's dump", async () => {
  const other = `CREATE EXTENSION pg_stat_statements; CREATE EXTENSION citext; CREATE ROLE u123;
    INSERT INTO notes VALUES ('imported'); ALTER TABLE notes OWNER TO u123; GRANT ALL ON notes TO app`;
  await sh(`claudecluster run shop-staging -- psql -U postgres -c "${other}"
claudecluster run shop-staging -- pg_dump -U postgres -Fc > shop.dump
${guide('Import a database')}rm shop.dump`);
  expect(await page()).toBe('imported');
});

async function discardDatabase(): Promise<void> {
  const [list = '', discard = ''] = guide('Remove it').split('\n');
  const [, id = ''] = /(\w{8}) +PostgreSQL/.exec(await sh(list)) ?? [];
  await sh(discard.replace(/\w{8}$/, id));
}

it('a removal stops the database and keeps its files for the next deployment', async () => {
  expect(await sh('claudecluster services remove shop')).toContain(files);
  await waitFor('its end', async () => (await property(host, unit, 'ActiveState')) === 'inactive', {
    timeoutMs: 60_000,
  });
  await sh('claudecluster deploy');
  expect(await page()).toBe('imported');
  await sh('claudecluster services remove shop');
  await discardDatabase();
  expect(existsSync(join(host.root, files))).toBe(false);
});

it("a superuser's extension is created after the first migration has failed without it", async () => {
  const releaseCommand = ['psql', '-c', 'CREATE EXTENSION IF NOT EXISTS file_fdw; CREATE TABLE notes ()'];
  await writeShop('3', { releaseCommand, requires: ['TOKEN'] });
  await sh('echo hidden-token |\nclaudecluster secrets set shop TOKEN');
  expect(await sh('claudecluster deploy', { fails: true })).toContain('permission denied to create extension');
  await sh("claudecluster run shop -- psql -U postgres -c 'CREATE EXTENSION file_fdw'\nclaudecluster deploy");
  await sh('claudecluster services remove shop');
  await discardDatabase();
  await writeShop('3');
});

it('`apt autoremove` keeps a server that the metapackage no longer needs', async () => {
  const removed = (): Promise<string> => host.ok(['apt-get', '--simulate', 'autoremove', 'postgresql']);
  expect(await removed()).not.toMatch(/^Remv postgresql-(client-)?17 /m);
  await host.ok(['rm', '/etc/apt/apt.conf.d/02claudecluster']);
  expect(await removed()).toMatch(/^Remv postgresql-17 /m);
});

/** Adds what an upgrade from Debian 12 leaves installed. */
async function addPostgres15(): Promise<void> {
  const root = join(host.root, 'srv/debian12');
  for (const dir of ['srv', 'etc/apt']) mkdirSync(join(root, dir), { recursive: true });
  await offerPackages({ root }, ['postgresql-15', 'postgresql-client-15', 'libicu72', 'libldap-2.5-0'], '12');
  for (const name of readdirSync(join(root, 'srv/archive')).filter((one) =>
    /^(postgresql.*-15|libicu72|libldap-2.5-0)_/.test(one),
  ))
    execFileSync('dpkg-deb', ['--extract', join(root, 'srv/archive', name), join(root, 'files')]);
  cpSync(join(root, 'files/usr'), join(host.root, 'usr'), { recursive: true, verbatimSymlinks: true });
}

it('a database of version 15 never starts empty, and the guide takes it to 17', {
  timeout: 2 * timeoutMs,
}, async () => {
  const hide = (major: number): Promise<string> => host.ok(['mv', `/usr/lib/postgresql/${major}`, '/srv']);
  const show = (major: number): Promise<string> => host.ok(['mv', `/srv/${major}`, '/usr/lib/postgresql']);
  await addPostgres15();
  await hide(17);
  await sh('claudecluster deploy');
  await sql("INSERT INTO notes VALUES ('old')");
  await sql(`CREATE EXTENSION unaccent;
      CREATE FUNCTION plain(t text) RETURNS text IMMUTABLE LANGUAGE sql AS 'SELECT unaccent(t)';
      CREATE INDEX ON notes (plain(note))`);
  await show(17);
  await hide(15);
  expect((await host.run(['systemctl', 'restart', unit])).code).not.toBe(0);
  await writeShop('4');
  expect(await sh('claudecluster deploy', { fails: true })).toContain('the database of shop did not start');
  expect(await sh('claudecluster deploy --skip-snapshot', { fails: true })).toContain('install postgresql-15 again');
  await show(15);
  expect(await sql('SHOW server_version')).toMatch(/^15\./);
  await sh('claudecluster snapshots setup shop --repository /srv/snapshots --restore-file ~/shop.restore');
  await sh('claudecluster snapshots save shop');
  expect(await sh('claudecluster snapshots restore shop')).not.toContain('PostgreSQL changes');
  expect(await sql('SHOW server_version')).toMatch(/^15\./);
  const upgraded = await sh(guide('The next major version'));
  expect(upgraded).toMatch(/PostgreSQL changes from version 15 to 17, as you have asked.* 17\.\d+ \(Debian/s);
  await sh('claudecluster snapshots restore shop --undo');
  expect(await sql('SHOW server_version')).toMatch(/^15\./);
  await sh(guide('The next major version'));
  await serves('old');
  await sql('REINDEX TABLE notes; DROP EXTENSION unaccent');
});
