import { describe, expect, it } from 'vitest';
import { intercept, processSpec, runningShop, type World } from '../../../test/support/fake-services.ts';
import type { UpdateRecord } from '../../cluster/update/record.ts';
import { ClusterError } from '../../errors.ts';
import type { ServiceSpec } from '../../ports/services.ts';

const site: Partial<ServiceSpec> = { v: 2, domain: ['shop.test'], assets: { '/assets': 'dist' } };
const rollback = { service: 'shop', action: 'rollback', by: 'ann', isOperator: true } as const;
const on = (...names: string[]) => ({ hosts: { names, roles: [] } });
const isPaused = ({ waiting }: UpdateRecord): boolean => /canary|clients get/.test(waiting?.seen ?? '');

/** Notes each switch and share, and each answer of h3 to `stage`, which takes `stageMs`. */
function follow(world: World, stageMs = 1_500): string[] {
  const events: string[] = [];
  intercept(world, 'h3', 'stage', () => world.clock.sleep(stageMs).then(() => events.push('h3 has them')));
  for (const nodeId of world.hosts.keys())
    for (const command of ['activate', 'share'] as const) intercept(world, nodeId, command, () => events.push(command));
  return events;
}

describe('the assets of a release', () => {
  it.each<[string, Partial<ServiceSpec>, object]>([
    ['has no web', { web: on('h1'), processes: { worker: processSpec() } }, {}],
    ['retires', on('h1', 'h2'), {}],
    ['retires after restarts in place', { ...on('h1', 'h2'), overlap: false, atOnce: 2 }, {}],
    ['retires after a share', on('h1', 'h2'), { canaryShare: 10, canaryMs: 1_000 }],
  ])('first reach a host that %s, with one request', async (_, spec, options) => {
    const world = await runningShop(site);
    const events = follow(world, 8_000);
    expect((await world.run({ ...world.upload('2', { ...site, ...spec }), options })).outcome).toBe('committed');
    expect(events.lastIndexOf('h3 has them')).toBe(0);
  });

  it.each([
    [1_500, 'h3 has them'],
    [600_000, 'activate'],
  ])('delay an urgent rollback only briefly if a host needs %i ms', async (stageMs, first) => {
    const world = await runningShop(site);
    await world.deploy('2', site);
    const events = follow(world, stageMs);
    const record = await world.control.start(rollback);
    await world.clock.pass(4_000);
    expect([events[0], events.filter((one) => one === 'activate').length]).toEqual([first, 3]);
    expect((await world.until(record)).outcome).toBe('committed');
  });

  it('reach a host that returns during a canary, also under a new leader', async () => {
    const world = await runningShop(site);
    world.host('h3').online = false;
    const record = await world.control.start({ ...world.upload('2', site), options: { canary: true } });
    await world.until(record, isPaused);
    const events = follow(world, 8_000);
    world.elect('h2', 2);
    world.host('h3').online = true;
    await world.updates.controlUpdate(record.id, 'resume', 'ann', '');
    await world.until(record);
    expect(events.slice(0, 2)).toEqual(['h3 has them', 'activate']);
  });

  it('reach a new host before the others revert to that release', async () => {
    const world = await runningShop({ ...site, ...on('h1', 'h2') });
    const oneByOne = { ...site, atOnce: 1, atOnceGiven: true, soakMs: 3_000 } as const;
    const record = await world.control.start(world.upload('2', oneByOne));
    await world.until(record, ({ tasks }) => tasks.filter(({ phase }) => phase === 'committed').length === 2);
    await world.updates.controlUpdate(record.id, 'revert', 'ann', '');
    const events = follow(world);
    expect((await world.until(record)).outcome).toBe('reverted');
    expect(events.slice(-3)).toEqual(['h3 has them', 'activate', 'activate']);
  });

  it('do not keep a service on a host that cannot store them', async () => {
    const world = await runningShop(site);
    intercept(world, 'h3', 'stage', () => Promise.reject(new ClusterError('refused', 'the disk is full')));
    await world.deploy('2', { ...site, ...on('h1', 'h2') });
    expect(world.runs()).toBe('2 2 absent');
  });
});
