import { expect, it } from 'vitest';
import { intercept, runningShop, type World } from '../../../test/support/fake-services.ts';
import { ClusterError } from '../../errors.ts';

const why = 'server.js has different content';
const stagings = (world: World): string[] => world.calls.filter((call) => call.startsWith('stage'));

function damageInstalled(world: World, ...nodeIds: string[]): void {
  for (const nodeId of nodeIds) {
    const { installed, staged } = world.host(nodeId).instance('shop');
    staged.delete(installed);
  }
  world.calls.length = 0;
}

it('a damaged release is shown, and staged again from a host with an intact copy', async () => {
  const world = await runningShop();
  damageInstalled(world, 'h1', 'h2');
  const { notes, nodes } = await world.control.show('shop');
  expect(notes).toEqual([expect.stringContaining(`1 is damaged on h1, h2 (${why}). The leader repairs it`)]);
  expect(nodes.map(({ damage }) => damage)).toEqual([why, why, undefined]);
  await world.clock.pass(60_000);
  expect([stagings(world), (await world.control.show('shop')).notes]).toEqual([['stage h1', 'stage h2'], undefined]);
});

it('without an intact copy the operator is told to deploy again, and that upload repairs all hosts', async () => {
  const world = await runningShop();
  damageInstalled(world, 'h1', 'h2', 'h3');
  await world.clock.pass(60_000);
  expect((await world.control.show('shop')).notes).toEqual([expect.stringMatching(/No other.*: deploy 1 again$/)]);
  expect(stagings(world)).toEqual([]);
  const { installed, staged } = world.host('h1').instance('shop');
  staged.add(installed);
  await world.clock.pass(20_000);
  expect((await world.control.show('shop')).notes).toBeUndefined();
});

it('a repair that keeps failing is repeated every ten minutes', async () => {
  const world = await runningShop();
  damageInstalled(world, 'h2');
  intercept(world, 'h2', 'stage', () => Promise.reject(new ClusterError('disk', 'the disk is full')));
  await world.clock.pass(1_500_000);
  expect(stagings(world)).toHaveLength(4);
});

it.each([
  [
    'damaged',
    { damage: why },
    undefined,
    `started 3 times, exit code 1; this host's copy of the release was damaged: ${why}`,
  ],
  ['intact', {}, true, 'started 3 times, exit code 1'],
])('a failed deployment waits for the hash of a copy that turns out %s', async (_, verdict, blocked, seen) => {
  const world = await runningShop();
  const host = world.host('h1');
  host.broken.add('2');
  host.verdict = { verifying: true };
  const record = await world.control.start(world.upload('2'));
  await world.until(record, ({ waiting }) => waiting?.seen.includes('hashing') === true);
  expect(world.runs()).not.toContain('2');
  host.verdict = verdict;
  const { deployment, failure } = await world.until(record);
  expect([deployment?.blocked, failure?.seen]).toEqual([blocked, seen]);
});

it('a release is not blocked if its host never hashes it', async () => {
  const world = await runningShop();
  world.host('h1').broken.add('2');
  world.host('h1').verdict = { verifying: true };
  const record = await world.control.start(world.upload('2'));
  await world.clock.pass(record.options.stageTimeoutMs);
  const { deployment, failure } = await world.until(record);
  expect([deployment?.blocked, failure?.seen]).toEqual([undefined, expect.stringContaining('was not verified')]);
});
