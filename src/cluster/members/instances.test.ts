import { describe, expect, it } from 'vitest';
import { instancesSchema, refuseWithServices, runningServices, servicesField } from './instances.ts';
import { maxReportBytes } from './records.ts';

const shop = { release: 'a'.repeat(64), version: '1.0.0', state: 'healthy' } as const;
const failing = (count: number) =>
  Object.fromEntries(Array.from({ length: count }, (_, n) => [`shop-${n}`, { ...shop, reason: 'x'.repeat(120) }]));

describe('the instances in a heartbeat', () => {
  it('survive invalid neighbours and unknown values', () => {
    const given = { shop, '../x': shop, blog: 7, next: { ...shop, state: 'resting', port: 'x' } };
    expect(instancesSchema.parse(given)).toEqual({ shop, next: { ...shop, state: 'unhealthy' } });
    for (const junk of [null, 'x', [shop]]) expect(instancesSchema.parse(junk)).toEqual({});
  });

  it('keep secrets, last resort and adoption, and count an unclear adoption as root', () => {
    const adopted = { unit: 'shop.service', code: '/srv/shop', user: 'shop', asRoot: false, original: shop.release };
    const full = { ...shop, secrets: 'ab'.repeat(16), lastResort: true, adopted };
    const odd = { ...shop, secrets: 7, adopted: { ...adopted, asRoot: 'no', bypassed: 'x'.repeat(900) } };
    expect(instancesSchema.parse({ full, odd })).toEqual({
      full,
      odd: { ...shop, adopted: { ...adopted, asRoot: true, bypassed: 'x'.repeat(400) } },
    });
  });

  it('keep the site, and drop what a hostile worker adds to it', () => {
    const site = { digest: 'a'.repeat(16), missing: ['shop.test'], peer: { until: '2027', ca: 'b' }, problem: 'down' };
    const full = { ...shop, site, exposed: true, beside: { release: shop.release, state: 'starting' } };
    const hostile = { digest: '\n', missing: ['../x'], peer: 7, problem: 'x'.repeat(900), more: 1 };
    expect(instancesSchema.parse({ full, odd: { ...shop, site: hostile, exposed: 'yes', beside: [] } })).toEqual({
      full,
      odd: { ...shop, site: { digest: 'invalid', problem: 'x'.repeat(400) } },
    });
  });

  it("keep a member's role and the minimum version, and drop invalid ones", () => {
    const given = {
      leads: { ...shop, member: { leader: true, caughtUp: true, mayStop: false }, floor: '3.5' },
      behind: { ...shop, member: { leader: false, caughtUp: false } },
      mute: { ...shop, member: { problem: 'timed out' } },
    };
    const odd = { ...shop, member: { leader: 'yes' }, floor: 'latest' };
    expect(instancesSchema.parse({ ...given, odd })).toEqual({ ...given, odd: shop });
  });

  it('fit the limit of the voter, and lose their reasons first', () => {
    expect(servicesField({}, maxReportBytes)).toEqual({});
    expect(servicesField(failing(200), maxReportBytes).services).toEqual(failing(200));
    expect(Object.values(servicesField(failing(400), maxReportBytes).services ?? {})).toEqual(Array(400).fill(shop));
    expect(JSON.stringify(servicesField(failing(400), 8 * 1024)).length).toBeLessThan(6_200);
  });

  it('keep each valid process once, and an empty list of them', () => {
    const worker = { name: 'worker', state: 'unhealthy', count: 2, healthy: 0 };
    const processes = [worker, { ...worker, name: 'a"b' }, 7, { ...worker, reason: 'x'.repeat(900) }];
    const given = { shop: { ...shop, processes, assigned: [1, 2] }, idle: { ...shop, processes: [], assigned: [1] } };
    expect(instancesSchema.parse(given)).toEqual({
      shop: { ...shop, processes: [{ ...worker, reason: 'x'.repeat(120) }], assigned: [1, 2] },
      idle: { ...shop, processes: [] },
    });
  });

  it('lose their workers before an instance, `web` or a singleton is left out', () => {
    const process = (name: string) => ({ name, state: 'healthy' as const, count: 1, healthy: 1 });
    const needed = [process('web'), { ...process('beat'), singleton: true as const }];
    const processes = [...needed, ...Array.from({ length: 30 }, (_, n) => process(`worker-${n}`))];
    const all = Object.fromEntries(Object.keys(failing(50)).map((name) => [name, { ...shop, processes }]));
    const { services = {} } = servicesField(all, maxReportBytes);
    expect(Object.values(services)).toEqual(Array(50).fill({ ...shop, processes: needed }));
  });

  it('prevent the removal of their node only while they run', () => {
    const running = runningServices({ shop, blog: { ...shop, state: 'stopped' }, old: { ...shop, state: 'absent' } });
    expect(() => refuseWithServices('n1', running, ['n2'])).toThrow(/^n1 still runs shop$/);
    expect(() => refuseWithServices('n1', runningServices(undefined), ['n2'])).not.toThrow();
  });

  it('do not count as running while a former host removes them after their move', () => {
    const sealed = { move: 'ab', to: 'n2' };
    expect(runningServices({ shop: { ...shop, state: 'stopped', onTrial: true, sealed } })).toEqual([]);
  });

  it.each([
    [[], /claudecluster setup.*nodes retire n1 --to NEW/],
    [['n2'], /services move shop --to n2.*nodes retire n1 --to n2/s],
    [['n2', 'n3'], /services move shop --to NODE.*nodes retire n1 --to NEW/s],
  ])('are taken off their node by a move, if the other nodes are %j', (others, pattern) => {
    const detail = expect.objectContaining({ next: expect.stringMatching(pattern) });
    expect(() => refuseWithServices('n1', ['shop'], others)).toThrow(expect.objectContaining({ detail }));
  });
});
