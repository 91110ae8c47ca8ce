/** Deployments with hosts that answer late or not at all. */
import { expect, it, vi } from 'vitest';
import { fakeServices, intercept, runningShop } from '../../test/support/fake-services.ts';
import { ClusterError } from '../errors.ts';

it('a report that waited for a slow host does not prove a missed deadline', async () => {
  const world = await runningShop();
  const startsForMs = (): number => world.clock.nowMs() - world.host('h1').instance('shop').startedMs;
  // h1 starts a little later, so that the leader's second poll still finds it starting.
  intercept(world, 'h1', 'report', () => {
    if (startsForMs() === 0) world.host('h1').instance('shop').startedMs += 100;
  });
  const stall = vi.fn(() => world.clock.sleep(2_900));
  intercept(world, 'h2', 'report', () => startsForMs() > 0 && startsForMs() < 200 && stall());
  expect(await world.deploy('2', { atOnce: 2, readyMs: 1_000 })).toMatchObject({ outcome: 'committed' });
  expect(stall).toHaveBeenCalled();
});

it("a deployment that replaces a straggler's in the middle of a step causes no internal error", async () => {
  const world = await runningShop();
  const warn = vi.spyOn(world.logger, 'warn');
  intercept(world, 'h4', 'stage', () => world.clock.sleep(100));
  while (!world.calls.includes('stage h4')) await world.clock.pass(50);
  const slowReport = vi.fn().mockReturnValueOnce(world.clock.sleep(1_000));
  intercept(world, 'h4', 'report', slowReport);
  while (slowReport.mock.calls.length === 0) await world.clock.pass(50);
  expect(await world.deploy('2')).toMatchObject({ outcome: 'committed' });
  expect(warn).not.toHaveBeenCalledWith(expect.anything(), expect.stringContaining('internal error'));
});

it('a host that misses the cleanup of a removed service is asked again without an error', async () => {
  const world = await runningShop();
  const error = vi.spyOn(world.logger, 'error');
  intercept(world, 'h2', 'remove', vi.fn().mockRejectedValueOnce(new ClusterError('unavailable', 'no response')));
  await world.run({ action: 'remove' });
  await world.clock.pass(20_000);
  expect(world.host('h2').instances.size).toBe(0);
  expect(error).not.toHaveBeenCalled();
});

it('staging ends if the only source of the release is lost after a failed attempt', async () => {
  const world = fakeServices();
  intercept(world, 'h2', 'stage', () => {
    world.host('h1').instances.clear();
    throw new ClusterError('transfer-failed', 'the source has gone');
  });
  const record = await world.deploy('1', { hosts: { names: ['h2'], roles: [] } });
  expect(record).toMatchObject({ outcome: 'failed', failure: { kind: 'fetch' } });
});
