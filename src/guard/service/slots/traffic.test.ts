import { expect, it } from 'vitest';
import { createSlotHost } from '../../../../test/support/slot-host.ts';
import type { ServiceSpec } from '../../../ports/services.ts';

const withNetwork = (port: number): Partial<ServiceSpec> => ({ image: {}, network: { port } });

it.each<[Partial<ServiceSpec>, number, string]>([
  [{}, 9001, 'assigned'],
  [{ overlap: false }, 9000, 'assigned'],
  [{ port: 3000 }, 3000, 'fixed'],
  [withNetwork(80), 80, 'inner'],
  [{ ...withNetwork(80), port: 3000 }, 80, 'inner'],
  [{ ...withNetwork(3000), port: 3000 }, 3000, 'fixed'],
])('the route of a release with %j says that its process listens on %i, which is %s', async (spec, port, kind) => {
  const { serves, upstreams } = (await createSlotHost(spec)).proxy.route;
  expect(serves && upstreams[serves]?.listener).toEqual({ port, kind });
});

it('each slot in the route has the port on which its own release listens', async () => {
  const host = await createSlotHost();
  const release = host.add('c', withNetwork(80));
  await host.startBeside(release, 'd-c');
  await host.runRestarts();
  await host.switchTo(release, 'd-c');
  expect(host.proxy.route.upstreams).toMatchObject({
    'web.1': { port: 9001, listener: { port: 9001, kind: 'assigned' } },
    'web.2': { port: 9002, listener: { port: 80, kind: 'inner' } },
  });
});
