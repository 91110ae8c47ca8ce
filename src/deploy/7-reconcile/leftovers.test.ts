import { describe, expect, it } from 'vitest';
import { fakeServices, intercept, runningShop, type World } from '../../../test/support/fake-services.ts';
import { keys } from '../../base/store-keys.ts';
import { ClusterError } from '../../errors.ts';
import { planStep } from '../../rollout/plan.ts';
import type { Step } from '../../rollout/record.ts';
import { emptyRelease } from '../../services/base-directory.ts';
import { deploymentRules } from '../4-plan/plan-deployment.ts';
import type { DeploymentRecord } from '../model/record.ts';

describe('a staging step that is recorded but has not returned', () => {
  it('lets no other host begin before the releaseCommand', async () => {
    const world = await runningShop();
    const record = await world.control.start(world.upload('2', { atOnce: 2, releaseCommand: ['migrate'] }));
    const tasks = record.tasks.map((task) => ({ ...task, phase: 'staged' as const }));
    const release = record.target.buildHash;
    const stage: Step = { kind: 'stage', nodes: tasks.slice(0, 1), release, from: 'h1', attempt: 1, patient: true };
    const observation = { self: 'h1', epoch: 1, nodes: [], waits: {}, underWay: [stage] };
    expect(planStep(deploymentRules, observation, { ...record, tasks } as DeploymentRecord).kind).toBe('await');
  });
});

describe('an aborted first change of secrets', () => {
  const secretsOn = (world: World, nodeId: string) => world.host(nodeId).instance('shop').secrets;

  async function abortAfterOneHost(world: World): Promise<void> {
    const recipients = await world.control.recipients('shop');
    const keys = Object.fromEntries(recipients.map(({ publicKey }) => [publicKey, 'k'.repeat(107)]));
    const secrets = { set: [{ name: 'A', box: 'b'.repeat(64), keys }], remove: [] };
    const record = await world.control.start({
      service: 'shop',
      action: 'secrets',
      secrets,
      by: 'ann',
      isOperator: true,
    });
    await world.until(record, ({ tasks }) => tasks[0]?.phase === 'committed');
    await world.updates.controlUpdate(record.id, 'abort', 'ann', '');
    await world.until(record);
    await world.clock.pass(15_000);
  }

  it('stays on the changed host only until the next deployment', async () => {
    const world = await runningShop();
    await abortAfterOneHost(world);
    expect(secretsOn(world, 'h1').committed).not.toBe('');
    await world.deploy('2');
    expect(secretsOn(world, 'h1').committed).toBe('');
  });

  it('does not remove secrets that a recovered store has never known', async () => {
    const world = await runningShop();
    const revision = 'a'.repeat(32);
    Object.assign(secretsOn(world, 'h3'), { installed: revision, running: revision, committed: revision });
    await abortAfterOneHost(world);
    expect(secretsOn(world, 'h3').committed).toBe(revision);
  });
});

describe('a host that is left behind', () => {
  it('completes the drain of its catch-up when the daemon of the other host goes away', async () => {
    const spec = { drainMs: 4_000, hosts: { names: ['h2', 'h3'], roles: [] } };
    const world = await runningShop(spec);
    const late = world.host('h3');
    late.online = false;
    await world.deploy('2', spec);
    late.online = true;
    for (let step = 0; step < 200; step += 1) {
      await world.clock.pass(100);
      if (late.report('shop').rotation?.state === 'draining') world.host('h2').online = false;
    }
    expect(world.host('h2').online).toBe(false);
    expect(late.stops.at(-1)?.forMs).toBeGreaterThanOrEqual(spec.drainMs);
  });
});

it('a host whose retirement is still on trial is part of the next deployment, because it would roll back', async () => {
  const hosts = { names: [], roles: [], labels: [{ zone: 'a' }] };
  const world = fakeServices();
  for (const nodeId of ['h1', 'h2']) {
    world.memory.put(keys.member(nodeId), '{}');
    await world.control.label(nodeId, { zone: 'a' });
  }
  await world.deploy('1', { hosts });
  intercept(world, 'h2', 'commit', () => Promise.reject(new ClusterError('unavailable', 'no response')));
  await world.control.label('h2', { zone: null });
  await world.clock.pass(10_000);
  expect(world.host('h2').report('shop')).toMatchObject({ installed: emptyRelease, trial: expect.any(Object) });
  const { order } = await world.control.plan({ service: 'shop', action: 'start', by: 'ann' });
  expect(order).toContainEqual(expect.objectContaining({ nodeId: 'h2', does: 'retire' }));
});
