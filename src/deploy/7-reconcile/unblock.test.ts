import { describe, expect, it } from 'vitest';
import { runningShop, type World } from '../../../test/support/fake-services.ts';

const isBlocked = async (world: World) =>
  (await world.plan(world.upload('2'))).refusals.some(({ code }) => code === 'quarantined');

describe('a release that failed while a dependency was down', () => {
  it('is not blocked if its host reports the outage during the deployment', async () => {
    const world = await runningShop();
    world.host('h1').broken.add('2');
    const record = await world.control.start(world.upload('2'));
    world.host('h1').findings.outageIn = record.id;
    const { failure, deployment } = await world.until(record);
    expect(failure).toMatchObject({ excused: true, seen: expect.stringContaining('a dependency was probably down') });
    expect([deployment?.blocked, await isBlocked(world)]).toEqual([undefined, false]);
  });

  it('is unblocked later, but only by the host that rolled it back and for that deployment', async () => {
    const world = await runningShop();
    world.host('h1').broken.add('2');
    const { id } = await world.deploy('2');
    world.host('h2').findings.outageIn = id;
    world.host('h1').findings.outageIn = 'another';
    await world.clock.pass(10_000);
    expect(await isBlocked(world)).toBe(true);
    world.host('h1').findings.outageIn = id;
    await world.clock.pass(10_000);
    expect(await isBlocked(world)).toBe(false);
    expect((await world.control.show('shop')).notes).toEqual([expect.stringContaining('probably down')]);
  });
});
