/** Real requests decide about a release on three hosts, and people can see them. */
import { readFileSync } from 'node:fs';
import { beforeAll, expect, it } from 'vitest';
import type { TrafficView } from '../../src/ports/traffic.ts';
import { waitFor } from '../support/wait.ts';
import { useHosts, waitUntilHealthy } from './support/cluster.ts';
import {
  behindProxy,
  fetchFrom,
  localSite,
  proxyPackages,
  proxyUnit,
  type Site,
  strayRequests,
  waitForSite,
} from './support/domains.ts';
import {
  breakApp,
  breakableShop,
  expectOutOfTraffic,
  hostsThatServed,
  requestsOf,
  underRequests,
} from './support/errors.ts';
import type { Host } from './support/host.ts';
import {
  type App,
  dataOf,
  deploy,
  deployGood,
  expectCommitted,
  greetingOf,
  isOnTrial,
  listServices,
  recoverAfterFailures,
  waitForResult,
  writeApp,
} from './support/services.ts';

const defaults = 'proxy: { trusted: [10.0.0.0/8] }\nmetrics: { listen: "127.0.0.1:7424" }\n';
const { hosts, at, fleet } = useHosts(3, { also: proxyPackages, defaults });
recoverAfterFailures(hosts);

let site: Site;
const until = <T>(what: string, read: () => T | Promise<T>, everyMs = 100) =>
  waitFor(what, read, { timeoutMs: 120_000, everyMs });
const release = (manifest = {}): App => writeApp(at(0), breakableShop({ soak: '20s', ...manifest }));
const firstToServe = (app: App) =>
  until(`a request to ${app.version}`, () => hostsThatServed(hosts, app)[0]) as Promise<Host>;
const reload = (host: Host): Promise<string> => host.ok(['systemctl', 'reload', proxyUnit]);

function badRelease(manifest = {}): App {
  const app = release(manifest);
  breakApp(hosts, app);
  return app;
}

async function expectServing(app: App): Promise<void> {
  for (const host of hosts) await waitForSite(host, site, app);
}

/** Deploys a good release, and runs `work` under traffic once that release has a history on every host. */
async function afterGood(work: (old: App) => Promise<unknown>, manifest = {}) {
  const old = await deployGood(at(0), breakableShop(manifest));
  return underRequests(fleet(), hosts, site, async () => {
    await until('200 requests on each host', () => hosts.every((host) => requestsOf(host, old).length >= 200));
    await work(old);
  });
}

beforeAll(async () => {
  const app = await deployGood(at(0), breakableShop());
  site = await localSite(at(0), 'shop.test');
  await expectServing(app);
});

it('a release that fails a fifth of its requests leaves the traffic within 10 s, on one host, and is blocked', async () => {
  const app = badRelease();
  const { failed } = await afterGood(async (old) => {
    expectOutOfTraffic(hosts, app, await deploy(at(0), app));
    await expectServing(old);
  });
  expect(failed).toBe(hosts.flatMap((host) => requestsOf(host, app)).filter((one) => one.failed).length);
  const again = await deploy(at(0), app);
  expect([again.code, again.text]).toEqual([3, expect.stringMatching(/blocked/)]);
});

it("the guard does the same while its host's daemon is stopped", async () => {
  const app = release();
  await afterGood(async (old) => {
    const deploying = deploy(at(0), app);
    const host = await firstToServe(app);
    await host.ok(['systemctl', 'stop', 'claudecluster']);
    breakApp(hosts, app);
    await until('the rollback', () => !isOnTrial(host, 'shop'));
    await expectServing(old);
    await host.ok(['systemctl', 'start', 'claudecluster']);
    await deploying;
    expectOutOfTraffic(hosts, app, await waitForResult(at(0), 'shop'));
  });
  await waitUntilHealthy(at(0), 3);
});

it('reloads of the proxy during the soak change the verdict on neither a bad nor a good release', async () => {
  const [bad, good] = [badRelease({ errors: { count: 30 }, soak: '40s' }), release({ soak: '10s' })];
  await afterGood(async () => {
    const failing = deploy(at(0), bad);
    const host = await firstToServe(bad);
    const failures = (): number => requestsOf(host, bad).filter(({ failed }) => failed).length;
    await until('12 failures', () => failures() >= 12);
    await reload(host);
    expect(isOnTrial(host, 'shop')).toBe(true);
    const { blocked, text } = await failing;
    // A count that began again at the reload would have needed at least 42.
    expect([blocked, failures() < 42], `${failures()} failures: ${text}`).toEqual([true, true]);

    const passing = deploy(at(0), good);
    const first = await firstToServe(good);
    for (const _ of [1, 2]) await reload(first);
    const result = await passing;
    expectCommitted(result);
    expect(result.requests).toMatchObject({ seen: { failures: 0 }, tooFew: false });
  });
});

it('a release that restarts in place is judged too', async () => {
  const app = badRelease({ port: 3000 });
  await afterGood(
    async (old) => {
      expectOutOfTraffic(hosts, app, await deploy(at(0), app));
      await expectServing(old);
    },
    { port: 3000 },
  );
});

it('a release whose / fails gets no visitor, side by side and in place', async () => {
  const last = `server.removeAllListeners('request').on('request', ({ url }, response) => {
    if (url.startsWith('/echo/')) fs.appendFileSync(process.env.STATE_DIRECTORY + '/stray', url);
    response.writeHead(url === '/healthz' ? 200 : 500).end();
  });`;
  for (const manifest of [{}, { port: 3000 }]) {
    const { failures } = await afterGood(async () => {
      const { code, blocked, failure, text } = await deploy(
        at(0),
        writeApp(at(0), behindProxy('shop.test', { manifest, last })),
      );
      expect([code, blocked, failure], text).toMatchObject([4, true, { smoke: { page: '/', got: 'status 500' } }]);
    }, manifest);
    expect([failures, hosts.map((host) => strayRequests(host, 'shop')).join('')]).toEqual([[], '']);
  }
});

it('a release is not blocked if the previous one then fails in the same way', async () => {
  const app = badRelease();
  await afterGood(async (old) => {
    const deploying = at(0).run(['claudecluster', 'deploy', app.dir, '--version', app.version, '--yes'], {
      timeoutMs: 200_000,
    });
    breakApp([await firstToServe(app)], old);
    const { code, stdout, stderr } = await deploying;
    process.stdout.write(stdout);
    expect([code, stdout + stderr]).toEqual([4, expect.stringMatching(/dependency is probably down/)]);
    expect((await waitForResult(at(0), 'shop')).blocked).toBe(false);
  });
});

it('with --ignore-errors, a release that fails requests stays', async () => {
  const app = badRelease({ soak: '6s' });
  const { failed } = await afterGood(async () => expectCommitted(await deploy(at(0), app, '--ignore-errors')));
  expect(failed).toBeGreaterThan(20);
  await expectServing(app);
});

const worker = ['sh', '-c', 'cat package.json > $STATE_DIRECTORY/worker && exec sleep 3600'];
const withWorker = { processes: { worker: { run: worker } } };
const workerVersions = (): string[] =>
  hosts.map((host) => JSON.parse(readFileSync(dataOf(host, 'shop', 'worker'), 'utf8')).version);

it('a canary gets its share of the clients on every host, while the workers keep the old release', async () => {
  const [bad, good] = [badRelease(withWorker), release({ ...withWorker, soak: '1s' })];
  await afterGood(async (old) => {
    const result = await deploy(at(0), bad, '--canary-share', '30%', '--canary-for', '90s');
    expect([result.code, result.blocked], result.text).toEqual([4, true]);
    const times = hosts.flatMap((host) => requestsOf(host, bad)).map(({ atMs }) => atMs);
    process.stdout.write(
      `a bad canary served for ${Math.max(...times) - Math.min(...times)} ms: ${result.failure?.seen}\n`,
    );
    expect(workerVersions()).toEqual(hosts.map(() => old.version));

    const deploying = deploy(at(0), good, '--canary-share', '30%', '--canary-for', '20s');
    await until('requests on every host', () => hosts.every((host) => requestsOf(host, good).length >= 20));
    expect(workerVersions()).toEqual(hosts.map(() => old.version));
    const committed = await deploying;
    expectCommitted(committed);
    const { seen, before } = committed.canaryRequests ?? expect.unreachable(committed.text);
    expect(Math.abs(seen.requests / (seen.requests + before.requests) - 0.3), committed.text).toBeLessThan(0.12);
    expect(workerVersions()).toEqual(hosts.map(() => good.version));
  }, withWorker);
});

it('`watch` rolls back a release that begins to fail after its commit', async () => {
  const app = release({ soak: '1s', watch: '5m' });
  await afterGood(async (old) => {
    expectCommitted(await deploy(at(0), app));
    breakApp(hosts, app);
    await expectServing(old);
    expect(await waitForResult(at(0), 'shop')).toMatchObject({ action: 'rollback', outcome: 'committed' });
    const times = hosts.flatMap((host) => requestsOf(host, app)).flatMap(({ atMs, failed }) => (failed ? atMs : []));
    process.stdout.write(`watch: requests failed for ${Math.max(...times) - Math.min(...times)} ms\n`);
  });
  expect((await deploy(at(0), app)).text).toMatch(/blocked/);
});

it('`watch` tells visitors who cancel from a page that hangs', async () => {
  const last = `const [usual] = server.listeners('request');
    server.off('request', usual).on('request', (request, response) => request.url === '/hang' || usual(request, response));`;
  const visit = (seconds: string) =>
    Promise.allSettled(Array.from({ length: 20 }, () => fetchFrom(at(0), site, '/hang', '--max-time', seconds)));
  const old = await deployGood(at(0), breakableShop());
  const app = await deployGood(at(0), behindProxy('shop.test', { manifest: { watch: '5m' }, last }));
  for (let round = 0; round < 5; round += 1) await visit('1');
  expect(await fetchFrom(at(0), site)).toBe(greetingOf(app));
  await until('the rollback', () => visit('4').then(async () => (await fetchFrom(at(0), site)) === greetingOf(old)));
  expect(await waitForResult(at(0), 'shop')).toMatchObject({ action: 'rollback', outcome: 'committed' });
});

it('during maintenance every host answers with the message, and a deployment is committed', async () => {
  const message = '<b>"Back" at 14:00</b>\n100% sûr';
  await at(0).ok(['claudecluster', 'maintenance', 'on', 'shop', '--message', message]);
  for (const host of hosts) expect(await fetchFrom(host, site, '/', '-w', '%{http_code}')).toBe(`${message}\n503`);
  const app = release({ soak: '3s' });
  await underRequests(fleet(), hosts, site, async () => expectCommitted(await deploy(at(0), app)));
  expect(hostsThatServed(hosts, app)).toEqual([]);
  await at(0).ok(['claudecluster', 'maintenance', 'off', 'shop']);
  for (const host of hosts) expect(await fetchFrom(host, site)).toBe(greetingOf(app));
});

it('`services`, /metrics and `logs --requests` show the requests that a release got', async () => {
  const app = await deployGood(at(0), breakableShop());
  breakApp(hosts, app);
  const { sent, failed } = await underRequests(fleet(), hosts, site, () =>
    until('100 requests', () => requestsOf(at(1), app).length >= 100),
  );
  await fetchFrom(at(1), site, '/cart?token=secret');
  const trafficOf = async () => ((await listServices(at(2)))[0] as { traffic?: TrafficView }).traffic;
  const poll = <T>(read: () => Promise<T>) => expect.poll(read, { timeout: 30_000, interval: 2_000 });
  await poll(async () => (await trafficOf())?.releases.find(({ version }) => version === app.version)).toMatchObject({
    lastHour: { requests: sent + 1, failures: failed, responseMs: { median: expect.any(Number) } },
  });
  expect((await trafficOf())?.memoryBytes).toBeGreaterThan(10_000_000);
  const shown = await at(0).ok(['claudecluster', 'services']);
  process.stdout.write(shown);
  expect(shown).toMatch(/\d+ requests\/min, [\d.]+ % errors, median .* memory/);

  const counter = new RegExp(`^claudecluster_service_requests_total{.*version="${app.version}".*} (\\d+)`, 'm');
  await poll(async () => counter.exec(await at(1).ok(['curl', '-sS', 'http://127.0.0.1:7424/metrics']))?.[1]).toBe(
    String(requestsOf(at(1), app).length + 1),
  );
  const logs = (...flags: string[]) => at(0).ok(['claudecluster', 'logs', 'shop', '--requests', ...flags]);
  expect(await logs()).toMatch(new RegExp(`host2 ${app.version} \\| 127.0.0.1 GET shop.test/cart 200`));
  expect(await logs()).toMatch(/198\.51\.100\.\d+ POST shop.test\/echo\/0 500/);
  expect(await logs('--query-strings')).toContain('/cart?token=secret');
});

it('only the daemon can open the counters and the access log, and the journal has no request', async () => {
  const host = at(0);
  const can = async (user: string, ...test: string[]): Promise<boolean> =>
    (await host.run(['setpriv', `--reuid=${user}`, '--regid=claudecluster', '--clear-groups', 'test', ...test]))
      .code === 0;
  for (const file of ['proxy-counters.sock', 'proxy-access-log'])
    for (const user of ['claudecluster', 'claudecluster-receive', 'ccs-shop'])
      for (const access of ['-r', '-w'])
        expect(await can(user, access, `/run/claudecluster/${file}`), `${user} ${file}`).toBe(user === 'claudecluster');
  expect(await can('claudecluster', '-w', '/run/claudecluster-proxy/admin.sock')).toBe(false);
  await fetchFrom(host, site, '/echo/0');
  expect(await host.ok(['journalctl', '--no-pager', '--output=cat'])).not.toContain('/echo/0');
});
