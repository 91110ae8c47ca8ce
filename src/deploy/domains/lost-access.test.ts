import { expect, it } from 'vitest';
import { runningShop } from '../../../test/support/fake-services.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import { internalName } from '../../release/parts.ts';

const site: Partial<ServiceSpec> = { v: 2, domain: ['shop.test'] };
const access = { allow: ['::1'] };
const refused = [{ code: 'domain', next: expect.stringContaining('To open it, write `access: public`') }];

it.each<[string, Partial<ServiceSpec>, object[]]>([
  ['without `access` is refused', site, refused],
  ['without `access` is refused under another name too', { ...site, domain: ['other.test'] }, refused],
  ['may have `access: public`', { ...site, isPublic: true }, []],
  ['may have other `access`', { ...site, access: { allow: ['10.0.0.0/8'] } }, []],
  ['may be internal', { v: 2, internal: true, domain: [internalName('shop')] }, []],
])('the next release of a protected site %s', async (_, spec, refusals) => {
  const world = await runningShop({ ...site, access });
  expect((await world.plan(world.upload('2', spec))).refusals).toMatchObject(refusals);
});

it('a site that has been opened no longer needs the line', async () => {
  const world = await runningShop({ ...site, access });
  await world.deploy('2', { ...site, isPublic: true });
  expect((await world.deploy('3', site)).outcome).toBe('committed');
});

it('a rollback to a release without `access` is not refused, and keeps it', async () => {
  const world = await runningShop(site);
  await world.deploy('2', { ...site, access });
  expect((await world.run({ action: 'rollback' })).outcome).toBe('committed');
  expect((await world.control.show('shop')).access).toEqual(access);
});

it('a service without `access` cannot take a protected name', async () => {
  const world = await runningShop({ ...site, access });
  const request = { ...world.upload('1', { ...site, name: 'store' }), options: { takeDomain: true } };
  expect((await world.plan(request)).refusals).toMatchObject(refused);
});

it('a client of 0.9.0 is told to upgrade', async () => {
  const world = await runningShop({ ...site, access });
  const { refusals } = await world.plan({ ...world.upload('2', site), isOlderClient: true });
  expect(refusals[0]?.next).toContain('upgrade this client to 0.10.0');
});
