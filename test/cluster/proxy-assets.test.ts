/** Where the real HAProxy sends the requests for assets, and those for the names of `redirect`. */
import { once } from 'node:events';
import { mkdirSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { onTestFinished as defer, describe, expect, it } from 'vitest';
import { hostAndPort } from '../../src/base/address.ts';
import { reloadProxy } from '../../src/guard/proxy/store.ts';
import { assetsHeader, assetsIndex, assetsOf, assetsRoot, assetsSocket } from '../../src/services/assets.ts';
import { noRequests } from '../../src/services/errors.ts';
import { longer } from '../support/longer.ts';
import { type Asked, slotRoute, type TestProxy } from '../support/proxy.ts';
import {
  addService,
  behindProxy,
  certificateFor,
  counted,
  eventually,
  follow,
  from,
  idle,
  keepAlive,
  logged,
  peerState,
  shop,
  startPair,
  startShop,
  untilWaiting,
} from './support/proxies.ts';

const [older, newer] = ['a'.repeat(64), 'b'.repeat(64)] as const;
const kept = '/assets/kept.js';
type Shop = Awaited<ReturnType<typeof startShop>>;

async function keep({ proxy, service, ports }: Shop, ...prefixes: string[]): Promise<void> {
  const root = assetsRoot(proxy.host.services);
  mkdirSync(assetsOf(root, 'shop'), { recursive: true });
  writeFileSync(
    assetsIndex(root, 'shop'),
    JSON.stringify(prefixes.map((one) => ({ release: older, prefixes: [one] }))),
  );
  await service.route({ ...slotRoute('web.1', ports), assets: older });
}

/** Its server has every path with "kept" in it, and answers with the proxy's header. */
async function withAssets(host: Shop) {
  const files = createServer(({ url = '', headers, socket }, response) =>
    url.includes('fatal')
      ? socket.destroy()
      : response.writeHead(url.includes('kept') ? 200 : 404).end(headers[assetsHeader]),
  );
  const stopFiles = (): void => files.close().closeAllConnections();
  defer(stopFiles);
  await once(files.listen(join(host.proxy.host.dir, assetsSocket)), 'listening');
  await keep(host, '/assets', '/_next/static');
  return { ...host, stopFiles };
}

const bodyOf = async (proxy: TestProxy, path: string, asked: Asked = {}) =>
  (await proxy.ask(shop, { ...asked, path })).body;

describe('a request for an asset', () => {
  it('is logged but not counted, and reaches the application only if the host lacks the file', async () => {
    const { proxy, first, stopFiles } = await withAssets(await startShop());
    const entries = follow(proxy);
    const asked = { agent: keepAlive(), headers: { [assetsHeader]: `blog/${newer}` } };
    expect(await bodyOf(proxy, kept, asked)).toBe(`shop/${older}`);
    await proxy.ask(shop, { method: 'HEAD', path: kept });
    await counted(proxy).toEqual(noRequests);
    const others = ['/', '/assets/other.js', '/assets/fatal'];
    for (const path of others) expect(await bodyOf(proxy, path, asked)).toBe('shop 1');
    // The proxy logs a request after its response, so the line of a later one could come first.
    await logged(entries).toHaveLength(5);
    stopFiles();
    expect(await bodyOf(proxy, kept, asked)).toBe('shop 1');
    expect(first.requests.filter(({ headers }) => assetsHeader in headers)).toEqual([]);
    await counted(proxy).toEqual({ requests: 4, failures: 0 });
    await logged(entries).toEqual([
      `GET ${kept} 200 assets`,
      `HEAD ${kept} 200 assets`,
      ...[...others, kept].map((path) => `GET ${path} 200 web.1`),
    ]);
  });

  longer('is a GET below a whole prefix of its own service, and prefixes change without a reload', async () => {
    const host = await withAssets(await startShop());
    const { proxy } = host;
    await addService(proxy, 'sho');
    const worker = await proxy.workerPid();
    expect(await bodyOf(proxy, '/_next/static/a/kept?b')).toBe(`shop/${older}`);
    for (const path of ['/assets-kept', '/assets?kept', '/_next/kept', '/a/assets/kept', '/ASSETS/kept'])
      expect(await bodyOf(proxy, path), path).toBe('shop 1');
    expect(await bodyOf(proxy, kept, { method: 'POST' })).toBe('shop 1');
    expect((await proxy.ask('sho.test', { path: kept })).body).toBe('sho 1');
    await keep(host, '/_next', '/_next/static', '/@a~+.b');
    for (const path of ['/_next/kept', '/_next/static/kept', '/_next/statics/kept', '/@a~+.b/kept'])
      expect(await bodyOf(proxy, path), path).toBe(`shop/${older}`);
    expect(await bodyOf(proxy, kept)).toBe('shop 1');
    expect(await proxy.workerPid()).toBe(worker);
  });

  longer(
    "gets 404 instead of the application's page for a missing script, and its other responses unchanged",
    async () => {
      const host = await withAssets(await startShop());
      const { proxy, first, service } = host;
      const entries = follow(proxy);
      await keep(host, '/assets', '/status');
      first.server.prependListener('request', (_, response) =>
        response.setHeader('content-type', 'text/html; charset=utf-8'),
      );
      const agent = keepAlive();
      const statuses = {
        '/assets/a.js?v=1': 404,
        '/assets/a.css': 404,
        '/assets/7': 200,
        '/a.js': 200,
        '/status/404': 404,
        '/status/500': 500,
      };
      for (const [path, status] of Object.entries(statuses))
        expect((await proxy.ask(shop, { agent, path })).status, path).toBe(status);
      await logged(entries).toEqual([
        'GET /assets/a.js 404 assets',
        'GET /assets/a.css 404 assets',
        'GET /assets/7 200 web.1',
        'GET /a.js 200 web.1',
        'GET /status/404 404 web.1',
        'GET /status/500 500 web.1',
      ]);
      expect(Object.values(await service.counters())[0]?.['web.1']).toEqual({
        requests: 6,
        failures: 1,
        clientErrors: 1,
      });
    },
  );

  longer('is repeated once if it misses and the application closes the connection', async () => {
    const { proxy, first } = await withAssets(await startShop());
    first.server.prependListener('request', ({ url, socket }) => url === '/assets/a' && socket.destroy());
    expect((await proxy.ask(shop, { path: '/assets/a' })).status).toBe(502);
    expect(first.requests).toHaveLength(2);
    await counted(proxy).toEqual({ requests: 1, failures: 1 });
  });

  longer("names the release that its client's pages come from", async () => {
    const { proxy, service, ports } = await withAssets(await startShop(behindProxy));
    for (const assets of [newer, undefined]) {
      await service.route({
        ...slotRoute('web.1', ports),
        assets: older,
        share: { upstream: 'web.2', percent: 50, ...(assets && { assets }) },
      });
      const pairs = new Set<string>();
      for (let client = 0; client < 12; client += 1)
        pairs.add(`${await bodyOf(proxy, '/', from(client))} ${await bodyOf(proxy, kept, from(client))}`);
      expect([...pairs].sort()).toEqual([`shop 1 shop/${older}`, `shop 2 shop/${assets ?? ''}`]);
    }
  });

  longer('is served during a restart and by an old worker, but not in maintenance or after a stop', async () => {
    const { proxy, service, ports, site } = await withAssets(await startShop());
    const [forHit, forMiss] = [keepAlive(), keepAlive()];
    for (const agent of [forHit, forMiss]) await proxy.ask(shop, { agent });
    await reloadProxy(proxy.host);
    await service.route({ ...slotRoute(null, ports), assets: newer });
    for (const asked of [{ agent: forHit }, {}]) expect(await bodyOf(proxy, kept, asked)).toBe(`shop/${newer}`);
    const miss = bodyOf(proxy, '/assets/other', { agent: forMiss });
    await untilWaiting(proxy, 2);
    await service.route(slotRoute('web.2', ports));
    expect(await miss).toBe('shop 2');
    await proxy.site('shop', { ...site, maintenance: { message: 'Back at noon' } });
    expect(await bodyOf(proxy, kept)).toBe('Back at noon\n');
    await proxy.site('shop', site);
    await service.route(idle);
    expect(await bodyOf(proxy, kept)).toMatch(/^No instance/);
  });

  longer('goes to another host if this one has neither the file nor an instance', async () => {
    const { a, b } = await startPair();
    await withAssets(b);
    await keep(a, '/assets');
    await eventually(() => peerState(a.proxy)).toMatch(/,UP,.*L7OK/);
    for (const route of [slotRoute(null, a.ports), idle]) {
      await a.service.route(route);
      expect(await bodyOf(a.proxy, kept)).toBe(`shop/${older}`);
      expect(await bodyOf(a.proxy, '/assets/other')).toBe('b 1');
    }
    expect(b.first.requests.filter(({ headers }) => assetsHeader in headers)).toEqual([]);
  });
});

describe('a name of redirect', () => {
  const www = 'www.shop.test';
  const names = { domains: [shop, www], redirects: [www] };
  const path = '//a%20b/?c=%2F&d';
  async function locationOf(proxy: TestProxy, asked: Asked = {}) {
    const { status, headers } = await proxy.ask(www, { path, ...asked });
    expect([status, headers['cache-control']]).toEqual([308, 'no-store']);
    return headers.location;
  }

  longer('leads to the first domain over HTTPS in one step, needs no reload, and answers challenges', async () => {
    const { proxy } = await startShop();
    const worker = await proxy.workerPid();
    const { port } = hostAndPort(proxy.settings.https ?? '');
    const certificates = names.domains.map((domain) => certificateFor(proxy, 'shop', domain));
    const challenges = [{ domain: www, thumbprint: 'a'.repeat(43) }];
    await proxy.site('shop', { ...names, certificates: certificates.slice(0, 1), challenges });
    expect(await locationOf(proxy, { plain: true })).toBe(`https://${shop}:${port}${path}`);
    expect((await proxy.ask(www, { plain: true, path: `/.well-known/acme-challenge/${'t'.repeat(43)}` })).status).toBe(
      200,
    );
    await proxy.site('shop', { ...names, certificates });
    expect(await proxy.workerPid()).toBe(worker);
    await proxy.stop();
    await proxy.start();
    const headers = { host: `WWW.shop.test.:${port}` };
    expect(await locationOf(proxy, { method: 'POST', headers })).toBe(`https://${shop}:${port}${path}`);
    await proxy.site('shop', { domains: names.domains, certificates });
    expect((await proxy.ask(www)).body).toBe('shop 1');
  });

  longer("keeps the client's scheme and port behind another proxy, and never leads to itself", async () => {
    const { proxy } = await startShop(behindProxy);
    await proxy.site('shop', { ...names, redirects: names.domains });
    expect(await locationOf(proxy)).toBe(`https://${shop}${path}`);
    const headers = { host: `${www}:8080`, 'x-forwarded-proto': 'http' };
    expect(await locationOf(proxy, { headers })).toBe(`http://${shop}:8080${path}`);
    expect((await proxy.ask(shop)).body).toBe('shop 1');
  });
});
