/** The port and the password of a database that 0.6.0 has created. Each test continues from the one before. */
import { copyFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, inject, it } from 'vitest';
import { patience } from '../support/patience.ts';
import { waitFor } from '../support/wait.ts';
import { packageOf } from '../versions/support/build.ts';
import { lastRelease, releaseNamed } from '../versions/support/select-releases.ts';
import { initCluster, property, update, waitUntilHealthy } from './support/cluster.ts';
import { type Fleet, startFleet } from './support/fleet.ts';
import type { Host } from './support/host.ts';
import { architecture } from './support/packages.ts';
import {
  change,
  deploy,
  deployGood,
  expectCommitted,
  listServices,
  waitForState,
  writeApp,
} from './support/services.ts';

const unit = 'claudecluster-postgres@shop.service';
const socket = 'claudecluster-postgres-port@shop.socket';
const query = 'echo "uses $DATABASE_URL"; psql "$DATABASE_URL" -c "CREATE TABLE IF NOT EXISTS kept AS SELECT 42"';
const manifest = {
  database: 'postgres',
  releaseCommand: ['sh', '-c', query],
  processes: { worker: ['sh', '-c', `${query} && exec sleep infinity`] },
};

let fleet: Fleet;
let host: Host;
let socketUrl: string;
let url: URL;

const install = (deb: string): Promise<string> => host.ok(['dpkg', '--install', '--force-confold', deb]);
const run = async (...argv: string[]): Promise<string> =>
  (await host.ok(['claudecluster', 'run', 'shop', '--', ...argv])).trim();
const givenUrl = (): Promise<string> => run('printenv', 'DATABASE_URL');
const kept = (at: string): Promise<string> => run('psql', at, '-Atc', 'TABLE kept');
const notes = async (): Promise<string> =>
  (await listServices(host))[0]?.notes?.filter((one) => /_URL/.test(one)).join() ?? '';
const noted = (pattern: RegExp): Promise<unknown> =>
  waitFor(`the note ${pattern}`, async () => pattern.test(await notes()), { timeoutMs: 60_000, everyMs: 1_000 });
const restart = async (): Promise<void> => expectCommitted(await change(host, 'restart', 'shop'));

beforeAll(async () => {
  const older = await packageOf(releaseNamed('0.6.0-5dbb63d5'), architecture());
  const previous = await packageOf(lastRelease(), architecture());
  fleet = await startFleet(1, { packages: inject('packages'), also: ['postgresql'], privateNetworks: true });
  [host] = fleet.hosts as [Host];
  copyFileSync(older, join(host.root, 'opt/older.deb'));
  copyFileSync(previous, join(host.root, 'opt/previous.deb'));
  await install('/opt/older.deb');
  await host.ok(['tee', '/etc/claudecluster/defaults.yaml'], { input: 'heartbeatMs: 1000\n' });
  await initCluster(host);
  await waitUntilHealthy(host, 1);
  await deployGood(host, { manifest });
  socketUrl = await givenUrl();
}, 600_000 * patience);
afterAll(() => fleet?.stop());

it('after an upgrade, processes keep their URL until the restarts that `services` names', async () => {
  for (const deb of ['/opt/previous.deb', '/packages/this.deb']) {
    await install(deb);
    expect((await update(host, '', '--installed', '--accept-downtime')).outcome).toBe('committed');
    await waitUntilHealthy(host, 1);
  }
  await restart();
  await noted(/`systemctl restart claudecluster-postgres@shop` on host1, and then `claudecluster restart shop`/);
  expect(await givenUrl()).toBe(socketUrl);

  await host.ok(['systemctl', 'restart', unit]);
  await noted(/^processes on host1 .* `claudecluster restart shop`/);
  url = new URL(await givenUrl());
  expect([url.hostname, await kept(url.href), await kept(socketUrl)]).toEqual(['127.0.0.1', '42', '42']);
  await run('createdb', 'cache');
  await restart();
  await noted(/^$/);
});

it('only systemd listens on the host, and no log, property or argument has the password', async () => {
  expect(await host.ok(['ss', '-Hltn', `sport = ${url.port}`])).toMatch(/^LISTEN.* 127\.0\.0\.1:.*\n$/);
  const { text } = await deploy(
    host,
    writeApp(host, { manifest: { ...manifest, run: ['sh', '-c', `${query}; false`] } }),
  );
  const logs = await host.ok(['claudecluster', 'logs', 'shop']);
  for (const shown of [text, logs]) expect(shown).toContain('app:***@');
  const units = `systemctl show 'claudecluster*'; ps -eww -o args; journalctl -u ${unit} -u claudecluster-job@shop`;
  expect((text + logs + (await host.ok(['sh', '-c', units]))).includes(url.password)).toBe(false);
  expect(await host.ok(['stat', '-c', '%U %a', '/var/lib/claudecluster/services/shop/database-password'])).toBe(
    'root 600\n',
  );
});

it('the port of a stopped database stays taken, and a connection neither hangs nor starts it', async () => {
  const other = await deploy(host, writeApp(host, { manifest: { name: 'other', port: Number(url.port) } }));
  expect([other.code, other.text]).toEqual([3, expect.stringContaining('the database of shop uses port')]);
  expect(await host.ok(['journalctl', '--quiet', '--priority=err', '--unit=claudecluster*'])).not.toContain('postgres');
  await host.ok(['systemctl', 'stop', unit]);
  const listen = `net.createServer().listen(${url.port}, '127.0.0.1').unref()`;
  expect((await host.run(['/usr/lib/claudecluster/node', '-e', listen])).stderr).toContain('EADDRINUSE');
  expect((await host.run(['psql', url.href])).stderr).toContain('closed the connection');
  expect(await property(host, unit, 'ActiveState')).toBe('inactive');
  expect([await givenUrl(), await kept(url.href), await notes()]).toEqual([url.href, '42', '']);
});

it('the URL outlasts crashes and a power cut', async () => {
  const answers = async (): Promise<boolean> => (await host.run(['psql', url.href, '-c', 'TABLE kept'])).code === 0;
  await host.ok(['kill', '-KILL', await run('sh', '-c', 'head -1 $PGHOST/postmaster.pid')]);
  await waitFor('the next server', answers, { timeoutMs: 60_000 });
  await host.ok(['kill', '-KILL', await property(host, unit, 'MainPID')]);
  await waitFor('the next relay', answers, { timeoutMs: 60_000 });
  await host.cutPower();
  await host.boot();
  await waitFor('the server after the boot', answers, { timeoutMs: 90_000 });
  await waitUntilHealthy(host, 1);
  await waitForState(host, 'shop', 'healthy');
  for (const name of ['claudecluster-service@shop', 'claudecluster-process-worker.1@shop'])
    expect(await host.ok(['cat', `/proc/${await property(host, name, 'MainPID')}/environ`])).toContain(url.href);
  expect(await notes()).toBe('');
});

it('a database that has lost its port gets another port and another password', async () => {
  await host.ok(['systemctl', 'stop', unit, socket]);
  await host.ok(['systemd-run', `--socket-property=ListenStream=127.0.0.1:${url.port}`, 'sleep', 'infinity']);
  const moved = new URL(await givenUrl());
  expect([moved.port === url.port, moved.password === url.password, await kept(moved.href)]).toEqual([
    false,
    false,
    '42',
  ]);
  await noted(/^processes on host1/);
});

it('a removal frees the port', async () => {
  expectCommitted(await change(host, 'services', 'remove', 'shop'));
  await waitFor('a free port', async () => (await host.ok(['ss', '-Hltn', `sport = ${url.port}`])) === '', {
    timeoutMs: 60_000,
  });
});
