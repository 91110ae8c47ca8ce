import { existsSync, mkdirSync, rmSync, symlinkSync, utimesSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pino } from 'pino';
import { expect, it, onTestFinished, vi } from 'vitest';
import { steppedClock } from '../../../test/support/stepped-clock.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { createDisk } from '../../base/files.ts';
import { sharingCalls } from '../../services/disks/file-systems.ts';
import { dropBuildCache, recordRepository } from '../../services/disks/layout.ts';
import { supervisedLayout } from '../../supervisor/services/layout.ts';
import { shareMeasurements } from './host.ts';
import { createDiskWatch } from './watch.ts';

/** Each disk has 1,000 bytes, so it is low below 200 and until 250. A cache takes 40. */
function setUp(services: string[] = []) {
  const base = tempDir('disks');
  onTestFinished(() => removeDir(base));
  const layout = { ...supervisedLayout(base), mountTable: join(base, 'mounts') };
  const mount = (...rows: string[]): void =>
    writeFileSync(layout.mountTable, ['8:1 / /', ...rows].map((row) => `1 1 ${row} rw - ext4 disk rw\n`).join(''));
  mount();
  mkdirSync(join(base, 'data'));
  const cacheOf = (service: string): string => join(base, 'services', service, 'build/cache');
  for (const [index, service] of services.entries()) {
    mkdirSync(cacheOf(service), { recursive: true });
    utimesSync(join(cacheOf(service), '..'), index, index);
  }
  const caches = (): string[] => services.filter((service) => existsSync(cacheOf(service)));
  const state = { free: 100, building: '' };
  const space = vi.fn(async (_path: string) => ({
    bytes: { total: 1_000, used: 1_000 - state.free + 40 * caches().length, free: state.free - 40 * caches().length },
    inodes: { total: 0, used: 0, free: 0 },
  }));
  const dropCache = vi.fn((service: string) => dropBuildCache(layout, service));
  const clock = steppedClock();
  const start = () =>
    createDiskWatch({
      host: { layout, space: sharingCalls(space), dropCache },
      clock,
      logger: pino({ enabled: false }),
      reserveBytes: undefined,
      isBuilding: (service) => service === state.building,
      refillSpare: async () => {},
    });
  const watch = start();
  const lowAt = async (free: number, of = watch): Promise<string[]> => {
    state.free = free;
    await of.check();
    return of.lowDisks().map(({ path }) => path);
  };
  return { base, mount, state, space, dropCache, caches, clock, start, lowAt };
}

it('a host reports each file system with data once, and no other', async () => {
  const { base, mount, lowAt } = setUp();
  mkdirSync(join(base, 'services/shop/data'), { recursive: true });
  recordRepository({ base: join(base, 'services/shop'), disk: createDisk() }, '/mnt/backups/shop');
  symlinkSync('/usr', join(base, 'data/etcd'));
  const own = [`8:2 / ${base}/service-state/shop/my\\040files`, `8:1 /bound ${base}/releases`];
  mount(...own, '8:3 / /mnt/backups', '8:4 / /usr', '8:5 / /boot', `8:6 / ${base}-other`);
  expect(await lowAt(100)).toEqual(['/', '/usr', '/mnt/backups', `${base}/service-state/shop/my files`]);
});

it('the margin of a low disk survives a restart, also if the first write of its state has failed', async () => {
  const { base, start, lowAt } = setUp();
  rmSync(join(base, 'data'), { recursive: true });
  writeFileSync(join(base, 'data'), '');
  expect(await lowAt(190)).toEqual(['/']);
  rmSync(join(base, 'data'));
  mkdirSync(join(base, 'data'));
  await lowAt(190);
  expect(start().lowDisks()).toHaveLength(1);
  expect(await lowAt(220, start())).toEqual(['/']);
  expect(await lowAt(260, start())).toEqual([]);
  expect(await lowAt(220, start())).toEqual([]);
});

it('a disk that fails or hangs stays low, and gets one call at a time', async () => {
  const { space, clock, lowAt } = setUp();
  await lowAt(100);
  space.mockRejectedValueOnce(new Error('EIO'));
  expect(await lowAt(900)).toEqual(['/']);
  space.mockClear().mockReturnValue(new Promise(() => {}));
  for (const _ of [1, 2]) expect((await Promise.all([lowAt(900), clock.pass(5_000)]))[0]).toEqual(['/']);
  expect(space).toHaveBeenCalledOnce();
});

it('the oldest build caches give way before any warning, but not that of a running build', async () => {
  const { state, caches, lowAt } = setUp(['d', 'c', 'b', 'a']);
  await lowAt(370);
  expect(caches()).toHaveLength(4);
  state.building = 'd';
  expect(await lowAt(350)).toEqual([]);
  expect(caches()).toEqual(['d', 'a']);
});

it('a build cache stays if another disk is low', async () => {
  const { base, mount, space, caches, lowAt } = setUp(['shop']);
  mount(`8:2 / ${base}/service-state`);
  const { bytes, inodes } = await space('/');
  space.mockImplementation(async (path) => ({ inodes, bytes: { ...bytes, free: path === '/' ? 900 : 0 } }));
  expect(await lowAt(0)).toEqual([`${base}/service-state`]);
  expect(caches()).toEqual(['shop']);
});

it('a disk that stays low asks root again only after a failure or a build', async () => {
  const { base, dropCache, lowAt } = setUp(['shop']);
  dropCache.mockResolvedValue({ dropped: false }).mockRejectedValueOnce(new Error('the package is too old'));
  for (const _ of [1, 2, 3, 4]) expect(await lowAt(190)).toEqual(['/']);
  expect(dropCache).toHaveBeenCalledTimes(2);
  mkdirSync(join(base, 'services/shop/build/work'));
  await lowAt(190);
  expect(dropCache).toHaveBeenCalledTimes(3);
});

it('callers share a measurement, and a long one is not repeated at once', async () => {
  const clock = steppedClock();
  const measure = vi.fn(() => clock.sleep(10_000).then(() => []));
  const shared = shareMeasurements({ measure }, clock);
  await Promise.all([shared(), shared(), clock.pass(10_000)]);
  await clock.pass(19_000);
  void shared();
  expect(measure).toHaveBeenCalledOnce();
  await clock.pass(1_000);
  void shared();
  expect(measure).toHaveBeenCalledTimes(2);
});
