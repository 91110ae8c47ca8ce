/** The ports of services that another machine reaches, on hosts that `init` and `join` have set up. Each test continues from the one before. */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { expect, it } from 'vitest';
import { firewallScript } from '../../src/systemd/firewall.ts';
import { hostPaths } from '../../src/systemd/host-paths.ts';
import { patience } from '../support/patience.ts';
import { deployVersion, installUnit, services, type Unit } from './support/adopted.ts';
import { initCluster, joinCluster, useHosts, waitUntilHealthy } from './support/cluster.ts';
import { behindProxy, localSite, waitForSite } from './support/domains.ts';
import type { Host } from './support/host.ts';
import { networkPackages, shell, writeSmallApp } from './support/network-images.ts';
import {
  type AppOptions,
  answerOf,
  change,
  deploy,
  deployGood,
  expectCommitted,
  waitForState,
  writeApp,
} from './support/services.ts';

const { at, fleet } = useHosts(2, { voters: 0, also: networkPackages, privateNetworks: true });
const server = (): Host => at(0);
const unit = 'claudecluster-firewall';
const stateDir = '/var/lib/claudecluster/services';
const eventually = <T>(read: () => Promise<T>) => expect.poll(read, { timeout: 60_000 * patience, interval: 1_000 });

/** Returns those of the ports that accept a connection from a machine outside the cluster, over IPv4 or IPv6. */
async function reached(...ports: number[]): Promise<string[]> {
  const script = `
    import net from 'node:net'; import { once } from 'node:events';
    const attempts = process.argv.slice(1).flatMap((port) => [['4', '10.77.0.1'], ['6', 'fd77::1']].map(async ([family, host]) => {
      const socket = net.connect({ host, port, signal: AbortSignal.timeout(8000) });
      const result = await once(socket, 'connect').then(() => port + '/' + family, (error) => error.code === 'ECONNREFUSED' ? [] : error.code);
      socket.destroy();
      return result;
    }));
    console.log(JSON.stringify((await Promise.all(attempts)).flat()));`;
  const argv = ['--input-type=module', '-e', script, ...ports.map(String)];
  return JSON.parse((await promisify(execFile)(fleet().nodeInLan, argv)).stdout);
}
const both = (...ports: number[]): string[] => ports.flatMap((port) => [`${port}/4`, `${port}/6`]);

/** Waits until the host itself gets an answer on each port, so that a refusal is the firewall's. */
async function untilListening(...ports: number[]): Promise<void> {
  for (const port of ports) await eventually(() => server().ok(['ss', '-Hltn', `sport = ${port}`])).toContain('LISTEN');
}

const listenOn = (port: number): string =>
  `(await import('node:net')).createServer((socket) => socket.on('error', () => {}).end('side')).listen(${port});`;
const worker = (port: number): string[] => ['node', '--input-type=module', '-e', listenOn(port)];

/** It listens on all addresses: `web` on 3000 and 2222, and a worker on 9464. */
const shop = (fields: object = {}): AppOptions =>
  behindProxy('shop.test', {
    manifest: { port: 3000, env: undefined, hosts: ['host1'], processes: { metrics: worker(9464) }, ...fields },
    last: listenOn(2222),
  });
const access = { allow: ['127.0.0.1', '10.77.0.0/24'] };

it('init turns the firewall on, and a new service with a domain has no public port', async () => {
  const token = await initCluster(server());
  expect((await joinCluster(at(1), server(), token)).stderr).not.toContain('cannot close');
  await waitUntilHealthy(server(), 2);
  for (const host of [server(), at(1)]) await host.ok(['systemctl', 'is-active', unit]);
  const app = await deployGood(server(), shop({ access }));
  await untilListening(3000, 2222, 9464);
  expect(await reached(3000, 2222, 9464)).toEqual([]);
  expect(await answerOf(server())).toMatch(/^shop /);
  await waitForSite(server(), await localSite(server(), 'shop.test'), app);
});

it('`publicPorts` opens only its ports, and a rollback keeps them', async () => {
  await deployGood(server(), shop({ access, publicPorts: [2222] }));
  expect(await reached(3000, 2222, 9464)).toEqual(both(2222));
  expectCommitted(await change(server(), 'rollback', 'shop'));
  await untilListening(3000, 2222, 9464);
  expect(await reached(3000, 2222, 9464)).toEqual(both(2222));
});

it('a manifest that omits the field does not close a public port, and `[]` does', async () => {
  const refused = await deploy(server(), writeApp(server(), shop({ access })));
  expect([refused.code, refused.text]).toEqual([
    3,
    expect.stringMatching(/port 2222 of host1.*publicPorts: \[2222\]/s),
  ]);
  await deployGood(server(), shop({ access, publicPorts: [] }));
  expect(await reached(3000, 2222, 9464)).toEqual([]);
});

it('a service without a domain keeps its ports, and gets a domain only with `publicPorts`', async () => {
  const plain = { name: 'plain', port: 3100, hosts: ['host1'] };
  await deployGood(server(), { manifest: plain });
  expect(await reached(3100)).toEqual(both(3100));
  const refused = await deploy(server(), writeApp(server(), { manifest: { ...plain, domain: 'plain.test' } }));
  expect([refused.code, refused.text]).toEqual([3, expect.stringContaining('publicPorts: [3100]')]);
  await deployGood(server(), { manifest: { ...plain, domain: 'plain.test', publicPorts: [] } });
  expect(await reached(3100)).toEqual([]);
  await deployGood(server(), { manifest: plain });
  await eventually(() => reached(3100)).toEqual(both(3100));
});

it('the port of `socket: true` and those of images are closed', async () => {
  const hosts = ['host1'];
  await deployGood(
    server(),
    behindProxy('held.test', { manifest: { port: 3200, socket: true, env: undefined, hosts } }),
  );
  expectCommitted(
    await deploy(server(), writeSmallApp(server(), 'own', '1', { domain: 'own.test', port: 3300, hosts })),
  );
  const run = shell('httpd -p 3401; exec httpd -f -p $PORT');
  expectCommitted(
    await deploy(server(), writeSmallApp(server(), 'shared', '1', { image: {}, internal: true, run, hosts })),
  );
  await untilListening(3200, 3300, 3401);
  expect(await reached(3200, 3300, 3401)).toEqual([]);
});

it('the ports of an adopted unit are closed, and those of its user’s other programs are not', async () => {
  const legacy: Unit = { name: 'legacy', port: 3500, code: '/srv/legacy', kind: 'simple' };
  const further = '/bin/busybox httpd -p 3501 -h /srv/legacy';
  await installUnit(server(), { ...legacy, settings: [`ExecStartPost=${further}`] });
  await server().ok(['systemd-run', '--uid=www-data', 'busybox', 'httpd', '-f', '-p', '3502']);
  expect(await services(server(), 'adopt', 'legacy.service', '--yes')).toMatchObject({ code: 0 });
  await waitForState(server(), 'legacy', 'healthy');
  const refused = await deployVersion(server(), legacy, '1', { domain: 'legacy.test' });
  expect([refused.code, refused.text]).toEqual([3, expect.stringContaining('3501')]);
  expectCommitted(await deployVersion(server(), legacy, '2', { domain: 'legacy.test', access, publicPorts: [] }));
  await untilListening(3501, 3502);
  await eventually(() => reached(3500, 3501, 3502)).toEqual(both(3502));
  const wrongPort = deployVersion(server(), legacy, '3', { domain: 'legacy.test', access, port: 3502, ready: '3s' });
  await eventually(() => server().ok(['cat', `${stateDir}/.closed/legacy`])).toContain('3502');
  expect(await reached(3502)).toEqual(both(3502));
  expect((await wrongPort).code).toBe(4);
});

it('the members of a quorum reach each other, also while a stranger tries', async () => {
  const quorum = { status: ['sh', '-c', `echo '{"leader": false, "caughtUp": true}'`] };
  const manifest = {
    name: 'kv',
    domain: undefined,
    internal: true,
    port: 3600,
    env: undefined,
    hosts: ['host1', 'host2'],
    quorum,
  };
  const app = writeApp(server(), behindProxy('kv', { manifest, last: listenOn(3601) }));
  expectCommitted(await deploy(server(), app, '--accept-downtime'));
  expect(await reached(3600, 3601)).toEqual([]);
  for (const address of ['10.77.0.1:3600', '10.77.0.1:3601'])
    expect(await at(1).ok(['curl', '-sS', '--http0.9', '-m', '5', address])).toMatch(/^(kv|side)/);
  // A member of one service is a stranger to the others.
  expect((await at(1).run(['curl', '-m', '5', '10.77.0.1:3000'])).code).toBe(7);
});

it('no port answers during a boot', async () => {
  const ports = [3000, 2222, 9464, 3200, 3300, 3401, 3600, 3601];
  const down = server().whenDown();
  await server().run(['systemctl', 'reboot']);
  await down;
  fleet().flushRules(server());
  let isBooted = false;
  const seen = new Set<string>();
  const visiting = (async () => {
    while (!isBooted) for (const one of await reached(...ports)) seen.add(one);
  })();
  await server()
    .boot()
    .then(() => untilListening(...ports))
    .finally(() => (isBooted = true));
  await visiting;
  expect([...seen, ...(await reached(...ports))]).toEqual([]);
  expect(await server().ok(['journalctl', '--merge', '--output=cat', '_PID=1'])).not.toContain('ordering cycle');
  await waitUntilHealthy(server(), 2);
});

it('a private service fails on a host that cannot close its port, and that blocks nothing', async () => {
  await server().ok(['systemctl', 'disable', '--now', unit]);
  const app = writeApp(server(), shop({ access }));
  const failed = await deploy(server(), app);
  expect([failed.code, failed.text]).toEqual([4, expect.stringMatching(/3000.*despite `access`.*--close-ports/s)]);
  await server().ok(['systemctl', 'enable', '--now', unit]);
  expectCommitted(await deploy(server(), app));
  expect(await reached(3000, 2222, 9464)).toEqual([]);
});

it('the rule goes with its service', async () => {
  expectCommitted(await change(server(), 'services', 'remove', 'held'));
  await deployGood(server(), { manifest: { name: 'held', port: 3200, socket: true, hosts: ['host1'] } });
  expect(await reached(3200)).toEqual(both(3200));
});

it('a service that ran before the firewall keeps its assigned port until it has a rule', async () => {
  const notes = (fields = {}): AppOptions =>
    behindProxy('notes.test', { manifest: { env: undefined, overlap: false, hosts: ['host1'], ...fields } });
  await deployGood(server(), notes());
  const claim = await server().ok(['find', `${stateDir}/.ports`, '-lname', 'notes:*', '-printf', '%f']);
  const port = Number(claim);
  // As 0.9.0 has left a host that `init` set up.
  await server().ok(shell(`systemctl disable --now ${unit}; rm ${stateDir}/.closed/notes`));
  await server().ok(['sh', '-c', firewallScript(hostPaths(), 'spare')]);
  expect(await reached(port, 3000)).toEqual(both(port));
  await deployGood(server(), notes({ access }));
  expect(await reached(port)).toEqual([]);
});
