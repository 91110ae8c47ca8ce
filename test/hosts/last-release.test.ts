/**
 * The client of the last release sets up a server with a shop and its layers, native modules, databases, snapshots, a
 * static site and an image. Its user upgrades while visitors place orders, turns rounds on, returns and upgrades again,
 * replaces the server, and later loses it. Each test continues from the one before. last-release-cluster.test.ts has
 * several servers.
 */
import { copyFileSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import type { ServiceView } from '../../src/deploy/service-api.ts';
import { roundsOf, untilCovered, untilWallClock } from '../apps/support/rounds-site.ts';
import { listImageFiles, sql as psql } from '../support/image-shop.ts';
import { patience } from '../support/patience.ts';
import { type Bucket, startBucket } from '../support/s3.ts';
import { waitFor } from '../support/wait.ts';
import { clientOf, packageOf } from '../versions/support/build.ts';
import { lastRelease } from '../versions/support/select-releases.ts';
import { installedOn, state } from './support/cluster.ts';
import { offerPackages } from './support/debian-archive.ts';
import { expectNoFailure, fetchFrom, localSite, type Site, waitForSite } from './support/domains.ts';
import type { Fleet } from './support/fleet.ts';
import type { Host } from './support/host.ts';
import { cacheRuntime, type Laptop, startWithLaptop } from './support/laptop.ts';
import { formOf, layersOn, releaseOn } from './support/layers.ts';
import { type Mirror, startMirror } from './support/mirror.ts';
import { architecture } from './support/packages.ts';
import { bootingAgain } from './support/reboots.ts';
import { pointAt, rolesSeenBy } from './support/retiring.ts';
import { type App, listServices, waitForState } from './support/services.ts';
import type { Tally } from './support/traffic.ts';
import {
  type Edition,
  lodashOf,
  redis,
  scriptOf,
  writeAdmin,
  writeBlog,
  writeNotes,
  writeShop,
} from './support/upgraded-projects.ts';

const timeoutMs = 600_000 * patience;
const eventually = <T>(read: () => Promise<T>) => expect.poll(read, { timeout: 120_000 * patience, interval: 2_000 });

const release = lastRelease();
const [from = ''] = release.name.split('-');
const login = 'ann:tulip-meadow';
const withSnapshots = ['shop', 'notes'] as const;

let fleet: Fleet;
let laptop: Laptop;
let bucket: Bucket;
let mirror: Mirror;
let host: Host;
let shop: Site;
let blog: Site;
/** The image, once it runs. */
let notes: Site | undefined;
let olderDaemon: string;
let older: App;
let admin: App;
let storedByOlder: Awaited<ReturnType<typeof readStored>>;
let releasedByOlder: Awaited<ReturnType<typeof readReleases>>;
/** The number of writes that visitors saw succeed. */
const acknowledged = { shop: 0, notes: 0 };
const savedByOlder = { shop: { id: '', acknowledged: 0 }, notes: { id: '', acknowledged: 0 } };
/** A minute since 1970 on the upgraded server, and the writes before it. */
let chosen: { minute: number; acknowledged: typeof acknowledged; orders: string };

async function setUp(): Promise<void> {
  const archive = await clientOf(release);
  const olderPackage = await packageOf(release, architecture());
  ({ fleet, laptop } = await startWithLaptop(4, { privateNetworks: true }));
  bucket = await startBucket(fleet);
  host = fleet.hosts[0] as Host;
  for (const one of fleet.hosts) await offerPackages(one, ['postgresql', 'redis-server']);
  copyFileSync(olderPackage, join(host.root, 'opt/older.deb'));
  mirror = await startMirror({ fleet });
  copyFileSync(archive, join(laptop.home, 'older.tgz'));
  older = await writeProjects(1);
  await type('npm install --global --prefix="$HOME/.local" --offline ~/older.tgz');
  expect(await type('claudecluster --version')).toContain(from);
  await cacheRuntime(laptop);
  await type('claudecluster setup root@host1 --yes; printf tulip | claudecluster secrets set shop TOKEN --yes');
  olderDaemon = installedOn(host);
  await mirror.configure(host);
  await type('claudecluster deploy --yes; claudecluster deploy ../blog --yes');
  shop = await localSite(host, 'shop.test');
  blog = { ...shop, domain: 'blog.test' };
  await waitForSite(host, shop, older);
  await waitForSite(host, blog, { name: 'blog', version: '1', dir: '' });
  await saveFirstSnapshot('shop');
}

async function saveFirstSnapshot(name: 'shop' | 'notes'): Promise<void> {
  const repository = `--repository ${bucket.url}/${name} --restore-file ~/${name}.restore`;
  await withVisitors(() => type(`claudecluster snapshots setup ${name} ${repository} --yes`, bucket.env));
  await type(`claudecluster snapshots save ${name}`);
  const { id } = JSON.parse(await type(`claudecluster snapshots list ${name} --json`)).snapshots[0];
  savedByOlder[name] = { id, acknowledged: acknowledged[name] };
}

/** Adds an image, with its own database and snapshots. */
async function setUpNotes(): Promise<void> {
  await writeNotes(laptop, host, 1);
  await type('claudecluster deploy ../notes --version 1.0.0 --yes');
  notes = { ...shop, domain: 'notes.test' };
  await waitForNotes();
  await runIn('notes', `touch files/photo; ${psql("INSERT INTO users (name) VALUES ('ann')")}`);
  await saveFirstSnapshot('notes');
  releasedByOlder = await readReleases();
  expect(releasedByOlder).toMatchObject({
    shop: { form: 'layered', lodash: lodashOf[1], native: '24', files: expect.stringMatching(/^[0-9a-f]{64} /) },
    notes: { mountPoint: [], files: expect.stringContaining('/usr/share/shop/7\n'), data: 'files/photo ann\n' },
  });
  expect(
    releasedByOlder.layers.map((ids) => ids.length),
    'Node.js and node_modules; /usr',
  ).toEqual([2, 1]);
}

/** Adds a service with a native module, Redis, a route and `access`, and a reboot schedule. */
async function setUpAdmin(): Promise<void> {
  admin = await writeAdmin(laptop, host);
  await type(`cd ../admin; claudecluster setup --yes; printf ${login} | claudecluster secrets set admin LOGIN --yes`);
  await type(`claudecluster deploy ../admin --yes; claudecluster run admin -- sh -c '${redis} SET kept rose'`);
  await type('claudecluster nodes reboot --if-needed --at "0 4 29 2 *" --accept-downtime --yes');
  const admits = async (): Promise<boolean> => (await visitAdmin('/', '--user', login)) === `admin ${admin.version}`;
  await waitFor('admin to accept the password', admits, { timeoutMs: 120_000, everyMs: 2_000 });
  storedByOlder = await readStored();
  expect(storedByOlder).toMatchObject({
    pages: [expect.stringMatching(/^HTTP\S+ 401/), `admin ${admin.version}`, 'tulip'],
    native: '24',
    redis: expect.stringMatching(/^redis:.*\nrose\n$/),
    schedule: { at: '0 4 29 2 *', ifNeeded: true },
  });
}

describe(`a server of ${from} with native modules, an image, databases and snapshots`, { timeout: timeoutMs }, () => {
  beforeAll(async () => {
    await setUp();
    await setUpAdmin();
    await setUpNotes();
  }, 2 * timeoutMs);

  afterAll(async () => {
    await mirror?.stop();
    await bucket?.stop();
    await fleet?.stop();
  });

  it('upgrades with `setup`, which loses no request, row or job, and restarts no database', async () => {
    const started = await sql('SELECT pg_postmaster_start_time()');
    expect(started).toMatch(/^\d{4}-/);
    await laptop.installClient();
    await cacheRuntime(laptop);
    const upgrade = async (): Promise<void> => {
      expect(await type('claudecluster setup --yes 2>&1')).not.toMatch(/leader|voter|nodes/i);
      await waitForServices();
    };
    await withVisitors(() => expectScheduleKept(upgrade));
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

  it('gets rounds from `snapshots setup`, without a failed request or a restart of a database', expectRounds);
  it(`returns to the release and the package of ${from}, and upgrades again, without a failed request`, expectReturn);

  it('keeps its native module, Redis, passwords, route, `access` and schedule through a reboot', expectStoredKept);

  it(`deploys both services, and rolls them back to the releases of ${from}, without a failed request`, async () => {
    const newer = await writeProjects(2);
    const pages = async (): Promise<string[]> => [await fetchFrom(host, shop), await fetchFrom(host, blog)];
    await withVisitors(async () => {
      await type('claudecluster deploy --yes; claudecluster deploy ../blog --yes');
      expect(await pages()).toEqual([`shop ${newer.version}`, 'blog 2']);
      expect(await fetchFrom(host, shop, '/lodash')).toBe(lodashOf[2]);
      await type('claudecluster rollback shop --yes; claudecluster rollback blog --yes');
      expect(await pages()).toEqual([`shop ${older.version}`, 'blog 1']);
    });
    await expectIntact();
  });

  it(`deploys the image with \`image.port\`, and rolls it back to ${from} without a failed request`, expectImagePort);
  it('still makes rounds, which cover a chosen minute between two orders', chooseMinute);
  it(`moves the releases of ${from} to a new server, and loses no request, row or job`, expectMove);
  it('runs all services on the new server after the old one is removed', expectRemoval);
  it('returns to the chosen minute on a bare server, with exactly the rows of that time', expectChosenMinute);

  it(`returns on a bare server from the snapshots and the restore files that ${from} wrote`, async () => {
    await replaceLostServer();
    for (const name of withSnapshots) {
      await type(`claudecluster snapshots restore ${name} ${savedByOlder[name].id} --from ~/${name}.restore --yes`);
      acknowledged[name] = savedByOlder[name].acknowledged;
    }
    await waitForRestoredSites();
    await type('claudecluster snapshots resume shop');
    expect(await sql('SELECT count(*), inet_client_addr() FROM orders')).toBe(`${acknowledged.shop}|127.0.0.1`);
    await withWrites(() => type('claudecluster snapshots save shop'));
    await expectIntact();
  });
});

async function expectRounds(): Promise<void> {
  const units = ['postgres@shop', 'postgres@notes', 'redis@shop'].map((unit) => `claudecluster-${unit}.service`);
  const starts = (): Promise<string> => host.ok(['systemctl', 'show', '--value', '--property=InvocationID', ...units]);
  const partsOf = async (name: string): Promise<string[]> => Object.keys((await roundsOf(laptop, name)).parts).sort();
  const before = await starts();
  expect(before.match(/\w{32}/g)).toHaveLength(units.length);
  await withVisitors(async () => {
    for (const name of withSnapshots) await type(`claudecluster snapshots setup ${name} --yes`);
    await untilCovered(laptop, withSnapshots, Date.now());
  });
  expect(await partsOf('shop')).toEqual(['files', 'log', 'redis']);
  expect(await partsOf('notes')).toEqual(['files', 'log', 'sqlite']);
  expect(await starts()).toBe(before);
  await expectIntact();
}

/** SQLite returns to the last round before a moment, so a round lies between the last write and the minute. */
async function chooseMinute(): Promise<void> {
  await untilCovered(laptop, withSnapshots, Date.now());
  const minute = thisMinute() + 1;
  chosen = { minute, acknowledged: { ...acknowledged }, orders: await sql(listOrders) };
  await untilWallClock(minute * 60_000);
  await withWrites(() => untilCovered(laptop, withSnapshots, Date.now()));
  await expectIntact();
}

async function expectChosenMinute(): Promise<void> {
  await replaceLostServer();
  const at = new Date(chosen.minute * 60_000).toISOString().slice(0, 16).replace('T', ' ');
  for (const name of withSnapshots)
    await type(`claudecluster snapshots restore ${name} --at '${at}' --from ~/${name}.restore --yes`);
  await waitForRestoredSites();
  expect(await sql(listOrders)).toBe(chosen.orders);
  expect(await lastScheduledMinute()).toBe(chosen.minute - 1);
  Object.assign(acknowledged, chosen.acknowledged);
  await expectImageAndLayers(notes as Site);

  // Files come from the next round, so they have the receipt of every row, and those of some later orders.
  const orders = chosen.orders.split('\n');
  expect(orders).toHaveLength(acknowledged.shop);
  expect((await fetchFrom(host, shop, '/receipts')).split('\n')).toEqual(expect.arrayContaining(orders));

  await type('claudecluster snapshots resume shop');
  await withWrites(() => type('claudecluster snapshots save shop'));
  expect(await sql('SELECT count(*) FROM orders')).toBe(`${acknowledged.shop}`);
  await eventually(() => sql('TABLE orders EXCEPT TABLE shipped')).toBe('');
}

const listOrders = 'SELECT id FROM orders ORDER BY id';

/** Cuts the power, and sets up the next host. The laptop keeps only its client and the restore files. */
async function replaceLostServer(): Promise<void> {
  await host.cutPower();
  host = fleet.hosts[fleet.hosts.indexOf(host) + 1] as Host;
  await type(`rm -rf ~/.config/claudecluster ~/*/*; claudecluster setup root@${host.name} --yes`);
}

/** A new cluster has its own CA. */
async function waitForRestoredSites(): Promise<void> {
  shop = await localSite(host, 'shop.test');
  notes = { ...shop, domain: 'notes.test' };
  await waitForSite(host, shop, older);
  await waitForNotes();
}

async function expectReturn(): Promise<void> {
  await withVisitors(async () => {
    await type(`claudecluster update ${olderDaemon} --yes --accept-downtime`);
    await type('ssh root@host1 apt-get install -qq -y --allow-downgrades /opt/older.deb');
    await waitForServices();
  });
  expect(installedOn(host)).toBe(olderDaemon);
  expect(await host.ok(['dpkg-query', '--show', 'claudecluster'])).toContain(from);
  await withVisitors(() => type('claudecluster restart shop --yes; claudecluster snapshots save shop'));
  await expectIntact();
  await withVisitors(() => type('claudecluster setup --yes').then(waitForServices));
  expect(installedOn(host)).not.toBe(olderDaemon);
  await expectIntact();
}

async function expectImagePort(): Promise<void> {
  const visit = (path: string): Promise<string> => fetchFrom(host, notes as Site, path);
  const pasta = async (): Promise<string> => (await host.run(['pgrep', '-f', '^/usr/bin/pasta'])).stdout;
  await writeNotes(laptop, host, 2);
  await withVisitors(async () => {
    await type('claudecluster deploy ../notes --version 2.0.0 --yes');
    expect([await visit('/'), await visit('/port')]).toEqual(['notes edition-2', '80']);
    expect(await pasta()).not.toBe('');
    expect(await runIn('notes', listNotesData)).toBe(releasedByOlder.notes.data);
    await type('claudecluster rollback notes --yes');
    expect(await visit('/')).toBe('notes edition-1');
  });
  await eventually(pasta).toBe('');
  await expectIntact();
}

/** The visitors keep the old address. The new server has no mirror, so it cannot build the shop again. */
async function expectMove(): Promise<void> {
  await withVisitors(async () => {
    await type('claudecluster setup root@host2 --name host1 --yes');
    // The blog has no data, so it starts there by itself.
    await eventually(() => healthyHostsOf('blog')).toEqual(['host1', 'host2']);
    await type('claudecluster nodes retire host1 --yes');
  });
  host = fleet.hosts[1] as Host;
  expect(await rolesSeenBy(laptop)).toEqual(['host1 worker', 'host2 voter']);
  for (const name of ['shop', 'admin', 'notes']) await eventually(() => healthyHostsOf(name)).toEqual(['host2']);
  await expectIntact();
}

async function healthyHostsOf(name: string): Promise<string[] | undefined> {
  const service = (await listServices(host)).find((one) => one.name === name);
  return service?.nodes
    .filter((one) => one.state === 'healthy')
    .map(({ nodeId }) => nodeId)
    .sort();
}

async function expectRemoval(): Promise<void> {
  const old = fleet.hosts[0] as Host;
  const minute = thisMinute();
  pointAt(laptop, ['shop.test', 'blog.test', 'admin.test', 'notes.test'], host.address);
  await old.ok(['rm', '/etc/claudecluster/operator/root.key']);
  await withVisitors(async () => {
    await type('claudecluster nodes retire host1 --yes');
    await old.cutPower();
    await type('claudecluster snapshots save shop; claudecluster snapshots save notes');
  });
  expect(await rolesSeenBy(laptop)).toEqual(['host2 voter']);
  expect(await readStored()).toEqual(storedByOlder);
  await eventually(lastScheduledMinute).toBeGreaterThan(minute);
  await type('claudecluster status --check');
  await expectIntact();
}

const thisMinute = (): number => Math.floor(Date.now() / 60_000);
const lastScheduledMinute = async (): Promise<number> => Number(await sql('SELECT max(id) FROM minutes'));

/** Expects one run of the scheduled job in every minute from before `work` until after it. */
async function expectScheduleKept(work: () => Promise<void>): Promise<void> {
  await eventually(lastScheduledMinute).toBeGreaterThan(0);
  const first = await lastScheduledMinute();
  await work();
  await eventually(lastScheduledMinute).toBeGreaterThan(thisMinute());
  const minutes = (await sql(`SELECT id - ${first} FROM minutes WHERE id >= ${first} ORDER BY id`)).split('\n');
  expect(minutes.map(Number)).toEqual([...minutes.keys()]);
  const [{ schedules }] = (await listServices(host)).filter(({ name }) => name === 'shop') as [ServiceView];
  expect(schedules).toMatchObject([{ totals: { failed: 0, skipped: 0, missed: 0, lost: 0 } }]);
}

async function reboot(): Promise<void> {
  await bootingAgain([host], async (down) => {
    await type('claudecluster nodes reboot --accept-downtime --yes --detach');
    await waitFor('the shutdown', () => down[0], { timeoutMs: 180_000, everyMs: 2_000 });
    await eventually(() => host.ok(['claudecluster', 'status', '--json'])).toMatch(/"update": ?null/);
  });
  await waitForServices();
}

async function expectStoredKept(): Promise<void> {
  expect(await readStored()).toEqual(storedByOlder);
  const [cookie = 'none=1'] = /__Host-[^;]+/.exec(await visitAdmin('/', '--include', '--user', login)) ?? [];
  expect(await visitAdmin('/token', '--cookie', cookie, '--oauth2-bearer', 'own')).toBe('tulip');
  await reboot();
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
    native: await visitAdmin('/native', '--user', login),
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

/** Writes the blog and the shop, and returns the shop. */
async function writeProjects(edition: Edition): Promise<App> {
  await writeBlog(laptop, edition);
  return writeShop(laptop, host, edition, mirror);
}

const sql = (query: string): Promise<string> => fetchFrom(host, shop, encodeURI(`/sql/${query}`));

const writesIn = ({ sent, failedPosts }: Tally): number => Math.floor(sent / 2) - failedPosts;

/** Expects that no request to the shop or the image fails during `work`, and counts their writes. */
async function withWrites(work: () => Promise<unknown>): Promise<void> {
  const writingTo = async (name: 'shop' | 'notes', tls: Site, during: () => Promise<unknown>): Promise<void> => {
    const tally = await expectNoFailure(fleet, { hosts: [host], tls, perSecond: 10, atLeast: 20 }, during);
    acknowledged[name] += writesIn(tally);
  };
  await writingTo('shop', shop, () => (notes ? writingTo('notes', notes, work) : work()));
}

/** Expects that no request to the shop, the image, the blog or its first script fails during `work`. */
async function withVisitors(work: () => Promise<unknown>): Promise<void> {
  const readers = { hosts: [host], tls: blog, perSecond: 20, files: ['/', scriptOf(1)] };
  await expectNoFailure(fleet, readers, () => withWrites(work));
}

/** Expects a receipt, a row and a finished job for each acknowledged order, the secret, and no failed unit. */
async function expectIntact(): Promise<void> {
  const receipts = (await fetchFrom(host, shop, '/receipts')).split('\n');
  const rows = new Set((await sql('TABLE orders')).split('\n'));
  expect(new Set(receipts).size).toBe(acknowledged.shop);
  expect(receipts.filter((id) => !rows.has(id))).toEqual([]);
  await eventually(() => sql('TABLE orders EXCEPT TABLE shipped')).toBe('');
  expect(await fetchFrom(host, shop, '/token')).toBe('tulip');
  expect(await host.ok(['systemctl', '--failed', '--no-legend', 'list-units', 'claudecluster*'])).toBe('');
  await expectImageAndLayers(notes as Site);
}

/** Expects a row for each write that the image has acknowledged, and the releases and layers of the older client. */
async function expectImageAndLayers(site: Site): Promise<void> {
  expect(await fetchFrom(host, site, '/count')).toBe(`${acknowledged.notes}`);
  // Newer releases may have added layers.
  const layers = releasedByOlder.layers.map((ids) => expect.arrayContaining(ids));
  expect(await readReleases()).toEqual({ ...releasedByOlder, layers });
  for (const name of ['shop', 'notes']) {
    await host.ok(['systemctl', 'start', `claudecluster-verify@${name}.service`]);
    expect(readdirSync(state(host, `services/${name}/data`))).not.toContain('damaged.json');
  }
}

const listNotesData = `echo files/* $(${psql('SELECT name FROM users')})`;

/** How the host stores the running releases of the shop and the image, and what their commands see. */
async function readReleases() {
  return {
    shop: {
      release: releaseOn(host, 'shop'),
      form: formOf(host, 'shop'),
      lodash: await fetchFrom(host, shop, '/lodash'),
      native: await fetchFrom(host, shop, '/native'),
      files: await runIn(
        'shop',
        'find node_modules -type f | sort | xargs sha256sum "$(which node)" | cut -c -64 | sha256sum',
      ),
    },
    notes: {
      release: releaseOn(host, 'notes'),
      mountPoint: readdirSync(state(host, 'services/notes/dist/_image/usr')),
      files: await runIn('notes', listImageFiles),
      data: await runIn('notes', listNotesData),
    },
    layers: [layersOn(host, 'shop'), layersOn(host, 'notes')],
  };
}

const runIn = (name: string, script: string): Promise<string> =>
  host.ok(['claudecluster', 'run', name, '--', 'sh', '-ec', script]);

const waitForNotes = (): Promise<void> =>
  waitForSite(host, notes as Site, { name: 'notes', version: 'edition-1', dir: '' });

async function waitForServices(): Promise<void> {
  for (const name of ['shop', 'blog', 'admin', 'notes']) await waitForState(host, name, 'healthy');
}
