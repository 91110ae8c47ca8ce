import { once } from 'node:events';
import * as https from 'node:https';
import type { Socket } from 'node:net';
import { expect, onTestFinished } from 'vitest';
import { hostAndPort } from '../../../src/base/address.ts';
import { createLogFollower } from '../../../src/guard/proxy/access-log.ts';
import { askWorker } from '../../../src/guard/proxy/control.ts';
import { applySiteCommand } from '../../../src/guard/proxy/store.ts';
import type { ProxySettings, Site } from '../../../src/ports/proxy.ts';
import { addTallies, noRequests, plainTally } from '../../../src/services/errors.ts';
import type { Counters, RequestEntry, Upstream } from '../../../src/services/service-host.ts';
import { patience } from '../../support/patience.ts';
import {
  type Asked,
  createTestCa,
  sealCertificate,
  slotRoute,
  startApp,
  startProxy,
  type TestProxy,
} from '../../support/proxy.ts';

export const ca = createTestCa();
export const peerCa = createTestCa();
const defer = onTestFinished;
export const shop = 'shop.test';
export const eventually = <T>(read: () => T) => expect.poll(read, { interval: 10, timeout: 20_000 * patience });

export const certificateFor = (proxy: TestProxy, service: string, domain: string, pair = ca.issue(domain)) =>
  sealCertificate(service, domain, pair, [proxy.host.publicKey]);

/** The service NAME at NAME.test, with both slots running and the first one serving. */
export async function addService(proxy: TestProxy, name: string, label = name) {
  const [first, second] = await Promise.all([startApp(defer, `${label} 1`), startApp(defer, `${label} 2`)]);
  const ports = [first.port, second.port];
  const site: Partial<Site> = {
    domains: [`${name}.test`],
    certificates: [certificateFor(proxy, name, `${name}.test`)],
  };
  const service = proxy.service(name);
  await service.route(slotRoute('web.1', ports));
  const { peerKey } = await proxy.site(name, site);
  return { first, second, ports, site, service, peerKey };
}

export async function startShop(settings: Partial<ProxySettings> = {}, label = 'shop', address?: string) {
  const proxy = await startProxy(defer, ca, settings, address);
  return { proxy, ...(await addService(proxy, 'shop', label)) };
}

export async function openWebSocket(
  proxy: TestProxy,
  domain: string,
): Promise<{ echo(): Promise<string>; socket: Socket }> {
  const headers = {
    'accept-encoding': 'gzip',
    connection: 'upgrade',
    upgrade: 'websocket',
    'sec-websocket-key': 'dGhlIHNhbXBsZSBub25jZQ==',
  };
  const [, socket] = await once(
    https.request({ ...proxy.options(domain, { headers }), agent: false }).end(),
    'upgrade',
  );
  defer(() => void socket.destroy());
  return { socket, echo: async () => socket.write('ping') && String(await once(socket, 'data')) };
}

export async function startPair(acceptFrom = ['a', 'b'], issuer = peerCa, settings: Partial<ProxySettings> = {}) {
  const [a, b] = [await startShop(settings, 'a'), await startShop(settings, 'b', '[::1]')];
  for (const [own, nodeId, other, otherId] of [
    [a, 'a', b, 'b'],
    [b, 'b', a, 'a'],
  ] as const) {
    const forwardTo = [{ nodeId: otherId, ...hostAndPort(other.proxy.settings.peer) }];
    await own.proxy.site('shop', { ...own.site, forwardTo, acceptFrom });
    expect((await own.proxy.ask(shop)).body).toBe(`${nodeId} 1`);
    const peer = (own === a ? issuer : peerCa).issuePeer(nodeId, own.peerKey);
    await applySiteCommand(own.proxy.host, 'shop', 'peerCertificate', { peer });
  }
  return { a, b };
}
export const peerState = async (proxy: TestProxy): Promise<string> =>
  (await askWorker(proxy.host, 'show stat shop.peers 4 -1')).split('\n')[1] ?? '';

/** Returns when this many requests are in the router. */
export const untilWaiting = (proxy: TestProxy, count: number) =>
  eventually(async () =>
    Number((await askWorker(proxy.host, 'show stat router 1 -1')).split('\n')[1]?.split(',')[4]),
  ).toBe(count);

export const sumOf = (counters: Counters, upstream: Upstream = 'web.1') =>
  Object.values(counters).reduce(
    (sum, worker) => addTallies(sum, plainTally(worker[upstream] ?? noRequests)),
    noRequests,
  );
export const counted = (proxy: TestProxy, upstream?: Upstream) =>
  eventually(async () => sumOf(await proxy.service('shop').counters(), upstream));

export function follow(
  { host }: TestProxy,
  followRequests = createLogFollower(host.accessLog, host.clock),
): RequestEntry[] {
  const entries: RequestEntry[] = [];
  const end = new AbortController();
  defer(() => end.abort());
  followRequests((entry) => entries.push(entry), end.signal);
  return entries;
}
export const logged = (entries: RequestEntry[]) =>
  eventually(() => entries.map((one) => `${one.method} ${one.path} ${one.status} ${one.upstream ?? one.handledBy}`));

export function keepAlive(): https.Agent {
  const agent = new https.Agent({ keepAlive: true });
  defer(() => agent.destroy());
  return agent;
}

export const behindProxy = { https: null, trusted: ['127.0.0.1', '::1'] };
export const from = (client: number): Asked => ({ headers: { 'x-forwarded-for': `192.0.2.${client}` } });
export const idle = { serves: null, isChecked: false, upstreams: {} };
