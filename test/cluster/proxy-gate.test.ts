/** Whom the real HAProxy admits, and which service answers: `access`, `routes`, `internal` and `uses`. */
import { readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { hostAndPort } from '../../src/base/address.ts';
import { createDisk } from '../../src/base/files.ts';
import { baseOf, cookieFile, siteFile } from '../../src/guard/proxy/files.ts';
import { applySiteCommand, reloadProxy } from '../../src/guard/proxy/store.ts';
import type { Access, Site } from '../../src/ports/proxy.ts';
import { internalName, loopbackAddressOf } from '../../src/release/parts.ts';
import { writeRevision } from '../../src/services/secrets/revisions.ts';
import { sealSecret } from '../../src/services/secrets/seal.ts';
import { longer } from '../support/longer.ts';
import { type Asked, siteOf, type TestProxy } from '../support/proxy.ts';
import {
  addService,
  behindProxy,
  counted,
  eventually,
  from,
  idle,
  keepAlive,
  shop,
  startPair,
  startShop,
  sumOf,
} from './support/proxies.ts';

type Shop = Awaited<ReturnType<typeof startShop>>;
const auth = 'ann:pä ss:word';
const routes = { '/api': 'api' };
const rules = { password: 'LOGIN', except: ['/api/hooks'] };

function protect({ proxy, site }: Shop, access: Access = rules, more: Partial<Site> = {}, value = `${auth}\r\n`) {
  const revision = siteOf({ host: value }).digest.repeat(2);
  const secrets = [sealSecret('shop', 'LOGIN', value, [proxy.host.publicKey])];
  writeRevision(baseOf(proxy.host, 'shop'), { revision, secrets }, [], createDisk());
  return proxy.site('shop', { ...site, routes, access, secrets: revision, ...more });
}

async function addApi({ proxy }: Shop, label = 'api', more: Partial<Site> = {}) {
  const api = await addService(proxy, 'api', label);
  await proxy.site('api', { domains: [internalName('api')], ...more });
  return api;
}

async function got(proxy: TestProxy, path: string, asked: Asked = {}, domain = shop) {
  const { status, body } = await proxy.ask(domain, { path, ...asked });
  return status === 200 ? body : status;
}
const call = (proxy: TestProxy, service: string, asked: Asked = {}) =>
  got(proxy, '/', { host: loopbackAddressOf(service), plain: true, ...asked }, loopbackAddressOf(service));

describe('a route', () => {
  it('takes whole segments and the longest prefix, keeps the path, and counts for its target', async () => {
    const host = await startShop();
    const { proxy, site } = host;
    const api = await addApi(host);
    await proxy.site('shop', { ...site, routes: { ...routes, '/api/v2': 'gone' } });
    const wanted = {
      '/api': 'api 1',
      '/api?a': 'api 1',
      '/api/v21': 'api 1',
      '/apis': 'shop 1',
      '/api/v2/x': 503,
      '/api/../admin': 400,
      '/api/%2E./admin': 400,
    };
    for (const method of ['GET', 'POST'])
      for (const [path, answer] of Object.entries(wanted))
        expect(await got(proxy, path, { method }), path).toBe(answer);
    expect(api.first.requests.at(-1)).toMatchObject({
      url: '/api/v21',
      headers: { host: shop, 'x-forwarded-route': '/api' },
    });
    await counted(proxy).toMatchObject({ requests: 2, failures: 0 });
    expect(sumOf(await api.service.counters()).requests).toBe(6);
    expect(await got(proxy, '/', { method: 'POST', headers: { 'x-forwarded-service': 'api' } })).toBe('shop 1');

    await proxy.site('shop', { ...site, routes, maintenance: { message: '' } });
    expect([await got(proxy, '/api'), await call(proxy, 'api')]).toEqual([503, 'api 1']);
    await proxy.site('shop', { ...site, routes });
    for (const closed of [{ maintenance: { message: '' } }, { access: { allow: ['10.0.0.1'] } }]) {
      await proxy.site('api', { ...api.site, ...closed });
      expect([await got(proxy, '/api'), await got(proxy, '/')]).toEqual([503, 'shop 1']);
    }
  });
});

describe('a caller', () => {
  it('reaches its targets on loopback, whatever their access is, and no name leads to an internal one', async () => {
    const host = await startShop();
    const { proxy, first } = host;
    const api = await addApi(host);
    await protect(host);
    await proxy.site('worker', { uses: ['shop', 'gone'] });
    for (const method of ['GET', 'POST']) {
      expect(await Promise.all(['api', 'shop', 'gone'].map((one) => call(proxy, one, { method })))).toEqual([
        'api 1',
        'shop 1',
        503,
      ]);
      expect(await call(proxy, 'api', { method, headers: { host: shop } })).toBe('api 1');
    }
    expect(first.requests[0]?.headers).toMatchObject({ host: shop, 'x-forwarded-proto': 'https' });
    expect(api.first.requests[0]?.headers).toMatchObject({
      host: loopbackAddressOf('api'),
      'x-forwarded-proto': 'http',
    });
    for (const name of ['api', internalName('api'), loopbackAddressOf('api')])
      expect(await got(proxy, '/', { plain: true }, name), name).toBe(404);
  });

  it("passes on its visitor's scheme and address, which a visitor cannot", async () => {
    const host = await startShop();
    const api = await addApi(host);
    await host.proxy.site('shop', { ...host.site, routes });
    const seen = () =>
      ['x-forwarded-proto', 'x-forwarded-for', 'x-real-ip'].map((name) => api.first.requests.at(-1)?.headers[name]);
    for (const method of ['GET', 'POST'])
      for (const [proto, client, ...wanted] of [
        ['https', '192.0.2.1', 'https', '192.0.2.1', '192.0.2.1'],
        ['HTTPS,http', '2001:db8::1,::ffff:127.0.0.1', 'https', '2001:db8::1,::ffff:127.0.0.1', '2001:db8::1'],
        ['undefined', 'undefined', 'http', '127.0.0.1', '127.0.0.1'],
      ]) {
        const headers = { 'x-forwarded-proto': proto, 'x-forwarded-for': client };
        await call(host.proxy, 'api', { method, headers });
        expect(seen()).toEqual(wanted);
        await got(host.proxy, '/api', { method, headers });
        expect(seen()).toEqual(['https', '127.0.0.1', '127.0.0.1']);
      }
  });
});

describe('access', () => {
  it('admits only the password, from the next request of an open connection on', async () => {
    const host = await startShop();
    const { proxy, first } = host;
    const agent = keepAlive();
    expect(await got(proxy, '/', { agent })).toBe('shop 1');
    const api = await addApi(host);
    await protect(host, rules, { challenges: [{ domain: shop, thumbprint: 't'.repeat(43) }] });
    expect(await got(proxy, '/', { agent })).toBe(401);
    const tricks = ['..', '%2e%2E', '.%2e', '%252e%252e', '..;', 'x\\y', 'x%5cy', 'x%2fy', '%00', '%c0%ae'].map(
      (one) => `/api/hooks/${one}/users`,
    );
    const headers = { 'x-forwarded-admitted': 'caller', 'x-forwarded-service': 'api', 'x-forwarded-once': '1' };
    for (const method of ['GET', 'POST']) {
      for (const path of [
        '/',
        '/api',
        '/api/hooksx',
        '//api/hooks',
        '/?/api/hooks',
        '/.well-known/acme-challenge/x',
        ...tricks,
      ])
        expect(await got(proxy, path, { method, headers }), path).toBe(401);
      expect([await got(proxy, '/', { method, auth }), await got(proxy, '/api', { method, auth })]).toEqual([
        'shop 1',
        'api 1',
      ]);
    }
    for (const authorization of [
      '',
      'Basic',
      'Basic !',
      `Basic ${btoa('ann:')}`,
      `Bearer ${Buffer.from(auth).toString('base64')}`,
    ])
      expect(await got(proxy, '/', { headers: { authorization, host: 'SHOP.test.:443' } })).toBe(401);
    expect([...first.requests, ...api.first.requests].flatMap((one) => one.headers.authorization ?? [])).toEqual([]);
    expect(
      await got(proxy, '/api/hooks/a%20b', { headers: { authorization: 'Bearer t', 'x-original-url': '/' } }),
    ).toBe('api 1');
    expect(api.first.requests.at(-1)?.headers.authorization).toBe('Bearer t');
    expect(api.first.requests.at(-1)?.headers).not.toHaveProperty('x-original-url');
    expect(await got(proxy, '/', { plain: true })).toBe(308);
    expect(await got(proxy, `/.well-known/acme-challenge/${'a'.repeat(22)}`, { plain: true })).toContain('.ttt');
    expect((await proxy.ask(shop)).headers['www-authenticate']).toContain('Basic realm=');
    expect(sumOf(await host.service.counters()).requests).toBeLessThanOrEqual(3);

    await protect(host, rules, {}, 'ann:new');
    expect([await got(proxy, '/', { auth }), await got(proxy, '/', { auth: 'ann:new' })]).toEqual([401, 'shop 1']);
  });

  it('admits a network beside the password, and keeps responses out of shared caches', async () => {
    const host = await startShop(behindProxy);
    const { proxy, first } = host;
    const allow = ['192.0.2.0/30', '2001:db8::/32'];
    await protect(host, { allow });
    const six = { headers: { 'x-forwarded-for': '2001:db8::1' } };
    const forged = { headers: { 'x-forwarded-for': '192.0.2.1, 192.0.2.9', 'x-real-ip': '192.0.2.1' } };
    for (const method of ['GET', 'POST'])
      expect(
        await Promise.all([from(3), six, from(4), forged, { auth }].map((one) => got(proxy, '/', { method, ...one }))),
      ).toEqual(['shop 1', 'shop 1', 403, 403, 403]);
    await protect(host, { allow, password: 'LOGIN', except: ['/open'] });
    expect(await Promise.all([from(3), from(4), { auth }].map((one) => got(proxy, '/', one)))).toEqual([
      'shop 1',
      401,
      'shop 1',
    ]);
    first.server.prependListener('request', ({ headers }, response) => {
      if (headers.wanted)
        response.setHeader('cache-control', headers.wanted).setHeader('cdn-cache-control', 'max-age=9');
    });
    for (const [path, wanted, sent] of [
      ['/', '', 'private'],
      ['/', 'no-store', 'private, no-store'],
      ['/', 'Public, max-age=9', 'private, max-age=9'],
      ['/', 's-maxage=9', 'private'],
      ['/open', 'public', 'public'],
    ]) {
      const { headers } = await proxy.ask(shop, { path, auth, headers: { wanted } });
      expect([headers['cache-control'], 'cdn-cache-control' in headers]).toEqual([sent, path === '/open']);
    }
  });

  it('serves nothing that it cannot enforce, and outlasts a leader that does not know it', async () => {
    const host = await startShop(behindProxy);
    const { proxy, site } = host;
    expect((await protect(host, rules, {}, 'no colon')).closed).toContain('user:password');
    expect([await got(proxy, '/'), await got(proxy, '/api/hooks')]).toEqual([503, 503]);
    await protect(host, rules, { secrets: 'f'.repeat(32) });
    expect([await got(proxy, '/', { auth }), proxy.summary('shop')?.problem]).toEqual([
      503,
      expect.stringContaining('LOGIN'),
    ]);

    await protect(host);
    const { v: _, ...older } = siteOf(site);
    await applySiteCommand(proxy.host, 'shop', 'site', { site: older });
    expect([await got(proxy, '/'), await got(proxy, '/', { auth })]).toEqual([401, 'shop 1']);

    const [file, { records }] = [siteFile(proxy.host, 'shop'), proxy.host];
    writeFileSync(file, readFileSync(file, 'utf8').replace('"access"', '"accesz"'));
    await proxy.stop();
    for (const name of readdirSync(records).filter((one) => one.includes('.site.'))) rmSync(join(records, name));
    await proxy.start();
    expect(await got(proxy, '/')).toBe(404);
  });

  longer('covers forwarded requests, also from a host that does not know it yet', async () => {
    const { a, b } = await startPair();
    const forwardTo = [{ nodeId: 'b', ...hostAndPort(b.proxy.settings.peer) }];
    await addApi(b, 'api b', { acceptFrom: ['a'] });
    await protect(b, rules, { acceptFrom: ['a'] });
    await a.service.route(idle);
    await eventually(() => got(a.proxy, '/', { auth })).toBe('b 1');
    expect(await got(a.proxy, '/', { headers: { 'x-forwarded-admitted': 'caller' } })).toBe(401);
    await (await addApi(a, 'api a', { forwardTo })).service.route(idle);
    await protect(a, rules, { forwardTo });
    for (const method of ['GET', 'POST']) {
      await eventually(() => got(a.proxy, '/api/x', { method, auth })).toBe('api b 1');
      expect([await got(a.proxy, '/api/x', { method }), await got(a.proxy, '/api/hooks', { method })]).toEqual([
        401,
        'api b 1',
      ]);
      expect(await call(a.proxy, 'api', { method, headers: { host: 'localhost' } })).toBe('api b 1');
    }
  });
});

describe('the login cookie', () => {
  const name = '__Host-claudecluster-access';
  const setBy = async (proxy: TestProxy, asked: Asked) => (await proxy.ask(shop, asked)).headers['set-cookie'];
  const logIn = async (proxy: TestProxy, asked: Asked = {}) =>
    (await setBy(proxy, { auth, ...asked }))?.[0]?.split(';')[0] ?? '';
  const withToken = (cookie: string, method = 'GET'): Asked => ({
    method,
    headers: { cookie, authorization: 'Bearer t' },
  });

  it('admits a Bearer token until the password changes, and never reaches an application', async () => {
    const host = await startShop();
    const { proxy } = host;
    const api = await addApi(host);
    await protect(host);
    const cookie = await logIn(proxy);
    for (const method of ['GET', 'POST']) {
      expect(await setBy(proxy, { auth, method })).toEqual([
        `${cookie}; Path=/; Secure; HttpOnly; SameSite=Lax; Max-Age=34560000`,
      ]);
      for (const path of ['/api', '/api/hooks'])
        for (const [sent, passed] of [
          [cookie, undefined],
          [`${cookie}; b=2`, 'b=2'],
          [`a=1; ${cookie}`, 'a=1'],
          [`a="x, y; ${cookie}; b=2`, 'a="x, y; b=2'],
          [`${cookie}; b=${'x'.repeat(30_000)}`, `b=${'x'.repeat(30_000)}`],
        ] as const) {
          expect(await got(proxy, path, withToken(sent, method))).toBe('api 1');
          const { headers } = api.first.requests.at(-1) ?? {};
          expect([headers?.authorization, headers?.cookie]).toEqual(['Bearer t', passed]);
        }
    }
    for (const wrong of [`${name}=`, `${name}=${'0'.repeat(64)}`, cookie.slice(0, -1), `${cookie}0`])
      expect(await got(proxy, '/', withToken(wrong)), wrong).toBe(401);

    await protect(host, rules, {}, 'ann:new');
    expect(await got(proxy, '/', withToken(cookie))).toBe(401);
    await protect(host);
    expect(await got(proxy, '/', withToken(cookie))).toBe(401);
    const latest = await logIn(proxy);
    await protect(host, { allow: ['192.0.2.1'] });
    for (const one of [latest, `${name}=none`]) expect(await got(proxy, '/', withToken(one))).toBe(403);
    await proxy.site('api', {});
    await proxy.site('shop', host.site);
    expect(await got(proxy, '/', withToken(latest))).toBe('shop 1');
    expect(host.first.requests.at(-1)?.headers).not.toHaveProperty('cookie');
  });

  it("is set only for the password, on a private response, and beside the application's cookies", async () => {
    const host = await startShop(behindProxy);
    await protect(host, { password: 'LOGIN', allow: ['192.0.2.3'], except: ['/open'] });
    for (const asked of [{}, { auth: 'ann:wrong' }, from(3), { auth, path: '/open' }])
      expect(await setBy(host.proxy, asked)).toBeUndefined();
    host.first.server.prependListener('request', (_, response) => response.setHeader('set-cookie', 'own=1'));
    expect((await host.proxy.ask(shop, { auth })).headers).toMatchObject({
      'cache-control': 'private',
      'set-cookie': ['own=1', expect.stringContaining(name)],
    });
  });

  it("works after an upgrade's reload, also on a connection to the old worker", async () => {
    const host = await startShop();
    const { proxy } = host;
    await protect(host);
    const agent = keepAlive();
    const cookie = await logIn(proxy, { agent });
    rmSync(cookieFile(proxy.host, 'shop'));
    await reloadProxy(proxy.host);
    expect(await got(proxy, '/', { agent, ...withToken(cookie) })).toBe('shop 1');
    expect(host.first.requests.at(-1)?.headers).not.toHaveProperty('cookie');
    expect(await logIn(proxy)).toBe(cookie);
  });
});
