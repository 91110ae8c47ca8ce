import { describe, expect, it } from 'vitest';
import { intercept, runningShop, type World } from '../../../test/support/fake-services.ts';
import type { UpdateRecord } from '../../cluster/update/record.ts';
import { ClusterError } from '../../errors.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import { describeBreakage, describeFailingPages, workedOn } from '../model/pages.ts';
import { deploymentEnded } from '../notifications/service-drafts.ts';

const port = 3000;
const migrates = { releaseCommand: ['migrate'] };
const answer = (world: World, pageStatus: number, hasPages = true): void => {
  for (const host of world.hosts.values()) Object.assign(host, { pageStatus, hasPages });
};
const drafts = (record: UpdateRecord) => deploymentEnded(record as Parameters<typeof deploymentEnded>[0]);

/** Returns when the job of version 2 has ended. */
async function afterJob(world: World, spec: Partial<ServiceSpec> = migrates, state = 'succeeded') {
  const job = () => [...world.hosts.values()].flatMap(({ jobs }) => [...jobs.values()])[0];
  const record = await world.until(
    await world.control.start(world.upload('2', { port, ...spec })),
    () => job() !== undefined,
  );
  Object.assign(job() ?? {}, { state });
  return record;
}

/** Version 2 crashes everywhere, by default when it gets a request for `/`. */
function crash(world: World, { id }: UpdateRecord, lostPage = '/'): void {
  for (const host of world.hosts.values()) {
    host.broken.add('2');
    host.findings.smoke = { updateId: id, state: 'running', lostPage };
  }
}

describe('a page that worked before the migration', () => {
  it('and fails with both releases calls for an operator and blocks nothing, also under other leaders', async () => {
    const world = await runningShop({ port });
    const started = await afterJob(world);
    crash(world, started);
    answer(world, 500, false);
    world.elect('h2', 2);
    await world.until(started, ({ waiting }) => waiting?.code === 'pages');
    world.elect('h3', 3);
    answer(world, 500);
    const record = await world.until(started);
    expect([record.outcome, record.deployment?.blocked, world.runs()]).toEqual(['rolled-back', undefined, '1 1 1']);
    expect(drafts(record).at(-1)).toMatchObject({
      type: 'deployment.action-required',
      text: expect.stringContaining('shop has been failing since the migration of 2: GET / worked before it'),
    });
    const snapshots = [{ nodeId: 'h2', id: 'ab'.repeat(32) }];
    const deployment = record.deployment && { ...record.deployment, snapshots };
    expect(describeBreakage({ ...record, deployment })).toContain('The snapshot from before it is abababab of h2');
  });

  it('blocks nothing if the host forgets its smoke test after the rollback', async () => {
    const world = await runningShop({ port });
    const started = await afterJob(world);
    await world.until(started, ({ waiting }) => waiting?.code === 'stability');
    answer(world, 500);
    const host = world.host('h1');
    host.findings.smoke = { updateId: started.id, state: 'failed', lostPage: '/' };
    host.instance('shop').starts += 1;
    intercept(world, 'h1', 'rollback', () => delete host.findings.smoke);
    const { deployment, operatorMust } = await world.until(started);
    expect([deployment?.blocked, operatorMust]).toEqual([undefined, expect.stringContaining('since the migration')]);
  });

  it('blocks nothing if no host can request it from the previous release', async () => {
    const world = await runningShop({ port });
    const started = await afterJob(world);
    crash(world, started);
    for (const nodeId of world.hosts.keys())
      intercept(world, nodeId, 'pages', () => Promise.reject(new ClusterError('unavailable', 'off')));
    const record = await world.until(started);
    expect([record.outcome, record.deployment?.blocked]).toEqual(['rolled-back', undefined]);
    expect(drafts(record)[0]?.text).toContain('shop may be failing after the migration');
    expect(drafts(record)[0]?.data).not.toHaveProperty('pages');
  });

  it.each([
    ['calls for an operator if the previous release fails it too', 500, true],
    ['does not blame the migration if the previous release answers', 200, false],
    ['does not blame the migration if the previous release is down', null, false],
  ])('and fails during a fault of the host %s', async (_, pageStatus, isBlamed) => {
    const world = await runningShop({ port });
    const started = await afterJob(world);
    crash(world, started);
    const excuse = { code: 'reboot', seen: 'the host rebooted during the trial', next: 'deploy again' };
    for (const host of world.hosts.values()) Object.assign(host, { excuse, pageStatus });
    const { deployment, operatorMust } = await world.until(started);
    expect([deployment?.blocked, operatorMust !== null]).toEqual([undefined, isBlamed]);
  });

  it('blocks a release that fails it alone', async () => {
    const world = await runningShop({ port });
    const started = await afterJob(world);
    crash(world, started);
    expect(await world.until(started)).toMatchObject({ operatorMust: null, deployment: { blocked: true } });
  });

  it('is blamed on the migration if a one-way upgrade has left no previous release to ask', async () => {
    const world = await runningShop({ port, hosts: { names: ['h1'], roles: [] } });
    const started = await afterJob(world, { ...migrates, hosts: { names: ['h1'], roles: [] } });
    world.host('h1').instance('shop').floor = '2';
    crash(world, started);
    answer(world, 500);
    const record = await world.until(started);
    expect([record.deployment?.blocked, record.operatorMust]).toEqual([
      undefined,
      expect.stringContaining('cannot roll back'),
    ]);
  });

  it('is blamed on the migration if the previous release has ended, and may not start again', async () => {
    const world = await runningShop({ port });
    const started = await afterJob(world);
    crash(world, started);
    const record = await world.until(started);
    const unanswered = { ...record.deployment, pages: { ...record.deployment?.pages, after: [] } };
    const breakageWith = (floor?: string) =>
      describeBreakage({ ...record, deployment: { ...unanswered, floor } as UpdateRecord['deployment'] });
    expect(breakageWith('2')).toContain('fails on h1, which cannot roll back');
    expect(breakageWith()).toBeNull();
  });

  it('stops the deployment at a host that the migration has made unhealthy', async () => {
    const world = await runningShop({ port });
    const started = await afterJob(world);
    crash(world, started);
    for (const nodeId of ['h1', 'h3']) world.host(nodeId).broken.clear();
    Object.assign(world.host('h2'), { pageStatus: 500 }).broken.add('1');
    expect(await world.until(started)).toMatchObject({ outcome: 'rolled-back', operatorMust: expect.any(String) });
  });

  it('is not demanded from a host on which it failed, nor from one that was not asked', async () => {
    const world = await runningShop({ port });
    world.host('h3').pageStatus = 500;
    const { deployment } = await afterJob(world);
    expect(['h1', 'h3', 'h4'].map((nodeId) => deployment && workedOn(deployment, nodeId).length)).toEqual([1, 0, 0]);
  });
});

describe('pages that fail at the end only cause a warning', () => {
  it.each([
    ['a failed migration', migrates, 'failed', 'failed'],
    ['a release that fails otherwise', migrates, 'succeeded', 'rolled-back'],
    ['an afterCommand', { afterCommand: ['clean'] }, 'succeeded', 'committed'],
  ])('after %s', async (_, spec, state, outcome) => {
    const world = await runningShop({ port });
    const started = await afterJob(world, spec, state);
    if (outcome === 'rolled-back') crash(world, started, '/unknown');
    answer(world, 500);
    const record = await world.until(started);
    expect(record).toMatchObject({ outcome, operatorMust: null });
    expect(record.deployment?.blocked === true).toBe(outcome === 'rolled-back');
    expect(drafts(record)[0]?.text).toMatch(/shop is failing after the \w+: GET \/ got status 500 on h/);
  });

  it('after a migration before which no host could request them', async () => {
    const world = await runningShop({ port });
    let isBooting = true;
    for (const nodeId of world.hosts.keys())
      intercept(world, nodeId, 'pages', () => isBooting && Promise.reject(new ClusterError('unavailable', 'off')));
    const started = await afterJob(world);
    isBooting = false;
    answer(world, 500);
    expect(describeFailingPages(await world.until(started))).toContain('shop is failing after the migration');
  });

  it.each([migrates, { afterCommand: ['clean'] }])(
    'after a rollback across %j, even if they crash it',
    async (spec) => {
      const world = await runningShop({ port });
      await world.until(await afterJob(world, spec));
      answer(world, 500);
      intercept(world, 'h1', 'pages', () => world.host('h1').broken.add('1'));
      const record = await world.run({ action: 'rollback' });
      expect(record).toMatchObject({ outcome: 'committed', operatorMust: null });
      expect(describeFailingPages(record)).toContain('failing after the rollback');
    },
  );
});

it.each(['usage', 'unavailable'] as const)('a host whose pages end with %s holds up no migration', async (code) => {
  const world = await runningShop({ port });
  intercept(world, 'h2', 'pages', () => Promise.reject(new ClusterError(code, 'no')));
  const { outcome, deployment } = await world.until(await afterJob(world));
  expect([outcome, deployment?.pages?.before?.length]).toEqual(['committed', 2]);
});

it('a revert overtakes the requests at the end', async () => {
  const world = await runningShop({ port });
  const started = await afterJob(world, { afterCommand: ['clean'] });
  answer(world, 200, false);
  await world.until(started, ({ waiting }) => waiting?.code === 'pages');
  await world.updates.controlUpdate(started.id, 'revert', 'ann', '');
  answer(world, 200);
  expect([(await world.until(started)).outcome, world.runs()]).toEqual(['reverted', '1 1 1']);
});
