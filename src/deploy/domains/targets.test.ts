import { describe, expect, it } from 'vitest';
import { fakeServices, intercept, type World } from '../../../test/support/fake-services.ts';
import { ClusterError } from '../../errors.ts';
import type { Site } from '../../ports/proxy.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import { internalName } from '../../release/parts.ts';
import { serviceConditions } from '../views/conditions.ts';
import { strictestOf } from './access.ts';

const on = (...names: string[]) => ({ hosts: { names, roles: [] } });
const api: Partial<ServiceSpec> = { v: 2, name: 'api', port: null, internal: true, domain: [internalName('api')] };
const site: Partial<ServiceSpec> = { v: 2, port: null, domain: ['shop.test'] };
const routes = { '/api': 'api' };
const access = { allow: ['10.0.0.0/8'] };
const planOf = (world: World, spec: Partial<ServiceSpec>, isOperator = true) =>
  world.plan({ ...world.upload('9', spec), isOperator });
const refusalsOf = async (...given: Parameters<typeof planOf>) =>
  (await planOf(...given)).refusals.map(({ seen }) => seen);
const act = async (world: World, action: 'rollback' | 'remove', service = 'shop') =>
  (await world.until(await world.control.start({ service, action, by: 'ann', isOperator: true }))).outcome;

describe('a caller', () => {
  it.each([
    { ...site, routes },
    { v: 2 as const, uses: { API_URL: 'api' } },
  ])('stays with its target, and outlives it: %j', async (spec) => {
    const world = fakeServices();
    expect((await planOf(world, spec)).notes.join()).toContain('api is not deployed, so requests for it get 503');
    await world.deploy('1', { ...api, ...on('h1', 'h3') });
    expect((await world.control.domains()).domains).toEqual([]);
    expect(await refusalsOf(world, { ...spec, ...on('h1', 'h2') })).toEqual([
      'shop needs api, which does not run on h2',
    ]);
    for (const version of ['1', '2']) {
      await world.deploy(version, spec);
      expect((await world.control.show('shop')).nodes.map(({ nodeId }) => nodeId)).toEqual(['h1', 'h3']);
    }
    expect((await planOf(world, { ...api, ...on('h1') })).notes.join()).toContain('while it does not run on h3');
    expect([await act(world, 'remove', 'api'), await act(world, 'rollback')]).toEqual(['committed', 'committed']);
    expect(serviceConditions(await world.control.show('shop'))).toMatchObject([
      { code: 'service.target-missing', nodeIds: ['h1', 'h3'] },
    ]);
  });

  it('cannot route to a service with access, in either order', async () => {
    const world = fakeServices();
    await world.deploy('1', { ...site, routes, access });
    const other = { ...site, name: 'api', domain: ['api.test'] };
    expect(await refusalsOf(world, { ...other, access })).toEqual(['shop routes to api, which has `access`']);
    expect(await refusalsOf(world, { ...other, routes: { '/shop': 'shop' } })).toEqual([
      'api routes to shop, which has `access`',
    ]);
    expect(await refusalsOf(world, { ...other, uses: { SHOP_URL: 'shop' } })).toEqual([]);
  });
});

describe('access', () => {
  it('reaches every host before its release does, and leaves only after a success', async () => {
    const world = fakeServices();
    await world.deploy('1', { ...site, overlap: false });
    const calls: string[] = [];
    const known = new Map<string, unknown>();
    for (const nodeId of world.hosts.keys()) {
      intercept(world, nodeId, 'site', async (request) => {
        // The leader also sends sites in the background, which must not be what wins the race.
        await world.clock.sleep(1_000);
        known.set(nodeId, (request as { site: Site }).site.access);
      });
      for (const command of ['stage', 'commit'] as const)
        intercept(world, nodeId, command, () => calls.push(`${command} ${known.get(nodeId) ? 'private' : 'public'}`));
    }
    await world.deploy('2', { ...site, overlap: false, routes, access });
    await act(world, 'rollback');
    world.host('h3').broken.add('3');
    expect((await world.deploy('3', { ...site, isPublic: true })).outcome).not.toBe('committed');
    expect(await world.control.show('shop')).toMatchObject({ release: { version: '1' }, routes, access });
    expect(await refusalsOf(world, site, false)).toEqual(
      ['routes', 'access'].map((field) => `this release changes \`${field}\`, which only operators do`),
    );
    expect(await refusalsOf(world, { ...site, routes, access }, false)).toEqual([]);
    await world.deploy('4', { ...site, isPublic: true });
    expect(new Set(calls)).toEqual(new Set(['stage private', 'commit private']));
    expect((await world.control.show('shop')).access).toBeUndefined();
  });

  it('names the hosts that have not got a change yet', async () => {
    const world = fakeServices();
    await world.deploy('1', { ...site, access });
    intercept(world, 'h2', 'site', (request) => {
      if (!(request as { site: Site }).site.access) throw new ClusterError('disk', 'full');
    });
    await world.deploy('2', { ...site, isPublic: true });
    await world.clock.pass(10_000);
    expect((await world.control.domains()).domains).toMatchObject([{ outdatedOn: ['h2'] }]);
  });

  it('needs its secret', async () => {
    const world = fakeServices();
    expect(await refusalsOf(world, { ...site, access: { password: 'LOGIN' } })).toEqual([
      '`access` needs the secret LOGIN',
    ]);
  });

  it('admits during a change only what both versions do', () => {
    const before = { password: 'A', allow: ['10.0.0.0/8', '::1'], except: ['/a', '/b'] };
    expect(strictestOf(before, { allow: ['10.1.0.0/16', '11.0.0.1'], except: ['/a/x', '/bb'] })).toEqual({
      allow: ['10.1.0.0/16'],
      except: ['/a/x'],
    });
  });
});

describe('a name under .internal', () => {
  const wiki: Partial<ServiceSpec> = { ...site, domain: ['shop.test', 'wiki.internal'] };

  it.each([
    [wiki, ['anybody who reaches a host could visit wiki.internal']],
    [{ ...wiki, access }, []],
    [{ ...wiki, isPublic: true }, []],
    [{ ...site, redirect: ['wiki.internal'] }, []],
    [{ ...site, domain: ['wiki.internal.test'] }, []],
  ] satisfies [Partial<ServiceSpec>, string[]][])('in %j has the refusals %j', async (spec, refusals) => {
    expect(await refusalsOf(fakeServices(), spec)).toEqual(refusals);
  });

  it('tells an older client to upgrade', async () => {
    const world = fakeServices();
    const { refusals } = await world.plan({ ...world.upload('1', wiki), isOlderClient: true });
    expect(refusals).toMatchObject([{ next: expect.stringMatching(/^upgrade this client.*`access: public`/) }]);
  });

  it('from before the upgrade still rolls back and restarts, and a pipeline may state that it is public', async () => {
    const world = fakeServices();
    world.host('h3').info.lastContract = 7;
    for (const version of ['1', '2']) await world.deploy(version, wiki);
    delete world.host('h3').info.lastContract;
    expect(await refusalsOf(world, wiki)).toHaveLength(1);
    expect(await act(world, 'rollback')).toBe('committed');
    expect((await world.run({ action: 'restart' })).outcome).toBe('committed');
    expect(await refusalsOf(world, { ...wiki, isPublic: true }, false)).toEqual([]);
  });

  it('with `access` is opened only by an operator', async () => {
    const world = fakeServices();
    await world.deploy('1', { ...wiki, access });
    expect((await refusalsOf(world, { ...wiki, isPublic: true }, false)).join()).toContain('only operators');
  });
});
