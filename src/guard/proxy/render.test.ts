import { spawnSync } from 'node:child_process';
import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { createProxyHost, createTestCa, haproxy, healthz, siteOf } from '../../../test/support/proxy.ts';
import { defaultProxySettings, type Site } from '../../ports/proxy.ts';
import type { HealthCheckSpec } from '../../ports/services.ts';
import { specPatterns } from '../../release/service-spec.ts';
import { parseProxySettings } from '../../services/proxy-settings.ts';
import { ownBinds, type SiteRecord } from './files.ts';
import { render } from './render.ts';
import { createServiceProxy } from './route.ts';
import type { ProxyInput } from './sections.ts';
import { applySiteCommand, prepareProxy } from './store.ts';

function inputOf(site: Partial<SiteRecord> = {}, health = healthz, serves: 'web.1' | null = 'web.1'): ProxyInput {
  const record = { ...siteOf({ domains: ['shop.test'] }), certificates: [], missing: [], stamp: '', storedAtMs: 1 };
  const route = { serves, isChecked: false, isIdle: false, upstreams: { 'web.1': { port: 3001, health } } };
  return {
    settings: defaultProxySettings,
    binds: ownBinds(defaultProxySettings),
    peer: { id: 'a', summary: { until: '', ca: 'a' } },
    services: [{ name: 'shop', site: { ...record, ...site }, route, assetPrefixes: [] }],
  };
}

describe("the proxy's configuration", () => {
  it('stays the same when routes, domains, certificates, challenges or accepted nodes change', () => {
    const domain = 'other.test';
    const site = {
      domains: [domain],
      acceptFrom: ['n2'],
      certificates: [{ domain, file: `${'a'.repeat(16)}.pem` }],
      challenges: [{ domain, thumbprint: 'a'.repeat(43) }],
    };
    expect(render(inputOf(site, healthz, null)).config).toBe(render(inputOf()).config);
  });

  it("changes only a service's own backends for its request timeout, and adds no rule", () => {
    const forwardTo = [{ nodeId: 'n2', host: 'n2', port: 7443 }];
    const [plain, raised] = [{}, { requestTimeoutMs: 900_000 }].map((timeout) => {
      const input = inputOf({ forwardTo, ...timeout });
      for (const { route } of input.services) Object.assign(route?.upstreams['web.1'] ?? {}, timeout);
      return render(input).config.split('\n\n').slice(1);
    });
    const changed = raised?.filter((section) => !plain?.includes(section)) ?? [];
    expect(changed.map((section) => section.split('\n')[0])).toEqual(['backend shop.web.1', 'backend shop.peers']);
    expect(raised?.map((section) => section.replace('\n  timeout server 900000ms', ''))).toEqual(plain);
  });

  it('lets requests for a stopped service wait while its site holds them, without a reload', () => {
    const [idle, held] = [{}, { hold: true as const }].map((site) => {
      const input = inputOf(site, healthz, null);
      const services = input.services.map((one) => ({ ...one, route: one.route && { ...one.route, isIdle: true } }));
      return render({ ...input, services });
    });
    expect([idle?.routes.get('shop'), held?.routes.get('shop')]).toEqual(['idle', 'none']);
    expect([idle?.sites.has('shop/hold'), held?.sites.has('shop/hold')]).toEqual([false, true]);
    expect(held?.config).toBe(idle?.config);
  });

  it('lets held requests wait while the route still leads to the stopped process', () => {
    const input = inputOf({ hold: true });
    const process = { incarnation: 'a', readyMs: 0, isOnTrial: false, isCrashing: false };
    const services = input.services.map((one) => ({ ...one, route: one.route && { ...one.route, process } }));
    expect(render({ ...input, services }).routes.get('shop')).toBe('none');
  });

  it('redirects a name only for the site that has it, and never uses it for health checks', () => {
    const redirects = ['www.shop.test', 'old.test'];
    const input = inputOf({ domains: ['shop.test', ...redirects], redirects });
    const later = inputOf({ domains: ['old.test'], storedAtMs: 2 }).services.map((one) => ({ ...one, name: 'old' }));
    const { sites } = render({ ...input, services: [...input.services, ...later] });
    const keys = ['shop/host', 'www.shop.test/redirect', 'old.test/redirect'];
    expect(keys.map((key) => sites.get(key))).toEqual(['shop.test', 'shop.test', undefined]);
  });

  it('gives a domain that two sites list to the later one, with its certificate', () => {
    const input = inputOf({ certificates: [{ domain: 'shop.test', file: `${'a'.repeat(16)}.pem` }] });
    const later = inputOf({ storedAtMs: 2 }).services.map((service) => ({ ...service, name: 'store' }));
    const { sites, certificates } = render({ ...input, services: [...input.services, ...later] });
    expect([sites.get('shop.test'), certificates.size]).toEqual(['store', 0]);
  });

  it.each([
    [null, 'server http 127.0.0.1:3001 check'],
    [3001, 'server http 127.0.0.1:3001 check'],
    [9000, 'http-check connect addr [::1] port 9000'],
  ])("checks the instance's own port where the requests go, for a check of [::1]:%s", (port, check) => {
    expect(render(inputOf({}, { ...healthz, host: '::1', port })).config).toContain(check);
  });

  const evil = 'a\n  server evil 127.0.0.1:1';
  it.each<[string, Partial<SiteRecord>, object]>([
    ['domain', { domains: [evil] }, {}],
    ['accepted node', { acceptFrom: ['a; shutdown frontend public'] }, {}],
    ['peer name', { forwardTo: [{ nodeId: evil, host: '::1', port: 1 }] }, {}],
    ['peer address', { forwardTo: [{ nodeId: 'a', host: 'unix@/run/x', port: 1 }] }, {}],
    ['thumbprint', { challenges: [{ domain: 'shop.test', thumbprint: evil }] }, {}],
    ['certificate file', { certificates: [{ domain: 'shop.test', file: '../host.key' }] }, {}],
    ['health path', {}, { path: `/${evil}` }],
    ['health address', {}, { host: '192.0.2.1', port: 9000 }],
    ['health port', {}, { port: evil }],
    ['header name', {}, { headers: { [evil]: 'a' } }],
    ['header value', {}, { headers: { a: evil } }],
  ])('refuses an invalid %s', (_, site, health) => {
    expect(() => render(inputOf(site, { ...healthz, ...health }))).toThrow(expect.objectContaining({ code: 'usage' }));
  });

  const port = fc.integer({ min: 1, max: 65_535 });
  const text = fc.string({ unit: fc.constantFrom(...'"\'\\#$%{}[](),; =-a1'), maxLength: 1000, size: 'medium' });
  const name = fc.stringMatching(/^[a-z]([a-z0-9-]{0,20}[a-z0-9])?$/);
  const health: fc.Arbitrary<HealthCheckSpec> = fc.oneof(
    fc.constant({ kind: 'tcp' } as const),
    fc.record({
      kind: fc.constant('http' as const),
      host: fc.constantFrom('127.0.0.1', '127.1.2.3', '::1'),
      port: fc.option(port),
      path: text.map((path) => `/${path.replaceAll(' ', '')}`),
      headers: fc.dictionary(
        fc.oneof(name, fc.constantFrom('Host', 'Accept', 'if')).filter((one) => specPatterns.headerName.test(one)),
        fc.oneof(text, fc.constantFrom('', ' ', 'hdr', '%'.repeat(1000))),
        { maxKeys: 16, size: 'max' },
      ),
    }),
  );
  const site: fc.Arbitrary<Partial<Site>> = fc.record({
    domains: fc.array(
      name.map((label) => `${label}.test`),
      { minLength: 1, maxLength: 3 },
    ),
    acceptFrom: fc.array(name),
    forwardTo: fc.array(fc.record({ nodeId: name, host: fc.constantFrom('127.0.0.2', '::1'), port }), { maxLength: 4 }),
  });
  const service = fc.record({
    name: fc.oneof(name, fc.constantFrom('hop', 'peers', 'none', 'idle', 'assets', 'gzip')),
    site,
    health,
    port,
  });
  const settings = fc.record(
    {
      listen: fc.constantFrom(':8080', '[::1]:8080'),
      trusted: fc.subarray(['10.0.0.0/8', '::1', 'fd00::/8', '0.0.0.0/0']),
    },
    { requiredKeys: [] },
  );

  it('is accepted by HAProxy for any valid input', async () => {
    const ca = createTestCa();
    const services = fc.uniqueArray(service, { selector: (one) => one.name, maxLength: 8 });
    const isAccepted = fc.property(settings.map(parseProxySettings), services, async (settings, services) => {
      const host = createProxyHost();
      let peerKey = '';
      for (const { name, site, health, port } of services) {
        await createServiceProxy(host, name).route({
          serves: 'web',
          isChecked: true,
          upstreams: { web: { port, health } },
        });
        ({ peerKey } = await applySiteCommand(host, name, 'site', { site: siteOf(site) }));
      }
      if (services.length > 1)
        await applySiteCommand(host, 'a', 'peerCertificate', { peer: ca.issuePeer('a', peerKey) });
      await prepareProxy(host, { settings, binds: ownBinds(settings) });
      const { status, stderr } = spawnSync(haproxy, ['-c', '-f', 'haproxy.cfg'], { cwd: host.dir, encoding: 'utf8' });
      expect(status, stderr).toBe(0);
      expect(stderr).not.toMatch(/lua/i);
    });
    await fc.assert(isAccepted, { seed: 62, numRuns: Number(process.env.PROXY_RUNS ?? 8), endOnFailure: true });
  });
});

describe('the setting proxy', () => {
  it.each([
    [undefined, defaultProxySettings],
    [
      { peerPort: 9443, trusted: ['fd00::/8'] },
      { ...defaultProxySettings, peer: ':9443', trusted: ['fd00::/8'] },
    ],
    [{ listen: ':8080' }, { http: ':8080', https: null, peer: ':7443', trusted: [] }],
    [{ listen: '[::1]:8080' }, { http: '[::1]:8080', https: null, peer: ':7443', trusted: ['127.0.0.0/8', '::1'] }],
  ])('%j is valid', (value, settings) => {
    expect(parseProxySettings(value)).toEqual(settings);
  });

  it.each([
    [{ port: 80 }, 'proxy must'],
    [{ listen: 8080 }, 'proxy.listen'],
    [{ listen: 'localhost:8080' }, 'proxy.listen'],
    [{ listen: ':70000' }, 'proxy.listen'],
    [{ trusted: '10.0.0.0/8' }, 'proxy.trusted'],
    [{ trusted: ['10.0.0.0/33'] }, 'proxy.trusted'],
    [{ peerPort: 443 }, 'proxy.peerPort'],
  ])('%j is refused', (value, message) => {
    expect(() => parseProxySettings(value)).toThrow(message);
  });
});
