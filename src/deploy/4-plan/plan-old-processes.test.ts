import { expect, it, onTestFinished, vi } from 'vitest';
import { intercept, runningShop, type World } from '../../../test/support/fake-services.ts';
import { ClusterError } from '../../errors.ts';
import type { OldProcess } from '../../ports/conditions.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import { deploymentRules } from './plan-deployment.ts';

const site: Partial<ServiceSpec> = { v: 2, domain: ['shop.test'] };
const runsOld = (world: World): boolean => world.host('h2').report('shop').beside?.ending === true;

/** The old process of h2 takes 5 s to exit. Without `state`, that host does not report it. */
async function withSlowExit(state?: OldProcess['state']): Promise<World> {
  const world = await runningShop(site);
  Object.assign(world.host('h2'), { besideStopMs: 5_000, isBesideDrained: true, oldProcessState: state });
  return world;
}

it.for([
  ['ends before', 'stopping', true, 1],
  ['without that report waits for', undefined, false, 3],
] as const)('a deployment %s the exit of the old process', async ([, state, runs, stops]) => {
  const world = await withSlowExit(state);
  const { outcome } = await world.deploy('2', site);
  expect([outcome, runsOld(world)]).toEqual(['committed', runs]);
  expect(world.calls.filter((call) => call === 'stopBeside h2')).toHaveLength(stops);
});

it('a stop that has failed after the host stored it is repeated before the deployment ends', async () => {
  const world = await withSlowExit('stopping');
  const { stopBeside } = world.host('h2').commands('shop');
  let stops = 0;
  intercept(world, 'h2', 'stopBeside', async (request) => {
    await stopBeside(request as never);
    if (++stops === 1) throw new ClusterError('unavailable', 'systemd does not respond');
  });
  await world.deploy('2', site);
  expect(stops).toBe(2);
});

it.for([
  ['a start beside', 'startBeside', {}],
  ['a releaseCommand', 'startJob', { releaseCommand: ['migrate'] }],
  ['a restart in place', 'activate', { overlap: false, atOnce: 3 }],
] as const)('%s on any host waits for the old process of the previous deployment', async ([, command, spec]) => {
  const world = await withSlowExit('stopping');
  await world.deploy('2', site);
  const seen: boolean[] = [];
  for (const nodeId of world.hosts.keys()) intercept(world, nodeId, command, () => seen.push(runsOld(world)));
  const record = await world.control.start(world.upload('3', { ...site, ...(spec as Partial<ServiceSpec>) }));
  await world.until(record, () => seen.length > 0);
  expect(seen).not.toContain(true);
});

it('an afterCommand does not run beside a stuck process, also if the release is deployed again', async () => {
  const world = await withSlowExit('stuck');
  world.host('h2').besideStopMs = Infinity;
  for (const attempt of ['first', 'again']) {
    const { failure } = await world.deploy('2', { ...site, afterCommand: ['clean'] });
    expect(failure?.seen, attempt).toBe('afterCommand did not run: the old process may still run on h2');
  }
});

it('a further host of `atOnce` waits for the old process too', async () => {
  const world = await withSlowExit('stopping');
  await world.deploy('2', site);
  const plan = deploymentRules.planBetweenHosts;
  const further: unknown[] = [];
  // The engine asks for a further host instead if another one's staging step has not returned yet.
  const spy = vi.spyOn(deploymentRules, 'planBetweenHosts').mockImplementation((observation, record) => {
    const step = plan(observation, record);
    if (step.kind === 'await' && step.key === 'old-process')
      further.push(...record.tasks.map((task) => deploymentRules.planAnother(observation, record, task, [])));
    return step;
  });
  onTestFinished(() => spy.mockRestore());
  await world.deploy('3', { ...site, overlap: false, atOnce: 3 });
  expect(new Set(further)).toEqual(new Set([null]));
});
