import { describe, expect, it } from 'vitest';
import { createSlotHost } from '../../../../test/support/slot-host.ts';
import type { ServiceSpec } from '../../../ports/services.ts';
import { routeTraffic } from './traffic.ts';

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

describe('another program on the port of `web`', () => {
  const kinds: [Partial<ServiceSpec>, string, number][] = [
    [{ port: 3000 }, 'web', 3000],
    [{ overlap: false }, 'web', 9000],
    [{}, 'web.1', 9001],
  ];

  it.each(kinds)('of a release with %j gets no request, and none waits', async (spec, unit, port) => {
    const host = await createSlotHost(spec);
    host.crash(unit);
    host.takenPorts.add(port);
    await host.runRestarts();
    expect(host.events).toContain(`fail ${unit}`);
    expect(host.proxy.route).toEqual({ serves: null, isChecked: false, upstreams: {} });

    host.takenPorts.clear();
    host.crash(unit);
    await host.runRestarts();
    expect(host.answer()).toBe('a');
  });

  it.each(kinds)('of a release with %j gets no request after a boot', async (spec, _unit, port) => {
    const host = await createSlotHost(spec);
    host.reboot();
    host.takenPorts.add(port);
    await routeTraffic(host.deps);
    await host.runRestarts();
    expect(host.events.filter((event) => event.startsWith('route'))).toEqual([]);
  });

  it('of a release on trial gets no request, and requests wait for the rollback', async () => {
    const host = await createSlotHost({ port: 3000 });
    host.takenPorts.add(4000);
    await host.activate(host.add('c', { port: 4000 }), 'd-c');
    await host.runRestarts();
    expect(host.proxy.route).toMatchObject({ serves: null, upstreams: { web: { port: 4000 } } });

    for (let starts = 0; starts < 5 && host.answer() !== 'a'; starts += 1) {
      host.crash('web');
      await host.runRestarts();
    }
    expect(host.events.filter((event) => event.startsWith('route'))).toEqual(['route null', 'route web']);
    expect(host.answer()).toBe('a');
  });

  it('does not fail the start of a service without a domain, which may share its port on purpose', async () => {
    const host = await createSlotHost({ port: 3000, domain: undefined } as never);
    host.crash('web');
    host.takenPorts.add(3000);
    await host.runRestarts();
    expect(host.events).toEqual(['start web a']);
  });
});
