import { describe, expect, it } from 'vitest';
import { fakeServices, intercept, processSpec, type World } from '../../../test/support/fake-services.ts';
import { keys } from '../../base/store-keys.ts';
import { ClusterError } from '../../errors.ts';
import type { ServiceSpec } from '../../ports/services.ts';

const site: Partial<ServiceSpec> = { v: 2, domain: ['shop.test'] };
const wiki: Partial<ServiceSpec> = { ...site, data: ['var'] };
const on = (...names: string[]): Partial<ServiceSpec> => ({ ...wiki, hosts: { names, roles: [] } });
const key = keys.definition('shop');

const planNotes = async (world: World, spec: Partial<ServiceSpec>): Promise<string> =>
  (await world.plan(world.upload('9', spec))).notes.join('\n');
const shownNotes = async (world: World): Promise<string> => (await world.control.show('shop')).notes?.join('\n') ?? '';
const settled = (world: World): Promise<string> => world.clock.pass(25_000).then(world.runs);

/** Deploys version 1 to a cluster of h1 alone. Then h2 joins. */
async function grown(spec = wiki): Promise<World> {
  const world = fakeServices();
  for (const nodeId of ['h2', 'h3']) world.hosts.delete(nodeId);
  await world.deploy('1', spec);
  world.host('h2');
  return world;
}

/** Rewrites the definition as a deployment by 0.5.0 leaves it. */
function asOlderLeader({ memory }: World): void {
  const stored = JSON.parse(memory.held[key] ?? '', (name, value) =>
    /^(hasData|dataOn)$/.test(name) ? undefined : value,
  );
  memory.put(key, JSON.stringify({ ...stored, hosts: { names: [], roles: [] } }));
}

function claimInstance(world: World, nodeId: string): void {
  world.host(nodeId).instance('shop').installed = world.host('h1').instance('shop').installed;
}

const refusalsOf = async (world: World, request: Parameters<World['plan']>[0]): Promise<string> =>
  (await world.plan(request)).refusals.map(({ code, seen, next }) => `${code}: ${seen}; ${next}`).join('\n');

describe.each([
  ['with', wiki],
  ['without', { data: ['var'] }],
])('a new service with data, %s a domain,', (_, spec) => {
  it('gets one host, and stays there', async () => {
    const world = fakeServices();
    await world.deploy('1', spec);
    expect(await settled(world)).toBe('1 absent absent');
    world.host('h0');
    world.elect('h2', 2);
    expect(await planNotes(world, spec)).not.toContain('h0');
    await world.deploy('2', spec);
    await world.run({ action: 'rollback' });
    await world.run({ ...world.upload('3', spec), isOlderClient: true });
    expect(await settled(world)).toBe('3 absent absent absent');
  });

  it('gets several hosts from `hosts`', async () => {
    const world = fakeServices();
    await world.deploy('1', { ...spec, hosts: { names: ['h2', 'h3'], roles: [] } });
    expect(await settled(world)).toBe('absent 1 1');
  });

  it('returns to the host of a first deployment that has failed', async () => {
    const world = fakeServices();
    world.host('h1').online = false;
    world.elect('h2', 2);
    world.host('h2').broken.add('1');
    await world.deploy('1', spec);
    world.host('h1').online = true;
    await world.deploy('2', spec);
    expect(await settled(world)).toBe('absent 2 absent');
  });

  it('gets a host that all its processes select, or needs `hosts`', async () => {
    const world = fakeServices();
    const only = (name: string) => ({ hosts: { names: [name], roles: [] } });
    const processes = { worker: { ...processSpec(), ...only('h3') } };
    const apart = world.upload('1', { ...spec, processes, web: only('h2') });
    expect(await refusalsOf(world, apart)).toMatch(/^data: .*`hosts: \[h1, h2, h3\]`/);
    await world.deploy('2', { ...spec, web: only('h2') });
    expect(await settled(world)).toBe('absent 2 absent');
  });

  it('needs `hosts` from a client of 0.9.0, for which it means all nodes', async () => {
    const older = (world: World) => ({ ...world.upload('1', spec), isOlderClient: true as const });
    const world = fakeServices();
    expect(await refusalsOf(world, older(world))).toMatch(/^data: .*set `hosts: \[h1\]`/);
    for (const nodeId of ['h2', 'h3']) world.hosts.delete(nodeId);
    expect((await world.run(older(world))).outcome).toBe('committed');
  });

  it('stays on its host after a recovery without its definition', async () => {
    const world = fakeServices();
    await world.deploy('1', spec);
    await world.memory.store.txn([], [{ remove: key }]);
    world.elect('h1', 1_000_001);
    expect(await settled(world)).toBe('1 absent absent');
  });
});

it('a service of 0.9.0 with data and without a domain spreads until its next deployment, and keeps its hosts', async () => {
  const world = fakeServices();
  const spec = { data: ['var'] };
  for (const nodeId of ['h2', 'h3']) world.hosts.delete(nodeId);
  for (const version of ['1', '2']) await world.run({ ...world.upload(version, spec), isOlderClient: true });
  await world.run({ action: 'rollback' });
  world.host('h2');
  expect(await settled(world)).toBe('1 1');
  await world.deploy('3', spec);
  world.host('h3');
  expect(await settled(world)).toBe('3 3 absent');
});

describe('a service with a domain and data, but without hosts,', () => {
  it('stays on its host through a join and every later change', async () => {
    const world = await grown();
    expect(await settled(world)).toBe('1 absent');
    await world.deploy('2', wiki);
    for (const action of ['rollback', 'restart', 'stop', 'start'] as const)
      expect((await world.run({ action })).outcome).toBe('committed');
    expect(await settled(world)).toBe('1 absent');
    expect(world.calls.filter((call) => call.endsWith('h2'))).toEqual([]);
    expect(await world.control.recipients('shop')).toMatchObject([{ nodeId: 'h1' }]);
    expect(await world.control.list()).toMatchObject([
      { nodes: [{ nodeId: 'h1' }], data: { hosts: ['h1'], pinned: true } },
    ]);
    expect(await shownNotes(world)).toMatch(/h2 is left out, because the data .* `hosts: \[h1, h2\]`/);
  });

  it('spreads without data', async () => {
    expect(await settled(await grown(site))).toBe('1 1');
  });

  it('includes a host that `hosts` names, and keeps it when the line is dropped', async () => {
    const world = await grown();
    await world.deploy('2', on('h1', 'h2'));
    world.host('h3');
    await world.deploy('3', wiki);
    expect(await settled(world)).toBe('3 3 absent');
  });

  it('does not return to a host that it has left, even if that one was offline', async () => {
    const world = fakeServices();
    await world.deploy('1', on('h2'));
    world.host('h2').online = false;
    expect(await refusalsOf(world, world.upload('2', on('h3')))).toContain('away from its data on h2');
    await world.run({ ...world.upload('2', on('h3')), options: { acceptEmptyData: true } });
    await world.deploy('3', wiki);
    world.host('h2').online = true;
    expect(await settled(world)).toBe('absent absent 3');
  });

  it('needs `hosts` to gain `data` on several hosts, but not on one', async () => {
    const world = fakeServices();
    await world.deploy('1', site);
    world.host('h3').online = false;
    expect(await refusalsOf(world, world.upload('2', wiki))).toMatch(/each of h1, h2, h3 .*`hosts: \[h1\]`/);
    expect(await refusalsOf(world, world.upload('3', on('h1')))).toBe('');
    await world.deploy('4', { ...site, hosts: { names: ['h2'], roles: [] } });
    await world.deploy('5', wiki);
    world.host('h3').online = true;
    expect(await settled(world)).toBe('absent 5 absent');
  });

  it('returns to its data in a rollback from a release without `data`', async () => {
    const world = await grown();
    await world.deploy('2', site);
    expect(world.runs()).toBe('2 2');
    await world.run({ action: 'rollback' });
    expect(await settled(world)).toBe('1 absent');
  });

  it('waits for an offline host, and needs a flag once that host is removed', async () => {
    const world = await grown();
    world.host('h1').online = false;
    world.elect('h2', 2);
    expect((await world.plan(world.upload('2', wiki))).refusals).toMatchObject([{ code: 'no-hosts' }]);
    world.hosts.delete('h1');
    expect(await settled(world)).toBe('absent');
    expect(await shownNotes(world)).toContain('was on h1, which left the cluster');
    expect(await refusalsOf(world, world.upload('2', wiki))).toContain('which left the cluster, so it starts empty');
    expect(await world.control.recipients('shop')).toMatchObject([{ nodeId: 'h2' }]);
    await world.run({ ...world.upload('2', wiki), options: { acceptEmptyData: true } });
    world.host('h1');
    expect(await settled(world)).toBe('2 absent');
  });

  it.each([
    [['h1', 'h3'], '2 absent absent'],
    [['h3'], 'absent absent absent'],
  ])('on %j does not start on a new host with the name of a removed one', async (names, runs) => {
    const world = fakeServices();
    await world.deploy('1', on(...names));
    await world.deploy('2', wiki);
    world.hosts.delete('h3');
    await settled(world);
    world.host('h3');
    expect(await settled(world)).toBe(runs);
  });

  it.each([
    [true, '2 absent absent'],
    [false, 'absent absent 2'],
  ])('is deployed again a day after a removal with keepData %s', async (keepData, runs) => {
    const world = await grown();
    await world.run({ action: 'remove', options: { keepData } });
    world.host('h0');
    world.clock.wallIso = () => '2026-01-02T00:00:00.000Z';
    await settled(world);
    await world.deploy('2', wiki);
    expect(world.runs()).toBe(runs);
  });

  it.each([
    ['', 2],
    [' after a recovery', 1_000_001],
  ])('adds no node that claims an instance%s', async (_, epoch) => {
    const world = await grown();
    world.elect('h1', epoch);
    claimInstance(world, 'h2');
    await settled(world);
    claimInstance(world, 'h2');
    await world.run({ action: 'restart' });
    await world.deploy('2', wiki);
    expect(world.runs()).toBe('2 absent');
    expect(world.calls).not.toContain('site h2');
  });

  it('neither adds nor stops an instance that a recovered store does not know', async () => {
    const world = await grown();
    const value = world.memory.held[key] ?? '';
    await world.deploy('2', wiki);
    claimInstance(world, 'h2');
    world.memory.put(key, value);
    world.elect('h1', 1_000_001);
    expect(await settled(world)).toBe('2 2');
    expect((await world.control.show('shop')).data?.hosts).toEqual(['h1']);
    expect(await shownNotes(world)).toMatch(/still runs on h2.*`hosts: \[h1, h2\]`/);
  });

  it.each([
    ['an older definition', true],
    ['no definition', false],
  ])('stays on its host after a recovery with %s', async (_, isKnown) => {
    const world = await grown();
    const value = world.memory.held[key] ?? '';
    await world.deploy('2', wiki);
    await world.memory.store.txn([], [isKnown ? { put: key, value } : { remove: key }]);
    world.elect('h1', 1_000_001);
    expect(await settled(world)).toBe('2 absent');
    expect((await world.control.show('shop')).data).toEqual({ hosts: ['h1'], pinned: true });
  });
});

describe('a service with a domain that an older leader has deployed', () => {
  it.each([
    ['stays on its host with', wiki, '1 absent'],
    ['spreads without', site, '1 1'],
  ])('%s data', async (_, spec, runs) => {
    const world = await grown(spec);
    asOlderLeader(world);
    expect(await settled(world)).toBe(runs);
  });

  it('keeps all its instances, also offline ones, and gains none by a claim', async () => {
    const world = fakeServices();
    await world.deploy('1', on('h1', 'h2', 'h3'));
    asOlderLeader(world);
    world.host('h3').online = false;
    claimInstance(world, 'h4');
    await settled(world);
    expect((await world.control.show('shop')).data?.hosts).toEqual(['h1', 'h2', 'h3']);
  });

  it('gets no new host while its release cannot be inspected', async () => {
    const world = await grown();
    await world.deploy('2', wiki);
    asOlderLeader(world);
    for (const nodeId of ['h1', 'h2'])
      intercept(world, nodeId, 'inspect', () => Promise.reject(new ClusterError('unavailable', 'no response')));
    await world.run({ action: 'rollback' });
    expect(await settled(world)).toBe('1 absent');
  });

  it('stays on its host in a deployment right after the update', async () => {
    const world = await grown();
    asOlderLeader(world);
    await world.deploy('2', wiki);
    expect(world.runs()).toBe('2 absent');
  });
});
