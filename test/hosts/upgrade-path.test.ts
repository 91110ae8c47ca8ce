/**
 * A server of an old release has a service with a secret and data. Its user tries this release, is refused, and
 * upgrades through the previous one. The tests of each group share their server, and run in order.
 */
import { copyFileSync, cpSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { downgradeThroughAdvice, previousRelease, upgradeThroughAdvice } from '../../src/base/previous-release.ts';
import { patience } from '../support/patience.ts';
import { clientOf, packageOf } from '../versions/support/build.ts';
import { lastRelease, releaseNamed } from '../versions/support/select-releases.ts';
import { installedOn, waitUntilHealthy } from './support/cluster.ts';
import { behindProxy, expectNoFailure, fetchFrom, localSite, type Site, waitForSite } from './support/domains.ts';
import type { Fleet } from './support/fleet.ts';
import type { Host, Ran } from './support/host.ts';
import { cacheRuntime, type Laptop, startWithLaptop } from './support/laptop.ts';
import { architecture } from './support/packages.ts';
import { type App, greetingOf, waitForState, writeApp } from './support/services.ts';

const timeoutMs = 600_000 * patience;
const installedClient = '~/.local/lib/node_modules/claudecluster';

/** /kept answers with the secret, and with a file that only the first start writes. */
const last = `
  if (!fs.existsSync('uploads/first')) fs.writeFileSync('uploads/first', version);
  const [routes] = server.listeners('request');
  server.off('request', routes).on('request', (request, response) => {
    if (request.url !== '/kept') return routes(request, response);
    response.end(process.env.TOKEN + ' ' + fs.readFileSync('uploads/first'));
  });`;

/** Prints the package, its files, the releases, and the processes of the daemon and the service. */
const describeServer = `
  dpkg-query --status claudecluster
  find /usr/lib/claudecluster -type f -printf '%p %i %s %T@\\n' | sort | sha256sum
  readlink /var/lib/claudecluster/dist; ls /var/lib/claudecluster/releases
  systemctl show --property=MainPID claudecluster.service; pgrep --full 'node [s]erver.js'`;

describe.each(['0.5.0-0c338abc', '0.8.0-5ce70289'])('a server of %s', { timeout: timeoutMs }, (name) => {
  const [from = ''] = name.split('-');
  let fleet: Fleet;
  let laptop: Laptop;
  let host: Host;
  let site: Site;
  let first: App;
  let oldDaemon: string;
  let clusterId: string;

  /** Runs a line on the laptop. Its output has both streams. */
  async function attempt(line: string): Promise<Ran> {
    const ran = await laptop.run(['sh', '-ec', `exec 2>&1; ${line}`], { timeoutMs });
    process.stdout.write(`$ ${line}\n${ran.stdout}\n`);
    return ran;
  }

  async function type(line: string): Promise<string> {
    const { code, stdout } = await attempt(line);
    expect(code, stdout).toBe(0);
    return stdout;
  }

  async function installClient(archive: string): Promise<void> {
    copyFileSync(archive, join(laptop.home, 'client.tgz'));
    await type('npm install --global --prefix="$HOME/.local" --offline ~/client.tgz');
    await cacheRuntime(laptop);
  }

  async function writeShop(): Promise<App> {
    const app = writeApp(host, behindProxy('shop.test', { manifest: { data: ['uploads'], overlap: true }, last }));
    cpSync(join(host.root, app.dir), join(laptop.home, 'shop'), { recursive: true });
    await laptop.own();
    return app;
  }

  const underRequests = (work: () => Promise<unknown>): Promise<unknown> =>
    expectNoFailure(fleet, { hosts: [host], tls: site, perSecond: 10 }, work);

  async function expectIntact(app: App): Promise<void> {
    expect(await fetchFrom(host, site)).toBe(greetingOf(app));
    expect(await fetchFrom(host, site, '/kept')).toBe(`tulip ${first.version}`);
    expect(await host.ok(['systemctl', '--failed', '--no-legend', 'list-units', 'claudecluster*'])).toBe('');
  }

  async function expectRefusal(line: string, code: number, advice: string): Promise<void> {
    const before = await host.ok(['sh', '-ec', describeServer]);
    const ran = await attempt(line);
    expect.soft([ran.code, ran.stdout.replace(/\s+/g, ' ')], line).toEqual([code, expect.stringContaining(advice)]);
    expect.soft(await host.ok(['sh', '-ec', describeServer]), line).toBe(before);
  }

  async function expectVersion(version: string): Promise<void> {
    expect(await host.ok(['dpkg-query', '--show', 'claudecluster'])).toContain(version);
    expect(JSON.parse(await type('claudecluster status --json')).nodes).toMatchObject([{ release: { version } }]);
  }

  beforeAll(async () => {
    const archive = await clientOf(releaseNamed(name));
    const oldPackage = await packageOf(releaseNamed(name), architecture());
    ({ fleet, laptop } = await startWithLaptop(1));
    host = fleet.hosts[0] as Host;
    copyFileSync(oldPackage, join(host.root, 'opt/old.deb'));
    await installClient(archive);
    first = await writeShop();
    await type('claudecluster setup root@host1 --yes; printf tulip | claudecluster secrets set shop TOKEN --yes');
    await type('claudecluster deploy shop --yes');
    site = await localSite(host, 'shop.test');
    await waitForSite(host, site, first);
    await expectVersion(from);
    oldDaemon = installedOn(host);
    const { id } = JSON.parse(await host.ok(['claudecluster', 'backup', 'save', '--json']));
    await host.ok(['cp', `/var/lib/claudecluster/node/data/backups/${id}.db`, '/root/old.db']);
    clusterId = JSON.parse(await type('claudecluster status --json')).cluster.id;
  }, 2 * timeoutMs);

  afterAll(() => fleet?.stop());

  it('is refused by `setup`, `update`, the client and the package, which change nothing', async () => {
    await laptop.installClient();
    const update = `update ${installedClient}/dist --yes --accept-downtime`;
    for (const words of ['setup --yes', update, 'deploy shop --yes', 'status'])
      await expectRefusal(`claudecluster ${words}`, 3, upgradeThroughAdvice);
    await expectRefusal('ssh root@host1 apt-get install -qq -y /packages/this.deb', 100, upgradeThroughAdvice);
    // The host's old command knows nothing of the way, and refers to `setup`.
    await host.ok(['dpkg-deb', '--extract', '/packages/this.deb', '/opt/new']);
    const onHost = 'claudecluster update /opt/new/usr/lib/claudecluster/release --yes --accept-downtime';
    await expectRefusal(`ssh root@host1 ${onHost}`, 3, 'run `claudecluster setup`');
    await expectIntact(first);
  });

  it('upgrades to the previous release as the refusal says, without a failed request', async () => {
    // The laptop reaches no registry. npm's archive has the `dist` and `dist-host` that `npm ci` builds in a clone.
    expect(upgradeThroughAdvice).toContain(`git checkout ${lastRelease().commit.slice(0, 8)}`);
    await installClient(await clientOf(lastRelease()));
    const [command] = /node \S+ setup/.exec(upgradeThroughAdvice) ?? [];
    await underRequests(() => type(`cd ${installedClient}; ${command} --yes`));
    await expectVersion(previousRelease.version);
    await expectIntact(first);
  });

  it('then upgrades to this release, deploys and rolls back, with its secret and its data', async () => {
    await laptop.installClient();
    await cacheRuntime(laptop);
    await underRequests(async () => {
      await type('claudecluster setup --yes');
      await expectVersion(JSON.parse(await type('claudecluster version --json')).version);
      await waitForState(host, 'shop', 'healthy');
      await expectIntact(first);
      const second = await writeShop();
      await type('claudecluster deploy shop --yes');
      await expectIntact(second);
      await type('claudecluster rollback shop --yes');
    });
    // The next test compares the processes, so the replaced one must have ended.
    const processes = (): Promise<string> => host.ok(['pgrep', '--count', '--full', 'node [s]erver.js']);
    await expect.poll(processes, { timeout: 60_000 * patience, interval: 500 }).toBe('1\n');
    await expectIntact(first);
  });

  it('refuses a direct return to its old release and its old package', async () => {
    await expectRefusal(`claudecluster update ${oldDaemon} --yes --accept-downtime`, 3, downgradeThroughAdvice);
    for (const [command, code] of [
      ['apt-get install -qq -y --allow-downgrades', 100],
      ['dpkg --install', 1],
    ] as const)
      await expectRefusal(`ssh root@host1 ${command} /opt/old.deb`, code, downgradeThroughAdvice);
    await expectIntact(first);
  });

  it('starts this release although `dist` was pointed to the old one', async () => {
    const current = installedOn(host);
    await host.ok(['systemctl', 'stop', 'claudecluster']);
    await host.ok(['test', '-f', `/var/lib/claudecluster/releases/${oldDaemon}/index.js`]);
    await host.ok(['ln', '-sfn', `releases/${oldDaemon}`, '/var/lib/claudecluster/dist']);
    await host.ok(['systemctl', 'start', 'claudecluster']);
    await waitUntilHealthy(host, 1);
    expect(await host.ok(['journalctl', '--merge', '--output=cat'])).toContain(
      `is older than ${previousRelease.version}`,
    );
    expect(installedOn(host)).toBe(current);
    await expectIntact(first);
  });

  it('is installed anew with this release, and recovers directly from its old backup', async () => {
    await type('claudecluster services remove shop --yes --keep-data');
    await host.ok(['sh', '-ec', 'systemctl stop claudecluster; apt-get purge -qq -y claudecluster']);
    await type(`claudecluster setup root@host1 --cluster-id ${clusterId} --yes`);
    await type('ssh root@host1 claudecluster recover --from-backup /root/old.db --yes');
    await waitUntilHealthy(host, 1);
    await type('claudecluster setup --yes');
    await expectVersion(JSON.parse(await type('claudecluster version --json')).version);
    const { services } = JSON.parse(await type('claudecluster services --json'));
    expect(services).toMatchObject([{ name: 'shop', release: { version: first.version } }]);
  });
});
