/**
 * A server of 0.9.0 runs a shop whose native module only Node.js 24 loads, and is upgraded. The hosts have no Node.js
 * of their own. Each test continues from the one before.
 */
import { copyFileSync, cpSync, mkdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import type { Major } from '../../scripts/lib/runtime.js';
import { patience } from '../support/patience.ts';
import { type Bucket, startBucket } from '../support/s3.ts';
import { waitFor } from '../support/wait.ts';
import { clientOf, packageOf } from '../versions/support/build.ts';
import { releaseNamed } from '../versions/support/select-releases.ts';
import { behindProxy, expectNoFailure, fetchFrom, localSite, type Site } from './support/domains.ts';
import type { Fleet } from './support/fleet.ts';
import type { Host } from './support/host.ts';
import { cacheRuntime, type Laptop, startWithLaptop } from './support/laptop.ts';
import { nativeAddon } from './support/native-addon.ts';
import { architecture } from './support/packages.ts';
import { bootingAgain } from './support/reboots.ts';
import { change, expectCommitted, listServices, writeApp } from './support/services.ts';

const timeoutMs = 600_000 * patience;
const eventually = <T>(read: () => Promise<T>) => expect.poll(read, { timeout: 120_000 * patience, interval: 1_000 });

const previous = releaseNamed('0.9.0-59d584c6');

let fleet: Fleet;
let laptop: Laptop;
let bucket: Bucket;
let host: Host;
let site: Site;
let snapshotOf090: string;

/** Runs a line in the home directory on the laptop, and returns all of its output. */
async function type(line: string, env = {}): Promise<string> {
  const { code, stdout, stderr } = await laptop.run(['sh', '-ec', line], { env, timeoutMs });
  process.stdout.write(`$ ${line}\n${stderr}${stdout}\n`);
  expect(code, stderr + stdout).toBe(0);
  return line.endsWith('--json') ? stdout : stderr + stdout;
}

/** Writes the next version of an application, which answers /node with the major version that runs it. */
async function writeProject(name: string, addon?: Major, fields: object = {}): Promise<void> {
  const first = addon && "process.dlopen({ exports: {} }, 'node_modules/addon/addon.node');";
  const last = `
    const [handle] = server.listeners('request');
    server.removeAllListeners('request').on('request', (request, response) =>
      request.url === '/node' ? response.end(process.versions.node.split('.')[0]) : handle(request, response));`;
  const app = writeApp(host, behindProxy(`${name}.test`, { manifest: { ...fields }, first: first ?? '', last }));
  const dir = join(laptop.home, name);
  rmSync(dir, { recursive: true, force: true });
  cpSync(join(host.root, app.dir), dir, { recursive: true });
  if (addon !== undefined) {
    mkdirSync(join(dir, 'node_modules/addon'), { recursive: true });
    copyFileSync(await nativeAddon(addon), join(dir, 'node_modules/addon/addon.node'));
  }
  await laptop.own();
}

const writeShop = (addon: Major): Promise<void> =>
  writeProject('shop', addon, { data: ['uploads'], releaseCommand: 'node -e "require(\'addon/addon.node\')"' });
const nodeOf = (name: string): Promise<string> => fetchFrom(host, { ...site, domain: `${name}.test` }, '/node');
const keepPackagedRelease = (to: string): Promise<string> =>
  host.ok(['cp', '-a', '/usr/lib/claudecluster/release', to]);
const withVisitors = (work: () => Promise<unknown>) =>
  expectNoFailure(fleet, { hosts: [host], tls: site, perSecond: 10, atLeast: 20 }, work);

describe("the package's two versions of Node.js", { timeout: timeoutMs }, () => {
  beforeAll(async () => {
    const [client] = await Promise.all([clientOf(previous), nativeAddon(24), nativeAddon(26)]);
    ({ fleet, laptop } = await startWithLaptop(3, { privateNetworks: true }));
    bucket = await startBucket(fleet);
    host = fleet.hosts[0] as Host;
    copyFileSync(client, join(laptop.home, 'older.tgz'));
    await writeShop(24);
    await type('npm install --global --prefix="$HOME/.local" --offline ~/older.tgz');
    await cacheRuntime(laptop);
    await type('cd shop; claudecluster setup root@host1 --yes; claudecluster deploy --yes');
    await keepPackagedRelease('/root/older');
    site = await localSite(host, 'shop.test');
    await waitFor('the shop on Node.js 24', async () => (await nodeOf('shop')) === '24', { timeoutMs, everyMs: 1_000 });
    const repository = `--repository ${bucket.url}/shop --restore-file ~/shop.restore`;
    await type(`claudecluster snapshots setup shop ${repository} --yes; claudecluster snapshots save shop`, bucket.env);
    snapshotOf090 = JSON.parse(await type('claudecluster snapshots list shop --json')).snapshots[0].id;
    await laptop.installClient();
    await cacheRuntime(laptop);
  }, 2 * timeoutMs);

  afterAll(async () => {
    await bucket?.stop();
    await fleet?.stop();
  });

  it('this client deploys to the cluster of 0.9.0, where the release gets 24', async () => {
    await writeProject('blog');
    expect(await type('claudecluster deploy blog --yes')).not.toContain('Node.js changes');
    await eventually(() => nodeOf('blog')).toBe('24');
  });

  it('`setup` brings the daemon to 26, fails no request, and asks for no reboot', async () => {
    await withVisitors(() => type('cd shop; claudecluster setup --yes'));
    const daemon = '"/proc/$(systemctl show --value --property=MainPID claudecluster)/exe" --version';
    expect(await host.ok(['sh', '-c', `${daemon}; /usr/lib/claudecluster/node --version`])).toMatch(/^v26.*\nv26/);
    expect(await change(host, 'nodes', 'reboot', '--if-needed')).toMatchObject({ unchanged: true, code: 0 });
    expect([await nodeOf('shop'), await nodeOf('blog')]).toEqual(['24', '24']);
  });

  it('a new release gets 26, also in its commands and snapshot tests, and a rollback returns to 24', async () => {
    await writeShop(26);
    await withVisitors(async () => {
      expect(await type('claudecluster deploy shop --yes')).toContain('Node.js changes from 24 to 26 on host1');
      expect(await nodeOf('shop')).toBe('26');
      expect(await type('claudecluster run shop -- node --version')).toMatch(/^v26\./m);
      await type('claudecluster snapshots save shop; claudecluster snapshots test shop');
      expect(await type('claudecluster rollback shop --yes')).toContain('Node.js changes from 26 to 24 on host1');
    });
    expect(await nodeOf('shop')).toBe('24');
  });

  it('a new release with a native module for 24 stays on 24', async () => {
    await writeShop(24);
    const output = await type('claudecluster deploy shop --yes');
    expect(output).toContain('stays on Node.js 24');
    expect(output).not.toContain('Node.js changes');
    expect(await nodeOf('shop')).toBe('24');
    await type('claudecluster rollback shop --yes');
  });

  it('a build without its own Node.js runs on 26, and so does its release', async () => {
    await writeProject('blog', undefined, { runtime: 'none', build: 'node --version | grep ^v26' });
    await type('claudecluster deploy blog --yes');
    expect(await nodeOf('blog')).toBe('26');
  });

  it('a release for 26 does not prevent the return to 0.9.0, and keeps its version there', async () => {
    expectCommitted(await change(host, 'update', '/root/older'));
    await type('claudecluster restart blog --yes');
    expect(JSON.parse(await type('claudecluster status --json')).nodes).toMatchObject([
      { release: { version: '0.9.0' } },
    ]);
    expect([await nodeOf('shop'), await nodeOf('blog')]).toEqual(['24', '26']);
  });

  it('every release gets 24 after a downgrade of the package', async () => {
    await keepPackagedRelease('/root/newer');
    copyFileSync(await packageOf(previous, architecture()), join(host.root, 'root/older.deb'));
    await host.ok(['dpkg', '--install', '/root/older.deb'], { timeoutMs });
    await type('claudecluster restart blog --yes');
    expect([await nodeOf('shop'), await nodeOf('blog')]).toEqual(['24', '24']);
  });

  it("on the package of 0.9.0, this release's daemon and commands run on its own Node.js", async () => {
    expectCommitted(await change(host, 'update', '/root/newer'));
    expect(await host.ok(['/usr/lib/claudecluster/node', '--version'])).toMatch(/^v24/);
    expect(await host.ok(['runuser', '-u', 'claudecluster', '--', 'claudecluster', 'self-test'])).toContain('Node 26.');
    await type('claudecluster setup --yes');
  });

  it('each release keeps its version through a reboot', async () => {
    await bootingAgain([host], async (down) => {
      await type('claudecluster nodes reboot --accept-downtime --yes --detach');
      await waitFor('the shutdown', () => down[0], { timeoutMs: 180_000, everyMs: 2_000 });
      await eventually(() => host.ok(['claudecluster', 'status', '--json'])).toMatch(/"update": ?null/);
    });
    await eventually(async () => [await nodeOf('shop'), await nodeOf('blog')]).toEqual(['24', '26']);
  });

  it('each release keeps its version through a move to a new server', async () => {
    await type('claudecluster setup root@host2 --name host1 --yes');
    host = fleet.hosts[1] as Host;
    const blog = async () => (await listServices(host)).find(({ name }) => name === 'blog')?.nodes;
    await eventually(blog).toMatchObject([{ state: 'healthy' }, { state: 'healthy' }]);
    await type('claudecluster nodes retire host1 --yes');
    await eventually(async () => [await nodeOf('shop'), await nodeOf('blog')]).toEqual(['24', '26']);
  });

  it('the snapshot that 0.9.0 took runs on 24 on a bare server', async () => {
    for (const lost of fleet.hosts.slice(0, 2)) await lost.cutPower();
    host = fleet.hosts[2] as Host;
    await type('rm -r ~/.config/claudecluster; claudecluster setup root@host3 --yes');
    await type(`claudecluster snapshots restore shop ${snapshotOf090} --from ~/shop.restore --yes`);
    site = await localSite(host, 'shop.test');
    await eventually(() => nodeOf('shop')).toBe('24');
  });
});
