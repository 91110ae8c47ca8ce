/**
 * The client of an earlier release sets up a server with a shop, its database, snapshots and a static site. Its user
 * upgrades while visitors place orders, and later loses the server. Each test continues from the one before.
 */
import { copyFileSync, cpSync, mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import type { ServiceView } from '../../../src/deploy/service-api.ts';
import { patience } from '../../support/patience.ts';
import { type Bucket, startBucket } from '../../support/s3.ts';
import { waitFor } from '../../support/wait.ts';
import { clientOf, type Release } from '../../versions/support/build.ts';
import { offerPackages } from './debian-archive.ts';
import { behindProxy, expectNoFailure, fetchFrom, localSite, type Site, waitForSite } from './domains.ts';
import type { Fleet } from './fleet.ts';
import type { Host } from './host.ts';
import { type Laptop, startWithLaptop } from './laptop.ts';
import { bootingAgain } from './reboots.ts';
import { type App, listServices, waitForState, writeApp } from './services.ts';
import { type Tally, underTraffic } from './traffic.ts';

const timeoutMs = 600_000 * patience;
const eventually = <T>(read: () => Promise<T>) => expect.poll(read, { timeout: 120_000 * patience, interval: 2_000 });

const login = 'ann:tulip-meadow';
const redis = 'redis-cli --no-auth-warning -u "$REDIS_URL"';

const orders = 'CREATE TABLE IF NOT EXISTS orders (id serial PRIMARY KEY)';
const tableOfNumbers = (name: string): string => `CREATE TABLE IF NOT EXISTS ${name} (id integer PRIMARY KEY)`;

const manifest = {
  database: 'postgres',
  data: ['uploads'],
  releaseCommand: ['psql', '-c', orders],
};

/** From 0.7.0 on, each order is also a job in Redis, which a worker ships. A scheduled job records each minute. */
const withJobs = {
  redis: true,
  releaseCommand: ['psql', '-c', [orders, ...['shipped', 'minutes'].map(tableOfNumbers)].join(';')],
  processes: { worker: { run: 'sh worker.sh' } },
  schedule: {
    tick: {
      at: '* * * * *',
      run: ['psql', '-c', 'INSERT INTO minutes VALUES (floor(extract(epoch FROM now()) / 60))'],
    },
  },
};

/** A job leaves the queue only after its row is written. */
const worker = `
  while :; do
    id=$(${redis} LINDEX jobs 0 | grep -x '[0-9]*[0-9]') || { sleep 0.5; continue; }
    psql -qc "INSERT INTO shipped VALUES ($id) ON CONFLICT DO NOTHING" && ${redis} LREM jobs 1 "$id" >/dev/null
  done`;

/**
 * A POST is answered after it has become a row, a line in a file, and with Redis a job. /sql/QUERY uses the process's
 * own URL.
 */
const last = `
  import { execFile } from 'node:child_process';
  const [psql] = fs.readdirSync('/usr/lib/postgresql').map((major) => '/usr/lib/postgresql/' + major + '/bin/psql');
  const [routes] = server.listeners('request');
  server.off('request', routes).on('request', (request, response) => {
    const query = (sql, then) => execFile(psql, [process.env.DATABASE_URL, '-qAtc', sql], (error, rows, why) =>
      error ? response.writeHead(500).end(why) : then(rows));
    if (request.url === '/token') return response.end(process.env.TOKEN);
    if (request.url === '/receipts') return response.end(fs.readFileSync('uploads/receipts'));
    if (request.url.startsWith('/sql/')) return query(decodeURI(request.url.slice(5)), (rows) => response.end(rows));
    if (request.method !== 'POST') return routes(request, response);
    const enqueue = (id, then) => !process.env.REDIS_URL ? then() :
      execFile('redis-cli', ['--no-auth-warning', '-u', process.env.REDIS_URL, 'RPUSH', 'jobs', id.trim()], (_, length, why) =>
        Number(length) > 0 ? then() : response.writeHead(500).end(length + why));
    query('INSERT INTO orders DEFAULT VALUES RETURNING id', (id) => enqueue(id, () => {
      fs.appendFileSync('uploads/receipts', id);
      routes(request, response);
    }));
  });`;

let fleet: Fleet;
let laptop: Laptop;
let bucket: Bucket;
let host: Host;
let shop: Site;
let blog: Site;
let hasJobs: boolean;
let older: App;
let admin: App;
let storedByOlder: Awaited<ReturnType<typeof readStored>>;
/** The number of orders that visitors saw succeed. */
let acknowledged = 0;
let savedByOlder: { id: string; acknowledged: number };

async function setUp(release: Release, version: string): Promise<void> {
  const archive = await clientOf(release);
  hasJobs = version !== '0.6.0';
  ({ fleet, laptop } = await startWithLaptop(2, { privateNetworks: true }));
  bucket = await startBucket(fleet);
  host = fleet.hosts[0] as Host;
  for (const one of fleet.hosts) await offerPackages(one, ['postgresql', 'redis-server']);
  copyFileSync(archive, join(laptop.home, 'older.tgz'));
  older = await writeProjects(1);
  await type('npm install --global --prefix="$HOME/.local" --offline ~/older.tgz');
  expect(await type('claudecluster --version')).toContain(version);
  await type('claudecluster setup root@host1 --yes; printf tulip | claudecluster secrets set shop TOKEN --yes');
  await type('claudecluster deploy --yes; claudecluster deploy ../blog --yes');
  shop = await localSite(host, 'shop.test');
  blog = { ...shop, domain: 'blog.test' };
  await waitForSite(host, shop, older);
  await waitForSite(host, blog, { name: 'blog', version: '1', dir: '' });
  const repository = `--repository ${bucket.url}/shop --restore-file ~/shop.restore`;
  await withVisitors(() => type(`claudecluster snapshots setup shop ${repository} --yes`, bucket.env));
  await type('claudecluster snapshots save shop');
  savedByOlder = {
    id: JSON.parse(await type('claudecluster snapshots list shop --json')).snapshots[0].id,
    acknowledged,
  };
}

/** Adds what 0.6.0 lacks: a service with Redis, a route and `access`, and a reboot schedule. */
async function setUpAdmin(): Promise<void> {
  const fields = { redis: true, routes: { '/token': 'shop' }, access: { password: 'LOGIN' } };
  admin = writeApp(host, behindProxy('admin.test', { manifest: fields }));
  cpSync(join(host.root, admin.dir), join(laptop.home, 'admin'), { recursive: true });
  await laptop.own();
  await type(`cd ../admin; claudecluster setup --yes; printf ${login} | claudecluster secrets set admin LOGIN --yes`);
  await type(`claudecluster deploy ../admin --yes; claudecluster run admin -- sh -c '${redis} SET kept rose'`);
  await type('claudecluster nodes reboot --if-needed --at "0 4 29 2 *" --accept-downtime --yes');
  const admits = async (): Promise<boolean> => (await visitAdmin('/', '--user', login)) === `admin ${admin.version}`;
  await waitFor('admin to accept the password', admits, { timeoutMs: 120_000, everyMs: 2_000 });
  storedByOlder = await readStored();
  expect(storedByOlder).toMatchObject({
    pages: [expect.stringMatching(/^HTTP\S+ 401/), `admin ${admin.version}`, 'tulip'],
    redis: expect.stringMatching(/^redis:.*\nrose\n$/),
    schedule: { at: '0 4 29 2 *', ifNeeded: true },
  });
}

/** Declares the tests. Call it once in a file. */
export function describeUpgradedServer(release: Release): void {
  const [from = ''] = release.name.split('-');
  const title = `a server of ${from} with a database, snapshots and a static site`;
  describe(title, { timeout: timeoutMs }, () => declareTests(release, from));
}

function declareTests(release: Release, from: string): void {
  beforeAll(async () => {
    await setUp(release, from);
    if (from !== '0.6.0') await setUpAdmin();
  }, 2 * timeoutMs);

  afterAll(async () => {
    await bucket?.stop();
    await fleet?.stop();
  });

  it('upgrades with `setup`, which loses no request, row or job, and restarts no database', async () => {
    const started = await sql('SELECT pg_postmaster_start_time()');
    expect(started).toMatch(/^\d{4}-/);
    await laptop.installClient();
    await withVisitors(async () => {
      const upgrade = async (): Promise<void> => {
        expect(await type('claudecluster setup --yes 2>&1')).not.toMatch(/leader|voter|nodes/i);
        for (const name of ['shop', 'blog']) await waitForState(host, name, 'healthy');
      };
      await (hasJobs ? expectScheduleKept(upgrade) : upgrade());
    });
    const { version } = JSON.parse(await type('claudecluster version --json'));
    expect(version).not.toBe(from);
    expect(JSON.parse(await type('claudecluster status --json')).nodes).toMatchObject([{ release: { version } }]);
    expect(await host.ok(['dpkg-query', '--show', 'claudecluster'])).toContain(version);
    expect(await type('claudecluster setup --yes')).toContain('Nothing was changed.');
    expect(await sql('SELECT pg_postmaster_start_time()')).toBe(started);
    await expectIntact();
  });

  it(`saves and tests a snapshot of the database that ${from} has started`, async () => {
    await withVisitors(() => type('claudecluster snapshots save shop; claudecluster snapshots test shop'));
    await expectIntact();
  });

  if (from === '0.6.0') it('reaches its database over TCP after the restarts that `services` names', expectMoveToTcp);
  else it('keeps its Redis, passwords, route, `access` and reboot schedule, also through a reboot', expectStoredKept);

  it(`deploys both services, and rolls them back to the releases of ${from}, without a failed request`, async () => {
    const newer = await writeProjects(2);
    const pages = async (): Promise<string[]> => [await fetchFrom(host, shop), await fetchFrom(host, blog)];
    await withVisitors(async () => {
      await type('claudecluster deploy --yes; claudecluster deploy ../blog --yes');
      expect(await pages()).toEqual([`shop ${newer.version}`, 'blog 2']);
      await type('claudecluster rollback shop --yes; claudecluster rollback blog --yes');
      expect(await pages()).toEqual([`shop ${older.version}`, 'blog 1']);
    });
    await expectIntact();
  });

  it(`returns on a bare server from the snapshot and the restore file that ${from} wrote`, async () => {
    await host.cutPower();
    host = fleet.hosts[1] as Host;
    await type('rm -r ~/.config/claudecluster ./*; claudecluster setup root@host2 --yes');
    await type(`claudecluster snapshots restore shop ${savedByOlder.id} --from ~/shop.restore --yes`);
    shop = await localSite(host, 'shop.test');
    await waitForSite(host, shop, older);
    if (hasJobs) await type('claudecluster snapshots resume shop');
    acknowledged = savedByOlder.acknowledged;
    expect(await sql('SELECT count(*), inet_client_addr() FROM orders')).toBe(`${acknowledged}|127.0.0.1`);
    await withOrders(() => type('claudecluster snapshots save shop'));
    await expectIntact();
  });
}

/** Expects one run of the scheduled job in every minute from before `work` until after it. */
async function expectScheduleKept(work: () => Promise<void>): Promise<void> {
  const thisMinute = (): number => Math.floor(Date.now() / 60_000);
  const latest = async (): Promise<number> => Number(await sql('SELECT max(id) FROM minutes'));
  await eventually(latest).toBeGreaterThan(0);
  const first = await latest();
  await work();
  await eventually(latest).toBeGreaterThan(thisMinute());
  const minutes = (await sql(`SELECT id - ${first} FROM minutes WHERE id >= ${first} ORDER BY id`)).split('\n');
  expect(minutes.map(Number)).toEqual([...minutes.keys()]);
  const [{ schedules }] = (await listServices(host)).filter(({ name }) => name === 'shop') as [ServiceView];
  expect(schedules).toMatchObject([{ totals: { failed: 0, skipped: 0, missed: 0, lost: 0 } }]);
}

async function expectMoveToTcp(): Promise<void> {
  const named = async (): Promise<string[]> =>
    (await type('claudecluster services')).match(/(?<=`)\w+ restart [^`]+/g) ?? [];
  const [database, service] = ['systemctl restart claudecluster-postgres@shop', 'claudecluster restart shop'];
  await eventually(named).toEqual([database, service]);
  expect(await sql('SELECT inet_client_addr()')).toBe('');

  const traffic = { address: host.address, ports: [443], tls: shop, perSecond: 10, slowMs: 0 };
  const [tally] = (await underTraffic(fleet, traffic, () => type(`ssh root@host1 ${database}`))) as [Tally];
  countOrders(tally);
  expect(tally.failed, 'only requests that need the database may fail').toBe(tally.failedPosts);
  await withVisitors(async () => {
    await eventually(named).toEqual([service]);
    await type(`${service} --yes`);
  });
  await eventually(named).toEqual([]);
  expect(await sql('SELECT inet_client_addr()')).toBe('127.0.0.1');
  await type('claudecluster status --check');
  await expectIntact();
}

async function expectStoredKept(): Promise<void> {
  expect(await readStored()).toEqual(storedByOlder);
  const [cookie = 'none=1'] = /__Host-[^;]+/.exec(await visitAdmin('/', '--include', '--user', login)) ?? [];
  expect(await visitAdmin('/token', '--cookie', cookie, '--oauth2-bearer', 'own')).toBe('tulip');
  await bootingAgain([host], async (down) => {
    await type('claudecluster nodes reboot --accept-downtime --yes --detach');
    await waitFor('the shutdown', () => down[0], { timeoutMs: 180_000, everyMs: 2_000 });
    await eventually(() => host.ok(['claudecluster', 'status', '--json'])).toMatch(/"update": ?null/);
  });
  for (const name of ['shop', 'blog', 'admin']) await waitForState(host, name, 'healthy');
  expect(await readStored()).toEqual(storedByOlder);
  expect(await sql('SELECT inet_client_addr()')).toBe('127.0.0.1');
  await type('claudecluster status --check');
  await expectIntact();
}

const visitAdmin = (path: string, ...flags: string[]): Promise<string> =>
  fetchFrom(host, { ...shop, domain: 'admin.test' }, path, ...flags);

async function readStored() {
  const [refusal] = (await visitAdmin('/token', '--include')).split('\r');
  return {
    pages: [refusal, await visitAdmin('/', '--user', login), await visitAdmin('/token', '--user', login)],
    redis: await type(`claudecluster run admin -- sh -c 'printenv REDIS_URL; ${redis} GET kept'`),
    database: await type('claudecluster run shop -- printenv DATABASE_URL'),
    schedule: JSON.parse(await type('claudecluster status --json')).rebootSchedule,
  };
}

/** Runs a line in the shop's directory on the laptop, and returns its standard output. */
async function type(line: string, env = {}): Promise<string> {
  const { code, stdout, stderr } = await laptop.run(['sh', '-ec', line], { cwd: 'shop', env, timeoutMs });
  if (!line.endsWith('--json')) process.stdout.write(`$ ${line}\n${stderr}${stdout}\n`);
  expect(code, stderr + stdout).toBe(0);
  return stdout;
}

const scriptOf = (edition: number): string => `/assets/main-5f3a9c0${edition}.js`;

/** Writes the blog and the shop, and returns the shop. */
async function writeProjects(edition: number): Promise<App> {
  const app = writeApp(host, behindProxy('shop.test', { manifest: { ...manifest, ...(hasJobs && withJobs) }, last }));
  writeFileSync(join(host.root, app.dir, 'worker.sh'), worker);
  cpSync(join(host.root, app.dir), join(laptop.home, 'shop'), { recursive: true });
  const dir = join(laptop.home, 'blog');
  const fields = ['name: blog', 'static: public', 'assets: {/assets: public/assets}', 'domain: blog.test', 'soak: 1s'];
  rmSync(dir, { recursive: true, force: true });
  mkdirSync(join(dir, 'public/assets'), { recursive: true });
  writeFileSync(join(dir, 'claudecluster.yaml'), fields.join('\n'));
  writeFileSync(join(dir, 'public/index.html'), `blog ${edition}\n`);
  writeFileSync(join(dir, 'public', scriptOf(edition)), `show(${edition});\n`);
  await laptop.own();
  return app;
}

const sql = (query: string): Promise<string> => fetchFrom(host, shop, encodeURI(`/sql/${query}`));

function countOrders({ sent, failedPosts }: Tally): void {
  acknowledged += Math.floor(sent / 2) - failedPosts;
}

async function withOrders(work: () => Promise<unknown>): Promise<void> {
  countOrders(await expectNoFailure(fleet, { hosts: [host], tls: shop, perSecond: 10, atLeast: 20 }, work));
}

/** Expects that no request to the shop, the blog or its first script fails during `work`. */
async function withVisitors(work: () => Promise<unknown>): Promise<void> {
  const readers = { hosts: [host], tls: blog, perSecond: 20, files: ['/', scriptOf(1)] };
  await expectNoFailure(fleet, readers, () => withOrders(work));
}

/** Expects a receipt, a row and a finished job for each acknowledged order, the secret, and no failed unit. */
async function expectIntact(): Promise<void> {
  const receipts = (await fetchFrom(host, shop, '/receipts')).split('\n');
  const rows = new Set((await sql('TABLE orders')).split('\n'));
  expect(new Set(receipts).size).toBe(acknowledged);
  expect(receipts.filter((id) => !rows.has(id))).toEqual([]);
  if (hasJobs) await eventually(() => sql('TABLE orders EXCEPT TABLE shipped')).toBe('');
  expect(await fetchFrom(host, shop, '/token')).toBe('tulip');
  expect(await host.ok(['systemctl', '--failed', '--no-legend', 'list-units', 'claudecluster*'])).toBe('');
}
