import { expect, it } from 'vitest';
import { fakeServices, intercept, type World } from '../../../test/support/fake-services.ts';

/** Starts a deployment in which every host but the leader stages until the test ends that. */
async function staging(world: World, hosts: string[]): Promise<Map<string, () => void>> {
  const ends = new Map<string, () => void>();
  for (const nodeId of hosts) {
    Object.assign(world.host(nodeId).findings, { staging: { files: 1, filesTotal: 4, bytes: 10, bytesTotal: 40 } });
    intercept(world, nodeId, 'stage', () => new Promise<void>((end) => ends.set(nodeId, end)));
  }
  await world.control.start(world.upload('1'));
  await world.clock.pass(3_000);
  return ends;
}

it('the leader adds up the staging of its hosts, and counts a waiting host like the others', async () => {
  const world = fakeServices();
  const ends = await staging(world, ['h2', 'h3', 'h4']);
  const written = JSON.stringify(world.memory.held);
  expect(await world.control.staging('shop')).toEqual({
    hosts: 1,
    hostsTotal: 4,
    progress: { files: 2, filesTotal: 12, bytes: 20, bytesTotal: 120 },
  });
  expect(JSON.stringify(world.memory.held)).toBe(written);
  ends.get('h2')?.();
  await world.clock.pass(1_000);
  expect(await world.control.staging('shop')).toMatchObject({ hosts: 2, progress: { bytes: 60, bytesTotal: 120 } });
});

it('the leader asks few hosts about their staging, however many clients and hosts there are', async () => {
  const world = fakeServices();
  const hosts = Array.from({ length: 99 }, (_, at) => `h${at + 2}`);
  const ends = await staging(world, hosts);
  while (ends.size < 60) {
    for (const end of ends.values()) end();
    await world.clock.pass(3_000);
  }
  world.calls.length = 0;
  const views = await Promise.all([world.control.staging('shop'), world.control.staging('shop')]);
  expect(world.calls).toHaveLength(16);
  expect(views[1]).toMatchObject({ hostsTotal: 100, progress: { bytesTotal: 99 * 40 } });
});

it('a service without a running deployment has no staging', async () => {
  const world = fakeServices();
  await world.deploy('1');
  expect(await world.control.staging('shop')).toBeNull();
});
