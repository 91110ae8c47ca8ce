import { expect, it } from 'vitest';
import { fakeServices, runningShop } from '../../../test/support/fake-services.ts';
import { keys } from '../../base/store-keys.ts';

it('hosts need not set a required variable that the manifest sets', async () => {
  const record = await fakeServices().deploy('1', { requires: ['A', 'B', 'C'], env: { A: 'x', B: '' } });
  expect(record.deployment?.settings?.requires).toEqual(['B', 'C']);
});

it('a release stays blocked until its deployment with --again has begun', async () => {
  const world = await runningShop();
  world.host('h1').broken.add('2');
  await world.deploy('2');
  const again = { ...world.upload('2'), options: { again: true } };
  world.memory.put(keys.epoch, '2');
  await expect(world.control.start(again)).rejects.toMatchObject({ code: 'stale-epoch' });
  expect(await world.deployments.journalOf('shop').quarantined()).toHaveLength(1);
  world.elect('h1', 2);
  await world.control.start(again);
  expect(await world.deployments.journalOf('shop').quarantined()).toEqual([]);
});

it('start and rollback do not spread a release that only a worker reported', async () => {
  const world = fakeServices();
  // Workers are believed only after a recovery.
  world.elect('h1', 2_000_000);
  const { release = '' } = world.upload('9');
  world.host('h1').instances.clear();
  world.host('h3').info = { role: 'worker' };
  Object.assign(world.host('h3').instance('shop'), { installed: release }).staged.add(release);
  await world.clock.pass(10_000);
  await expect(world.run({ action: 'start' })).rejects.toThrow('only workers have shop 9');
  await world.deploy('1');
  await expect(world.run({ action: 'rollback' })).rejects.toThrow('only workers have shop 9');
  await world.deploy('9');
  expect(world.runs()).toBe('9 9 9');
});

it('deploying the current release of an unhealthy service names restart', async () => {
  const world = await runningShop();
  world.host('h1').broken.add('1');
  expect((await world.control.plan(world.upload('1'))).refusals[0]?.next).toContain('claudecluster restart shop');
});

it("a rollback without an exit is explained in the host's words", async () => {
  const world = await runningShop();
  const host = world.host('h1');
  const report = host.report.bind(host);
  const why = 'it wrote into its own release';
  host.report = (service) => {
    const now = report(service);
    return { ...now, lastRollback: now.lastRollback && { ...now.lastRollback, exitCode: null, why } };
  };
  host.broken.add('2');
  expect((await world.deploy('2')).failure?.seen).toBe(why);
});
