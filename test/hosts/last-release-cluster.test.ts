/**
 * The client of the last release sets up three servers and deploys to them. Under requests, its user upgrades with this
 * client, returns, tries a bad update, and lets an agent update. A pipeline keeps the old client. Each test continues
 * from the one before.
 */
import { copyFileSync, cpSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { readTextOrNull } from '../../src/base/files.ts';
import type { ScheduleView } from '../../src/deploy/service-api.ts';
import { patience } from '../support/patience.ts';
import { waitFor } from '../support/wait.ts';
import { connectAgent } from '../versions/support/agent.ts';
import { clientOf, packageOf } from '../versions/support/build.ts';
import { lastRelease } from '../versions/support/select-releases.ts';
import { installedOn, statusOf, waitUntilHealthy } from './support/cluster.ts';
import { behindProxy, expectNoFailure, fetchFrom, localSite, type Site, waitForSite } from './support/domains.ts';
import type { Fleet } from './support/fleet.ts';
import type { Host } from './support/host.ts';
import { cacheRuntime, type Laptop, startWithLaptop } from './support/laptop.ts';
import { architecture } from './support/packages.ts';
import { type App, greetingOf, waitForState, writeApp } from './support/services.ts';

const timeoutMs = 600_000 * patience;
const [from = ''] = lastRelease().name.split('-');

const manifest = {
  build: 'cp server.js built.js',
  runtime: 'none',
  run: 'node built.js',
  processes: { worker: { run: 'sleep 424242' } },
  schedule: { tick: { at: '* * * * *', run: 'test -f built.js' } },
};

describe(`three servers of ${from} with a domain, a worker, a schedule and a build`, { timeout: timeoutMs }, () => {
  let fleet: Fleet;
  let laptop: Laptop;
  let host1: Host;
  let site: Site;
  let first: App;
  let olderDaemon: string;

  async function run(...argv: string[]): Promise<string> {
    const { code, stdout, stderr } = await laptop.run(argv, { timeoutMs });
    if (!argv.includes('--json')) process.stdout.write(`$ ${argv.join(' ')}\n${stdout}${stderr}\n`);
    expect(code, stdout + stderr).toBe(0);
    return stdout;
  }

  const client = (...words: string[]): Promise<string> => run('claudecluster', ...words);
  const olderClient = (...words: string[]): Promise<string> => run('older/bin/claudecluster', ...words);

  async function deploy(by: typeof client): Promise<App> {
    const app = writeApp(host1, behindProxy('shop.test', { manifest }));
    cpSync(join(host1.root, app.dir), join(laptop.home, 'shop'), { recursive: true });
    await laptop.own();
    await by('deploy', 'shop', '--yes');
    return app;
  }

  /** Runs `setup` in a pipe, and expects a line about the update while the hosts still report it as running. */
  async function upgradeWithProgress(): Promise<void> {
    const ended = run('bash', '-o', 'pipefail', '-c', 'claudecluster setup --yes 2>&1 | tee setup.log');
    const log = (): string => readTextOrNull(join(laptop.home, 'setup.log')) ?? '';
    const progress = waitFor('the progress', () => /\| .*waiting for host\d/.test(log()), { timeoutMs, everyMs: 100 });
    await Promise.race([progress, ended]);
    expect((await statusOf(host1)).update).not.toBeNull();
    expect(await ended).toContain('(3 of 3 done)');
  }

  const onAll = <T>(ask: (host: Host) => Promise<T>): Promise<T[]> => Promise.all(fleet.hosts.map(ask));
  const underRequests = (work: () => Promise<unknown>) =>
    expectNoFailure(fleet, { hosts: fleet.hosts, tls: site, perSecond: 20 }, work);
  const processes = () => onAll((host) => host.ok(['pgrep', '--full', 'sleep 424242|node built.js']));
  const job = async (): Promise<ScheduleView> => JSON.parse(await client('jobs', 'shop', '--json'))[0];
  const expectServed = (app: App) => onAll(async (host) => expect(await fetchFrom(host, site)).toBe(greetingOf(app)));
  const expectPackage = (version: string) =>
    onAll(async (host) => expect(await host.ok(['dpkg-query', '--show', 'claudecluster'])).toContain(version));
  const daemons = (): string[] => [...new Set(fleet.hosts.map(installedOn))];

  beforeAll(async () => {
    const archive = await clientOf(lastRelease());
    const olderPackage = await packageOf(lastRelease(), architecture());
    ({ fleet, laptop } = await startWithLaptop(3));
    host1 = fleet.hosts[0] as Host;
    for (const host of fleet.hosts) copyFileSync(olderPackage, join(host.root, 'opt/older.deb'));
    copyFileSync(archive, join(laptop.home, 'older.tgz'));
    for (const prefix of ['.local', 'older'])
      await run('npm', 'install', '--global', `--prefix=/home/ann/${prefix}`, '--offline', './older.tgz');
    await cacheRuntime(laptop);
    await olderClient('setup', ...fleet.hosts.map(({ name }) => `root@${name}`), '--yes');
    olderDaemon = installedOn(host1);
    first = await deploy(olderClient);
    site = await localSite(host1, 'shop.test');
    await onAll((host) => waitForSite(host, site, first));
  }, 2 * timeoutMs);
  afterAll(() => fleet?.stop());

  it('setup upgrades packages and releases, loses no request, and restarts no process of the service', async () => {
    const before = await processes();
    expect(before).toEqual(fleet.hosts.map(() => expect.stringMatching(/^(\d+\n){2,}$/)));
    await laptop.installClient();
    await cacheRuntime(laptop);
    await underRequests(async () => {
      await upgradeWithProgress();
      await waitForState(host1, 'shop', 'healthy');
    });
    const { version, buildHash } = JSON.parse(await client('version', '--json'));
    expect(daemons()).toEqual([buildHash]);
    await expectPackage(version);
    expect(await processes()).toEqual(before);
  });

  it('the old client still builds, deploys, reads the log and rolls back', async () => {
    await underRequests(async () => {
      const second = await deploy(olderClient);
      await expectServed(second);
      expect(await olderClient('logs', 'shop')).toContain(`shop ${second.version} listens`);
      await olderClient('rollback', 'shop', '--yes');
      await expectServed(first);
    });
    await olderClient('status');
  });

  it(`the cluster returns from the committed update to the release and the package of ${from}`, async () => {
    await underRequests(async () => {
      await client('update', olderDaemon, '--yes');
      await onAll((host) => host.ok(['apt-get', 'install', '-qq', '-y', '--allow-downgrades', '/opt/older.deb']));
      await waitUntilHealthy(host1, 3);
      await expectServed(await deploy(client));
    });
    expect(daemons()).toEqual([olderDaemon]);
    await expectPackage(from);
  });

  it(`an update that crashes rolls back to ${from}, and a good one needs no newer package`, async () => {
    await underRequests(async () => {
      const ran = await host1.run(['claudecluster', 'update', '/packages/crash.tar.gz', '--yes'], { timeoutMs });
      expect([ran.code, daemons()], ran.stdout + ran.stderr).toEqual([4, [olderDaemon]]);
      await waitUntilHealthy(host1, 3);
      await run('ssh', 'root@host1', 'claudecluster update /packages/this-release.tar.gz --yes');
      await expectServed(await deploy(client));
    });
    expect(daemons()).toEqual([expect.not.stringMatching(olderDaemon)]);
  });

  it(`one MCP call without arguments updates all hosts from ${from}, and loses no request`, async () => {
    await underRequests(() => client('update', olderDaemon, '--yes'));
    await waitUntilHealthy(host1, 3);
    expect(daemons()).toEqual([olderDaemon]);
    const before = await processes();
    // Unlike `setup`, an update to a local release needs rsync on the laptop.
    copyFileSync(join(host1.root, 'usr/bin/rsync'), join(laptop.machine.root, 'usr/bin/rsync'));
    const server = ['claudecluster', 'mcp', '--release', '/packages/this-release.tar.gz', '--yes'];
    const agent = await connectAgent(laptop.command(server));
    onTestFinished(agent.close);
    await underRequests(async () => {
      expect(await agent.call('initiate_rolling_update')).toMatchObject({ outcome: 'committed' });
      await waitForState(host1, 'shop', 'healthy');
    });
    const progress = agent.progress.join('\n');
    process.stdout.write(`${progress}\n`);
    for (const { name } of fleet.hosts) expect(progress).toContain(`${name}: stable, committed`);
    expect(daemons()).toEqual([JSON.parse(await client('version', '--json')).buildHash]);
    expect(await processes()).toEqual(before);
  });

  it('the schedule has missed no run and continues, and no unit has failed', async () => {
    const before = (await job()).totals.succeeded;
    const hasRun = async (): Promise<boolean> => (await job()).totals.succeeded > before;
    await waitFor('the next run', hasRun, { timeoutMs: 150_000 * patience, everyMs: 2_000 });
    expect((await job()).runs.filter(({ state }) => !['succeeded', 'running'].includes(state))).toEqual([]);
    const failed = await onAll((host) =>
      host.ok(['systemctl', '--failed', '--no-legend', 'list-units', 'claudecluster*']),
    );
    expect(failed.join('')).toBe('');
  });
});
