import { describe, expect, it } from 'vitest';
import { intercept, runningShop, type World } from '../../../test/support/fake-services.ts';
import { keys } from '../../base/store-keys.ts';
import { paint } from '../../client/render/text.ts';
import { deployPlanLines } from '../../client/services/plan-text.ts';
import { deployResultLines } from '../../client/services/result-text.ts';
import type { UpdateRecord } from '../../cluster/update/record.ts';
import { ClusterError } from '../../errors.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import type { SnapshotContents, SnapshotInfo, SnapshotTask, TaskStatus } from '../../ports/snapshots.ts';
import { readDefinition } from '../model/definition.ts';
import { readSnapshots } from '../notifications/snapshots.ts';
import type { DeployRequest } from '../service-api.ts';
import { serviceConditions } from '../views/conditions.ts';
import type { SnapshotCalls } from './api.ts';
import { defaultTimeOf, hourMs } from './due.ts';
import { describeSnapshotRequest } from './requests.ts';

const shop = { service: 'shop', by: 'ann' };
const repository = 's3:https://s3.example.com/shop';
const id = 'ab'.repeat(8);
const on = (...names: string[]): Partial<ServiceSpec> => ({ hosts: { names, roles: [] } });
const failed: TaskStatus = { state: 'failed', why: 'the bucket is full', next: 'raise its quota' };
const running: TaskStatus = { state: 'running' };

function succeed(task: SnapshotTask): TaskStatus {
  const nodeId = 'nodeId' in task ? task.nodeId : '';
  const snapshot = {
    id: nodeId.replace('h', 'a').repeat(32),
    at: '2026-01-01T00:00:00Z',
    cluster: '',
    nodeId,
    reason: 'manual',
    version: '1',
    bytes: 1,
  } as const;
  const results = {
    open: { created: true },
    list: { snapshots: [snapshot] },
    save: { snapshot, notes: [] },
    test: { snapshot, started: true, why: '' },
  };
  return { state: 'succeeded', result: results[task.does as keyof typeof results] };
}

/** Only the first recipient gets a key. */
async function accessFor(world: World, to = repository) {
  const [{ publicKey = '' } = {}] = await world.control.recipients('shop');
  return { repository: to, keys: { name: 'keys', box: 'b'.repeat(64), keys: { [publicKey]: 'k'.repeat(107) } } };
}

const setUp = async (world: World, more: SnapshotCalls['setup']['request'] & { service?: string } = {}) =>
  world.control.snapshots({
    action: 'setup',
    ...shop,
    access: await accessFor(world),
    at: '0 3 * * *',
    rounds: { everyMs: 0 },
    ...more,
  });

async function shopOn(spec: Partial<ServiceSpec> = {}): Promise<World> {
  const world = await runningShop(spec);
  for (const host of world.hosts.values()) host.answer = succeed;
  return world;
}

async function withSnapshots(spec: Partial<ServiceSpec> = {}): Promise<World> {
  const world = await shopOn(spec);
  await setUp(world);
  await world.clock.pass(4_000);
  world.host('h1').tasks.clear();
  return world;
}

/** Moves the wall clock, and lets the scheduler make some rounds. */
async function later({ clock }: World, hours: number): Promise<void> {
  const { wallIso } = clock;
  clock.wallIso = () => new Date(Date.parse(wallIso()) + hours * hourMs).toISOString();
  await clock.pass(24_000);
}

const tasksOf = (world: World): string =>
  [...world.hosts]
    .flatMap(([nodeId, { tasks }]) =>
      [...tasks.values()].map(({ task }) => `${nodeId} ${task.does === 'save' ? task.reason : task.does}`),
    )
    .join(', ');
const hostsOf = async (world: World) => (await world.control.show('shop')).snapshots?.hosts;
const textOf = (record: UpdateRecord): string =>
  deployResultLines(record)
    .map((row) => paint(row, false))
    .join('\n');

describe('the setup of snapshots', () => {
  it('stores nothing until a host has opened the repository, and shows no keys', async () => {
    const world = await shopOn({ data: ['uploads'] });
    world.host('h1').answer = () => failed;
    await expect(setUp(world)).rejects.toMatchObject({ message: failed.why, detail: { next: failed.next } });
    expect(await world.control.list()).toMatchObject([{ lacksSnapshots: true }]);
    world.host('h1').answer = succeed;
    expect(await setUp(world, { keep: { daily: 2 } })).toMatchObject({ created: true, keep: { daily: 2, weekly: 4 } });
    expect(JSON.stringify(await world.control.list())).not.toMatch(/bbbbbbbb|kkkk|lacksSnapshots/);
  });

  it('refuses a wrong time and an empty retention', async () => {
    const world = await shopOn(on('h1'));
    await expect(setUp(world, { at: '61 * * * *' })).rejects.toThrow('invalid time');
    await expect(setUp(world, { keep: { daily: 0, weekly: 0, monthly: 0 } })).rejects.toThrow('keep no');
    expect(tasksOf(world)).toBe('');
  });

  it('refuses an adopted unit, and a later release with quorum', async () => {
    const world = await withSnapshots();
    const plan = await world.plan(world.upload('2', { ...on('h1', 'h2', 'h3'), quorum: { status: ['status'] } }));
    expect(plan.refusals).toMatchObject([{ code: 'snapshots', next: expect.stringContaining('snapshots off shop') }]);
    const definition = JSON.parse((await world.memory.store.get(keys.definition('shop')))?.value ?? '');
    const adopted = [{ nodeId: 'h1', unit: 'shop.service', original: '', asRoot: false }];
    world.memory.put(keys.definition('shop'), JSON.stringify({ ...definition, adopted }));
    await expect(world.control.snapshots({ action: 'setup', ...shop })).rejects.toThrow('adopted unit');
  });

  it('creates and lists a directory on every host', async () => {
    const world = await shopOn();
    await setUp(world, { access: await accessFor(world, '/mnt/shop') });
    expect(tasksOf(world)).toBe('h1 open, h2 open, h3 open');
    expect((await world.control.snapshots({ action: 'list', ...shop })).snapshots).toHaveLength(3);
  });

  it('keeps the results for new settings, but not for another repository', async () => {
    const world = await withSnapshots(on('h1'));
    await later(world, 1);
    expect((await setUp(world, { at: '@hourly' })).hosts[0]?.last).not.toBeNull();
    expect((await setUp(world, { access: await accessFor(world, '/mnt/shop') })).hosts[0]?.last).toBeNull();
  });

  it('is audited without keys', async () => {
    const access = await accessFor(await shopOn());
    const audit = (more: object) =>
      describeSnapshotRequest({ json: JSON.stringify({ action: 'setup', ...shop, ...more }) })?.what;
    expect(audit({ access })).toBe(`service shop: snapshots setup with ${repository}, by ann`);
    expect(audit({ access: { ...access, repository: 's3:https://a:secret@s3.example.com' } })).toBe(
      'invalid snapshot request',
    );
  });

  it.each(['off', 'remove'])('ends with %s, which names the repository and leaves it alone', async (how) => {
    const world = await withSnapshots();
    const text =
      how === 'off'
        ? (await world.control.snapshots({ action: 'off', ...shop })).repository
        : textOf(await world.run({ action: 'remove', options: { skipSnapshot: true } }));
    expect(text).toContain(repository);
    expect((await world.memory.store.get(keys.definition('shop')))?.value ?? '').not.toContain('kkkk');
    await later(world, 30);
    expect(tasksOf(world)).toBe('');
    expect(await world.memory.store.list(keys.snapshots)).toEqual([]);
  });
});

describe('scheduled snapshots', () => {
  it('run daily with a weekly test, also for a stopped service, and are no jobs', async () => {
    const world = await withSnapshots(on('h1'));
    await world.run({ action: 'stop' });
    await later(world, 1);
    await later(world, 1);
    expect(tasksOf(world)).toBe('h1 schedule');
    for (let day = 0; day < 8; day++) await later(world, day === 0 ? 1 : 24);
    expect(tasksOf(world)).toBe(`h1 schedule, h1 schedule, h1 test, ${'h1 schedule, '.repeat(7)}h1 test`);
    expect(await hostsOf(world)).toMatchObject([{ lastTest: { started: true }, isLate: false, isTestLate: false }]);
    expect(await world.control.schedules('shop')).toEqual([]);
    expect(defaultTimeOf('shop')).not.toBe(defaultTimeOf('blog'));
  });

  it('take one host at a time across leaders, pass one that hangs, and stop it after a day', async () => {
    const world = await withSnapshots();
    world.host('h1').answer = () => running;
    world.host('h2').broken.add('1');
    await later(world, 0.5);
    world.elect('h2', 2);
    await later(world, 0.5);
    expect(tasksOf(world)).toBe('h1 schedule');
    await later(world, 1);
    expect(tasksOf(world)).toBe('h1 schedule, h2 schedule, h3 schedule');
    await later(world, 24);
    expect((await hostsOf(world))?.[0]?.problem).toContain('did not end within 24 hours');
  });

  it('leave room for the test even if each lasts until the next is due', async () => {
    const world = await withSnapshots(on('h1'));
    await setUp(world, { at: '*/10 * * * *' });
    world.host('h1').answer = () => running;
    for (let round = 0; round < 3; round++) {
      await later(world, 0.2);
      for (const one of world.host('h1').tasks.values()) one.status = succeed(one.task);
    }
    expect(tasksOf(world)).toContain('h1 test');
  });

  it('take one service at a time on a host', async () => {
    const world = await withSnapshots(on('h1'));
    await world.deploy('1', { ...on('h1'), name: 'blog' });
    await setUp(world, { service: 'blog' });
    await world.clock.pass(4_000);
    world.host('h1').answer = () => running;
    await later(world, 0.5);
    expect(tasksOf(world)).toBe('h1 open, h1 schedule');
  });

  it('are made up once, retried after a failure, and notify once for each problem', async () => {
    const world = await withSnapshots(on('h1', 'h2'));
    let reported: string[] | undefined;
    const notifiedAfter = async (hours: number): Promise<string[]> => {
      await later(world, hours);
      const view = await world.control.show('shop');
      const read = readSnapshots(view, serviceConditions(view), reported, () => true);
      ({ reported } = read);
      return read.drafts.map(({ type }) => type);
    };
    const h2 = world.host('h2');
    expect(await notifiedAfter(1)).toEqual([]);
    h2.online = false;
    expect(await notifiedAfter(9)).toEqual(['snapshot.late']);
    expect(await notifiedAfter(72)).toEqual(['snapshot.test-late']);
    Object.assign(h2, { online: true, answer: () => failed });
    expect(await notifiedAfter(0)).toEqual(['snapshot.failed', 'snapshot.test-failed']);
    h2.answer = succeed;
    expect(await notifiedAfter(0.1)).toEqual([]);
    expect(h2.tasks.size).toBe(3);
    expect(await notifiedAfter(1)).toEqual(['snapshot.recovered']);
    expect(h2.tasks.size).toBe(5);
  });

  it('continue after a lost start, and after a clock that was a year ahead', async () => {
    const world = await withSnapshots(on('h1'));
    let losses = 1;
    intercept(
      world,
      'h1',
      'startSnapshotTask',
      () => losses-- > 0 && Promise.reject(new ClusterError('unavailable', 'lost')),
    );
    for (let round = 0; round < 4; round++) await later(world, 0.2);
    expect(tasksOf(world)).toBe('h1 schedule');
    await later(world, 8_760);
    world.host('h1').tasks.clear();
    await later(world, -8_760);
    expect(tasksOf(world)).toBe('h1 schedule, h1 test');
  });

  it('reach hosts that join after every recipient has left', async () => {
    const world = await withSnapshots(on('h1'));
    await world.deploy('2', on('h2'));
    await world.clock.pass(4_000);
    world.elect('h2', 2);
    world.hosts.delete('h1');
    await world.deploy('3', on('h3'));
    await world.clock.pass(4_000);
    await later(world, 1);
    expect(tasksOf(world)).toBe('h3 schedule');
    expect(await world.memory.store.get(`${keys.snapshotsOf('shop')}h1`)).toBeNull();
  });

  it.each([
    ['fetching', {}, []],
    ['restored', {}, ['own']],
    ['restored', { takesOver: true }, ['none']],
    ['restored', { takesOver: true, resumedAt: '2026-01-01T00:00:00Z' }, ['all']],
  ])('with a restore in phase %s and %j prune %j', async (phase, flags, pruned) => {
    const world = await withSnapshots(on('h1'));
    const { definition } = await readDefinition(world.memory.store, 'shop');
    const latest = {
      id,
      task: id,
      nodeId: 'h2',
      phase,
      generation: 0,
      snapshot: { id },
      source: { access: definition?.snapshots },
    };
    world.host('h2').answer = () => running;
    world.memory.put(
      keys.definition('shop'),
      JSON.stringify({ ...definition, restore: { latest, asides: [], ...flags } }),
    );
    await later(world, 1);
    expect([...world.host('h1').tasks.values()]).toMatchObject(pruned.map((prune) => ({ task: { prune } })));
  });

  it('give no keys to a node that only reports an instance', async () => {
    const world = await withSnapshots(on('h1'));
    world.host('h3').info = { services: world.host('h1').node('h1').services ?? {} };
    await later(world, 1);
    expect(world.calls).not.toContain('shareSnapshotKeys h1');
  });
});

describe('a snapshot after a change', () => {
  const setSecret = async (world: World): Promise<unknown> => {
    const { keys: sealed } = await accessFor(world);
    return world.run({ action: 'secrets', secrets: { set: [{ ...sealed, name: 'API_KEY' }], remove: [] } });
  };

  it.each<[string, (world: World) => Promise<unknown>]>([
    ['a deployment', (world) => world.deploy('3', on('h1'))],
    ['a rollback', (world) => world.run({ action: 'rollback' })],
    ['a change of secrets', setSecret],
  ])('follows %s at once and once, and deletes no snapshot', async (_, change) => {
    const world = await shopOn(on('h1'));
    await world.deploy('2', on('h1'));
    await setUp(world);
    await later(world, 1);
    world.host('h1').tasks.clear();
    await change(world);
    await world.clock.pass(4_000);
    expect([...world.host('h1').tasks.values()]).toMatchObject([{ task: { does: 'save', prune: 'none' } }]);
    world.elect('h2', 2);
    await later(world, 0.5);
    expect(tasksOf(world)).toBe('h1 schedule');
  });

  it('follows neither a restart nor a failed deployment', async () => {
    const world = await withSnapshots(on('h1'));
    world.host('h1').broken.add('2');
    await world.deploy('2', on('h1'));
    await world.run({ action: 'restart' });
    await world.clock.pass(4_000);
    expect(tasksOf(world)).toBe('');
  });

  it('is repeated for a change that it has missed', async () => {
    const world = await withSnapshots(on('h1'));
    world.host('h1').answer = () => running;
    await world.deploy('2', on('h1'));
    await world.clock.pass(4_000);
    await setSecret(world);
    for (const one of world.host('h1').tasks.values()) one.status = succeed(one.task);
    await world.clock.pass(8_000);
    expect(tasksOf(world)).toBe('h1 schedule, h1 schedule');
  });

  it('gives way to the snapshot before the next migration, and that is no failure', async () => {
    const world = await withSnapshots(on('h1'));
    world.host('h1').answer = (task) => (task.does === 'save' && task.reason === 'schedule' ? running : succeed(task));
    await world.deploy('2', on('h1'));
    await world.clock.pass(4_000);
    await runJobs(world, world.upload('3', { ...on('h1'), ...migrates }), 'succeeded');
    expect(world.calls).toContain('stopSnapshotTask h1');
    expect(await hostsOf(world)).toMatchObject([{ problem: '' }]);
  });
});

it('a snapshot by hand starts once on each host, and an offline host fails alone', async () => {
  const world = await withSnapshots();
  world.host('h3').online = false;
  await world.control.snapshots({ action: 'save', ...shop, id });
  const { tasks } = await world.control.snapshots({ action: 'save', ...shop, id });
  const results = await Promise.all(tasks.map((task) => world.control.snapshots({ action: 'task', ...shop, ...task })));
  expect(results).toMatchObject([{ state: 'succeeded' }, { state: 'succeeded' }, { why: 'h3 is offline' }]);
  expect((await hostsOf(world))?.map(({ last }) => last?.nodeId)).toEqual(['h1', 'h2', undefined]);
  await later(world, 1);
  expect(tasksOf(world)).toBe('h1 manual, h2 manual');
  await expect(world.control.snapshots({ action: 'test', ...shop, id, nodeId: 'h9' })).rejects.toThrow('not a host');
});

const migrates = { releaseCommand: ['migrate'] };
const jobsOf = (world: World) => [...world.hosts.values()].flatMap(({ jobs }) => [...jobs.values()]);
const rejects = (code: 'disk' | 'unavailable') => () => Promise.reject(new ClusterError(code, 'no space'));
const failures: [string, (world: World) => unknown][] = [
  ['the bucket is full', (world) => Object.assign(world.host('h1'), { answer: () => failed })],
  ['no space', (world) => intercept(world, 'h1', 'startSnapshotTask', rejects('disk'))],
  ['the host does not respond', (world) => intercept(world, 'h1', 'snapshotTask', rejects('unavailable'))],
];

/** Ends each job of the deployment with `state`. */
async function runJobs(world: World, request: DeployRequest, state: 'failed' | 'succeeded'): Promise<UpdateRecord> {
  return world.until(await world.control.start(request), ({ outcome }) => {
    for (const job of jobsOf(world)) if (job.state === 'running') job.state = state;
    return outcome !== null;
  });
}

describe('the snapshot before a migration', () => {
  it('is complete on the hosts with data first, across leaders, and the report of a failure names it', async () => {
    const world = await withSnapshots(on('h1', 'h2'));
    world.host('h2').answer = () => running;
    const request = world.upload('2', migrates);
    expect(JSON.stringify(deployPlanLines(await world.plan(request), {}))).toContain('A snapshot is taken on h1, h2');
    const started = await world.control.start(request);
    await world.until(started, ({ waiting }) => waiting?.what === 'the snapshot of h2');
    world.elect('h3', 2);
    await world.clock.pass(5_000);
    expect(jobsOf(world)).toEqual([]);
    for (const one of world.host('h2').tasks.values()) one.status = succeed(one.task);
    await world.until(started, () => jobsOf(world).length > 0);
    expect(tasksOf(world)).toBe('h1 migration, h2 migration');
    expect([...world.host('h1').tasks.values()]).toMatchObject([{ task: { prune: 'none' } }]);
    for (const job of jobsOf(world)) job.state = 'failed';
    expect(textOf(await world.until(started))).toContain('claudecluster snapshots restore shop a1a1a1a1 --host h1');
  });

  it.each(failures)('stops the deployment and names the flag: %s', async (why, cause) => {
    const world = await withSnapshots();
    cause(world);
    const text = textOf(await world.deploy('2', migrates));
    expect(text).toMatch(new RegExp(`failed on h1: ${why}\n.*is not blocked.\n.*deploy --skip-snapshot`));
    expect([world.runs(), jobsOf(world)]).toEqual(['1 1 1', []]);
    const again = await world.control.start({ ...world.upload('2', migrates), options: { skipSnapshot: true } });
    await world.until(again, () => jobsOf(world).length > 0);
  });

  it('does not delay an abort, and a release without a migration takes none', async () => {
    const world = await withSnapshots(on('h1'));
    world.host('h1').answer = () => running;
    const started = await world.control.start(world.upload('2', migrates));
    await world.until(started, () => tasksOf(world) !== '');
    await world.updates.controlUpdate(started.id, 'abort', 'ann', '');
    expect((await world.until(started)).failure?.kind).toBe('operator');
    expect((await world.deploy('3')).outcome).toBe('committed');
    expect(tasksOf(world)).toBe('h1 migration');
  });
});

describe('the snapshot before an afterCommand', () => {
  const cleans = { afterCommand: ['clean'] };

  it('follows the commit of all hosts, and the report of a failure names it', async () => {
    const world = await withSnapshots();
    const seen: string[] = [];
    intercept(world, 'h2', 'startSnapshotTask', () => seen.push(`${world.runs()}, ${jobsOf(world).length} jobs`));
    await runJobs(world, world.upload('2', { ...migrates, ...cleans }), 'succeeded');
    expect([seen, world.host('h2').tasks.size]).toEqual([['1 1 1, 0 jobs', '2 2 2, 1 jobs'], 2]);
    const text = textOf(await runJobs(world, world.upload('3', cleans), 'failed'));
    expect(text).toMatch(/before the afterCommand, .*\n.*snapshots restore shop a2a2a2a2/);
  });

  it.each(failures)('leaves the release committed and the command due: %s', async (why, cause) => {
    const world = await withSnapshots();
    cause(world);
    expect(textOf(await world.deploy('2', cleans))).toMatch(new RegExp(`did not run: .*${why}.*--skip-snapshot`, 's'));
    expect([world.runs(), jobsOf(world)]).toEqual(['2 2 2', []]);
    await runJobs(world, { ...world.upload('2', cleans), options: { skipSnapshot: true } }, 'succeeded');
    expect(jobsOf(world)).toHaveLength(1);
  });
});

const infoOf = (number: number, at = '2026-01-01T00:00:00Z'): SnapshotInfo => ({
  ...{ id: String(number).padStart(8, '0').repeat(8), at, cluster: '', nodeId: 'h1' },
  ...{ reason: 'schedule', version: '1', bytes: 1 },
});

describe.each(['releaseCommand', 'afterCommand'])('a repeated %s', (job) => {
  async function attempts() {
    const world = await withSnapshots(on('h1'));
    let count = 0;
    world.host('h1').answer = (task) =>
      'reason' in task && task.reason === 'migration'
        ? { state: 'succeeded', result: { snapshot: infoOf(++count), notes: [] } }
        : succeed(task);
    const deploy = async (version: string, state: 'failed' | 'succeeded', options = {}) =>
      textOf(await runJobs(world, { ...world.upload(version, { ...on('h1'), [job]: ['x'] }), options }, state));
    return { world, deploy };
  }

  it('names the snapshot before its first attempt, across releases and leaders, until one succeeds', async () => {
    const { world, deploy } = await attempts();
    await deploy('2', 'failed');
    world.elect('h2', 2);
    for (const version of ['2', '3']) expect(await deploy(version, 'failed')).toContain('restore shop 00000001');
    expect(await deploy('4', 'succeeded')).toContain('before it is 00000001 of h1');
    expect(await deploy('5', 'failed')).toContain('restore shop 00000005');
  });

  it('says that the first attempt had none, and forgets one whose snapshot has expired', async () => {
    const { world, deploy } = await attempts();
    await deploy('2', 'failed', { skipSnapshot: true });
    expect(await deploy('2', 'failed')).toMatch(/No snapshot was taken before it.\n.*before this attempt/);
    await later(world, 15 * 24);
    expect(await deploy('2', 'failed')).not.toContain('first attempt');
  });
});

describe('a removal with snapshots', () => {
  const remove = { ...shop, action: 'remove', isOperator: true } as const;
  const withData = (world: World) => [...world.hosts].flatMap(([nodeId, { facts }]) => (facts.data ? nodeId : []));
  async function filled(): Promise<World> {
    const world = await withSnapshots({ data: ['uploads'], hosts: { names: [], roles: ['voter', 'worker'] } });
    for (const { facts } of world.hosts.values()) facts.data = ['/uploads'];
    return world;
  }
  async function whileSaving(world: World): Promise<UpdateRecord> {
    world.host('h2').answer = () => running;
    const started = await world.control.start(remove);
    return world.until(started, ({ waiting }) => waiting?.what === 'the snapshot of h2');
  }

  it('is refused for a mount in the data, except with --keep-data', async () => {
    const world = await filled();
    world.host('h2').facts.dataMounts = ['/uploads'];
    expect((await world.plan(remove)).refusals).toMatchObject([{ code: 'disk', nodeId: 'h2' }]);
    expect((await world.plan({ ...remove, options: { keepData: true } })).refusals).toEqual([]);
  });

  it.each(['start', 'stop'] as const)('saves the retired release first, across leaders, after a %s', async (action) => {
    const world = await filled();
    if (action === 'stop') await world.run({ action });
    const release = world.host('h2').instance('shop').installed;
    const started = await whileSaving(world);
    // A leader before 0.7.0 refuses this role.
    expect(started.tasks[0]?.role).toBe('snapshot-after');
    world.elect('h3', 2);
    await world.clock.pass(5_000);
    expect([world.runs(), withData(world).length]).toEqual(['absent absent absent', 3]);
    expect([...world.host('h2').tasks.values()]).toMatchObject([{ task: { reason: 'manual', final: { release } } }]);
    for (const one of world.host('h2').tasks.values()) one.status = succeed(one.task);
    expect(textOf(await world.until(started))).toContain('never expires: snapshot a1a1a1a1 of h1, a2a2a2a2 of h2');
    expect(withData(world)).toEqual([]);
  });

  it.each<(typeof failures)[number]>([
    ...failures,
    ['it is offline', (world) => Object.assign(world.host('h1'), { online: false })],
    [
      'the image has written data outside `data`',
      (world) => Object.assign(world.host('h1').facts, { overlays: { hasData: true, left: [], leftInherited: [] } }),
    ],
    [
      'the host has not confirmed the stop',
      (world) => intercept(world, 'h1', 'hold', () => Object.assign(world.host('h1'), { online: false })),
    ],
  ])('succeeds, and a host that cannot save keeps its data for good: %s', async (why, cause) => {
    const world = await filled();
    const { commands } = world.host('h1');
    world.elect('h2', 2);
    cause(world);
    const text = textOf(await world.run(remove));
    expect(text).toMatch(new RegExp(`shop is removed.*the data stays on h1, which cannot save it: ${why}`, 's'));
    Object.assign(world.host('h1'), { online: true, commands });
    await later(world, 2);
    await later(world, 2);
    expect(world.calls).toContain('remove h1');
    expect(withData(world)).toEqual(['h1']);
    expect((await readDefinition(world.memory.store, 'shop')).definition?.dataOn).toEqual(['h1']);
  });

  it.each(['start', 'remove'] as const)('deletes nothing after an abort, and a %s may follow', async (action) => {
    const world = await filled();
    const started = await whileSaving(world);
    await world.updates.controlUpdate(started.id, 'abort', 'ann', '');
    expect(textOf(await world.until(started))).toContain('nothing was deleted');
    expect(withData(world)).toHaveLength(3);
    world.host('h2').answer = succeed;
    expect((await world.run({ action })).outcome).toBe('committed');
    if (action === 'start') expect(world.runs()).toBe('1 1 1');
    else expect([withData(world), world.host('h2').tasks.size]).toEqual([[], 2]);
  });

  it('also saves with --keep-data', async () => {
    const world = await filled();
    await world.run({ ...remove, options: { keepData: true } });
    expect([tasksOf(world), withData(world).length]).toEqual(['h1 manual, h2 manual, h3 manual', 3]);
  });

  it('announces the loss after `off`, and refuses the plan from before it', async () => {
    const world = await filled();
    const { planHash } = await world.plan(remove);
    await world.control.snapshots({ action: 'off', ...shop });
    const { notes, refusals } = await world.plan({ ...remove, planHash });
    expect([notes[0], refusals[0]?.code]).toEqual([expect.stringMatching(/are off.*are lost/), 'plan-changed']);
  });
});

describe('the retention of a service', () => {
  const policy = { at: '0 */6 * * *', keep: { daily: 3, weekly: 4, monthly: 36, days: 400 } };
  const again = async (world: World, more = {}) =>
    world.control.snapshots({ action: 'setup', ...shop, access: await accessFor(world), ...more });
  /** Gives the repository a snapshot for each of these ages. */
  function fill(world: World, hours: number[], described: TaskStatus = failed): SnapshotInfo[] {
    const nowMs = Date.parse(world.clock.wallIso());
    const all = hours.map((age, index) => infoOf(index, new Date(nowMs - age * hourMs).toISOString()));
    world.host('h1').answer = (task) => {
      if (task.does === 'open') return { state: 'succeeded', result: { created: false } };
      if (task.does !== 'list') return task.does === 'describe' ? described : succeed(task);
      const from = all.findIndex((one) => one.id === task.after) + 1;
      return { state: 'succeeded', result: { snapshots: all.slice(from, from + 1_000) } };
    };
    return all;
  }

  it.each(['off', 'remove', 'off remove'])('outlasts %s', async (steps) => {
    const world = await shopOn(on('h1'));
    await setUp(world, policy);
    if (steps.includes('off')) await world.control.snapshots({ action: 'off', ...shop });
    if (steps.includes('remove')) await world.run({ action: 'remove' }).then(() => world.deploy('2', on('h1')));
    expect(await again(world)).toMatchObject(policy);
  });

  it('comes from an existing repository, and must be named if that is unreadable', async () => {
    const world = await shopOn(on('h1'));
    fill(world, [1]);
    await expect(again(world)).rejects.toThrow('cannot read the retention');
    expect(await again(world, { ...policy, dryRun: true })).toMatchObject(policy);
    const lists = { domains: [], ownCertificates: [], blocked: [], pausedSchedules: [] };
    const contents: SnapshotContents = {
      ...{ v: 1, service: 'shop', release: null, platform: { arch: '' }, secrets: [], variables: [] },
      settings: { ...policy, ...lists, hosts: { names: [], roles: [] } },
      dumps: { sqlite: [] },
    };
    fill(world, [1], { state: 'succeeded', result: { contents, neededBytes: 0, spareBytes: 0 } });
    expect(await again(world, { keep: { daily: 9 } })).toMatchObject({ ...policy, keep: { ...policy.keep, daily: 9 } });
  });

  it('names what a lower one deletes, also beyond the first page of the list', async () => {
    const world = await withSnapshots(on('h1'));
    const all = fill(world, [...Array.from({ length: 2_000 }, (_, minute) => minute / 60), 24 * 70]);
    const keep = { daily: 1, weekly: 0, monthly: 0 };
    expect((await again(world, { keep, dryRun: true })).expiring).toEqual(all.slice(-1));
    expect(await again(world)).toMatchObject({ keep: { daily: 7 }, expiring: [] });
  });
});
