import { mkdirSync, mkdtempSync, rmSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect, it, vi } from 'vitest';
import { steppedClock } from '../../../test/support/stepped-clock.ts';
import { tempDir } from '../../../test/support/temp.ts';
import { createDisk } from '../../base/files.ts';
import {
  awaitDatabaseRestart,
  isDisturbedByRestart,
  summariseOutdated,
} from '../../guard/service/data/database-restart.ts';
import { addServiceRelease } from '../../services/testing/service-tree.ts';
import { filesOf, type RestartHost } from './host.ts';
import { restartOutdated } from './restart.ts';

const dir = tempDir('database-restart');
const server = '/usr/lib/postgresql/15/bin/postgres';
const config = 'etc/claudecluster/config.yaml';
const shop = 'claudecluster-postgres@shop.service';
const till = 'claudecluster-redis@till.service';

const trial = JSON.stringify({
  ...{ v: 1, id: 't', service: 'shop', updateId: 'd-1', release: '1'.repeat(64), knownGood: '2'.repeat(64) },
  ...{ bootId: 'boot', armedAt: '', epoch: 1, startedAtMs: 0, healthTimeoutMs: 1, trialMs: 1, bootsMax: 1 },
});

/** A host that is only files, with the services shop and till. A restart lasts until the test changes `systemd.shown`. */
function setUp() {
  const root = mkdtempSync(join(dir, 'host'));
  const write = (path: string, text = ''): void => {
    mkdirSync(dirname(join(root, path)), { recursive: true });
    writeFileSync(join(root, path), text);
  };
  write(config, 'nodeId: a');
  write('proc/locks');
  for (const name of ['shop', 'till']) {
    write(`var/lib/claudecluster/services/${name}/.keep`);
    write(`run/claudecluster/services/${name}.state/.keep`);
  }
  const processOf = (unit: string): string => `proc/${unit === shop ? 10 : 11}`;
  const replace = (unit: string, path: string, group = '/system.slice/system-claudecluster.slice'): void => {
    write(path);
    write(`${processOf(unit)}/cgroup`, `0::${group}/${unit}\n`);
    write(`${processOf(unit)}/maps`, `55-56 r-xp 00 fe:01 7    ${path} (deleted)\n`);
  };
  const systemd = { running: '', shown: 'ActiveState=activating\nJob=7', restarted: [] as string[] };
  const systemctl = async ([verb, , unit = '']: string[]): Promise<string> => {
    if (verb === 'list-units')
      return systemd.running && `claudecluster-${systemd.running}.service loaded active running`;
    if (verb === 'show') return systemd.shown;
    systemd.restarted.push(unit);
    rmSync(join(root, processOf(unit)), { recursive: true });
    return '';
  };
  const stepped = steppedClock();
  let skippedMs = 0;
  const clock = { ...stepped, nowMs: () => stepped.nowMs() + skippedMs };
  const disk = { ...createDisk(), create: (path: string, text: string) => writeFileSync(path, text), fsyncDir() {} };
  const host: RestartHost = { root, bootId: 'boot', clock, disk, systemctl, isRunnable: async () => true, log() {} };
  /** It skips the rounds between the first one and those of the last ten seconds. */
  const runFor = async (ms: number): Promise<void> => {
    void restartOutdated(host);
    await clock.pass(0);
    skippedMs = Math.max(0, ms - 10_000);
    await clock.pass(ms - skippedMs);
  };
  const finding = () => summariseOutdated(filesOf(host, 'shop'), clock.nowMs()).databaseOutdated;
  const isDisturbed = (name: string): boolean => isDisturbedByRestart(filesOf(host, name), clock.nowMs());
  return { root, host, clock, systemd, write, replace, runFor, finding, isDisturbed };
}

type World = ReturnType<typeof setUp>;

it.for([
  [server, [shop]],
  ['/usr/lib/postgresql/15/lib/postgis-3.so', [shop]],
  ['/usr/lib/postgresql/15/bin/psql', []],
  ['/usr/lib/x86_64-linux-gnu/libssl.so.3', []],
  ['/usr/lib/claudecluster/node', []],
] as const)('the replacement of %s restarts %j', async ([path, wanted]) => {
  const { replace, runFor, systemd } = setUp();
  replace(shop, path);
  await runFor(10_000);
  expect(systemd.restarted).toEqual(wanted);
});

it("a user's own unit with the name of a database restarts nothing", async () => {
  const { replace, runFor, systemd } = setUp();
  replace(shop, server, '/user.slice/user-1000.slice/user@1000.service/app.slice');
  await runFor(10_000);
  expect(systemd.restarted).toEqual([]);
});

function lockDpkg({ root, write }: World): void {
  const lock = 'var/lib/dpkg/lock-frontend';
  write(lock);
  write('proc/locks', `1: POSIX  ADVISORY  WRITE 99 fe:01:${statSync(join(root, lock), { bigint: true }).ino} 0 EOF\n`);
  mkdirSync(join(root, 'proc/99/fd'), { recursive: true });
  symlinkSync(`/${lock}`, join(root, 'proc/99/fd/4'));
}

const running = (unit: string) => (world: World) => Object.assign(world.systemd, { running: unit });

it.for<[string, string, (world: World) => unknown]>([
  ['dpkg', 'systemctl restart claudecluster-postgres@shop', lockDpkg],
  ['a migration', 'systemctl stop claudecluster-job@shop', running('job@shop')],
  ['one-off command', 'systemctl stop claudecluster-run-12@shop', running('run-12@shop')],
  ['a snapshot', 'systemctl stop claudecluster-snapshot@shop:12', running('snapshot@shop:12')],
  ['a trial', 'deployments abort shop', ({ write }) => write('var/lib/claudecluster/services/shop/trial.json', trial)],
  ['restartDatabases', 'systemctl restart', ({ write }) => write(config, 'restartDatabases: false\r\n')],
  ['a valid', 'repair that file', ({ write }) => write(config, '{')],
  ['was removed', 'install its package', ({ root }) => rmSync(join(root, server))],
  ['does not run', '--fix-broken', ({ host }) => vi.spyOn(host, 'isRunnable').mockResolvedValue(false)],
])('a database that cannot restart reports "%s" and "%s" after ten minutes', async ([obstacle, next, obstruct]) => {
  const world = setUp();
  world.replace(shop, server);
  obstruct(world);
  await world.runFor(598_000);
  expect(world.finding()).toBeUndefined();
  await world.clock.pass(2_000);
  expect(world.finding()).toMatchObject({
    obstacle: expect.stringContaining(obstacle),
    next: expect.stringContaining(next),
  });
  expect(world.systemd.restarted).toEqual([]);
});

it('a busy database delays no other, and does not restart in a short pause of its work', async () => {
  const { replace, runFor, systemd, clock, finding } = setUp();
  replace(shop, server);
  replace(till, '/usr/bin/redis-check-rdb');
  Object.assign(systemd, { running: 'job@shop', shown: 'ActiveState=active' });
  await runFor(600_000);
  systemd.running = '';
  await clock.pass(4_000);
  expect(systemd.restarted).toEqual([till]);
  await clock.pass(4_000);
  expect([systemd.restarted, finding()]).toEqual([[till, shop], undefined]);
});

it('databases restart one at a time, and one that fails to start excuses errors until it is back', async () => {
  const { replace, runFor, systemd, clock, isDisturbed } = setUp();
  replace(shop, server);
  replace(till, '/usr/bin/redis-check-rdb');
  await runFor(60_000);
  expect([systemd.restarted, isDisturbed('shop'), isDisturbed('till')]).toEqual([[shop], true, false]);
  systemd.shown = 'ActiveState=activating';
  await clock.pass(60_000);
  expect([systemd.restarted, isDisturbed('shop')]).toEqual([[shop, till], true]);
  systemd.shown = 'ActiveState=active';
  await clock.pass(30_000);
  expect(isDisturbed('shop')).toBe(true);
  await clock.pass(4_000);
  expect(isDisturbed('shop')).toBe(false);
});

it('a request that arrives just before the restart of a database postpones it', async () => {
  const { replace, runFor, systemd, host, isDisturbed } = setUp();
  replace(shop, server);
  host.isRunnable = async () => {
    systemd.running = 'queue@shop';
    return true;
  };
  await runFor(10_000);
  expect([systemd.restarted, isDisturbed('shop')]).toEqual([[], false]);
});

it('a job waits up to a minute for the restart of its database, and a rollback does not wait', async () => {
  const { replace, runFor, systemd, host, clock } = setUp();
  replace(shop, server);
  await runFor(0);
  const queue = { ...filesOf(host, 'shop'), clock };
  await awaitDatabaseRestart(queue, 'rollback');
  const first = awaitDatabaseRestart(queue, 'start-job').catch((thrown: unknown) => thrown);
  await clock.pass(60_000);
  expect(await first).toMatchObject({ code: 'unavailable' });
  const second = awaitDatabaseRestart(queue, 'start-job');
  systemd.shown = 'ActiveState=active';
  await clock.pass(3_000);
  await expect(second).resolves.toBeUndefined();
});

it('the restart of a database waits for the trial of a service that uses its service, and excuses it', async () => {
  const { replace, runFor, systemd, host, clock, isDisturbed } = setUp();
  const { base } = filesOf(host, 'till');
  mkdirSync(join(base, 'releases'));
  const release = addServiceRelease(base, { v: 2, uses: { SHOP_URL: 'shop' } });
  symlinkSync(`releases/${release}`, join(base, 'dist'));
  writeFileSync(join(base, 'trial.json'), trial);
  replace(shop, server);
  await runFor(10_000);
  expect(systemd.restarted).toEqual([]);
  rmSync(join(base, 'trial.json'));
  await clock.pass(10_000);
  expect([systemd.restarted, isDisturbed('till')]).toEqual([[shop], true]);
});
