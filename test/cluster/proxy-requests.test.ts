/** What the real HAProxy counts and logs, and its canary share and maintenance page. No client repeats a request. */
import { once } from 'node:events';
import { connect } from 'node:net';
import { describe, expect, it } from 'vitest';
import { hostAndPort } from '../../src/base/address.ts';
import { createLogFollower } from '../../src/guard/proxy/access-log.ts';
import { askWorker } from '../../src/guard/proxy/control.ts';
import { createCountersReader } from '../../src/guard/proxy/counters-socket.ts';
import { reloadProxy } from '../../src/guard/proxy/store.ts';
import { noRequests } from '../../src/services/errors.ts';
import { send, slotRoute, type TestProxy } from '../support/proxy.ts';
import {
  addService,
  behindProxy,
  counted,
  eventually,
  follow,
  from,
  idle,
  keepAlive,
  logged,
  openWebSocket,
  peerState,
  shop,
  startPair,
  startShop,
  sumOf,
} from './support/proxies.ts';

describe("the proxy's counters and access log", () => {
  it('have each request once, and take 5xx and missing responses for failures', async () => {
    const { proxy } = await startShop();
    const entries = follow(proxy);
    const agent = keepAlive();
    const expected: string[] = [];
    for (const method of ['GET', 'POST'])
      for (const [path, status] of Object.entries({
        '/': 200,
        '/status/404': 404,
        '/status/500': 500,
        '/crash': 502,
      })) {
        for (const asked of [{ agent }, {}]) await proxy.ask(shop, { ...asked, method, path });
        expected.push(...Array(2).fill(`${method} ${path} ${status} web.1`));
      }
    await counted(proxy).toEqual({ requests: 16, failures: 8 });
    await counted(proxy, 'web.2').toEqual(noRequests);
    await logged(entries).toEqual(expected);
    expect(sumOf((await createCountersReader(proxy.host.counters)()).shop ?? {})).toEqual({
      requests: 16,
      failures: 8,
    });
  });

  it('take no open request, WebSocket, repeated GET or client that gives up for a failure', async () => {
    const { proxy, first } = await startShop(behindProxy);
    const entries = follow(proxy);
    for (const method of ['GET', 'POST']) {
      const end = new AbortController();
      const answer = proxy.ask(shop, { method, path: '/silent', signal: end.signal }).catch(() => {});
      await eventually(() => first.held.splice(0)).toHaveLength(1);
      await counted(proxy).toEqual(noRequests);
      end.abort();
      await answer;
    }
    await logged(entries).toEqual(['GET /silent 499 web.1', 'POST /silent 499 web.1']);
    // These leave before the proxy has connected to the application.
    for (let sent = 0; sent < 30; sent += 1) {
      const socket = connect(hostAndPort(proxy.settings.http)).on('error', () => {});
      await once(socket.end(`GET /silent HTTP/1.1\r\nHost: ${shop}\r\n\r\n`).resume(), 'close');
    }
    await eventually(() => entries.filter(({ status }) => status === 499)).toHaveLength(32);
    await counted(proxy).toEqual(noRequests);
    const used = new WeakSet<object>();
    first.server.prependListener('request', ({ socket }) => (used.has(socket) ? socket.destroy() : used.add(socket)));
    for (const _ of [1, 2]) expect((await proxy.ask(shop)).status).toBe(200);
    await counted(proxy).toEqual({ requests: 2, failures: 0 });
  });

  it('count a request whose connection was refused only where it arrives', async () => {
    const { proxy, first, ports, service } = await startShop();
    const entries = follow(proxy);
    first.stop();
    const answer = proxy.ask(shop, { path: '/status/500' });
    await eventually(() => askWorker(proxy.host, 'show stat shop.web.1 4 -1')).toMatch(/,again,0,0,1,/);
    await service.route(slotRoute('web.2', ports));
    expect((await answer).status).toBe(500);
    await service.route(idle);
    await proxy.ask(shop);
    await proxy.ask(shop, { plain: true });
    await logged(entries).toEqual(['GET /status/500 500 web.2', 'GET / 503 unavailable', 'GET / 308 proxy']);
    await counted(proxy, 'web.2').toEqual({ requests: 1, failures: 1 });
    await counted(proxy).toEqual(noRequests);
  });

  it('continue across a reload, with the old worker under its own name', async () => {
    const { proxy, service } = await startShop();
    const entries = follow(proxy);
    const forDaemon = createCountersReader(proxy.host.counters);
    const webSocket = await openWebSocket(proxy, shop);
    const [before] = Object.keys((await forDaemon()).shop ?? {});
    await proxy.ask(shop, { path: '/status/500' });
    await reloadProxy(proxy.host);
    await proxy.ask(shop);
    await counted(proxy).toEqual({ requests: 2, failures: 1 });
    const counters = await service.counters();
    expect(counters[before ?? '']?.['web.1']).toEqual({ requests: 1, failures: 1 });
    expect(await forDaemon()).toEqual({ shop: counters });
    webSocket.socket.destroy();
    await logged(entries).toEqual(['GET /status/500 500 web.1', 'GET / 200 web.1', 'GET / 101 web.1']);
    await proxy.stop();
    await eventually(async () => [await service.counters(), await forDaemon()]).toEqual([{}, {}]);
    await proxy.start();
    await proxy.ask(shop, { path: '/again' });
    await logged(entries).toContain('GET /again 200 web.1');
    expect(Object.keys((await forDaemon()).shop ?? {}).map((worker) => worker in counters)).toEqual([false]);
  });

  it('name the client and its request for every follower, whatever the request contains', async () => {
    const { proxy } = await startShop(behindProxy);
    const followRequests = createLogFollower(proxy.host.accessLog, proxy.host.clock);
    const [entries, others] = [follow(proxy, followRequests), follow(proxy, followRequests)];
    await proxy.ask('other.test');
    await proxy.ask('SHOP.test:80', { ...from(7), method: 'PUT', path: '/a%0A"b?c=%[src]&d' });
    await proxy.ask(shop, { path: `/${'a'.repeat(5_000)}?a` });
    await eventually(() => others).toHaveLength(2);
    expect(entries).toEqual(others);
    expect(entries[0]).toEqual({
      ...{ service: 'shop', upstream: 'web.1', handledBy: 'instance', fromPeer: false, client: '192.0.2.7' },
      ...{ method: 'PUT', host: shop, path: expect.stringMatching(/^\/a%0A\S+$/), query: 'c=%[src]&d', status: 200 },
      ...{ atMs: expect.closeTo(Date.now(), -6), bytes: expect.closeTo(100, -2), durationMs: expect.any(Number) },
      kind: 'other',
      text: 'plain',
    });
    expect(entries[1]).toMatchObject({ status: 200, query: '' });
  });

  it('mark a request that has the words of a denied write, or may hide them', async () => {
    const { proxy } = await startShop();
    const entries = follow(proxy);
    const text = "EROFS: read-only file system, open 'a'";
    await proxy.ask(shop, { path: '/files?only=1' });
    await proxy.ask(shop, { path: `/?q=${encodeURIComponent(text)}` });
    await proxy.ask(shop, { headers: { referer: text } });
    await proxy.ask(shop, { method: 'POST', headers: { 'content-length': String(text.length) }, body: text });
    await proxy.ask(shop, { path: '/read-%6fnly+file+system' });
    await proxy.ask(shop, { method: 'POST', headers: { 'transfer-encoding': 'chunked' }, body: 'a' });
    await proxy.ask(shop, { method: 'POST', body: 'a'.repeat(100_000) + text });
    await eventually(() => entries.map((entry) => entry.text).join(' ')).toBe(
      'plain quoted quoted quoted unread unread unread',
    );
  });

  it('do not hold up requests while nobody reads the log, and give the daemon no control', async () => {
    const { proxy } = await startShop(behindProxy);
    for (let sent = 0; sent < 200; sent += 1)
      expect((await proxy.ask(shop, { path: `/${'a'.repeat(900)}` })).status).toBe(200);
    const entries = follow(proxy);
    await eventually(() => entries.length).toBeGreaterThan(0);
    expect(entries.length).toBeLessThan(200);
    const body = 's=app&action=maint&b=shop.web.1';
    const change = await send({ plain: true, socketPath: proxy.host.counters, method: 'POST', body });
    expect(change.headers.location).toContain('st=DENY');
    expect((await proxy.ask(shop)).body).toBe('shop 1');
    expect(proxy.log()).not.toContain('aaaa');
  });
});

describe('a canary with a share', () => {
  const share = (percent: number) => ({ share: { upstream: 'web.2', percent } as const });
  /** The clients, of 100, that reach the second slot. */
  async function canaryClients(proxy: TestProxy, method = 'GET'): Promise<number[]> {
    const clients: number[] = [];
    for (let client = 0; client < 100; client += 1) {
      const { status, body } = await proxy.ask(shop, { ...from(client), method });
      expect(status).toBe(200);
      if (body.endsWith(' 2')) clients.push(client);
    }
    return clients;
  }

  it('gets the same clients every time, needs no reload, and loses them while it is down', async () => {
    const { proxy, second, ports, service } = await startShop(behindProxy);
    const worker = await proxy.workerPid();
    await service.route({ ...slotRoute('web.1', ports), ...share(20) });
    const clients = await canaryClients(proxy);
    expect(Math.abs(clients.length - 20)).toBeLessThan(10);
    expect(await canaryClients(proxy, 'POST')).toEqual(clients);
    await counted(proxy, 'web.2').toEqual({ requests: 2 * clients.length, failures: 0 });
    expect(await proxy.workerPid()).toBe(worker);
    await reloadProxy(proxy.host);
    const ask = async () => (await proxy.ask(shop, from(clients[0] ?? 0))).body;
    expect(await ask()).toBe('shop 2');
    second.stop();
    expect(await ask()).toBe('shop 1');
    await second.start();
    await eventually(ask).toBe('shop 2');
    await service.route(slotRoute('web.1', ports));
    expect(await ask()).toBe('shop 1');
  });

  it('gets the same clients on every host, and a forwarded request counts on the host that serves it', async () => {
    const { a, b } = await startPair(undefined, undefined, behindProxy);
    await eventually(() => peerState(a.proxy)).toMatch(/,UP,.*L7OK/);
    for (const { service, ports } of [a, b]) await service.route({ ...slotRoute('web.1', ports), ...share(50) });
    const clients = await canaryClients(a.proxy);
    await a.service.route(idle);
    const [ofA, ofB] = [follow(a.proxy), follow(b.proxy)];
    await logged(ofB).toEqual(['GET / 200 web.1']);
    expect(await canaryClients(a.proxy)).toEqual(clients);
    await counted(a.proxy, 'web.2').toEqual({ requests: clients.length, failures: 0 });
    await counted(b.proxy, 'web.2').toEqual({ requests: clients.length, failures: 0 });
    await eventually(() => ofA.filter(({ handledBy }) => handledBy === 'peer')).toHaveLength(100);
    await eventually(() => ofB).toHaveLength(101);
    expect(ofB.at(-1)).toMatchObject({ fromPeer: true, client: '192.0.2.99', handledBy: 'instance' });
  });
});

describe('a service in maintenance', () => {
  it('answers with its message as text, without a reload or a failure, while challenges and checks go on', async () => {
    const { proxy, first, site } = await startShop();
    await addService(proxy, 'blog');
    const worker = await proxy.workerPid();
    const entries = follow(proxy);
    const challenges = [{ domain: shop, thumbprint: 'a'.repeat(43) }];
    const odd = `<script>"it's" 100% %[src] \${HOME} # \\n; show info\n\nGrüße 🛠`;
    for (const message of [odd, '€'.repeat(500), '']) {
      await proxy.site('shop', { ...site, challenges, maintenance: { message } });
      expect(await proxy.ask(shop, { method: 'POST' })).toMatchObject({
        status: 503,
        body: message === '' ? expect.stringMatching(/down for maintenance/) : `${message}\n`,
        headers: {
          'content-type': 'text/plain; charset=utf-8',
          'x-content-type-options': 'nosniff',
          'cache-control': 'no-store',
          'retry-after': '60',
        },
      });
    }
    await logged(entries).toEqual(Array(3).fill('POST / 503 maintenance'));
    expect(await proxy.ask(shop, { method: 'HEAD' })).toMatchObject({ status: 503, body: '' });
    const path = `/.well-known/acme-challenge/${'t'.repeat(43)}`;
    expect((await proxy.ask(shop, { plain: true, path })).status).toBe(200);
    expect((await proxy.ask('blog.test')).body).toBe('blog 1');
    expect(await proxy.workerPid()).toBe(worker);
    await counted(proxy).toEqual(noRequests);
    await proxy.stop();
    first.checks.length = 0;
    await proxy.start();
    expect((await proxy.ask(shop)).status).toBe(503);
    await eventually(() => first.checks.length).toBeGreaterThan(0);
    await proxy.site('shop', site);
    expect((await proxy.ask(shop)).body).toBe('shop 1');
  });

  it('refuses the requests of a host that does not know it yet', async () => {
    const { a, b } = await startPair();
    await a.service.route(idle);
    await b.proxy.site('shop', { ...b.site, acceptFrom: ['a'], maintenance: { message: 'Back at noon' } });
    await eventually(() => a.proxy.ask(shop)).toMatchObject({ status: 503, body: 'Back at noon\n' });
  });
});
