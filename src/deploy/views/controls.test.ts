import { expect, it } from 'vitest';
import { runningShop } from '../../../test/support/fake-services.ts';
import { recordRequest } from '../../cluster/control/control.ts';
import type { UpdateRecord } from '../../cluster/update/record.ts';
import { currentTask } from '../../rollout/record.ts';
import { serviceConditions } from './conditions.ts';

const isOnTrial = (nodeId: string) => (record: UpdateRecord) => currentTask(record, nodeId).phase === 'trial';

async function deployUntilTrialOf(nodeId: string) {
  const world = await runningShop();
  const record = await world.control.start(world.upload('2'));
  await world.until(record, isOnTrial(nodeId));
  return {
    world,
    record,
    ask: (action: 'pause' | 'abort' | 'revert') => world.updates.controlUpdate(record.id, action, 'ann', ''),
  };
}

it('a pause holds the last host back, and is refused once that host has begun', async () => {
  const early = await deployUntilTrialOf('h2');
  await early.ask('pause');
  await early.world.clock.pass(60_000);
  expect(early.world.runs()).toBe('2 2 1');
  expect((await early.world.control.show('shop')).deployments[0]?.paused).toBe(true);

  const late = await deployUntilTrialOf('h3');
  await expect(late.ask('pause')).rejects.toMatchObject({
    code: 'refused',
    detail: { next: expect.stringContaining('abort') },
  });
  expect((await late.world.until(late.record)).outcome).toBe('committed');
});

it('a pause that has met the beginning of the last host holds before the end, where only a revert undoes it', async () => {
  const { world, record, ask } = await deployUntilTrialOf('h3');
  await world.deployments.journalOf('shop').request(record.id, (now) => recordRequest(now, 'pause', 'ann', ''));
  await world.clock.pass(60_000);
  expect(await world.control.show('shop')).toMatchObject({ awaits: 'resume', release: { version: '1' } });
  await expect(ask('abort')).rejects.toMatchObject({
    code: 'refused',
    detail: { next: expect.stringContaining('revert') },
  });
  await ask('revert');
  expect([(await world.until(record)).outcome, world.runs()]).toEqual(['reverted', '1 1 1']);
});

it('an aborted deployment is called so, and the next step of its condition returns the first host', async () => {
  const { world, record, ask } = await deployUntilTrialOf('h2');
  await ask('abort');
  await world.until(record);
  await world.clock.pass(5_000);
  const view = await world.control.show('shop');
  expect([view.deployment?.aborted, world.runs()]).toEqual([true, '2 1 1']);
  const [, release = ''] = /claudecluster rollback shop (\w+)/.exec(serviceConditions(view)[0]?.next ?? '') ?? [];
  await world.run({ action: 'rollback', release });
  expect(world.runs()).toBe('1 1 1');
});
