import { describe, expect, it } from 'vitest';
import { intercept, runningShop, type World } from '../../../test/support/fake-services.ts';
import { keys } from '../../base/store-keys.ts';
import { ClusterError } from '../../errors.ts';
import { currentTask } from '../../rollout/record.ts';

const notesOf = async (world: World, request: Parameters<World['plan']>[0]): Promise<string> =>
  (await world.plan(request)).notes.filter((note) => !note.includes('single host')).join('\n');

describe('the plan names a data directory that stays behind', () => {
  async function renamedByOlderLeader(): Promise<World> {
    const world = await runningShop({ data: ['uploads'] });
    await world.deploy('2', { data: ['media'] });
    const key = keys.definition('shop');
    const stored = JSON.parse(world.memory.held[key] ?? '', (name, value) => (name === 'data' ? undefined : value));
    world.memory.put(key, JSON.stringify(stored));
    return world;
  }

  it('after a rename, a removal or a narrowing, but not if another one contains it', async () => {
    const world = await runningShop({ data: ['uploads', 'var/db'] });
    const notesWith = (...data: string[]) => notesOf(world, world.upload('2', data.length > 0 ? { data } : {}));
    expect(await notesWith('public/uploads', 'var')).toMatch(/directory uploads behind.*moved to public\/uploads\. /);
    expect(await notesWith('upload', 'var/db2')).toContain('directories uploads, var/db behind');
    expect(await notesWith()).toContain('directories uploads, var/db behind');
    expect(await notesWith('uploads/a', 'var/db')).toContain('directory uploads (except uploads/a) behind');
    expect(await notesWith('var', 'uploads', 'more')).toBe('');
  });

  it('in a rollback from an aborted deployment', async () => {
    const world = await runningShop();
    const spec = { data: ['media'], hosts: { names: ['h1', 'h2', 'h3'], roles: [] } };
    const record = await world.control.start({ ...world.upload('2', spec), options: { canary: true } });
    await world.until(record, (now) => currentTask(now, 'h1').phase === 'committed');
    await world.updates.controlUpdate(record.id, 'abort', 'ann', '');
    await world.until(record);
    expect(await notesOf(world, { action: 'rollback' })).toContain('directory media behind');
  });

  it.each([true, false])('after a removal only with --keep-data (%s)', async (keepData) => {
    const world = await runningShop({ data: ['uploads'] });
    await world.run({ action: 'remove', options: { keepData } });
    expect((await notesOf(world, world.upload('2', { data: ['media'] }))).includes('uploads behind')).toBe(keepData);
  });

  it('of releases that 0.6.0 recorded', async () => {
    const world = await renamedByOlderLeader();
    expect(await notesOf(world, { action: 'rollback' })).toMatch(/directory media behind.*not moved to uploads/);
    expect(await notesOf(world, world.upload('3', { data: ['files'] }))).toContain('directory media behind');
    expect(await notesOf(world, world.upload('4', { data: ['media'] }))).toBe('');
  });

  it('or says that it cannot, and still allows the rollback', async () => {
    const world = await renamedByOlderLeader();
    for (const nodeId of ['h1', 'h2'])
      intercept(world, nodeId, 'inspect', () => Promise.reject(new ClusterError('unavailable', 'no answer')));
    const notes = expect.arrayContaining([expect.stringContaining('no host could compare `data`')]);
    expect(await world.plan({ action: 'rollback' })).toMatchObject({ refusals: [], notes });
  });
});

it('the plan names the domains and redirects that go offline, and a rollback has none', async () => {
  const world = await runningShop({ v: 2, domain: ['a.test'] });
  await world.deploy('2', { v: 2, domain: ['a.test'], redirect: ['b.test'] });
  const notesWith = (names: object) => notesOf(world, world.upload('3', { v: 2, ...names }));
  expect(await notesWith({ domain: ['a.test'] })).toContain('takes b.test offline, and a rollback does not');
  expect(await notesWith({ domain: ['c.test'] })).toContain('takes a.test, b.test offline');
  expect(await notesWith({})).toContain('takes a.test, b.test offline');
  expect(await notesWith({ domain: ['b.test'], redirect: ['a.test'] })).not.toContain('offline');
  for (const action of ['stop', 'remove'] as const)
    expect(await notesOf(world, { action })).toContain('takes a.test, b.test offline');
  for (const action of ['rollback', 'restart'] as const)
    expect(await notesOf(world, { action })).not.toContain('offline');
});
