/** Deployments with hosts that answer late or not at all. */
import { describe, expect, it, vi } from 'vitest';
import { fakeServices, intercept, runningShop, type World } from '../../test/support/fake-services.ts';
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

it('the time until a repeated activation arrives does not count against the release', async () => {
  const world = await runningShop();
  const arrive = vi.fn(() => world.clock.sleep(10_000));
  arrive.mockRejectedValueOnce(new ClusterError('unavailable', 'no response'));
  intercept(world, 'h1', 'activate', arrive);
  expect(await world.deploy('2')).toMatchObject({ outcome: 'committed', failure: null });
  expect(arrive).toHaveBeenCalledTimes(2);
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

describe("a deployment that replaces a new host's catch-up", () => {
  async function catchingUp(until: string): Promise<World> {
    const world = await runningShop({ soakMs: 1_000 });
    intercept(world, 'h4', 'stage', () => world.clock.sleep(100));
    while (!world.calls.includes(`${until} h4`)) await world.clock.pass(50);
    return world;
  }

  it.each([
    ['secrets', '1 1 1 1'],
    ['restart', '1 1 1 1'],
    ['stop', 'stopped stopped stopped absent'],
    ['remove', 'absent absent absent absent'],
  ] as const)('leaves no trial behind on that host: %s', async (action, atRest) => {
    const world = await catchingUp('activate');
    const { trial } = world.host('h4').report('shop');
    const { outcome, deployment } = await world.run({ action, options: { acceptOld: action === 'secrets' } });
    expect(outcome).toBe('committed');
    expect(world.host('h4').heldBy?.updateId).not.toBe(trial?.updateId);
    await world.clock.pass(20_000);
    expect(world.runs()).toBe(atRest);
    expect(world.host('h4').instance('shop').secrets.committed).toBe(deployment?.secrets?.revision ?? '');
  });

  it.each([
    ['switches', 'stage', 'activate', 'absent'],
    ['commits', 'activate', 'commit', 'stopped'],
  ])('stops a host that %s after its report for the plan', async (_, before, after, state) => {
    const world = await catchingUp(before);
    let answer = (): void => {};
    const slow = new Promise<void>((resolve) => {
      answer = resolve;
    });
    intercept(world, 'h2', 'report', vi.fn().mockReturnValueOnce(slow));
    const started = world.control.start({ service: 'shop', action: 'stop', by: 'ann' });
    while (!world.calls.includes(`${after} h4`)) await world.clock.pass(50);
    answer();
    await world.until(await started);
    await world.clock.pass(20_000);
    expect(world.runs()).toBe(`stopped stopped stopped ${state}`);
  });
});

it('`ready` does not count while a worker from a former trial of the same release stops', async () => {
  const world = await runningShop();
  const host = world.host('h1');
  const report = host.report.bind(host);
  host.report = (service) => {
    const { trial, startedMs } = host.instance(service);
    const isStopping = trial !== null && world.clock.nowMs() - startedMs < 6_000;
    return { ...report(service), ...(isStopping && { state: 'starting', hasOldReplica: true }) };
  };
  expect(await world.deploy('2', { readyMs: 1_000, stopMs: 8_000 })).toMatchObject({ outcome: 'committed' });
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
