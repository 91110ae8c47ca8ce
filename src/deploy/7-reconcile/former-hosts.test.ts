import { expect, it } from 'vitest';
import { fakeServices } from '../../../test/support/fake-services.ts';
import { keys } from '../../base/store-keys.ts';
import type { ServiceView } from '../service-api.ts';
import { withFormerHosts } from './former-hosts.ts';

it('`services` names a host that has lost its label and still serves, until the remedy is applied', async () => {
  const world = fakeServices();
  world.memory.put(keys.member('h2'), '{}');
  await world.control.label('h2', { zone: 'b' });
  await world.deploy('1', { v: 2, domain: ['shop.test'], hosts: { names: [], roles: [], labels: [{ zone: 'b' }] } });
  await world.control.label('h2', { zone: null });
  await world.clock.pass(20_000);
  Object.assign(world.host('h2').instance('shop').site ?? {}, { expiresAt: '2026-03-01T00:00:00.000Z' });
  expect((await world.control.list())[0]?.notes?.at(-1)).toMatch(
    /still runs on h2.*not watched.*not renewed, and expires at 2026-03-01T00:00:00.000Z\. .*nodes label h2 zone=b/,
  );
  await world.control.label('h2', { zone: 'b' });
  expect((await world.control.show('shop')).notes).toBeUndefined();
});

it.each([
  [{ certificateExpiresAt: null }, 'expires at 2026-04-01 or earlier. To keep it there, add h2 to `hosts`'],
  [{}, 'is not watched there. To keep'],
])('a former host that reports %j gets the note "%s"', (unplaced, text) => {
  const view = {
    hosts: { names: ['h1'] },
    nodes: [{ nodeId: 'h2', unplaced }],
    certificates: [{ expiresAt: '2026-04-01' }],
  };
  expect(withFormerHosts(view as unknown as ServiceView).notes?.[0]).toContain(text);
});
