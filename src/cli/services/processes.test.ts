import { describe, expect, it, vi } from 'vitest';
import { fakeDeployPlan, fakeServices, fakeServiceView } from '../../client/testing/services.ts';
import type { ServiceControl } from '../../deploy/service-api.ts';
import { ClusterError } from '../../errors.ts';
import { fakeSession, fakeWorld, run } from '../testing/fakes.ts';

describe('restart --process', () => {
  const restart = (process: string, plan: ServiceControl['plan']) =>
    run(
      ['restart', 'shop', '--process', process, '--dry-run'],
      fakeWorld(fakeSession({}, { services: fakeServices({ plan }) })),
    );

  it('passes the process to the leader', async () => {
    const plan = vi.fn(async () => fakeDeployPlan());
    await restart('worker', plan);
    expect(plan.mock.calls).toMatchObject([[{ action: 'restart', options: { process: 'worker' } }]]);
  });

  it('refuses the name of a replica', async () => {
    const { code, err } = await restart('worker.2', async () => fakeDeployPlan());
    expect([code, err()]).toEqual([2, expect.stringContaining('all its replicas restart')]);
  });
});

it('the removal of a node names the services whose data it has', async () => {
  const changeMembers = async () => ({ removed: 'worker' as const });
  const list = async () => [fakeServiceView({ data: { hosts: ['w1'], pinned: true } })];
  const world = fakeWorld(fakeSession({ changeMembers }, { services: fakeServices({ list }) }));
  expect((await run(['nodes', 'remove', 'w1'], world)).err()).toContain('w1 has data of shop');
});

describe('the removal of a node that may run a singleton', () => {
  async function remove(args: string[], answer?: boolean, state: 'unknown' | 'stopped' = 'unknown') {
    const changeMembers = vi.fn(async () => ({ removed: 'worker' as const, token: 'CC1.x' }));
    const list = async () => [fakeServiceView({ singletons: [{ name: 'beat', nodeId: 'w1', state }] })];
    const world = fakeWorld(fakeSession({ changeMembers }, { services: fakeServices({ list }) }));
    Object.assign(world.ctx, { canAsk: answer !== undefined, ask: async () => answer });
    const { err } = await run(['nodes', ...args], world);
    return {
      isWarned: /beat of shop.*w1 must be off for good/.test(err()),
      isRemoved: changeMembers.mock.calls.length > 0,
    };
  }

  it.each([
    [['remove', 'w1'], true, true],
    [['remove', 'w1'], false, false],
    [['replace', 'w1', '--with', 'w2'], false, false],
    [['remove', 'w1', '--yes'], false, true],
    [['remove', 'w1'], undefined, true],
  ])('%j warns, and with the answer %s removes it: %s', async (args, answer, isRemoved) => {
    expect(await remove(args, answer)).toEqual({ isWarned: true, isRemoved });
  });

  it('also warns if it was stopped by hand', async () => {
    expect(await remove(['remove', 'w1', '--dead'], false, 'stopped')).toEqual({ isWarned: true, isRemoved: false });
  });

  it('warns and asks if the cluster cannot say which singletons it has', async () => {
    const changeMembers = vi.fn();
    const list = () => Promise.reject(new ClusterError('unavailable', 'no leader'));
    const world = fakeWorld(fakeSession({ changeMembers }, { services: fakeServices({ list }) }));
    Object.assign(world.ctx, { canAsk: true, ask: async () => false });
    const { err } = await run(['nodes', 'remove', 'w1'], world);
    expect([err(), changeMembers.mock.calls]).toEqual([expect.stringContaining('w1 must be off for good'), []]);
  });

  it('does not concern other nodes', async () => {
    expect(await remove(['remove', 'w2'], false)).toEqual({ isWarned: false, isRemoved: true });
  });
});
