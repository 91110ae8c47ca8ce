import { expect, it } from 'vitest';
import { fakeServices, runningShop } from '../../../test/support/fake-services.ts';
import type { ServiceSpec } from '../../ports/services.ts';

const publishing = (host: number): Partial<ServiceSpec> => ({
  v: 2,
  image: {},
  network: { port: 3000 },
  port: 8080,
  publishedPorts: [{ host, image: 22 }],
});

it("a published port on which another program listens is refused, while the service's `port` only gets a note", async () => {
  const world = fakeServices();
  world.host('h2').takenPorts.add(22);
  const plan = await world.plan(world.upload('1', publishing(22)));
  expect(plan.refusals).toMatchObject([
    {
      code: 'port',
      nodeId: 'h2',
      seen: 'another program listens on port 22 of h2',
      next: expect.stringContaining('2222:22'),
    },
  ]);
  expect(plan.notes.join()).not.toContain('another program');
  world.host('h2').takenPorts = new Set([8080]);
  expect((await world.plan(world.upload('1', publishing(22)))).refusals).toEqual([]);
});

it.each([
  ['publishes it too', { ...publishing(2222), port: 8081 }, '`publicPorts`'],
  ['has it as its `port`', { port: 2222 }, '`port`'],
])('the published port of a stopped service is refused to one that %s', async (_, spec, field) => {
  const world = await runningShop(publishing(2222));
  await world.run({ action: 'stop' });
  const { refusals } = await world.plan(world.upload('1', { name: 'blog', ...spec }));
  expect(refusals[0]).toMatchObject({
    code: 'port',
    seen: 'shop uses port 2222',
    next: expect.stringContaining(field),
  });
});
