import { describe, expect, it } from 'vitest';
import { fakeServices, intercept } from '../../../test/support/fake-services.ts';
import { ClusterError } from '../../errors.ts';
import type { Site } from '../../ports/proxy.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import type { DeployOptions } from '../service-api.ts';

const [apex, www] = ['a.test', 'www.a.test'];
const plain: Partial<ServiceSpec> = { v: 2, port: null, domain: [apex] };

/** `gaps` gets each host that had the name in none of its sites. */
async function shopWith(spec: Partial<ServiceSpec> = {}) {
  const world = fakeServices();
  const gaps: string[] = [];
  const sites = [...world.hosts].map(([nodeId, host]) => {
    const own = new Map<string, Site>();
    const commands = host.commands.bind(host);
    host.commands = (service) => ({
      ...commands(service),
      site(request) {
        own.set(service, request.site);
        if (![...own.values()].some(({ domains }) => domains.includes(apex))) gaps.push(nodeId);
        return commands(service).site(request);
      },
    });
    return own;
  });
  await world.deploy('1', { ...plain, ...spec });
  await world.clock.pass(10_000);
  const take = (more: Partial<ServiceSpec> = {}, options: DeployOptions = {}, version = '2') => ({
    ...world.upload(version, { ...plain, name: 'store', ...more }),
    options: { takeDomain: true, ...options },
  });
  const owners = (): string[] =>
    sites.map((own) => [...own].flatMap(([name, { domains }]) => (domains.includes(apex) ? name : [])).join());
  const settled = () => world.clock.pass(20_000).then(() => owners().join(' '));
  return { world, take, sites, gaps, settled };
}

describe('--take-domain', () => {
  it('moves the name with its certificate, and back without a new release', async () => {
    const { world, take, sites, gaps, settled } = await shopWith();
    const [certificate] = sites[0]?.get('shop')?.certificates ?? [];
    const { notes, moves } = await world.plan(take());
    expect(moves).toEqual([{ from: 'shop', domains: [apex] }]);
    expect(notes.join()).toMatch(/shop becomes internal. Its data stays.*workers.*to move back/);
    await world.run(take());
    expect(await settled()).toBe('store store store');
    expect(sites[0]?.get('store')?.certificates).toEqual([{ ...certificate, sealedFor: 'shop' }]);
    expect(await world.control.show('shop')).toMatchObject({ internal: true });
    await world.run(take({ name: 'shop' }, {}, '1'));
    expect([await settled(), gaps]).toEqual(['shop shop shop', []]);
    expect(sites[0]?.get('shop')?.certificates).toMatchObject([certificate]);
  });

  it.each(['revert', 'abort'] as const)('moves nothing after a failure with %s', async (onFailure) => {
    const { world, take, gaps, settled } = await shopWith();
    await world.deploy('1', { name: 'store', port: 4000 });
    world.host('h3').broken.add('2');
    expect((await world.run(take({ port: 4000 }, { onFailure }))).outcome).not.toBe('committed');
    expect([await settled(), gaps]).toEqual(['shop shop shop', []]);
  });

  it('leaves the name in the old site until a host has the new one, also under the next leader', async () => {
    const { world, take, gaps, settled } = await shopWith();
    let isFailing = true;
    intercept(world, 'h2', 'site', (request) => {
      if (isFailing && (request as { site: Site }).site.domains.includes(apex)) throw new ClusterError('disk', 'full');
    });
    await world.run(take());
    expect(await settled()).toBe('store shop store');
    expect((await world.control.domains()).domains).toMatchObject([{ service: 'store', movingOn: ['h2'] }]);
    isFailing = false;
    world.elect('h3', 2);
    expect([await settled(), gaps]).toEqual(['store store store', []]);
  });

  it('reserves the name, and a rollback of the old service that outlasts the move does not bring it back', async () => {
    const { world, take, gaps, settled } = await shopWith();
    await world.deploy('1.1', plain);
    const taking = await world.control.start(take({}, { canaryMs: 30_000 }));
    expect(await settled()).toBe('shop shop shop');
    for (const request of [take({ name: 'third' }), world.upload('3', plain)])
      expect((await world.plan(request)).refusals).toMatchObject([{ code: 'update-running' }]);
    const options = { canaryMs: 60_000 };
    const rollback = await world.control.start({ service: 'shop', action: 'rollback', by: 'ann', options });
    await world.until(taking);
    expect((await world.updates.getUpdate(rollback.id)).outcome).toBeNull();
    expect((await world.until(rollback)).outcome).toBe('committed');
    expect([await settled(), gaps]).toEqual(['store store store', []]);
  });

  it('gives the name to only one of two services that begin together', async () => {
    const { world, take } = await shopWith();
    const begun = await Promise.allSettled([take(), take({ name: 'third' })].map((one) => world.control.start(one)));
    expect(begun.map(({ status }) => status).sort()).toEqual(['fulfilled', 'rejected']);
  });

  it('moves back while a host is offline, and redirects to no name that this host still redirects', async () => {
    const { world, take, sites, gaps, settled } = await shopWith({ redirect: [www] });
    await world.run(take({ domain: [www], redirect: [apex] }));
    await settled();
    world.host('h3').online = false;
    await world.run(take({ name: 'shop', redirect: [www] }, {}, '1'));
    expect([await settled(), sites[0]?.get('shop')?.redirects]).toEqual(['shop shop store', undefined]);
    world.host('h3').online = true;
    expect([await settled(), sites[0]?.get('shop')?.redirects, gaps]).toEqual(['shop shop shop', [www], []]);
  });

  it('leaves the old service its other names, and says what does not move', async () => {
    const { world, take } = await shopWith({ domain: [apex, 'b.test'], redirect: [www], access: { allow: ['::1'] } });
    expect((await world.plan(take())).notes.join()).toMatch(/keeps b.test.*www.a.test will lead to shop/);
    await world.run(take({ isPublic: true }));
    expect(await world.control.show('shop')).toMatchObject({ urls: ['https://b.test'], redirects: [www], access: {} });
  });

  it('does not move back to a release that has become unhealthy', async () => {
    const { world, take } = await shopWith();
    await world.run(take());
    for (const host of world.hosts.values()) host.broken.add('1');
    expect((await world.plan(take({ name: 'shop' }, {}, '1'))).refusals[0]?.seen).toContain('healthy on no host');
  });

  it('is refused for other hosts, other roles and an offline host', async () => {
    const { world, take } = await shopWith();
    const seen = async (request = take()) => (await world.plan(request)).refusals.map((one) => one.seen).join();
    expect(await seen(take({ hosts: { names: ['h1'], roles: [] } }))).toBe(
      'shop runs on h1, h2, h3, and store would run on h1',
    );
    expect(await seen({ ...take(), isOperator: false })).toBe('only operators move domains');
    world.host('h2').online = false;
    expect(await seen()).toMatch(/cannot commit on h2/);
  });

  it.each([
    [{}, /^to move it without a gap, run `claudecluster deploy --take-domain`/],
    [{ data: ['uploads'] }, /^to rename shop with its data.*--copy-of shop --rename.*--take-domain/],
  ])('is the advice for a name of a service with %j', async (spec, advice) => {
    const { world, take } = await shopWith(spec);
    expect((await world.plan(take({}, { takeDomain: false }))).refusals[0]?.next).toMatch(advice);
  });
});
