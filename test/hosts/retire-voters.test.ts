/** `nodes retire` hands over the vote of the only voter, and of one of three. Each test continues from the one before. */
import { cpSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it, vi } from 'vitest';
import { etcdMembers } from './support/cluster.ts';
import { behindProxy, expectNoFailure, localSite, type Site, waitForSite } from './support/domains.ts';
import type { Fleet } from './support/fleet.ts';
import type { Host } from './support/host.ts';
import { type Laptop, startWithLaptop } from './support/laptop.ts';
import { boot, client, demotionFile, has, interrupt, pointAt, rolesSeenBy, timeoutMs } from './support/retiring.ts';
import { type App, writeApp } from './support/services.ts';

vi.setConfig({ testTimeout: timeoutMs, hookTimeout: timeoutMs });
const domain = 'shop.test';
let fleet: Fleet;
let laptop: Laptop;
let [host1, host2, host3, host4] = [] as unknown as [Host, Host, Host, Host];
let app: App;
let site: Site;

const cc = (words: string, code?: number): Promise<string> => client(laptop, words, code);
const configOf = (host: Host): string => readFileSync(join(host.root, 'etc/claudecluster/config.yaml'), 'utf8');
const serving = (host: Host, work: () => Promise<unknown>) =>
  expectNoFailure(fleet, { hosts: [host], tls: site, perSecond: 5 }, work);
const expectRoles = (...roles: string[]) =>
  expect.poll(() => rolesSeenBy(laptop), { timeout: timeoutMs, interval: 2_000 }).toEqual(roles);

beforeAll(async () => {
  ({ fleet, laptop } = await startWithLaptop(4));
  [host1, host2, host3, host4] = fleet.hosts as [Host, Host, Host, Host];
  await cc('setup root@host1 --name prod --yes');
  app = writeApp(host1, behindProxy(domain));
  cpSync(join(host1.root, app.dir), join(laptop.home, 'shop'), { recursive: true });
  await laptop.own();
  await cc(`deploy shop --version ${app.version} --yes`);
  site = await localSite(host1, domain);
  pointAt(laptop, [domain], host1.address);
});
afterAll(() => fleet?.stop());

it('the only node can neither retire nor give up its vote', async () => {
  expect(await cc('nodes retire host1 --yes', 3)).toContain('add the new server first');
  expect((await host1.run(['claudecluster', 'node', 'demote'])).stderr).toContain('it is the only voter');
});

it('a closed port of etcd refuses the retirement before anything changes', async () => {
  await cc('setup root@host2 --name prod --yes');
  await waitForSite(host2, site, app);
  fleet.shut(host2, 2380);
  expect(await cc('nodes retire host1 --yes', 3)).toContain('cannot reach it at 10.77.0.2 on TCP port 2380');
  fleet.heal(host2);
  expect(has(host1, 'etc/claudecluster/retirement.json')).toBe(false);
});

it('the vote moves although the new server loses power as a voter, and the user presses Ctrl-C', async () => {
  const retire = 'nodes retire host1 --yes';
  await serving(host1, async () => {
    const isPromoted = (): boolean =>
      configOf(host2).includes('role: voter') && !has(host2, 'etc/claudecluster/operator/promotion.json');
    await interrupt(laptop, retire, isPromoted, () => host2.cutPower());
    await boot(laptop, host2);
    const output = await interrupt(
      laptop,
      retire,
      () => has(host1, demotionFile),
      (signal) => signal('SIGINT'),
    );
    expect(output).toContain('the retirement of host1 was interrupted');
    await cc(retire);
  });
  await expectRoles('host1 worker', 'host2 voter');
  expect(await etcdMembers(host2)).toMatchObject([{ name: 'host2' }]);
});

it('a service on both servers does not block the removal', async () => {
  pointAt(laptop, [domain], host2.address);
  await serving(host2, () => cc('nodes retire host1 --accept-loss --yes'));
  await expectRoles('host2 voter');
  expect(await host1.ok(['ss', '-ltnH'])).not.toMatch(/:(80|443|7420) /);
});

it('one of three voters hands its vote only to a worker', async () => {
  await cc('setup root@host3 root@host4 --name prod --yes');
  expect(await cc('nodes retire host2 --yes', 2)).toContain('--to with one of host3, host4');
  expect(await cc('nodes retire host2 --to host3 --yes', 3)).toContain('only 2 of 3 voters would remain');
  rmSync(join(host1.root, 'etc/claudecluster/retirement.json'));
  await cc('setup root@host1 --name prod --yes');
  for (const host of [host1, host3, host4]) await waitForSite(host, site, app);
  await serving(host2, () => cc('nodes retire host2 --to host1 --yes'));
  await expectRoles('host1 voter', 'host2 worker', 'host3 voter', 'host4 voter');
  expect(await cc('setup --yes')).toContain('prod is up to date');
});

it('a worker leaves once its address is out of DNS', async () => {
  pointAt(laptop, [domain], host2.address, host3.address);
  expect(await cc('nodes retire host2 --yes', 3)).toContain('shop.test still resolves to host2 (10.77.0.2)');
  pointAt(laptop, [domain], host3.address);
  await serving(host3, () => cc('nodes retire host2 --yes'));
  await expectRoles('host1 voter', 'host3 voter', 'host4 voter');
});
