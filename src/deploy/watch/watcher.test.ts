import { describe, expect, it } from 'vitest';
import { fakeServices, intercept, type World } from '../../../test/support/fake-services.ts';
import { keys } from '../../base/store-keys.ts';
import { append } from '../../cluster/notifications/outbox.ts';
import { ClusterError } from '../../errors.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import { defaultErrorLimits } from '../../ports/traffic.ts';
import { readDefinition } from '../model/definition.ts';
import { automaticRollback } from '../notifications/service-drafts.ts';
import type { DeployOptions, DeployRequest } from '../service-api.ts';
import { beginRollback } from './state.ts';
import { judgeRequests } from './verdict.ts';

const tally = (failures: number, requests: number) => ({ requests, failures });
const site: Partial<ServiceSpec> = { v: 2, domain: ['shop.test'], watchMs: 600_000 };
const hashOf = (world: World, version: string, more = {}) => world.upload(version, { ...site, ...more }).release ?? '';

/** Version 2 is watched. Version 1 failed 1 % of its requests on h1 and h2, and `onH3` of 1,000 there. */
async function watched(more: Partial<ServiceSpec> = {}, options: DeployOptions = {}, onH3 = 10): Promise<World> {
  const world = fakeServices();
  await append(
    world.memory.store,
    null,
    { update: { id: '', after: 0, ended: true }, told: {}, members: null },
    [],
    '',
  );
  await world.deploy('1', site);
  for (const [nodeId, host] of world.hosts)
    Object.assign(host.findings, {
      requests: { seen: tally(0, 0), before: { ...tally(nodeId === 'h3' ? onH3 : 10, 1_000), waiting: 20 } },
    });
  const record = await world.control.start({ ...world.upload('2', { ...site, ...more }), options });
  if (more.afterCommand) {
    const jobs = () => [...world.hosts.values()].flatMap((host) => [...host.jobs.values()]);
    await world.until(record, () => jobs().length > 0);
    for (const job of jobs()) job.state = 'succeeded';
  }
  expect((await world.until(record)).outcome).toBe('committed');
  return world;
}

/** The hosts report that these releases fail a fifth of 200 requests. */
function fail(world: World, releases: string[], nodeIds = ['h1', 'h2', 'h3']): void {
  for (const nodeId of nodeIds)
    world.host(nodeId).requests = ({ release }) => {
      const seen = tally(releases.includes(release) ? 40 : 0, 200);
      return { seen, lastMinute: seen, before: tally(0, 0) };
    };
}

/** The heartbeat of the host shows a crash loop while it has one of these versions. */
function crash(world: World, nodeId: string, versions: string[]): void {
  const host = world.host(nodeId);
  const node = host.node.bind(host);
  host.node = (name) => {
    const info = node(name);
    const shop = info.services?.shop;
    if (shop && versions.includes(shop.version)) Object.assign(shop, { restarts: 3, lastCrash: 'exit code 1' });
    return info;
  };
}

async function secretFor(world: World) {
  const keys = (await world.control.recipients('shop')).map(({ publicKey }) => [publicKey, 'k'.repeat(107)]);
  return { name: 'A', box: 'b'.repeat(64), keys: Object.fromEntries(keys) };
}

const blocked = async (world: World) =>
  (await world.control.show('shop')).releases.flatMap(({ version, blocked }) => (blocked ? version : []));
const notified = async (world: World) =>
  (await world.memory.store.list(keys.notices.outbox))
    .map(({ value }) => JSON.parse(value))
    .filter(({ type }) => type.startsWith('deployment'));

describe('a watched release', () => {
  it.each([
    ['is rolled back if it cuts responses', { cut: 80 }, '1 1 1'],
    ['is rolled back if its visitors give up', { abandoned: 200 }, '1 1 1'],
    ['is rolled back if it hangs', { waiting: 200 }, '1 1 1'],
    ['stays if the long polls of all hosts move to one', { waiting: 70 }, '2 2 2'],
    ['stays if it responds with 404', { clientErrors: 200 }, '2 2 2'],
  ])('%s', async (_, outcomes, runs) => {
    const world = await watched();
    const seen = { ...tally(0, 200), ...outcomes };
    world.host('h1').requests = () => ({ seen, lastMinute: seen, before: tally(0, 0) });
    await world.clock.pass(30_000);
    expect(world.runs()).toBe(runs);
  });

  it('is rolled back and blocked when it fails requests, also by the next leader, and the history says why', async () => {
    const world = await watched();
    expect((await world.control.show('shop')).watchedUntil).toBeDefined();
    world.elect('h2', 2);
    fail(world, [hashOf(world, '2')]);
    await world.clock.pass(30_000);
    const { deployments, watchedUntil } = await world.control.show('shop');
    expect([world.runs(), await blocked(world), watchedUntil]).toEqual(['1 1 1', ['2'], undefined]);
    const why = '120 of 600 requests got 5xx (20 %; 1: 1 %)';
    expect(deployments[0]).toMatchObject({ action: 'rollback', automatic: { updateId: deployments[1]?.id, why } });
    const record = await world.deployments.journalOf('shop').get(deployments[0]?.id ?? '');
    expect(record && automaticRollback(record)).toMatchObject([{ text: expect.stringContaining(why) }]);
  });

  it('is rolled back when it crashes in a loop, also without a domain', async () => {
    const world = fakeServices();
    for (const version of ['1', '2']) await world.deploy(version, { v: 2, watchMs: 60_000 });
    crash(world, 'h2', ['2']);
    await world.clock.pass(30_000);
    expect([world.runs(), await blocked(world)]).toEqual(['1 1 1', ['2']]);
    expect(world.calls).not.toContain('requests h1');
  });

  it('is rolled back without a block if the copy that crashes is damaged', async () => {
    const world = await watched();
    crash(world, 'h2', ['2']);
    const node = world.host('h2').node;
    world.host('h2').node = (name) => {
      const info = node(name);
      Object.assign(info.services?.shop ?? {}, { damaged: [hashOf(world, '2')] });
      return info;
    };
    await world.clock.pass(30_000);
    expect([world.runs(), await blocked(world)]).toEqual(['1 1 1', []]);
  });

  it.each([
    ['h2', [], 'not blocked (h2: the disk is full)'],
    ['h3', ['2'], 'That release is blocked'],
  ])('that crashes on h2, while %s reports an external cause, blocks %j', async (nodeId, versions, text) => {
    const world = await watched();
    crash(world, 'h2', ['2']);
    Object.assign(world.host(nodeId).findings, { crashExcuse: 'the disk is full' });
    await world.clock.pass(30_000);
    expect([world.runs(), await blocked(world)]).toEqual(['1 1 1', versions]);
    const { deployments } = await world.control.show('shop');
    const record = await world.deployments.journalOf('shop').get(deployments[0]?.id ?? '');
    expect(record && automaticRollback(record)[0]?.text).toContain(text);
  });

  it('is not blocked if the host that crashes cannot be asked for the cause', async () => {
    const world = await watched();
    crash(world, 'h2', ['2']);
    intercept(world, 'h2', 'report', () => Promise.reject(new ClusterError('unavailable', 'off')));
    await world.clock.pass(120_000);
    expect([world.runs(), await blocked(world)]).toEqual(['1 2 1', []]);
  });

  it('stays once its time is over, and then costs no request', async () => {
    const world = await watched({ watchMs: 10_000 });
    await world.clock.pass(15_000);
    fail(world, [hashOf(world, '2', { watchMs: 10_000 })]);
    world.calls.length = 0;
    await world.clock.pass(30_000);
    expect([
      world.runs(),
      world.calls.filter((call) => call.startsWith('requests')),
      (await world.control.show('shop')).watchedUntil,
    ]).toEqual(['2 2 2', [], undefined]);
  });

  it('is compared on each host with the previous release on that host', async () => {
    const world = await watched({}, {}, 150);
    world.host('h3').requests = () => ({ seen: tally(400, 2_000), lastMinute: tally(0, 0), before: tally(0, 0) });
    world.host('h1').requests = () => ({ seen: tally(0, 9_000), lastMinute: tally(0, 0), before: tally(0, 0) });
    await world.clock.pass(30_000);
    expect(world.runs()).toBe('2 2 2');
  });

  it('ignores a node that reports the release without being a host', async () => {
    const world = await watched({ hosts: { names: ['h1', 'h2'], roles: [] } });
    const release = hashOf(world, '2', { hosts: { names: ['h1', 'h2'], roles: [] } });
    const shop = { release, version: '2', state: 'healthy', restarts: 9 } as const;
    world.host('w').info = { role: 'worker', status: 'draining', services: { shop } };
    await world.clock.pass(30_000);
    expect([world.runs(), await blocked(world)]).toEqual(['2 2 absent absent', []]);
  });

  it('only causes one notification if it has an afterCommand', async () => {
    const world = await watched({ afterCommand: ['drop'] });
    crash(world, 'h1', ['2']);
    await world.clock.pass(30_000);
    const text = expect.stringContaining('not rolled back, because it has an afterCommand');
    expect([world.runs(), await blocked(world)]).toEqual(['2 2 2', []]);
    expect(await notified(world)).toMatchObject([{ type: 'deployment.watch-failed', text }]);
    expect((await world.control.show('shop')).notes).toContainEqual(text);
  });

  it('only causes a notification after --accept-breaking, also after a restart', async () => {
    const world = await watched({}, { acceptBreaking: true });
    await world.run({ action: 'restart' });
    expect((await world.control.show('shop')).watchOnlyNotifies).toBe(true);
    crash(world, 'h1', ['2']);
    await world.clock.pass(30_000);
    const text = expect.stringContaining('not rolled back, because it was deployed with --accept-breaking');
    expect([world.runs(), await blocked(world)]).toEqual(['2 2 2', []]);
    expect(await notified(world)).toMatchObject([{ type: 'deployment.watch-failed', text }]);
  });

  it('is rolled back if only the deployment before it had --accept-breaking', async () => {
    const world = await watched({}, { acceptBreaking: true });
    await world.deploy('3', site);
    crash(world, 'h1', ['3']);
    await world.clock.pass(30_000);
    expect(world.runs()).toBe('2 2 2');
  });

  it('gets no note in its plan', async () => {
    const world = await watched();
    expect((await world.plan(world.upload('3', site))).notes.join()).not.toContain('watch');
  });

  it('promises no rollback if the previous release needs the domain that it removes', async () => {
    const world = fakeServices();
    await world.deploy('1', { ...site, port: null });
    const plain = { v: 2 as const, port: 3000, watchMs: 600_000 };
    await world.deploy('2', plain);
    expect((await world.control.show('shop')).watchOnlyNotifies).toBe(true);
    crash(world, 'h1', ['2']);
    await world.clock.pass(30_000);
    expect((await world.control.show('shop')).notes?.join()).toContain('because 1 would get no requests');
  });

  it('causes a notification if its rollback is refused', async () => {
    const world = await watched();
    const previous = hashOf(world, '1');
    for (const host of world.hosts.values()) host.instance('shop').staged.delete(previous);
    crash(world, 'h1', ['2']);
    await world.clock.pass(30_000);
    expect(await notified(world)).toMatchObject([{ text: expect.stringContaining('refused (no-way-back)') }]);
  });

  it('causes a notification if its rollback cannot begin until the time is over', async () => {
    const world = await watched({ watchMs: 10_000 });
    world.deployments.journalOf('shop').create = () => Promise.reject(new ClusterError('update-running', 'busy'));
    crash(world, 'h1', ['2']);
    await world.clock.pass(5_000);
    expect(await notified(world)).toEqual([]);
    await world.clock.pass(30_000);
    expect(await notified(world)).toMatchObject([{ text: expect.stringContaining('refused (update-running)') }]);
  });

  it('is still watched after a restart and after a deployment that failed', async () => {
    const world = await watched();
    await world.run({ action: 'restart' });
    world.host('h1').broken.add('3');
    await world.deploy('3', site);
    crash(world, 'h1', ['2']);
    await world.clock.pass(30_000);
    expect(world.runs()).toBe('1 1 1');
  });

  it('is not rolled back for the requests that failed while a later release was tried', async () => {
    const world = await watched();
    world.host('h1').broken.add('3');
    await world.clock.pass(5_000);
    const failedAtMs = world.clock.nowMs();
    await world.deploy('3', site);
    for (const host of world.hosts.values())
      host.requests = ({ forMs }) => {
        const seen = tally(world.clock.nowMs() - forMs <= failedAtMs ? 40 : 0, 200);
        return { seen, lastMinute: seen, before: tally(0, 0) };
      };
    await world.clock.pass(30_000);
    expect(world.runs()).toBe('2 2 2');
  });

  it.each([
    ['revert', '2 2 2', true],
    ['abort', '3 2 2', false],
  ] as const)('after a failure with %s, which leaves %s, is watched: %s', async (onFailure, runs, isWatched) => {
    const world = await watched();
    world.host('h2').broken.add('3');
    await world.until(await world.control.start({ ...world.upload('3', { v: 2 }), options: { onFailure } }));
    const { watchedUntil } = await world.control.show('shop');
    expect([world.runs(), watchedUntil !== undefined]).toEqual([runs, isWatched]);
  });

  it.each<[string, (world: World) => Promise<unknown>]>([
    [
      'a deployment of the same release with --ignore-errors',
      (world) => world.run({ action: 'deploy', release: hashOf(world, '2'), options: { ignoreErrors: true } }),
    ],
    ['a stop', (world) => world.run({ action: 'stop' })],
    ['a rollback', (world) => world.run({ action: 'rollback' })],
    [
      'new secrets',
      async (world) => world.run({ action: 'secrets', secrets: { set: [await secretFor(world)], remove: [] } }),
    ],
    ['a release without `watch`', (world) => world.deploy('3', { v: 2, domain: ['shop.test'] })],
  ])('is no longer watched after %s', async (_, change) => {
    const world = await watched();
    expect(await change(world)).toMatchObject({ outcome: 'committed' });
    expect((await world.control.show('shop')).watchedUntil).toBeUndefined();
  });

  it('is named in the plans that end its watch', async () => {
    const world = await watched();
    const secrets = { set: [await secretFor(world)], remove: [] };
    const notesOf = async (change: Pick<DeployRequest, 'action' | 'secrets'>): Promise<string> =>
      (await world.control.plan({ service: 'shop', by: '', isOperator: true, ...change })).notes.join();
    expect(await notesOf({ action: 'secrets', secrets })).toContain('This ends the watch');
    expect(await notesOf({ action: 'stop' })).toContain('This ends the watch');
    expect(await notesOf({ action: 'restart' })).not.toContain('watch');
  });

  it('is not rolled back for the requests that wrong secrets have failed on their trial', async () => {
    const world = await watched();
    const secrets = { set: [await secretFor(world)], remove: [] };
    const record = await world.control.start({ service: 'shop', action: 'secrets', secrets, by: '', isOperator: true });
    world.host('h1').broken.add(record.deployment?.secrets?.revision ?? '');
    fail(world, [hashOf(world, '2')]);
    expect((await world.until(record)).outcome).not.toBe('committed');
    await world.clock.pass(30_000);
    expect([world.runs(), await blocked(world)]).toEqual(['2 2 2', []]);
  });

  it('cannot be rolled back twice, or for the verdict on another deployment', async () => {
    const world = await watched();
    const read = async () => (await readDefinition(world.memory.store, 'shop')).definition;
    const before = await read();
    crash(world, 'h1', ['2']);
    await world.clock.pass(30_000);
    const after = await read();
    const record = await world.deployments.journalOf('shop').get(after?.last?.id ?? '');
    if (record === null || before?.watch === undefined) throw new Error('no rollback');
    const other = { ...before, watch: { ...before.watch, updateId: 'x' } };
    expect(beginRollback(before, record)).not.toBeNull();
    expect(() => beginRollback(after, record)).toThrow('no longer watched');
    expect(() => beginRollback(other, record)).toThrow();
  });
});

describe('a watch that a fault has interrupted until its end', () => {
  const faults: [string, (world: World, lasts: boolean) => void][] = [
    ['no leader', ({ alone }, lasts) => (lasts ? Object.assign(alone, { hasLease: false }) : alone.electAgain())],
    [
      'no host',
      ({ hosts }, lasts) => {
        for (const host of hosts.values()) host.online = !lasts;
      },
    ],
    [
      'no healthy process',
      ({ hosts }, lasts) => {
        for (const host of hosts.values()) host.broken = new Set(lasts ? ['2'] : []);
      },
    ],
  ];
  describe.each(faults)('with %s', (_, setFault) => {
    it.each([
      ['judges the release after the recovery', 120_000, 10_000, '1 1 1'],
      ['then lasts no longer than `watch`', 120_000, 40_000, '2 2 2'],
      ['is over an hour later', 3_700_000, 0, '2 2 2'],
    ])('%s', async (_, faultMs, worksMs, runs) => {
      const world = await watched({ watchMs: 30_000 });
      await world.clock.pass(5_000);
      setFault(world, true);
      await world.clock.pass(faultMs);
      setFault(world, false);
      await world.clock.pass(worksMs);
      crash(world, 'h1', ['2']);
      await world.clock.pass(30_000);
      expect(world.runs()).toBe(runs);
    });
  });
});

describe('an automatic rollback', () => {
  const obstacles: [string, (world: World, lasts: boolean) => void][] = [
    ['is refused', (world, lasts) => Object.assign(world.host('h1').facts, { envProblem: lasts ? 'unreadable' : '' })],
    [
      'fails because of its host',
      (world, lasts) =>
        Object.assign(world.host('h1'), {
          broken: new Set(lasts ? ['1'] : []),
          excuse: lasts ? { code: 'disk', seen: 'the disk is full', next: 'free up space' } : null,
        }),
    ],
  ];
  describe.each(obstacles)('that %s', (_, setObstacle) => {
    const hindered = async (forMs: number): Promise<World> => {
      const world = await watched();
      setObstacle(world, true);
      crash(world, 'h1', ['2']);
      await world.clock.pass(forMs);
      setObstacle(world, false);
      return world;
    };

    it('is retried once the host has recovered, also by the next leader', async () => {
      const world = await hindered(80_000);
      expect((await world.control.show('shop')).notes?.join()).toContain('retries the automatic rollback');
      world.elect('h2', 2);
      await world.clock.pass(200_000);
      const { notes = [] } = await world.control.show('shop');
      expect([world.runs(), await blocked(world), notes]).toEqual(['1 1 1', ['2'], []]);
      expect((await notified(world)).length).toBeLessThanOrEqual(1);
    });

    it('is left to the operator after 30 minutes and few deployments', async () => {
      const world = await hindered(1_830_000);
      await world.clock.pass(1_800_000);
      const { deployments, notes = [] } = await world.control.show('shop');
      expect([world.runs(), notes.join().includes('retries')]).toEqual(['2 2 2', false]);
      expect(deployments.filter(({ automatic }) => automatic).length).toBeLessThanOrEqual(6);
    });

    it('is not retried after `deploy --ignore-errors`', async () => {
      const world = await hindered(80_000);
      await world.run({ ...world.upload('2', site), options: { ignoreErrors: true } });
      await world.clock.pass(200_000);
      expect(world.runs()).toBe('2 2 2');
    });
  });

  it.each(['abort', 'revert'] as const)('is not retried after an operator has asked to %s it', async (action) => {
    const world = await watched();
    intercept(world, 'h1', 'activate', async (request) => {
      await world.updates.controlUpdate((request as { updateId: string }).updateId, action, 'ann', '').catch(() => {});
    });
    crash(world, 'h1', ['2']);
    await world.clock.pass(200_000);
    expect((await world.control.show('shop')).deployments.filter(({ automatic }) => automatic)).toHaveLength(1);
  });
});

it('a first release, and one with --ignore-errors, are not watched', async () => {
  const first = fakeServices();
  await first.deploy('1', site);
  for (const world of [first, await watched({}, { ignoreErrors: true })])
    expect((await world.control.show('shop')).watchedUntil).toBeUndefined();
});

describe('if the previous release fails in the same way after the rollback', () => {
  it.each<[string, (world: World) => void]>([
    ['with errors', (world) => fail(world, [hashOf(world, '1'), hashOf(world, '2')])],
    ['with a crash loop', (world) => crash(world, 'h1', ['1', '2'])],
  ])('%s, the block is lifted and nothing else is rolled back', async (_, breakBoth) => {
    const world = await watched();
    breakBoth(world);
    await world.clock.pass(60_000);
    expect([world.runs(), await blocked(world)]).toEqual(['1 1 1', []]);
    expect((await world.control.show('shop')).deployments).toHaveLength(3);
    const text = expect.stringContaining('A dependency is probably down');
    expect(await notified(world)).toMatchObject([{ type: 'deployment.unblocked', text }]);
  });

  it('by crashing in its trial, neither release stays blocked', async () => {
    const world = await watched();
    world.host('h1').broken.add('1');
    crash(world, 'h1', ['2']);
    await world.clock.pass(60_000);
    expect([world.runs(), await blocked(world)]).toEqual(['2 2 2', []]);
    expect((await world.control.show('shop')).deployments).toHaveLength(3);
  });

  it('but only on another host, or in another way, the block stays', async () => {
    const world = await watched();
    crash(world, 'h1', ['2']);
    crash(world, 'h2', ['1']);
    fail(world, [hashOf(world, '1')]);
    await world.clock.pass(60_000);
    expect([world.runs(), await blocked(world)]).toEqual(['1 1 1', ['2']]);
  });
});

it.each([
  [
    'a late burst',
    [tally(60, 30_000), tally(0, 30_000)],
    [tally(60, 300), tally(0, 300)],
    { nodeId: null, period: 'lastMinute' },
  ],
  ['one bad host', [tally(60, 300), tally(0, 30_000)], [tally(0, 0), tally(0, 0)], { nodeId: 'h0', period: 'since' }],
  ['one unlucky minute', [tally(100, 9_000), tally(90, 9_000)], [tally(12, 200), tally(2, 200)], null],
])('among many good requests, %s gives the verdict %#', (_, since, lastMinute, verdict) => {
  const hosts = since.map((one, at) => ({ nodeId: `h${at}`, since: one, lastMinute: lastMinute[at] ?? one }));
  expect(judgeRequests(defaultErrorLimits, hosts, tally(300, 30_000))).toEqual(
    verdict && expect.objectContaining(verdict),
  );
});
