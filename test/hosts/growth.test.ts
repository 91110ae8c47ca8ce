/** A cluster grows from one server to three with the hosts' own commands, and no request to its service fails. */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { patience } from '../support/patience.ts';
import { waitFor } from '../support/wait.ts';
import {
  etcdMembers,
  joinCluster,
  renumber,
  startCommand,
  state,
  statusOf,
  update,
  useHosts,
  waitUntilHealthy,
  waitUntilUpdated,
} from './support/cluster.ts';
import {
  behindProxy,
  expectNoFailure,
  fetchFrom,
  localSite,
  proxyPackages,
  renewCertificate,
  type Site,
  waitForSite,
} from './support/domains.ts';
import type { Host } from './support/host.ts';
import { memoryOf } from './support/memory.ts';
import { type App, deployGood, expectCommitted, recoverAfterFailures, setSecret } from './support/services.ts';

const domain = 'shop.test';
const secretRoute = `
  const [others] = server.listeners('request');
  server.off('request', others).on('request', (request, response) =>
    request.url === '/secret' ? response.end(process.env.API_KEY) : others(request, response));`;

describe('a cluster that begins as one server', { timeout: 400_000 * patience }, () => {
  const { hosts, at, fleet } = useHosts(3, { voters: 0, also: proxyPackages });
  recoverAfterFailures(hosts);
  let site: Site;
  let app: App;

  const cli = (host: Host, ...words: string[]): Promise<string> => host.ok(['claudecluster', ...words]);
  const deployShop = (host: Host): Promise<App> => deployGood(host, behindProxy(domain, { last: secretRoute }));
  const serving = (count: number, work: () => Promise<unknown>) =>
    expectNoFailure(fleet(), { hosts: hosts.slice(0, count), tls: site, perSecond: 10 }, work);
  const token = (role: string): Promise<string> => cli(at(0), 'token', 'create', '--role', role);
  const promoteWords = ['claudecluster', 'node', 'promote', '--token-file'];
  const nodeOf = async (host: Host) => (await statusOf(at(0))).nodes.find(({ nodeId }) => nodeId === host.name);
  const peerUrls = async (): Promise<string[]> => (await etcdMembers(at(0))).flatMap(({ peerURLs }) => peerURLs);
  const configOf = (host: Host): string => readFileSync(join(host.root, 'etc/claudecluster/config.yaml'), 'utf8');

  it('deploys on a loopback address, within 250 MB', async () => {
    const output = await cli(at(0), 'init', '--advertise', '127.0.0.1', '--public-address', '192.0.2.1');
    expect(output).toContain('One server is a complete cluster');
    app = await deployShop(at(0));
    expectCommitted(await setSecret(at(0), 'shop', 'API_KEY', 'from the first day'));
    site = await localSite(at(0), domain);
    await waitForSite(at(0), site, app);
    const memory = await waitFor('a measurement', () => memoryOf(at(0)), { timeoutMs: 10_000 });
    process.stdout.write(`after a deployment:\n${memory.table}\n`);
    expect(await nodeOf(at(0))).toMatchObject({ publicAddresses: ['192.0.2.1'] });
    expect(await cli(at(0), 'status')).toMatch(/^shop +\S+ +healthy +https:.*^host1 +healthy /ms);
    expect(memory.pssMb, memory.table).toBeLessThanOrEqual(250);
  });

  it('updates, rolls a bad update back, saves a backup and renews its certificates', async () => {
    await serving(1, async () => {
      const plan = await cli(at(0), 'update', '/packages/good-1.tar.gz', '--dry-run');
      expect(plan).toContain('Services keep running');
      expect(plan).not.toMatch(/quorum|downtime/i);
      const good = await update(at(0), 'good-1');
      expect(good.outcome, good.ran.stdout + good.ran.stderr).toBe('committed');
      const bad = await update(at(0), 'crash');
      expect(bad.outcome, bad.ran.stdout + bad.ran.stderr).toBe('rolled-back');
      await waitUntilHealthy(at(0), 1);
      await cli(at(0), 'backup', 'save');
      await cli(at(0), 'node', 'renew');
    });
  });

  it('changes its address and its public addresses', async () => {
    await serving(1, async () => {
      const moved = JSON.parse(await cli(at(0), 'node', 'readvertise', at(0).address));
      expect(moved).toMatchObject({ address: '10.77.0.1:7420', workers: [] });
      expect(await peerUrls()).toEqual(['https://10.77.0.1:2380']);
      expect(JSON.parse(await cli(at(0), 'node', 'public-address', '192.0.2.7', '2001:db8::7')).changed).toBe(true);
      const isReported = async (): Promise<boolean> => JSON.stringify(await nodeOf(at(0))).includes('2001:db8::7');
      await waitFor('the new public addresses', isReported, { timeoutMs: 20_000, everyMs: 1_000 });
    });
  });

  it('is joined by a worker, which gets the service, its secret and its certificate', async () => {
    await serving(1, async () => {
      const joined = await joinCluster(at(1), at(0), await token('worker'), '--public-address', '192.0.2.2');
      expect(joined.code, joined.stderr).toBe(0);
      await cli(at(0), 'nodes', 'label', 'host2', 'zone=b');
      await waitFor('its own instance', async () => (await fetchFrom(at(1), site, '/echo/0')).startsWith('host2'), {
        timeoutMs: 90_000,
        everyMs: 1_000,
      });
      await waitUntilUpdated(at(1), at(0));
      const refused = await at(0).run(['claudecluster', 'node', 'readvertise', '127.0.0.1']);
      expect([refused.code, refused.stderr]).toEqual([3, expect.stringContaining('host2 could not reach host1')]);
    });
  });

  it('boots at another address, moves there, and says what the worker has to run', async () => {
    await at(0).cutPower();
    await at(0).boot();
    await renumber(at(0), at(0).address, '10.77.0.101');
    at(0).address = '10.77.0.101';
    await at(0).ok(['systemctl', 'restart', '--no-block', 'claudecluster']);
    await waitForSite(at(0), site, app);
    await serving(2, async () => {
      const { workers } = JSON.parse(await cli(at(0), 'node', 'readvertise', at(0).address));
      expect(await peerUrls()).toEqual(['https://10.77.0.101:2380']);
      expect(workers).toMatchObject([{ nodeId: 'host2' }]);
      await at(1).ok(workers[0].command.split(' '));
      await waitUntilHealthy(at(0), 2);
    });
    // Without an instance of its own, the worker's proxy has only the new address to forward to.
    await at(1).ok(['systemctl', 'stop', 'claudecluster-process-*@shop.service']);
    const servedBy = (name: string) => async () => (await fetchFrom(at(1), site, '/echo/0')).startsWith(name);
    await waitFor('a forwarded request', servedBy('host1'), { timeoutMs: 60_000, everyMs: 1_000 });
    await at(1).ok(['systemctl', 'restart', 'claudecluster-service@shop']);
    await waitFor('its own instance', servedBy('host2'), { timeoutMs: 60_000, everyMs: 1_000 });
  });

  it('keeps a working worker if its promotion is refused or fails', async () => {
    const before = configOf(at(1));
    await serving(2, async () => {
      const refused = await at(1).run([...promoteWords, '-'], { input: await token('worker') });
      expect(refused.stderr).toContain('this token is for workers');
      fleet().shut(at(1), 2380);
      const failed = await at(1).run([...promoteWords, '-', '--timeout', '10s'], { input: await token('voter') });
      fleet().heal(at(1));
      expect([failed.code, failed.stderr]).toEqual([3, expect.stringContaining('is a worker again')]);
    });
    expect(await nodeOf(at(1))).toMatchObject({ role: 'worker', healthy: true });
    expect(await etcdMembers(at(0))).toHaveLength(1);
    expect([configOf(at(1)), existsSync(state(at(1), 'node/data/issuing.json'))]).toEqual([before, false]);
    expect((await at(1).run(['claudecluster', 'token', 'create'])).stderr).toContain('viewer');
  });

  it('promotes the worker, although the command is killed once', async () => {
    writeFileSync(join(at(1).root, 'root/token'), await token('voter'));
    await serving(2, async () => {
      const command = startCommand(at(1), [...promoteWords, '/root/token']);
      await waitFor("a voter's configuration", () => configOf(at(1)).includes('role: voter'), {
        timeoutMs: 60_000,
        everyMs: 5,
      });
      await command.signal('KILL');
      await command.ended;
      expect(JSON.parse(await at(1).ok([...promoteWords, '/root/token']))).toMatchObject({ changed: true });
      expect(JSON.parse(await at(1).ok([...promoteWords, '/root/token']))).toMatchObject({ changed: false });
    });
    expect(await etcdMembers(at(1))).toMatchObject([{ isLearner: false }, { isLearner: false }]);
    expect(await nodeOf(at(1))).toMatchObject({ role: 'voter', publicAddresses: ['192.0.2.2'] });
    expect(await cli(at(1), 'nodes')).toContain('zone=b');
    const plan = await at(0).run(['claudecluster', 'update', '/packages/good-2.tar.gz', '--dry-run']);
    expect(plan.stdout + plan.stderr).toContain('--accept-downtime');
  });

  it('is joined by a third voter, which the promoted one admits', async () => {
    await serving(2, async () => {
      const joined = await joinCluster(at(2), at(1), await cli(at(1), 'token', 'create', '--role', 'voter'));
      expect(joined.code, joined.stderr).toBe(0);
      await waitUntilUpdated(at(2), at(0));
      await waitUntilHealthy(at(0), 3);
      await waitFor('its own instance', async () => (await fetchFrom(at(2), site, '/echo/0')).startsWith('host3'), {
        timeoutMs: 90_000,
        everyMs: 1_000,
      });
    });
  });

  it('deploys and issues certificates from the same CA when its first server is cut off', async () => {
    const others = hosts.slice(1);
    for (const host of others) fleet().cut(at(0), host);
    await expectNoFailure(fleet(), { hosts: others, tls: site, perSecond: 10 }, async () => {
      const hasMovedOn = async (): Promise<boolean> => {
        const { cluster, nodes } = await statusOf(at(1));
        return /host[23]/.test(cluster.leader ?? '') && nodes[0]?.status === 'offline';
      };
      await waitFor('another leader', hasMovedOn, { timeoutMs: 90_000, everyMs: 1_500 });
      app = await deployShop(at(1));
      await renewCertificate(others, domain);
    });
    for (const host of others) {
      await waitForSite(host, site, app);
      expect(await fetchFrom(host, site, '/secret')).toBe('from the first day');
    }
  });
});
