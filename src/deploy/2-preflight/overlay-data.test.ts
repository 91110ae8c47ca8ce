import { expect, it } from 'vitest';
import { runningShop, type World } from '../../../test/support/fake-services.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import type { OverlayFacts } from '../../services/messages.ts';
import { adviseOnLeft } from './overlay-data.ts';

const site: Partial<ServiceSpec> = { v: 2, domain: ['shop.test'], hosts: { names: [], roles: ['voter', 'worker'] } };
const place = (path: string, isListable = true) => ({
  path,
  isListable,
  count: 2,
  hasDatabase: true,
  replacesCode: false,
});

async function shopWith(overlays: Partial<OverlayFacts>): Promise<World> {
  const world = await runningShop(site);
  world.host('h2').facts.overlays = { hasData: false, left: [], leftInherited: [], ...overlays };
  return world;
}
const planOf = (world: World, spec: Partial<ServiceSpec> = {}) => world.plan(world.upload('9', { ...site, ...spec }));

it('a deployment that would leave data in an overlay is refused with its line', async () => {
  const { refusals } = await planOf(await shopWith({ hasData: true, left: [place('data')] }));
  expect(refusals).toMatchObject([{ seen: expect.stringContaining('2 files, including a database, in data on h2') }]);
  expect(refusals[0]?.next).toContain('write `data: [data]` in claudecluster.yaml');
});

it('a database beside the code comes along to another overlay, and changed code does not', async () => {
  const refusalsOf = async (replacesCode: boolean, spec: Partial<ServiceSpec>) => {
    const world = await shopWith({ hasData: true, left: [{ ...place('/app', false), replacesCode }] });
    return (await planOf(world, spec)).refusals.filter(({ seen }) => seen.includes('in /app'));
  };
  expect(await refusalsOf(false, { image: {} })).toEqual([]);
  expect(await refusalsOf(true, { image: {} })).toHaveLength(1);
  expect(await refusalsOf(false, { image: {}, imageReadOnly: true })).toHaveLength(1);
  expect(await refusalsOf(false, {})).toHaveLength(1);
});

it('a deployment that would drop an inherited directory is refused', async () => {
  const { refusals } = await planOf(await shopWith({ leftInherited: ['data'] }));
  expect(refusals[0]?.next).toContain('`data: [data]`');
});

it('releases start side by side only while no file has to leave an overlay', async () => {
  const withData = { data: ['data'] };
  expect((await planOf(await shopWith({}))).overlap).toBeTruthy();
  expect((await planOf(await shopWith({}), withData)).overlap).toBeFalsy();
  expect((await planOf(await shopWith({ hasData: true }))).overlap).toBeFalsy();
});

it.each<[Partial<OverlayFacts>, boolean]>([
  [{}, true],
  [{ hasLocks: true }, false],
  [{ hasData: true }, false],
])('a restart shares an overlay with %j: %s', async (facts, isShared) => {
  const world = await shopWith(facts);
  const { overlap = false, notes } = await world.plan({ service: 'shop', action: 'restart' });
  expect([Boolean(overlap), notes.join().includes('a pid file or a lock')]).toEqual([isShared, !isShared]);
  expect((await planOf(await shopWith({ hasLocks: true }))).overlap).toBeTruthy();
});

it('the lines keep the other paths of the manifest, and none that would overlap', () => {
  const image = { workdir: '/app', data: [], writable: ['storage/cache', 'tmp'] };
  expect(adviseOnLeft([place('storage')], { data: ['_image/srv', '_image/app/storage/db'], image })).toBe(
    'write `data: [/srv, storage]` in claudecluster.yaml, and remove storage/cache from `writable`. That deployment takes the files along. If they may be deleted, write `writable: [tmp, storage]`',
  );
});

it('a directory with code is not advised as `data`', () => {
  expect(adviseOnLeft([place('/app', false)], {})).toMatch(
    /^let the application keep the files of \/app in a directory without code/,
  );
});
