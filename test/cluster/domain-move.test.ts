/** `deploy --take-domain` in `dev up`, seen by HTTPS clients that never retry. The tests run in this order. */
import { once } from 'node:events';
import { join } from 'node:path';
import { connect } from 'node:tls';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { ask, startWebClient } from '../../scripts/lib/web-client.ts';
import {
  type Application,
  application,
  type Client,
  clientOf,
  deployArgs,
  eventually,
  type Variant,
} from '../support/applications.ts';
import { type DevCluster, startDevCluster } from '../support/dev-cluster.ts';
import { hostsOfDomain, proxyPort } from '../support/domains.ts';
import { daemonOf, killHard } from '../support/processes.ts';

const domain = 'shop.localhost';
const take = ['--take-domain'];
let cluster: DevCluster;
let client: Client;

/** It refuses any other Host than the domain, also in health checks. */
const release = (name: string, version: string, { manifest, after = '' }: Variant = {}): Application =>
  application('node', version, {
    manifest: { name, port: undefined, domain, ...manifest },
    after: `server.removeAllListeners('request').on('request', (request, response) => {
      response.statusCode = request.headers.host.startsWith('${domain}') ? 200 : 400;
      response.end('${name}');
    });${after}`,
  });

async function certificateOn({ base }: { base: string }): Promise<string> {
  const socket = connect({ host: '127.0.0.1', port: proxyPort(base), servername: domain, rejectUnauthorized: false });
  await once(socket, 'secureConnect');
  const { fingerprint256 } = socket.getPeerCertificate();
  socket.destroy();
  return fingerprint256;
}

/** No request fails and no certificate changes during `change`, and right after it `service` answers on every node. */
async function expectServedBy(service: string, change: () => Promise<unknown>, path = ''): Promise<void> {
  const found = [await hostsOfDomain(cluster, domain), await hostsOfDomain(cluster, domain, { keepAlive: true })];
  const hosts = found.flat().map((host) => ({ ...host, url: host.url + path }));
  const certificates = await Promise.all(cluster.nodes.map(certificateOn));
  const clients = hosts.map((host) => startWebClient([host], 15));
  const stop = () => Promise.all(clients.map((one) => one.stop()));
  await change().finally(stop);
  expect(await Promise.all(hosts.map(({ url, agent }) => ask(url, agent)))).toEqual(hosts.map(() => service));
  for (const { agent } of hosts) agent?.destroy();
  expect((await stop()).flatMap(({ failures }) => failures)).toEqual([]);
  expect(await Promise.all(cluster.nodes.map(certificateOn))).toEqual(certificates);
}

beforeAll(async () => {
  cluster = await startDevCluster({ nodes: 3 });
  client = clientOf(cluster);
  await client.deploy(release('shop', '1.0.0'));
});
afterAll(() => cluster?.stop());

it('a domain stays with its service if the one that takes it fails', () =>
  expectServedBy('shop', async () => {
    await client.deploy(release('shop', '2.0.0'));
    await client.deploy(release('store', '0.1.0', { after: 'process.exit(1);' }), 4, take);
  }));

it('a domain moves with its certificate, and loses no request', () =>
  expectServedBy('store', async () => {
    const { moves } = await client.deploy(release('store', '1.0.0'), 0, take);
    expect(moves).toEqual([{ from: 'shop', domains: [domain] }]);
  }));

it('a service that has lost its domain rolls back, and takes the domain back with the same release', async () => {
  await expectServedBy('store', () => client.run(['rollback', 'shop', '--yes']));
  expect(await client.show('shop')).toMatchObject({ internal: true, release: { version: '1.0.0' } });
  await expectServedBy('shop', () => client.run([...deployArgs(release('shop', '1.0.0')), ...take]));
});

it('a built front end takes a protected domain, and routes a path to the old service without a gap', async () => {
  const access = { allow: ['127.0.0.1'] };
  await client.deploy(release('shop', '3.0.0', { manifest: { access } }));
  const front = release('front', '1.0.0', {
    manifest: { access, routes: { '/api': 'shop' }, build: 'echo built', runtime: 'none' },
  });
  await expectServedBy('shop', () => client.deploy(front, 0, take), '/api');
  await expectServedBy('front', () => client.run(['services', 'remove', 'shop', '--yes']));
});

it('a domain moves although the leader dies during the deployment', () =>
  expectServedBy('store', async () => {
    const { leader } = (await cluster.status()).cluster;
    await client.deploy(release('store', '2.0.0'), 0, [...take, '--detach']);
    killHard(daemonOf(join(cluster.dir, leader ?? ''))?.pid);
    await client.runsOn({ name: 'store', version: '2.0.0' }, ['n1', 'n2', 'n3']);
    await eventually('the move', async () => !(await client.run(['domains', '--json'])).stdout.includes('movingOn'));
  }));
