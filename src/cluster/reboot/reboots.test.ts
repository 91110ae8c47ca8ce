import { describe, expect, it, vi } from 'vitest';
import { createNode, observe } from '../../../test/scenarios/world.ts';
import { steppedClock } from '../../../test/support/stepped-clock.ts';
import { keys } from '../../base/store-keys.ts';
import type { Downtime, RebootFacts, RebootInstance } from '../../ports/reboots.ts';
import { createChanges } from '../../rollout/change.ts';
import { recordRequest } from '../control/control.ts';
import { append, lastNotifications } from '../notifications/outbox.ts';
import { memoryStore } from '../testing/memory-store.ts';
import { updateChangeRules } from '../update/change.ts';
import type { UpdateRecord } from '../update/record.ts';
import { type RebootRequest, rebootRequestSchema } from './api.ts';
import { lastRebootOps } from './last.ts';
import { createReboots, type RebootsDeps } from './reboots.ts';

const sunday = '2027-01-03T04:00:00.000Z';
const weekly = { does: 'start', at: '0 4 * * 0', ifNeeded: true } as const;

async function cluster(names = ['n1', 'n2', 'n3']) {
  const { store } = memoryStore();
  await append(store, null, { update: { id: '', after: 0, ended: true }, told: {}, members: null }, [], sunday);
  const nodes = names.map((nodeId) => createNode(nodeId, 'voter', 'A'));
  const seen = observe({
    nodes,
    self: 'n1',
    epoch: 1,
    raftLeader: 'n1',
    heartbeatMs: 1_000,
    foreignPeers: [],
    nowMs: 0,
    since: new Map(),
  });
  for (const node of seen.nodes) node.protocol = { min: 1, max: 6 };
  const facts: Record<string, Partial<RebootFacts>> = {};
  const [downtime, instances, started]: [Downtime[], RebootInstance[], UpdateRecord[]] = [[], [], []];
  let now = '2027-01-01T00:00:00.000Z';
  const none = async () => null;
  const create = async (record: UpdateRecord) =>
    started.push(record) && (await store.txn([], lastRebootOps(record))) && record;
  const reboots = createReboots({
    selfNodeId: 'n1',
    clock: { ...steppedClock(), wallIso: () => now, nowMs: () => Date.parse(now) },
    observer: { observe: async () => seen },
    raft: { leadership: async () => ({ leader: 'n1' }) },
    journal: { current: none, voterHold: none, caStep: none, create },
    logger: { info: vi.fn(), warn: vi.fn() },
    wake: vi.fn(),
    reboots: {
      store,
      ask: async ({ nodeId }: { nodeId: string }) => ({ bootId: 'b', ...facts[nodeId] }),
      downtime: async () => ({ downtime, unsafe: [] }),
      instances: async () => instances,
    },
  } as unknown as RebootsDeps);
  const ask = (request: Partial<RebootRequest> = {}) =>
    reboots.serve(rebootRequestSchema.parse({ does: 'plan', ...request }), 'ann');
  return {
    ...{ store, seen, facts, downtime, instances, started, ask },
    refusals: async (request = {}) => (await ask(request)).plan?.refusals.map(({ code }) => code),
    notified: async () => (await lastNotifications(store, 9)).map(({ text }) => text),
    async minutesAfterDue(minutes: number) {
      now = new Date(Date.parse(sunday) + minutes * 60_000).toISOString();
      await reboots.reconcile();
    },
  };
}

describe('a reboot', () => {
  it('is called a reboot when another leader continues it', async () => {
    const { record } = await (await cluster()).ask({ does: 'start' });
    const { events } = createChanges(updateChangeRules).noteLeader(record as UpdateRecord, 'n2', 2);
    expect(events).toMatchObject([{ text: 'n2 is now the leader (epoch 2) and continues the reboot' }]);
  });

  it('takes the hosts that need it, the leader last, and cannot be reverted', async () => {
    const { ask, facts, started } = await cluster();
    expect(await ask({ does: 'start', ifNeeded: true })).toMatchObject({ plan: { order: [], refusals: [] } });
    Object.assign(facts, { n1: { need: 'kernel' }, n3: { need: 'libssl' } });
    const { record } = await ask({ does: 'start', ifNeeded: true });
    expect(started).toMatchObject([
      { kind: 'reboot', options: { acceptDowntime: false }, tasks: [{ nodeId: 'n3' }, { nodeId: 'n1' }] },
    ]);
    expect(() => recordRequest(record as UpdateRecord, 'revert', 'ann', '')).toThrow('cannot be reverted');
  });

  it.each([[['n1']], [['n1', 'n2']]])('of %j needs --accept-downtime', async (names) => {
    const { refusals } = await cluster(names);
    expect([await refusals(), await refusals({ acceptDowntime: true })]).toEqual([['downtime'], []]);
  });

  it('is refused for a typing error, a host that forbids it, a broken etcd, and a quorum without margin', async () => {
    const { refusals, facts, seen } = await cluster();
    expect([await refusals({ nodes: ['n4'] }), await refusals({ planHash: '0'.repeat(8) })]).toEqual([
      ['unknown-node'],
      ['plan-changed'],
    ]);
    facts.n3 = { forbidden: { seen: 'no systemd', next: '' } };
    expect([await refusals({ ifNeeded: true }), await refusals({ nodes: ['n2'] })]).toEqual([['reboot-forbidden'], []]);
    Object.assign(seen.nodes[1]?.health ?? {}, { nextEtcd: { version: null, problem: 'not installed' } });
    expect(await refusals({ nodes: ['n2'] })).toEqual(['etcd']);
    Object.assign(seen.peers[2] ?? {}, { healthy: false });
    expect(await refusals({ nodes: ['n1'], acceptDowntime: true })).toEqual(['quorum-unsafe']);
  });

  it('is refused until the host that the last one left behind is as healthy as before', async () => {
    const { refusals, store, instances } = await cluster();
    const tasks = [
      { nodeId: 'n2', phase: 'failed', failure: { phase: 'trial' }, reboot: { healthy: ['web of shop'] } },
    ];
    await store.txn([], lastRebootOps({ id: 'u-1', reboot: {}, tasks } as UpdateRecord));
    instances.push({ service: 'shop', healthy: [], drainMs: 0, isSettling: false });
    expect(await refusals({ nodes: ['n3'] })).toEqual(['not-returned']);
    instances[0]?.healthy.push('web');
    expect(await refusals()).toEqual([]);
  });
});

describe('a schedule of reboots', () => {
  it('starts one reboot at its time, even if the leader dies right after that', async () => {
    const { ask, facts, started, store, minutesAfterDue } = await cluster();
    await expect(ask({ ...weekly, at: 'sunday' })).rejects.toMatchObject({ code: 'usage' });
    const { schedule } = await ask(weekly);
    facts.n2 = { need: 'kernel' };
    await minutesAfterDue(-1);
    expect(started).toEqual([]);
    await minutesAfterDue(0);
    await store.txn([], [{ put: keys.reboots.schedule, value: JSON.stringify(schedule) }]);
    await minutesAfterDue(5);
    expect(started).toMatchObject([{ reboot: { due: sunday }, tasks: [{ nodeId: 'n2' }] }]);
    expect((await ask({ does: 'show' })).schedule?.nextAt).toBe('2027-01-10T04:00:00.000Z');
    expect(await ask({ does: 'unschedule' })).toEqual({ schedule: null });
  });

  it.each([
    ['more would be unreachable than was accepted', 0, 'unreachable: blog while n1 reboots'],
    ['its time has long passed', 300, 'down or busy'],
  ])('skips and notifies once if %s', async (_, minutes, text) => {
    const { ask, facts, downtime, started, notified, minutesAfterDue } = await cluster(['n1']);
    downtime.push({ kind: 'service', service: 'shop', nodeIds: ['n1'] });
    await expect(ask(weekly)).rejects.toMatchObject({ code: 'refused' });
    await ask({ ...weekly, acceptDowntime: true });
    facts.n1 = { need: 'kernel' };
    if (minutes === 0) downtime.push({ kind: 'service', service: 'blog', nodeIds: ['n1'] });
    await minutesAfterDue(minutes);
    await minutesAfterDue(minutes + 1);
    expect([started, await notified()]).toEqual([[], [expect.stringContaining(text)]]);
  });
});
