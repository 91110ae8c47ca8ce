import { randomBytes } from 'node:crypto';
import { describe, expect, it } from 'vitest';
import { rebootRecord } from '../../../../test/scenarios/sample-record.ts';
import { fakeServices, intercept, processSpec } from '../../../../test/support/fake-services.ts';
import { entryText, historyOf } from '../../../client/services/history.ts';
import { createJournal } from '../../../cluster/journal/journal.ts';
import { ClusterError } from '../../../errors.ts';
import { type DataSurvey, partialCopyId } from '../../../ports/moves.ts';
import type { ServiceSpec } from '../../../ports/services.ts';
import type { SnapshotTask } from '../../../ports/snapshots.ts';
import { emptyRelease } from '../../../services/base-directory.ts';
import type { InstanceReport } from '../../../services/messages.ts';
import { readDefinition } from '../../model/definition.ts';
import { finalPhases, type MoveChoice, type MovePhase, type MovePlan, type MoveView } from './api.ts';

const on = (...names: string[]): Pick<ServiceSpec, 'hosts'> => ({ hosts: { names, roles: [] } });
const newId = (): string => randomBytes(8).toString('hex');

/** "shop" runs on h2 with the writes 1 and 2. A pass copies the list of writes. */
async function setUp(spec: Partial<ServiceSpec> = {}) {
  const world = fakeServices();
  /** By "node service", and by "node service id" for a directory aside. */
  const data = new Map<string, number[]>([['h2 shop', [1, 2]]]);
  const surveys: Record<string, Partial<DataSurvey>> = {};
  /** What happened to the services, in order. */
  const events: string[] = [];
  const behaviour = { passMs: 0, failsIn: '', hangsIn: '' };
  const swapped = new Set<string>();

  const perform = (nodeId: string, service: string, task: SnapshotTask): object => {
    const here = `${nodeId} ${service}`;
    const live = data.get(here) ?? [];
    if (task.does === 'survey')
      return {
        ...{ directory: '/state', bytes: live.length * 1e6, files: live.length, spareBytes: 1e9, partialBytes: 0 },
        ...{ notes: [], environment: { file: 'shop.env', digest: '' }, obstacles: [], data: {} },
        installed: { postgres: [] },
        ...surveys[nodeId],
      };
    if (task.does === 'receive') {
      const copy = [...(data.get(`${task.from.nodeId} ${service}`) ?? [])];
      data.delete(`${here} ${partialCopyId}`);
      data.set(`${here} ${task.pass === 'hot' ? partialCopyId : task.move}`, copy);
      return { copiedBytes: 1, totalBytes: copy.length };
    }
    if (task.does === 'set-aside' && !data.has(`${here} ${task.move}`))
      data.set(`${here} ${task.move}`, live).set(here, []);
    if (task.does === 'swap' && !swapped.has(`${here} ${task.aside}`)) {
      swapped.add(`${here} ${task.aside}`);
      data.set(here, data.get(`${here} ${task.aside}`) ?? []).set(`${here} ${task.aside}`, live);
    }
    if (task.does === 'discard') data.delete(`${here} ${task.aside}`);
    return task.does === 'swap' || task.does === 'set-aside' ? { path: '/aside' } : {};
  };

  for (const [nodeId, host] of world.hosts) {
    const commands = host.commands.bind(host);
    const tasks = new Map<string, () => object>();
    host.commands = (service) => ({
      ...commands(service),
      startSnapshotTask({ id, task }) {
        if (tasks.has(id)) return;
        const name = 'pass' in task ? `${task.does} ${task.pass}` : task.does;
        const endsMs = world.clock.nowMs() + ('pass' in task ? behaviour.passMs : 0);
        if (name === behaviour.failsIn)
          return tasks.set(id, () => ({ state: 'failed', why: 'disk full', next: 'free' }));
        if (name === behaviour.hangsIn) return tasks.set(id, () => ({ state: 'running' }));
        const result = perform(nodeId, service, task);
        if (name === 'receive last' || name === 'swap') events.push(`${name} ${service} ${nodeId}`);
        return tasks.set(id, () =>
          world.clock.nowMs() < endsMs ? { state: 'running' } : { state: 'succeeded', result },
        );
      },
      snapshotTask: ({ id }) => tasks.get(id)?.() ?? { state: 'none' },
      seal(request) {
        events.push(`seal ${service} ${nodeId}`);
        return commands(service).seal(request);
      },
    });
    const run = host.run.bind(host);
    host.run = (one, installed, stopped) => {
      const [service] = [...host.instances].find(([, instance]) => instance === one) ?? [];
      const verb = stopped ? 'stop' : one.sealed ? 'START DESPITE THE SEAL' : 'start';
      if (installed !== emptyRelease) events.push(`${verb} ${service} ${nodeId}`);
      run(one, installed, stopped);
    };
  }
  await world.deploy('1', { ...on('h2'), ...spec });
  events.length = 0;

  /** Lets time pass until the leader has answered. */
  const ask = async <T>(request: object, service = 'shop'): Promise<T> => {
    let isSettled = false;
    const answer = world.control.snapshots({ service, by: 'ann', ...request } as never);
    answer.catch(() => {}).finally(() => (isSettled = true));
    while (!isSettled) await world.clock.pass(100);
    return answer as T;
  };
  const until = async (...phases: MovePhase[]): Promise<MoveView> => {
    for (let step = 0; ; step += 1) {
      const view = (await world.control.snapshots({ service: 'shop', by: 'ann', action: 'moveStatus' })) as MoveView;
      if (phases.includes(view.phase)) return view;
      if (step > 3_000) throw new Error(`timed out: ${JSON.stringify(view)}`);
      await world.clock.pass(250);
    }
  };
  const begin = (choice: Partial<MoveChoice> = {}) =>
    ask<MoveView>({ action: 'move', id: newId(), to: 'h3', ...choice });
  return {
    ...{ world, data, surveys, events, behaviour, ask, until, begin },
    plan: (choice: Partial<MoveChoice> = {}) => ask<MovePlan>({ action: 'planMove', to: 'h3', ...choice }),
    move: (choice: Partial<MoveChoice> = {}) => begin(choice).then(() => until(...finalPhases)),
    definition: async () => (await readDefinition(world.memory.store, 'shop'))?.definition,
  };
}

describe('the pause of a move', () => {
  /** Each host's proxy works, and reports its entry in `counts`. */
  async function withDomain() {
    const all = await setUp({ domain: ['shop.test'] });
    const counts: Record<string, InstanceReport['heldRequests']> = {
      h2: { series: 'a', total: 30, failed: 0 },
      h3: { series: 'b', total: 10, failed: 1 },
    };
    for (const [nodeId, host] of all.world.hosts) {
      const commands = host.commands.bind(host);
      host.commands = (service) => ({
        ...commands(service),
        async report(request) {
          const heldRequests = counts[nodeId];
          return {
            ...((await commands(service).report(request)) as InstanceReport),
            ...(heldRequests && { heldRequests }),
          };
        },
        site(request) {
          const result = commands(service).site(request);
          Object.assign(host.instance(service).site ?? {}, { peer: { ca: '', until: '2099-01-01T00:00:00.000Z' } });
          return result;
        },
      });
    }
    await all.world.deploy('2', { ...on('h2'), domain: ['shop.test'] });
    return { ...all, counts };
  }

  it('has the requests of both hosts, because visitors may reach either', async () => {
    const { move } = await withDomain();

    const view = await move();

    expect(view).toMatchObject({ phase: 'moved', requests: { total: 40, failed: 1 } });
    expect(view).not.toHaveProperty('uncountedOn');
  });

  it.each([
    ['has begun again', { series: 'c', total: 0, failed: 0 }],
    ['is lost', undefined],
  ])('has no requests if a count %s', async (_, after) => {
    const { world, counts, move } = await withDomain();
    intercept(world, 'h2', 'seal', () => Object.assign(counts, { h2: after }));

    const view = await move();

    expect(view).toMatchObject({ phase: 'moved', uncountedOn: ['h2'] });
    expect(view).not.toHaveProperty('requests');
  });

  it('does not trust the count of 0.9.0, which may have begun again', async () => {
    const { counts, move } = await withDomain();
    counts.h2 = { total: 30, failed: 0 };

    expect(await move()).toMatchObject({ phase: 'moved', uncountedOn: ['h2'] });
  });

  it('is estimated with all of `stop` while a slow request is open', async () => {
    const { world, plan } = await setUp();
    const usual = await plan();
    world.host('h2').facts.lastingRequests = { count: 1, stopMs: 30_000 };

    const { pauseMs, notes } = await plan();

    expect(pauseMs - usual.pauseMs).toBe(30_000);
    expect(notes.join()).toContain('the estimate includes 30s');
  });

  it('does not begin if a request that has come during the copy could make it too long', async () => {
    const { world, events, begin, until } = await setUp();
    intercept(world, 'h3', 'stage', () =>
      Object.assign(world.host('h2').facts, { lastingRequests: { count: 1, stopMs: 90_000 } }),
    );

    await begin();

    expect((await until(...finalPhases)).phase).toBe('too-slow');
    expect(events).toEqual([]);
  });
});

describe('a move', () => {
  it('stops, seals, copies, swaps and starts, in that order, and keeps the old data', async () => {
    const { world, data, events, move, definition } = await setUp();
    intercept(world, 'h2', 'operate', () => data.get('h2 shop')?.push(3));

    const { id, phase, pausedMs } = await move();
    await world.clock.pass(5_000);

    expect(phase).toBe('moved');
    expect(pausedMs).toBeGreaterThan(0);
    expect(events).toEqual(['stop shop h2', 'seal shop h2', 'receive last shop h3', 'swap shop h3', 'start shop h3']);
    expect(data.get('h3 shop')).toEqual([1, 2, 3]);
    expect(data.get(`h2 shop ${id}`)).toEqual([1, 2, 3]);
    expect(world.host('h2').instance('shop').sealed).toEqual({ move: id, to: 'h3' });
    expect((await definition())?.hosts).toEqual(on('h3').hosts);
    expect((await definition())?.move?.past).toEqual([{ from: 'h2', to: 'h3', at: expect.any(String) }]);
  });

  it('does not wait for a sender whose receiver has the last copy already', async () => {
    const { behaviour, move } = await setUp();
    behaviour.hangsIn = 'send last';

    expect(await move()).toMatchObject({ phase: 'moved' });
  });

  it('begins once if its request is repeated', async () => {
    const { events, ask, until } = await setUp();
    const request = { action: 'move', id: newId(), to: 'h3' };

    await ask(request);
    await until('moved');

    expect(await ask(request)).toMatchObject({ id: request.id, phase: 'moved' });
    expect(events.filter((one) => one.startsWith('stop'))).toHaveLength(1);
  });

  it('returns with the writes of the target', async () => {
    const { world, data, events, move } = await setUp();
    await move();
    data.get('h3 shop')?.push(3);

    expect(await move({ to: 'h2' })).toMatchObject({ phase: 'moved' });

    expect(data.get('h2 shop')).toEqual([1, 2, 3]);
    expect(world.host('h2').report('shop').state).toBe('healthy');
    expect(events.join()).not.toContain('DESPITE');
  });

  it('can return while the old host still retires its instance', async () => {
    const { world, move, plan } = await setUp();
    let retires = true;
    intercept(world, 'h2', 'commit', () => retires && Promise.reject(new ClusterError('unavailable', 'not yet')));
    await move();
    while (world.host('h2').report('shop').trial === null) await world.clock.pass(100);

    expect((await plan({ to: 'h2' })).refusals).toEqual([]);
    retires = false;
    expect(await move({ to: 'h2' })).toMatchObject({ phase: 'moved' });
  });

  it('begins although the leader has begun to retire the old instance since the plan', async () => {
    const { world, move } = await setUp();
    await move();
    intercept(world, 'h3', 'facts', () => world.clock.pass(30_000));

    expect(await move({ to: 'h2' })).toMatchObject({ phase: 'moved' });
  });

  it('is conducted only once, although the leader is still busy with the end of the move before', async () => {
    const { world, events, behaviour, move } = await setUp();
    const { store } = world.memory;
    const txn = store.txn.bind(store);
    let isDue = true;
    store.txn = async (compares, ops) => {
      const revision = await txn(compares, ops);
      if (isDue && ops.some((op) => 'value' in op && op.value.includes('"phase":"moved"'))) {
        isDue = false;
        await world.clock.sleep(20_000);
      }
      return revision;
    };
    await move();
    expect(isDue).toBe(false);
    behaviour.passMs = 25_000;

    expect(await move({ to: 'h2' })).toMatchObject({ phase: 'moved' });
    expect(events.filter((one) => one === 'seal shop h3')).toHaveLength(1);
  });

  it('leaves a stopped service stopped', async () => {
    const { world, data, events, move } = await setUp();
    await world.run({ action: 'stop' });

    expect(await move()).toMatchObject({ phase: 'moved' });
    await world.clock.pass(60_000);

    expect(data.get('h3 shop')).toEqual([1, 2]);
    expect(events.filter((one) => one.startsWith('start'))).toEqual([]);
  });

  it('does not call a stopped service missing on its new host', async () => {
    const { world, move } = await setUp({ v: 2, data: ['uploads'] });
    await world.run({ action: 'stop' });
    await move();

    const { notes } = await world.control.plan({ service: 'shop', action: 'start', by: 'ann', isOperator: true });
    expect(notes.join()).not.toContain('starts empty');
    const [shop] = await world.control.list();
    expect(shop?.nodes.find(({ nodeId }) => nodeId === 'h3')?.reason).toBe('stopped since its move');
  });

  it('takes the services that `uses` ties to it: callers stop first, and start last', async () => {
    const { world, events, move } = await setUp();
    await world.deploy('1', { name: 'api', port: 4000, ...on('h2') });
    await world.deploy('1', { name: 'other', ...on('h2') });
    await world.deploy('2', { uses: { API_URL: 'api' }, ...on('h2') });
    events.length = 0;

    expect(await move()).toMatchObject({ phase: 'moved', services: ['api', 'shop'] });

    const ends = events.filter((one) => /^(stop|start)/.test(one));
    expect(ends).toEqual(['stop shop h2', 'stop api h2', 'start api h3', 'start shop h3']);
  });

  it('is refused during a reboot, which could take a host away in the pause', async () => {
    const { world, plan } = await setUp();
    const { id } = await createJournal(world.memory.store, world.clock, 'h1', world.logger).create(rebootRecord(), '');
    expect((await plan({ to: 'h3' })).refusals).toMatchObject([
      { code: 'update-running', seen: `reboot ${id} is running` },
    ]);
  });

  it('excludes deployments and a second move while it runs', async () => {
    const { world, behaviour, begin, plan } = await setUp();
    behaviour.hangsIn = 'receive hot';
    await begin();

    const deployment = await world.plan(world.upload('2', on('h2')));

    for (const { refusals } of [deployment, await plan({ to: 'h1' })])
      expect(refusals[0]).toMatchObject({ code: 'update-running', next: expect.stringContaining('--abort') });
  });
});

describe('a move that does not reach its switch', () => {
  it.each([
    ['send hot', 'h2'],
    ['receive hot', 'h3'],
  ])('stops nothing if "%s" fails, and names %s', async (task, nodeId) => {
    const { events, behaviour, move } = await setUp();
    behaviour.failsIn = task;

    expect(await move()).toMatchObject({ phase: 'failed', why: `on ${nodeId}, disk full` });
    expect(events).toEqual([]);
  });

  it.each(['send last', 'receive last'])('starts the source again if "%s" fails', async (task) => {
    const { world, events, behaviour, move } = await setUp();
    behaviour.failsIn = task;

    expect(await move()).toMatchObject({ phase: 'failed', why: expect.stringContaining('disk full') });
    expect(events.at(-1)).toBe('start shop h2');
    expect(world.runs()).toBe('absent 1 absent');
  });

  it('gives up a last pass that outlasts the patience of visitors', async () => {
    const { world, behaviour, move } = await setUp();
    behaviour.hangsIn = 'receive last';

    expect(await move()).toMatchObject({ phase: 'failed', next: expect.stringContaining('--accept-downtime') });
    expect(world.runs()).toBe('absent 1 absent');
  });

  it('reverts when the target dies during the pause', async () => {
    const { world, move } = await setUp();
    intercept(world, 'h2', 'seal', () => Object.assign(world.host('h3'), { online: false }));

    expect(await move()).toMatchObject({ phase: 'failed' });
    expect(world.runs()).toBe('absent 1 absent');
  });

  it('starts the source later if it cannot start during the revert', async () => {
    const { world, behaviour, move } = await setUp();
    behaviour.failsIn = 'receive last';
    intercept(world, 'h2', 'unseal', () => world.host('h2').broken.add('1'));
    expect(await move()).toMatchObject({ phase: 'failed', sourceMayBeDown: true });

    expect(await readDefinition(world.memory.store, 'shop')).toMatchObject({ definition: { stopped: false } });
  });

  it('repeats a start of the source that a reboot has swallowed, without waiting for its deadline', async () => {
    const { world, behaviour, move } = await setUp({ readyMs: 600_000 });
    behaviour.failsIn = 'receive last';
    let starts = 0;
    intercept(world, 'h2', 'operate', (request) => {
      if ((request as { action: string }).action !== 'start' || ++starts > 1) return;
      world.host('h2').instance('shop').starts += 1;
      throw new ClusterError('unavailable', 'the host has lost power');
    });

    expect(await move()).toMatchObject({ phase: 'failed' });
    expect([world.runs(), world.clock.nowMs() < 600_000]).toEqual(['absent 1 absent', true]);
  });

  it('asks before a long pause, and goes on with consent', async () => {
    const { events, behaviour, move } = await setUp();
    behaviour.passMs = 70_000;

    expect(await move()).toMatchObject({ phase: 'too-slow', next: expect.stringContaining('--accept-downtime') });
    expect(events).toEqual([]);
    expect(await move({ acceptDowntime: true })).toMatchObject({ phase: 'moved' });
  });

  it.each([
    ['copying', 'receive hot'],
    ['sealing', 'receive last'],
  ] as const)('can be aborted while it is %s', async (phase, task) => {
    const { world, behaviour, ask, begin, until } = await setUp();
    behaviour.hangsIn = task;
    await begin();
    await until(phase);

    await ask({ action: 'abortMove' });

    expect(await until(...finalPhases)).toMatchObject({ phase: 'failed', why: 'ann aborted it' });
    expect(historyOf(await world.control.show('shop')).map(entryText)).toEqual([
      'Move to h3 was aborted',
      'Deployed 1',
    ]);
    expect(world.runs()).toBe('absent 1 absent');
  });
});

describe('after the switch', () => {
  it('refuses to abort its start, and is one entry of the history, also after the next move', async () => {
    const { world, begin, until, move } = await setUp();
    await begin();
    await until('starting');
    await world.clock.pass(500);
    const { deployment } = await world.control.show('shop');
    expect(deployment).toMatchObject({ action: 'start', outcome: null });
    await expect(world.updates.controlUpdate(deployment?.id ?? '', 'abort', 'ann', '')).rejects.toThrow(
      'step of a move',
    );
    await until('moved');
    await world.clock.pass(60_000);
    await move({ to: 'h1' });
    await world.clock.pass(60_000);

    const history = historyOf(await world.control.show('shop'));
    expect(history.map(entryText)).toEqual(['Moved from h3 to h1', 'Moved from h2 to h3', 'Deployed 1']);
  });

  it('refuses an abort, and waits for a target that is away', async () => {
    const { world, events, behaviour, ask, begin, until } = await setUp();
    behaviour.failsIn = 'swap';
    await begin();
    await until('swapping');
    world.host('h3').online = false;

    await expect(ask({ action: 'abortMove' })).rejects.toThrow('already switched');
    await world.clock.pass(3_600_000);
    [world.host('h3').online, behaviour.failsIn] = [true, ''];

    expect(await until(...finalPhases)).toMatchObject({ phase: 'moved' });
    expect(events).not.toContain('start shop h2');
  });

  it('never starts the source if the release fails on the target, and can move back', async () => {
    const { world, data, events, move } = await setUp();
    world.host('h3').broken.add('1');

    expect(await move()).toMatchObject({ phase: 'unhealthy', next: expect.stringContaining('--to h2') });
    await world.clock.pass(600_000);
    expect(events.filter((one) => /^start shop h2/i.test(one))).toEqual([]);

    expect(await move({ to: 'h2' })).toMatchObject({ phase: 'moved' });
    expect(data.get('h2 shop')).toEqual([1, 2]);
  });

  it('starts a tied service without waiting for one that has failed its trial to recover', async () => {
    const { world, events, begin, until } = await setUp();
    await world.deploy('api', { name: 'api', port: 4000, ...on('h2') });
    await world.deploy('2', { uses: { API_URL: 'api' }, ...on('h2') });
    const target = world.host('h3');
    const report = target.report.bind(target);
    target.broken.add('api');
    target.report = (service) => {
      const now = report(service);
      return now.lastRollback ? { ...now, lastRollback: { ...now.lastRollback, kept: true } } : now;
    };
    await begin();
    await until('starting');
    await world.clock.pass(30_000);

    expect(events).toContain('start shop h3');
    expect(await until('starting', ...finalPhases)).toMatchObject({ phase: 'starting' });
    expect(await until(...finalPhases)).toMatchObject({ phase: 'unhealthy', why: expect.stringContaining('api') });
  });

  it('succeeds if the target keeps a release that fails its trial, and that release recovers', async () => {
    const { world, begin, until } = await setUp({ soakMs: 10_000 });
    const target = world.host('h3');
    await begin();
    await until('starting');
    while (target.report('shop').state !== 'healthy') await world.clock.pass(100);
    const one = target.instance('shop');
    const { installed } = one;
    target.failRequests('shop');
    Object.assign(one, { installed, lastRollback: { ...one.lastRollback, kept: true } });

    expect(await until(...finalPhases)).toMatchObject({ phase: 'moved' });
    await world.clock.pass(120_000);
    expect(target.report('shop').state).toBe('healthy');
  });

  it('refuses a manifest that names the old host, and places one without `hosts` on the new host', async () => {
    const { world, move } = await setUp();
    await move();

    const [refusal] = (await world.plan(world.upload('2', on('h2')))).refusals;
    await world.deploy('2');

    expect(refusal?.next).toContain('set `hosts: [h3]` in claudecluster.yaml');
    expect(['h1', 'h3'].map((nodeId) => world.host(nodeId).report('shop').state)).toEqual(['absent', 'healthy']);
  });

  it('keeps the seal of a discarded copy until its host has retired the instance', async () => {
    const { world, data, ask, move, definition } = await setUp();
    await world.run({ action: 'stop' });
    const { id } = await move();

    await ask({ action: 'discard' });
    await world.clock.pass(60_000);
    expect(data.has(`h2 shop ${id}`)).toBe(false);
    expect(world.host('h2').instance('shop').sealed).toBeDefined();

    await world.run({ action: 'start' });
    await world.clock.pass(60_000);
    expect(world.host('h2').instance('shop').sealed).toBeUndefined();
    expect((await definition())?.move?.copies).toEqual([]);
  });

  it('discards the old copy after the removal of the service', async () => {
    const { world, data, ask, move, definition } = await setUp();
    const { id } = await move();
    await world.clock.pass(60_000);
    await world.run({ action: 'remove' });
    expect(data.has(`h2 shop ${id}`)).toBe(true);

    await ask({ action: 'discard' });
    expect([data.has(`h2 shop ${id}`), (await definition())?.move?.copies]).toEqual([false, []]);
  });

  it('does not start on a discarded copy', async () => {
    const { world, ask, move, plan } = await setUp();
    await world.run({ action: 'stop' });
    await move();
    await ask({ action: 'discard' });
    world.hosts.delete('h3');

    expect((await plan({ to: 'h2', acceptLoss: true })).refusals[0]?.seen).toContain('h2 has no old copy');
  });

  it('starts on the old copy only after the loss of the new host, and with consent', async () => {
    const { world, data, move, plan, definition } = await setUp();
    await move();
    data.get('h3 shop')?.push(3);
    expect((await plan({ to: 'h2', acceptLoss: true })).refusals[0]?.next).toContain('nodes remove h3 --dead');
    world.hosts.delete('h3');

    expect((await plan({ to: 'h2' })).refusals[0]?.next).toContain('--accept-loss');
    expect(await move({ to: 'h2', acceptLoss: true })).toMatchObject({ phase: 'moved', usesOldCopy: true });
    expect(data.get('h2 shop')).toEqual([1, 2]);
    // A restore must still warn of the snapshots of h3.
    expect((await definition())?.move?.past).toMatchObject([{ from: 'h2', to: 'h3' }]);
  });
});

it.each(['operate', 'seal', 'startSnapshotTask'] as const)('a new leader continues a move at "%s"', async (command) => {
  const { world, data, move, plan } = await setUp();
  await plan();
  let calls = 0;
  intercept(world, 'h2', command, (request) => {
    if ((request as { task?: { does: string } }).task?.does === 'survey' || ++calls > 1) return;
    world.elect('h3', 2);
    throw new ClusterError('unavailable', 'the leader has died');
  });

  expect(await move()).toMatchObject({ phase: 'moved' });
  expect(data.get('h3 shop')).toEqual([1, 2]);
});

describe('the plan of a move', () => {
  it("warns if the target's pasta damages the connections of an image, but not of the source's", async () => {
    const { world, plan } = await setUp({ v: 2, image: {}, port: 2525 });
    const warnings = async (): Promise<string[]> => (await plan()).notes.filter((note) => note.includes('pasta'));
    Object.assign(world.host('h2').facts, { hasOldPasta: true });
    expect(await warnings()).toEqual([]);
    Object.assign(world.host('h3').facts, { hasOldPasta: true });
    expect(await warnings()).toEqual([expect.stringContaining('an old pasta on h3')]);
    expect((await plan()).refusals).toEqual([]);
  });

  type Rig = Awaited<ReturnType<typeof setUp>>;
  const survey = (nodeId: string, changes: Partial<DataSurvey>) => (rig: Rig) => (rig.surveys[nodeId] = changes);
  const postgres = (major: number, ...extensions: string[]) => ({ major, extensions });
  const databases = (data: DataSurvey['data'], installed: DataSurvey['installed']) => (rig: Rig) =>
    Object.assign(rig.surveys, { h2: { data, installed: { postgres: [], redis: '8.0.2' } }, h3: { installed } });
  const platforms = (h2: object, h3: object) => (rig: Rig) => {
    rig.world.host('h2').info = { platform: { arch: 'x64', ...h2 } };
    rig.world.host('h3').info = { platform: { arch: 'x64', ...h3 } };
  };
  const deployed = (spec: Partial<ServiceSpec>) => (rig: Rig) => rig.world.deploy('2', { ...on('h2'), ...spec });
  const rolledBackWhileStopped = async (rig: Rig) => {
    await deployed({})(rig);
    for (const action of ['stop', 'rollback'] as const) await rig.world.run({ action });
  };

  it.each<[string, (rig: Rig) => unknown, string]>([
    ['an offline target', (rig) => (rig.world.host('h3').online = false), 'start the daemon of h3'],
    ['several hosts', deployed(on('h1', 'h2')), 'only that host in `hosts`'],
    ['another architecture', platforms({}, { arch: 'arm64' }), 'with a snapshot'],
    ['an older libc', platforms({ libc: '2.41' }, { libc: '2.9' }), 'with a snapshot'],
    [
      'another PostgreSQL',
      databases({ postgres: postgres(15) }, { postgres: [postgres(17)] }),
      'install postgresql-15',
    ],
    ['a missing extension', databases({ postgres: postgres(17, 'vector') }, { postgres: [postgres(17)] }), 'packages'],
    [
      'a missing locale',
      (rig) => {
        const data = { postgres: postgres(17), locales: ['C', 'de_DE.UTF-8'] };
        rig.surveys.h2 = { data, installed: { postgres: [], locales: ['C', 'de_DE.utf8'] } };
        rig.surveys.h3 = { installed: { postgres: [postgres(17)], locales: ['C', 'de_DE'] } };
      },
      'locales-all',
    ],
    [
      'a port on which another program listens',
      (rig) => deployed({ port: 8123 })(rig).then(() => rig.world.host('h3').takenPorts.add(8123)),
      'stop that program on h3',
    ],
    ['an older Redis', databases({ redis: true }, { postgres: [], redis: '7.0.15' }), 'newer redis-server'],
    ['too little space', survey('h3', { spareBytes: 1e6 }), 'free up disk space on h3'],
    ['data on the target', (rig) => rig.data.set('h3 shop', [9]), 'sudo mv /state /state.old'],
    ['a mount in the data', survey('h2', { obstacles: [{ seen: 'a mount', next: 'unmount it' }] }), 'unmount it'],
    ['other variables', survey('h2', { environment: { file: 'shop.env', digest: 'a' } }), 'copy shop.env from h2'],
    ['a stopped service that has yet to start its release', rolledBackWhileStopped, 'claudecluster start shop'],
    ['a process that names its host', deployed({ processes: { mail: processSpec(on('h2')) } }), 'processes.mail.hosts'],
  ])('refuses %s, and changes nothing', async (_, arrange, next) => {
    const rig = await setUp();
    await arrange(rig);
    rig.events.length = 0;

    expect((await rig.plan()).refusals.map((one) => one.next)).toEqual([expect.stringContaining(next)]);
    await expect(rig.begin()).rejects.toThrow(ClusterError);
    expect(rig.events).toEqual([]);
    expect((await rig.definition())?.move).toBeUndefined();
  });

  it.each([
    ['h2', 'already-at-target'],
    ['h9', 'unknown-node'],
  ])('refuses the target %s', async (to, code) => {
    const { plan } = await setUp();

    expect((await plan({ to })).refusals).toMatchObject([{ code }]);
  });

  it('names the directories of `writable` whose written files stay behind', async () => {
    const { world, plan } = await setUp();
    const { facts } = world.host('h2');
    const paths = ['logs', 'public/photos', 'tmp'];
    const notes = async (): Promise<string[]> => (await plan()).notes.filter((note) => note.includes('`writable`'));

    facts.writable = { paths, written: { files: [], unsearched: [] } };
    expect(await notes()).toEqual([]);

    facts.writable = { paths, written: { files: ['public/photos/cat.jpg'], unsearched: [] } };
    expect(await notes()).toEqual([expect.stringContaining('has written in public/photos are not copied')]);

    facts.writable = { paths };
    expect(await notes()).toEqual([expect.stringContaining('has written in logs and public/photos are not copied')]);
  });

  it('refuses to leave the data of an overlay behind', async () => {
    const { world, plan } = await setUp();
    const left = [{ path: 'feeds', isListable: true, count: 1, hasDatabase: true, replacesCode: false }];
    world.host('h2').facts.overlays = { hasData: true, left, leftInherited: [] };

    expect((await plan()).refusals).toMatchObject([{ next: expect.stringMatching(/`data: \[.*feeds\]`/) }]);
  });

  it('accepts a locale in another spelling, and one that the source lacks too', async () => {
    const { surveys, plan } = await setUp();
    const installed = { postgres: [postgres(17)], locales: ['C', 'de_DE.utf8', 'sr_RS.utf8@latin'] };
    const data = { postgres: postgres(17), locales: ['de_DE.UTF-8', 'sr_RS.UTF-8@latin', 'fr_FR.UTF-8'] };
    Object.assign(surveys, { h2: { data, installed }, h3: { installed } });

    expect((await plan()).refusals).toEqual([]);
  });

  it('fails before the stop if another program takes the port during the copy', async () => {
    const { world, events, behaviour, begin, until } = await setUp({ port: 8123 });
    behaviour.passMs = 2_000;
    await begin();
    await world.clock.pass(1_000);
    world.host('h3').takenPorts.add(8123);

    expect(await until(...finalPhases)).toMatchObject({ phase: 'failed', why: expect.stringContaining('port 8123') });
    expect(events).toEqual([]);
  });

  it('warns of a further port that another program has on the target', async () => {
    const { world, plan } = await setUp();
    world.host('h2').instance('shop').furtherPorts = [2222, 9000];
    world.host('h3').takenPorts.add(2222);

    const { notes, refusals } = await plan();

    expect(refusals).toEqual([]);
    expect(notes.join()).toContain('shop also listens on port 2222, and so does another program on h3');
  });

  it('lists the packages that the target lacks', async () => {
    const { world, plan } = await setUp({ packages: ['imagemagick'] });
    world.host('h3').uninstalled.add('imagemagick');

    expect(await plan()).toMatchObject({ missingPackages: ['imagemagick'], bytes: 2e6 });
  });
});
