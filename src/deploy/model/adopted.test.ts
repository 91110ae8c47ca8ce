import { describe, expect, it } from 'vitest';
import { fakeServices, runningShop, type World } from '../../../test/support/fake-services.ts';
import type { Adoption } from '../../ports/services.ts';

const unit = { unit: 'shop.service', run: [] };
const changes = ({ calls }: World): string[] => calls.filter((call) => /^(stage|activate|operate|remove)/.test(call));

/** Each host has code of its own, whose version is the host's name. */
function adopt(world: World, nodeId: string, more: Partial<Adoption> = {}): void {
  const { release: original = '' } = world.upload(nodeId, unit);
  const host = world.host(nodeId);
  host.adopted = { unit: unit.unit, code: '/srv/shop', user: 'shop', asRoot: false, original, ...more };
  Object.assign(host.instance('shop'), { installed: original, startedMs: -1_000 }).staged.add(original);
}

/** Two workers have the unit, and the leader does not. */
function adoptedShop(more: Partial<Adoption> = {}): World {
  const world = fakeServices();
  for (const nodeId of ['h2', 'h3']) world.host(nodeId).info = { role: 'worker' };
  adopt(world, 'h2');
  adopt(world, 'h3', more);
  return world;
}

describe('an adopted service', () => {
  it('is listed with the differences between its hosts, and no host is changed', async () => {
    const world = adoptedShop({ code: '/opt/shop', bypassed: 'a package replaced it' });
    await world.clock.pass(30_000);
    const { nodes, notes } = await world.control.show('shop');
    expect(nodes).toMatchObject([{ nodeId: 'h2' }, { nodeId: 'h3', adopted: { code: '/opt/shop' } }]);
    expect(notes).toEqual([
      'h3: a package replaced it',
      'left out, because shop.service is not adopted there: h1',
      'the code directory differs: /srv/shop on h2; /opt/shop on h3',
      'each host has its own adopted release',
    ]);
    expect(changes(world)).toEqual([]);
  });

  it('does not call a host not adopted before the leader has recorded its adoption', async () => {
    const world = adoptedShop();
    await world.clock.pass(30_000);
    adopt(world, 'h1');
    const { notes } = await world.control.show('shop');
    expect(notes).toEqual(['each host has its own adopted release']);
  });

  it('has its secrets encrypted only for the hosts that adopted it', async () => {
    const world = adoptedShop();
    await world.clock.pass(5_000);
    expect((await world.control.recipients('shop')).map(({ nodeId }) => nodeId)).toEqual(['h2', 'h3']);
  });

  it('returns each host to its own code in a revert and a rollback, also one that was offline', async () => {
    const world = adoptedShop();
    world.host('h3').broken.add('1');
    expect((await world.deploy('1', unit)).outcome).toBe('reverted');
    expect(world.runs()).toBe('absent h2 h3');
    await world.deploy('2', unit);
    expect(world.runs()).toBe('absent 2 2');
    world.host('h3').online = false;
    await world.run({ action: 'rollback' });
    world.host('h3').online = true;
    await world.clock.pass(8_000);
    expect(world.runs()).toBe('absent h2 h3');
  });

  it('catches up on a host that was offline, but not on one that is adopted later', async () => {
    const world = adoptedShop();
    await world.clock.pass(2_500);
    world.host('h3').online = false;
    await world.deploy('2', unit);
    world.host('h3').online = true;
    adopt(world, 'h1');
    await world.clock.pass(20_000);
    expect(world.runs()).toBe('h1 2 2');
    await world.deploy('2', unit);
    expect(world.runs()).toBe('2 2 2');
  });

  it('keeps running on a host that `hosts` leaves out', async () => {
    const world = adoptedShop();
    await world.deploy('2', { ...unit, hosts: { names: ['h2'], roles: [] } });
    await world.clock.pass(10_000);
    expect(world.runs()).toBe('absent 2 h3');
  });

  it('is changed only by operators if a host runs it as root, even an offline one', async () => {
    const world = adoptedShop({ asRoot: true });
    await world.clock.pass(2_500);
    world.host('h3').online = false;
    await expect(world.run({ ...world.upload('2', unit), isOperator: false })).rejects.toThrow('runs as root');
    expect((await world.deploy('2', unit)).outcome).toBe('committed');
  });

  it('refuses `run`, another unit, a removal, and a rollback to code that is gone', async () => {
    const world = adoptedShop();
    await expect(world.deploy('2')).rejects.toThrow('runs under the adopted unit');
    await expect(world.deploy('2', { unit: 'ssh.service' })).rejects.toThrow('not-adopted');
    expect((await world.plan({ action: 'remove' })).refusals[0]?.next).toContain('release-to-host shop` on h2, h3');
    await world.deploy('2', unit);
    world.host('h3').instance('shop').staged.clear();
    await expect(world.run({ action: 'rollback' })).rejects.toThrow('h3: no-way-back');
  });

  it('leaves a released host alone, ends with the last one, and can be adopted again', async () => {
    const world = adoptedShop();
    await world.deploy('2', unit);
    world.calls.length = 0;
    for (const nodeId of ['h2', 'h3']) {
      expect(await world.control.list()).toHaveLength(1);
      Object.assign(world.host(nodeId), { adopted: undefined }).instances.clear();
      await world.clock.pass(15_000);
    }
    expect(await world.control.list()).toEqual([]);
    adopt(world, 'h3');
    await world.clock.pass(15_000);
    expect(await world.control.list()).toMatchObject([{ release: { version: 'h3' } }]);
    expect(changes(world).filter((call) => !call.startsWith('remove'))).toEqual([]);
  });

  it('never takes over a service with `run`, and is never replaced by it', async () => {
    const world = await runningShop();
    adopt(world, 'h4');
    await expect(world.deploy('2', unit)).rejects.toThrow('was deployed with `run`');
    await world.deploy('2');
    await world.clock.pass(10_000);
    expect(world.runs()).toBe('2 2 2 h4');
  });
});
