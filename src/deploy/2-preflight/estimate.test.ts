import { describe, expect, it } from 'vitest';
import { fakeServices, intercept, runningShop, type World } from '../../../test/support/fake-services.ts';
import type { UpdateRecord } from '../../cluster/update/record.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import type { ServiceRelease } from '../../services/messages.ts';

const tookMs = ({ startedAt, endedAt }: UpdateRecord): number => Date.parse(endedAt) - Date.parse(startedAt);

/** Makes every upload a release of 100 MB, of which the hosts lack `missingBytes` if the leader can tell. */
function weigh(world: World, missingBytes: number | null, more: Partial<ServiceRelease> = {}): void {
  const host = world.host('h1');
  const commands = host.commands.bind(host);
  host.commands = (service) => ({
    ...commands(service),
    inspect: (asked) => ({
      ...(commands(service).inspect(asked) as ServiceRelease),
      sizeBytes: 100e6,
      changes: missingBytes === null ? [] : asked.compareWith?.map((from) => ({ from, missingBytes, addedBytes: 5e6 })),
      ...more,
    }),
  });
}

describe('the estimate of a deployment', () => {
  it('learns the time of staging, of starts and of the rest, and leaves the hash of the plan alone', async () => {
    const world = await runningShop();
    const before = await world.control.plan(world.upload('9'));
    expect(Math.abs(before.expectedMs - tookMs(await world.deploy('2')))).toBeLessThan(500);
    for (const nodeId of ['h2', 'h3']) intercept(world, nodeId, 'stage', () => world.clock.sleep(20_000));
    await world.deploy('3');
    await world.deploy('1');
    const after = await world.control.plan(world.upload('9'));
    expect(after.planHash).toBe(before.planHash);
    expect(Math.abs(after.expectedMs - tookMs(await world.deploy('9')))).toBeLessThan(500);
  });

  it('grows with the bytes to send, at the rate of the last large transfer', async () => {
    const world = fakeServices();
    weigh(world, 1_000);
    for (const nodeId of ['h2', 'h3']) intercept(world, nodeId, 'stage', () => world.clock.sleep(100_000));
    expect(await world.control.plan(world.upload('1'))).toMatchObject({ sendBytes: 200e6, expectedMs: 16_300 });
    await world.deploy('1');
    const small = await world.control.plan(world.upload('2'));
    weigh(world, 50e6);
    const large = await world.control.plan(world.upload('2'));
    expect([small, large].map(({ sendBytes, expectedMs }) => [sendBytes, Math.round(expectedMs / 5_000) * 5])).toEqual([
      [2_000, 5],
      [100e6, 55],
    ]);
  });

  it('learns nothing from the wait for a canary', async () => {
    const world = await runningShop();
    await world.run({ ...world.upload('2'), options: { canary: true, canaryMs: 60_000 } });
    expect((await world.control.plan(world.upload('3'))).expectedMs).toBeLessThan(5_000);
  });
});

const installed = { host: { contract: 8, package: '' } } as Partial<NodeInfo>;

it.each([
  ['a host that shares files', installed, 1_000, {}, 5_001_000],
  ['such a host with `writable`', installed, 1_000, { writableBytes: 1e6 }, 6_001_000],
  ['such a host if the leader cannot compare', installed, null, { writableBytes: 1 }, 1],
  ['a node of dev up', {}, 1_000, {}, 120e6],
])('a small change of a large application needs the right disk space on %s', async (_, info, missing, more, needed) => {
  const world = await runningShop();
  weigh(world, missing, more);
  world.host('h2').info = info;
  const refusalsWith = async (bytes: number) => {
    world.host('h2').facts.diskAvailableBytes = bytes;
    return (await world.control.plan(world.upload('2'))).refusals.map(({ code }) => code);
  };
  expect([await refusalsWith(needed + 1), await refusalsWith(needed - 1)]).toEqual([[], ['disk']]);
});
