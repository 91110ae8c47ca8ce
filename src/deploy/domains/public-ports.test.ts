import { describe, expect, it } from 'vitest';
import { fakeServices, intercept, type World } from '../../../test/support/fake-services.ts';
import type { PortRule, Site } from '../../ports/proxy.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import { internalName } from '../../release/parts.ts';
import type { DeployRequest } from '../service-api.ts';

const site: Partial<ServiceSpec> = { v: 2, domain: ['shop.test'], port: 3000 };
const access = { allow: ['203.0.113.7'] };
const older = { isOlderClient: true } as const;
const deployer = { isOperator: false };

/** Returns a reader of the rules that h2 has got, without repetitions. */
function rulesOf(world: World): () => (PortRule | null | undefined)[] {
  const rules: string[] = [];
  intercept(world, 'h2', 'site', (request) =>
    rules.push(JSON.stringify((request as { site: Site }).site.portRule ?? null)),
  );
  return () => rules.filter((rule, at) => rule !== rules[at - 1]).map((rule) => JSON.parse(rule));
}
const publicPortsOf = async (world: World) => (await world.control.show('shop')).publicPorts;

/** A service of 0.9.0, which other machines reach on these ports of h2. */
async function olderShop(reachablePorts: number[], spec = site): Promise<World> {
  const world = fakeServices();
  await world.run({ ...world.upload('1', spec), ...older });
  world.host('h2').facts.reachablePorts = reachablePorts;
  return world;
}

async function refusalsOf(world: World, spec: Partial<ServiceSpec>, request: Partial<DeployRequest> = {}) {
  const { refusals } = await world.plan({ ...world.upload('2', spec), ...request });
  return refusals.map(({ code, seen, next }) => `${code}: ${seen}; ${next}`).join('\n');
}

describe('the public ports of a service', () => {
  it('are none by default, and its host knows that before the process starts', async () => {
    const world = fakeServices();
    const rules = rulesOf(world);
    let atStart: unknown;
    intercept(world, 'h2', 'activate', () => (atStart = rules()));
    await world.deploy('1', site);
    expect([await publicPortsOf(world), atStart]).toEqual([[], [{ public: [], fixed: [3000], members: [] }]]);
  });

  it('stay as they are with a client of 0.9.0', async () => {
    const world = await olderShop([]);
    expect(await publicPortsOf(world)).toBeUndefined();
    await world.deploy('2', { ...site, publicPorts: [3000] });
    world.host('h2').facts.reachablePorts = [3000];
    await world.run({ ...world.upload('3', site), ...older, ...deployer });
    expect([world.runs(), await publicPortsOf(world)]).toEqual(['3 3 3', [3000]]);
  });

  it('outlast a rollback, also to a release of 0.9.0', async () => {
    const world = await olderShop([3000]);
    await world.deploy('2', { ...site, publicPorts: [] });
    const rules = rulesOf(world);
    await world.run({ action: 'rollback' });
    await world.clock.pass(10_000);
    expect([world.runs(), await publicPortsOf(world)]).toEqual(['1 1 1', []]);
    expect(rules()).not.toContain(null);
  });

  it('return after a failed deployment, and end with the domain', async () => {
    const world = await olderShop([3000]);
    const rules = rulesOf(world);
    world.host('h2').broken.add('bad');
    await world.deploy('bad', { ...site, publicPorts: [] });
    await world.clock.pass(10_000);
    await world.deploy('2', { ...site, publicPorts: [] });
    await world.deploy('3', { port: 3000 });
    await world.clock.pass(10_000);
    expect(rules().map((rule) => rule?.public ?? 'all')).toEqual([[], 'all', [], 'all']);
  });

  it('include the former `port` until the deployment that changes it has ended', async () => {
    const world = fakeServices();
    await world.deploy('1', { ...site, publicPorts: [3000, 2222] });
    const rules = rulesOf(world);
    await world.deploy('2', { ...site, port: 4000, publicPorts: [4000] });
    await world.clock.pass(10_000);
    expect(rules().map((rule) => rule?.public)).toEqual([[3000, 4000], [4000]]);
  });

  it('stay closed when another service takes its last domain', async () => {
    const world = fakeServices();
    await world.deploy('1', site);
    await world.run({ ...world.upload('1', { ...site, name: 'next', port: 4000 }), options: { takeDomain: true } });
    expect(await world.control.show('shop')).toMatchObject({ internal: true, publicPorts: [] });
  });

  it('do not apply to the members of its quorum', async () => {
    const world = fakeServices();
    const rules = rulesOf(world);
    const hosts = { names: ['h2', 'h3'], roles: [] };
    const request = world.upload('1', { ...site, hosts, quorum: { status: ['status'] } });
    await world.control.start({ ...request, options: { acceptDowntime: true } });
    await world.clock.pass(5_000);
    expect(rules()[0]?.members).toEqual(['h2', 'h3']);
  });
});

describe('a running service with open ports', () => {
  it.for([
    ['omits the field', site],
    ['lists none of them', { ...site, publicPorts: [3001] }],
  ] as const)('is refused if its manifest %s', async ([, spec]) => {
    expect(await refusalsOf(await olderShop([3000, 2222]), spec as Partial<ServiceSpec>)).toMatch(
      /^public-ports: .*ports 2222, 3000 of h2; add `publicPorts: \[\]` .* `publicPorts: \[2222, 3000.*\]` to keep them open$/,
    );
  });

  it('is refused although its release is unchanged', async () => {
    const world = await olderShop([3000]);
    expect((await world.plan(world.upload('1', site))).refusals).toMatchObject([{ code: 'public-ports' }]);
  });

  it.for([
    [{ openPorts: { ports: [3000], cause: 'fixed' } }, /^public-ports: .*port 3000 of h2/],
    [{ openPorts: { ports: [12_000], cause: 'off' }, exposed: true }, /^$/],
  ] as const)('is judged by the report %j of a host of 0.9.0', async ([findings, expected]) => {
    const world = await olderShop([]);
    world.host('h2').info = { protocol: { min: 1, max: 8 }, host: { package: '0.9.0', contract: 7 } } as object;
    Object.assign(world.host('h2').findings, findings);
    expect(await refusalsOf(world, site)).toMatch(expected);
  });

  it('tells a client of 0.9.0 to upgrade', async () => {
    expect(await refusalsOf(await olderShop([3000]), site, older)).toContain('upgrade this client to 0.10.0');
  });

  it('is refused when it gets its first domain, or loses its list', async () => {
    const world = await olderShop([3000], { port: 3000 });
    expect(await refusalsOf(world, site)).toMatch(/^public-ports/);
    await world.deploy('3', { ...site, publicPorts: [3000] });
    expect(await refusalsOf(world, site)).toMatch(/^public-ports/);
  });

  it.for<[string, Partial<ServiceSpec>]>([
    ['closes them', { ...site, publicPorts: [] }],
    ['keeps one of them', { ...site, publicPorts: [3000] }],
    ['gives up its `port`', { ...site, port: null }],
    ['has no domain', { port: 3000 }],
  ])('deploys if its manifest %s', async ([, spec]) => {
    const world = await olderShop(spec.publicPorts ? [3000, 2222] : [3000]);
    expect(await refusalsOf(world, spec)).toBe('');
  });

  it.for(['rollback', 'restart', 'stop'] as const)('can still %s', async (action) => {
    const world = await olderShop([]);
    await world.run({ ...world.upload('2', site), ...older });
    world.host('h2').facts.reachablePorts = [3000];
    expect((await world.run({ action })).outcome).toBe('committed');
    expect(await publicPortsOf(world)).toBeUndefined();
  });
});

describe('a deployer', () => {
  it('deploys a service of 0.9.0 that has no open port, which closes its ports', async () => {
    const world = await olderShop([]);
    await world.run({ ...world.upload('2', site), ...deployer });
    expect(await publicPortsOf(world)).toEqual([]);
  });

  it.for([[[]], [[3000]]])('does not decide about an open port with %j', async ([publicPorts = []]) => {
    expect(await refusalsOf(await olderShop([3000]), { ...site, publicPorts }, deployer)).toMatch(/^denied/);
  });

  it('keeps the list, but neither extends nor removes it', async () => {
    const world = fakeServices();
    await world.deploy('1', { ...site, publicPorts: [2222] });
    expect(await refusalsOf(world, { ...site, publicPorts: [2222] }, deployer)).toBe('');
    expect(await refusalsOf(world, { ...site, publicPorts: [2222, 3000] }, deployer)).toMatch(/^denied.*publicPorts/);
    expect(await refusalsOf(world, site, deployer)).toMatch(/^denied/);
  });
});

describe('on a host that cannot close a port', () => {
  async function shopWithOpenPort(isInstalled = true): Promise<World> {
    const world = fakeServices();
    if (isInstalled) world.host('h2').info = { host: { package: '0.10.0', contract: 8 } } as object;
    await world.deploy('1', site);
    world.host('h2').findings.openPorts = { ports: [3000], cause: 'off' };
    return world;
  }

  it.for<Partial<ServiceSpec>>([
    { access },
    { access, port: null },
    { internal: true, domain: [internalName('shop')] },
  ])('a deployment with %j fails, and blocks nothing', async (fields) => {
    const world = await shopWithOpenPort();
    const record = await world.deploy('2', { ...site, ...fields });
    expect([record.outcome, world.runs()]).toEqual(['reverted', '1 1 1']);
    expect(record.failure).toMatchObject({
      seen: expect.stringContaining('port 3000'),
      next: expect.stringContaining('setup --close-ports'),
    });
    delete world.host('h2').findings.openPorts;
    expect((await world.deploy('2', { ...site, ...fields })).outcome).toBe('committed');
  });

  it.for<[string, Partial<ServiceSpec>, boolean]>([
    ['a public service', site, true],
    ['a listed port', { ...site, access, publicPorts: [3000] }, true],
    ['`dev up`', { ...site, access }, false],
  ])('%s still deploys', async ([, spec, isInstalled]) => {
    expect((await (await shopWithOpenPort(isInstalled)).deploy('2', spec)).outcome).toBe('committed');
  });

  it('a private service still rolls back and restarts', async () => {
    const world = await shopWithOpenPort();
    const { openPorts } = world.host('h2').findings;
    world.host('h2').findings = {};
    await world.deploy('2', { ...site, access });
    Object.assign(world.host('h2').findings, { openPorts });
    for (const action of ['rollback', 'restart'] as const)
      expect((await world.run({ action })).outcome).toBe('committed');
  });
});
