import { randomBytes } from 'node:crypto';
import { describe, expect, it } from 'vitest';
import { fakeServices, intercept, processSpec } from '../../../../test/support/fake-services.ts';
import { keys } from '../../../base/store-keys.ts';
import { generationOfEpoch } from '../../../cluster/complete-recovery.ts';
import { ClusterError } from '../../../errors.ts';
import type { History, MomentListing } from '../../../ports/moments.ts';
import type { Site } from '../../../ports/proxy.ts';
import type { ServiceSpec } from '../../../ports/services.ts';
import {
  defaultRetention,
  type SnapshotContents,
  type SnapshotInfo,
  type SnapshotTask,
} from '../../../ports/snapshots.ts';
import type { ServiceRelease } from '../../../services/messages.ts';
import { definitionOp, readDefinition } from '../../model/definition.ts';
import { readSecrets } from '../../secrets/sets.ts';
import { serviceConditions } from '../../views/conditions.ts';
import type { RestoreView } from '../api.ts';
import { chooseSnapshot, requireNoRivals } from './choose.ts';
import { lastSaveAfter } from './saves.ts';
import { pruningScope, workersWait } from './state.ts';

const info = (digit: string, cluster = 'old', nodeId = 'gone'): SnapshotInfo => ({
  id: digit.repeat(64),
  at: '2026-01-01T00:00:00.000Z',
  cluster,
  nodeId,
  reason: 'manual',
  version: '1',
  bytes: 10,
});
const on = (...names: string[]): Pick<ServiceSpec, 'hosts'> => ({ hosts: { names, roles: [] } });
const shop = { service: 'shop', by: 'ann' };
const newId = (): string => randomBytes(8).toString('hex');
const running = ['fetching', 'stopping', 'swapping', 'starting'] as const;
const failed = { state: 'failed', why: 'the disk is full', next: 'free it' };
const unknown = { state: 'unknown', why: 'the host restarted', next: '' };

/** A repository with a snapshot of version 1, for h2. With `runs`, the cluster has that version on the data 'live'. */
async function setUp({
  runs,
  spec = {},
  hosts = on('h2'),
}: {
  runs?: string;
  spec?: Partial<ServiceSpec>;
  hosts?: Partial<ServiceSpec>;
} = {}) {
  const world = fakeServices();
  const h2 = world.host('h2');
  const { release = '' } = world.upload('1', { ...on('gone'), ...spec });
  const saved = world.host('h1').commands('shop').inspect({ release }) as ServiceRelease;
  world.host('h1').instances.clear();
  if (runs) await world.deploy(runs, hosts);
  const { publicKey } = h2.commands('shop').hostKey({}) as { publicKey: string };
  const sealed = (name: string) => ({ name, box: 'b'.repeat(64), keys: { [publicKey]: 'k'.repeat(107) } });
  const contents: SnapshotContents = {
    v: 1,
    service: 'shop',
    release: { version: saved.version, spec: saved.spec },
    platform: { arch: 'x64' },
    settings: {
      ...on('gone'),
      domains: [...(spec.domain ?? []), ...(spec.redirect ?? [])],
      ...(spec.redirect && { redirects: spec.redirect }),
      ownCertificates: [],
      blocked: [],
      pausedSchedules: [],
      at: '0 3 * * *',
      keep: defaultRetention,
    },
    secrets: runs ? [] : ['KEY'],
    variables: [],
    dumps: { sqlite: [] },
  };
  /** Where a later snapshot or round differs. */
  const later: Partial<SnapshotContents> = {};
  const moments: MomentListing = { now: '2026-01-09T00:00:00.000Z', at: null, histories: [] };
  const disk = {
    data: runs ? 'live' : null,
    asides: new Map<string, { data: string | null; has: string }>(),
    spareBytes: 100,
  };
  const snapshots = [info('a')];
  /** Each release that has started, with its data. */
  const starts: string[] = [];
  /** The answers that replace those of the next tasks, after their effect. An error refuses the start. */
  const faults: Partial<Record<SnapshotTask['does'], object[]>> = {};
  const orders: SnapshotTask[] = [];
  const perform = (id: string, task: SnapshotTask): object => {
    orders.push(task);
    if (task.does === 'open') return { created: true };
    if (task.does === 'list') return { snapshots, ...(task.moment && { moments }) };
    if (task.does === 'save') return { snapshot: info('f', '', 'h2'), notes: [] };
    if (task.does === 'describe') return { contents, neededBytes: 10, spareBytes: disk.spareBytes };
    if (task.does === 'compare-secrets')
      return { contents: { ...contents, ...later }, secrets: ['KEY'], variables: ['HOST'] };
    if (task.does === 'fetch') {
      disk.asides.set(id, { data: 'saved', has: 'replaced' });
      if (task.release) h2.instance('shop').staged.add(release);
      return { secrets: task.secrets ? contents.secrets.map(sealed) : [], certificates: [], notes: [] };
    }
    if (task.does === 'discard') disk.asides.delete(task.aside);
    if (task.does !== 'swap') return {};
    const aside = disk.asides.get(task.aside);
    if (aside?.has !== task.to && !['stopped', 'absent'].includes(h2.report('shop').state))
      starts.push('swapped while it ran');
    if (aside && aside.has !== task.to) [aside.data, disk.data, aside.has] = [disk.data, aside.data, task.to];
    return { path: aside?.data ? `/aside/${task.aside}` : null };
  };
  const tasks = new Map<string, { endsMs: number; status: object }>();
  const commands = h2.commands.bind(h2);
  h2.commands = (service) => ({
    ...commands(service),
    startSnapshotTask({ id, task }) {
      if (tasks.has(id)) return;
      const fault = faults[task.does]?.shift();
      if (fault instanceof Error) throw fault;
      const result = perform(id, task);
      const endsMs = world.clock.nowMs() + (['fetch', 'swap'].includes(task.does) ? 3_000 : 0);
      tasks.set(id, { endsMs, status: fault ?? { state: 'succeeded', result } });
    },
    snapshotTask({ id }) {
      const { endsMs = 0, status = { state: 'none' } } = tasks.get(id) ?? {};
      return endsMs > world.clock.nowMs() ? { state: 'running' } : status;
    },
    async operate(request) {
      if (request.action === 'stop') await world.clock.sleep(500);
      return commands(service).operate(request);
    },
  });
  const run = h2.run.bind(h2);
  h2.run = (one, installed, stopped) => {
    run(one, installed, stopped);
    const { state, release } = h2.report('shop');
    if (state === 'starting') starts.push(`${release.version} on ${disk.data}`);
  };

  const choice = { ...shop, nodeId: 'h2', access: { repository: '/repository', keys: sealed('keys') } };
  /** Waits for a phase, by default for the end. */
  const until = async (phase?: RestoreView['phase'], stepMs = 200): Promise<RestoreView> => {
    for (let step = 0; ; step += 1) {
      const view = await world.control.snapshots({ ...shop, action: 'restoreStatus' });
      if (view && (phase ? view.phase === phase : !running.some((one) => one === view.phase))) return view;
      if (step > 400) throw new Error(`timed out: ${JSON.stringify(view)}`);
      await world.clock.pass(stepMs);
    }
  };
  const begin = (id = newId()) => world.control.snapshots({ ...choice, action: 'restore', snapshot: 'a', id });
  return {
    world,
    h2,
    contents,
    later,
    moments,
    snapshots,
    sealed,
    release,
    disk,
    starts,
    faults,
    orders,
    until,
    choice,
    begin,
    plan: () => world.control.snapshots({ ...choice, action: 'planRestore' }),
    restore: () => begin().then(() => until()),
    undo: () => world.control.snapshots({ ...shop, action: 'undo', id: newId() }).then(() => until()),
    definition: async () => (await readDefinition(world.memory.store, 'shop')).definition,
    block: (buildHash: string) =>
      world.deployments.journalOf('shop').setQuarantine({ buildHash, why: '', at: '', by: '', evidence: null }),
  };
}

describe('a restore of an existing service', () => {
  it('does not list the repository again for the snapshot of its plan', async () => {
    const { world, plan, choice, faults } = await setUp({ runs: '2' });
    const { id } = (await plan()).snapshot;
    const begin = (snapshot: string) =>
      world.control.snapshots({ ...choice, action: 'restore', snapshot, id: newId() });
    faults.list = [failed, failed];
    await expect(begin('b'.repeat(64))).rejects.toThrow(failed.why);
    expect(await begin(id)).toMatchObject({ phase: 'fetching' });
  });

  it("starts the snapshot's release without jobs, and keeps hosts and the replaced data", async () => {
    const { world, h2, restore, undo, starts, disk } = await setUp({
      runs: '2',
      spec: { releaseCommand: ['migrate'], afterCommand: ['clean'] },
    });
    const { phase, replaced } = await restore();
    expect([phase, h2.jobs.size]).toEqual(['restored', 0]);
    expect(await world.control.show('shop')).toMatchObject({
      ...on('h2'),
      release: { version: '1' },
      restore: { awaitsResume: false },
    });
    expect((await undo()).phase).toBe('restored');
    expect(starts).toEqual(['1 on saved', '2 on live']);
    await expect(undo()).rejects.toThrow('no restore to undo');
    expect((await world.plan({ action: 'remove' })).notes.join()).toContain(replaced);
    expect(await world.control.snapshots({ ...shop, action: 'discard' })).toEqual({ paths: [replaced] });
    expect([disk.asides.size, disk.data]).toEqual([0, 'live']);
  });

  it.each(running)('excludes deployments while %s, and the next leader finishes it', async (phase) => {
    const { world, begin, until, starts } = await setUp({ runs: '2' });
    const { id } = await begin();
    await until(phase);
    expect((await world.plan({ action: 'restart' })).refusals).toMatchObject([{ code: 'update-running' }]);
    await expect(begin()).rejects.toThrow('ann is restoring');
    world.elect('h3', 2);
    expect((await begin(id)).id).toBe(id);
    expect([(await until()).phase, starts]).toEqual(['restored', ['1 on saved']]);
  });

  it('refuses a deployment that was planned before it began', async () => {
    const { world, h2, begin } = await setUp({ runs: '2' });
    const { commands } = h2;
    h2.commands = (service) => ({
      ...commands(service),
      async facts(request) {
        h2.commands = commands;
        await begin();
        return commands(service).facts(request);
      },
    });
    await expect(world.deploy('3', on('h2'))).rejects.toThrow('ann is restoring');
  });

  it('blocks nothing and starts no other release after a failed health check, and swaps back in turn', async () => {
    const { world, h2, restore, undo, starts } = await setUp({ runs: '2' });
    h2.broken.add('1');
    expect(await restore()).toMatchObject({ phase: 'unhealthy', next: expect.stringContaining('restore shop --undo') });
    await world.clock.pass(15_000);
    expect(await world.deployments.journalOf('shop').quarantined()).toEqual([]);
    await restore();
    expect((await undo()).next).toContain('--undo');
    expect((await undo()).phase).toBe('restored');
    expect([...new Set(starts)]).toEqual(['1 on saved', '2 on live']);
  });

  it.each([
    ['a failed download', { fetch: [failed] }, []],
    ['three interrupted downloads', { fetch: [unknown, unknown, unknown] }, []],
    ['a refused swap', { swap: [new ClusterError('disk', 'full'), new ClusterError('disk', 'full')] }, ['2 on live']],
    ['a swap that fails after its exchange', { swap: [failed] }, ['2 on live']],
  ])('runs on its old data after %s', async (_, given, started) => {
    const { world, restore, faults, disk, starts } = await setUp({ runs: '2' });
    Object.assign(faults, given);
    expect((await restore()).phase).toBe('failed');
    expect([world.runs(), disk.data, disk.asides.size, starts]).toEqual(['absent 2 absent', 'live', 0, started]);
  });

  it('lets the current release onto unhealthy restored data only with its migration', async () => {
    const { world, h2, restore } = await setUp({ runs: '2' });
    const upload = world.upload('3', { ...on('h2'), releaseCommand: ['migrate'] });
    const record = await world.control.start(upload);
    await world.until(record, () => h2.jobs.size > 0);
    for (const job of h2.jobs.values()) job.state = 'succeeded';
    await world.until(record);
    h2.broken.add('1');
    await restore();
    expect((await world.plan({ action: 'start' })).refusals).toMatchObject([{ code: 'snapshots' }]);
    await world.until(await world.control.start(upload), () => h2.jobs.size === 2);
    expect(world.runs()).toBe('absent stopped absent');
  });

  it('moves to another node after a removal, if its host has left the cluster', async () => {
    const { world, restore } = await setUp({ runs: '2', hosts: on('h3') });
    world.hosts.delete('h3');
    await expect(restore()).rejects.toThrow('no host of shop is left');
    await world.run({ action: 'remove', options: { keepData: true } });
    expect([(await restore()).phase, world.runs()]).toEqual(['restored', 'absent 1']);
  });

  it('repeats a download and a swap that a power cut has interrupted', async () => {
    const { restore, faults, disk, starts } = await setUp({ runs: '2' });
    Object.assign(faults, { fetch: [unknown], swap: [unknown] });
    expect([(await restore()).phase, starts]).toEqual(['restored', ['1 on saved']]);
    expect([...disk.asides.values()]).toMatchObject([{ data: 'live' }]);
  });

  it('does not take a power cut during the health check of the same release for a failure', async () => {
    const { world, h2, begin, until } = await setUp({ runs: '1', spec: on('h2') });
    await begin();
    await until('starting');
    const record = await world.updates.getUpdate((await world.control.show('shop')).deployment?.id ?? '');
    await world.until(record, ({ tasks }) => tasks[0]?.phase === 'trial');
    h2.run(h2.instance('shop'), h2.instance('shop').installed);
    world.elect('h1', 2);
    expect([(await until()).phase, world.runs()]).toEqual(['restored', 'absent 1 absent']);
  });

  it('stops nothing if the release could not start', async () => {
    const { begin, until, block, release, h2 } = await setUp({ runs: '2' });
    await begin();
    await block(release);
    expect([(await until()).phase, h2.stops]).toEqual(['failed', []]);
  });

  it('keeps running if an undo finds that the replaced data is gone', async () => {
    const { world, restore, undo, faults } = await setUp({ runs: '2' });
    await restore();
    faults.swap = [failed, failed];
    expect([(await undo()).phase, world.runs()]).toEqual(['failed', 'absent 1 absent']);
  });

  it("an undo that the host cannot start gives the host's remedy, and the way to the data that it has replaced", async () => {
    const { h2, restore, undo } = await setUp({ runs: '2' });
    await restore();
    const commands = h2.commands.bind(h2);
    const refuse = () => {
      throw new ClusterError('refused', 'the data of shop is missing: /uploads', { next: 'mount its volume' });
    };
    h2.commands = (service) => ({ ...commands(service), activate: refuse });
    const { id, phase, why, next } = await undo();
    expect([phase, why]).toEqual(['unhealthy', expect.stringContaining('is missing: /uploads')]);
    expect(next).toBe(
      `mount its volume; or swap back with \`claudecluster snapshots restore shop --undo ${id.slice(0, 8)}\``,
    );
  });

  it('does not return to data whose deletion has begun', async () => {
    const { world, restore, faults } = await setUp({ runs: '2' });
    const { id: data } = await restore();
    faults.discard = [unknown];
    await expect(world.control.snapshots({ ...shop, action: 'discard' })).rejects.toThrow(unknown.why);
    await expect(world.control.snapshots({ ...shop, action: 'planUndo', data })).rejects.toThrow('no replaced data');
  });

  it('deletes the replaced data after the removal of the service, which names the command', async () => {
    const { world, restore, disk } = await setUp({ runs: '2' });
    const { replaced } = await restore();
    const removal = { action: 'remove', options: { skipSnapshot: true } } as const;
    expect((await world.plan(removal)).notes).toContainEqual(expect.stringMatching(/discard shop` deletes it$/));
    await world.run(removal);
    expect(await world.control.snapshots({ ...shop, action: 'discard' })).toEqual({ paths: [replaced] });
    expect([disk.asides.size, await world.control.snapshots({ ...shop, action: 'replacedData' })]).toEqual([
      0,
      { all: [] },
    ]);
    expect(await world.control.list()).toEqual([]);
  });

  it('deletes no replaced data while some contains a mount, and can still return to it', async () => {
    const { world, restore, undo, disk, h2 } = await setUp({ runs: '2' });
    const { id: first } = await restore();
    const { replaced } = await restore();
    h2.facts.asideMounts = [`${replaced}/state/uploads`];
    const discard = (only = {}) => world.control.snapshots({ ...shop, action: 'discard', ...only });
    await expect(discard()).rejects.toThrow('uploads" is a mount');
    expect(disk.asides.size).toBe(2);
    expect((await discard({ only: [first] })).paths).toHaveLength(1);
    expect((await undo()).phase).toBe('restored');
  });

  it('can be cancelled during the download', async () => {
    const { world, begin, undo, disk, h2 } = await setUp({ runs: '2' });
    await begin();
    await world.clock.pass(1_000);
    expect(await undo()).toMatchObject({ phase: 'failed', why: 'ann cancelled it' });
    expect((await world.control.show('shop')).dataChange).toMatchObject({ kind: 'restore', outcome: 'aborted' });
    await world.clock.pass(10_000);
    expect([disk.data, disk.asides.size, h2.stops]).toEqual(['live', 0, []]);
  });

  it('gives up on a host that stays silent during the swap, and can be undone later', async () => {
    const { h2, begin, until, undo, starts } = await setUp({ runs: '2' });
    await begin();
    await until('swapping');
    h2.online = false;
    expect((await until(undefined, 30_000)).why).toContain('has not confirmed the swap');
    h2.online = true;
    expect([(await undo()).phase, starts]).toEqual(['restored', ['2 on live']]);
  });

  it('is not continued from the backup of a recovered store', async () => {
    const { world, begin, until, disk } = await setUp({ runs: '2' });
    await begin();
    await world.clock.pass(1_000);
    const epoch = 2 ** 40;
    expect(generationOfEpoch(epoch)).toBeGreaterThan(0);
    world.elect('h1', epoch);
    expect((await until()).why).toContain('recovered');
    expect([disk.data, disk.asides.size]).toEqual(['live', 1]);
  });

  it('keeps the release of the other hosts', async () => {
    const { world, restore, starts } = await setUp({ runs: '2', hosts: on('h2', 'h3') });
    expect([(await restore()).phase, starts, world.runs()]).toEqual(['restored', ['2 on saved'], 'absent 2 2']);
  });
});

describe('the requests during a restore', () => {
  /** `events` has the changes of the hold on h2, its stops and the swaps, in order. */
  async function withDomain() {
    const all = await setUp({
      runs: '1',
      spec: { v: 2, domain: ['shop.localhost'] },
      hosts: { ...on('h2'), v: 2, domain: ['shop.localhost'] },
    });
    const events: string[] = [];
    let holds = false;
    intercept(all.world, 'h2', 'site', (request) => {
      const { hold = false } = (request as { site: Site }).site;
      if (hold !== holds) events.push(hold ? 'hold' : `release while ${all.h2.report('shop').state}`);
      holds = hold;
    });
    intercept(all.world, 'h2', 'operate', (request) => {
      if ((request as { action: string }).action === 'stop') events.push('stop');
    });
    return { ...all, events };
  }

  it('wait from before the stop until the service is healthy, and so do those during its undo', async () => {
    const { events, restore, undo } = await withDomain();

    for (const command of [restore, undo]) {
      expect((await command()).phase).toBe('restored');
      expect([...new Set(events.splice(0))]).toEqual(['hold', 'stop', 'release while healthy']);
    }
  });

  it('wait for the former data after a swap that has failed', async () => {
    const { events, faults, restore } = await withDomain();
    faults.swap = [failed];

    expect((await restore()).phase).toBe('failed');
    expect([...new Set(events)]).toEqual(['hold', 'stop', 'release while healthy']);
  });

  it('do not wait for a service that was stopped, or that the restore will not start', async () => {
    const { world, events, choice, until, restore } = await withDomain();

    await world.control.snapshots({ ...choice, action: 'restore', snapshot: 'a', id: newId(), noStart: true });
    await until();
    expect((await restore()).phase).toBe('restored');

    expect(events).not.toContain('hold');
  });

  it('do not keep a host whose proxy is broken from its restore', async () => {
    const { world, restore } = await withDomain();
    intercept(world, 'h2', 'site', (request) => {
      if ((request as { site: Site }).site.hold) throw new ClusterError('unavailable', 'the proxy does not respond');
    });

    expect((await restore()).phase).toBe('restored');
  });
});

describe('a restore file, for a service that was deployed first', () => {
  const deployed = async (spec: Partial<ServiceSpec> = {}) => {
    const rig = await setUp({ runs: '2', hosts: { ...on('h2'), ...spec }, spec: { requires: ['KEY'], ...spec } });
    rig.contents.secrets = ['DATABASE_URL', 'KEY', 'OWN'];
    rig.h2.unset.add('KEY');
    await rig.world.run({ action: 'secrets', secrets: { set: [rig.sealed('OWN')], remove: [] } });
    const secrets = async () => {
      const set = await readSecrets(rig.world.memory.store, 'shop', rig.h2.instance('shop').secrets.committed);
      return set.secrets.map(({ name, setBy }) => `${name} by ${setBy}`);
    };
    return { ...rig, secrets };
  };

  it('adds and names the missing secrets, but no DATABASE_URL beside `database`', async () => {
    const { plan, restore, secrets, h2, world } = await deployed();
    expect((await plan()).secrets).toEqual(['DATABASE_URL', 'KEY']);
    h2.unset.add('DATABASE_URL');
    await world.deploy('3', { ...on('h2'), v: 2, database: 'postgres' });
    expect((await plan()).notes.join()).toContain("does not get the snapshot's DATABASE_URL");
    expect(await restore()).toMatchObject({ phase: 'restored', notes: ['added the missing secrets KEY'] });
    expect(await secrets()).toEqual(['KEY by ann, from a snapshot', 'OWN by ann']);
  });

  it('adds no secret while a recovered store may have older ones than the host', async () => {
    const { plan, h2, world } = await deployed();
    world.elect('h1', 2 ** 40);
    h2.instance('shop').secrets.committed = 'f'.repeat(32);
    expect((await plan()).secrets).toEqual([]);
  });

  it('turns snapshots on, and only pruning waits for the user', async () => {
    const { restore, world, h2, definition } = await deployed({ v: 2, processes: { mail: processSpec() } });
    await restore();
    expect(h2.node('h2').services?.shop?.processes).toHaveLength(2);
    expect([(await definition())?.snapshots?.at, pruningScope(await definition())]).toEqual(['0 3 * * *', 'none']);
    expect(await world.control.snapshots({ ...shop, action: 'resume' })).toEqual({ resumed: ['pruning'] });
    expect(pruningScope(await definition())).toBe('all');
  });

  it('leaves snapshots off that the user has turned off', async () => {
    const { restore, plan, world, definition } = await deployed();
    await restore();
    await world.control.snapshots({ ...shop, action: 'off' });
    expect((await plan()).notes.join()).toContain('stay off');
    expect([(await restore()).phase, (await definition())?.snapshots]).toEqual(['restored', undefined]);
  });

  it('takes the retention of the newest snapshot, also when it restores an older one', async () => {
    const { restore, snapshots, contents, later, definition } = await deployed();
    snapshots.unshift(info('b'));
    later.settings = { ...contents.settings, keep: { ...defaultRetention, monthly: 36 } };
    await restore();
    expect((await definition())?.snapshots?.keep.monthly).toBe(36);
  });
});

describe("a copy of another service's data", () => {
  const spec: Partial<ServiceSpec> = { v: 2, domain: ['shop.localhost'], database: 'postgres' };
  const copy = async ({ world, choice, until }: Awaited<ReturnType<typeof setUp>>) => {
    await world.control.snapshots({ ...choice, action: 'restore', snapshot: 'a', id: newId(), copyOf: 'live' });
    return until();
  };

  it('gives an existing service nothing but the data', async () => {
    const rig = await setUp({ runs: '2', spec });
    rig.contents.secrets = ['KEY'];
    expect([(await copy(rig)).phase, rig.starts]).toEqual(['restored', ['2 on saved']]);
    const { secrets, domains, snapshots } = (await rig.definition()) ?? {};
    expect([secrets, domains, snapshots]).toEqual([undefined, undefined, undefined]);
  });

  it('says which parts of the data the service would not find', async () => {
    const own = { ...on('h2'), data: ['files', 'db/main'] };
    const { world, choice, contents } = await setUp({ runs: '2', hosts: own, spec: { data: ['uploads', 'db'] } });
    contents.dumps.postgres = { major: 15, bytes: 1 };
    const { notes } = await world.control.snapshots({ ...choice, action: 'planRestore', copyOf: 'live' });
    expect(notes.join()).toMatch(/has no files in `data`.*does not use the copied database/);
  });

  it('binds a new service to the host of its database', async () => {
    const rig = await setUp({ spec });
    const { world, h2 } = rig;
    rig.contents.dumps.postgres = { major: 15, bytes: 1 };
    h2.unset.add('DATABASE_URL');
    expect([(await copy(rig)).phase, rig.starts]).toEqual(['restored', []]);
    const { secrets, domains, snapshots } = (await rig.definition()) ?? {};
    expect([secrets, domains, snapshots]).toEqual([expect.anything(), undefined, undefined]);
    const { refusals } = await world.plan(world.upload('2', { ...spec, ...on('h3') }));
    expect(refusals[0]?.seen).toContain('away from its database on h2');
    await world.deploy('2', spec);
    expect(world.runs()).toBe('absent 2 absent');
  });

  it("gives a new service the other one's secrets, but none with an address", async () => {
    const rig = await setUp({ spec });
    Object.assign(rig.contents, { secrets: ['DATABASE_URL', 'KEY'], variables: ['SMTP_HOST', 'TZ'] });
    await copy(rig);
    const { secrets } = await readSecrets(
      rig.world.memory.store,
      'shop',
      (await rig.definition())?.secrets?.revision ?? '',
    );
    expect(secrets.map(({ name }) => name)).toEqual(['KEY']);
    expect(rig.orders.find(({ does }) => does === 'fetch')).toMatchObject({ without: ['SMTP_HOST'] });
  });
});

type Rig = Awaited<ReturnType<typeof setUp>>;
const withWork: Partial<ServiceSpec> = {
  v: 2,
  processes: { mail: processSpec() },
  schedule: { bill: { at: '* * * * *', run: ['job'], timeoutMs: 1_000 } },
};
const resume = ({ world }: Rig, more: object = {}) => world.control.snapshots({ ...shop, action: 'resume', ...more });
const restoreWith = async ({ world, choice, until }: Rig, more: object) => {
  await world.control.snapshots({ ...choice, action: 'restore', snapshot: 'a', id: newId(), ...more });
  return until();
};

/** Returns the processes of h2 after a minute, and 'bill' if that schedule has started meanwhile. */
async function workOf({ world, h2 }: Rig): Promise<string> {
  for (const run of h2.runs.values()) run.state = 'succeeded';
  const before = h2.runs.size;
  await world.clock.pass(61_000);
  const processes = h2.node('h2').services?.shop?.processes?.map(({ name }) => name) ?? [];
  return [...processes, ...(h2.runs.size > before ? ['bill'] : [])].join(' ');
}

describe("the workers and schedules on another service's data", () => {
  const hosts = { ...on('h2'), ...withWork };
  const copied = async (more: object = {}): Promise<Rig> => {
    const rig = await setUp({ runs: '2', hosts });
    expect((await restoreWith(rig, { copyOf: 'live', ...more })).phase).toBe('restored');
    return rig;
  };

  it('wait for `resume`, across a deployment, a stop, a start and a change of leader', async () => {
    const rig = await copied();
    const { world } = rig;
    expect(await workOf(rig)).toBe('web');
    expect((await world.control.show('shop')).restore?.waitsAsCopyOf).toBe('live');
    expect((await world.plan(world.upload('2', hosts))).notes.join()).not.toContain('resume');
    expect((await world.plan(world.upload('3', hosts))).notes.join()).toContain('snapshots resume shop');
    await world.deploy('3', hosts);
    await world.run({ action: 'stop' });
    await world.run({ action: 'start' });
    world.elect('h3', 2);
    expect(await workOf(rig)).toBe('web');
    expect(await resume(rig)).toEqual({ resumed: ['workers', 'schedules'] });
    expect(await workOf(rig)).toBe('web mail bill');
    expect(await resume(rig)).toEqual({ resumed: [] });
    await restoreWith(rig, { copyOf: 'live' });
    expect(await workOf(rig)).toBe('web');
  });

  it('wait after the first deployment of a new copy', async () => {
    const rig = await setUp();
    await restoreWith(rig, { copyOf: 'live' });
    await rig.world.deploy('2', hosts);
    expect(await workOf(rig)).toBe('web');
  });

  it('start with the `start` after --no-start', async () => {
    const rig = await copied({ noStart: true });
    await rig.world.run({ action: 'start' });
    expect(await workOf(rig)).toBe('web mail bill');
  });

  it('do not start with a deployment after --no-start, which a pipeline may make at any time', async () => {
    const rig = await copied({ noStart: true });
    await rig.world.deploy('3', hosts);
    expect(await workOf(rig)).toBe('web');
  });

  it('run again on the own data after an undo, and wait again on the copy', async () => {
    const rig = await copied();
    const { id: data } = await rig.undo();
    expect(await workOf(rig)).toBe('web mail bill');
    await rig.world.control.snapshots({ ...shop, action: 'undo', id: newId(), data });
    await rig.until();
    expect(await workOf(rig)).toBe('web');
  });

  it('keep running after a copy that has failed', async () => {
    const rig = await setUp({ runs: '2', hosts });
    rig.faults.swap = [failed];
    expect((await restoreWith(rig, { copyOf: 'live' })).phase).toBe('failed');
    expect(await workOf(rig)).toBe('web mail bill');
  });

  it.each([
    ['2026-01-02T00:00:00.000Z', true],
    ['2025-12-31T00:00:00.000Z', false],
  ])("after the restore of the service's own snapshot of %s, wait: %s", async (at, waits) => {
    const rig = await copied();
    rig.snapshots.push({ ...info('b'), at });
    await restoreWith(rig, { snapshot: 'b' });
    expect(workersWait(await rig.definition())).toBe(waits);
  });

  it.each([
    [true, 'web'],
    [false, 'web mail bill'],
  ])('after a removal with keepData %s, a new deployment runs %s', async (keepData, work) => {
    const rig = await copied();
    await rig.world.run({ action: 'remove', options: { keepData } });
    await rig.world.clock.pass(30_000);
    await rig.world.deploy('3', hosts);
    expect(await workOf(rig)).toBe(work);
  });

  it('are not mentioned for a service without any', async () => {
    const rig = await setUp({ runs: '2' });
    await restoreWith(rig, { copyOf: 'live' });
    expect(JSON.stringify(await rig.world.control.show('shop'))).not.toMatch(/resume shop|waitsAsCopyOf/);
  });
});

describe('a rename', () => {
  const live = { service: 'live', by: 'ann' };
  const rename = { copyOf: 'live', isRename: true } as const;
  /** The service `live` runs on h2, and its saves give the snapshot f. */
  const withSource = async (before: { runs?: string } = {}) => {
    const rig = await setUp(before);
    const { world, choice, contents, snapshots } = rig;
    await world.deploy('1', { name: 'live', ...on('h2') });
    await world.control.snapshots({ ...live, action: 'setup', access: choice.access });
    Object.assign(contents, { secrets: ['SMTP_HOST'], dumps: { sqlite: [], redis: { bytes: 1 } } });
    const save = async (): Promise<void> => {
      const task = { ...live, id: newId(), nodeId: 'h2' };
      await world.control.snapshots({ ...task, action: 'save' });
      await world.control.snapshots({ ...task, action: 'task' });
      snapshots.splice(0, 1, info('f', '', 'h2'));
    };
    const stop = () => world.run({ service: 'live', action: 'stop' });
    return { ...rig, save, stop, rename: () => restoreWith(rig, { ...rename, snapshot: 'f' }) };
  };

  it('needs a stopped source, and a snapshot from after its stop', async () => {
    const rig = await withSource();
    await rig.save();
    await expect(rig.rename()).rejects.toMatchObject({ detail: { next: 'run `claudecluster stop live` first' } });
    await rig.stop();
    await expect(rig.rename()).rejects.toThrow('may lack the last writes of live');
    expect(await rig.definition()).toBeNull();
  });

  it.each([{}, { runs: '2' }])('brings Redis and all secrets to %j, and nothing waits', async (before) => {
    const rig = await withSource(before);
    await rig.stop();
    await rig.save();
    expect((await rig.rename()).phase).toBe('restored');
    expect(rig.orders.find(({ does }) => does === 'fetch')).toMatchObject({ of: 'live', isRename: true });
    const { secrets } = await readSecrets(
      rig.world.memory.store,
      'shop',
      (await rig.definition())?.secrets?.revision ?? '',
    );
    expect([secrets.map(({ name }) => name), (await rig.definition())?.snapshots]).toEqual([['SMTP_HOST'], undefined]);
    await rig.world.deploy('3', { ...on('h2'), ...withWork });
    expect(await workOf(rig)).toBe('web mail bill');
  });

  it('takes only the snapshot of its removal from a service that this cluster lacks', async () => {
    const rig = await setUp();
    await expect(restoreWith(rig, rename)).rejects.toThrow('live may have run after snapshot aaaaaaaa');
    rig.snapshots[0] = { ...info('a'), final: true };
    expect((await restoreWith(rig, rename)).phase).toBe('restored');
  });

  it("is refused while the host's package would drop Redis in silence", async () => {
    const rig = await setUp();
    rig.h2.info = { lastContract: 7 };
    await expect(restoreWith(rig, rename)).rejects.toThrow('on h2 is too old for --rename');
  });
});

describe('the old server of a restored service', () => {
  const later = (digit: string, day: number, cluster = 'old'): SnapshotInfo => ({
    ...info(digit, cluster),
    at: `2026-01-0${day}T00:00:00.000Z`,
  });
  const restored = async (): Promise<Rig> => {
    const rig = await setUp({ spec: withWork });
    await rig.restore();
    return rig;
  };
  const conditions = async ({ world }: Rig): Promise<string[]> =>
    serviceConditions(await world.control.show('shop')).map(({ code }) => code);

  it('stops `resume` if it has saved since, until the user overrules that', async () => {
    const rig = await restored();
    rig.snapshots.unshift(later('b', 2));
    await expect(resume(rig)).rejects.toMatchObject({
      code: 'refused',
      detail: { seen: expect.stringContaining('bbbbbbbb'), next: expect.stringContaining('resume shop --accept-loss') },
    });
    expect([await workOf(rig), await conditions(rig)]).toEqual(['web', []]);
    expect(await resume(rig, { acceptLoss: true })).toEqual({ resumed: ['workers', 'schedules', 'pruning'] });
    expect([await workOf(rig), await conditions(rig)]).toEqual(['web mail bill', []]);
  });

  it('is noticed although its clock is behind', async () => {
    const rig = await setUp();
    rig.snapshots[0] = { ...info('a'), at: '2020-01-01T00:00:00.000Z' };
    await rig.restore();
    rig.snapshots.unshift({ ...info('b'), at: '2020-01-02T00:00:00.000Z' });
    await expect(resume(rig)).rejects.toThrow('another cluster has saved shop');
  });

  it("does not stop `resume` with a snapshot from before the restore, nor does this cluster's own", async () => {
    const rig = await setUp();
    rig.snapshots.unshift(later('b', 2));
    await rig.restore();
    rig.snapshots.unshift(later('c', 3, ''));
    expect((await resume(rig)).resumed).toEqual(['pruning']);
  });

  it('does not stop `resume` once its newest snapshot is restored', async () => {
    const rig = await restored();
    rig.snapshots.unshift(later('c', 3), later('b', 2));
    await restoreWith(rig, { snapshot: 'b' });
    await expect(resume(rig)).rejects.toThrow('another cluster has saved shop');
    await restoreWith(rig, { snapshot: 'c' });
    expect((await resume(rig)).resumed).toContain('workers');
  });

  it('stops the `resume` of a restore that 0.9.0 has recorded', async () => {
    const rig = await restored();
    const { restore: { otherClusters: _, ...restore } = expect.unreachable(), ...rest } =
      (await rig.definition()) ?? expect.unreachable();
    await rig.world.memory.store.txn([], [definitionOp({ ...rest, restore })]);
    rig.snapshots.unshift(later('b', 2));
    await expect(resume(rig)).rejects.toThrow('another cluster has saved shop');
  });

  it('may be alive while the repository cannot be read', async () => {
    const rig = await restored();
    rig.faults.list = [failed, failed];
    await expect(resume(rig)).rejects.toThrow('cannot check whether another cluster still saves shop');
    expect((await resume(rig, { acceptLoss: true })).resumed).toContain('workers');
  });

  it('raises a condition with a save after `resume`, until the user accepts it', async () => {
    const rig = await restored();
    await resume(rig);
    rig.snapshots.unshift(later('b', 2));
    rig.world.elect('h3', 2);
    expect([await workOf(rig), await conditions(rig)]).toEqual(['web mail bill', ['snapshot.other-cluster']]);
    await expect(resume(rig)).rejects.toThrow('another cluster has saved shop');
    await resume(rig, { acceptLoss: true });
    await workOf(rig);
    expect(await conditions(rig)).toEqual([]);
    rig.snapshots.unshift(later('c', 3));
    await rig.world.control.snapshots({ ...shop, action: 'list' });
    expect(await conditions(rig)).toEqual(['snapshot.other-cluster']);
  });
});

describe('a restore on a new cluster', () => {
  const job = { at: '* * * * *', run: ['job'], timeoutMs: 1_000 };
  const spec: Partial<ServiceSpec> = {
    v: 2,
    domain: ['shop.localhost'],
    redirect: ['www.localhost'],
    data: ['db'],
    processes: { mail: processSpec() },
    schedule: { bill: job, paused: job },
  };

  it('brings the settings back, and holds workers and schedules until the user resumes them', async () => {
    const { world, h2, contents, plan, restore, definition } = await setUp({ spec });
    Object.assign(contents.settings, { blocked: ['f'.repeat(64)], pausedSchedules: ['paused'] });
    expect((await plan()).notes.join()).toContain('`hosts: [h2]`');
    expect((await restore()).phase).toBe('restored');
    expect(await definition()).toMatchObject({
      ...on('h2'),
      dataOn: ['h2'],
      domains: ['shop.localhost', 'www.localhost'],
      redirects: spec.redirect,
      snapshots: { at: '0 3 * * *' },
    });
    expect(h2.instance('shop').secrets.committed).toBe((await definition())?.secrets?.revision);
    expect(await world.deployments.journalOf('shop').quarantined()).toHaveLength(1);
    const aMinuteLater = async () => {
      await world.clock.pass(60_000);
      return [h2.node('h2').services?.shop?.processes?.map(({ name }) => name), h2.runs.size];
    };
    expect(await aMinuteLater()).toEqual([['web'], 0]);
    expect((await world.control.show('shop')).notes?.join()).toContain('snapshots resume shop');
    await world.control.snapshots({ ...shop, action: 'resume' });
    expect(await aMinuteLater()).toEqual([['web', 'mail'], 1]);
  });

  it.each(['fetching', 'swapping', 'starting'] as const)('survives a change of leader while %s', async (phase) => {
    const { world, begin, until, starts } = await setUp();
    await begin();
    await until(phase);
    world.elect('h3', 2);
    expect([(await until()).phase, starts]).toEqual(['restored', ['1 on saved']]);
  });

  it.each(['restored', 'needs-rebuild'])('binds a service to the host of its database when it is %s', async (phase) => {
    const shop = { v: 2, database: 'postgres' } as const;
    const { world, contents, restore, definition } = await setUp({ spec: shop });
    contents.dumps.postgres = { major: 15, bytes: 1 };
    if (phase !== 'restored') contents.settings.floor = '2.0.0';
    expect((await restore()).phase).toBe(phase);
    if (phase === 'restored') expect((await definition())?.hosts).toMatchObject({ names: ['h2'], byData: true });
    const { refusals } = await world.plan(world.upload('2.0.0', { ...shop, ...on('h3') }));
    expect(refusals[0]?.seen).toContain('away from its database on h2');
  });

  it('keeps data, secrets and the minimum version for a rebuild, which goes to that host', async () => {
    const { world, h2, contents, restore, definition } = await setUp({ spec });
    contents.settings.floor = '2.0.0';
    expect(await restore()).toMatchObject({ phase: 'needs-rebuild', next: expect.stringContaining('--rebuild') });
    await world.clock.pass(30_000);
    expect([world.calls.includes('remove h2'), (await definition())?.floor]).toEqual([false, '2.0.0']);
    expect((await world.plan(world.upload('2.0.0', on('gone')))).refusals[0]?.next).toContain('`hosts: [h2]`');
    await world.deploy('2.0.0', spec);
    expect(world.runs()).toBe('absent 2.0.0 absent');
    expect(h2.node('h2').services?.shop).toMatchObject({ secrets: expect.any(String), processes: [{ name: 'web' }] });
  });
});

describe('a restore with --no-start', () => {
  const begin = ({ world, choice }: Rig, more: object = {}) =>
    world.control.snapshots({ ...choice, action: 'restore', snapshot: 'a', id: newId(), noStart: true, ...more });
  const restore = (rig: Rig) => begin(rig).then(() => rig.until());
  const start = async ({ world }: Rig): Promise<void> => {
    await world.control.start({ ...shop, action: 'start', isOperator: true });
    await world.clock.pass(60_000);
  };

  it.each([
    ['in place', { runs: '2' }, {}, '1 on saved'],
    ['as a copy', { runs: '2' }, { copyOf: 'live' }, '2 on saved'],
    ['as a new service', {}, {}, '1 on saved'],
  ])('%s starts nothing across leaders, until `start`', async (_, before, more, started) => {
    const rig = await setUp(before);
    await begin(rig, more);
    await rig.until('swapping');
    rig.world.elect('h3', 2);
    expect(await rig.until()).toMatchObject({ phase: 'restored', next: expect.stringContaining('start shop') });
    rig.world.elect('h1', 3);
    await rig.world.clock.pass(120_000);
    expect([rig.starts, rig.disk.data]).toEqual([[], 'saved']);
    await start(rig);
    expect([rig.starts, (await rig.until()).next]).toEqual([[started], '']);
  });

  it('as a new service answers a save with the advice to start it', async () => {
    const rig = await setUp({});
    await restore(rig);
    await expect(rig.world.control.snapshots({ ...shop, action: 'save', id: newId() })).rejects.toMatchObject({
      detail: { next: expect.stringContaining('claudecluster start shop') },
    });
  });

  it('holds scheduled snapshots back, whose dump command would overwrite the restored dump', async () => {
    const rig = await setUp({ runs: '2' });
    const saves = () => rig.orders.filter(({ does }) => does === 'save').length;
    await restore(rig);
    await rig.world.clock.pass(7 * 60_000);
    expect(saves()).toBe(0);
    await start(rig);
    expect(saves()).toBe(1);
  });

  it('keeps its release after a later restore has failed, and refuses a rollback', async () => {
    const rig = await setUp({ runs: '2' });
    await restore(rig);
    rig.faults.swap = [failed];
    expect([(await rig.restore()).phase, rig.starts]).toEqual(['failed', []]);
    expect(rig.orders.findLast(({ does }) => does === 'swap')).toMatchObject({ unstarted: { release: rig.release } });
    expect((await rig.world.plan({ action: 'rollback', release: '1' })).refusals[0]?.seen).toContain('--no-start');
    await start(rig);
    expect(rig.starts).toEqual(['1 on saved']);
  });
});

describe('the plan of a restore', () => {
  const debian12 = { arch: 'x64', python: '3.11.2', libc: '2.36' };
  const debian13 = { arch: 'x64', python: '3.13.5', libc: '2.41' };
  it.each([
    ['a binary on a newer Debian', debian12, debian13, false, true],
    ['a virtualenv with a patched Python', debian13, { ...debian13, python: '3.13.9' }, true, true],
    ['a virtualenv with another Python', debian12, debian13, true, false],
    ['a virtualenv on the same bare system', debian13, { arch: 'x64', libc: '2.41' }, true, true],
    ['a virtualenv on another bare system', debian12, { arch: 'x64', libc: '2.41' }, true, false],
    ['a build on an older libc', debian13, debian12, false, false],
    ['a build on another architecture', debian13, { ...debian13, arch: 'arm64' }, false, false],
  ])('judges %s', async (_, before, platform, virtualenv, fits) => {
    const { h2, contents, plan } = await setUp({ spec: { v: 2, built: { arch: 'x64' }, packages: ['python3-venv'] } });
    Object.assign(contents, { platform: before, release: { ...contents.release, ...(virtualenv && { virtualenv }) } });
    h2.info = { platform };
    expect((await plan()).release !== null).toBe(fits);
  });

  it('needs the architecture of an image and a passed probe, but not its libc', async () => {
    const { h2, contents, plan } = await setUp({ spec: { v: 2, image: {} } });
    contents.platform = debian13;
    h2.info = { platform: debian12 };
    expect(await plan()).toMatchObject({ release: { from: 'snapshot' }, refusals: [] });
    expect((await plan()).notes.join()).not.toContain('libc');
    h2.runsImages = false;
    expect((await plan()).refusals).toMatchObject([{ code: 'image' }]);
    h2.info = { platform: { arch: 'arm64' } };
    expect((await plan()).release).toBeNull();
  });

  it("warns if the host's pasta damages the connections of an image", async () => {
    const { h2, plan } = await setUp({ spec: { v: 2, image: {}, port: 2525 } });
    const warnings = async (): Promise<string[]> => (await plan()).notes.filter((note) => note.includes('pasta'));
    expect(await warnings()).toEqual([]);
    Object.assign(h2.facts, { hasOldPasta: true });
    expect(await warnings()).toEqual([expect.stringContaining('an old pasta on h2')]);
    expect((await plan()).refusals).toEqual([]);
  });

  it('never names a blocked release', async () => {
    const { plan, block, release, definition } = await setUp({ runs: '2' });
    await block(release);
    expect((await plan()).release).toMatchObject({ version: '2', from: 'cluster' });
    await block((await definition())?.current ?? '');
    expect((await plan()).release).toBeNull();
  });

  it('refuses too little space, missing packages and a taken domain', async () => {
    const domain = ['shop.localhost'];
    const { world, h2, disk, plan, begin, definition } = await setUp({ spec: { v: 2, domain, packages: ['git'] } });
    await world.deploy('1', { name: 'blog', v: 2, domain, ...on('h1') });
    h2.uninstalled.add('git');
    disk.spareBytes = 9;
    expect(await plan()).toMatchObject({
      missingPackages: ['git'],
      refusals: [{ code: 'disk' }, { code: 'missing-packages' }, { code: 'domain' }],
    });
    await expect(begin()).rejects.toMatchObject({ code: 'refused' });
    expect(await definition()).toBeNull();
  });

  const at = (day: number, one: SnapshotInfo): SnapshotInfo => ({ ...one, at: `2026-01-0${day}T00:00:00.000Z` });
  it.each([
    ['another cluster', info('c', 'other', 'h2'), 1],
    ['a former host', info('c', '', 'h1'), 1],
    ['another host of the service', info('c', '', 'h3'), 0],
  ])('judges a newer snapshot of %s', async (_, newer, refused) => {
    const { world, plan, choice, snapshots } = await setUp({ runs: '2', hosts: on('h2', 'h3') });
    snapshots.unshift(at(3, newer), at(2, info('b', '', 'h2')));
    expect((await plan()).refusals).toHaveLength(refused);
    expect((await world.control.snapshots({ ...choice, action: 'planRestore', snapshot: 'b' })).refusals).toEqual([]);
  });

  it("refuses a trial run's snapshot that was taken after the old server's last one", async () => {
    const { plan, restore, snapshots } = await setUp();
    await restore();
    snapshots.unshift(at(3, info('c', '', 'h2')));
    expect(await plan()).toMatchObject({ refusals: [], notes: [] });
    snapshots.splice(1, 0, at(2, info('b')));
    expect((await plan()).refusals[0]?.next).toMatch(/bbbbbbbb.*cccccccc/);
  });

  const moved = (from: string, to: string, day: number) => ({ from, to, at: `2026-01-0${day}T12:00:00.000Z` });
  it.each([
    ['that a move has followed', [moved('h1', 'h2', 2)], false],
    ['that two moves have followed', [moved('h1', 'h3', 2), moved('h3', 'h2', 3)], false],
    ['from after the move', [moved('h1', 'h2', 1)], true],
    ['whose data has moved to another host', [moved('h3', 'h2', 2), moved('h1', 'h3', 3)], true],
    ['without a move', [], true],
  ])("judges a former host's snapshot %s", async (_, moves, warns) => {
    const { plan, snapshots, contents } = await setUp({ runs: '2' });
    contents.settings.moves = moves;
    snapshots.splice(0, 1, at(4, info('b', '', 'h2')), at(2, info('c', '', 'h1')));
    expect((await plan()).notes.some((note) => note.includes('passes over snapshot cccccccc'))).toBe(warns);
  });

  it("still names another cluster's snapshot behind one that a move has followed", async () => {
    const { plan, snapshots, contents } = await setUp({ runs: '2' });
    contents.settings.moves = [moved('h1', 'h2', 3)];
    snapshots.splice(0, 1, at(4, info('b', '', 'h2')), at(3, info('c', '', 'h1')), at(2, info('d', 'other', 'h1')));
    expect((await plan()).notes.join()).toContain('passes over snapshot dddddddd');
  });

  it('takes the newest snapshot of a moved service on a new cluster, without a question', async () => {
    const { plan, snapshots, contents } = await setUp();
    snapshots.splice(0, 1, at(4, info('b', 'old', 'second')), at(2, info('c', 'old', 'first')));
    await expect(plan()).rejects.toThrow('several hosts');
    contents.settings.moves = [moved('first', 'second', 2)];
    const { snapshot, notes } = await plan();
    expect(snapshot.id[0]).toBe('b');
    expect(notes.join()).not.toContain('passes over');
  });

  it("takes the host's newest snapshot, and lets the user pick among other hosts", () => {
    const choose = (...all: SnapshotInfo[]) => {
      const { snapshot, rivals } = chooseSnapshot(all, { service: 'shop', cluster: 'new', nodeId: 'h2' });
      requireNoRivals('shop', snapshot, rivals);
      return snapshot.id[0];
    };
    expect(choose(info('a'), info('b', 'new', 'h2'))).toBe('b');
    expect(choose(info('a'), info('b'), info('c', 'older'))).toBe('a');
    expect(() => choose(info('a'), info('b', 'drill'), info('c'))).toThrow('several hosts');
    expect(() => choose(info('a'), info('b', 'old', 'other'))).toThrow('several hosts');
    expect(() => choose()).toThrow('no complete snapshot');
  });
});

describe('a restore on a new cluster with later saves', () => {
  const day = (number: number): string => `2026-01-0${number}T00:00:00.000Z`;
  const savedOn = (number: number, ...names: Parameters<typeof info>) => ({ ...info(...names), at: day(number) });
  const roundsOf = (digit: string, cluster: string, from: number, to: number): History => ({
    cluster,
    nodeId: 'gone',
    spans: [{ from: day(from), to: day(to) }],
    lastRound: { id: digit.repeat(64), at: day(to) },
  });

  it('takes the secrets of the last round, with its time and settings, and names those that have changed', async () => {
    const { world, contents, later, moments, orders, restore, definition } = await setUp();
    moments.histories.push(roundsOf('c', 'old', 1, 2));
    later.settings = { ...contents.settings, rounds: { everyMs: 30_000, days: 30 } };
    const { notes } = await restore();
    expect(notes.join()).toMatch(/newest secrets, of 2026-01-02 00:00:00 UTC\. KEY.*HOST have changed/);
    expect(orders).toContainEqual(
      expect.objectContaining({ secretsFrom: { id: 'c'.repeat(64), withEnvironment: true } }),
    );
    const { secrets, snapshots } = (await definition()) ?? {};
    expect(snapshots?.rounds).toEqual({ everyMs: 30_000, days: 30 });
    expect((await readSecrets(world.memory.store, 'shop', secrets?.revision ?? '')).secrets).toMatchObject([
      { setAt: day(2) },
    ]);
  });

  it('takes the environment file of the host whose data is restored', async () => {
    const { snapshots, orders, restore } = await setUp();
    snapshots.unshift(savedOn(2, 'b', 'old', 'other'));
    expect((await restore()).notes.join()).toContain('KEY has changed');
    expect(orders).toContainEqual(
      expect.objectContaining({ secretsFrom: { id: 'b'.repeat(64), withEnvironment: false } }),
    );
  });

  it('takes the secrets of the snapshot, with a note, if the later one is damaged', async () => {
    const { snapshots, faults, restore } = await setUp();
    snapshots.unshift(savedOn(2, 'b'));
    faults['compare-secrets'] = [failed];
    expect(await restore()).toMatchObject({ phase: 'restored', notes: [expect.stringContaining('may return')] });
  });

  it('takes the secrets of the successors of its cluster, but not of a cluster that saved beside it', () => {
    const chosen = savedOn(1, 'a');
    const lastWith = (...histories: History[]): string =>
      lastSaveAfter({ snapshots: [chosen], moments: { now: day(9), at: null, histories } }, chosen).id.charAt(0);
    const own = roundsOf('b', 'old', 1, 3);
    expect(lastWith()).toBe('a');
    expect(lastWith(own, roundsOf('c', 'trial', 2, 4))).toBe('b');
    expect(lastWith(own, roundsOf('d', 'next', 4, 5), roundsOf('e', 'third', 6, 7))).toBe('e');
  });

  it('names the webhooks and pings that this cluster lacks', async () => {
    const { world, contents, restore } = await setUp();
    contents.settings.receivers = { webhooks: ['chat'], pings: ['alive', 'second'] };
    world.memory.put(`${keys.notices.pings}second`, JSON.stringify({ url: 'https://ping.test', at: '', by: '' }));
    expect((await restore()).notes).toEqual([
      expect.stringContaining('lacks the webhook chat'),
      expect.stringContaining('lacks the ping alive of the old one: `claudecluster notify add alive URL --ping`'),
    ]);
  });

  it('is not resumed while the old server still makes rounds', async () => {
    const { world, moments, restore } = await setUp();
    const resume = () => world.control.snapshots({ ...shop, action: 'resume' });
    moments.histories = [roundsOf('c', 'old', 1, 2)];
    await restore();
    moments.histories = [roundsOf('d', 'old', 1, 3)];
    await expect(resume()).rejects.toThrow('another cluster has saved shop');
    moments.histories = [roundsOf('c', 'old', 1, 2)];
    expect((await resume()).resumed).toContain('pruning');
  });
});
