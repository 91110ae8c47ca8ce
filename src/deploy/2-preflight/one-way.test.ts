import { describe, expect, it } from 'vitest';
import { fakeServices, intercept, type World } from '../../../test/support/fake-services.ts';
import { paint } from '../../client/render/text.ts';
import { deployResultLines } from '../../client/services/result-text.ts';
import { refuseNewerRecord } from '../../cluster/update/features.ts';
import type { UpdateRecord } from '../../cluster/update/record.ts';
import { ClusterError } from '../../errors.ts';
import type { OneWay } from '../../ports/quorum.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import { withoutEvents } from '../../rollout/change.ts';
import { awaitsApproval } from '../4-plan/plan-one-way.ts';
import { deploymentWords } from '../4-plan/words.ts';
import { findCorrection } from '../7-reconcile/drift.ts';
import { definitionOp, readDefinition } from '../model/definition.ts';
import type { DeploymentRecord, DeploymentStep } from '../model/record.ts';
import { deploymentEnded, deploymentPaused } from '../notifications/service-drafts.ts';
import type { DeployOptions } from '../service-api.ts';

const oneWay = (at: OneWay['at']): Partial<ServiceSpec> => ({ oneWay: { below: '2', at } });
const beside = { domain: ['shop.example'] };
const migration = { releaseCommand: ['migrate'] };

async function oldShop(spec: Partial<ServiceSpec> = {}): Promise<World> {
  const world = fakeServices();
  await world.deploy('1.0.0', spec);
  world.calls.length = 0;
  return world;
}

async function pause(world: World, spec: Partial<ServiceSpec>, options: DeployOptions = {}): Promise<UpdateRecord> {
  return world.until(await world.control.start({ ...world.upload('2.0.0', spec), options }), awaitsApproval);
}

const approve = (world: World, { id }: UpdateRecord): Promise<UpdateRecord> =>
  world.control.approve({ service: 'shop', updateId: id, by: 'bob' });

const floors = (world: World): string =>
  [...world.hosts.values()].map((host) => host.instance('shop').floor ?? '-').join(' ');

async function upgraded(spec: Partial<ServiceSpec> = {}): Promise<World> {
  const world = await oldShop();
  await world.until(await approve(world, await pause(world, { ...oneWay('first-start'), ...spec })));
  return world;
}

/** 2.0.0 has failed on h1, after the floor. */
async function stranded(): Promise<{ world: World; record: UpdateRecord }> {
  const world = await oldShop();
  world.host('h1').broken.add('2.0.0');
  return { world, record: await world.until(await approve(world, await pause(world, oneWay('first-start')))) };
}

describe('the pause of a one-way upgrade', () => {
  it.each([
    ['last-member', {}, '2.0.0 2.0.0 1.0.0'],
    ['last-member', { atOnce: 3 }, '2.0.0 2.0.0 1.0.0'],
    ['first-start', { atOnce: 3 }, '1.0.0 1.0.0 1.0.0'],
    ['release-command', {}, '1.0.0 1.0.0 1.0.0'],
  ] as const)('comes before %s with %j, holds no host and has no time limit', async (at, spec, runs) => {
    const world = await oldShop();
    const record = await pause(world, { ...oneWay(at), ...spec });
    await world.clock.pass(90_000);
    expect([world.runs(), floors(world)]).toEqual([runs, '- - -']);
    expect([...world.hosts.values()].map(({ heldBy }) => heldBy)).toEqual([null, null, null]);
    expect((await world.control.show('shop')).awaits).toBe('approval');
    expect(await world.until(await approve(world, record))).toMatchObject({ outcome: 'committed' });
    expect([world.runs(), floors(world)]).toEqual(['2.0.0 2.0.0 2.0.0', '2 2 2']);
  });

  it('comes before any process starts beside the old one', async () => {
    const world = await oldShop(beside);
    const record = await pause(world, { ...oneWay('last-member'), ...beside }, { canaryShare: 10, canaryMs: 1_000 });
    expect(world.calls.filter((call) => call.startsWith('startBeside'))).toEqual([]);
    expect(await world.until(await approve(world, record))).toMatchObject({ outcome: 'committed' });
  });

  it('comes before the releaseCommand, which starts only when the definition and every host have the floor', async () => {
    const world = await oldShop();
    const record = await pause(world, { ...oneWay('release-command'), ...migration });
    expect(world.calls.join()).not.toContain('startJob');
    const seen: unknown[] = [];
    intercept(world, 'h2', 'startJob', async () =>
      seen.push(floors(world), (await world.control.show('shop')).minimumVersion),
    );
    await world.until(await approve(world, record), () => seen.length > 0);
    expect(seen).toEqual(['2 2 2', '2']);
  });

  it('follows the canary, and resume passes only the canary', async () => {
    const world = await oldShop();
    const request = { ...world.upload('2.0.0', oneWay('last-member')), options: { canary: true } };
    const record = await world.until(await world.control.start(request), ({ waiting }) => waiting?.code === 'operator');
    await expect(approve(world, record)).rejects.toMatchObject({ detail: { seen: 'it has not reached that point' } });
    await world.updates.controlUpdate(record.id, 'resume', 'ann', '');
    await world.until(record, awaitsApproval);
    await expect(world.updates.controlUpdate(record.id, 'resume', 'ann', '')).rejects.toMatchObject({
      code: 'refused',
      detail: { next: expect.stringContaining('services approve shop') },
    });
  });

  it('comes before the last host that responds', async () => {
    const world = await oldShop();
    intercept(world, 'h1', 'commit', () => Object.assign(world.host('h3'), { online: false }));
    await pause(world, oneWay('last-member'));
    expect(world.runs()).toBe('2.0.0 1.0.0 1.0.0');
  });

  it('comes before the end if the last host has gone silent, so that no upgrade is committed without its floor', async () => {
    const world = await oldShop();
    const record = await pause(world, oneWay('last-member'));
    world.host('h3').online = false;
    await world.clock.pass(2_000);
    expect(await world.until(await approve(world, record))).toMatchObject({ outcome: 'committed' });
    expect([floors(world), (await world.control.show('shop')).minimumVersion]).toEqual(['2 2 -', '2']);
    world.host('h3').online = true;
    await world.clock.pass(30_000);
    expect([world.runs(), floors(world)]).toEqual(['2.0.0 2.0.0 2.0.0', '2 2 2']);
  });

  it.each([
    ['pause', { outcome: null, waiting: { seen: 'paused before the end' } }],
    ['abort', { outcome: 'failed', failure: { kind: 'operator' } }],
  ] as const)('obeys %s before the end, without a floor', async (action, expected) => {
    const world = await oldShop();
    const record = await pause(world, oneWay('last-member'));
    const tasks = (now: DeploymentRecord) => now.tasks.map((task) => ({ ...task, phase: 'committed' as const }));
    await world.deployments.journalOf('shop').request(record.id, (now) => withoutEvents({ ...now, tasks: tasks(now) }));
    await world.until(record, ({ waiting }) => waiting?.seen.startsWith('paused before the end,') === true);
    await world.updates.controlUpdate(record.id, action, 'ann', '');
    await world.clock.pass(5_000);
    expect((await world.control.show('shop')).awaits).toBe(action === 'pause' ? 'resume' : undefined);
    expect(await world.updates.getUpdate(record.id)).toMatchObject(expected);
    expect(floors(world)).toBe('- - -');
  });

  it('is announced by the plan and by a notification, and survives a change of leader', async () => {
    const world = await oldShop();
    const plan = await world.plan(world.upload('2.0.0', oneWay('last-member')));
    expect(plan.oneWay).toEqual({ below: '2', at: 'last-member' });
    expect(plan.notes.join()).toContain('pauses before the last host');
    const record = await pause(world, oneWay('last-member'));
    expect(deploymentPaused(record as DeploymentRecord)?.text).toMatch(/claudecluster services approve shop$/);
    world.elect('h2', 2);
    await world.until(record, (now) => now.leader === 'h2' && awaitsApproval(now));
    const ended = await world.until(await approve(world, record));
    expect(ended).toMatchObject({ outcome: 'committed', deployment: { oneWay: { approvedBy: 'bob' } } });
  });

  it.each([
    ['revert', '1.0.0 1.0.0 1.0.0'],
    ['abort', '2.0.0 2.0.0 1.0.0'],
  ] as const)('ends with %s, and leaves no floor', async (action, runs) => {
    const world = await oldShop();
    const record = await pause(world, oneWay('last-member'));
    await world.updates.controlUpdate(record.id, action, 'ann', '');
    await world.until(record);
    await world.clock.pass(15_000);
    expect([world.runs(), floors(world)]).toEqual([runs, '- - -']);
  });

  it('cannot be passed by the leader of a released version, which also reverts nothing past the floor', async () => {
    const { world, record } = await stranded();
    const fix = await world.control.start(world.upload('2.0.1'));
    const paused = await pause(await oldShop(), oneWay('last-member'));
    for (const one of [paused, record, fix]) expect(() => refuseNewerRecord(one, 'h2')).toThrow('newer build');
  });

  it('is left out if no version below runs', async () => {
    const world = fakeServices();
    expect(await world.deploy('2.0.0', oneWay('last-member'))).toMatchObject({ outcome: 'committed' });
    expect([floors(world), (await world.control.show('shop')).minimumVersion]).toEqual(['2 2 2', '2']);
  });
});

describe('the floor', () => {
  it('stops the deployment before its step if a host cannot record it', async () => {
    const world = await oldShop();
    intercept(world, 'h3', 'floor', () => Promise.reject(new ClusterError('refused', 'the disk is full')));
    const record = await world.until(await approve(world, await pause(world, oneWay('first-start'))));
    expect(record.failure?.seen).toContain('h3: the disk is full');
    expect(world.runs()).toBe('1.0.0 1.0.0 1.0.0');
  });

  it('must also be on that host before the deployment is repeated, which does not pause again', async () => {
    const world = await oldShop();
    let isFull = true;
    intercept(world, 'h3', 'floor', () => isFull && Promise.reject(new ClusterError('refused', 'the disk is full')));
    await world.until(await approve(world, await pause(world, oneWay('first-start'))));
    const again = world.upload('2.0.0', oneWay('first-start'));
    expect((await world.plan(again)).refusals).toMatchObject([{ code: 'minimum-version', nodeId: 'h3' }]);
    isFull = false;
    await world.clock.pass(10_000);
    expect(await world.run(again)).toMatchObject({ outcome: 'committed' });
  });

  it.each(['floor', 'activate'] as const)(
    'is completed by a leader that takes over at the command %s',
    async (command) => {
      const world = await oldShop();
      const record = await pause(world, oneWay('first-start'));
      const seen = new Set<string>();
      let isFirst = true;
      for (const nodeId of world.hosts.keys()) intercept(world, nodeId, 'activate', () => seen.add(floors(world)));
      intercept(world, 'h2', command, () => {
        if (!isFirst) return;
        isFirst = false;
        world.elect('h3', 2);
        throw new ClusterError('unavailable', 'the connection broke');
      });
      expect(await world.until(await approve(world, record))).toMatchObject({ outcome: 'committed', leader: 'h3' });
      expect([...seen]).toEqual(['2 2 2']);
    },
  );

  it('reaches a host that returns, even if that host is not deployed', async () => {
    const world = await oldShop();
    world.host('h3').online = false;
    world.host('h1').broken.add('2.0.0');
    await world.until(await approve(world, await pause(world, oneWay('first-start'))));
    world.host('h3').online = true;
    await world.clock.pass(15_000);
    expect([world.runs(), floors(world)]).toEqual(['unhealthy 1.0.0 1.0.0', '2 2 2']);
  });

  it('does not leave a host stopped whose old release could not start again', async () => {
    const world = await oldShop();
    world.host('h3').online = false;
    await world.until(await approve(world, await pause(world, oneWay('first-start'))));
    Object.assign(world.host('h3').instance('shop'), { floor: '2', stopped: true });
    world.host('h3').online = true;
    await world.clock.pass(30_000);
    expect(world.runs()).toBe('2.0.0 2.0.0 2.0.0');
  });

  it('reaches a new host before its first start', async () => {
    const world = await upgraded();
    const seen: unknown[] = [];
    intercept(world, 'h4', 'activate', () => seen.push(floors(world)));
    await world.clock.pass(15_000);
    expect(seen).toEqual(['2 2 2 2']);
  });

  it('refuses a rollback and a deployment below it, until the service is removed', async () => {
    const world = await upgraded();
    for (const request of [{ action: 'rollback' } as const, world.upload('1.9.0'), world.upload('latest')])
      expect((await world.plan(request)).refusals).toMatchObject([{ code: 'minimum-version', nodeId: null }]);
    await world.run({ action: 'remove' });
    await world.clock.pass(15_000);
    expect(await world.deploy('1.0.0')).toMatchObject({ outcome: 'committed' });
  });

  it('still lets a later release revert to one that is not below', async () => {
    const world = await upgraded();
    world.host('h2').broken.add('2.0.1');
    expect(await world.deploy('2.0.1', oneWay('first-start'))).toMatchObject({ outcome: 'reverted' });
  });

  it('refuses a revert once it is recorded', async () => {
    const world = await oldShop();
    const record = await approve(world, await pause(world, oneWay('last-member')));
    await world.until(record, ({ deployment }) => deployment?.floor === '2');
    await expect(world.updates.controlUpdate(record.id, 'revert', 'ann', '')).rejects.toMatchObject({
      code: 'refused',
    });
  });

  it('keeps watch from rolling back', async () => {
    const world = await upgraded({ watchMs: 60_000 });
    const { services } = world.host('h1').node('h1');
    world.host('h1').info = { services: { shop: { ...services?.shop, restarts: 9 } as never } };
    await world.clock.pass(10_000);
    expect((await world.control.show('shop')).notes?.join()).toMatch(
      /1.0.0 is below the minimum version 2. Deploy a fixed release$/,
    );
  });

  it('is known to the texts about a watch, also after a fix that replaces no version below', async () => {
    const world = await oldShop();
    world.host('h3').broken.add('2.0.0');
    await world.until(await approve(world, await pause(world, oneWay('last-member'))));
    const effectOf = async (version: string) => {
      const record = await world.deploy(version, { watchMs: 60_000 });
      const now = await world.control.show('shop');
      return [now.watchOnlyNotifies, paint(deployResultLines(record, { now }).at(-1) ?? [], false)];
    };
    expect(await effectOf('2.0.1')).toEqual([true, expect.stringContaining('a failure sends a notification')]);
    expect(await effectOf('2.0.2')).toEqual([undefined, expect.stringContaining('a failure rolls it back')]);
  });

  it.each([
    ['is restored from the hosts into a definition from a backup', null, '2'],
    ['is not raised by a host otherwise, which refuses only for itself', 0, undefined],
  ])('%s', async (_, generation, floor) => {
    const world = await oldShop();
    const { definition } = await readDefinition(world.memory.store, 'shop');
    if (definition) await world.memory.store.txn([], [definitionOp({ ...definition, generation })]);
    world.host('h2').instance('shop').floor = '2';
    await world.clock.pass(10_000);
    expect((await world.control.show('shop')).minimumVersion).toBe(floor);
    const { refusals } = await world.plan(world.upload('1.1.0'));
    expect(refusals).toMatchObject([{ code: 'minimum-version', nodeId: floor ? null : 'h2' }]);
  });
});

describe('a release that fails', () => {
  it('is reverted as usual before the moment', async () => {
    const world = await oldShop();
    world.host('h2').broken.add('2.0.0');
    expect(await world.deploy('2.0.0', oneWay('last-member'))).toMatchObject({ outcome: 'reverted' });
    expect([world.runs(), floors(world)]).toEqual(['1.0.0 1.0.0 1.0.0', '- - -']);
  });

  it('stays on all changed hosts after the moment, and the operator is told which', async () => {
    const world = await oldShop();
    world.host('h3').broken.add('2.0.0');
    const record = await world.until(await approve(world, await pause(world, oneWay('last-member'))));
    expect(record).toMatchObject({ outcome: 'failed', revertBegun: false, failure: { nodeId: 'h3', kept: true } });
    expect(record.deployment?.blocked).toBe(true);
    expect(deploymentEnded(record as DeploymentRecord).map(({ text }) => text)).toContainEqual(
      expect.stringContaining('nothing was reverted: h1, h2, h3 have 2.0.0. Next: deploy a fixed release'),
    );
    world.calls.length = 0;
    await world.clock.pass(30_000);
    expect([world.runs(), world.calls]).toEqual(['2.0.0 2.0.0 unhealthy', []]);
  });

  it.each([
    ['damaged', { damage: 'a file has different content' }, undefined],
    ['intact', {}, true],
  ])('waits for the hash of a kept release that turns out %s before it blames it', async (_, verdict, blocked) => {
    const world = await oldShop();
    const host = world.host('h1');
    host.broken.add('2.0.0');
    host.verdict = { verifying: true };
    const record = await approve(world, await pause(world, oneWay('first-start')));
    const hashing = await world.until(record, ({ waiting }) => waiting?.seen.includes('hashing') === true);
    expect(hashing.deployment?.blocked).toBeUndefined();
    host.verdict = verdict;
    expect((await world.until(record)).deployment?.blocked).toBe(blocked);
  });

  it('is repeated with --again if it is blocked, as the advice says', async () => {
    const { record } = await stranded();
    expect(record.operatorMust).toMatch(/the same one once more with `claudecluster deploy --again`$/);
  });

  it('is repeated without --again if its copy was damaged, as the advice says', async () => {
    const world = await oldShop();
    const host = world.host('h1');
    host.broken.add('2.0.0');
    host.verdict = { verifying: true };
    const record = await approve(world, await pause(world, oneWay('first-start')));
    await world.until(record, ({ waiting }) => waiting?.seen.includes('hashing') === true);
    host.verdict = { damage: 'a file has different content' };
    expect((await world.until(record)).operatorMust).toMatch(
      /Next: run `claudecluster deploy` again, and check the disk of that host$/,
    );
    expect((await world.control.show('shop')).notes?.[0]).toMatch(
      /once more with `claudecluster deploy`. A blocked release needs `--again`$/,
    );
    host.broken.clear();
    host.verdict = {};
    expect(await world.deploy('2.0.0', oneWay('first-start'))).toMatchObject({ outcome: 'committed' });
    expect(world.runs()).toBe('2.0.0 2.0.0 2.0.0');
  });

  it('is not announced as a rollback after the moment', async () => {
    const record = (await stranded()).record as DeploymentRecord;
    const step = { kind: 'rollback', nodeId: 'h1', failure: { seen: 'exit code 1' } } as DeploymentStep;
    expect(deploymentWords.stepEvent?.(record, step, 'trial')).toBe('end the trial of h1: exit code 1');
  });

  it('stops the deployment after the moment even on a host that was down before', async () => {
    const world = await oldShop();
    world.host('h1').broken.add('1.0.0').add('2.0.0');
    await world.until(await approve(world, await pause(world, oneWay('first-start'))));
    expect(world.runs()).toBe('unhealthy 1.0.0 1.0.0');
  });

  it('leaves old processes running: restart and start are refused, and secrets pass those hosts', async () => {
    const { world, record } = await stranded();
    expect(record.operatorMust).toContain('h1 has 2.0.0; h2, h3 have 1.0.0, which does not start again');
    expect((await world.control.show('shop')).notes).toEqual([
      expect.stringContaining('has not finished'),
      'the release on h2, h3 is below 2, and does not start again',
    ]);
    expect((await world.plan({ action: 'restart' })).refusals.map(({ nodeId }) => nodeId)).toEqual(['h2', 'h3']);
    expect((await world.plan({ action: 'start' })).refusals).toMatchObject([{ code: 'minimum-version' }]);
    const recipients = await world.control.recipients('shop');
    const keys = Object.fromEntries(recipients.map(({ publicKey }) => [publicKey, 'k'.repeat(107)]));
    const set = [{ name: 'A', box: 'b'.repeat(64), keys }];
    const secrets = await world.plan({ action: 'secrets', secrets: { set, remove: [] } });
    expect(secrets.order.map(({ does }) => does)).toEqual(['change', 'nothing', 'nothing']);
  });

  it('warns in the plan of a stop that the old processes do not start again', async () => {
    const { world } = await stranded();
    expect((await world.plan({ action: 'stop' })).notes).toEqual([
      'the release on h2, h3 is below the minimum version, so it does not start again',
    ]);
  });

  it('makes the leader try no catch-up, because the committed release cannot start', async () => {
    const { world } = await stranded();
    const { definition } = await readDefinition(world.memory.store, 'shop');
    const members = ['h1', 'h2', 'h3'].map((nodeId) => world.host(nodeId).node(nodeId));
    expect(definition && [findCorrection({ definition, members, generation: 0, mayTry: () => true })]).toEqual([null]);
  });

  it('is replaced by its fix without a second approval', async () => {
    const { world } = await stranded();
    expect(await world.deploy('2.0.1', oneWay('first-start'))).toMatchObject({ outcome: 'committed' });
    expect(world.runs()).toBe('2.0.1 2.0.1 2.0.1');
    expect((await world.control.show('shop')).notes).toBeUndefined();
  });

  it('is not reverted to when its fix fails on a host below the floor', async () => {
    const { world } = await stranded();
    world.host('h3').broken.add('2.0.1');
    expect(await world.deploy('2.0.1')).toMatchObject({ outcome: 'failed', revertBegun: false });
    expect(world.runs()).toBe('2.0.1 2.0.1 unhealthy');
  });
});
