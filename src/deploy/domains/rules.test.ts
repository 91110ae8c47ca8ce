import { describe, expect, it } from 'vitest';
import { fakeServices, runningShop, type World } from '../../../test/support/fake-services.ts';
import { keys } from '../../base/store-keys.ts';
import { defaultProxySettings } from '../../ports/proxy.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import { type Definition, newDefinition, noRelease, readDefinition } from '../model/definition.ts';
import { findRecipients } from '../secrets/hosts.ts';
import type { DeployRequest } from '../service-api.ts';
import { claimDomains, followDomains } from './claims.ts';

const at = (...domain: string[]): Partial<ServiceSpec> => ({ v: 2, port: 3000, domain });
const blog = { name: 'blog', port: 4000 };
const domainsOf = async (world: World, name = 'shop'): Promise<string[] | undefined> =>
  (await readDefinition(world.memory.store, name)).definition?.domains;
const refusalsOf = async (world: World, request: Partial<DeployRequest>): Promise<string[]> =>
  (await world.plan(request)).refusals.map(({ code, seen }) => `${code}: ${seen}`);

describe('the domains of a service', () => {
  it('follow the latest deployment, and survive a rollback, a restart and a failed deployment', async () => {
    const world = await runningShop(at('a.test'));
    await world.deploy('2', at('b.test', 'c.test'));
    world.host('h1').broken.add('3');
    expect((await world.deploy('3', at('d.test'))).outcome).not.toBe('committed');
    for (const action of ['rollback', 'restart', 'stop', 'start'] as const)
      expect((await world.run({ action })).outcome).toBe('committed');
    expect(world.runs()).toBe('1 1 1');
    expect((await world.control.show('shop')).urls).toEqual(['https://b.test', 'https://c.test']);
    // No host changes, but the release has another domain than the service.
    expect((await world.deploy('1', at('a.test'))).outcome).toBe('committed');
    expect(await domainsOf(world)).toEqual(['a.test']);
    await world.deploy('4', { port: 3000 });
    expect(await world.control.list()).toMatchObject([{ urls: [] }]);
  });

  it('stay if an abort leaves a host on the first release that has one', async () => {
    const world = await runningShop({ port: 3000 });
    const request = world.upload('2', { ...at('a.test'), port: null });
    const record = await world.control.start({ ...request, options: { canary: true } });
    await world.until(record, ({ tasks }) => tasks.some(({ phase }) => phase === 'committed'));
    await world.updates.controlUpdate(record.id, 'abort', 'ann', '');
    await world.until(record);
    expect([world.runs(), await domainsOf(world)]).toEqual(['2 1 1', ['a.test']]);
  });

  it('belong to it alone until it is removed', async () => {
    const world = await runningShop(at('a.test'));
    const request = world.upload('1', { ...at('b.test', 'a.test'), ...blog });
    expect(await refusalsOf(world, request)).toEqual(['domain: a.test belongs to shop']);
    await world.run({ action: 'remove' });
    expect((await world.run(request)).outcome).toBe('committed');
    expect((await world.control.domains()).domains).toMatchObject([{ service: 'blog' }, { service: 'blog' }]);
  });

  it.each([
    ['a.test', ['fulfilled', 'rejected']],
    ['b.test', ['fulfilled', 'fulfilled']],
  ])(
    'are claimed once if a deployment with %s begins at the same moment as one with a.test',
    async (other, results) => {
      const world = fakeServices();
      const requests = [world.upload('1', at('a.test')), world.upload('1', { ...at(other), ...blog })];
      const started = await Promise.allSettled(requests.map((request) => world.control.start(request)));
      expect(started.map(({ status }) => status).sort()).toEqual(results);
      for (const one of started)
        if (one.status === 'rejected') expect(one.reason.message).toContain('a.test belongs to');
    },
  );

  it('cannot be claimed by a transaction that another claim has overtaken', async () => {
    const { store } = fakeServices().memory;
    const [one, other] = await Promise.all(
      ['shop', 'blog'].map((name) => claimDomains(store, name, null, { domains: ['a.test'] })),
    );
    expect(await store.txn(one?.compares ?? [], one?.ops ?? [])).toBeGreaterThan(0);
    expect(await store.txn(other?.compares ?? [], other?.ops ?? [])).toBe(0);
  });

  it.each([
    [at('a.test', 'b.test'), []],
    [at('b.test', 'a.test'), []],
    [
      at('a.test', 'c.test'),
      ['denied: this release adds c.test and removes b.test, and only operators change domains'],
    ],
    [{ port: 3000 }, ['denied: this release removes a.test, b.test, and only operators change domains']],
  ])('are not changed by a deployer: %j', async (spec, refusals) => {
    const world = await runningShop(at('a.test', 'b.test'));
    expect(await refusalsOf(world, { ...world.upload('2', spec), isOperator: false })).toEqual(refusals);
  });

  it('refuse a rollback to a release without a port', async () => {
    const world = await runningShop({ port: null });
    await world.deploy('2', at('a.test'));
    expect(await refusalsOf(world, { action: 'rollback' })).toEqual([
      'domain: shop 1 has no port for the requests to a.test',
    ]);
  });

  it('are needed for a rollback to a release that has no port of its own', async () => {
    const world = await runningShop({ ...at('a.test'), port: null, overlap: false });
    await world.deploy('2', { port: 3000 });
    expect(await refusalsOf(world, { action: 'rollback' })).toEqual([expect.stringContaining('no longer has one')]);
  });

  it('name the hosts that keep other ones after a recovery, until a deployment decides', async () => {
    const world = await runningShop(at('a.test'));
    const backup = { ...world.memory.held };
    await world.deploy('1', at('a.test', 'b.test'));
    await world.run({ action: 'rollback' });
    await world.clock.pass(10_000);
    for (const [key, value] of Object.entries(backup)) world.memory.put(key, value);
    const notes = async () => [(await world.control.show('shop')).notes, (await world.control.list())[0]?.notes];
    world.elect('h1', 1_000_001);
    await world.clock.pass(10_000);
    const note = expect.stringMatching(/recovered.* h1, h2, h3 .*`claudecluster deploy/);
    expect(await notes()).toEqual([[note], [note]]);
    await world.deploy('2', at('a.test', 'b.test'));
    await world.clock.pass(10_000);
    expect(await notes()).toEqual([undefined, undefined]);
  });

  it('come from a newer release on the hosts after a recovery, except those of other services', async () => {
    const { memory } = fakeServices();
    const release = (buildHash: string, ...domain: string[]) => ({
      version: { ...noRelease.version, buildHash },
      settings: { ...noRelease.settings, domain },
    });
    memory.put(keys.definition('blog'), JSON.stringify({ ...newDefinition('blog', '', null), domains: ['blog.test'] }));
    const releases = [release('2', 'b.test'), release('1', 'a.test')];
    const before: Definition = { ...newDefinition('shop', '', null), current: '2', releases, domains: ['b.test'] };
    const follow = async (current: string, traits = {}) => {
      const after = {
        ...before,
        current,
        releases: [{ ...release('3', 'c.test', 'blog.test'), ...traits }, ...releases],
      };
      return (await followDomains(memory.store, before, after)).definition.domains;
    };
    expect([await follow('3'), await follow('2'), await follow('1')]).toEqual([['c.test'], ['b.test'], ['b.test']]);
    expect(await follow('3', { fromWorkers: true })).toEqual(['b.test']);
  });
});

describe('the plan of a service with a domain', () => {
  it('names the program that has port 80, which blocks no rollback', async () => {
    const world = await runningShop(at('a.test'));
    await world.deploy('2', at('a.test'));
    world.host('h2').facts.proxyProblem = { seen: 'nginx has port 80', next: 'set proxy.listen' };
    expect((await world.plan(world.upload('3', at('a.test')))).refusals).toMatchObject([
      { code: 'proxy', nodeId: 'h2', seen: 'nginx has port 80', next: 'set proxy.listen' },
    ]);
    expect(await refusalsOf(world, { action: 'rollback' })).toEqual([]);
  });

  it('lets a returning host catch up although its proxy has a problem', async () => {
    const world = await runningShop(at('a.test'));
    world.host('h3').online = false;
    await world.deploy('2', at('a.test'));
    world.host('h3').facts.proxyProblem = { seen: 'nginx has port 80', next: 'set proxy.listen' };
    world.host('h3').online = true;
    await world.clock.pass(120_000);
    expect(world.runs()).toBe('2 2 2');
  });

  it('says where the certificate comes from', async () => {
    const world = fakeServices();
    expect((await world.plan(world.upload('1', at('a.test')))).notes.join()).toContain("the cluster's local CA");
  });
});

it('keys are encrypted for the hosts that serve HTTPS first, because the others never share one', async () => {
  const { store } = fakeServices().memory;
  const agents = () => ({ call: async () => ({ publicKey: 'k'.repeat(43) }) });
  const nodes = Array.from({ length: 8 }, (_, n) => ({
    ...{ nodeId: `n${n}`, role: 'worker', status: 'active' },
    proxy: { ...defaultProxySettings, ...(n < 7 && { https: null }) },
  }));
  expect((await findRecipients({ store, agents } as never, 'shop', nodes as never))[0]?.nodeId).toBe('n7');
});

it('a service shows the problem of a proxy, and an instance that can be reached around it', async () => {
  const world = await runningShop(at('a.test'));
  const { shop } = world.host('h2').node('h2').services ?? {};
  const site = { digest: 'a'.repeat(16), problem: 'nginx has port 80', fault: { seen: 'nginx', next: 'stop it' } };
  world.host('h2').info = { services: shop && { shop: { ...shop, site, exposed: true } } } as object;
  const { notes, nodes } = await world.control.show('shop');
  expect(notes).toEqual(['the proxy on h2: nginx has port 80']);
  expect(nodes[1]).toMatchObject({ proxyProblem: site.problem, proxyFault: site.fault, exposed: true });
});

it('an instance on an installed host has no URL of its own if only the proxy reaches its port', async () => {
  const world = await runningShop({ ...at('a.test'), port: null, overlap: false });
  const urlOn = async (info: object): Promise<unknown> => {
    const services = { shop: { ...world.host('h2').node('h2').services?.shop, port: 20_001 } };
    world.host('h2').info = { services, ...info } as object;
    return (await world.control.show('shop')).nodes[1]?.url;
  };
  expect(await urlOn({})).toBe('http://h2:20001');
  expect(await urlOn({ host: { package: '', helper: '', guard: '', contract: 3 } })).toBeNull();
});
