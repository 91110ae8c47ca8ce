/**
 * The client of 0.5.0 sets up a cluster and deploys to it. Then its user installs this client, runs `setup`, and goes
 * on deploying, all under requests. The tests of each group share their hosts, and run in order.
 */
import { copyFileSync, cpSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { readTextOrNull } from '../../src/base/files.ts';
import type { ClusterStatus } from '../../src/cluster/control/status.ts';
import type { ScheduleView } from '../../src/deploy/service-api.ts';
import { patience } from '../support/patience.ts';
import { waitFor } from '../support/wait.ts';
import { clientOf } from '../versions/support/build.ts';
import { releaseNamed } from '../versions/support/select-releases.ts';
import { offerPackages } from './support/debian-archive.ts';
import { behindProxy, expectNoFailure, fetchFrom, localSite, type Site, waitForSite } from './support/domains.ts';
import type { Fleet } from './support/fleet.ts';
import type { Host } from './support/host.ts';
import { cacheRuntime, type Laptop, startWithLaptop } from './support/laptop.ts';
import { type App, greetingOf, waitForState, writeApp } from './support/services.ts';

const timeoutMs = 600_000 * patience;
const patiently = { timeoutMs: 150_000 * patience, everyMs: 2_000 };

const manifest = {
  build: 'mkdir public\ncp package.json public/app-1a2b3c4d.js\ncp server.js built.js',
  runtime: 'none',
  run: 'node built.js',
  processes: { worker: { run: 'sleep 424242' } },
  schedule: { tick: { at: '* * * * *', run: 'test -f built.js' } },
};

/** The route /text is long enough to be compressed. */
const last = `
  const [routes] = server.listeners('request');
  server.off('request', routes).on('request', (request, response) => {
    if (request.url !== '/text') return routes(request, response);
    response.setHeader('content-type', 'text/plain').end('text '.repeat(1000));
  });`;

describe.each([
  ['one server', 1],
  ['three servers', 3],
])('%s of 0.5.0 with a domain, a worker, a schedule and a build', { timeout: timeoutMs }, (_, count) => {
  let fleet: Fleet;
  let laptop: Laptop;
  let host1: Host;
  let site: Site;
  let older: App;

  async function client(...words: string[]): Promise<string> {
    const { code, stdout, stderr } = await laptop.run(['claudecluster', ...words], { timeoutMs });
    if (!words.includes('--json')) process.stdout.write(`$ claudecluster ${words.join(' ')}\n${stdout}${stderr}\n`);
    expect(code, stdout + stderr).toBe(0);
    return stdout;
  }

  async function deploy(more = {}): Promise<App> {
    const app = writeApp(host1, behindProxy('shop.test', { manifest: { ...manifest, ...more }, last }));
    cpSync(join(host1.root, app.dir), join(laptop.home, 'shop'), { recursive: true });
    await laptop.own();
    await client('deploy', 'shop', '--yes');
    return app;
  }

  /** Runs `setup` in a pipe, and expects a line about the update while the hosts still report it as running. */
  async function expectProgress(): Promise<void> {
    const log = join(laptop.home, 'setup.log');
    const ended = laptop.run(['bash', '-o', 'pipefail', '-c', 'claudecluster setup --yes 2>&1 | tee setup.log'], {
      timeoutMs,
    });
    const early = count === 1 ? /host1: healthy; checking/ : /\| .*waiting for host\d to be stable/;
    await waitFor('the progress', () => early.test(readTextOrNull(log) ?? ''), { timeoutMs, everyMs: 100 });
    const { update }: ClusterStatus = JSON.parse(await host1.ok(['claudecluster', 'status', '--json']));
    const { code, stdout } = await ended;
    process.stdout.write(`$ claudecluster setup --yes\n${stdout}\n`);
    expect([code, update?.outcome], stdout).toEqual([0, null]);
    if (count > 1) return expect(stdout).toContain('(3 of 3 done)');
    expect(stdout).toMatch(/installing the package.*copying and verifying.*restarting.*healthy;.*stable;.*is ready/s);
    expect(stdout).not.toMatch(/leader|voter|nodes|epoch/i);
  }

  const onAll = <T>(ask: (host: Host) => Promise<T>): Promise<T[]> => Promise.all(fleet.hosts.map(ask));
  const underRequests = (work: () => Promise<unknown>) =>
    expectNoFailure(fleet, { hosts: fleet.hosts, tls: site, perSecond: 20 }, work);
  const processes = () => onAll((host) => host.ok(['pgrep', '--full', 'sleep 424242|node built.js']));
  const job = async (): Promise<ScheduleView> => JSON.parse(await client('jobs', 'shop', '--json'))[0];
  const expectServed = (app: App) => onAll(async (host) => expect(await fetchFrom(host, site)).toBe(greetingOf(app)));

  beforeAll(async () => {
    const archive = await clientOf(releaseNamed('0.5.0-0c338abc'));
    ({ fleet, laptop } = await startWithLaptop(count));
    host1 = fleet.hosts[0] as Host;
    for (const host of fleet.hosts) {
      await host.ok(['dpkg', '--purge', 'restic', 'skopeo', 'passt']);
      await offerPackages(host, ['restic', 'skopeo', 'passt']);
    }
    copyFileSync(archive, join(laptop.home, 'older.tgz'));
    await laptop.run(['npm', 'install', '--global', '--prefix=/home/ann/.local', '--offline', './older.tgz']);
    expect(await client('--version')).toContain('0.5.0');
    await cacheRuntime(laptop);
    await client('setup', ...fleet.hosts.map(({ name }) => `root@${name}`), '--yes');
    older = await deploy();
    site = await localSite(host1, 'shop.test');
    await onAll((host) => waitForSite(host, site, older));
  }, 2 * timeoutMs);
  afterAll(() => fleet?.stop());

  it('setup upgrades packages and releases, loses no request, and restarts no process of the service', async () => {
    const before = await processes();
    expect(before).toEqual(fleet.hosts.map(() => expect.stringMatching(/^(\d+\n){2,}$/)));
    await laptop.installClient();
    await underRequests(async () => {
      await expectProgress();
      await waitForState(host1, 'shop', 'healthy');
    });
    const { version } = JSON.parse(await client('version', '--json'));
    const { nodes }: ClusterStatus = JSON.parse(await client('status', '--json'));
    expect(nodes.map(({ release }) => release?.version)).toEqual(fleet.hosts.map(() => version));
    await onAll(async (host) => expect(await host.ok(['dpkg-query', '--show', 'claudecluster'])).toContain(version));
    await onAll((host) => host.ok(['restic', 'version']));
    await onAll((host) => host.ok(['skopeo', '--version']));
    await onAll((host) => host.ok(['pasta', '--version']));
    expect(await processes()).toEqual(before);
    expect(await client('setup', '--yes')).toContain('Nothing was changed.');
  });

  it('the next build and a rollback to the release that 0.5.0 built lose no request', async () => {
    await underRequests(async () => {
      await expectServed(await deploy());
      await client('rollback', 'shop', '--yes');
      await expectServed(older);
    });
  });

  it('assets, redirect and compress work without a restart, and lose no request', async () => {
    await underRequests(async () => {
      const app = await deploy({ assets: { '/assets': 'public' }, redirect: ['www.shop.test'], compress: true });
      const expectAsset = async (host: Host): Promise<void> =>
        expect(await fetchFrom(host, site, '/assets/app-1a2b3c4d.js')).toContain(`"version":"${app.version}"`);
      await onAll(async (host) => {
        await expectAsset(host);
        expect(await fetchFrom(host, site, '/text', '--compressed', '--include')).toMatch(/content-encoding: gzip/i);
        const www = () => fetchFrom(host, { ...site, domain: 'www.shop.test' }, '/a?b', '--include');
        await waitFor('the certificate of www', async () => (await www()).startsWith('HTTP'), patiently);
        expect(await www()).toMatch(/ 308.*location: https:\/\/shop\.test\/a\?b/is);
      });
      await client('rollback', 'shop', '--yes');
      await expectServed(older);
      await onAll(expectAsset);
    });
  });

  it('the schedule has missed no run and continues, and no unit has failed', async () => {
    const before = (await job()).totals.succeeded;
    await waitFor('the next run', async () => (await job()).totals.succeeded > before, patiently);
    expect((await job()).runs.filter(({ state }) => !['succeeded', 'running'].includes(state))).toEqual([]);
    const failed = await onAll((host) =>
      host.ok(['systemctl', '--failed', '--no-legend', 'list-units', 'claudecluster*']),
    );
    expect(failed.join('')).toBe('');
  });
});
