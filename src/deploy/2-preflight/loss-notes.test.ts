import { expect, it } from 'vitest';
import { runningShop, type World } from '../../../test/support/fake-services.ts';
import { currentTask } from '../../rollout/record.ts';

const notesOf = async (world: World, request: Parameters<World['plan']>[0]): Promise<string> =>
  (await world.plan(request)).notes.join('\n');

it('a rollback is not refused for a directory that stays behind, and names it', async () => {
  const world = await runningShop({ data: ['uploads', 'var/db'] });
  await world.deploy('2', { data: ['media', 'var/db'] });
  world.host('h1').facts.leftData = { paths: ['media'] };
  expect((await world.plan({ action: 'rollback' })).refusals).toEqual([]);
  expect(await notesOf(world, { action: 'rollback' })).toContain('no longer sees its files in media. ');
  world.host('h1').facts.overlays = { hasData: false, left: [], leftInherited: [], nextInherits: ['media'] };
  expect(await notesOf(world, { action: 'rollback' })).not.toContain('no longer sees');
});

it('a rollback from an aborted deployment names the directory of that release', async () => {
  const world = await runningShop();
  const spec = { data: ['media'], hosts: { names: ['h1', 'h2', 'h3'], roles: [] } };
  const record = await world.control.start({ ...world.upload('2', spec), options: { canary: true } });
  await world.until(record, (now) => currentTask(now, 'h1').phase === 'committed');
  await world.updates.controlUpdate(record.id, 'abort', 'ann', '');
  await world.until(record);
  expect(await notesOf(world, { action: 'rollback' })).toContain('no longer sees its files in media');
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
