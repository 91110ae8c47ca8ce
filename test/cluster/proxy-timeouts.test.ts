/**
 * `requestTimeout` on every way through the HAProxy of each Debian. It needs root. Instead of waiting for minutes, the
 * tests read the timers of all streams that carry a request, because the earliest one ends it.
 */
import { once } from 'node:events';
import { mkdirSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { beforeAll, onTestFinished as defer, describe, expect, it } from 'vitest';
import { installPrograms } from '../../scripts/lib/setup.js';
import { hostAndPort } from '../../src/base/address.ts';
import { askAllWorkers } from '../../src/guard/proxy/control.ts';
import { applySiteCommand, reloadProxy } from '../../src/guard/proxy/store.ts';
import { internalName, loopbackAddressOf } from '../../src/release/parts.ts';
import { assetsIndex, assetsOf, assetsRoot, assetsSocket } from '../../src/services/assets.ts';
import { type Asked, healthz, startProxy, type TestProxy } from '../support/proxy.ts';
import { installHaproxy } from './support/debian-haproxy.ts';
import { addService, ca, eventually, idle, peerCa, peerState, shop, untilWaiting } from './support/proxies.ts';

const requestTimeoutMs = 3_600_000;
const gzip = { 'accept-encoding': 'gzip' };
const upload = { method: 'POST', body: Buffer.alloc(100_000) };

/** The minutes until the first timer of any request expires, rounded up. */
async function minutesLeft(...proxies: TestProxy[]): Promise<number> {
  const answers = await Promise.all(proxies.map(({ host }) => askAllWorkers(host, 'show sess')));
  const streams = answers.flat().flatMap((answer) => answer.split('\n').filter((line) => /fe=[a-z]+ be=\w/.test(line)));
  const timers = streams.flatMap((line) => [
    ...line.matchAll(/,(?:rx|wx|ax|rex|wex)=(?=\d)(?:(\d+)h)?(?:(\d+)m)?(?:(\d+)s)?/g),
  ]);
  return Math.min(...timers.map(([, h = 0, m = 0, s = 0]) => Math.ceil(60 * Number(h) + Number(m) + Number(s) / 60)));
}

/** The service shop has the raised limit, and blog has the default. */
async function startHost(program: string, address = '127.0.0.1') {
  const proxy = await startProxy(defer, ca, {}, address, program);
  const [own, blog] = [await addService(proxy, 'shop'), await addService(proxy, 'blog')];
  const upstreams = { 'web.1': { port: own.first.port, health: healthz, requestTimeoutMs } };
  const route = { serves: 'web.1', isChecked: true, compress: true, upstreams } as const;
  const site = { ...own.site, requestTimeoutMs };
  await own.service.route(route);
  await proxy.site('shop', site);
  return { ...own, proxy, route, site, blog };
}
type Host = Awaited<ReturnType<typeof startHost>>;

/** Returns the minutes that the request has while the application keeps it, and then completes it. */
async function limitOf(answer: Promise<{ status: number }>, { held }: Host['first'], ...proxies: TestProxy[]) {
  await eventually(() => held.length).toBe(1);
  const minutes = await minutesLeft(...proxies);
  held.pop()?.end();
  expect((await answer).status).toBe(200);
  return minutes;
}

const ways: Record<string, Asked> = {
  'a GET': {},
  'a POST': { method: 'POST', body: 'a=1' },
  'an upload': upload,
  'a compressed GET': { headers: gzip },
  'a compressed upload': { ...upload, headers: gzip },
  'a response that has begun': { path: '/hold' },
};

async function expectOnAllWays(
  minutes: number,
  app: Host['first'],
  proxies: TestProxy[],
  domain = shop,
  more: Asked = {},
) {
  for (const [name, way] of Object.entries(ways)) {
    const answer = (proxies[0] as TestProxy).ask(domain, { path: '/silent', ...way, ...more });
    expect.soft(await limitOf(answer, app, ...proxies), name).toBe(minutes);
  }
}

describe.each(['13', '12'])('with the HAProxy of Debian %s, a raised request timeout', (debian) => {
  let program = '';
  beforeAll(async () => {
    installPrograms([{ program: 'debootstrap', package: 'debootstrap' }], { optional: false });
    program = await installHaproxy(debian);
  }, 900_000);

  it('holds for the requests of its service, and for no others', async () => {
    const { proxy, first, blog } = await startHost(program);
    await expectOnAllWays(60, first, [proxy]);
    await expectOnAllWays(5, blog.first, [proxy], 'blog.test');
  });

  it('holds on a host that forwards, and that lacks the release', async () => {
    const [a, b] = [await startHost(program), await startHost(program, '[::1]')];
    await a.proxy.site('shop', { ...a.site, forwardTo: [{ nodeId: 'b', ...hostAndPort(b.proxy.settings.peer) }] });
    await b.proxy.site('shop', { ...b.site, acceptFrom: ['a'] });
    for (const [nodeId, { proxy, peerKey }] of Object.entries({ a, b }))
      await applySiteCommand(proxy.host, 'shop', 'peerCertificate', { peer: peerCa.issuePeer(nodeId, peerKey) });
    await a.service.route(idle);
    await eventually(() => peerState(a.proxy)).toContain(',L7OK,');
    await expectOnAllWays(60, b.first, [a.proxy, b.proxy]);
  });

  it('is that of the service that answers a route or a call', async () => {
    const { proxy, first, site, blog } = await startHost(program);
    await proxy.site('shop', { ...site, routes: { '/silent': 'blog', '/hold': 'blog' } });
    await expectOnAllWays(5, blog.first, [proxy]);
    await proxy.site('shop', { domains: [internalName('shop')], requestTimeoutMs });
    await proxy.site('blog', { ...blog.site, routes: { '/silent': 'shop', '/hold': 'shop' }, uses: ['shop'] });
    await expectOnAllWays(60, first, [proxy], 'blog.test');
    await expectOnAllWays(60, first, [proxy], shop, { plain: true, host: loopbackAddressOf('shop') });
  });

  it('holds for a missing asset', async () => {
    const { proxy, first, blog } = await startHost(program);
    const root = assetsRoot(proxy.host.services);
    for (const name of ['shop', 'blog']) {
      mkdirSync(assetsOf(root, name), { recursive: true });
      writeFileSync(assetsIndex(root, name), JSON.stringify([{ release: 'a'.repeat(64), prefixes: ['/silent'] }]));
    }
    const files = createServer((_, response) => response.writeHead(404).end());
    defer(() => files.close().closeAllConnections());
    await once(files.listen(join(proxy.host.dir, assetsSocket)), 'listening');
    await reloadProxy(proxy.host);
    expect(await limitOf(proxy.ask(shop, { path: '/silent/a.png' }), first, proxy)).toBe(60);
    expect(await limitOf(proxy.ask('blog.test', { path: '/silent/a.png' }), blog.first, proxy)).toBe(5);
  });

  it('holds for a request that has waited for a start, also through a reload', async () => {
    const { proxy, first, service, route } = await startHost(program);
    await service.route({ ...route, serves: null });
    const answer = proxy.ask(shop, { path: '/silent' });
    await untilWaiting(proxy, 1);
    await reloadProxy(proxy.host);
    await service.route(route);
    expect(await limitOf(answer, first, proxy)).toBe(60);
  });

  it('does not hide a request that hangs from the guard', async () => {
    const { proxy, first, service } = await startHost(program);
    const answer = proxy.ask(shop, { path: '/silent' });
    await eventually(() => service.streams?.('web.1')).toMatchObject({ silent: { length: 1 }, overdue: 0 });
    await limitOf(answer, first, proxy);
  });
});
