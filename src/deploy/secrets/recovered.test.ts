import { randomBytes } from 'node:crypto';
import { describe, expect, it } from 'vitest';
import { runningShop, type World } from '../../../test/support/fake-services.ts';
import type { DeployRequest } from '../service-api.ts';

async function setting(world: World, ...names: string[]): Promise<DeployRequest> {
  const recipients = await world.control.recipients('shop');
  const keys = Object.fromEntries(recipients.map(({ publicKey }) => [publicKey, 'k'.repeat(107)]));
  const set = names.map((name) => ({ name, box: randomBytes(32).toString('hex'), keys }));
  return { service: 'shop', action: 'secrets', secrets: { set, remove: [] }, by: 'ann', isOperator: true };
}

const revisions = (world: World, hosts = ['h1', 'h2', 'h3']): string[] =>
  hosts.map((nodeId) => world.host(nodeId).instance('shop').secrets.installed);

/** A cluster with the secrets A and B that makes a backup, runs `meanwhile`, and is recovered from the backup. */
async function recoveredAfter(meanwhile: (world: World) => Promise<unknown>): Promise<World> {
  const world = await runningShop();
  await world.deploy('2');
  await world.run(await setting(world, 'A', 'B'));
  const backup = { ...world.memory.held };
  await meanwhile(world);
  for (const [key, value] of Object.entries(backup)) world.memory.put(key, value);
  world.elect('h1', 1_000_001);
  return world;
}
const rotateA = async (world: World): Promise<unknown> => world.run(await setting(world, 'A'));

describe('after a recovery from a backup with an older secret', () => {
  it('every change that would bring it back is refused with its name, and a restart is not', async () => {
    const world = await recoveredAfter(rotateA);
    const before = revisions(world);
    for (const request of [world.upload('3'), { action: 'rollback' }, { action: 'start' }, await setting(world, 'B')])
      expect((await world.plan(request as DeployRequest)).refusals).toMatchObject([
        { code: 'old-secrets', seen: 'the store was recovered, and may be older than h1, h2, h3 for A' },
      ]);
    expect((await world.run({ action: 'restart' })).outcome).toBe('committed');
    world.host('h4');
    await world.clock.pass(20_000);
    expect([revisions(world), world.runs()]).toEqual([before, '2 2 2 absent']);
  });

  it('a secret that was removed or added since is named too', async () => {
    const world = await recoveredAfter(async (old) => {
      await old.run({ action: 'secrets', secrets: { set: [], remove: ['B'] } });
      await old.run(await setting(old, 'C'));
    });
    expect((await world.plan(world.upload('3'))).refusals[0]?.seen).toMatch(/for B, C$/);
  });

  it.each([
    ['set it again', (world: World) => setting(world, 'A')],
    ['accepted it', async (world: World) => ({ ...(await setting(world)), options: { acceptOld: true } })],
  ])('deployments continue when an operator has %s', async (_, request) => {
    const world = await recoveredAfter(rotateA);
    expect((await world.run(await request(world))).outcome).toBe('committed');
    expect((await world.deploy('3')).outcome).toBe('committed');
  });

  it('a new value that fails returns the hosts to their own secrets', async () => {
    const world = await recoveredAfter(rotateA);
    const before = revisions(world);
    const record = await world.control.start(await setting(world, 'A'));
    world.host('h2').broken.add(record.deployment?.secrets?.revision ?? '');
    expect((await world.until(record)).outcome).toBe('reverted');
    expect(revisions(world)).toEqual(before);
  });

  it('a host that returns with the newer one keeps it, although the others have deployed', async () => {
    const world = await recoveredAfter(async (old) => {
      old.host('h1').online = false;
      await rotateA(old);
      for (const nodeId of ['h1', 'h2', 'h3']) old.host(nodeId).online = nodeId === 'h1';
    });
    const before = revisions(world);
    expect((await world.deploy('3')).outcome).toBe('committed');
    world.host('h2').online = true;
    await world.clock.pass(20_000);
    expect(revisions(world)).toEqual(before);
  });
});

it('a recovery that lost no change of secrets refuses nothing', async () => {
  const world = await recoveredAfter(async () => {});
  expect((await world.deploy('3')).outcome).toBe('committed');
});
