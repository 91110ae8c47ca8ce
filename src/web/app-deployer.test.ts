import { get } from 'node:https';
import { expect, it, onTestFinished } from 'vitest';
import { tlsFor } from '../../test/support/grpc-fixture.ts';
import { systemClock } from '../adapters/system-clock.ts';
import { createCa } from '../api/ca.ts';
import type { Tls } from '../api/tls.ts';
import { fakeSession, fakeWorld } from '../client/testing/world.ts';
import { serveMcpHttp } from '../mcp/http.ts';
import { listenHttp } from './listener.ts';
import { cookieFor, openSession } from './ui/session-cookie.ts';

const statusOf = (url: string, { ca, cert, key }: Tls): Promise<number | undefined> =>
  new Promise((resolve, reject) => {
    get(url, { ca, cert, key, agent: false }, (response) => resolve(response.resume().statusCode)).on('error', reject);
  });

it.each([
  ['viewer', true],
  ['app-deployer', false],
] as const)('metrics, page and MCP server accept role %s: %s', async (role, accepted) => {
  const ca = await createCa('c');
  const [tls, agent, client] = await Promise.all([
    tlsFor(ca, 'node', 'n1'),
    tlsFor(ca, 'viewer', 'ci'),
    tlsFor(ca, role, 'ci'),
  ]);
  const revoked = { refusal: () => null };
  const listener = await listenHttp({
    // The listener does not recognise this spelling of 127.0.0.1, so it requires certificates.
    listen: '127.1:0',
    tls,
    revoked,
    routes: { '/metrics': async (response) => void response.end() },
    others: async (_, response) => void response.end(),
  });
  onTestFinished(listener.close);
  const mcp = await serveMcpHttp(fakeWorld(fakeSession()).ctx, 'agent.yaml', {
    listen: '127.0.0.1:0',
    tls: () => agent,
    version: '1',
  });
  onTestFinished(mcp.close);
  for (const url of [`https://${listener.address}/metrics`, `https://${listener.address}/`, mcp.url]) {
    expect((await statusOf(url, client)) !== 403, url).toBe(accepted);
  }
  const cookie = cookieFor({ certificate: String(client.cert), key: String(client.key) });
  expect(openSession(cookie, { tls, revoked, clock: systemClock }) !== null).toBe(accepted);
});
