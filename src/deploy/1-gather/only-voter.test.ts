import { describe, expect, it, vi } from 'vitest';
import { fakeServices, intercept, type World } from '../../../test/support/fake-services.ts';
import { ClusterError } from '../../errors.ts';
import type { InstanceCommand } from '../../services/messages.ts';

async function singleServer(spec = {}): Promise<World> {
  const world = fakeServices();
  for (const nodeId of ['h2', 'h3']) world.hosts.delete(nodeId);
  await world.deploy('1', spec);
  return world;
}

/** The next such command fails, and the server has neither a lease nor heartbeats for 35 s. */
function stallAt(world: World, command: InstanceCommand) {
  const stall = vi.fn().mockImplementationOnce(() => {
    world.alone.hasLease = world.host('h1').online = false;
    void world.clock.sleep(35_000).then(() => {
      world.host('h1').online = true;
      world.alone.electAgain();
    });
    throw new ClusterError('service-manager', 'no response');
  });
  intercept(world, 'h1', command, stall);
  return stall;
}

describe('a stall of the only voter', () => {
  it.each(['inspect', 'report', 'facts', 'stage', 'hold', 'activate', 'commit', 'startBeside'] as const)(
    'during `%s` does not end the deployment',
    async (command) => {
      const spec = command === 'startBeside' ? { v: 2 as const, domain: ['shop.test'], port: null } : {};
      const world = await singleServer(spec);
      const stall = stallAt(world, command);
      const [record] = await Promise.all([world.control.start(world.upload('2', spec)), world.clock.pass(40_000)]);
      expect(await world.until(record)).toMatchObject({ outcome: 'committed', epoch: 2 });
      expect(world.runs()).toBe('2');
      expect(stall).toHaveBeenCalled();
    },
  );

  it('yields no plan in which its host is missing', async () => {
    const world = await singleServer();
    stallAt(world, 'report');
    await expect(world.plan(world.upload('2'))).rejects.toMatchObject({ code: 'no-leader' });
  });

  it('yields no refusal while etcd is silent and the lease has not ended yet', async () => {
    const world = await singleServer();
    intercept(world, 'h1', 'inspect', () => {
      vi.spyOn(world.memory.store, 'get').mockRejectedValue(new ClusterError('unavailable', 'no store'));
      throw new ClusterError('denied', 'the leader is unknown');
    });
    await expect(world.plan(world.upload('2'))).rejects.toMatchObject({ code: 'unavailable' });
  });

  it.each([0, 500, 100_000])('starts one rollback if etcd gets to its write %i ms after the timeout', async (ms) => {
    const world = await singleServer();
    await world.deploy('2');
    const { txn } = world.memory.store;
    const spy = vi.spyOn(world.memory.store, 'txn').mockImplementation(async (compares, ops) => {
      if (!JSON.stringify(ops).includes('rollback shop')) return txn(compares, ops);
      spy.mockRestore();
      void world.clock.sleep(ms).then(() => txn(compares, ops));
      throw new ClusterError('unavailable', 'the store is not responding');
    });
    const started = world.control.start({ service: 'shop', action: 'rollback', by: 'ann', isOperator: true });
    const [record] = await Promise.all([started, world.clock.pass(130_000)]);
    expect(world.memory.store.txn).toBe(txn);
    expect(await world.until(record)).toMatchObject({ outcome: 'committed' });
    expect(world.runs()).toBe('1');
  });

  it('fails the start if it lasts for over a minute', async () => {
    const world = await singleServer();
    world.alone.hasLease = false;
    const failed = expect(world.control.start(world.upload('2'))).rejects.toMatchObject({ code: 'no-leader' });
    await Promise.all([failed, world.clock.pass(61_000)]);
  });
});
