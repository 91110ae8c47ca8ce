import { afterEach, describe, expect, it } from 'vitest';
import { fakeServices, intercept, processSpec, type World } from '../../../test/support/fake-services.ts';
import { keys } from '../../base/store-keys.ts';
import { ClusterError } from '../../errors.ts';
import type { ProcessSpec, ServiceSpec } from '../../ports/services.ts';
import { currentTask } from '../../rollout/record.ts';

const on = (...names: string[]) => ({ hosts: { names, roles: [] } });
const labelled = { hosts: { names: [], roles: [], labels: [{ tier: 'jobs' }] } };
const singleton = (more: Partial<ProcessSpec> = {}) => processSpec({ singleton: true, ...more });
const withBeat = (more: Partial<ProcessSpec> = {}): Partial<ServiceSpec> => ({ processes: { beat: singleton(more) } });
const recoveredEpoch = 1_000_001;

/** The hosts on which singletons of "shop" run, such as "beat h1". */
const running = ({ hosts }: World): string =>
  [...hosts].flatMap(([nodeId, host]) => host.singletons('shop').map((name) => `${name} ${nodeId}`)).join(', ');
const viewOf = async (world: World) => (await world.control.show('shop')).singletons;
const label = (world: World, nodeId: string, tier: string | null) => world.control.label(nodeId, { tier });
const assigned = ({ calls }: World): string[] => calls.filter((call) => call.startsWith('assign'));

let overlaps: string[] = [];
afterEach(() => {
  const seen = overlaps;
  overlaps = [];
  expect(seen, 'singletons on two hosts').toEqual([]);
});

/** Notes each command after which `beat`, under any of its names, runs on two hosts. */
function cluster(): World {
  const world = fakeServices();
  const check = (): void => {
    const holders = [...world.hosts.values()].filter((host) => host.singletons('shop').some((one) => /beat/.test(one)));
    if (holders.length > 1) overlaps.push(running(world));
  };
  for (const [nodeId, host] of world.hosts) {
    world.memory.put(keys.member(nodeId), '{}');
    host.singletonStopMs = 700;
    const commands = host.commands.bind(host);
    const checked = ([name, command]: [string, (request: never) => unknown]) => [
      name,
      async (request: never) => Promise.resolve(command(request)).finally(check),
    ];
    host.commands = (service) => Object.fromEntries(Object.entries(commands(service)).map(checked));
  }
  return world;
}

async function shop(spec: Partial<ServiceSpec> = withBeat(), jobHosts: string[] = []): Promise<World> {
  const world = cluster();
  for (const nodeId of jobHosts) await label(world, nodeId, 'jobs');
  expect((await world.deploy('1', spec)).outcome).toBe('committed');
  await world.clock.pass(3_000);
  world.calls.length = 0;
  return world;
}

/** Replaces the assignments in the store, as `recover` does with a backup. */
function recover(world: World, backup: string | undefined, epoch = recoveredEpoch): void {
  const key = keys.assignmentsOf('shop');
  void world.memory.store.txn([], [backup === undefined ? { remove: key } : { put: key, value: backup }]);
  world.elect('h3', epoch);
}

describe('a singleton', () => {
  it('runs on one host, and stays there through deployments, stops and changes of the leader', async () => {
    const world = await shop();
    expect(await viewOf(world)).toEqual([{ name: 'beat', nodeId: 'h1', state: 'healthy' }]);
    world.elect('h2', 2);
    await world.clock.pass(30_000);
    expect(assigned(world), 'a new leader sends nothing').toEqual([]);
    await world.deploy('2', withBeat());
    await world.run({ action: 'stop' });
    await world.clock.pass(5_000);
    expect([running(world), await viewOf(world)]).toEqual(['', [{ name: 'beat', nodeId: 'h1', state: 'stopped' }]]);
    await world.run({ action: 'start' });
    await world.run({ action: 'rollback' });
    expect(running(world)).toBe('beat h1');
  });

  it('is covered by the trial of the release that adds it', async () => {
    const world = await shop({});
    for (const host of world.hosts.values()) host.broken.add('2 beat');
    expect(await world.deploy('2', withBeat(on('h3')))).toMatchObject({
      outcome: 'reverted',
      failure: { nodeId: 'h3' },
    });
    await world.clock.pass(5_000);
    expect(world.runs()).toBe('1 1 1');
    expect(world.host('h3').instance('shop').assignment?.singletons).toEqual([]);
  });

  it('is spread over the hosts, together with those of other services', async () => {
    const world = cluster();
    await world.deploy('1', { name: 'blog', ...withBeat() });
    await world.deploy('1', { processes: { beat: singleton(), mail: singleton() } });
    expect(running(world)).toBe('beat h2, mail h3');
  });

  it('moves with a label only after its host has confirmed the stop', async () => {
    const world = await shop(withBeat(labelled), ['h1', 'h2']);
    world.host('h1').singletonStopMs = 60_000;
    await label(world, 'h1', null);
    await world.clock.pass(50_000);
    expect([running(world), await viewOf(world)]).toEqual([
      'beat h1',
      [{ name: 'beat', nodeId: 'h1', state: 'moving' }],
    ]);
    world.elect('h3', 2);
    await world.clock.pass(15_000);
    expect(running(world)).toBe('beat h2');
    await label(world, 'h1', 'jobs');
    await world.clock.pass(5_000);
    expect(running(world), 'it does not move back').toBe('beat h2');
  });

  it('waits for a label if no host matches, and says so', async () => {
    const world = await shop(withBeat(labelled), ['h1']);
    await label(world, 'h1', null);
    await world.clock.pass(5_000);
    expect(await world.control.show('shop')).toMatchObject({
      singletons: [{ nodeId: null, state: 'absent' }],
      notes: ['no host matches the `hosts` of the process beat, so it does not run'],
    });
    await label(world, 'h3', 'jobs');
    await world.clock.pass(5_000);
    expect(running(world)).toBe('beat h3');
  });

  it('stays with a silent host, even through a deployment, until that node is removed', async () => {
    const world = await shop(withBeat(labelled), ['h2', 'h3']);
    world.host('h2').online = false;
    await label(world, 'h2', null);
    expect((await world.deploy('2', withBeat(labelled))).outcome).toBe('committed');
    await world.clock.pass(120_000);
    expect(running(world)).toBe('beat h2');
    expect(await world.control.show('shop')).toMatchObject({
      singletons: [{ nodeId: 'h2', state: 'unknown' }],
      notes: [expect.stringContaining('`claudecluster nodes remove h2` moves it')],
    });
    world.hosts.delete('h2');
    await world.clock.pass(3_000);
    expect(running(world)).toBe('beat h3');
  });

  it('does not move on a heartbeat, or on the answer to another assignment', async () => {
    const world = await shop(withBeat(labelled), ['h1', 'h2']);
    const host = world.host('h1');
    const commands = host.commands;
    host.commands = (service) => ({ ...commands(service), assign: () => ({ assigned: [1, 0], held: [] }) });
    const summary = host.node('h1').services?.shop;
    host.info = summary ? { services: { shop: { ...summary, processes: [], assigned: [9, 9e9] } } } : {};
    await label(world, 'h1', null);
    await world.clock.pass(30_000);
    expect(running(world)).toBe('beat h1');
  });

  it('counts as granted when the answer is lost, whatever the host answered before', async () => {
    const world = await shop(withBeat(labelled), ['h1', 'h2', 'h3']);
    const host = world.host('h2');
    const commands = host.commands;
    host.commands = (service) => ({
      ...commands(service),
      async assign(request) {
        await commands(service).assign(request);
        host.online = false;
        throw new ClusterError('unavailable', 'no response');
      },
    });
    await label(world, 'h1', null);
    await world.clock.pass(5_000);
    await label(world, 'h2', null);
    await world.clock.pass(10_000);
    expect(running(world)).toBe('beat h2');
  });

  it('is recorded before it is granted', async () => {
    const world = await shop(withBeat(labelled), ['h1', 'h2']);
    intercept(world, 'h2', 'assign', () => {
      const { hosts } = JSON.parse(world.memory.held[keys.assignmentsOf('shop')] ?? '');
      if (hosts[1].singletons.length === 0) overlaps.push('not recorded');
    });
    await label(world, 'h1', null);
    await world.clock.pass(5_000);
    expect(running(world)).toBe('beat h2');
  });

  it('is not moved by a former leader', async () => {
    const world = await shop(withBeat(labelled), ['h1', 'h2']);
    world.memory.put(keys.epoch, '2');
    await label(world, 'h1', null);
    await world.clock.pass(10_000);
    expect(assigned(world)).toEqual([]);
  });

  it.each([
    ['its own hosts', withBeat(on('h3'))],
    ['the hosts of the service', { ...withBeat(), ...on('h3') }],
  ])('moves into the trial when a release changes %s, and returns if that fails', async (_, spec) => {
    const world = await shop({ ...withBeat(on('h1', 'h2')), ...on('h1', 'h2') });
    world.host('h3').broken.add('2 beat');
    expect(await world.deploy('2', spec)).toMatchObject({ failure: { nodeId: 'h3' }, deployment: { blocked: true } });
    await world.clock.pass(5_000);
    expect(running(world)).toMatch(/^beat h[12]$/);
    await world.deploy('3', spec);
    expect(running(world)).toBe('beat h3');
  });

  it('whose host never confirms the stop does not hold up a deployment', async () => {
    const world = await shop();
    intercept(world, 'h1', 'assign', () => Promise.reject(new ClusterError('unavailable', 'no response')));
    expect((await world.deploy('2', { ...withBeat(), ...on('h2') })).outcome).toBe('committed');
    expect(await viewOf(world)).toEqual([{ name: 'beat', nodeId: 'h1', state: 'moving' }]);
  });

  it('that a failed release drops is started again by the guard alone', async () => {
    const world = await shop();
    world.host('h1').broken.add('2');
    expect((await world.deploy('2')).outcome).toBe('rolled-back');
    await world.clock.pass(5_000);
    expect([running(world), assigned(world)]).toEqual(['beat h1', []]);
  });

  it('that a release drops returns with a rollback', async () => {
    const world = await shop();
    await world.deploy('2');
    await world.clock.pass(5_000);
    expect([running(world), await viewOf(world)]).toEqual(['', undefined]);
    await world.run({ action: 'rollback' });
    expect(running(world)).toBe('beat h1');
  });

  it('that a release renames stays on its host, also in a revert', async () => {
    const world = await shop(withBeat(on('h2')));
    const renamed = { processes: { 'new-beat': singleton() } };
    world.host('h3').broken.add('2');
    expect((await world.deploy('2', renamed)).outcome).toBe('reverted');
    await world.clock.pass(5_000);
    expect(running(world)).toBe('beat h2');
    await world.deploy('3', renamed);
    expect(running(world)).toBe('new-beat h2');
  });

  it('that a release renames waits for its silent host', async () => {
    const world = await shop(withBeat(on('h2')));
    world.host('h2').online = false;
    await world.deploy('2', { processes: { 'new-beat': singleton() } });
    expect(await viewOf(world)).toEqual([{ name: 'new-beat', nodeId: 'h2', state: 'unknown' }]);
    world.host('h2').online = true;
    await world.clock.pass(20_000);
    expect(running(world)).toMatch(/^new-beat h\d$/);
  });

  it('moves while a canary waits, if its node is removed', async () => {
    const world = await shop(withBeat(on('h2', 'h3')));
    const record = await world.control.start({
      ...world.upload('2', withBeat(on('h2', 'h3'))),
      options: { canary: true },
    });
    await world.until(record, (now) => currentTask(now, 'h1').phase === 'committed');
    world.hosts.delete('h2');
    await world.clock.pass(5_000);
    expect(running(world)).toBe('beat h3');
  });

  it('of a removed service waits for its silent host when the service is deployed again', async () => {
    const world = await shop(withBeat(on('h2')));
    world.host('h2').online = false;
    await world.run({ action: 'remove' });
    await world.deploy('2', withBeat(on('h3')));
    await world.clock.pass(5_000);
    expect(running(world)).toBe('beat h2');
    world.host('h2').online = true;
    await world.clock.pass(20_000);
    expect(running(world)).toBe('beat h3');
  });

  it('is not moved or blocked by the claims of a worker', async () => {
    const world = cluster();
    const processes = [{ name: 'beat', state: 'healthy', count: 1, healthy: 1, singleton: true } as const];
    const claim = { release: 'f'.repeat(64), version: '1', state: 'healthy', processes } as const;
    world.host('h3').info = { role: 'worker', services: { shop: { ...claim, assigned: [1, 9e9] } } };
    await world.deploy('1', withBeat());
    world.elect('h2', 2);
    await world.clock.pass(5_000);
    expect([running(world), await viewOf(world)]).toEqual([
      'beat h1',
      [{ name: 'beat', nodeId: 'h1', state: 'healthy' }],
    ]);
  });
});

describe.each(['an older holder', 'no holder'])('after a recovery from a backup with %s', (backupHas) => {
  async function movedSinceBackup() {
    const world = await shop(withBeat(labelled), ['h1', 'h2']);
    const backup = backupHas === 'no holder' ? undefined : world.memory.held[keys.assignmentsOf('shop')];
    await label(world, 'h1', null);
    await world.clock.pass(5_000);
    await label(world, 'h1', 'jobs');
    await world.clock.pass(5_000);
    expect(running(world)).toBe('beat h2');
    return { world, backup };
  }

  // A store that was restored without `recover` keeps its generation.
  const epochs = backupHas === 'no holder' ? [recoveredEpoch] : [recoveredEpoch, 2];
  it.each(epochs)('a singleton keeps running where it is, in epoch %i', async (epoch) => {
    const { world, backup } = await movedSinceBackup();
    const instance = world.host('h2').instance('shop');
    const granted = new Set<string | undefined>();
    intercept(world, 'h2', 'assign', () => granted.add(instance.assignment?.singletons.join()));
    recover(world, backup, epoch);
    await world.clock.pass(5_000);
    expect([instance.assignment, [...granted]]).toMatchObject([{ epoch, singletons: ['beat'] }, ['beat']]);
    expect(await viewOf(world)).toEqual([{ name: 'beat', nodeId: 'h2', state: 'healthy' }]);
  });

  it('a host is asked even if its heartbeat shows no instance', async () => {
    const { world, backup } = await movedSinceBackup();
    world.host('h2').info = { services: {} };
    world.host('h2').singletonStopMs = 60_000;
    recover(world, backup);
    await world.clock.pass(5_000);
    expect(await viewOf(world)).toEqual([{ name: 'beat', nodeId: 'h2', state: 'moving' }]);
  });

  it('no host gets a singleton while another one is silent', async () => {
    const { world, backup } = await movedSinceBackup();
    world.host('h2').online = false;
    recover(world, backup);
    await world.deploy('2', withBeat(labelled));
    await world.clock.pass(10_000);
    expect(await viewOf(world)).toEqual([{ name: 'beat', nodeId: 'h2', state: 'unknown' }]);
    world.hosts.delete('h2');
    await world.clock.pass(5_000);
    expect(running(world)).toBe('beat h1');
  });
});

describe('assignments', () => {
  const processesOn = (world: World, nodeId: string) =>
    world
      .host(nodeId)
      .node(nodeId)
      .services?.shop?.processes?.map(({ name }) => name);

  it('cost a service without singletons or `hosts` of a process nothing', async () => {
    const world = cluster();
    await world.deploy('1', { processes: { worker: processSpec() } });
    await world.clock.pass(10_000);
    expect(assigned(world)).toEqual([]);
    expect(Object.keys(world.memory.held).filter((key) => key.startsWith(keys.assignments))).toEqual([]);
  });

  it('follow a label or a role on that host alone', async () => {
    const hosts = { ...labelled.hosts, roles: ['worker' as const] };
    const world = await shop({ processes: { worker: processSpec({ hosts }) } }, ['h1']);
    await label(world, 'h2', 'jobs');
    await world.clock.pass(30_000);
    expect([assigned(world), processesOn(world, 'h2')]).toEqual([['assign h2'], ['web', 'worker']]);
    world.host('h3').info = { role: 'worker' };
    await world.clock.pass(5_000);
    expect(processesOn(world, 'h3')).toEqual(['web', 'worker']);
  });

  it('are sent again to a host that has stored one, and then failed to start its processes', async () => {
    const world = await shop({ processes: { worker: processSpec(labelled) } }, ['h1']);
    const host = world.host('h2');
    const commands = host.commands;
    host.commands = (service) => ({
      ...commands(service),
      async assign(request) {
        await commands(service).assign(request);
        host.commands = commands;
        throw new ClusterError('service-manager', 'systemctl timed out');
      },
    });
    await label(world, 'h2', 'jobs');
    await world.clock.pass(60_000);
    expect(assigned(world)).toEqual(['assign h2', 'assign h2']);
  });

  it('reach a straggler before its activation', async () => {
    const world = await shop({});
    world.host('h3').online = false;
    await world.deploy('2', { processes: { worker: processSpec(on('h3')) } });
    world.host('h3').broken.add('2 worker');
    world.host('h3').online = true;
    await world.clock.pass(20_000);
    expect(world.runs()).toBe('2 2 1');
  });

  it('wait until a trial has ended', async () => {
    const spec = { soakMs: 10_000, processes: { worker: processSpec(labelled) } };
    const world = await shop(spec, ['h2']);
    const record = await world.control.start(world.upload('2', spec));
    await world.until(record, (now) => currentTask(now, 'h1').phase === 'trial');
    await label(world, 'h1', 'jobs');
    await world.clock.pass(5_000);
    expect(processesOn(world, 'h1')).toEqual(['web']);
    await world.until(record);
    expect(processesOn(world, 'h1')).toEqual(['web', 'worker']);
  });

  it('leave the last `web` running until another host serves', async () => {
    const world = await shop({ web: labelled, processes: { worker: processSpec() } }, ['h1']);
    await label(world, 'h1', null);
    await world.run({ action: 'restart' });
    await world.clock.pass(10_000);
    expect(processesOn(world, 'h1')).toEqual(['web', 'worker']);
    await label(world, 'h2', 'jobs');
    await world.clock.pass(10_000);
    expect([processesOn(world, 'h1'), processesOn(world, 'h2')]).toEqual([['worker'], ['web', 'worker']]);
  });

  it('are deleted with the service', async () => {
    const world = await shop();
    await world.run({ action: 'remove' });
    await world.clock.pass(3_700_000);
    expect(Object.keys(world.memory.held).filter((key) => key.includes('shop'))).toEqual([]);
  });
});
