/** `nodes retire` replaces the only server, under writes to its address. Each test continues from the one before. */
import { cpSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, expect, it, vi } from 'vitest';
import { parse, stringify } from 'yaml';
import type { ClusterStatus } from '../../src/cluster/control/status.ts';
import { generateOnce } from '../apps/support/project.ts';
import { repoRoot } from '../support/cli.ts';
import { busyboxImage, programFiles, writeImage } from '../support/images.ts';
import { readDocument } from '../support/manual.ts';
import { etcdMembers, state } from './support/cluster.ts';
import { offerPackages } from './support/debian-archive.ts';
import { fetchFrom, localSite, renewCertificate, type Site, servedSerial } from './support/domains.ts';
import type { Fleet } from './support/fleet.ts';
import type { Host } from './support/host.ts';
import { type Laptop, startWithLaptop } from './support/laptop.ts';
import { type Mirror, startMirror } from './support/mirror.ts';
import { boot, client, demotionFile, has, interrupt, pointAt, rolesSeenBy, timeoutMs } from './support/retiring.ts';
import { withClient } from './support/traffic.ts';

vi.setConfig({ testTimeout: timeoutMs, hookTimeout: timeoutMs });
const example = 'contrib/examples/parts';
const domains = ['shop.test', 'ledger.test', 'notes.test'];
const rootKey = 'etc/claudecluster/operator/root.key';
const retire = 'nodes retire host1 --yes';
let fleet: Fleet;
let laptop: Laptop;
let mirror: Mirror;
let [old, fresh] = [] as unknown as [Host, Host];
let shop: Site;
/** The items of all orders that a service has confirmed. Each begins with its domain. */
const accepted: string[] = [];

const cc = (words: string, code?: number, cwd = '.'): Promise<string> => client(laptop, words, code, { cwd });
const home = (path: string): string => join(laptop.home, path);
const eventually = <T>(read: () => Promise<T>) => expect.poll(read, { timeout: timeoutMs / 4, interval: 1_000 });
const visit = (host: Host, domain: string, path: string): Promise<string> => fetchFrom(host, { ...shop, domain }, path);

/** A server that takes orders like the example. `store` and `list` are the bodies of async functions. */
const orderServer = (first: string, store: string, list: string): string => `${first}
  const store = async (item) => { ${store} };
  const list = async () => { ${list} };
  const answer = async (request) => {
    if (request.method === 'POST') return store((await require('node:stream/consumers').json(request)).item).then(() => '');
    return request.url === '/all' ? list() : process.env.CLAUDECLUSTER_NODE + ' ' + process.env.API_KEY;
  };
  const server = require('node:http').createServer((request, response) =>
    answer(request).then((text) => response.end(text), (error) => response.writeHead(500).end(String(error))));
  server.listen(process.env.PORT, '127.0.0.1');
  process.on('SIGTERM', () => server.close(() => process.exit(0)));`;

function writeProject(name: string, manifest: object): void {
  mkdirSync(home(name), { recursive: true });
  writeFileSync(
    home(`${name}/claudecluster.yaml`),
    stringify({ name, domain: `${name}.test`, soak: '1s', ...manifest }),
  );
}

function writeLedger(): void {
  const releaseCommand = ['psql', '-c', 'CREATE TABLE IF NOT EXISTS orders (item text)'];
  writeProject('ledger', { run: 'node server.js', database: 'postgres', requires: ['API_KEY'], releaseCommand });
  const psql = `const run = require('node:util').promisify(require('node:child_process').execFile);
    const psql = async (sql) => (await run('psql', [process.env.DATABASE_URL, '-Atc', sql])).stdout;`;
  const store = `await psql("INSERT INTO orders VALUES ('" + item + "')")`;
  writeFileSync(home('ledger/server.js'), orderServer(psql, store, "return psql('SELECT item FROM orders')"));
}

/** The image has the host's Node.js, which includes SQLite. */
function writeNotes(): void {
  writeProject('notes', { image: { archive: 'image.tar' }, data: ['storage'] });
  const open = `const db = new (require('node:sqlite').DatabaseSync)('storage/notes.db');
    db.exec('PRAGMA journal_mode=WAL; CREATE TABLE IF NOT EXISTS orders (item)');`;
  const store = "db.prepare('INSERT INTO orders VALUES (?)').run(item)";
  const list = "return db.prepare('SELECT item FROM orders').all().map(({ item }) => item).join('\\n')";
  const server = { path: 'app/server.js', content: orderServer(open, store, list) };
  const files = [...programFiles(join(old.root, 'usr/lib/claudecluster/node')), server, { path: 'app/storage/' }];
  writeImage(home('notes/image.tar'), busyboxImage(files, { Cmd: ['node', 'server.js'] }));
}

async function writeParts(): Promise<void> {
  cpSync(join(repoRoot, example), laptop.home, { recursive: true });
  for (const part of ['api', 'site']) {
    const packageJson = readDocument(`${example}/${part}/package.json`);
    const locked = await generateOnce(`cat > package.json <<'END'\n${packageJson}END\nnpm install --package-lock-only`);
    await mirror.addProject(locked);
    cpSync(locked, home(part), { recursive: true });
  }
  const manifest = home('site/claudecluster.yaml');
  writeFileSync(manifest, readFileSync(manifest, 'utf8').replaceAll('example.com', 'shop.test'));
}

/** Runs `work` while visitors order at the host's address. Returns their failures, each of which begins with its time. */
async function withShoppers({ address }: Host, work: () => Promise<unknown>): Promise<string[]> {
  const sites = domains.map((domain) => ({ domain, onlyApi: domain !== shop.domain }));
  const program = new URL('../apps/support/shoppers-main.js', import.meta.url);
  const options = { address, ca: shop.ca, sites, everyMs: 1_000 };
  const result = await withClient<Record<'accepted' | 'failures', string[]>>(fleet, program, options, work);
  process.stdout.write(`${result.accepted.length} orders were accepted, and ${result.failures.length} failed\n`);
  for (const domain of domains) expect(result.accepted.join()).toContain(`${domain}/`);
  accepted.push(...result.accepted);
  return result.failures;
}

/** The example's worker ships an order after its job has passed through Redis. */
async function expectAllOrders(): Promise<void> {
  const shipped = ['claudecluster', 'run', 'api', '--', 'psql', '-Atc', 'SELECT item FROM orders WHERE shipped'];
  await eventually(async () => {
    const lists = [
      await fresh.ok(shipped),
      await visit(fresh, 'ledger.test', '/all'),
      await visit(fresh, 'notes.test', '/all'),
    ];
    const stored = new Set(lists.join('\n').split('\n'));
    return accepted.filter((item) => !stored.has(item));
  }).toEqual([]);
}

async function deployLedger(version: string): Promise<void> {
  writeFileSync(home('ledger/version'), version);
  await cc(`deploy ledger --version ${version} --yes`);
}

beforeAll(async () => {
  ({ fleet, laptop } = await startWithLaptop(2, { privateNetworks: true }));
  [old, fresh] = fleet.hosts as [Host, Host];
  for (const host of fleet.hosts) await offerPackages(host, ['postgresql', 'redis-server']);
  mirror = await startMirror({ fleet });
  await writeParts();
  await laptop.own();
  await cc('setup root@host1 --name prod --yes', 0, 'api');
  await mirror.configure(old);
  writeLedger();
  writeNotes();
  await laptop.own();
  await client(laptop, 'secrets set ledger API_KEY --yes', 0, { input: 'tulip-4711', cwd: 'ledger' });
  for (const name of ['api', 'site', 'ledger', 'notes']) await cc(`deploy ${name} --yes`);
  shop = await localSite(old, 'shop.test');
  pointAt(laptop, domains, old.address);
}, 2 * timeoutMs);
afterAll(async () => {
  await mirror?.stop();
  await fleet?.stop();
});

it('setup adds the new server, and one refused service keeps all others where they are', async () => {
  await eventually(() => visit(old, 'notes.test', '/')).toContain('host1');
  const envFile = join(old.root, 'etc/claudecluster/services/notes.env');
  mkdirSync(dirname(envFile), { recursive: true });
  const failures = await withShoppers(old, async () => {
    await cc('setup root@host2 --name prod --yes');
    await cc('operator create ci --role deployer > ci.yaml');
    writeFileSync(envFile, 'ONLY_HERE=1\n');
    expect(await cc(retire, 3)).toContain('notes.env');
    rmSync(envFile);
    const { steps } = JSON.parse(
      (await laptop.run(['claudecluster', 'nodes', 'retire', 'host1', '--dry-run', '--json'], { timeoutMs })).stdout,
    );
    expect(steps.map((step: { do: string }) => step.do).join(' ')).toMatch(
      /^packages mark( move){3} promote demote save backup$/,
    );
  });
  expect(failures).toEqual([]);
  expect([has(old, 'etc/claudecluster/retirement.json'), has(fresh, 'usr/lib/postgresql')]).toEqual([false, false]);
});

it('visitors of the old address fail only while that server has no power, which it loses between two voters', async () => {
  const outage = { from: '', until: '' };
  let output = '';
  const failures = await withShoppers(old, async () => {
    await interrupt(
      laptop,
      retire,
      () => has(old, demotionFile),
      () => {
        outage.from = new Date().toISOString();
        return old.cutPower();
      },
    );
    await boot(laptop, old);
    for (const domain of domains.slice(1)) await eventually(() => visit(old, domain, '/')).toContain('host2');
    await eventually(() => visit(old, shop.domain, '/api/health')).toBe('ok');
    outage.until = new Date().toISOString();
    expect(await cc('setup root@host1 root@host2 --yes', 3)).toContain('claudecluster nodes retire host1');
    output = await cc(retire);
  });
  expect(failures.filter((one) => one < outage.from || one > outage.until)).toEqual([]);
  await expectAllOrders();
  for (const domain of domains) expect(output).toContain(`${domain}, change A 10.77.0.1 to 10.77.0.2`);
  expect(output).toContain(`Copy /${rootKey} from host1`);

  // The printed lines correct the file of CI.
  expect(output).toContain("operator's files of ci,");
  const corrections = parse((output.match(/^ +(addresses|nodes): .*/gm) ?? []).join('\n'));
  writeFileSync(home('ci.yaml'), stringify({ ...parse(readFileSync(home('ci.yaml'), 'utf8')), ...corrections }));
  await cc('services --config ci.yaml');
});

it('the old server is a worker without the store and the keys of the CAs', async () => {
  for (const machine of [laptop, old, fresh])
    expect(await rolesSeenBy(machine)).toEqual(['host1 worker', 'host2 voter']);
  expect(await etcdMembers(fresh)).toMatchObject([{ name: 'host2' }]);
  const files = await old.ok(['find', state(old, 'node/data').slice(old.root.length)]);
  expect(files).not.toMatch(/issuing\.json|\/etcd\/|\/peer\//);
  expect((await old.run(['claudecluster', 'token', 'create'])).stderr).toContain('viewer');
  expect(await fresh.ok(['claudecluster', 'backup', 'verify'])).not.toBe('');
  expect(await visit(old, 'ledger.test', '/')).toBe('host2 tulip-4711');
});

it('setup, deployments and certificates work while the old server forwards', async () => {
  const failures = await withShoppers(old, async () => {
    expect(await cc('setup root@host1 root@host2 --yes')).toContain('prod is up to date');
    await deployLedger('2.0.0');
    await renewCertificate([fresh, old], 'ledger.test');
    for (const host of [old, fresh]) await host.ok(['claudecluster', 'node', 'renew']);
  });
  expect(failures).toEqual([]);
  expect(await servedSerial(old, 'ledger.test')).toBe(await servedSerial(fresh, 'ledger.test'));
});

it('both servers take an update while the old one forwards', async () => {
  await laptop.installClient('99.0.0');
  expect(await withShoppers(old, () => cc('setup --yes'))).toEqual([]);
  const { nodes }: ClusterStatus = JSON.parse(await fresh.ok(['claudecluster', 'status', '--json']));
  expect(nodes.map(({ role, release }) => `${role} ${release?.version}`)).toEqual(['worker 99.0.0', 'voter 99.0.0']);
});

it('the second run removes the node only after DNS has changed and the root key is stored', async () => {
  expect(await cc(retire, 3)).toContain('shop.test still resolves to host1 (10.77.0.1)');
  pointAt(laptop, domains, fresh.address, 'fd77::1');
  expect(await cc(retire, 3)).toContain('shop.test still resolves to host1 (fd77::1)');
  pointAt(laptop, domains, fresh.address);
  const refused = await cc(retire, 3);
  expect(refused).toContain('root key is still there');
  expect(refused).not.toContain('resolves');
  rmSync(join(old.root, rootKey));
  const failures = await withShoppers(fresh, async () => {
    expect(await cc(retire)).toContain('The old copies of the data stay on that machine');
    expect(await cc('setup root@host1 root@host2 --yes')).toContain('root@host1 was retired from this cluster');
  });
  expect(failures).toEqual([]);
  expect(await rolesSeenBy(laptop)).toEqual(['host2 voter']);
  expect(await old.ok(['find', '/var/lib/private/claudecluster-services', '-name', 'notes.db'])).toContain('notes.db');
});

it('everything works without the old server, also after a reboot of the new one', async () => {
  await old.cutPower();
  await fresh.reboot();
  await eventually(() => visit(fresh, shop.domain, '/api/health')).toBe('ok');
  await eventually(() => visit(fresh, 'ledger.test', '/')).toBe('host2 tulip-4711');
  await eventually(() => visit(fresh, 'notes.test', '/')).toContain('host2');
  await eventually(() => rolesSeenBy(laptop)).toEqual(['host2 voter']);
  const failures = await withShoppers(fresh, async () => {
    await deployLedger('3.0.0');
    await renewCertificate([fresh], shop.domain);
    await fresh.ok(['claudecluster', 'backup', 'save']);
    await cc('operator create ann > ann.yaml');
    expect(await cc('setup --yes')).not.toContain('host1');
  });
  expect(failures).toEqual([]);
  await expectAllOrders();
});
