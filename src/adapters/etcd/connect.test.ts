/** The store and the proxy in these tests are loopback sockets that never respond. */
import { once } from 'node:events';
import { type AddressInfo, createServer, type Server } from 'node:net';
import { createServer as createTlsServer } from 'node:tls';
import { afterEach, expect, it, vi } from 'vitest';
import { createFixture } from '../../../test/support/grpc-fixture.ts';
import { issueCert } from '../../api/ca.ts';
import { connectEndpoint } from './connect.ts';

const servers: Server[] = [];
afterEach(() => {
  vi.unstubAllEnvs();
  for (const server of servers.splice(0)) server.close();
});

/** Returns the socket's address, and a promise of `name` that resolves on the first connection. */
async function waiting(name: string): Promise<{ address: string; visited: Promise<string> }> {
  const server = createServer((socket) => void socket.on('error', () => undefined).destroy());
  servers.push(server.listen(0, '127.0.0.1'));
  const visited = once(server, 'connection').then(() => name);
  await once(server, 'listening');
  return { address: `127.0.0.1:${(server.address() as AddressInfo).port}`, visited };
}

it.each(['without TLS', 'with TLS'])('connections to etcd ignore the proxy variables, %s', async (how) => {
  const [store, proxy] = [await waiting('store'), await waiting('proxy')];
  for (const name of ['grpc_proxy', 'https_proxy', 'http_proxy']) vi.stubEnv(name, `http://${proxy.address}`);
  for (const name of ['no_grpc_proxy', 'no_proxy']) vi.stubEnv(name, '');
  const fixture = how === 'with TLS' ? await createFixture() : null;
  const { client } = connectEndpoint(store.address, fixture?.operator);
  const asked = client
    .get('key')
    .exec()
    .catch(() => null);
  expect(await Promise.race([store.visited, proxy.visited])).toBe('store');
  await asked;
  client.close();
  await fixture?.close();
});

it.each([
  ['127.0.0.1', 'accepted'],
  ['localhost', 'accepted'],
  ['127.0.0.2', 'refused'],
])('a store at %s is %s, depending on the addresses in its certificate', async (host, expected) => {
  const fixture = await createFixture();
  const { certPem: cert, keyPem: key } = await issueCert(fixture.ca, { role: 'node', name: 'n1', days: 1 });
  const greeted = Promise.withResolvers<string>();
  const server = createTlsServer({ cert, key, ALPNProtocols: ['h2'] }, (socket) => {
    socket.on('error', () => undefined);
    socket.once('data', () => {
      greeted.resolve('accepted');
      socket.destroy();
    });
  });
  servers.push(server.listen(0, host));
  await once(server, 'listening');
  const { client } = connectEndpoint(`${host}:${(server.address() as AddressInfo).port}`, fixture.operator);
  const failure = await client.get('key').exec().catch(String);
  const isRefused = /127\.0\.0\.2 is not in the cert's list/.test(`${failure}`);
  expect(await Promise.race([greeted.promise, isRefused ? 'refused' : failure])).toBe(expected);
  client.close();
  await fixture.close();
});
