import { expect, it } from 'vitest';
import { fakeServices } from '../../../test/support/fake-services.ts';
import type { ServiceSpec } from '../../ports/services.ts';

const shop = { service: 'shop', by: 'ann' };
const on = (name: string): Partial<ServiceSpec> => ({
  v: 2,
  database: 'postgres',
  hosts: { names: [name], roles: [] },
});
const hourMs = 3_600_000;

function setUp() {
  const world = fakeServices();
  const deleted: string[] = [];
  for (const [nodeId, host] of world.hosts) {
    host.unset.add('DATABASE_URL').add('REDIS_URL');
    host.answer = (task) => {
      if (task.does === 'discard-database') deleted.push(`${task.kind} on ${nodeId}`);
      return { state: 'succeeded', result: { path: '/files' } };
    };
  }
  const list = async () => (await world.control.snapshots({ ...shop, action: 'replacedData' })).databases ?? [];
  return {
    world,
    deleted,
    list,
    names: async () => (await list()).map(({ kind, nodeId }) => `${kind} on ${nodeId}`),
    discard: (id = '') => world.control.snapshots({ ...shop, action: 'discardDatabase', id }),
    remove: () => world.run({ action: 'remove' }),
  };
}

it('the removal names the command, which deletes each database only by its own id', async () => {
  const { world, deleted, list, names, discard, remove } = setUp();
  await world.deploy('1', { ...on('h2'), redis: true });
  expect((await world.plan({ action: 'remove' })).notes.join()).toContain('`claudecluster snapshots discard shop`');
  await remove();
  const ids = (await list()).map(({ id }) => id);
  for (const only of [{}, { only: ids }]) await world.control.snapshots({ ...shop, action: 'discard', ...only });
  expect([deleted, await names()]).toEqual([[], ['postgres on h2', 'redis on h2']]);

  expect(await discard(ids[0])).toEqual({ paths: ['/files'] });
  await expect(discard(ids[0])).rejects.toThrow('has left no database');
  expect([deleted, await names()]).toEqual([['postgres on h2'], ['redis on h2']]);
  const { notes } = await world.plan(world.upload('2', { ...on('h2'), redis: true }));
  expect(notes.join('\n')).toMatch(/gets its own PostgreSQL.*uses its earlier Redis/s);
});

it('an id deletes nothing once the service exists again, nor after its next removal', async () => {
  const { world, deleted, list, discard, remove } = setUp();
  await world.deploy('1', on('h2'));
  expect(await list()).toEqual([]);
  await remove();
  const [{ id } = { id: '' }] = await list();
  await world.deploy('2', on('h2'));
  await expect(discard(id)).rejects.toThrow('shop exists, so its databases stay');
  await remove();
  await expect(discard(id)).rejects.toThrow('has left no database');
  expect(deleted).toEqual([]);
});

it('the database of a failed first deployment is remembered until it is deleted', async () => {
  const { world, list, names, discard, remove } = setUp();
  world.host('h2').broken.add('1');
  await world.deploy('1', on('h2'));
  await remove();
  await world.clock.pass(1.1 * hourMs);
  expect(await names()).toEqual(['postgres on h2']);
  await discard((await list())[0]?.id);
  await world.clock.pass(30_000);
  await expect(list()).rejects.toThrow('there is no service shop');
});

it('the database on an earlier host is listed too', async () => {
  const { world, names, remove } = setUp();
  for (const nodeId of ['h2', 'h3']) {
    await world.deploy(nodeId, on(nodeId));
    await remove();
  }
  expect(await names()).toEqual(['postgres on h3', 'postgres on h2']);
});

it('a database stays listed while its host is outdated, offline or fails', async () => {
  const { world, list, names, discard, remove } = setUp();
  await world.deploy('1', on('h2'));
  await remove();
  const id = (await list())[0]?.id;
  const h2 = world.host('h2');
  h2.answer = () => ({ state: 'failed', why: 'it is a mount', next: '' });
  await expect(discard(id)).rejects.toThrow('it is a mount');
  h2.info.supervisorContract = 7;
  await expect(discard(id)).rejects.toThrow('on h2 is older than');
  h2.online = false;
  await expect(discard(id)).rejects.toThrow('h2 is offline');
  expect(await names()).toEqual(['postgres on h2']);
});
