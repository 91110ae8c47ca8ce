/** Debian 12's security updates of PostgreSQL and Redis, on one host under writes. Each test continues from the one before. */
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeEach, expect, it } from 'vitest';
import { patience } from '../support/patience.ts';
import { useHosts } from './support/cluster.ts';
import { downloadUpdates } from './support/debian-archive.ts';
import { djangoPackages, writeShop, writeTill } from './support/order-apps.ts';
import { deploy, expectCommitted, isOnTrial, listServices, waitForResult } from './support/services.ts';

const extension = 'postgresql-15-ip4r';
const also = ['haproxy', 'postgresql', 'redis-server', extension, ...djangoPackages];
const { at } = useHosts(1, { also, debians: ['12'] });

const restarter = 'claudecluster-database-restart';
const databases = ['postgres@shop', 'postgres@till', 'redis@till'];
/** A few failed requests would roll this release back. */
const watched = { watch: '1h', errors: { share: '0%', count: 1, standardErrors: 0 } };

const sh = async (script: string): Promise<string> =>
  (await at(0).ok(['sh', '-ec', script], { timeoutMs: 200_000 })).trim();
const eventually = <T>(read: () => T) => expect.poll(read, { timeout: 60_000 * patience, interval: 1_000 });
const show = (database: string, name: string): Promise<string> =>
  sh(`systemctl show -P ${name} claudecluster-${database}`);
const sql = (service: string, text: string): Promise<string> =>
  sh(`claudecluster run ${service} -- psql -U postgres -Atc "${text}"`);
const log = (): Promise<string> => sh(`journalctl --merge -o cat -u ${restarter}`);
const status = (): Promise<string> => sh('claudecluster status --check || echo "exit code $?"');
const finished = (): Promise<void> => eventually(() => show('database-restart', 'ActiveState')).toBe('inactive');

function install(...names: string[]): Promise<string> {
  const files = names.map((name) => `/srv/updates/${name}_*.deb`).join(' ');
  return sh(`DEBIAN_FRONTEND=noninteractive dpkg --install ${files}`);
}

/** The ids of the orders that the service has confirmed. */
const confirmed = (service: string): string[] =>
  readFileSync(join(at(0).root, `root/${service}.answers`), 'utf8').match(/^\d+(?= 200$)/gm) ?? [];

async function expectOrders(service: string): Promise<void> {
  const before = confirmed(service).length;
  await eventually(() => confirmed(service).length).toBeGreaterThan(before + 20);
}

/** Moves the beginning of the wait back, instead of waiting. */
async function passTenMinutes(service: string): Promise<void> {
  const file = `/run/claudecluster/services/${service}.state/database-outdated.json`;
  await eventually(() => sh(`cat ${file}`)).toContain('sinceMs');
  await sh(`systemctl stop ${restarter}
    perl -pi -e 's/"sinceMs": ?\\K(\\d+)/$1 - 600000/e' ${file}
    systemctl start ${restarter}`);
}

async function expectUnblamed(): Promise<void> {
  const shop = (await listServices(at(0))).find(({ name }) => name === 'shop');
  expect(shop).toMatchObject({
    release: { version: '1.1.0' },
    deployment: { action: 'deploy' },
    watchedUntil: expect.any(String),
  });
  expect(shop?.nodes[0]?.restarts).toBeUndefined();
}

const readStarts = (): Promise<string[]> =>
  Promise.all(databases.map((one) => show(one, 'ActiveEnterTimestampMonotonic')));
let starts: string[] = [];

/** The databases that have restarted during this test. */
async function restarted(): Promise<string[]> {
  const now = await readStarts();
  return databases.filter((_, index) => now[index] !== starts[index]);
}

beforeEach(async ({ onTestFailed }) => {
  starts = await readStarts();
  onTestFailed(async () => void process.stdout.write(`${await log()}\n${await status()}\n`));
});

it('Django and Sequelize take orders', { timeout: 600_000 * patience }, async () => {
  const updates = ['postgresql-15', 'postgresql-client-15', 'libpq5', 'redis-server', 'redis-tools', extension];
  await downloadUpdates(at(0), updates, '12');
  await sh('pg_dropcluster --stop 15 main; systemctl mask --now redis-server haproxy');
  expectCommitted(await deploy(at(0), writeShop(at(0), '1.0.0', watched)));
  expectCommitted(await deploy(at(0), await writeTill(at(0), '1.0.0')));
  for (const service of ['shop', 'till']) {
    const site = `https://${service}.localhost`;
    await eventually(() => sh(`curl -fsk -c /root/${service}.cookies ${site}/login`)).toBe('');
    await sh(`touch /root/${service}.answers
      systemd-run --unit=customer-${service} -p StandardOutput=append:/root/${service}.answers \\
        curl -skN --rate 8/s -b /root/${service}.cookies -w ' %{http_code}\\n' '${site}/order#[1-1000000]'`);
    await expectOrders(service);
  }
  // A first deployment is not watched.
  expectCommitted(await deploy(at(0), writeShop(at(0), '1.1.0', watched)));
});

it('the client, an unused extension and another major version restart nothing', async () => {
  const control = 'Package: other-major\nVersion: 1\nArchitecture: all\nMaintainer: test\nDescription: test\n';
  mkdirSync(join(at(0).root, 'root/other/DEBIAN'), { recursive: true });
  writeFileSync(join(at(0).root, 'root/other/DEBIAN/control'), control);
  await sh(`install -D /usr/lib/postgresql/15/bin/postgres /root/other/usr/lib/postgresql/14/bin/postgres
    dpkg-deb -Znone --build /root/other /srv/updates/other-major_1.deb`);
  await install('other-major');
  expect(await install('other-major', 'libpq5', 'postgresql-client-15', extension)).toContain(
    'triggers for claudecluster',
  );
  await finished();
  expect(await restarted()).toEqual([]);
});

it('after the security update, each database waits for dpkg and for its own work, and then its triggers work', async () => {
  await sh(`claudecluster run shop --detach -- sleep 3600
    systemd-run --unit=upgrade apt-get install -y --reinstall -o 'DPkg::Post-Invoke::=touch /root/installed; sleep 3600' /srv/updates/postgresql-15_*.deb`);
  await eventually(() => sh('ls /root')).toContain('installed');
  await eventually(log).toContain('postgres@till.service runs replaced code: the restart waits for dpkg');
  expect(await restarted()).toEqual([]);
  await sh('systemctl stop upgrade');
  await eventually(restarted).toEqual(['postgres@till']);
  await expectOrders('till');
  expect(await status()).not.toContain('needs a restart');

  await passTenMinutes('shop');
  await eventually(status).toMatch(/its database needs a restart.*one-off command.*exit code 5/s);
  const shown = await status();
  process.stdout.write(`${shown}\n${await sh('journalctl --merge -o cat -n 3 -u claudecluster-postgres@shop')}\n`);
  await sh(/`(systemctl stop .*?)`/.exec(shown)?.[1] ?? expect.unreachable());
  await finished();
  expect(await restarted()).toEqual(['postgres@shop', 'postgres@till']);
  await expectOrders('shop');
  await eventually(status).not.toContain('needs a restart');
  await expectUnblamed();
  expect(await sql('shop', 'SHOW server_version')).toContain(await sh('dpkg-query --show postgresql-15 | cut -f 2'));
});

it('databases restart one at a time, and `watch` ignores the crashes and failed requests', async () => {
  await sh('claudecluster run till -- sh -c \'redis-cli -u "$REDIS_URL" SET job queued\'');
  await install('postgresql-15', 'redis-tools', 'redis-server');
  await finished();
  expect(await restarted()).toEqual(databases);
  const gapOf = async (database: string) => ({
    from: Number(await show(database, 'ActiveExitTimestampMonotonic')),
    to: Number(await show(database, 'ActiveEnterTimestampMonotonic')),
  });
  const gaps = (await Promise.all(databases.map(gapOf))).sort((one, two) => one.from - two.from);
  process.stdout.write(`down for ${gaps.map(({ from, to }) => Math.round((to - from) / 1_000)).join(', ')} ms\n`);
  const times = gaps.flatMap(({ from, to }) => [from, to]);
  expect(times).toEqual(times.toSorted((one, two) => one - two));
  expect(await sh('claudecluster run till -- sh -c \'redis-cli -u "$REDIS_URL" GET job\'')).toBe('queued');
  await expectOrders('shop');
  await expectUnblamed();
});

it('the update of a loaded extension restarts only its database, after the trial', async () => {
  await sql('shop', 'ALTER DATABASE app SET session_preload_libraries = ip4r');
  await deploy(at(0), writeShop(at(0), '1.2.0', { soak: '5m' }), '--detach');
  await eventually(() => isOnTrial(at(0), 'shop')).toBe(true);
  await eventually(() => sh('grep -ls ip4r.so /proc/[0-9]*/maps | wc -l').then(Number)).toBeGreaterThanOrEqual(3);
  await install(extension);
  await passTenMinutes('shop');
  await eventually(status).toContain('waits for a trial of shop');
  expect(await restarted()).toEqual([]);
  await sh(/`(claudecluster deployments abort .*?)`/.exec(await status())?.[1] ?? expect.unreachable());
  await waitForResult(at(0), 'shop');
  await finished();
  // The rollback has ended the sessions that had the old module.
  await eventually(() => sh('grep -ls ip4r.so /proc/[0-9]*/maps | wc -l').then(Number)).toBeGreaterThanOrEqual(3);
  await install(extension);
  await finished();
  expect(await restarted()).toEqual(['postgres@shop']);
});

it('a host that opts out gets the condition, which a manual restart ends', async () => {
  await sh("echo 'restartDatabases: false' >> /etc/claudecluster/config.yaml");
  await install('redis-tools');
  await passTenMinutes('till');
  await eventually(status).toMatch(/its Redis server needs a restart.*restartDatabases/);
  expect(await restarted()).toEqual([]);
  await sh(/`(systemctl restart .*?)`/.exec(await status())?.[1] ?? expect.unreachable());
  await finished();
  await eventually(status).not.toContain('needs a restart');
});

it('an upgrade of claudecluster restarts a database that was already outdated, also without the daemon', async () => {
  await sh('systemctl stop claudecluster');
  await install('redis-tools');
  await sh(`systemctl stop ${restarter}; sed -i '/^restartDatabases:/d' /etc/claudecluster/config.yaml`);
  expect(await restarted()).toEqual([]);
  await sh('dpkg --force-confold --install /packages/this.deb');
  await finished();
  expect(await restarted()).toEqual(['redis@till']);
});

it('the daemon finds an update whose trigger has not run', async () => {
  await sh('dpkg --no-triggers --install /srv/updates/redis-tools_*.deb; systemctl start claudecluster');
  await eventually(restarted).toEqual(['redis@till']);
});

it.for(['shop', 'till'])('%s has every order that it has confirmed', async (service) => {
  await expectOrders(service);
  const ids = confirmed(service);
  const stored = new Set((await sql(service, 'SELECT id FROM orders WHERE changed IS NOT NULL')).split('\n'));
  expect(ids.filter((id) => !stored.has(id))).toEqual([]);
  expect(new Set(ids).size).toBe(ids.length);
});
