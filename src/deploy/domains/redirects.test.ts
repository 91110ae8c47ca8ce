import { describe, expect, it } from 'vitest';
import { fakeServices, intercept, runningShop } from '../../../test/support/fake-services.ts';
import { keys } from '../../base/store-keys.ts';
import { domainsLines } from '../../client/domain-text.ts';
import { paint } from '../../client/render/text.ts';
import type { Site } from '../../ports/proxy.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import { newDefinition, noRelease } from '../model/definition.ts';
import { followDomains } from './claims.ts';

const [apex, www] = ['a.test', 'www.a.test'];
const plain: Partial<ServiceSpec> = { v: 2, domain: [apex] };
const toApex = { ...plain, redirect: [www] };
const toWww = { ...plain, domain: [www], redirect: [apex] };

/** Follows the name that each host redirects. `loops` gets every state in which the hosts contradict each other. */
async function redirectingShop() {
  const world = fakeServices();
  const byHost = [...world.hosts].map(() => '');
  const loops: string[] = [];
  for (const [at, nodeId] of [...world.hosts.keys()].entries()) {
    intercept(world, nodeId, 'site', (request) => {
      byHost[at] = (request as { site: Site }).site.redirects?.join() ?? '';
      if (byHost.includes(apex) && byHost.includes(www)) loops.push(byHost.join());
    });
  }
  await world.deploy('1', toApex);
  return { world, loops, settled: () => world.clock.pass(10_000).then(() => byHost) };
}

describe('a name in `redirect`', () => {
  it('has one owner and a certificate, and is no URL of the service', async () => {
    const world = fakeServices();
    const shown = { urls: ['https://a.test'], redirects: [www] };
    const notes = expect.arrayContaining(['www.a.test will redirect to https://a.test']);
    expect(await world.plan(world.upload('1', toApex))).toMatchObject({ ...shown, notes });
    await world.deploy('1', toApex);
    expect(await world.control.show('shop')).toMatchObject({ ...shown, certificates: [{}, { domain: www }] });
    const lines = domainsLines(await world.control.domains()).map((row) => paint(row, false));
    expect(lines[2]).toMatch(/^www.a.test +shop \(redirects to a.test\)/);
    expect(
      (await world.plan(world.upload('1', { ...toApex, name: 'blog', domain: ['b.test'] }))).refusals,
    ).toMatchObject([{ seen: 'www.a.test belongs to shop', next: expect.stringContaining('change `redirect`') }]);
  });

  it('is changed only by an operator', async () => {
    const world = await runningShop(toApex);
    const refusalsOf = async (version: string, spec: Partial<ServiceSpec>) =>
      (await world.plan({ ...world.upload(version, spec), isOperator: false })).refusals;
    const denied = (change: string) => [
      {
        seen: `this release ${change}, and only operators change domains`,
        next: expect.stringContaining('set `domain: [a.test]` and set `redirect: [www.a.test]` in'),
      },
    ];
    expect(await refusalsOf('2', toApex)).toEqual([]);
    expect(await refusalsOf('3', plain)).toMatchObject(denied(`removes ${www}`));
    expect(await refusalsOf('4', { ...plain, domain: [apex, www] })).toMatchObject(denied(`stops redirecting ${www}`));
    expect(await refusalsOf('5', toWww)).toMatchObject(denied(`redirects ${apex} and stops redirecting ${www}`));
  });

  it('swaps with the domain without a loop: after a failure, a rollback, and if no host changes', async () => {
    const { world, loops, settled } = await redirectingShop();
    world.host('h2').broken.add('2');
    await world.deploy('2', toWww);
    expect(await settled()).toEqual([www, www, www]);
    await world.deploy('3', toWww);
    await world.run({ action: 'rollback' });
    expect([await settled(), world.runs()]).toEqual([[apex, apex, apex], '1 1 1']);
    await world.deploy('1', toApex);
    expect([await settled(), loops]).toEqual([[www, www, www], []]);
  });

  it('waits for an offline host that still redirects to it', async () => {
    const { world, loops, settled } = await redirectingShop();
    world.host('h3').online = false;
    await world.deploy('2', toWww);
    expect(await settled()).toEqual(['', '', www]);
    expect((await world.control.show('shop')).notes?.join()).toContain('a.test does not redirect yet, because h3');
    world.host('h3').online = true;
    await settled();
    expect([await settled(), loops]).toEqual([[apex, apex, apex], []]);
  });

  it('comes from a newer release after a recovery, unless its target belongs to another service', async () => {
    const { memory } = fakeServices();
    const before = { ...newDefinition('shop', '', null), domains: ['old.test'] };
    const settings = { ...noRelease.settings, domain: [apex], redirect: [www] };
    const after = {
      ...before,
      current: '2',
      releases: [{ version: { ...noRelease.version, buildHash: '2' }, settings }],
    };
    const follow = async () => (await followDomains(memory.store, before, after)).definition;
    expect(await follow()).toMatchObject({ domains: [apex, www], redirects: [www] });
    memory.put(keys.definition('blog'), JSON.stringify({ ...newDefinition('blog', '', null), domains: [apex] }));
    expect(await follow()).not.toHaveProperty('domains');
  });
});
