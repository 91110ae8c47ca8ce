import { describe, expect, it } from 'vitest';
import { runningShop, type World } from '../../../test/support/fake-services.ts';

/** A cluster that has deployed the versions 1 and 2. */
async function afterTwoDeployments() {
  const world = await runningShop();
  const release = world.host('h1').instance('shop').installed;
  await world.deploy('2');
  const rollBackLocally = (nodeId: string): void => {
    const instance = world.host(nodeId).instance('shop');
    instance.localRollback = { id: `local-${world.clock.nowMs()}`, release };
    world.host(nodeId).run(instance, release);
  };
  return { world, rollBackLocally };
}

const reported = async (world: World): Promise<string[]> =>
  (await world.control.show('shop')).nodes.flatMap((node) => (node.rolledBackLocally ? node.nodeId : []));

describe('a host that was rolled back locally', () => {
  it('is reported, and keeps its release through a restart, a stop and a start', async () => {
    const { world, rollBackLocally } = await afterTwoDeployments();
    rollBackLocally('h2');
    await world.clock.pass(30_000);
    for (const action of ['restart', 'stop', 'start'] as const) await world.run({ action });
    await world.clock.pass(30_000);
    expect([world.runs(), await reported(world)]).toEqual(['2 1 2', ['h2']]);
    expect((await world.control.show('shop')).notes).toEqual([expect.stringMatching(/^rolled back locally.*: h2$/)]);
  });

  it.each([
    ['the same release', (world: World) => world.deploy('2'), '2 2 2'],
    ['a rollback', (world: World) => world.run({ action: 'rollback' }), '1 1 1'],
  ])('follows %s, and is a straggler like any other afterwards', async (_, change, runs) => {
    const { world, rollBackLocally } = await afterTwoDeployments();
    rollBackLocally('h2');
    await change(world);
    expect([world.runs(), await reported(world)]).toEqual([runs, []]);
    world.host('h2').online = false;
    await world.deploy('3');
    world.host('h2').online = true;
    await world.clock.pass(20_000);
    expect(world.runs()).toBe('3 3 3');
  });

  it.each([
    ['known', 5_000, '3 3 3'],
    ['unknown', 0, '3 1 3'],
  ])('and misses a deployment while its rollback is %s to the leader', async (_, onlineMs, runs) => {
    const { world, rollBackLocally } = await afterTwoDeployments();
    rollBackLocally('h2');
    if (onlineMs > 0) await world.clock.pass(onlineMs);
    world.host('h2').online = false;
    await world.deploy('3');
    world.host('h2').online = true;
    await world.clock.pass(30_000);
    expect(world.runs()).toBe(runs);
  });

  it('keeps its release after a deployment that failed', async () => {
    const { world, rollBackLocally } = await afterTwoDeployments();
    rollBackLocally('h2');
    world.host('h3').broken.add('3');
    expect((await world.deploy('3')).outcome).toBe('reverted');
    await world.clock.pass(30_000);
    expect([world.runs(), await reported(world)]).toEqual(['2 1 2', ['h2']]);
  });

  it('is passed over by a deployment that began earlier', async () => {
    const { world, rollBackLocally } = await afterTwoDeployments();
    const record = await world.control.start(world.upload('3'));
    rollBackLocally('h2');
    expect((await world.until(record)).outcome).toBe('committed');
    await world.clock.pass(30_000);
    expect([world.runs(), await reported(world)]).toEqual(['3 1 3', ['h2']]);
  });
});
