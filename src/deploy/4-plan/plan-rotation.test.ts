import { describe, expect, it } from 'vitest';
import { intercept, runningShop, type World } from '../../../test/support/fake-services.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import { currentTask } from '../../rollout/record.ts';

const all = ['h1', 'h2', 'h3'];
const short = { drainMs: 2_000, settleMs: 3_000 };
const stopsOf = (world: World) =>
  all.flatMap((nodeId) => world.host(nodeId).stops).sort((one, two) => one.atMs - two.atMs);
const inRotation = (world: World) => all.filter((nodeId) => world.host(nodeId).report('shop').rotation?.state === 'in');
const drained = (world: World) =>
  stopsOf(world).map(({ state, forMs }) => state === 'draining' && forMs >= short.drainMs);
const gapsOf = (world: World) =>
  stopsOf(world)
    .map(({ atMs }, at, stops) => atMs - (stops[at - 1]?.atMs ?? 0))
    .slice(1);

async function balancedShop(spec: Partial<ServiceSpec> = short): Promise<World> {
  const world = await runningShop(spec);
  for (const nodeId of all) world.host(nodeId).readiness = { listens: true, asked: true };
  return world;
}

describe('behind a load balancer', () => {
  it('each host drains for 5s by default, and the next one waits until it has been back for 10s', async () => {
    const world = await balancedShop({});
    await world.deploy('2');
    expect(stopsOf(world).map(({ state, forMs }) => `${state} ${Math.floor(forMs / 500) / 2}`)).toEqual(
      all.map(() => 'draining 5'),
    );
    expect(gapsOf(world).map((ms) => Math.floor(ms / 1_000))).toEqual([15, 15]);
  });

  it.each([
    ['restart', true],
    ['stop', false],
    ['remove', false],
  ] as const)('%s drains every host but the last one in rotation', async (action, last) => {
    const world = await balancedShop();
    expect((await world.run({ action })).outcome).toBe('committed');
    expect(drained(world)).toEqual([true, true, last]);
  });

  it('a revert drains too, after the host that rolled back has settled', async () => {
    const world = await balancedShop();
    world.host('h2').broken.add('2');
    expect((await world.deploy('2', short)).outcome).toBe('reverted');
    expect(drained(world)).toEqual([true, true, false, true]);
    expect(gapsOf(world).at(-1)).toBeGreaterThan(5_000);
    // The host accepts the second drain only after a new hold.
    expect(world.calls.filter((call) => call === 'hold h1')).toHaveLength(3);
  });

  it('a revert waits for the host before to settle, also if the store confirms its commit late', async () => {
    const world = await balancedShop();
    const { store } = world.memory;
    const txn = store.txn.bind(store);
    store.txn = async (...args) => {
      const result = await txn(...args);
      await world.clock.sleep(700);
      return result;
    };
    world.host('h3').broken.add('2');
    const started = world.control.start(world.upload('2', { ...short, settleMs: 10_000 }));
    await world.clock.pass(5_000);
    expect((await world.until(await started)).outcome).toBe('reverted');
    expect(gapsOf(world).at(-1)).toBeGreaterThan(10_000 + short.drainMs);
  });

  it.each([
    ['trial', [true, true]],
    ['draining', []],
  ])('an abort in phase %s stops no instance that is in rotation', async (phase, stops) => {
    const world = await balancedShop();
    const record = await world.control.start(world.upload('2', { ...short, soakMs: 5_000 }));
    await world.until(record, (now) => currentTask(now, 'h1').phase === phase);
    await world.updates.controlUpdate(record.id, 'abort', 'ann', '');
    await world.until(record);
    // An abort does not wait for the start of the previous release.
    await world.clock.pass(200);
    expect([drained(world), inRotation(world), world.runs()]).toEqual([stops, all, '1 1 1']);
  });

  it('the trial of a replaced catch-up drains before its rollback', async () => {
    const world = await balancedShop();
    const late = world.host('h3');
    late.online = false;
    await world.deploy('2', { ...short, soakMs: 5_000 });
    late.online = true;
    while (late.report('shop').trial === null || !inRotation(world).includes('h3')) await world.clock.pass(100);
    intercept(world, 'h3', 'hold', () => {
      if (late.instance('shop').trial !== null) late.instance('shop').drainsSinceMs ??= world.clock.nowMs();
    });
    expect((await world.deploy('3', short)).outcome).toBe('committed');
    expect(late.instance('shop').lastRollback?.cause).toBe('leader');
    expect(late.stops[1]?.forMs).toBeGreaterThanOrEqual(short.drainMs);
  });

  it('a new leader repeats a drain that the host has lost', async () => {
    const world = await balancedShop();
    const record = await world.control.start(world.upload('2', short));
    await world.until(record, () => !inRotation(world).includes('h1'));
    world.host('h1').instance('shop').drainsSinceMs = null;
    world.elect('h2', 2);
    await world.until(record);
    expect(drained(world)).toEqual([true, true, true]);
  });

  it.each(['in', 'draining'])(
    'an instance that is %s and has no check result yet gets its whole drain',
    async (when) => {
      const world = await balancedShop();
      const host = world.host('h1');
      const report = host.report.bind(host);
      host.report = (service) => {
        const now = report(service);
        return host.stops.length === 0 && now.rotation?.state === when ? { ...now, state: 'starting' } : now;
      };
      await world.deploy('2', short);
      expect(drained(world)).toEqual([true, true, true]);
    },
  );

  it.each([0, 1, 2])('one host stays in rotation with the largest atOnce and %i hosts down', async (down) => {
    const world = await balancedShop();
    for (const nodeId of all.slice(0, down)) world.host(nodeId).broken.add('1').add('2');
    const request = world.upload('2', { ...short, atOncePercent: 100 });
    expect(await world.plan(request)).toMatchObject({ atOnce: 2, notes: [expect.stringContaining('limited to 2')] });
    await world.control.start(request);
    for (let step = 0; step < 200; step += 1) {
      await world.clock.pass(100);
      expect(inRotation(world)).not.toEqual([]);
    }
    expect(world.runs()).toMatch(/2$/);
    expect(world.host('h3').stops).toMatchObject([{ state: down < 2 ? 'draining' : 'in' }]);
  });

  it.each([true, false])(
    'the last host in rotation waits for a silent one (recent heartbeat: %s)',
    async (isRecent) => {
      const world = await balancedShop({ ...short, hosts: { names: ['h1', 'h2'], roles: [] } });
      const record = await world.control.start({ service: 'shop', action: 'restart', by: 'ann' });
      if (isRecent) world.host('h2').info = world.host('h2').node('h2');
      world.host('h2').online = false;
      await world.clock.pass(8_000);
      expect(stopsOf(world)).toEqual([]);
      world.host('h2').online = true;
      await world.until(record);
      expect(drained(world)).toEqual([true, true]);
    },
  );

  it('the last host in rotation also waits for one that was offline at the start, for at most 20s', async () => {
    const world = await balancedShop({ ...short, hosts: { names: ['h1', 'h2'], roles: [] } });
    world.host('h2').online = false;
    const record = await world.control.start({ service: 'shop', action: 'restart', by: 'ann' });
    await world.clock.pass(18_000);
    expect(stopsOf(world)).toEqual([]);
    expect((await world.until(record)).outcome).toBe('committed');
  });

  it('that wait begins anew if the other host returns, and drains on an order that has reached it late', async () => {
    const world = await balancedShop({ ...short, hosts: { names: ['h1', 'h2'], roles: [] } });
    const late = world.host('h2');
    late.online = false;
    const record = await world.control.start({ service: 'shop', action: 'restart', by: 'ann' });
    await world.clock.pass(15_000);
    const node = late.node.bind(late);
    late.node = (nodeId) => {
      const info = node(nodeId);
      const rotation = { listens: true, asked: true, state: 'draining', forMs: 0 };
      return { ...info, services: { shop: { ...info.services?.shop, rotation } } } as typeof info;
    };
    const report = late.report.bind(late);
    late.report = (service) => ({ ...report(service), rotation: { ...late.readiness, state: 'draining', forMs: 0 } });
    late.online = true;
    await world.clock.pass(12_000);
    expect(stopsOf(world)).toEqual([]);
    expect((await world.until(record)).outcome).toBe('committed');
  });

  it('a single host is not drained, and is no last resort', async () => {
    const world = await balancedShop({ ...short, hosts: { names: ['h1'], roles: [] } });
    await world.run({ action: 'restart' });
    world.host('h1').broken.add('1');
    await world.clock.pass(6_000);
    expect([drained(world), inRotation(world)]).toEqual([[false], []]);
  });

  it('one unhealthy instance stays in rotation until another one is healthy', async () => {
    const world = await balancedShop();
    for (const nodeId of all) world.host(nodeId).broken.add('1');
    await world.clock.pass(10_000);
    expect(inRotation(world)).toEqual(['h1']);
    world.host('h3').broken.clear();
    await world.clock.pass(2_000);
    expect(inRotation(world)).toEqual(['h3']);
  });

  it('a short absence of the healthy node brings no unhealthy instance into rotation', async () => {
    const world = await balancedShop();
    for (const nodeId of ['h1', 'h2']) world.host(nodeId).broken.add('1');
    world.host('h3').online = false;
    await world.clock.pass(20_000);
    expect(inRotation(world)).toEqual(['h3']);
    await world.clock.pass(15_000);
    expect(inRotation(world)).toContain('h1');
  });
});

it('the plan warns if readiness is offered or needed, but nothing asks for it', async () => {
  const world = await runningShop();
  expect((await world.plan(world.upload('2'))).notes).toEqual([]);
  world.host('h1').readiness.listens = true;
  const unasked = expect.stringContaining('Nothing has asked h1 for /ready/shop');
  const plan = await world.plan(world.upload('2'));
  expect([plan.notes, plan.rotation]).toEqual([[unasked], undefined]);
  expect((await world.plan(world.upload('2', short))).notes).toEqual([
    expect.stringContaining('not set on h2, h3'),
    unasked,
  ]);
});
