/**
 * A server of 0.9.0 has one service for each default that 0.10.0 has changed. All keep serving through the upgrade, and
 * each next deployment works or names its one edit. Each test continues from the one before.
 */
import { appendFileSync, copyFileSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest';
import { busyboxImage, type TestLayer, writeImage } from '../support/images.ts';
import { patience } from '../support/patience.ts';
import { clientOf } from '../versions/support/build.ts';
import { releaseNamed } from '../versions/support/select-releases.ts';
import { offerPackages } from './support/debian-archive.ts';
import { expectNoFailure, fetchFrom, localSite } from './support/domains.ts';
import type { Fleet } from './support/fleet.ts';
import type { Host, Ran } from './support/host.ts';
import { cacheRuntime, type Laptop, startWithLaptop } from './support/laptop.ts';

const timeoutMs = 600_000 * patience;

let fleet: Fleet;
let laptop: Laptop;
let host: Host;
let ca: string;

const sessionId = 'sess_9f8e7d6c5b4a';

/** Answers with the variable MAIL, and on /kept with a file of its data. /login stores a session. */
const server = `
  const fs = require('node:fs');
  const server = require('node:http').createServer((request, response) =>
    response.end(request.url === '/kept' ? fs.readFileSync('var/kept') : (process.env.MAIL ?? 'hello') + '\\n'));
  server.on('request', ({ url }) => url === '/login' && fs.writeFileSync('sessions/${sessionId}', 'ann'));
  server.keepAliveTimeout = 125_000;
  server.listen(process.env.PORT, process.env.BIND ?? '127.0.0.1');`;

const migration = (sql: string): string => `releaseCommand: [psql, -v, ON_ERROR_STOP=1, -c, "${sql}"]`;
const createUsers = migration('CREATE TABLE IF NOT EXISTS users (id int, phone text)');
const staging = 'environments: {staging: {domain: staging.test}}';
const run = 'run: node server.js';
const sendsMail = ['sh', '-c', 'while sleep 1; do [ ! -e var/outbox ] || echo mail sent; done'];
const photosData = '/var/lib/private/claudecluster-services/photos/.claudecluster-data/var';

/** The lines of each manifest, besides its name and a domain that is named after it. */
const projects = {
  site: ['static: .'],
  php: ['image: {archive: image.tar}', 'health: /'],
  wiki: ['image: {archive: image.tar}', 'health: /', 'data: [store]'],
  open: [run, 'port: 3000', 'env: {BIND: 0.0.0.0}'],
  shop: [run, 'database: postgres', 'rehearse: true', createUsers],
  notes: [run, 'data: [var]'],
  mailer: [run, 'env: {MAIL: old}'],
  api: [run, 'env: {MAIL_HOST: mail.example.com}', staging],
  admin: [run],
  cms: [run, 'writable: [sessions]'],
  photos: [run, 'data: [var]'],
  crm: [
    run,
    'data: [var]',
    `processes: {mail: ${JSON.stringify(sendsMail)}}`,
    'environments: {copy: {domain: copy.test}}',
  ],
};
type Name = keyof typeof projects;

const domainOf = (name: string): string => (name === 'admin' ? 'admin.corp.internal' : `${name}.test`);
const domains = [...Object.keys(projects), 'staging'].map(domainOf);
const fileOf = (name: Name, path: string): string => join(laptop.home, name, path);
const visit = (name: string, path = '/'): Promise<string> => fetchFrom(host, { domain: domainOf(name), ca }, path);

/** Runs a line in the project's directory on the laptop. Its output has both streams. */
async function attempt(name: Name | '.', line: string): Promise<Ran> {
  await laptop.own();
  const ran = await laptop.run(['sh', '-ec', `exec 2>&1; ${line}`], { cwd: name, timeoutMs });
  process.stdout.write(`${name}$ ${line}\n${ran.stdout}\n`);
  return ran;
}

async function type(name: Name | '.', line: string): Promise<string> {
  const { code, stdout } = await attempt(name, line);
  expect(code, stdout).toBe(0);
  return stdout;
}

function edit(name: Name, from: string, to: string): void {
  const file = fileOf(name, 'claudecluster.yaml');
  expect(readFileSync(file, 'utf8')).toContain(from);
  writeFileSync(file, readFileSync(file, 'utf8').replace(from, to));
}

const addLine = (name: Name, line: string): void => appendFileSync(fileOf(name, 'claudecluster.yaml'), `${line}\n`);
const writeImageOf = (name: Name, layer: TestLayer): string =>
  writeImage(fileOf(name, 'image.tar'), busyboxImage(layer));

let lastVersion = 0;
const deployment = (flags = ''): string => `claudecluster deploy --yes --version ${++lastVersion}.0.0 ${flags}`;

async function expectStopped(name: Name, remedy: string, flags = ''): Promise<void> {
  const { code, stdout } = await attempt(name, deployment(flags));
  expect(stdout).toContain(remedy);
  expect(code).not.toBe(0);
}

function writeProjects(): void {
  for (const [name, lines] of Object.entries(projects) as [Name, string[]][]) {
    mkdirSync(fileOf(name, '.'));
    const manifest = [`name: ${name}`, `domain: ${domainOf(name)}`, 'soak: 1s', ...lines, ''];
    writeFileSync(fileOf(name, 'claudecluster.yaml'), manifest.join('\n'));
    if (lines.includes(run)) writeFileSync(fileOf(name, 'server.js'), server);
  }
  writeFileSync(fileOf('site', 'index.html'), 'hello\n');
  writeFileSync(fileOf('site', 'customers.csv'), 'ann\n');
  writeFileSync(fileOf('site', '.gitignore'), 'customers.csv\n');
  writeImageOf('php', { 'app/.env': 'TOKEN=not-a-real-token\n' });
  writeImageOf('wiki', { 'app/store/': {} });
}

/** What visitors get from the releases of 0.9.0, including what the new defaults would withhold. */
async function expectAsDeployed(): Promise<void> {
  for (const name of [...Object.keys(projects), 'staging']) {
    const answers = async (): Promise<void> => expect(await visit(name)).toBe(name === 'mailer' ? 'secret' : 'hello');
    await vi.waitFor(answers, { timeout: 120_000 * patience, interval: 1_000 });
  }
  expect(await visit('site', '/customers.csv')).toBe('ann');
  expect(await visit('notes', '/kept')).toBe('rose');
  expect(await visit('wiki', '/store/kept')).toBe('rose');
  expect(await visit('photos', '/kept')).toBe('newer');
  expect(await reachesPort()).toBe(true);
}

/** The laptop is another machine in the test's network. */
async function reachesPort(): Promise<boolean> {
  const get = `fetch('http://host1:3000', { signal: AbortSignal.timeout(5_000) })`;
  return (await laptop.run(['node', '--eval', get])).code === 0;
}

const asRoot = (script: string): Promise<string> => host.ok(['sh', '-ec', script], { timeoutMs });
const inShop = (sql: string): Promise<string> => asRoot(`claudecluster run shop -- psql -U postgres -qAtc "${sql}"`);

/** The files from which the volume was filled stay below its mount point. */
const putPhotosOnVolume = (): Promise<string> =>
  asRoot(`claudecluster run photos -- sh -c 'echo older > var/kept'
    claudecluster stop photos --yes
    cp -a ${photosData} /srv/volume; mount --bind /srv/volume ${photosData}
    claudecluster start photos --yes
    claudecluster run photos -- sh -c 'echo newer > var/kept'`);

const phones = (): Promise<string> => type('shop', "claudecluster run shop -- psql -qAtc 'SELECT phone FROM users'");

describe('a server of 0.9.0 with a service for each changed default', { timeout: timeoutMs }, () => {
  beforeAll(async () => {
    const archive = await clientOf(releaseNamed('0.9.0-59d584c6'));
    ({ fleet, laptop } = await startWithLaptop(1, { privateNetworks: true }));
    host = fleet.hosts[0] as Host;
    await offerPackages(host, ['postgresql']);
    copyFileSync(archive, join(laptop.home, 'older.tgz'));
    writeProjects();
    await type(
      'site',
      'git init --quiet; git add --all; git -c user.name=ann -c user.email=ann@site.test commit -qm site',
    );
    await type('.', 'npm install --global --prefix="$HOME/.local" --offline ~/older.tgz');
    await type('.', 'npm install --global --prefix="$HOME/older" --offline ~/older.tgz');
    await cacheRuntime(laptop);
    await type('shop', 'claudecluster setup root@host1 --yes');
    await type('mailer', 'printf secret | claudecluster secrets set mailer MAIL --yes');
    for (const name of Object.keys(projects) as Name[]) await type(name, deployment());
    await type('api', deployment('--env staging'));
    await type('notes', "claudecluster run notes -- sh -c 'echo rose > var/kept'");
    await type('wiki', "claudecluster run wiki -- sh -c 'echo rose > store/kept'");
    await type('shop', `claudecluster run shop -- psql -c "INSERT INTO users VALUES (1, '555')"`);
    await inShop(`CREATE COLLATION names (provider = icu, locale = 'en', version = '1');
      CREATE TABLE people (name text COLLATE names UNIQUE)`);
    await putPhotosOnVolume();
    await type('crm', deployment('--env copy'));
    await asRoot(`claudecluster run crm -- touch var/outbox
      claudecluster snapshots setup crm --repository /srv/crm --restore-file /root/crm.restore --yes`);
    ({ ca } = await localSite(host, 'shop.test'));
    await expectAsDeployed();
  }, 2 * timeoutMs);

  afterAll(() => fleet?.stop());

  it('fails no request of any service during the upgrade, and changes none of them', async () => {
    await laptop.installClient();
    await cacheRuntime(laptop);
    const withVisitors = ([domain, ...others]: string[]): Promise<unknown> =>
      domain === undefined
        ? type('shop', 'claudecluster setup --yes')
        : expectNoFailure(fleet, { hosts: [host], tls: { domain, ca }, perSecond: 10, files: ['/'] }, () =>
            withVisitors(others),
          );
    await withVisitors(domains);
    expect(await host.ok(['dpkg-query', '--show', 'claudecluster'])).not.toContain('0.9.0');
    await expectAsDeployed();
  });

  it('refuses no restart, stop, start or change of secrets', async () => {
    for (const name of ['site', 'php', 'open', 'admin', 'api-staging'])
      await type('.', `claudecluster restart ${name} --yes`);
    await type('.', 'claudecluster stop php --yes; claudecluster start php --yes');
    await type('.', 'printf tulip | claudecluster secrets set open TOKEN --yes');
    await expectAsDeployed();
  });

  it('deploys from the client of 0.9.0, and tells it to upgrade where a new field is needed', async () => {
    await type('notes', `~/older/bin/${deployment()}`);
    const { code, stdout } = await attempt('open', `~/older/bin/${deployment()}`);
    expect([code, stdout]).toEqual([3, expect.stringMatching(/upgrade.*publicPorts|publicPorts.*upgrade/is)]);
    await expectAsDeployed();
  });

  it('asks what becomes of an ignored file that the site serves', async () => {
    await expectStopped('site', '.claudeclusterignore');
    expect(await visit('site', '/customers.csv')).toBe('ann');
    writeFileSync(fileOf('site', '.claudeclusterignore'), 'customers.csv\n');
    await type('site', deployment());
    expect(await visit('site', '/customers.csv')).not.toContain('ann');
  });

  it('gives no visitor to an image that serves its .env', async () => {
    writeImageOf('php', { 'app/.env': 'TOKEN=not-a-real-token\n', 'app/index.html': 'second\n' });
    await expectStopped('php', '.env');
    expect(await visit('php')).toBe('hello');
    writeImageOf('php', { 'app/index.html': 'second\n' });
    await type('php', deployment());
    expect(await visit('php')).toBe('second');
  });

  it('asks for `publicPorts`, and keeps the port closed after a rollback to 0.9.0', async () => {
    await expectStopped('open', 'publicPorts');
    expect(await reachesPort()).toBe(true);
    addLine('open', 'publicPorts: []');
    await type('open', deployment());
    expect([await visit('open'), await reachesPort()]).toEqual(['hello', false]);
    await type('open', 'claudecluster rollback --yes');
    expect([await visit('open'), await reachesPort()]).toEqual(['hello', false]);
  });

  it('asks for `access` for a name under .internal', async () => {
    await expectStopped('admin', 'access: public');
    addLine('admin', 'access: public');
    await type('admin', deployment());
    expect(await visit('admin')).toBe('hello');
  });

  it('refuses an inherited address only in its environment', async () => {
    await type('api', deployment());
    await expectStopped('api', 'MAIL_HOST', '--env staging');
    edit('api', 'domain: staging.test', 'domain: staging.test, env: {MAIL_HOST: mail.example.com}');
    await type('api', deployment('--env staging'));
  });

  it('refuses a hidden variable only once its value changes', async () => {
    await type('mailer', deployment());
    edit('mailer', 'MAIL: old', 'MAIL: new');
    await expectStopped('mailer', 'MAIL');
  });

  it('keeps the files in `data`, also under another spelling', async () => {
    await type('notes', deployment());
    edit('wiki', 'data: [store]', 'data: [/app/store]');
    await type('wiki', deployment());
    expect([await visit('notes', '/kept'), await visit('wiki', '/store/kept')]).toEqual(['rose', 'rose']);
    await type('wiki', 'claudecluster rollback --yes');
    expect(await visit('wiki', '/store/kept')).toBe('rose');
  });

  it('counts the sessions that a deployment leaves behind, and names none', async () => {
    await visit('cms', '/login');
    const output = await type('cms', deployment());
    expect(output).toMatch(/1 file\s+in\s+sessions/);
    expect(output).not.toContain(sessionId);
  });

  it('deploys on a volume, and does not start on the outdated files below it', async () => {
    await type('photos', deployment());
    await asRoot(`claudecluster stop photos --yes; umount ${photosData}`);
    expect((await attempt('photos', 'claudecluster start --yes')).stdout).toContain('is not mounted');
    await asRoot(`mount --bind /srv/volume ${photosData}; claudecluster start photos --yes`);
    expect(await visit('photos', '/kept')).toBe('newer');
  });

  it("keeps the worker of a copy from production's data until `snapshots resume`", async () => {
    await type('crm', deployment());
    await type('.', 'claudecluster snapshots restore crm-copy --copy-of crm --yes');
    await type('crm', deployment('--env copy'));
    const log = (): Promise<string> => asRoot('claudecluster logs crm-copy');
    expect(await log()).not.toContain('mail sent');
    await type('.', 'claudecluster snapshots resume crm-copy --yes');
    await expect.poll(log, { timeout: 60_000 * patience, interval: 2_000 }).toContain('mail sent');
  });

  it('rebuilds the indexes of a changed collation at the next start of the database', async () => {
    await asRoot('systemctl restart claudecluster-postgres@shop');
    const version = (): Promise<string> => inShop("SELECT collversion FROM pg_collation WHERE collname = 'names'");
    await expect.poll(version, { timeout: 120_000 * patience, interval: 3_000 }).toMatch(/^\d+\.\d+/);
  });

  it('brings back a column that the migration of a failed release has dropped', async () => {
    edit('shop', createUsers, migration('ALTER TABLE users DROP phone'));
    edit('shop', run, 'run: node missing.js');
    await expectStopped('shop', 'snapshots restore shop', '--skip-rehearsal');
    await type('shop', 'claudecluster snapshots restore shop --yes');
    expect(await phones()).toContain('555');
  });

  it('prints no note when a manifest is deployed again', async () => {
    for (const name of ['site', 'php', 'open', 'admin', 'notes', 'wiki'] as const) {
      await type(name, deployment());
      expect(await type(name, deployment())).not.toMatch(/^(Note|Warning)\b/im);
    }
  });
});
