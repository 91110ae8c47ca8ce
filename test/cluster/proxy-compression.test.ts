/** What the real HAProxy compresses for a release with `compress`. */
import { once } from 'node:events';
import { Agent, type IncomingMessage, type OutgoingHttpHeaders, type ServerResponse } from 'node:http';
import { request } from 'node:https';
import { connect } from 'node:net';
import { join } from 'node:path';
import { createGunzip, gzipSync } from 'node:zlib';
import { describe, expect, it, onTestFinished } from 'vitest';
import { askWorker } from '../../src/guard/proxy/control.ts';
import { reloadProxy } from '../../src/guard/proxy/store.ts';
import { type Asked, send, slotRoute, type TestProxy } from '../support/proxy.ts';
import {
  counted,
  eventually,
  follow,
  idle,
  keepAlive,
  logged,
  openWebSocket,
  peerState,
  shop,
  startPair,
  startShop,
} from './support/proxies.ts';

const accepts = { 'accept-encoding': 'br, gzip' };
const text = '<p>Hello</p>\n'.repeat(10_000);
const ofPage = { 'content-type': 'text/html; charset=utf-8', 'content-length': text.length };
type App = { held: ServerResponse[] };

async function startCompressing() {
  const host = await startShop();
  await host.service.route({ ...slotRoute('web.1', host.ports), compress: true });
  return host;
}

/** Returns the application's end of a request, and the client's end, which decodes gzip. */
async function open(proxy: TestProxy, app: App, asked: Asked = {}) {
  const options = proxy.options(shop, { ...asked, path: '/silent', headers: { ...accepts, ...asked.headers } });
  const received = new Promise<IncomingMessage>((resolve, reject) =>
    request({ agent: false, ...options }, resolve)
      .on('error', reject)
      .end(),
  ).then((response) => ({
    headers: response.headers,
    raw: response,
    body: response.headers['content-encoding'] === 'gzip' ? response.pipe(createGunzip()) : response,
  }));
  await eventually(() => app.held).toHaveLength(1);
  return { response: app.held.pop() as ServerResponse, received };
}

async function exchange(
  proxy: TestProxy,
  app: App,
  asked: Asked = {},
  given: OutgoingHttpHeaders = {},
  sent: string | Buffer = text,
) {
  const { response, received } = await open(proxy, app, asked);
  response.writeHead(200, { ...ofPage, 'content-length': sent.length, ...given }).end(sent);
  const { headers, body } = await received;
  return { headers, encoding: headers['content-encoding'], body: (await body.toArray()).join('') };
}

describe('a release with compress', () => {
  it('gets gzip for its text, and each request is counted and logged once', async () => {
    const { proxy, first } = await startCompressing();
    const entries = follow(proxy);
    for (const method of ['GET', 'POST']) {
      const answer = await exchange(
        proxy,
        first,
        { method },
        { vary: 'Cookie', etag: '"a"', 'accept-ranges': 'bytes' },
      );
      expect(answer).toMatchObject({ encoding: 'gzip', body: text, headers: { etag: 'W/"a"' } });
      expect(answer.headers.vary).toMatch(/^Cookie, ?Accept-Encoding$/);
      expect(answer.headers).not.toHaveProperty('accept-ranges');
    }
    expect(first.requests[0]?.headers).toMatchObject(accepts);
    expect(Object.keys(first.requests[0]?.headers ?? {}).join()).not.toMatch(/gzip|once/);
    await counted(proxy).toEqual({ requests: 2, failures: 0 });
    await logged(entries).toEqual(['GET /silent 200 web.1', 'POST /silent 200 web.1']);
  });

  it('answers 304 with the Vary and ETag that the cached response had', async () => {
    const { proxy, first } = await startCompressing();
    for (const cached of ['W/"a"', '"a"']) {
      const { response, received } = await open(proxy, first, { headers: { 'if-none-match': cached } });
      response.writeHead(304, { vary: 'Cookie', etag: '"a"' }).end();
      expect((await received).headers).toMatchObject({ etag: cached, vary: 'Cookie, Accept-Encoding' });
    }
  });

  it('gets GETs over a kept connection, and they are logged and redirected like others', async () => {
    const { proxy, first } = await startCompressing();
    const [agent, entries] = [keepAlive(), follow(proxy)];
    const location = `http://localhost:${first.port}/next`;
    const headers = { ...accepts, accept: 'text/html,application/xhtml+xml', 'answer-location': location };
    // Each of the proxy's threads keeps its own connections.
    for (let sent = 0; sent < 10; sent += 1)
      expect((await proxy.ask(shop, { agent, path: '/a?mkdir', headers })).headers.location).toBe(
        `https://${shop}/next`,
      );
    expect(new Set(first.requests.map(({ socket }) => socket)).size).toBeLessThan(10);
    await eventually(() => entries).toHaveLength(10);
    expect(entries[9]).toMatchObject({
      ...{ service: 'shop', upstream: 'web.1', fromPeer: false, client: '127.0.0.1', host: shop },
      ...{ path: '/a', query: 'mkdir', status: 302, kind: 'navigation', text: 'quoted' },
    });
  });

  it('keeps its other responses and its WebSockets as they are', async () => {
    const { proxy, first } = await startCompressing();
    const cases: [Asked, OutgoingHttpHeaders?, string?][] = [
      [{ method: 'HEAD' }],
      [{ headers: { range: 'bytes=0-' } }],
      [{ headers: { 'accept-encoding': 'br' } }],
      [{ headers: { 'accept-encoding': 'gzip;q=0' } }],
      [{}, { 'content-type': 'image/png' }],
      [{}, { 'cache-control': 'no-transform' }],
      [{}, {}, 'short'],
    ];
    for (const [asked, given, sent = text] of cases) {
      const { encoding, headers } = await exchange(proxy, first, asked, given, sent);
      expect([encoding, Number(headers['content-length'])], JSON.stringify([asked, given])).toEqual([
        undefined,
        sent.length,
      ]);
    }
    for (const level of [0, 9]) {
      const encoded = await exchange(proxy, first, {}, { 'content-encoding': 'gzip' }, gzipSync(text, { level }));
      expect(encoded).toMatchObject({ encoding: 'gzip', body: text });
    }
    expect(await (await openWebSocket(proxy, shop)).echo()).toBe('ping');
  });

  it('delivers each chunk of a stream before the next one is written', async () => {
    const { proxy, first } = await startCompressing();
    const flushes = !/^Version: 2\./m.test(await askWorker(proxy.host, 'show info'));
    for (const type of ['text/event-stream', 'text/html', 'text/plain', 'application/json']) {
      const { response, received } = await open(proxy, first);
      response.writeHead(200, { 'content-type': type }).flushHeaders();
      const { headers, body } = await received;
      let [written, decoded] = [0, 0];
      body.on('data', (chunk) => {
        decoded += chunk.length;
      });
      for (const length of [1, 2, 3, 20, 500, 5_000, 100_000, 7]) {
        response.write(text.slice(0, length));
        written += length;
        await eventually(() => decoded).toBe(written);
      }
      response.end();
      await once(body, 'end');
      expect(headers['content-encoding'], type).toBe(flushes && type !== 'text/event-stream' ? 'gzip' : undefined);
    }
  });

  it('passes on the end of a broken connection in both directions', async () => {
    const { proxy, first } = await startCompressing();
    for (const breaks of ['application', 'client']) {
      const { response, received } = await open(proxy, first);
      response.writeHead(200, ofPage).write(text.slice(0, 5_000));
      const { raw, body } = await received;
      await once(body, 'data');
      (breaks === 'client' ? raw : response).destroy();
      await eventually(() => [raw.destroyed, response.destroyed]).toEqual([true, true]);
      expect(raw.complete).toBe(false);
    }
  });

  it('still gets a GET twice and a POST once if it closes the connection', async () => {
    const { proxy, first } = await startCompressing();
    const agent = keepAlive();
    for (const method of ['GET', 'POST'])
      expect((await proxy.ask(shop, { agent, method, path: '/crash', headers: accepts })).status).toBe(502);
    expect(first.requests.map(({ method }) => method)).toEqual(['GET', 'GET', 'POST']);
    await counted(proxy).toEqual({ requests: 2, failures: 2 });
  });

  it('does not lend it to another release, and a switch needs no reload', async () => {
    const { proxy, first, second, service, ports } = await startCompressing();
    const worker = await proxy.workerPid();
    const share = { upstream: 'web.2', percent: 100 } as const;
    await service.route({ ...slotRoute('web.1', ports), compress: true, share });
    expect((await exchange(proxy, second)).encoding).toBeUndefined();
    await service.route({ ...slotRoute('web.1', ports), share: { ...share, compress: true } });
    expect((await exchange(proxy, second)).encoding).toBe('gzip');
    expect(await proxy.workerPid()).toBe(worker);
    // This connection stays with the old worker, which still has the canary.
    const agent = keepAlive();
    await proxy.ask(shop, { agent });
    await reloadProxy(proxy.host);
    await service.route(slotRoute('web.1', ports));
    expect((await exchange(proxy, first, { agent })).encoding).toBeUndefined();
    await service.route({ ...slotRoute('web.1', ports), share: { ...share, compress: true } });
    second.stop();
    expect((await exchange(proxy, first)).encoding).toBeUndefined();
  });

  it('does not lend it to a release that took over while the request was on its way to the router', async () => {
    const { proxy, first, service, ports } = await startCompressing();
    // No test can time a switch between the two frontends, so this one sends what the backend `gzip` would.
    const markOfRouter = async () => {
      const socket = connect(join(proxy.host.dir, 'hop.sock'));
      socket.write('PROXY TCP4 127.0.0.1 127.0.0.1 1 443\r\n');
      const headers = { 'x-forwarded-gzip': 'once', 'x-forwarded-once': '1' };
      return (await exchange(proxy, first, { agent: undefined, createConnection: () => socket, headers })).encoding;
    };
    expect(await markOfRouter()).toBeUndefined();
    await service.route(slotRoute('web.1', ports));
    expect(await markOfRouter()).toBe('as-it-is');
  });

  it("gets no GET from an old worker's choice, to which a pooled connection may still lead", async () => {
    const { proxy, second, service, ports } = await startCompressing();
    const agent = new Agent({ keepAlive: true });
    onTestFinished(() => agent.destroy());
    const headers = { host: shop, 'x-forwarded-gzip': `shop/shop.web.1//plain/${shop}` };
    const ask = () => send({ plain: true, socketPath: join(proxy.host.dir, 'hop.sock.marker'), agent, headers });
    expect((await ask()).body).toBe('shop 1');
    await reloadProxy(proxy.host);
    await service.route(slotRoute('web.2', ports));
    expect((await ask()).body).toBe('shop 2');
    expect(second.requests).toHaveLength(1);
  });

  it('gets gzip for the requests that another host forwards', async () => {
    const { a, b } = await startPair();
    await b.service.route({ ...slotRoute('web.1', b.ports), compress: true });
    await eventually(() => peerState(a.proxy)).toMatch(/,UP,.*L7OK/);
    await a.service.route(idle);
    expect(await exchange(a.proxy, b.first)).toMatchObject({ encoding: 'gzip', body: text });
  });
});
