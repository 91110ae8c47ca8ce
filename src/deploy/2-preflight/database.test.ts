import { describe, expect, it } from 'vitest';
import { fakeServices, type World } from '../../../test/support/fake-services.ts';
import type { InstanceSummary, ServiceSpec } from '../../ports/services.ts';
import type { DeployRequest } from '../service-api.ts';

const plain: Partial<ServiceSpec> = { v: 2, requires: ['DATABASE_URL'] };
const shop: Partial<ServiceSpec> = { ...plain, database: 'postgres', packages: ['postgresql'] };
const on = (...names: string[]): Partial<ServiceSpec> => ({ ...shop, hosts: { names, roles: [] } });
const settled = (world: World): Promise<string> => world.clock.pass(25_000).then(world.runs);

function join(world: World, nodeId: string): void {
  world.host(nodeId).unset.add('DATABASE_URL').add('REDIS_URL');
  world.host(nodeId).facts.stateDirectory = '/state';
}

function cluster(...names: string[]): World {
  const world = fakeServices();
  for (const nodeId of ['h2', 'h3']) world.hosts.delete(nodeId);
  for (const nodeId of names) join(world, nodeId);
  return world;
}

/** Deploys version 1 to a cluster of h1 alone. Then h2 joins. */
async function grown(spec = shop): Promise<World> {
  const world = cluster('h1');
  await world.deploy('1', spec);
  join(world, 'h2');
  return world;
}

type Request = Parameters<World['plan']>[0];
const refusals = async (world: World, request: Request): Promise<string> =>
  (await world.plan(request)).refusals.map(({ seen, next }) => `${seen}; ${next}`).join('\n');
const notes = async (world: World, request: Request): Promise<string> => (await world.plan(request)).notes.join('\n');

async function settingUrl(world: World): Promise<DeployRequest> {
  const recipients = await world.control.recipients('shop');
  const keys = Object.fromEntries(recipients.map(({ publicKey }) => [publicKey, 'k'.repeat(107)]));
  const set = [{ name: 'DATABASE_URL', box: 'b'.repeat(64), keys }];
  return { service: 'shop', action: 'secrets', secrets: { set, remove: [] }, by: 'ann', isOperator: true };
}

describe('a service with a database', () => {
  it.each<ServiceSpec['hosts']>([
    { names: [], roles: [] },
    { names: [], roles: ['voter', 'worker'] },
  ])('stays on its host when another node matches %j', async (hosts) => {
    const world = await grown({ ...shop, hosts });
    expect(await settled(world)).toBe('1 absent');
    await world.deploy('2', { ...shop, hosts });
    for (const action of ['rollback', 'restart', 'stop', 'start'] as const)
      expect((await world.run({ action })).outcome).toBe('committed');
    expect(await settled(world)).toBe('1 absent');
    expect(await world.control.list()).toMatchObject([{ data: { hosts: ['h1'], database: 'postgres' } }]);
  });

  it('is refused for several hosts', async () => {
    const world = cluster('h1', 'h2');
    expect(await refusals(world, world.upload('1', shop))).toMatch(/h1, h2; set `hosts: \[h1\]`.*Patroni or a managed/);
    expect(await refusals(world, world.upload('1', { ...shop, data: ['var'] }))).toBe('');
    await world.deploy('1', on('h2'));
    expect(await refusals(world, world.upload('2', on('h1', 'h2')))).toMatch(/`hosts: \[h2\]`.*Patroni/);
  });

  it('moves only after its removal, which says where the files stay', async () => {
    const world = await grown();
    expect(await refusals(world, world.upload('2', on('h2')))).toContain('away from its database on h1');
    expect(await notes(world, { action: 'remove' })).toContain('stay in /state/.claudecluster-postgres on h1');
    await world.run({ action: 'remove' });
    expect(await notes(world, world.upload('2', on('h2')))).toContain('on h1 is not copied');
    await world.deploy('3', shop);
    expect(await settled(world)).toBe('3 absent');
  });

  it('starts empty after the loss of its host only on a host that `hosts` names', async () => {
    const world = cluster('h1', 'h2');
    await world.deploy('1', on('h2'));
    world.hosts.delete('h2');
    await settled(world);
    join(world, 'h2');
    expect(await settled(world)).toBe('absent absent');
    expect(await refusals(world, world.upload('2', shop))).toContain('was on h2, which left the cluster');
    await world.run({ ...world.upload('3', on('h1')), options: { acceptEmptyData: true } });
    expect(await settled(world)).toBe('3 absent');
  });

  it('keeps its host and its URL without the line, and returns there in a rollback', async () => {
    const world = await grown();
    expect(await notes(world, world.upload('2', plain))).toContain('stay in /state/.claudecluster-postgres on h1');
    await world.deploy('2', plain);
    expect(await settled(world)).toBe('2 absent');
    await world.deploy('3', shop);
    await world.deploy('4', { v: 2, hosts: { names: ['h1', 'h2'], roles: [] } });
    expect(world.runs()).toBe('4 4');
    await world.run({ action: 'rollback' });
    expect(await settled(world)).toBe('3 absent');
  });

  it('never has a secret DATABASE_URL', async () => {
    const world = await grown();
    expect(await refusals(world, await settingUrl(world))).toContain('deploy without `database` first');
    await world.deploy('2', plain);
    await world.run(await settingUrl(world));
    for (const request of [world.upload('3', shop), { action: 'rollback' as const }])
      expect(await refusals(world, request)).toContain('secrets remove shop DATABASE_URL');
    await world.run({ action: 'stop' });
    await world.run({ action: 'secrets', secrets: { set: [], remove: ['DATABASE_URL'] } });
    expect(await refusals(world, world.upload('3', shop))).toBe('');
  });

  it('is refused while the environment file sets DATABASE_URL, but still rolls back', async () => {
    const world = await grown();
    await world.deploy('2', shop);
    world.host('h1').unset.clear();
    expect(await refusals(world, world.upload('3', shop))).toContain('both shop.env and');
    expect(await refusals(world, { action: 'rollback' })).toBe('');
  });

  it('needs `setup` on a host without the package, except in `dev up`', async () => {
    const world = cluster('h1');
    world.host('h1').uninstalled.add('postgresql');
    expect(await refusals(world, world.upload('1', shop))).toMatch(/postgresql; run `claudecluster setup`[^`]*$/);
    world.host('h1').facts.assignsPorts = true;
    expect(await refusals(world, world.upload('1', shop))).toBe('');
  });
});

describe('the port of a database', () => {
  async function reporting(more: Partial<InstanceSummary>): Promise<World> {
    const world = await grown();
    const release = (await world.control.list())[0]?.release?.buildHash ?? '';
    world.host('h1').info = { services: { shop: { release, version: '1', state: 'healthy', ...more } } };
    return world;
  }

  it('is refused as the `port` of a manifest', async () => {
    const world = await reporting({ databasePort: 12345 });
    expect(await refusals(world, world.upload('2', { ...shop, port: 12345 }))).toContain('of shop uses port 12345');
  });

  it.each<[Partial<InstanceSummary>, RegExp]>([
    [{ urlAwaits: 'database' }, /; run `systemctl restart claudecluster-postgres@shop` on h1, and then/],
    [{ urlAwaits: 'processes' }, /; run `claudecluster restart shop`/],
    [{ databasePort: 12345 }, /^$/],
  ])('has a note with the restarts that are left after %j', async (summary, note) => {
    const [view] = await (await reporting(summary)).control.list();
    expect((view?.notes ?? []).filter((one) => one.includes('DATABASE_URL')).join()).toMatch(note);
  });
});

describe('a service with Redis', () => {
  const queue: Partial<ServiceSpec> = { v: 2, redis: true, requires: ['REDIS_URL'] };

  it('stays on one host, and provides only its own URL', async () => {
    const world = await grown(queue);
    expect(await settled(world)).toBe('1 absent');
    expect(await notes(world, { action: 'remove' })).not.toContain('postgres');
    const moved = { ...queue, hosts: { names: ['h2'], roles: [] } };
    expect(await refusals(world, world.upload('2', moved))).toContain('away from its Redis server on h1');
    expect(await refusals(world, world.upload('2', plain))).toContain('DATABASE_URL');
    world.host('h1').unset.delete('REDIS_URL');
    expect(await refusals(world, world.upload('2', queue))).toContain('`redis: true` set REDIS_URL');
  });

  it('is told about each database that it gains, drops or leaves behind', async () => {
    const world = await grown();
    expect(await notes(world, world.upload('2', queue))).toMatch(/has no `database`.*gets its own Redis on h1/s);
    await world.deploy('2', queue);
    expect(await notes(world, { action: 'remove' })).toMatch(/-postgres on h1.*-redis on h1/s);
  });
});
