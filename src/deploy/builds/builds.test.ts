import { describe, expect, it } from 'vitest';
import { fakeServices, intercept, runningShop, shopSpec, type World } from '../../../test/support/fake-services.ts';
import { keys } from '../../base/store-keys.ts';
import { ClusterError } from '../../errors.ts';
import type { BuildRecipe, BuildTicket } from '../../ports/builds.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import { buildOrderSchema } from '../../services/messages.ts';
import type { AdmitRequest } from './api.ts';

interface Changes extends Partial<Pick<AdmitRequest, 'source' | 'rebuild' | 'isOperator'>> {
  spec?: Partial<ServiceSpec>;
  recipe?: Partial<BuildRecipe>;
}

const sourceOf = (number: number): string => String(number).padStart(64, '0');
const on = (...names: string[]): Partial<ServiceSpec> => ({ hosts: { names, roles: [] } });

function admit(world: World, { spec, recipe, ...more }: Changes = {}) {
  return world.control.admitBuild({
    spec: shopSpec('2', { v: 2, ...spec }),
    recipe: { script: 'make', secrets: [], timeoutMs: 60_000, ...recipe },
    source: sourceOf(1),
    isOperator: true,
    ...more,
  });
}

async function ticketFor(world: World, changes?: Changes): Promise<BuildTicket> {
  const admission = await admit(world, changes);
  if ('reuse' in admission) throw new Error('a release was reused');
  return admission.ticket;
}

const finish = async (world: World, ticket: BuildTicket): Promise<string> =>
  (await world.control.finishBuild(world.build(ticket))).release;
const build = async (world: World, changes?: Changes): Promise<string> =>
  finish(world, await ticketFor(world, changes));
const hostFor = async (world: World, changes?: Changes): Promise<string> =>
  (await ticketFor(world, changes)).node.nodeId;

async function reused(world: World, changes?: Changes): Promise<string | null> {
  const admission = await admit(world, changes);
  return 'reuse' in admission ? admission.reuse.release : null;
}

/** Also proves that no host got an order. */
async function refusalOf(world: World, changes?: Changes): Promise<string> {
  world.calls.length = 0;
  const error: ClusterError = await admit(world, changes).then(
    () => expect.unreachable('the build was admitted'),
    (thrown) => thrown,
  );
  expect(error.code).toBe('refused');
  expect(world.calls.filter((call) => /^(prepareBuild|storeSecrets)/.test(call))).toEqual([]);
  return `${error.message} => ${error.detail.next}`;
}

async function setSecret(world: World, name: string, value = 'b'): Promise<void> {
  const recipients = await world.control.recipients('shop');
  const wrapped = Object.fromEntries(recipients.map(({ publicKey }) => [publicKey, 'k'.repeat(107)]));
  await world.run({
    action: 'secrets',
    secrets: { set: [{ name, box: value.repeat(64), keys: wrapped }], remove: [] },
  });
}

function lose(world: World, release: string, hosts = ['h1', 'h2', 'h3']): void {
  for (const nodeId of hosts) world.host(nodeId).instance('shop').staged.delete(release);
}

const leaseOf = async ({ memory }: World) => (await memory.store.get(keys.builds('shop')))?.leaseId;

it('a built release is deployed like an upload, and nothing changes before that', async () => {
  const world = await runningShop();
  world.host('h3').info = { platform: { arch: 'x64', python: '3.11.2' } };
  const ticket = await ticketFor(world, { spec: on('h2', 'h3'), recipe: { output: 'dist', node: '22' } });
  const { order, secrets } = world.host('h2').builds.get(ticket.id) ?? {};
  expect(buildOrderSchema.parse(order)).toMatchObject({
    spec: { built: { arch: 'x64', output: 'dist', node: true } },
    hosts: [{ nodeId: 'h3', python: '3.11.2' }, { nodeId: 'h2' }],
  });
  const release = await finish(world, ticket);
  expect([secrets, world.runs()]).toEqual(['', '1 1 1']);
  await world.run({ release });
  expect(world.runs()).toBe('absent 2 2');
  expect((await world.control.show('shop')).buildHosts).toEqual(['h2']);
});

const install = { script: 'npm ci', inputs: [] };

it('a build host gets --rebuild and both scripts', async () => {
  const world = fakeServices();
  const { id } = await ticketFor(world, { spec: on('h2'), recipe: { install }, rebuild: true });
  const { recipe, rebuild } = buildOrderSchema.parse(world.host('h2').builds.get(id)?.order);
  expect([recipe, rebuild]).toEqual([{ install, script: 'make', secrets: [], timeoutMs: 60_000 }, true]);
});

it('a built release is reused for the same `install`, and for no other', async () => {
  const world = await runningShop();
  const release = await build(world, { recipe: { install } });
  expect(await admit(world, { recipe: { install } })).toMatchObject({ reuse: { release } });
  for (const other of [{ script: 'npm i' }, { inputs: ['a'] }])
    expect(await admit(world, { recipe: { install: { ...install, ...other } } })).toHaveProperty('ticket');
});

it('an image is refused before the client builds it if a host lacks a variable, until that is a secret', async () => {
  const world = await runningShop();
  world.host('h2').unset.add('TOKEN');
  const admitLocal = () =>
    world.control.checkLocalBuild({ spec: shopSpec('2', { v: 2, requires: ['TOKEN'] }), source: sourceOf(1) });
  await expect(admitLocal()).rejects.toThrow('h2: requires: not set: TOKEN');
  await setSecret(world, 'TOKEN');
  await expect(admitLocal()).resolves.toBeUndefined();
});

describe('a build is refused before it begins', () => {
  const deployer = { isOperator: false };

  it('if a deployer would create the service', async () => {
    const world = fakeServices();
    expect(await refusalOf(world, deployer)).toMatch(/not-created.*services create shop/);
    await world.control.create('shop', 'ann');
    expect(await hostFor(world, deployer)).toBe('h1');
  });

  it('if a deployer would change a domain, also while another deployment runs', async () => {
    const world = await runningShop();
    await world.control.start(world.upload('3'));
    expect(await refusalOf(world, { ...deployer, spec: { domain: ['shop.test'] } })).toContain('only operators change');
    expect(await hostFor(world, deployer)).toBe('h1');
  });

  it('if a deployer would build code that runs as root, and it reuses nothing either', async () => {
    const world = fakeServices();
    const spec = { unit: 'shop.service', run: [] };
    const { release: original = '' } = world.upload('0', spec);
    world.host('h2').adopted = { unit: spec.unit, code: '/srv/shop', user: 'root', asRoot: true, original };
    Object.assign(world.host('h2').instance('shop'), { installed: original, startedMs: -1_000 }).staged.add(original);
    expect(await refusalOf(world, { ...deployer, spec })).toContain('its code runs as root');
    const ticket = await ticketFor(world, { spec });
    expect(ticket.node.nodeId).toBe('h2');
    await finish(world, ticket);
    expect(await refusalOf(world, { ...deployer, spec })).toContain('its code runs as root');
  });

  it('if a host has another architecture', async () => {
    const world = await runningShop();
    world.host('h3').info = { platform: { arch: 'arm64' } };
    expect(await refusalOf(world)).toMatch(/architectures: x64 on h1, h2; arm64 on h3 => limit/);
  });

  it('if a host lacks a package or a variable, or `hosts` is wrong', async () => {
    const world = await runningShop();
    world.host('h2').uninstalled.add('libvips42');
    world.host('h2').unset.add('URL');
    expect(await refusalOf(world, { spec: { packages: ['libvips42'] } })).toContain('h2: missing-packages');
    expect(await refusalOf(world, { spec: { requires: ['URL'] } })).toContain('h2: requires');
    expect(await refusalOf(world, { spec: on('h9') })).toContain('unknown-node');
    world.host('h3').online = false;
    expect(await refusalOf(world, { spec: on('h3') })).toContain('no host of shop responds');
  });

  it('if a build secret is not set, until an operator sets it before the first deployment', async () => {
    const world = fakeServices();
    const recipe = { secrets: ['NPM_TOKEN'] };
    expect(await refusalOf(world, { recipe })).toMatch(
      /build-secrets.*=> run `claudecluster secrets set shop NPM_TOKEN`/,
    );
    await setSecret(world, 'NPM_TOKEN');
    const { id } = await ticketFor(world, { recipe });
    const { secrets = '' } = world.host('h1').builds.get(id) ?? {};
    expect([...world.host('h1').instance('shop').secrets.stored]).toEqual(['', secrets]);
    expect(await refusalOf(world, { ...deployer, recipe: { secrets: ['B'] } })).toContain('=> ask an operator');
  });
});

it("a build gets the renewed login of a registry, which the service's hosts do not run with", async () => {
  const world = await runningShop();
  await setSecret(world, 'LOGIN');
  await world.deploy('3', { v: 2, image: { login: 'LOGIN' } });
  await setSecret(world, 'LOGIN', 'c');
  const { id, node } = await ticketFor(world, { recipe: { secrets: ['LOGIN'] } });
  const host = world.host(node.nodeId);
  const { secrets = '' } = host.builds.get(id) ?? {};
  expect(world.memory.held[keys.secretSet('shop', secrets)]).toContain('c'.repeat(64));
  expect(host.instance('shop').secrets.installed).not.toBe(secrets);
});

describe('the build host', () => {
  const withLibc = (libc: string) => ({ platform: { arch: 'x64', libc } });

  it('is a voter of the service, whatever a worker reports', async () => {
    const world = await runningShop();
    world.host('h2').info = { role: 'worker', ...withLibc('1.0') };
    expect(await hostFor(world, { spec: on('h2') })).toBe('h2');
    expect(await hostFor(world, { spec: on('h2', 'h3') })).toBe('h3');
  });

  it('is the one that built last, unless another has an older C library', async () => {
    const world = await runningShop();
    for (const host of world.hosts.values()) host.info = withLibc('2.41');
    await build(world, { spec: on('h3') });
    expect(await hostFor(world)).toBe('h3');
    world.host('h2').info = withLibc('2.9');
    expect(await hostFor(world)).toBe('h2');
  });

  it('has the packages, if any host has', async () => {
    const spec: Partial<ServiceSpec> = { v: 2, packages: ['g++'] };
    const world = await runningShop(spec);
    world.host('h1').uninstalled.add('g++');
    expect(await hostFor(world, { spec })).toBe('h2');
  });

  it('is the next one if a host is offline or declines, and the refusal has the reasons of all', async () => {
    const world = await runningShop();
    const decline = (nodeId: string): void =>
      intercept(world, nodeId, 'prepareBuild', () => {
        throw new ClusterError('unavailable', 'it is busy', { next: 'wait' });
      });
    world.host('h2').online = false;
    decline('h1');
    expect(await hostFor(world)).toBe('h3');
    decline('h3');
    await expect(admit(world)).rejects.toMatchObject({
      code: 'refused',
      detail: { seen: 'no-hosts: h3: it is busy; h1: it is busy', next: 'wait' },
    });
  });

  it('gets no secrets for a script that lists none', async () => {
    const world = fakeServices();
    await setSecret(world, 'DATABASE_URL');
    await build(world);
    expect(world.calls).not.toContain('storeSecrets h1');
  });

  it('cannot change the manifest, except for `dataDirectories`', async () => {
    const world = await runningShop();
    const spec = { ...on('h2'), data: ['storage'] };
    const finishWith = async (changes: Partial<ServiceSpec>) =>
      world.control.finishBuild(world.build(await ticketFor(world, { spec }), changes));
    for (const changes of [on('h1', 'h2'), { domain: ['bank.test'] }, { built: { arch: 'arm64' } }])
      await expect(finishWith(changes)).rejects.toMatchObject({ code: 'release-invalid', detail: { nodeId: 'h2' } });
    const { release } = await finishWith({ dataDirectories: ['storage/logs'] });
    expect(await reused(world, { spec })).toBe(release);
  });
});

describe('a release is reused', () => {
  it('with the notes of its build, as far as they fit into the store', async () => {
    const world = await runningShop();
    const ticket = await ticketFor(world);
    const notes = ['pnpm skipped a script.', ...Array(19).fill('x'.repeat(1_000))];
    Object.assign(world.host(ticket.node.nodeId).builds.get(ticket.id) ?? {}, { notes });
    await finish(world, ticket);
    const rest = 'The build had more notes. To see them, add --rebuild.';
    expect(await admit(world)).toMatchObject({ reuse: { notes: [...notes.slice(0, 4), rest] } });
  });

  it('for the same source, manifest and build secrets only', async () => {
    const world = await runningShop();
    await setSecret(world, 'NPM_TOKEN');
    const recipe = { secrets: ['NPM_TOKEN'] };
    const release = await build(world, { recipe, spec: { env: { A: '1', B: '2' } } });
    const spec = { env: { B: '2', A: '1' } };
    await setSecret(world, 'OTHER');
    expect(await reused(world, { spec, recipe: { ...recipe, timeoutMs: 1 } })).toBe(release);
    for (const other of [{ script: 'make all' }, { output: 'dist' }, { node: '22' }, { secrets: [] }])
      expect(await reused(world, { spec, recipe: { ...recipe, ...other } })).toBeNull();
    expect(await reused(world, { spec, recipe, source: sourceOf(2) })).toBeNull();
    expect(await reused(world, { recipe })).toBeNull();
    await setSecret(world, 'NPM_TOKEN', 'c');
    expect(await reused(world, { spec, recipe })).toBeNull();
  });

  it('until a rebuild has succeeded', async () => {
    const world = await runningShop();
    const first = await build(world);
    const ticket = await ticketFor(world, { rebuild: true });
    expect(await reused(world)).toBe(first);
    const second = await finish(world, ticket);
    expect([second === first, await reused(world)]).toEqual([false, second]);
  });

  it('by both of two concurrent builds, in whatever order they finish', async () => {
    const world = await runningShop();
    const tickets = await Promise.all([ticketFor(world), ticketFor(world), ticketFor(world)]);
    const releases = await Promise.all(tickets.slice(1).map((ticket) => finish(world, ticket)));
    releases.push(await finish(world, tickets[0]));
    expect(new Set(releases)).toEqual(new Set([await reused(world)]));
  });

  it('by another leader, which fetches it from a host that has it', async () => {
    const world = await runningShop(on('h1'));
    const release = await build(world, { spec: on('h3') });
    world.host('h3').online = false;
    world.elect('h2', 2);
    world.host('h3').info = { platform: { arch: 'x64' } };
    expect(await reused(world, { spec: on('h3') })).toBe(release);
    expect(world.host('h2').instance('shop').staged).toContain(release);
  });

  it('only while a host has it, and the new build then takes its place', async () => {
    const world = await runningShop();
    lose(world, await build(world));
    const second = await build(world);
    expect(await reused(world)).toBe(second);
  });

  it('while it is blocked, and its source stays blocked when no host has it any more', async () => {
    const world = await runningShop();
    world.host('h1').broken.add('2');
    const release = await build(world);
    await world.run({ release });
    for (let number = 2; number < 30; number += 1) await build(world, { source: sourceOf(number) });
    expect(await reused(world)).toBe(release);
    expect((await world.plan({ release })).refusals).toMatchObject([{ code: 'quarantined' }]);
    lose(world, release);
    expect(await refusalOf(world)).toMatch(/quarantined.*--rebuild/);
    expect(await build(world, { rebuild: true })).not.toBe(release);
  });
});

describe('the end of a build', () => {
  it('works on another leader, and can be repeated when the build host has forgotten the build', async () => {
    const world = await runningShop();
    const built = world.build(await ticketFor(world, { rebuild: true }));
    const former = world.control;
    world.elect('h2', 2);
    await expect(former.finishBuild(built)).rejects.toMatchObject({ code: 'not-leader' });
    const result = await world.control.finishBuild(built);
    world.host('h1').builds.clear();
    expect(await world.control.finishBuild(built)).toEqual(result);
    expect((await world.run(result)).outcome).toBe('committed');
  });

  it('names a build host that does not respond, and succeeds when that has returned', async () => {
    const world = await runningShop();
    const built = world.build(await ticketFor(world, { spec: on('h2') }));
    world.host('h2').online = false;
    const failure = { code: 'transfer-failed', detail: { nodeId: 'h2' } };
    await expect(world.control.finishBuild(built)).rejects.toMatchObject(failure);
    world.host('h2').online = true;
    expect(await world.control.finishBuild(built)).toEqual({ release: await reused(world, { spec: on('h2') }) });
  });

  it('is not recorded by a leader that was replaced meanwhile', async () => {
    const world = await runningShop();
    const ticket = await ticketFor(world);
    intercept(world, 'h1', 'buildResult', () => world.elect('h2', 2));
    await expect(finish(world, ticket)).rejects.toMatchObject({ code: 'stale-epoch' });
    expect(await reused(world)).toBeNull();
  });

  it('needs the service and the host that were admitted, and a build that has succeeded', async () => {
    const world = await runningShop();
    const { id } = await ticketFor(world);
    const own = { service: 'shop', id, nodeId: 'h1' };
    await expect(world.control.finishBuild(own)).rejects.toMatchObject({ code: 'not-found' });
    world.calls.length = 0;
    for (const other of [{ nodeId: 'h2' }, { service: 'blog' }, { id: '0'.repeat(16) }])
      await expect(world.control.finishBuild({ ...own, ...other })).rejects.toMatchObject({ code: 'not-found' });
    expect(world.calls).toEqual([]);
  });
});

it('a worker deletes what it has built for a service that was never created, but not its data', async () => {
  const world = fakeServices();
  const worker = world.host('h2');
  worker.info = { role: 'worker' };
  worker.facts.data = ['/uploads'];
  await world.control.create('blog', 'ann');
  for (const name of ['shop', 'blog']) await build(world, { spec: { name, ...on('h2') } });
  await world.clock.pass(30_000);
  expect([[...worker.instances.keys()], worker.facts.data]).toEqual([['blog'], ['/uploads']]);
});

describe('the stored builds', () => {
  const stored = ({ memory }: World) => JSON.parse(memory.held[keys.builds('shop')] ?? 'null');

  it('are bounded, keep the running release, and go with the service', async () => {
    const world = await runningShop();
    const release = await build(world);
    await world.run({ release });
    for (let number = 2; number < 50; number += 1) await build(world, { source: sourceOf(number) });
    expect([stored(world).results.length, stored(world).tickets.length]).toEqual([21, 20]);
    expect(await reused(world)).toBe(release);
    await world.run({ action: 'remove' });
    expect(stored(world)).toBeNull();
  });

  it('expire unless the service comes to exist', async () => {
    const world = fakeServices();
    const release = await build(world);
    expect([await leaseOf(world), await world.control.list()]).toEqual(['1', []]);
    await world.run({ release });
    expect([await leaseOf(world), await reused(world)]).toEqual(['', release]);
  });

  it('keep their format, and the fields of a newer release', async () => {
    const world = await runningShop();
    const older = { key: 'k', release: 'r', builtAt: 't', nodeId: 'h3', more: 1 };
    world.memory.put(keys.builds('shop'), JSON.stringify({ v: 1, results: [older], tickets: [], more: 2 }));
    const ticket = await ticketFor(world);
    const release = await finish(world, ticket);
    // Another key or digest would build every source again after an update, and fail the builds that run during it.
    const key = '57e820d129448982707a884a2a35f9f470a7e104ac76aee6cc9be039f955003d';
    const spec = '53b9d75fa5d2ac1e9b2aa4fdc6a36a723e23fad5cd1dbb9f1216b73494f08ade';
    expect(stored(world)).toEqual({
      v: 1,
      results: [{ key, release, builtAt: expect.any(String), nodeId: 'h1' }, older],
      tickets: [{ id: ticket.id, key, nodeId: 'h1', spec, rebuild: false, release }],
      more: 2,
    });
  });

  it('are replaced if they are damaged', async () => {
    const world = await runningShop();
    world.memory.put(keys.builds('shop'), '{"v":1,"resu');
    const release = await build(world);
    expect(await reused(world)).toBe(release);
  });
});

it('each deployment of a reference fetches it, and gets the release of that fetch', async () => {
  const world = await runningShop();
  const spec = shopSpec('2', { v: 2, image: {} });
  const recipe = { image: 'registry.example/shop:2', secrets: [], timeoutMs: 60_000 };
  const fetch = async (): Promise<string> => {
    const admission = await world.control.admitBuild({ spec, recipe, source: sourceOf(1), isOperator: true });
    if ('reuse' in admission) return admission.reuse.release;
    const order = buildOrderSchema.parse(world.host('h1').builds.get(admission.ticket.id)?.order);
    expect([order.spec, order.rebuild]).toEqual([spec, undefined]);
    return finish(world, admission.ticket);
  };
  expect(await fetch()).not.toBe(await fetch());
});

describe('the host that fetches an image', () => {
  const imageDefaults = ['port', 'health', 'ready'] as const;
  const exec: ServiceSpec['health'] = { kind: 'exec', argv: ['healthcheck'] };
  const http: ServiceSpec['health'] = { kind: 'http', host: '127.0.0.1', port: 22, path: '/' };
  const fetch = async (open: ServiceSpec['imageDefaults'] & {}, changes: Partial<ServiceSpec>) => {
    const world = await runningShop();
    const ticket = await ticketFor(world, {
      spec: { image: {}, imageDefaults: open },
      recipe: { image: 'a.test/shop:1' },
    });
    return world.control.finishBuild(world.build(ticket, changes));
  };

  it('may fill in the defaults that the manifest leaves open', async () => {
    const changes = { network: { port: 80 }, health: exec, readyMs: 240_000 };
    await expect(fetch([...imageDefaults], changes)).resolves.toHaveProperty('release');
  });

  it.each<[ServiceSpec['imageDefaults'] & {}, Partial<ServiceSpec>]>([
    [[], { network: { port: 80 } }],
    [[], { health: exec }],
    [[], { readyMs: 240_000 }],
    [[], { imageDefaults: ['health'], health: exec }],
    [[...imageDefaults], { network: { port: 80, hostPorts: [5432] } }],
    [[...imageDefaults], { health: http }],
  ])('with the open settings %j may not write %j', async (open, changes) => {
    await expect(fetch(open, changes)).rejects.toThrow('has changed the manifest');
  });
});
