import { describe, expect, it } from 'vitest';
import { intercept, runningShop, type World } from '../../../../test/support/fake-services.ts';
import { keys } from '../../../base/store-keys.ts';
import { roundsStatements, statementText } from '../../../client/services/rounds-text.ts';
import { ClusterError } from '../../../errors.ts';
import type { RoundsState } from '../../../ports/rounds.ts';
import type { ServiceSpec } from '../../../ports/services.ts';
import type { SnapshotTask } from '../../../ports/snapshots.ts';
import { type Definition, readDefinition } from '../../model/definition.ts';
import { readConditions } from '../../notifications/conditions.ts';
import { serviceConditions } from '../../views/conditions.ts';
import type { SnapshotCalls, SnapshotsView } from '../api.ts';

const shop = { service: 'shop', by: 'ann' };
const on = (...names: string[]): Partial<ServiceSpec> => ({ hosts: { names, roles: [] } });
const minuteMs = 60_000;

const settle = ({ clock }: World): Promise<void> => clock.pass(8_000);

/** Only the first recipient gets a key. */
async function setUp(world: World, request: SnapshotCalls['setup']['request'] = {}, box = 'b') {
  const [{ publicKey = '' } = {}] = await world.control.recipients('shop');
  const sealed = { name: 'keys', box: box.repeat(64), keys: { [publicKey]: 'k'.repeat(107) } };
  const access = { repository: 's3:https://s3.example.com/shop', keys: sealed };
  const result = await world.control.snapshots({ action: 'setup', ...shop, access, ...request });
  await settle(world);
  return result;
}

async function shopOn(spec = on('h1')): Promise<World> {
  const world = await runningShop(spec);
  for (const host of world.hosts.values())
    host.answer = ({ does }) =>
      does === 'open' ? { state: 'succeeded', result: { created: true } } : { state: 'running' };
  return world;
}

async function withRounds(spec?: Partial<ServiceSpec>): Promise<World> {
  const world = await shopOn(spec);
  await setUp(world);
  return world;
}

const planOn = (world: World, nodeId = 'h1') => world.host(nodeId).instances.get('shop')?.plan;
const storedDefinition = async ({ memory }: World) =>
  (await readDefinition(memory.store, 'shop')).definition as Definition;
const store = ({ memory }: World, definition: object) =>
  memory.put(keys.definition('shop'), JSON.stringify(definition));

async function statusOf(world: World): Promise<string> {
  const view = (await world.control.show('shop')).snapshots as SnapshotsView;
  return roundsStatements('shop', view)
    .map((one) => statementText(one, world.clock.wallIso()))
    .join('\n');
}

describe('the plan of rounds', () => {
  it('reaches each host with its own key, once, also across leaders', async () => {
    const world = await withRounds(on('h1', 'h2'));
    world.elect('h2', 2);
    await world.clock.pass(3 * minuteMs);
    for (const nodeId of ['h1', 'h2']) {
      expect(planOn(world, nodeId)).toMatchObject({ nodeId, everyMs: minuteMs, days: 7, prune: 'own' });
      expect(world.host(nodeId).planTasks.size).toBe(1);
    }
    expect(world.host('h3').planTasks.size).toBe(0);
  });

  it('follows each setup, and keeps what that does not name, also after `off`', async () => {
    const world = await withRounds();
    await setUp(world, { rounds: { everyMs: 5 * minuteMs } });
    await setUp(world, { rounds: { days: 14 }, at: '@hourly' }, 'c');
    expect(planOn(world)).toMatchObject({ everyMs: 5 * minuteMs, days: 14, keys: { box: 'c'.repeat(64) } });
    await world.control.snapshots({ action: 'off', ...shop });
    await settle(world);
    expect(planOn(world)).toBeUndefined();
    await setUp(world);
    expect(planOn(world)).toMatchObject({ everyMs: 5 * minuteMs, days: 14 });
    await setUp(world, { rounds: { everyMs: 0 } });
    await setUp(world, { at: '@daily' });
    expect(planOn(world)).toBeUndefined();
    expect(await statusOf(world)).toContain('Its rounds are off');
  });

  it('ends on a host that was offline during `off`, and starts on one that was during the setup', async () => {
    const world = await withRounds(on('h1', 'h2'));
    const h2 = world.host('h2');
    for (const [change, everyMs] of [
      [() => world.control.snapshots({ action: 'off', ...shop }), undefined],
      [() => setUp(world), minuteMs],
    ] as const) {
      h2.online = false;
      await change();
      await settle(world);
      h2.online = true;
      await settle(world);
      expect(planOn(world, 'h2')?.everyMs).toBe(everyMs);
    }
  });

  it('follows the service to other hosts, and gets the name of a new ping', async () => {
    const world = await withRounds();
    await world.deploy('2', on('h2'));
    world.memory.put(`${keys.notices.pings}alive`, JSON.stringify({ url: 'https://ping.test/secret', at: '', by: '' }));
    await world.clock.pass(minuteMs + 8_000);
    expect(planOn(world)).toBeUndefined();
    expect(planOn(world, 'h2')?.settings).toMatchObject({ hosts: { names: ['h2'] }, receivers: { pings: ['alive'] } });
    expect(JSON.stringify(planOn(world, 'h2'))).not.toContain('ping.test');
  });

  it('is not given to a node that only reports an instance', async () => {
    const world = await shopOn();
    world.host('h3').info = { services: world.host('h1').node('h1').services ?? {} };
    await setUp(world);
    expect(world.calls).not.toContain('shareSnapshotKeys h1');
    expect(world.host('h3').planTasks.size).toBe(0);
  });

  it('lets a restored service delete nothing until it is resumed', async () => {
    const world = await withRounds();
    const latest = { id: 'a', nodeId: 'h1', phase: 'restored', snapshot: { id: 'a' }, why: '' };
    for (const [resumed, prune] of [
      [{}, 'none'],
      [{ resumedAt: '2026-01-01T00:00:00Z' }, 'all'],
    ] as const) {
      store(world, {
        ...(await storedDefinition(world)),
        restore: { latest, asides: [], takesOver: true, ...resumed },
      });
      await settle(world);
      expect(planOn(world)?.prune).toBe(prune);
    }
  });

  it('stays on the host if a recovered store lacks the setup, until the next one', async () => {
    const world = await shopOn();
    const backup = await storedDefinition(world);
    await setUp(world);
    await setUp(world, { rounds: { days: 30 } });
    store(world, backup);
    await world.clock.pass(minuteMs);
    expect(planOn(world)?.days).toBe(30);
    expect((await world.control.show('shop')).notes?.join()).toContain('the rounds on h1 continue');
    await setUp(world, { rounds: { days: 10 } });
    expect(planOn(world)?.days).toBe(10);
    expect((await world.control.show('shop')).notes).toBeUndefined();
  });

  it('waits for the next setup of a service that has snapshots from an earlier release', async () => {
    const world = await shopOn();
    await setUp(world, { rounds: { everyMs: 0 } });
    const { snapshots, ...definition } = await storedDefinition(world);
    store(world, { ...definition, snapshots: { ...snapshots, rounds: undefined } });
    await settle(world);
    expect(planOn(world)).toBeUndefined();
    expect(await statusOf(world)).toContain('with the next: claudecluster snapshots setup shop');
    await setUp(world);
    expect(planOn(world)?.everyMs).toBe(minuteMs);
  });

  it('is not sent to a host of 0.9.0, which gets a snapshot after a deployment instead', async () => {
    const world = await shopOn(on('h1', 'h2'));
    world.host('h2').info = { protocol: { min: 7, max: 8 } };
    await setUp(world);
    await world.deploy('2', on('h1', 'h2'));
    await settle(world);
    const savers = [...world.hosts].filter(([, { tasks }]) => tasks.values().some(({ task }) => task.does === 'save'));
    expect(savers.map(([nodeId]) => nodeId)).toEqual(['h2']);
    expect(world.host('h2').planTasks.size).toBe(0);
    expect(await statusOf(world)).toContain(
      'h2 makes no rounds, so it can only return to a snapshot: claudecluster is',
    );
  });

  it('is repeated after a refusal, which is a condition meanwhile', async () => {
    const world = await shopOn();
    let isFull = true;
    intercept(world, 'h1', 'startSnapshotTask', (request) => {
      const { task } = request as { task: SnapshotTask };
      return isFull && task.does === 'start-rounds' && Promise.reject(new ClusterError('disk', 'no space'));
    });
    await setUp(world);
    await world.clock.pass(2 * minuteMs);
    expect(serviceConditions(await world.control.show('shop'))).toMatchObject([
      { code: 'snapshot.behind', detail: 'no moment is restorable yet: no space' },
    ]);
    isFull = false;
    await world.clock.pass(minuteMs);
    expect(serviceConditions(await world.control.show('shop'))).toEqual([]);
  });
});

describe('the state of rounds', () => {
  const ago = ({ clock }: World, ms: number): string => new Date(Date.parse(clock.wallIso()) - ms).toISOString();

  function report(world: World, ages: { log: number; redis?: number }, more: Partial<RoundsState> = {}): void {
    world.host('h1').instance('shop').rounds = {
      spans: [{ from: '2025-12-25T03:11:20.000Z', to: ago(world, ages.log) }],
      parts: {
        log: { savedUntil: ago(world, ages.log), everyMs: minuteMs },
        redis: { savedUntil: ago(world, ages.redis ?? 50 * minuteMs), everyMs: 60 * minuteMs },
      },
      ...more,
    };
  }

  it('names the restorable moments, each gap and each age', async () => {
    const world = await withRounds();
    const spans = [
      { from: '2025-12-25T03:11:20.000Z', to: '2025-12-26T10:00:59.000Z' },
      { from: '2025-12-26T10:20:01.000Z', to: ago(world, 40_000) },
    ];
    report(world, { log: 40_000 }, { spans });
    expect((await statusOf(world)).split('\n')).toEqual([
      'shop can be restored to any moment from 2025-12-25 03:12 to 40s ago (UTC), except for a gap.',
      'Gap: no moment between 2025-12-26 10:00:59 and 2025-12-26 10:20:01.',
      'Saved: PostgreSQL 40s ago (every minute), Redis 50 min ago (every hour).',
    ]);
  });

  it('is a condition with the age of the last moment, and notifies once of its beginning and its end', async () => {
    const world = await withRounds();
    await world.clock.pass(3 * minuteMs);
    let reported: Record<string, string> | undefined;
    const notified = async (): Promise<string[]> => {
      const view = await world.control.show('shop');
      const read = readConditions(view, serviceConditions(view), reported, () => true);
      ({ reported } = read);
      return read.drafts.map(({ type, text }) => `${type} ${text}`);
    };
    const problem = { since: ago(world, minuteMs), why: 'the bucket is silent', next: 'check it' };
    report(world, { log: 2 * minuteMs }, { problem });
    expect(await notified()).toEqual([]);
    await world.clock.pass(2 * minuteMs);
    expect(await notified()).toEqual([
      expect.stringMatching(/^snapshot.behind .*the last restorable moment is 4 minutes old: the bucket is silent/),
    ]);
    expect(await notified()).toEqual([]);
    report(world, { log: 0, redis: 70 * minuteMs });
    expect(await notified()).toEqual(['snapshot.behind-ended shop: its rounds are no longer behind']);
    report(world, { log: 0, redis: 80 * minuteMs });
    expect(await notified()).toEqual([expect.stringContaining('the last save of its Redis is 80 minutes old')]);
  });

  it('is not behind while a new host reports the moments of its predecessor, unless its first round fails', async () => {
    const world = await withRounds();
    report(world, { log: 300 * minuteMs });
    expect(serviceConditions(await world.control.show('shop'))).toEqual([]);
    report(world, { log: 300 * minuteMs }, { problem: { since: ago(world, 3 * minuteMs), why: 'no', next: '' } });
    expect(serviceConditions(await world.control.show('shop'))).toMatchObject([{ code: 'snapshot.behind' }]);
  });

  it('is not behind on a host whose clock is', async () => {
    const world = await withRounds(on('h2'));
    await world.clock.pass(11 * minuteMs);
    const to = ago(world, 10 * minuteMs);
    world.host('h2').instance('shop').rounds = { spans: [{ from: to, to }], parts: {} };
    world.host('h2').info = { clockAheadMs: -10 * minuteMs };
    expect(serviceConditions(await world.control.show('shop'))).toEqual([]);
  });
});
