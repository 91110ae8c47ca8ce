/** Power cuts, a missing daemon and damaged files behind the proxy, on one host that no other can stand in for. */
import { statSync } from 'node:fs';
import { beforeAll, expect, it } from 'vitest';
import { waitFor } from '../support/wait.ts';
import { deployVersion, installUnit, type Unit } from './support/adopted.ts';
import { state, useHosts, waitUntilHealthy } from './support/cluster.ts';
import {
  behindProxy,
  expectNoFailure,
  fetchFrom,
  localSite,
  proxyPackages,
  proxyUnit,
  runningSlots,
  type Site,
  servedSerial,
  waitForSite,
} from './support/domains.ts';
import {
  type App,
  type AppOptions,
  answerOf,
  deploy,
  deployGood,
  expectCommitted,
  greetingOf,
  isOnTrial,
  openGate,
  recoverAfterFailures,
  waitForResult,
  waitForStart,
  waitForState,
  writeApp,
} from './support/services.ts';

const { hosts, at, fleet } = useHosts(1, { also: proxyPackages });
recoverAfterFailures(hosts);

let site: Site;
const shop = (options?: AppOptions): AppOptions => behindProxy('shop.test', options);
const until = (what: string, condition: () => boolean | Promise<boolean>, everyMs = 200): Promise<boolean> =>
  waitFor(what, condition, { timeoutMs: 120_000, everyMs });
const answers = async (app: App): Promise<boolean> => (await fetchFrom(at(0), site)) === greetingOf(app);
const trialBegins = (): Promise<boolean> => until('the trial', () => isOnTrial(at(0), 'shop'), 2);

beforeAll(async () => {
  const app = await deployGood(at(0), shop());
  site = await localSite(at(0), 'shop.test');
  await waitForSite(at(0), site, app);
});

/** Each step returns when it is time for the power cut. Only the last one comes after the commit. */
const steps: Record<string, (app: App) => Promise<unknown>> = {
  'while the new release starts beside the old one': async () => {},
  'at the start of the trial': async (app) => {
    openGate(at(0), app);
    await trialBegins();
  },
  'after the traffic has moved': async (app) => {
    openGate(at(0), app);
    await until('the switch', () => answers(app));
  },
  'after the commit, while the old release finishes a request': async (app) => {
    void fetchFrom(at(0), site, '/echo/60000', '--max-time', '60');
    openGate(at(0), app);
    await trialBegins();
    await until('the commit', () => !isOnTrial(at(0), 'shop'));
    expect(await runningSlots(at(0), 'shop')).toHaveLength(2);
  },
};

it.for(Object.keys(steps))('after a power cut %s, the known-good release serves without the daemon', async (step) => {
  const host = at(0);
  const old = await deployGood(host, shop({ manifest: { stop: '60s' } }));
  const app = writeApp(host, shop({ gated: true, manifest: { soak: '5s' } }));
  await host.ok(['systemctl', 'disable', 'claudecluster']);
  const deploying = deploy(host, app);
  await waitForStart([host], app);
  await steps[step]?.(app);
  await host.cutPower();
  await deploying.catch(() => null);
  openGate(host, app);
  await host.boot();
  const knownGood = step.startsWith('after the commit') ? app : old;
  expect(await until('any answer', async () => (await fetchFrom(host, site)).startsWith('shop '))).toBe(true);
  expect([await fetchFrom(host, site), isOnTrial(host, 'shop')]).toEqual([greetingOf(knownGood), false]);

  await expectNoFailure(fleet(), { hosts, tls: site }, async () => {
    await host.ok(['systemctl', 'enable', '--now', 'claudecluster']);
    const { outcome } = await waitForResult(host, 'shop');
    await waitForSite(host, site, outcome === 'committed' ? app : old);
    await until('one slot to stop', async () => (await runningSlots(host, 'shop')).length === 1);
  });
});

it('with the daemon stopped throughout a trial, the guard moves the traffic back', async () => {
  const host = at(0);
  const old = await deployGood(host, shop());
  const app = writeApp(host, shop({ manifest: { ready: '8s', soak: '8s' } }));
  await expectNoFailure(fleet(), { hosts, tls: site }, async () => {
    const deploying = deploy(host, app);
    await until('the switch', () => answers(app));
    await host.ok(['systemctl', 'stop', 'claudecluster']);
    await until('the rollback', async () => !isOnTrial(host, 'shop'), 20);
    await until('the old release', () => answers(old), 0);
    const decidedMs = statSync(state(host, 'services/shop/data/last-rollback.json')).mtimeMs;
    process.stdout.write(`from the guard's decision to the old release: ${Math.round(Date.now() - decidedMs)} ms\n`);
    await host.ok(['systemctl', 'start', 'claudecluster']);
    await deploying;
    await waitForResult(host, 'shop');
  });
  await waitUntilHealthy(host, 1);
});

const post = (): Promise<string> =>
  fetchFrom(
    at(0),
    site,
    '/echo/0',
    '--max-time',
    '200',
    '--data',
    'order',
    '--output',
    '/dev/null',
    '-w',
    '%{http_code}',
  );

it('a request waits through the default `ready` of a release that hangs in place, and through its rollback', async () => {
  const host = at(0);
  const inPlace = { overlap: false, smoke: false };
  const old = await deployGood(host, shop({ manifest: inPlace }));
  const first = "process.on('SIGTERM', () => {}); console.log('hanging'); for (;;);";
  const deploying = deploy(host, writeApp(host, shop({ manifest: inPlace, first })));
  await until('the hang', async () => (await host.ok(['claudecluster', 'logs', 'shop'])).includes('hanging'));
  expect(await Promise.all([fetchFrom(host, site, '/', '--max-time', '200'), post()])).toEqual([
    greetingOf(old),
    '200',
  ]);
  expect((await deploying).text).toContain('did not become healthy within 60s');
});

it.each([true, false])('without the daemon, a trial that turns unhealthy ends early (overlap: %s)', async (overlap) => {
  const host = at(0);
  const old = await deployGood(host, shop({ manifest: { overlap } }));
  const last = `const [serve] = server.listeners('request');
    let isBroken = false;
    server.removeAllListeners('request').on('request', (request, response) => {
      isBroken ||= request.url === '/break';
      return isBroken ? response.writeHead(500).end() : serve(request, response);
    });`;
  // Its deadline is further away than a request can wait.
  const app = writeApp(host, shop({ manifest: { overlap, soak: '10m' }, last }));
  const deploying = deploy(host, app);
  await until('the switch', () => answers(app));
  await host.ok(['systemctl', 'stop', 'claudecluster']);
  await fetchFrom(host, site, '/break');
  await until('the proxy', async () =>
    (await host.ok(['journalctl', '-u', proxyUnit, '-n', '3'])).includes('failed 3 health checks'),
  );
  expect(await Promise.all([fetchFrom(host, site), post()])).toEqual([greetingOf(old), '200']);
  await host.ok(['systemctl', 'start', 'claudecluster']);
  await deploying;
  expect((await waitForResult(host, 'shop')).text).toMatch(
    /proxy's checks while the daemon was away.*"blocked":false/s,
  );
  await waitUntilHealthy(host, 1);
});

it.each([{ port: 8123 }, {}])('a program that takes the port of %j at a boot gets no request', async (manifest) => {
  const host = at(0);
  const app = await deployGood(host, shop({ manifest }));
  const logs = () => host.ok(['claudecluster', 'logs', 'shop']);
  // A boot starts the first slot, whichever has served before.
  await host.reboot();
  await waitUntilHealthy(host, 1);
  await until('the boot', () => answers(app));
  const port = Number([...(await logs()).matchAll(/listens on port (\d+)$/gm)].at(-1)?.[1]);
  // systemd holds this socket before any service starts, and counts its connections.
  const socket = `[Socket]\nListenStream=127.0.0.1:${port}\nAccept=yes\n[Install]\nWantedBy=sockets.target\n`;
  await host.ok(['sh', '-c', 'printf %s "$1" > /etc/systemd/system/other.socket', '-', socket]);
  const service = '[Service]\nStandardOutput=socket\nExecStart=echo HTTP/1.0 200 OK\n';
  await host.ok(['sh', '-c', 'printf %s "$1" > /etc/systemd/system/other@.service', '-', service]);
  await host.ok(['systemctl', 'enable', 'other.socket']);

  await host.reboot();
  await waitUntilHealthy(host, 1);

  await until('the reason', async () => (await logs()).includes(`another program listens on port ${port}`));
  expect(await post()).toBe('503');
  expect(await host.ok(['systemctl', 'show', '--value', '-p', 'NAccepted', 'other.socket'])).toMatch(/^0$/m);
  await host.ok(['systemctl', 'disable', '--now', 'other.socket']);
  await until('the service', () => answers(app));
});

it('a deployment to a taken port is rolled back, and its visitors get only the old release', async () => {
  const host = at(0);
  const old = await deployGood(host, shop({ manifest: { port: 8123 } }));
  const server = "http.createServer((_, response) => response.end('other')).listen(8124)";
  await host.ok(['systemd-run', '--unit=taker', '/usr/lib/claudecluster/node', '-e', server]);
  await until('the other program', async () => (await answerOf(host, 8124)) === 'other');
  const greetings = new Set<string>();
  let isOver = false;

  const deploying = deploy(host, writeApp(host, shop({ manifest: { port: 8124 } }))).finally(() => (isOver = true));
  while (!isOver) greetings.add(await fetchFrom(host, site, '/', '--max-time', '100'));

  expect([...greetings]).toEqual([greetingOf(old)]);
  expect((await deploying).text).toMatch(/another process listens on port 8124.*"blocked":false/s);
  await host.ok(['systemctl', 'stop', 'taker']);
  await deployGood(host, shop());
});

it('a damaged certificate keeps neither the proxy nor other domains from starting, and is replaced', async () => {
  const host = at(0);
  const app = await deployGood(host, shop());
  const chat = await deployGood(host, behindProxy('chat.test'));
  const other = { ...site, domain: 'chat.test' };
  await waitForSite(host, other, chat);
  await host.ok(['systemctl', 'stop', 'claudecluster']);
  const damage = (files: string): Promise<string> =>
    host.ok(['sh', '-c', `sed -z -i -E "$0" ${files}`, String.raw`s/(BEGIN CERTIFICATE-----(\n|\\n))..../\1AAAA/`]);

  await damage('/run/claudecluster-proxy/*.pem');
  await host.ok(['systemctl', 'restart', proxyUnit]);
  await waitForSite(host, site, app);

  await damage('/var/lib/claudecluster/services/shop/data/site.json');
  await host.ok(['systemctl', 'restart', proxyUnit]);
  await waitForSite(host, other, chat);
  expect(await servedSerial(host, 'shop.test')).toBe('');
  await host.ok(['systemctl', 'start', 'claudecluster']);
  await waitForSite(host, site, app);
});

it('an adopted unit gets a domain, and its requests wait while it restarts', async () => {
  const host = at(0);
  const unit: Unit = { name: 'legacy', port: 3000, code: '/srv/legacy', kind: 'simple' };
  const legacy = { ...site, domain: 'legacy.test' };
  await installUnit(host, unit);
  await host.ok(['claudecluster', 'services', 'adopt', 'legacy', '--yes']);
  await waitForState(host, 'legacy', 'healthy');
  expectCommitted(await deployVersion(host, unit, 'v1', { domain: legacy.domain }));
  await until('HTTPS', async () => (await fetchFrom(host, legacy)) === 'v1', 500);
  const seen = new Set<string>();
  const deploying = deployVersion(host, unit, 'v2', { domain: legacy.domain });
  await until('the new version', async () => seen.add(await fetchFrom(host, legacy)).has('v2'), 0);
  expectCommitted(await deploying);
  expect([...seen]).toEqual(['v1', 'v2']);

  await host.ok(['claudecluster', 'services', 'release-to-host', 'legacy', '--yes']);
  await until('the domain to end', async () => (await servedSerial(host, legacy.domain)) === '', 500);
});
