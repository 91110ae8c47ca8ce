import { expect, it } from 'vitest';
import { runningShop } from '../../../test/support/fake-services.ts';

async function worldWithNodes(spec = {}) {
  const world = await runningShop(spec);
  for (const nodeId of ['h1', 'h2'])
    world.host(nodeId).info = { platform: { arch: 'x64', node: '24.24.0', node26: '26.15.1' } };
  world.host('h3').info = { platform: { arch: 'x64', node: '22.1.0', node26: '22.1.0' } };
  return world;
}

it("a plan names the hosts on which the package's Node.js changes its major version", async () => {
  const world = await worldWithNodes();
  expect((await world.plan(world.upload('2'))).notes).toEqual([]);
  const newer = world.upload('3', {}, { nodeMajor: 26 });
  expect((await world.plan(newer)).notes).toEqual([
    expect.stringMatching(/^Node\.js changes from 24 to 26 on h1, h2\. To stay/),
  ]);
  await world.run(newer);
  expect((await world.plan(world.upload('4', {}, { nodeMajor: 26 }))).notes).toEqual([]);
  for (const request of [{ action: 'rollback' as const }, world.upload('5')])
    expect((await world.plan(request)).notes).toEqual(['Node.js changes from 26 to 24 on h1, h2']);
});

it('a plan claims no version for a built release, which may have its own Node.js', async () => {
  const built = { v: 2, built: { arch: 'x64', node: true } } as const;
  const world = await worldWithNodes(built);
  expect((await world.plan(world.upload('2'))).notes).toEqual([]);
  const newer = world.upload('3', {}, { nodeMajor: 26 });
  expect((await world.plan(newer)).notes).toEqual([expect.stringContaining('Node.js changes to 26 on h1, h2')]);
  await world.run(newer);
  expect((await world.plan(world.upload('4', built))).notes).toEqual([]);
});
