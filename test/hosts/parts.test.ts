/** `routes`, `access` and `uses` on three hosts. The proxy of the third serves plain HTTP on loopback. */
import { appendFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { loopbackAddressOf } from '../../src/release/parts.ts';
import { patience } from '../support/patience.ts';
import { useHosts, waitUntilHealthy } from './support/cluster.ts';
import {
  behindProxy,
  expectNoFailure,
  fetchFrom,
  heldPorts,
  localSite,
  proxyPackages,
  type Site,
} from './support/domains.ts';
import type { Host } from './support/host.ts';
import {
  change,
  deploy,
  deployGood,
  expectCommitted,
  setSecret,
  unitOf,
  waitForState,
  writeApp,
} from './support/services.ts';

const { hosts, at, fleet } = useHosts(3, { also: proxyPackages });
const domain = 'site.test';
let site: Site;
let login = 'ann:one';

/** /call asks API_URL. Other paths than /echo answer with the service and its host. */
const last = `
  const [echo] = server.listeners('request');
  server.off('request', echo).on('request', async (request, response) => {
    if (request.url.startsWith('/echo/')) return echo(request, response);
    if (request.url !== '/call') return response.end(name + ' ' + hostname());
    response.end(await fetch(process.env.API_URL).then((answer) => answer.text(), String));
  });`;
const api = (more = {}) => behindProxy('api', { last, manifest: { domain: undefined, internal: true, ...more } });
/** The client of `expectNoFailure` comes from the allowed address. */
const access = { password: 'LOGIN', allow: ['10.77.0.200'], except: ['/api/webhooks'] };
const front = (more = {}) =>
  behindProxy(domain, {
    last,
    manifest: { uses: ['api'], routes: { '/api': 'api', '/echo': 'api' }, access, ...more },
  });

/** Returns the body of a success, or else the status. */
async function visit(host: Host, path: string, auth?: string): Promise<string> {
  const flags = ['--write-out', '%{http_code}', ...(auth ? ['--user', auth] : [])];
  const answer = await (host === at(2)
    ? host.ok(['curl', '-sS', '-H', `Host: ${domain}`, ...flags, `http://127.0.0.1:8080${path}`])
    : fetchFrom(host, site, path, ...flags));
  return answer.endsWith('200') ? answer.slice(0, -3) : answer.slice(-3);
}
const eventually = <T>(read: () => Promise<T>) => expect.poll(read, { timeout: 90_000 * patience, interval: 1_000 });
const withoutFailure = (work: () => Promise<unknown>) =>
  expectNoFailure(fleet(), { hosts: hosts.slice(0, 2), tls: site, perSecond: 20 }, work);

/** @param down the service whose instance on this host does not run */
async function expectServing(host: Host, down?: string): Promise<void> {
  const by = (name: string) => new RegExp(`^${name} ${name === down ? `(?!${host.name})` : host.name}`);
  for (const path of ['/', '/api/orders', '/call']) expect(await visit(host, path), path).toBe('401');
  expect(await visit(host, '/api/webhooks/paid')).toMatch(by('api'));
  expect(await visit(host, '/api/orders', login)).toMatch(by('api'));
  expect(await visit(host, '/apiary', login)).toMatch(by('site'));
  expect(await visit(host, '/call', login)).toMatch(down === 'site' ? /^api/ : by('api'));
}

it('a new caller runs where its target does, and is refused elsewhere', async () => {
  appendFileSync(join(at(2).root, 'etc/claudecluster/config.yaml'), 'proxy: { listen: "127.0.0.1:8080" }\n');
  await at(2).ok(['systemctl', 'restart', 'claudecluster']);
  await waitUntilHealthy(at(0), 3);
  await deployGood(at(0), api({ hosts: ['host1', 'host3'] }));
  expectCommitted(await setSecret(at(0), 'site', 'LOGIN', login));
  const refused = await deploy(at(0), writeApp(at(0), front({ hosts: ['host1', 'host2'] })));
  expect(refused).toMatchObject({ code: 3, text: expect.stringContaining('api, which does not run on host2') });
  await deployGood(at(0), front());
  site = await localSite(at(0), domain);
  await eventually(() => visit(at(0), '/')).toBe('401');
  for (const host of [at(0), at(2)]) await expectServing(host);
  expect(await heldPorts(at(1))).toEqual([]);
});

it('a further host gets the routes and the password', async () => {
  for (const part of [api(), front()]) await deployGood(at(0), part);
  for (const host of hosts) await expectServing(host);
});

it('a releaseCommand and `run` reach the target on the port of their host', async () => {
  const call = ['sh', '-c', 'curl -fsS "$API_URL"'];
  const manifest = { name: 'mailer', hosts: ['host3'], uses: ['api'], releaseCommand: call };
  await deployGood(at(0), { example: 'shell', manifest });
  expect(await at(0).ok(['claudecluster', 'run', 'mailer', '--', ...call])).toBe('api host3');
  expectCommitted(await change(at(0), 'services', 'remove', 'mailer'));
});

it('another host does not reach the internal service by any of its names', async () => {
  const ask = async (url: string, name: string): Promise<string> =>
    (await at(1).run(['curl', '-s', '-o', '/dev/null', '-w', '%{http_code}', '-H', `Host: ${name}`, url])).stdout;
  for (const name of ['api', 'api.claudecluster.invalid', loopbackAddressOf('api')])
    expect(await ask(`http://${at(0).address}`, name), name).toBe('404');
  expect(await ask(`http://${at(2).address}:8080`, loopbackAddressOf('api'))).toBe('000');
});

it.each([
  ['api', 1],
  ['site', 1],
  ['api', 2],
])('with %s down on the host at %i, the others answer for it, and only to admitted visitors', async (name, index) => {
  const host = at(index);
  await withoutFailure(async () => {
    await host.ok(['systemctl', 'stop', `claudecluster-process-*@${name}.service`]);
    await expectServing(host, name);
    await host.ok(['systemctl', 'restart', unitOf(name)]);
    await eventually(() => visit(host, `/${name}`, login)).toBe(`${name} ${host.name}`);
  });
  await waitForState(at(0), name, 'healthy');
});

it('the target deploys and the password changes on all hosts, without a failed request', async () => {
  await withoutFailure(async () => {
    await deployGood(at(0), api());
    login = 'ann:two';
    expectCommitted(await setSecret(at(0), 'site', 'LOGIN', login));
    expect(await Promise.all(hosts.map((host) => visit(host, '/', 'ann:one')))).toEqual(['401', '401', '401']);
  });
  for (const host of hosts) await expectServing(host);
});

it('a host enforces the password after a power cut, without its daemon', async () => {
  await at(2).ok(['systemctl', 'mask', 'claudecluster']);
  await at(2).cutPower();
  await at(2).boot();
  await eventually(() => visit(at(2), '/call', login)).toBe('api host3');
  await expectServing(at(2));
});
