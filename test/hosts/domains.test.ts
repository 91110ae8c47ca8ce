/** A service with a domain on one host: the proxy's units, the slots, and certificates from the local CA. */
import { appendFileSync, existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { repoRoot } from '../support/cli.ts';
import { waitFor } from '../support/wait.ts';
import { property, useHosts, waitUntilHealthy } from './support/cluster.ts';
import {
  behindProxy,
  expectNoFailure,
  fetchFrom,
  heldPorts,
  localSite,
  proxyPackages,
  proxyUnit,
  runningSlots,
  type Site,
  versionsIn,
  waitForSite,
} from './support/domains.ts';
import { breakApp, breakableShop, expectOutOfTraffic, underRequests } from './support/errors.ts';
import {
  type App,
  change,
  deploy,
  deployGood,
  expectCommitted,
  greetingOf,
  recoverAfterFailures,
  setSecret,
  unitOf,
  waitForAnswer,
  waitForState,
  writeApp,
} from './support/services.ts';
import { testSituations } from './support/situations.ts';

const { hosts, at, fleet } = useHosts(1, { also: proxyPackages });
recoverAfterFailures(hosts);

let site: Site;
const shop = (options = {}): Promise<App> => deployGood(at(0), behindProxy('shop.test', options));
const withoutFailure = (work: () => Promise<unknown>, webSocket?: string) =>
  expectNoFailure(fleet(), { hosts, tls: site, ...(webSocket && { webSocket }) }, work);

async function waitForPorts(ports: number[]): Promise<void> {
  const areHeld = async (): Promise<boolean> => String(await heldPorts(at(0))) === String(ports);
  await waitFor(`listeners on [${ports}]`, areHeld, { timeoutMs: 60_000, everyMs: 500 });
}

/** Runs a program that has port 80, in the unit other-web.service. */
async function takePort80(): Promise<void> {
  const listen = "require('node:net').createServer().listen(80, '127.0.0.1')";
  await at(0).ok([
    'systemd-run',
    '--unit=other-web',
    '--uid=nobody',
    '-pAmbientCapabilities=CAP_NET_BIND_SERVICE',
    '/usr/lib/claudecluster/node',
    '-e',
    listen,
  ]);
  await waitForPorts([80]);
}

it('the plan names the program that has port 80; without it, a domain gets HTTPS and a deployment loses no request', async () => {
  const host = at(0);
  expect(await heldPorts(host)).toEqual([]);
  await takePort80();
  const refused = await deploy(host, writeApp(host, behindProxy('shop.test')));
  expect([refused.code, refused.text]).toEqual([
    3,
    expect.stringMatching(/other-web\.service.*port 80.*proxy\.listen/s),
  ]);
  await host.ok(['systemctl', 'stop', 'other-web']);

  const first = await shop();
  site = await localSite(host, 'shop.test');
  await waitForSite(host, site, first);
  let second = first;
  const tally = await withoutFailure(async () => {
    second = await shop();
    await waitForSite(host, site, second);
  });
  expect(versionsIn(tally)).toEqual([first.version, second.version]);
  expect(await runningSlots(host, 'shop')).toHaveLength(1);
  const log = await host.ok(['claudecluster', 'logs', 'shop', '--process', 'web']);
  for (const { version } of [first, second]) expect(log).toContain(`shop ${version} listens on port`);
});

it('a release that passes its check but fails a fifth of its requests leaves the traffic, and is blocked', async () => {
  const host = at(0);
  // The previous test has given the running release its history of requests.
  const greeting = await fetchFrom(host, site);
  const app = writeApp(host, breakableShop({ soak: '30s' }));
  breakApp(hosts, app);
  await underRequests(fleet(), hosts, site, async () => expectOutOfTraffic(hosts, app, await deploy(host, app)));
  expect(await fetchFrom(host, site)).toBe(greeting);
});

it("a side-by-side deployment starts no guard's unit and does not reload systemd, but a crash runs the guard", async () => {
  const host = at(0);
  const cursor = '--cursor-file=/run/starts.cursor';
  await host.ok(['journalctl', cursor, '-n', '1']);
  const journal = (): Promise<string> => host.ok(['journalctl', cursor, '-o', 'short-precise']);
  // The unit of a release with `writable` names that release.
  const app = await shop({ manifest: { writable: ['cache'] } });
  // An old process that stops slowly is left to its guard's unit.
  const lines = /import: done.*commit: done/s.exec(await journal())?.[0];
  expect(lines).toContain('start-beside: done');
  expect(lines).not.toMatch(/Starting claudecluster-start@|systemd\[1\]: Reloading/);
  // `run` waits for the old process, which the pattern would match too.
  await host.ok(['claudecluster', 'run', 'shop', '--', 'true']);
  const unit = 'claudecluster-process-web.*@shop.service';
  expect(await property(host, unit, 'BindPaths')).toContain('/cache');
  // A queue that is killed while it decides leaves its mark.
  const [slot] = await runningSlots(host, 'shop');
  await host.ok(['touch', `/run/claudecluster/services/shop:${slot}.deciding`]);
  await host.ok(['systemctl', 'restart', 'claudecluster-queue@shop']);
  await host.ok(['systemctl', 'kill', '--kill-whom=main', '--signal=KILL', unit]);
  await waitForSite(host, site, app);
  expect(await journal()).toContain('Starting claudecluster-start@shop:web.');
});

it('a second service gets its domain without a failed request of the first', async () => {
  await withoutFailure(async () => {
    const chat = await deployGood(at(0), behindProxy('chat.test'));
    await waitForSite(at(0), { ...site, domain: 'chat.test' }, chat);
  });
});

testSituations({ fleet, nodes: () => hosts, site: () => site, other: 'chat.test' });

it('the proxy runs without root, and only it and root can read its keys', async () => {
  const host = at(0);
  const users = await host.ok([
    'ps',
    '--no-headers',
    '-o',
    'user:32',
    '-p',
    await property(host, proxyUnit, 'MainPID'),
  ]);
  expect(users.trim()).toBe('claudecluster-proxy');
  const keys = await host.ok([
    'sh',
    '-c',
    // The compile cache has the patterns with which `deploy` looks for keys, but no key's first line.
    "grep -rlsE -e '-----BEGIN [A-Z ]*PRIVATE KEY-----' /run/claudecluster* /var/lib/claudecluster/services",
  ]);
  expect(
    keys
      .trim()
      .split('\n')
      .filter((file) => !file.startsWith('/run/claudecluster-proxy/')),
  ).toEqual([]);
  const can = async (user: string, ...test: string[]): Promise<boolean> =>
    (await host.run(['setpriv', `--reuid=${user}`, `--regid=${user}`, '--clear-groups', 'test', ...test])).code === 0;
  for (const user of ['claudecluster', 'ccs-shop'])
    expect(await can(user, '-x', '/run/claudecluster-proxy')).toBe(false);
  for (const path of ['', '/haproxy.cfg', '/admin.sock'])
    expect(await can('claudecluster-proxy', '-w', `/run/claudecluster-proxy${path}`), path).toBe(false);
  expect(await can('claudecluster-proxy', '-r', '/run/claudecluster-proxy/haproxy.cfg')).toBe(true);
});

it("an upgrade of HAProxy reloads the proxy without a failed request, beside Debian's own unit", async () => {
  const host = at(0);
  const invocation = await property(host, proxyUnit, 'InvocationID');
  const script = readFileSync(join(repoRoot, 'test/hosts/support/upgrade-package.sh'), 'utf8');
  await withoutFailure(() => host.ok(['sh', '-s', '/usr/sbin/haproxy'], { input: script }), 'chat.test');
  expect(await property(host, proxyUnit, 'InvocationID')).toBe(invocation);
  const program = `/proc/${await property(host, proxyUnit, 'MainPID')}/exe`;
  expect(await host.ok(['tail', '-c', '9', program])).toBe('@upgraded');
  expect(await property(host, 'haproxy.service', 'ActiveState')).toBe('active');
});

it('an upgrade of the package restarts neither the proxy nor a slot', async () => {
  await withoutFailure(() => at(0).ok(['apt-get', 'install', '-qq', '-y', '/packages/next.deb']), 'chat.test');
});

it('each slot runs its `exec` check with its own port, secrets and writable directory', async () => {
  const host = at(0);
  // The check passes only if the application wrote its own PORT and secret, in both places.
  const first = `for (const dir of ['cache', '/tmp']) fs.writeFileSync(dir + '/' + process.env.PORT, 'key ' + process.env.KEY);`;
  const check = 'for dir in cache /tmp; do test "$(cat $dir/$PORT)" = "key $KEY" || exit 1; done';
  const manifest = { writable: ['cache'], health: { exec: ['sh', 'check.sh'] }, limits: { tasks: 200 } };
  expectCommitted(await setSecret(host, 'shop', 'KEY', 'the first value'));
  await withoutFailure(async () => {
    for (const value of ['the second value', 'the third value']) {
      const app = writeApp(host, behindProxy('shop.test', { first, manifest }));
      writeFileSync(join(host.root, app.dir, 'check.sh'), check);
      expectCommitted(await deploy(host, app));
      expectCommitted(await setSecret(host, 'shop', 'KEY', value));
    }
  });
  const [slot] = await runningSlots(host, 'shop');
  expect(await property(host, `claudecluster-process-${slot}@shop.service`, 'TasksMax')).toBe('200');
});

it.for([{ port: 3000 }, { overlap: false }])('with %j, web restarts in place while requests wait', async (manifest) => {
  await withoutFailure(async () => {
    await shop({ manifest });
    await waitForSite(at(0), site, await shop({ manifest }));
    expect([await runningSlots(at(0), 'shop'), await property(at(0), unitOf('shop'), 'ActiveState')]).toEqual([
      [],
      'active',
    ]);
    await waitForSite(at(0), site, await shop());
  });
});

it('a slot that an operator has stopped stays stopped, until the service is restarted', async () => {
  const host = at(0);
  const greeting = await fetchFrom(host, site);
  await host.ok(['systemctl', 'stop', 'claudecluster-process-*@shop.service']);
  expect(await host.ok(['claudecluster', 'services'])).not.toBe('');
  expect(await runningSlots(host, 'shop')).toEqual([]);
  await host.ok(['systemctl', 'restart', unitOf('shop')]);
  expect(await fetchFrom(host, site)).toBe(greeting);
});

it('an unprivileged server runs only for `assets`, survives restarts and a reboot, and forgets old ones', async () => {
  const host = at(0);
  const unit = 'claudecluster-assets.service';
  const kept = join(host.root, 'var/lib/claudecluster/services/.assets/docs');
  const scriptOf = (n: number): string => `/assets/cart-4f9a1c0${n}.js`;
  const deployDocs = async (n: number): Promise<void> => {
    const app = writeApp(
      host,
      behindProxy('docs.test', { manifest: { assets: { '/assets': 'assets' }, writable: ['assets'] } }),
    );
    mkdirSync(join(host.root, app.dir, 'assets'));
    writeFileSync(join(host.root, app.dir, scriptOf(n)), `v${n}`);
    expectCommitted(await deploy(host, app));
  };
  const app = await shop();
  const docs = await localSite(host, 'docs.test');
  await waitForSite(host, { ...docs, domain: 'shop.test' }, app);
  expect(await property(host, unit, 'MainPID')).toBe('0');
  const load = (n: number): Promise<string> => fetchFrom(host, docs, scriptOf(n));
  const patiently = { timeoutMs: 60_000, everyMs: 500 };
  const waitForScript = () => waitFor('the first script', async () => (await load(1)) === 'v1', patiently);

  for (const n of [1, 2, 3]) await deployDocs(n);
  await waitForScript();
  const proc = `/proc/${await property(host, unit, 'MainPID')}`;
  expect(await host.ok(['cat', `${proc}/status`])).toMatch(/^Uid:\s+6\d{4}\s/m);
  expect((await host.run(['ls', `${proc}/root/var/lib/claudecluster/services`])).stdout).toBe('');
  expect(await host.ok(['stat', '-c', '%U %G %a', '/run/claudecluster-proxy/assets.sock'])).toContain(
    'root claudecluster-proxy 660',
  );
  await host.ok(['systemd-analyze', 'security', '--threshold=20', unit]);
  for (const command of [
    `systemctl kill --signal=KILL ${unit}`,
    `systemctl restart ${proxyUnit}`,
    '/usr/lib/claudecluster/service-units upgrade',
  ]) {
    await host.ok(['sh', '-c', command]);
    await waitForScript();
  }
  const dropIns = join('/run/systemd/system', `${unit}.d`);
  const breakServer = `mkdir ${dropIns} && printf '[Service]\nExecStartPre=false\n' > ${dropIns}/broken.conf`;
  await host.ok(['sh', '-c', `${breakServer} && systemctl daemon-reload && systemctl stop ${unit}`]);
  expect(await load(1)).toBe(await fetchFrom(host, docs, '/elsewhere.js'));
  await host.reboot();
  await waitForScript();
  await waitUntilHealthy(host, 1);

  const index = join(kept, 'index.json');
  writeFileSync(index, readFileSync(index, 'utf8').replace(/"forMs":\d+/, '"forMs":86400000'));
  await deployDocs(4);
  expect([(await load(1)) === 'v1', await load(2)]).toEqual([false, 'v2']);
  expectCommitted(await change(host, 'services', 'remove', 'docs'));
  await waitFor('the server to end', async () => (await property(host, unit, 'ActiveState')) === 'inactive', patiently);
  expect(existsSync(kept)).toBe(false);
}, 420_000);

it('a boot runs one guard for all services and never reloads the proxy, and each has its own guard if that one fails', async () => {
  const host = at(0);
  const app = await shop({ manifest: { processes: { worker: { run: 'sleep 9999' } } } });
  const blog = await deployGood(host, behindProxy('blog.test'));
  const inPlace = await deployGood(host, { manifest: { name: 'plain' } });
  await deployGood(host, { manifest: { name: 'other', port: 3001 } });
  const count = async (line: RegExp): Promise<number> =>
    (await host.ok(['journalctl', '--boot', '--output=cat'])).match(line)?.length ?? 0;
  const reboot = async (): Promise<void> => {
    await host.reboot();
    await waitForSite(host, site, app);
    await waitForSite(host, { ...site, domain: 'blog.test' }, blog);
    await waitForAnswer(host, inPlace);
    for (const name of ['shop', 'blog', 'plain', 'other']) await waitForState(host, name, 'healthy');
    expect(await property(host, 'claudecluster-process-worker.1@shop.service', 'ActiveState')).toBe('active');
  };
  await reboot();
  expect(await count(/^Starting claudecluster-start@(?!shop:worker)/gm)).toBe(0);
  expect(await count(/Reloading HAProxy/g)).toBe(0);
  // One reload is for the proxy's ports, and one for the settings of all services.
  expect(await count(/^Reloading\.*$/gm)).toBe(2);
  await host.ok(['test', '!', '-e', '/run/claudecluster/services/.planned']);
  await host.ok(['systemctl', 'kill', '--signal=KILL', unitOf('plain')]);
  await expect.poll(() => count(/^Starting claudecluster-start@plain/gm), { timeout: 60_000, interval: 1_000 }).toBe(1);

  // The boot's guard records every start, and then cannot request them.
  const dropIns = join(host.root, 'etc/systemd/system/claudecluster-boot.service.d');
  const failing = `#!/bin/sh\ncase "$*" in start*claudecluster-service@*) exit 1 ;; esac\nexec /opt/systemctl "$@"\n`;
  await host.ok(['cp', '/usr/bin/systemctl', '/opt/systemctl']);
  writeFileSync(join(host.root, 'opt/failing'), failing, { mode: 0o755 });
  mkdirSync(dropIns);
  writeFileSync(join(dropIns, 'fail.conf'), '[Service]\nBindReadOnlyPaths=/opt/failing:/usr/bin/systemctl\n');
  await reboot();
  expect(await count(/the boot's guard failed/g)).toBe(1);
  rmSync(dropIns, { recursive: true });
  await host.ok(['systemctl', 'reset-failed', 'claudecluster-boot.service']);
  for (const name of ['blog', 'plain', 'other']) expectCommitted(await change(host, 'services', 'remove', name));
}, 420_000);

it('the proxy returns after a crash, and at boot without the daemon, once port 80 is free', async () => {
  const host = at(0);
  const app = await shop();
  await host.ok(['systemctl', 'kill', '--signal=KILL', proxyUnit]);
  await waitForSite(host, site, app);
  await host.ok(['systemctl', 'disable', 'claudecluster']);
  await host.reboot();
  await waitForSite(host, site, app);

  await host.ok(['systemctl', 'stop', 'claudecluster-proxy.socket']);
  await takePort80();
  await host.ok(['systemctl', 'enable', '--now', 'claudecluster']);
  const isReported = async (): Promise<boolean> =>
    (await host.run(['claudecluster', 'services', '--json'])).stdout.includes('other-web.service');
  await waitFor('the other program to be reported', isReported, { timeoutMs: 60_000, everyMs: 1_500 });
  await host.ok(['systemctl', 'stop', 'other-web']);
  await waitForSite(host, site, app);
  await waitUntilHealthy(host, 1);
});

it('`proxy.listen` moves the proxy to plain HTTP when the node restarts', async () => {
  const host = at(0);
  const app = await shop();
  appendFileSync(join(host.root, 'etc/claudecluster/config.yaml'), 'proxy: { listen: "127.0.0.1:8080" }\n');
  await host.ok(['systemctl', 'restart', 'claudecluster']);
  await waitForPorts([7443, 8080]);
  expect((await host.ok(['curl', '-sS', '-H', 'Host: shop.test', 'http://127.0.0.1:8080/'])).trim()).toBe(
    greetingOf(app),
  );
  await waitUntilHealthy(host, 1);
});

it('nothing listens after the last domain is removed, and a purge leaves nothing of the proxy', async () => {
  const host = at(0);
  expectCommitted(await change(host, 'services', 'remove', 'chat'));
  expect((await host.run(['apt-get', 'remove', '-y', 'claudecluster'])).stdout).toContain(
    'service shop runs on this host',
  );
  expectCommitted(await change(host, 'services', 'remove', 'shop'));
  await waitForPorts([]);
  await host.ok(['systemctl', 'stop', 'claudecluster']);
  await host.ok(['apt-get', 'purge', '-y', 'claudecluster']);
  const left = [
    'find',
    '/run',
    '-maxdepth',
    '3',
    '(',
    '-name',
    'claudecluster-proxy*',
    '-o',
    '-name',
    '*web.[12]*',
    ')',
  ];
  expect(await host.ok(left)).toBe('');
  expect(await property(host, 'haproxy.service', 'ActiveState')).toBe('active');
});
