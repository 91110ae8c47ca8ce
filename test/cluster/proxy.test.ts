/** The proxy of one host or two, with the real HAProxy. No client repeats a request. */
import { spawnSync } from 'node:child_process';
import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { readdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import * as http2 from 'node:http2';
import * as https from 'node:https';
import { join } from 'node:path';
import { connect } from 'node:tls';
import { describe, expect, it, onTestFinished } from 'vitest';
import { hostAndPort } from '../../src/base/address.ts';
import { askWorker } from '../../src/guard/proxy/control.ts';
import { ownBinds, siteFile, writeRecord } from '../../src/guard/proxy/files.ts';
import { applySiteCommand, reloadProxy, removeSite } from '../../src/guard/proxy/store.ts';
import { writeProxyFiles } from '../../src/guard/proxy/sync.ts';
import { longer } from '../support/longer.ts';
import { healthz, send, siteOf, slotRoute, type TestProxy } from '../support/proxy.ts';
import {
  addService,
  ca,
  certificateFor,
  eventually,
  openWebSocket,
  peerCa,
  peerState,
  shop,
  startPair,
  startShop,
  untilWaiting,
} from './support/proxies.ts';

const defer = onTestFinished;

/** Four keep-alive clients that alternate GET and POST. */
function startLoad(proxy: TestProxy) {
  const agent = new https.Agent({ keepAlive: true });
  const failures: string[] = [];
  let sent = 0;
  let isOver = false;
  const clients = Array.from({ length: 4 }, async () => {
    while (!isOver) {
      const asked = sent++ % 2 === 0 ? { agent } : { agent, method: 'POST', body: 'x' };
      const { status, body } = await proxy.ask(shop, asked).catch((error) => ({ status: 0, body: String(error) }));
      if (status !== 200) failures.push(`${status} ${body}`);
    }
  });
  const stop = async (): Promise<string[]> => {
    isOver = true;
    await Promise.all(clients);
    agent.destroy();
    return failures;
  };
  defer(async () => void (await stop()));
  const more = (count = 20, until = sent + count) => eventually(() => sent).toBeGreaterThan(until);
  return { stop, more };
}

async function servedSerial(proxy: TestProxy, servername: string): Promise<string | undefined> {
  const socket = connect({ ...hostAndPort(proxy.settings.https ?? ''), servername, ca: ca.ca });
  await once(socket, 'secureConnect');
  const serial = socket.getPeerX509Certificate()?.serialNumber;
  socket.destroy();
  return serial;
}

describe('the proxy under load', () => {
  it('switches slots, certificates, domains and challenges without a reload or a failed request', async () => {
    const { proxy, first, second, ports, service, site } = await startShop();
    const worker = await proxy.workerPid();
    const webSocket = await openWebSocket(proxy, shop);
    const load = startLoad(proxy);
    for (let round = 0; round < 10; round += 1) {
      const [slot, body] = round % 2 === 0 ? (['web.2', 'shop 2'] as const) : (['web.1', 'shop 1'] as const);
      await service.route(slotRoute(slot, ports));
      expect((await proxy.ask(shop)).body).toBe(body);
      const domains = round % 2 === 0 ? ['www.shop.test', shop] : [shop];
      const certificates = domains.map((domain) => certificateFor(proxy, 'shop', domain));
      const challenges = domains.slice(1).map((domain) => ({ domain, thumbprint: 'a'.repeat(43) }));
      await proxy.site('shop', { ...site, domains, certificates, challenges });
      for (const { domain, chain } of certificates)
        expect(await servedSerial(proxy, domain)).toBe(new X509Certificate(chain).serialNumber);
      await load.more();
    }
    expect(await load.stop()).toEqual([]);
    expect(Math.min(first.requests.length, second.requests.length)).toBeGreaterThan(50);
    await expect(servedSerial(proxy, 'www.shop.test')).rejects.toThrow();
    expect(readdirSync(proxy.host.dir).filter((file) => file.endsWith('.pem'))).toHaveLength(1);
    expect(await proxy.workerPid()).toBe(worker);
    expect(await webSocket.echo()).toBe('ping');
  });

  it('keeps requests and WebSockets while other services come and go, and counts those of old workers', async () => {
    const { proxy, ports, service } = await startShop();
    const webSocket = await openWebSocket(proxy, shop);
    const load = startLoad(proxy);
    for (const name of ['blog', 'wiki']) {
      await addService(proxy, name);
      expect((await proxy.ask(`${name}.test`)).body).toBe(`${name} 1`);
      await load.more();
    }
    await removeSite(proxy.host, 'blog');
    await reloadProxy(proxy.host);
    await service.route(slotRoute('web.2', ports));
    await load.more();
    expect(await load.stop()).toEqual([]);
    expect((await proxy.ask('blog.test', { plain: true })).status).toBe(404);
    expect(await webSocket.echo()).toBe('ping');
    expect(await service.openRequests('web.1')).toBe(1);
    webSocket.socket.destroy();
    await eventually(() => service.openRequests('web.1')).toBe(0);
  });

  it('loses no request when the application closes its idle connections', async () => {
    const { proxy, first } = await startShop();
    const used = new WeakSet<object>();
    // This is the worst case of that race: the next request is already on its way.
    first.server.prependListener('request', ({ socket }) => (used.has(socket) ? socket.destroy() : used.add(socket)));
    const agent = new https.Agent({ keepAlive: true });
    defer(() => agent.destroy());
    for (const method of ['GET', 'GET', 'POST', 'GET', 'POST', 'POST', 'HEAD'])
      expect([method, (await proxy.ask(shop, { agent, method })).status]).toEqual([method, 200]);
  });

  it('sends the next request of an idle connection to the new slot after a reload', async () => {
    const { proxy, ports, service } = await startShop();
    const agent = new https.Agent({ keepAlive: true });
    defer(() => agent.destroy());
    await proxy.ask(shop, { agent });
    await reloadProxy(proxy.host);
    await service.route(slotRoute('web.2', ports));
    expect((await proxy.ask(shop, { agent })).body).toBe('shop 2');
  });
});

describe('a request through the proxy', () => {
  it('may use HTTP/2, IPv6, server-sent events and a large body', async () => {
    const { proxy, first, service } = await startShop({}, 'shop', '[::1]');
    const upload = await proxy.ask(shop, { method: 'PUT', body: Buffer.alloc(50_000_000) });
    expect(upload.headers.received).toBe('50000000');
    expect(first.requests[0]?.headers['x-forwarded-for']).toBe('::1');
    const session = http2.connect(`https://${proxy.settings.https}`, { ca: ca.ca, servername: shop });
    defer(() => session.destroy());
    const events = session.request({ ':authority': shop, ':path': '/hold' });
    expect(String(await once(events, 'data'))).toBe('data: 1\n\n');
    if (/^Version: (2|3\.0)\./m.test(await askWorker(proxy.host, 'show info')))
      expect(session.remoteSettings.initialWindowSize).toBe(1024 * 1024);
    expect(await service.openRequests('web.1')).toBe(1);
  });

  it('is delivered once and gets a 502 if it is a POST that crashes the application', async () => {
    const { proxy, first } = await startShop();
    const agent = new https.Agent({ keepAlive: true });
    defer(() => agent.destroy());
    for (const _ of [1, 2, 3]) await proxy.ask(shop, { agent });
    expect((await proxy.ask(shop, { agent, method: 'POST', path: '/crash', body: 'x' })).status).toBe(502);
    expect(first.requests.filter(({ url }) => url === '/crash')).toHaveLength(1);
  });

  it('is redirected to HTTPS only with a certificate, and never reaches the application in the clear', async () => {
    const { proxy, first, site } = await startShop();
    const token = 't'.repeat(43);
    const challenge = { plain: true, path: `/.well-known/acme-challenge/${token}` };
    const domains = [shop, 'new.test'];
    await proxy.site('shop', { ...site, domains, challenges: [{ domain: 'new.test', thumbprint: 'a'.repeat(43) }] });
    const redirect = await proxy.ask('SHOP.test.:80', { plain: true, path: '/a?b=c' });
    const { port } = hostAndPort(proxy.settings.https ?? '');
    expect([redirect.status, redirect.headers.location]).toEqual([308, `https://shop.test:${port}/a?b=c`]);
    expect(await proxy.ask('new.test', { plain: true })).toMatchObject({
      status: 503,
      body: expect.stringMatching(/no certificate yet/),
    });
    expect((await proxy.ask('new.test', challenge)).body).toBe(`${token}.${'a'.repeat(43)}`);
    expect((await proxy.ask('new.test', { ...challenge, path: `${challenge.path}<b>` })).status).toBe(503);
    expect((await proxy.ask(shop, challenge)).status).toBe(308);
    await proxy.site('shop', { ...site, domains });
    expect((await proxy.ask('new.test', challenge)).status).toBe(503);
    for (const host of ['other.test', 'shop', 'shop/host', 'other.test, shop.test', 'shop.test:1@other.test'])
      expect([400, 404], host).toContain((await proxy.ask(host, { plain: true })).status);
    expect(first.requests).toEqual([]);
  });

  const claimed = {
    'x-forwarded-for': '192.0.2.1, 2001:db8::7, ::ffff:10.1.1.1',
    'x-forwarded-proto': 'https',
    x_forwarded_for: '192.0.2.1',
    forwarded: 'for=192.0.2.1',
  };
  it.each([
    ['from a client', {}, false, '127.0.0.1', 'https'],
    ['over plain HTTP from a trusted proxy', { trusted: ['127.0.0.1', '10.0.0.0/8'] }, true, '2001:db8::7', 'https'],
    ['from a client, if the proxy has no HTTPS', { https: null, trusted: ['10.0.0.0/8'] }, true, '127.0.0.1', 'http'],
    [
      'from a trusted proxy, if this one has no HTTPS',
      { https: null, trusted: ['127.0.0.0/8'] },
      true,
      '10.1.1.1',
      'https',
    ],
  ])('has correct X-Forwarded headers %s', async (_, settings, plain, client, proto) => {
    const { proxy, first } = await startShop(settings);
    for (const method of ['GET', 'POST']) await proxy.ask(shop, { plain, method, headers: claimed });
    const seen = first.requests.map(({ headers }) =>
      Object.entries(headers).filter(([name]) => /forwarded|real/.test(name)),
    );
    const wanted = {
      'x-forwarded-for': client,
      'x-real-ip': client,
      'x-forwarded-proto': proto,
      'x-forwarded-host': shop,
    };
    expect(seen.map(Object.fromEntries)).toEqual([wanted, wanted]);
  });

  it('waits for an instance, and follows the route across a reload', async () => {
    const { proxy, first, second, ports, service } = await startShop();
    // The proxy still takes this instance for healthy.
    first.stop();
    const answers = Promise.all([proxy.ask(shop), proxy.ask(shop, { method: 'POST', body: Buffer.alloc(1_000_000) })]);
    await eventually(() => askWorker(proxy.host, 'show stat shop.web.1 4 -1')).toMatch(/,again,0,0,[12],/);
    await reloadProxy(proxy.host);
    await service.route(slotRoute('web.2', ports));
    expect((await answers).map(({ body, headers }) => [body, headers.received])).toEqual([
      ['shop 2', '0'],
      ['shop 2', '1000000'],
    ]);
    expect(second.requests).toHaveLength(2);
  });

  longer('reaches an unchecked instance only after its check has passed, and an idle slot gets no checks', async () => {
    const { proxy, first, second, ports, service } = await startShop();
    second.isHealthy = false;
    await service.route(slotRoute('web.2', ports, false));
    const answer = proxy.ask(shop);
    await eventually(() => second.checks.length).toBeGreaterThan(2);
    const checksOfFirst = first.checks.length;
    await eventually(() => second.checks.length).toBeGreaterThan(12);
    expect([second.requests, first.checks.length]).toEqual([[], checksOfFirst]);
    second.isHealthy = true;
    expect((await answer).body).toBe('shop 2');
    expect(second.checks.at(-1)?.headers).toMatchObject({ host: shop, 'x-forwarded-proto': 'https' });
  });

  longer('holds the requests for another version on the same port until it has passed a check', async () => {
    const { proxy, first, service } = await startShop();
    const route = {
      serves: 'web',
      isChecked: false,
      upstreams: { web: { port: first.port, health: healthz } },
    } as const;
    await service.route({ ...route, version: 'a.' });
    expect((await proxy.ask(shop)).status).toBe(200);
    first.isHealthy = false;
    await service.route({ ...route, version: 'b.' });
    const [requests, checks] = [first.requests.length, first.checks.length];
    const answer = proxy.ask(shop);
    await eventually(() => first.checks.length).toBeGreaterThan(checks + 2);
    expect(first.requests).toHaveLength(requests);
    first.isHealthy = true;
    expect((await answer).status).toBe(200);
  });

  it('does not wait for a stopped service, whose stop needs no reload', async () => {
    const { proxy, service } = await startShop();
    const worker = await proxy.workerPid();
    await service.route({ serves: null, isChecked: false, upstreams: {} });
    const signal = AbortSignal.timeout(30_000);
    expect(await proxy.ask(shop, { signal })).toMatchObject({
      status: 503,
      body: expect.stringMatching(/No instance/),
    });
    expect(await proxy.workerPid()).toBe(worker);
  });
});

it("the proxy's health check arrives with exactly the path and headers of the manifest", async () => {
  const { first, service } = await startShop();
  const all = String.fromCharCode(...Array.from({ length: 94 }, (_, index) => 33 + index));
  const path = `/${all}\${HOME}%[src]`;
  const many = Array.from({ length: 14 }, (_, index) => [`x-${index}`, `${index}`]);
  const headers = { ...Object.fromEntries(many), host: 'other.test', 'x-all': `${all}  "$HOME" # %[src] %ci \\` };
  await service.route({
    serves: 'web',
    isChecked: false,
    upstreams: { web: { port: first.port, health: { ...healthz, path, headers } } },
  });
  await eventually(() => first.requests[0]).toMatchObject({ url: path, headers });
});

describe('two proxies', () => {
  it('forward without a failed request while an instance restarts or dies, and renew their certificates', async () => {
    const { a, b } = await startPair();
    await eventually(() => peerState(a.proxy)).toMatch(/,UP,.*L7OK/);
    const worker = await a.proxy.workerPid();
    const load = startLoad(a.proxy);
    await a.service.route(slotRoute(null, a.ports));
    await load.more();
    const peer = peerCa.issuePeer('a', a.peerKey);
    await applySiteCommand(a.proxy.host, 'shop', 'peerCertificate', { peer });
    expect(await askWorker(a.proxy.host, 'show ssl cert peer.pem')).toContain(
      new X509Certificate(peer.chain).serialNumber,
    );
    await a.service.route(slotRoute('web.2', a.ports));
    await load.more();
    expect(await load.stop()).toEqual([]);
    expect(b.first.requests[0]?.headers).toMatchObject({ host: shop, 'x-forwarded-proto': 'https' });
    a.second.stop();
    expect((await a.proxy.ask(shop, { method: 'POST', body: 'x' })).body).toBe('b 1');
    expect((await a.proxy.ask(shop, { method: 'POST', path: '/crash' })).status).toBe(502);
    expect(b.first.requests.filter(({ url }) => url === '/crash')).toHaveLength(1);
    expect(await a.proxy.workerPid()).toBe(worker);
  });

  it('pass 32 kB of headers each way, over HTTP/1.1 and HTTP/2, also to each other', async () => {
    const { a, b } = await startPair();
    await eventually(() => peerState(a.proxy)).toMatch(/,UP,.*L7OK/);
    for (const { first } of [a, b])
      first.server.prependListener('request', ({ headers }, response) =>
        response.setHeader('set-cookie', headers.cookie?.split('; ') ?? []),
      );
    const session = http2.connect(`https://${a.proxy.settings.https}`, {
      ca: ca.ca,
      servername: shop,
      maxHeaderListPairs: 256,
    });
    defer(() => session.destroy());
    for (const body of ['a 1', 'b 1']) {
      for (const count of [1, 8, 128])
        for (const method of ['GET', 'POST']) {
          const cookie = Array.from({ length: count }, (_, index) => `c${index}=`.padEnd(32_768 / count - 2, 'X'));
          const answer = await a.proxy.ask(shop, {
            method,
            headers: { cookie: cookie.join('; ') },
            maxHeaderSize: 65_536,
          });
          const stream = session.request({ ':authority': shop, ':method': method, cookie }).end();
          const [headers] = await once(stream.resume(), 'response');
          expect([answer.body, headers[':status']], `${count} ${method}`).toEqual([body, 200]);
          expect([answer.headers['set-cookie'], headers['set-cookie']]).toEqual([cookie, cookie]);
        }
      await a.service.route(slotRoute(null, a.ports));
    }
  });

  longer('never forward a request twice', async () => {
    const { a, b } = await startPair();
    await eventually(() => peerState(b.proxy)).toMatch(/,UP,.*L7OK/);
    // Each takes the other for healthy.
    for (const [{ proxy }, other] of [
      [a, 'b'],
      [b, 'a'],
    ] as const)
      await askWorker(proxy.host, `disable health shop.peers/1.${other}; set server shop.peers/1.${other} health up`);
    await a.service.route(slotRoute(null, a.ports));
    b.first.stop();
    const answer = a.proxy.ask(shop);
    await untilWaiting(b.proxy, 1);
    await b.service.route(slotRoute('web.2', b.ports));
    expect((await answer).body).toBe('b 2');
    expect((await peerState(b.proxy)).split(',')[7]).toBe('0');
  });

  longer(
    'let a request wait on a host without an instance while the other one restarts, but not once it is stopped',
    async () => {
      const { a, b } = await startPair();
      const idle = { serves: null, isChecked: false, upstreams: {} };
      await eventually(() => peerState(a.proxy)).toMatch(/,UP,.*L7OK/);
      await a.service.route(idle);
      await b.service.route(slotRoute(null, b.ports));
      await eventually(() => peerState(a.proxy)).toMatch(/,NOLB/);
      const answer = a.proxy.ask(shop);
      await untilWaiting(a.proxy, 1);
      await b.service.route(slotRoute('web.2', b.ports));
      expect((await answer).body).toBe('b 2');
      await b.service.route(idle);
      await eventually(() => peerState(a.proxy)).toMatch(/,DOWN/);
      expect((await a.proxy.ask(shop, { signal: AbortSignal.timeout(30_000) })).status).toBe(503);
      await b.service.route(slotRoute(null, b.ports));
      await eventually(() => peerState(a.proxy)).toMatch(/L7OKC/);
    },
  );

  it('accept a node only for the services that list it, and only with a certificate of their CA', async () => {
    const { b } = await startPair(['c']);
    await addService(b.proxy, 'blog');
    const ask = (domain: string, { chain, key }: { chain?: string; key?: string }) =>
      send({
        ...hostAndPort(b.proxy.settings.peer),
        cert: chain,
        key,
        rejectUnauthorized: false,
        headers: { host: domain },
      });
    expect((await ask(shop, peerCa.issue('c'))).body).toBe('b 1');
    expect((await ask('blog.test', peerCa.issue('c'))).status).toBe(403);
    expect((await ask(shop, peerCa.issue('a'))).status).toBe(403);
    await expect(ask(shop, ca.issue('c'))).rejects.toThrow();
    await expect(ask(shop, {})).rejects.toThrow();
  });

  longer('do not forward to a proxy that has the certificate of another node', async () => {
    const { a, b } = await startPair();
    await a.proxy.site('shop', { ...a.site, forwardTo: [{ nodeId: 'c', ...hostAndPort(b.proxy.settings.peer) }] });
    await eventually(() => peerState(a.proxy)).toMatch(/,DOWN,.*L6RSP/);
  });
});

describe('the proxy after a fault', () => {
  it('starts without a damaged site, reports it, and is repaired by the same site', async () => {
    const { proxy, site } = await startShop();
    const blog = await addService(proxy, 'blog');
    await proxy.stop();
    const file = siteFile(proxy.host, 'shop');
    writeFileSync(file, readFileSync(file, 'utf8').replace('MII', 'MIJ'));
    for (const name of readdirSync(proxy.host.dir))
      if (name.endsWith('.pem')) writeFileSync(join(proxy.host.dir, name), 'x');
    await proxy.start();
    expect((await proxy.ask('blog.test')).body).toBe('blog 1');
    expect(proxy.summary('blog')).toEqual({ digest: siteOf(blog.site).digest, expiresAt: expect.any(String) });
    expect(proxy.summary('shop')).toMatchObject({
      digest: '',
      missing: [shop],
      problem: expect.stringMatching(/is damaged/),
    });
    await proxy.site('shop', site);
    expect((await proxy.ask(shop)).body).toBe('shop 1');
    expect(proxy.summary('shop')).toEqual({ digest: siteOf(site).digest, expiresAt: expect.any(String) });
  });

  longer('serves and switches with its previous configuration if it refuses a new one', async () => {
    const { proxy, ports, service, site } = await startShop();
    const { settings } = proxy;
    await expect(
      reloadProxy(proxy.host, { settings, binds: { ...ownBinds(settings), peer: 'invalid' } }),
    ).rejects.toMatchObject({ code: 'refused' });
    expect(proxy.summary('shop')).toMatchObject({
      digest: '',
      problem: expect.stringMatching(/refused its new configuration/),
    });
    await service.route(slotRoute('web.2', ports));
    expect((await proxy.ask(shop)).body).toBe('shop 2');
    await expect(service.route(slotRoute('web.1', [1, ports[1] ?? 0]))).rejects.toMatchObject({ code: 'refused' });
    await service.route(slotRoute('web.2', ports));
    await reloadProxy(proxy.host, { settings: proxy.settings, binds: ownBinds(proxy.settings) });
    expect(proxy.summary('shop')).toEqual({ digest: siteOf(site).digest, expiresAt: expect.any(String) });
  });

  longer('completes the change of a process that was killed with the lock', async () => {
    const { proxy, ports, site } = await startShop();
    const blog = await addService(proxy, 'blog');
    const { upstreams } = slotRoute('web.2', ports);
    writeRecord(proxy.host, 'shop.route', { serves: 'web.2', isChecked: false, isIdle: false, upstreams });
    writeProxyFiles(proxy.host);
    const lock = new URL('../../src/base/lock.ts', import.meta.url);
    const script = `(await import('${lock}')).tryLock('lock', 'x'); process.kill(process.pid, 'SIGKILL')`;
    spawnSync(process.execPath, ['--input-type=module', '-e', script], {
      cwd: proxy.host.dir,
    });
    expect(readdirSync(proxy.host.dir)).toContain('lock');
    const pem = readdirSync(proxy.host.dir).find((file) => file.endsWith('.pem')) ?? '';
    await askWorker(proxy.host, `set ssl cert ${pem} <<\n${readFileSync(join(proxy.host.dir, pem), 'utf8')}`);
    await blog.service.route(slotRoute('web.1', blog.ports));
    expect((await proxy.ask(shop)).body).toBe('shop 2');
    const worker = await proxy.workerPid();
    await proxy.site('shop', { ...site, certificates: [certificateFor(proxy, 'shop', shop)] });
    expect(await proxy.workerPid()).toBe(worker);
  });

  longer('gives up on a proxy that hangs, asks for the site, and applies the route with it', async () => {
    const { proxy, ports, service, site } = await startShop();
    proxy.signal('SIGSTOP');
    await expect(service.route(slotRoute('web.2', ports))).rejects.toMatchObject({ code: 'unavailable' });
    expect(proxy.summary('shop')).toMatchObject({ digest: '', problem: expect.stringMatching(/does not respond/) });
    proxy.signal('SIGCONT');
    await proxy.site('shop', site);
    expect((await proxy.ask(shop)).body).toBe('shop 2');
  });

  it('changes a route although no file can be created, and keeps it across a restart', async () => {
    const { proxy, ports, service } = await startShop();
    symlinkSync('/dev/full', join(proxy.host.records, '.shop.route.json.new'));
    symlinkSync('/dev/full', join(proxy.host.dir, '.routes.map.new'));
    await service.route(slotRoute('web.2', ports));
    expect((await proxy.ask(shop)).body).toBe('shop 2');
    await proxy.stop();
    await proxy.start();
    expect((await proxy.ask(shop)).body).toBe('shop 2');
  });

  it('applies a route that another process has recorded while it could not get the lock', async () => {
    const { proxy, ports, site } = await startShop();
    const { upstreams } = slotRoute('web.2', ports);
    // This is asked after the files have been written.
    const isRunning = (): boolean => {
      writeRecord(proxy.host, 'shop.route', { serves: 'web.2', isChecked: false, isIdle: false, upstreams });
      return true;
    };
    await applySiteCommand({ ...proxy.host, isRunning }, 'shop', 'site', { site: siteOf(site) });
    expect((await proxy.ask(shop)).body).toBe('shop 2');
  });

  it('starts with the route that changed while it was down', async () => {
    const { proxy, ports, service } = await startShop();
    await proxy.stop();
    await service.route(slotRoute('web.2', ports));
    expect(await service.openRequests('web.1')).toBe(0);
    await proxy.start();
    expect((await proxy.ask(shop)).body).toBe('shop 2');
  });

  longer('loads a chain of 16 kB', async () => {
    const { proxy, site } = await startShop();
    const { chain, key } = ca.issue(shop, ['rsa:2048']);
    const long = chain + ca.ca.repeat(Math.floor((16_384 - chain.length) / ca.ca.length));
    await proxy.site('shop', { ...site, certificates: [certificateFor(proxy, 'shop', shop, { chain: long, key })] });
    expect(await servedSerial(proxy, shop)).toBe(new X509Certificate(chain).serialNumber);
  });
});
