import { expect, it } from 'vitest';
import { fakeServices, runningShop, shopSpec, type World } from '../../test/support/fake-services.ts';

/** Returns the nodes that an admission wakes. */
async function wokenBy(world: World, more: { script?: string } = {}): Promise<string[]> {
  const recipe = { install: { script: 'npm ci', inputs: [] }, secrets: [], timeoutMs: 60_000, ...more };
  await Promise.allSettled([
    world.control.admitBuild({ spec: shopSpec('2', { v: 2 }), recipe, source: '1'.repeat(64) }),
  ]);
  return world.calls.flatMap((call) => /^wake (.*)/.exec(call)?.[1] ?? []).sort();
}

it('an admission wakes the leader and the hosts of its service', async () => {
  expect(await wokenBy(await runningShop({ hosts: { names: ['h3'], roles: [] } }))).toEqual(['h1', 'h3']);
});

it('an admission wakes the leader and at most eight other hosts', async () => {
  const world = fakeServices();
  for (let number = 4; number <= 12; number += 1) world.host(`h${number}`);
  await world.deploy('1');
  expect(await wokenBy(world)).toHaveLength(9);
});

it('an admission wakes no host for a service that does not exist, or before a `build`', async () => {
  expect(await wokenBy(fakeServices())).toEqual([]);
  expect(await wokenBy(await runningShop(), { script: 'make' })).toEqual([]);
});
