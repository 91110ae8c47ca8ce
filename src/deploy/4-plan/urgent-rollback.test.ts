import { describe, expect, it } from 'vitest';
import { intercept, processSpec, runningShop, type World } from '../../../test/support/fake-services.ts';
import { paint } from '../../client/render/text.ts';
import { deployPlanLines } from '../../client/services/plan-text.ts';
import { deployResultLines } from '../../client/services/result-text.ts';
import type { UpdateRecord } from '../../cluster/update/record.ts';
import { ClusterError } from '../../errors.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import { reportTimeoutMs } from '../hosts.ts';

type Spec = Partial<ServiceSpec>;

const site: Spec = { v: 2, domain: ['shop.test'], soakMs: 10_000 };
const rollback = { service: 'shop', action: 'rollback', by: 'ann', isOperator: true } as const;
const together = 'activate activate activate commit commit commit';
const on = (...names: string[]) => ({ hosts: { names, roles: [] } });
const switches = ({ calls }: World): string =>
  calls.flatMap((call) => /^(?:activate|commit)/.exec(call) ?? []).join(' ');
const stagings = ({ calls }: World): string[] => calls.filter((call) => call.startsWith('stage '));
const onTrial = (hosts: number) => (record: UpdateRecord) =>
  record.tasks.filter(({ phase }) => phase === 'trial').length === hosts;

/** Version 2 runs, and 1 is the previous release. */
async function shop(previous: Spec = {}, current = previous): Promise<World> {
  const world = await runningShop({ ...site, ...previous });
  await world.deploy('2', { ...site, ...current });
  world.calls.length = 0;
  return world;
}

describe('a side-by-side rollback to the previous release', () => {
  it.each([{}, { release: '1' }])('stages nothing, and switches all hosts together, with %j', async (named) => {
    const world = await shop();
    const plan = await world.plan({ ...rollback, ...named });
    expect(Math.round(plan.expectedMs / 10_000)).toBe(1);
    const text = deployPlanLines(plan, { detailed: true }).map((row) => paint(row, false));
    expect(text[1]).toContain('once it is healthy: on all hosts together.');
    expect(text).toContain('3 hosts at a time; 3 hosts will keep serving.');
    const record = await world.run({ ...rollback, ...named });
    expect([world.runs(), switches(world), stagings(world)]).toEqual(['1 1 1', together, []]);
    expect(deployResultLines(record).map((row) => paint(row, false))[1]).toMatch(/^h1, h2, h3 +✓ serve 1/);
  });

  it.each<[string, Spec, Spec, object]>([
    ['the previous manifest sets atOnce', { atOnce: 3, atOnceGiven: true }, {}, {}],
    ['the current manifest sets atOnce', {}, { atOnce: 3, atOnceGiven: true }, {}],
    ['it has a canary', {}, {}, { options: { canaryMs: 1_000 } }],
  ])('takes one host first if %s', async (_, previous, current, more) => {
    const world = await shop(previous, current);
    await world.run({ ...rollback, ...more });
    expect(switches(world)).toBe('activate commit activate activate commit commit');
  });

  it('differs from one to an older release, which takes one host first', async () => {
    const world = await shop();
    await world.deploy('3', site);
    world.calls.length = 0;
    await world.run({ ...rollback, release: '1' });
    expect(switches(world)).toBe('activate commit activate activate commit commit');
  });

  it('switches no host if the release does not become healthy on one', async () => {
    const world = await shop();
    world.host('h3').hangs.add('1');
    expect([(await world.run(rollback)).outcome, switches(world)]).toEqual(['rolled-back', '']);
  });

  it('moves all traffic back if the release fails in its soak, and then takes one host first', async () => {
    const world = await shop();
    const record = await world.control.start(rollback);
    await world.until(record, onTrial(3));
    world.host('h2').broken.add('1');
    expect(await world.until(record)).toMatchObject({ outcome: 'rolled-back', failure: { nodeId: 'h2' } });
    expect([world.runs(), switches(world)]).toEqual(['2 2 2', 'activate activate activate']);
    const again = await world.plan({ ...rollback, options: { again: true } });
    expect([again.refusals, again.urgent]).toEqual([[], undefined]);
  });

  it('does not wait for a host that goes offline, which follows when it returns', async () => {
    const world = await shop();
    intercept(world, 'h2', 'startBeside', () => Object.assign(world.host('h1'), { online: false }));
    const startMs = world.clock.nowMs();
    const record = await world.control.start(rollback);
    await world.until(record, onTrial(2));
    expect(world.clock.nowMs() - startMs).toBeLessThan(2_000);
    expect((await world.until(record)).outcome).toBe('committed');
    world.host('h1').online = true;
    await world.clock.pass(30_000);
    expect(world.runs()).toBe('1 1 1');
  });

  it('waits only once for a host that hangs, which joins the others when it responds', async () => {
    const world = await shop();
    let hangs = false;
    intercept(world, 'h2', 'startBeside', () => (hangs = true));
    intercept(world, 'h1', 'report', async () => {
      if (!hangs) return;
      await world.clock.sleep(reportTimeoutMs);
      throw new ClusterError('unavailable', 'no response');
    });
    const startMs = world.clock.nowMs();
    const record = await world.control.start(rollback);
    await world.until(record, onTrial(2));
    expect(world.clock.nowMs() - startMs).toBeLessThan(2 * reportTimeoutMs);
    hangs = false;
    await world.until(record);
    expect([world.runs(), switches(world)]).toEqual(['1 1 1', together]);
  });

  it('stages a copy that turns out to be damaged, from a host with an intact one', async () => {
    const world = await shop();
    let isDamaged = true;
    const refuseDamaged = (): void => {
      if (isDamaged) throw new ClusterError('verify-failed', 'server.js differs');
    };
    intercept(world, 'h2', 'startBeside', refuseDamaged);
    intercept(world, 'h2', 'stage', (request) => {
      isDamaged = (request as { from: { nodeId: string } }).from.nodeId !== 'h3';
      refuseDamaged();
    });
    await world.run(rollback);
    expect([world.runs(), switches(world)]).toEqual(['1 1 1', together]);
  });

  it('restarts the hosts without web at the same time', async () => {
    const world = await shop({ web: on('h1'), processes: { worker: processSpec() } });
    await world.run(rollback);
    expect(switches(world)).toBe(together);
  });

  it('never runs a singleton twice while it moves', async () => {
    const beatOn = (name: string): Spec => ({ processes: { beat: processSpec({ singleton: true, ...on(name) }) } });
    const world = await shop(beatOn('h3'), beatOn('h1'));
    world.host('h1').singletonStopMs = 900;
    const holders = () => [...world.hosts].filter(([, host]) => host.singletons('shop').length > 0).map(([id]) => id);
    await world.until(await world.control.start(rollback), ({ outcome }) => {
      expect(holders().length).toBeLessThan(2);
      return outcome !== null;
    });
    expect([switches(world), holders()]).toEqual([together, ['h3']]);
  });
});
