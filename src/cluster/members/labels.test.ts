import { expect, it } from 'vitest';
import { fakeServices, type World } from '../../../test/support/fake-services.ts';
import { keys } from '../../base/store-keys.ts';

const web = { hosts: { names: [], roles: [], labels: [{ tier: 'web' }] } };

function withMembers(): World {
  const world = fakeServices();
  for (const nodeId of ['h1', 'h2', 'h3']) world.memory.put(keys.member(nodeId), '{}');
  return world;
}

it('a service follows its label to new hosts and off old ones, but keeps its last host', async () => {
  const world = withMembers();
  await expect(world.deploy('1', web)).rejects.toThrow('no-hosts');
  await world.control.label('h1', { tier: 'web' });
  await world.deploy('1', web);
  for (const [nodeId, tier, runs] of [
    ['h2', 'web', '1 1 absent'],
    ['h1', 'db', 'absent 1 absent'],
    ['h2', null, 'absent 1 absent'],
    ['h3', 'web', 'absent absent 1'],
  ] as const) {
    await world.control.label(nodeId, { tier });
    await world.clock.pass(15_000);
    expect(world.runs()).toBe(runs);
  }
  expect(await world.control.labels()).toEqual({ h1: { tier: 'db' }, h3: { tier: 'web' } });
});

it('a worker may fetch a release only while it has the label', async () => {
  const world = withMembers();
  world.host('h3').info = { role: 'worker' };
  await world.control.label('h3', { tier: 'web' });
  await world.deploy('1', web);
  expect(await world.deployments.mayFetch('h3', 'shop')).toBe(true);
  await world.control.label('h3', { tier: null });
  expect(await world.deployments.mayFetch('h3', 'shop')).toBe(false);
});

it('concurrent changes of labels are merged, and invalid ones change nothing', async () => {
  const { control } = withMembers();
  await Promise.all([control.label('h1', { a: '1' }), control.label('h1', { b: '2' })]);
  const many = Object.fromEntries(Array.from({ length: 31 }, (_, at) => [`k${at}`, 'x']));
  for (const changes of [{ 'a b': 'c' }, { a: '\n' }, JSON.parse('{"__proto__":"x"}'), many])
    await expect(control.label('h1', changes)).rejects.toMatchObject({ code: 'usage' });
  await expect(control.label('h9', { a: '1' })).rejects.toMatchObject({ code: 'not-found' });
  expect(await control.labels()).toEqual({ h1: { a: '1', b: '2' } });
});
