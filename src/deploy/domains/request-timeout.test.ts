import { expect, it } from 'vitest';
import { fakeServices, intercept } from '../../../test/support/fake-services.ts';
import type { Site } from '../../ports/proxy.ts';

it('a site has the longer request timeout of two releases during a deployment, and then that of the new one', async () => {
  const world = fakeServices();
  let sent: number | undefined;
  const atSwitch: (number | undefined)[] = [];
  const afterwards: (number | undefined)[] = [];
  intercept(world, 'h3', 'site', (request) => (sent = (request as { site: Site }).site.requestTimeoutMs));
  await world.deploy('1', { v: 2, domain: ['shop.test'], port: 3000 });
  intercept(world, 'h1', 'commit', () => atSwitch.push(sent));
  for (const [at, timeout] of [{ requestTimeoutMs: 900_000 }, { requestTimeoutMs: 600_000 }, {}].entries()) {
    await world.deploy(`2.${at}`, { v: 2, domain: ['shop.test'], port: 3000, ...timeout });
    await world.clock.pass(10_000);
    afterwards.push(sent);
  }
  expect(atSwitch).toEqual([900_000, 900_000, 600_000]);
  expect(afterwards).toEqual([900_000, 600_000, undefined]);
});
