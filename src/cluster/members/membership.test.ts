import { describe, expect, it } from 'vitest';
import { steppedClock } from '../../../test/support/stepped-clock.ts';
import { systemClock } from '../../adapters/system-clock.ts';
import { keys } from '../../base/store-keys.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Logger } from '../../ports/logger.ts';
import type { Changes, Store } from '../../ports/store.ts';
import { memoryStore } from '../testing/memory-store.ts';
import { createMembership, createRecordReader } from './membership.ts';
import type { MemberRecord, NodeRecord } from './records.ts';

const record = (nodeId: string, change: Partial<NodeRecord> = {}): NodeRecord => ({
  nodeId,
  address: `${nodeId}:1`,
  role: 'voter',
  status: 'active',
  incarnation: 'i1',
  seq: 1,
  release: null,
  trial: null,
  protocol: { min: 1, max: 1 },
  leaseId: 'a',
  heartbeatMs: 1_000,
  leaseMs: 6_000,
  memberId: null,
  ...change,
});
const member = (nodeId: string, change: Partial<MemberRecord> = {}): MemberRecord => ({
  nodeId,
  address: `${nodeId}:1`,
  role: 'voter',
  approved: true,
  protocol: { min: 1, max: 1 },
  release: null,
  ...change,
});

function setup(given?: Clock) {
  const held = new Map<string, { value: string; modRevision: number }>();
  const asked: number[] = [];
  let revision = 0;
  let nowMs = 1_000;
  const warned: object[] = [];
  const logger = { debug: () => undefined, info: () => undefined, warn: (fields: object) => warned.push(fields) };
  const changes = async (prefix: string, since: number): Promise<Changes> => {
    const below = [...held].filter(([key]) => key.startsWith(prefix));
    const changed = below.filter(([, one]) => one.modRevision > since);
    asked.push(changed.length);
    return { changed: changed.map(([key, one]) => ({ key, ...one, leaseId: '' })), count: below.length, revision };
  };
  const changesOf: Store['changesOf'] = (all) => Promise.all(all.map(({ prefix, since }) => changes(prefix, since)));
  const watchers: { prefix: string; onChange: () => void }[] = [];
  const watch: Store['watch'] = async (prefix, onChange) => {
    watchers.push({ prefix, onChange });
    return { close: async () => undefined };
  };
  const store = { changes, changesOf, watch } as unknown as Store;
  const clock: Clock = given ?? { ...systemClock, nowMs: () => nowMs };
  const membership = createMembership({ store, clock, logger: logger as unknown as Logger, heartbeatMs: 1_000 });
  return {
    membership,
    reader: createRecordReader({ store, clock, logger: logger as unknown as Logger }),
    warned,
    put: (key: string, value: object | string) => {
      revision += 1;
      held.set(key, { value: typeof value === 'string' ? value : JSON.stringify(value), modRevision: revision });
      for (const { prefix, onChange } of watchers) if (key.startsWith(prefix)) onChange();
    },
    remove: (key: string) => {
      revision += 1;
      held.delete(key);
    },
    /** Returns the number of records in each query result since the last call. */
    brought: () => asked.splice(0),
    /** Resets the store to its initial state. */
    restore: () => {
      held.clear();
      revision = 0;
    },
    pass: (ms: number) => {
      nowMs += ms;
    },
  };
}

describe('membership', () => {
  it('counts freshness from the last new heartbeat by its own clock', async () => {
    const { membership, put, pass } = setup();
    put(keys.member('n1'), member('n1'));
    put(keys.node('n1'), record('n1'));
    await membership.getAllNodes();
    pass(700);
    expect((await membership.getAllNodes())[0]).toMatchObject({ lastSeenMsAgo: 700, status: 'active' });
    put(keys.node('n1'), record('n1', { seq: 2 }));
    expect((await membership.getAllNodes())[0]).toMatchObject({ lastSeenMsAgo: 0, heartbeatSeq: 2 });
    pass(500);
    put(keys.node('n1'), record('n1', { seq: 2, incarnation: 'i2' }));
    expect((await membership.getAllNodes())[0]).toMatchObject({ lastSeenMsAgo: 0, incarnation: 'i2' });
  });

  it('shows a node without a live record as offline, with its last known details', async () => {
    const { membership, put, remove, pass } = setup();
    put(keys.member('n1'), member('n1'));
    put(keys.node('n1'), record('n1'));
    await membership.getAllNodes();
    remove(keys.node('n1'));
    pass(50);
    expect(await membership.getAllNodes()).toMatchObject([
      { nodeId: 'n1', status: 'offline', incarnation: '', address: 'n1:1', lastSeenMsAgo: 50 },
    ]);
  });

  it('shows a node as offline if its heartbeats stop while its lease lives', async () => {
    const { membership, put, pass } = setup();
    put(keys.member('n1'), member('n1'));
    put(keys.node('n1'), record('n1'));
    await membership.getAllNodes();
    pass(6_001);
    expect((await membership.getAllNodes())[0]).toMatchObject({ status: 'offline' });
  });

  it('shows a draining node as draining, and an unapproved node as pending', async () => {
    const { membership, put } = setup();
    put(keys.member('n1'), member('n1'));
    put(keys.node('n1'), record('n1', { status: 'draining' }));
    put(keys.member('n2'), member('n2', { approved: false }));
    put(keys.node('n2'), record('n2'));
    put(keys.node('n3'), record('n3'));
    expect((await membership.getAllNodes()).map((node) => node.status)).toEqual([
      'draining',
      'pending_approval',
      'pending_approval',
    ]);
  });

  it('shows a node with a damaged record as offline, and warns once', async () => {
    const { membership, put, warned } = setup();
    put(keys.member('n1'), '{"half":');
    put(keys.node('n1'), record('n1'));
    put(keys.member('n2'), member('n2'));
    put(keys.node('n2'), '[]');
    put(keys.member('n3'), '{"nodeId":"n1"}');
    for (let round = 0; round < 3; round += 1) {
      expect((await membership.getAllNodes()).map((node) => [node.nodeId, node.status])).toEqual([
        ['n1', 'active'],
        ['n2', 'offline'],
        ['n3', 'offline'],
      ]);
    }
    expect(warned).toHaveLength(3);
  });

  it('accepts unknown fields in records of newer builds', async () => {
    const { membership, put } = setup();
    put(keys.member('n1'), { ...member('n1'), zone: 'b' });
    put(keys.node('n1'), { ...record('n1'), load: 0.5 });
    expect((await membership.getAllNodes())[0]).toMatchObject({ status: 'active' });
  });

  it('treats an unknown status as not active, and an unknown role as voter (P11)', async () => {
    const { membership, put, warned } = setup();
    const newer = { ...record('n1'), role: 'witness', status: 'warming-up', mood: 'good' };
    put(keys.member('n1'), { ...member('n1'), role: 'witness' });
    put(keys.node('n1'), newer);
    expect(await membership.getAllNodes()).toMatchObject([{ nodeId: 'n1', role: 'voter', status: 'warming-up' }]);
    expect(warned).toEqual([]);
  });

  it('reads only changes, and everything again after a deletion (P12)', async () => {
    const { membership, put, remove, brought } = setup();
    for (const name of ['n1', 'n2', 'n3']) {
      put(keys.member(name), member(name));
      put(keys.node(name), record(name));
    }
    await membership.getAllNodes();
    expect(brought()).toEqual([3, 3]);
    put(keys.node('n2'), record('n2', { seq: 2 }));
    expect((await membership.getAllNodes())[1]).toMatchObject({ heartbeatSeq: 2 });
    expect(brought()).toEqual([0, 1]);
    remove(keys.node('n1'));
    put(keys.node('n4'), record('n4'));
    expect((await membership.getAllNodes()).map((node) => node.status)).toEqual([
      'offline',
      'active',
      'active',
      'pending_approval',
    ]);
    expect(brought()).toEqual([0, 1, 3]);
  });

  it('follows a store that was restored from a backup with lower revisions', async () => {
    const { membership, put, restore } = setup();
    put(keys.node('n1'), record('n1'));
    put(keys.member('n1'), member('n1'));
    await membership.getAllNodes();
    restore();
    put(keys.member('n1'), member('n1', { address: 'n1:2' }));
    expect(await membership.getAllNodes()).toMatchObject([{ nodeId: 'n1', address: 'n1:2' }]);
  });

  it("counts a voter's heartbeats for its workers, which go offline with it", async () => {
    const { membership, put, remove, pass } = setup();
    const worker = async () => (await membership.getAllNodes()).find((node) => node.nodeId === 'w1');
    for (const name of ['n1', 'w1']) put(keys.member(name), member(name));
    put(keys.node('n1'), record('n1'));
    put(keys.node('w1'), record('w1', { role: 'worker', via: 'n1', healthy: true }));
    await worker();
    pass(60_000);
    put(keys.node('n1'), record('n1', { seq: 2 }));
    expect(await worker()).toMatchObject({ status: 'active', lastSeenMsAgo: 0, healthy: true });
    pass(6_001);
    expect(await worker()).toMatchObject({ status: 'offline', lastSeenMsAgo: 6_001 });
    put(keys.node('n1'), record('n1', { seq: 3 }));
    expect(await worker()).toMatchObject({ status: 'active' });
    remove(keys.node('n1'));
    expect(await worker()).toMatchObject({ status: 'offline' });
  });
});

it("reports a voter's clock skew from its heartbeat, unless its build sends no time", async () => {
  const { membership, put } = setup();
  const wall = (aheadMs: number): { wall: string } => ({ wall: new Date(Date.now() + aheadMs).toISOString() });
  const records = [record('n1', wall(-3 * 3_600_000)), record('n2', wall(0)), record('n3', wall(0)), record('n4')];
  for (const one of records) {
    put(keys.member(one.nodeId), member(one.nodeId));
    put(keys.node(one.nodeId), one);
  }
  const nodes = await membership.getAllNodes();
  expect(nodes.map(({ clockAheadMs }) => clockAheadMs && Math.round(clockAheadMs / 60_000))).toEqual([
    -180,
    undefined,
    undefined,
    undefined,
  ]);
});

it('a heartbeat that changes nothing else needs no read, and keeps its node online', async () => {
  const { reader, put, pass } = setup();
  put(keys.member('n1'), member('n1'));
  put(keys.node('n1'), record('n1'));
  const view = await reader.read();
  const hear = (change: Partial<NodeRecord>) => reader.noteHeartbeat(view, JSON.stringify(record('n1', change)));
  pass(5_000);
  expect(hear({ seq: 2 })).toBe(true);
  pass(5_000);
  expect(reader.nodesOf(view)).toMatchObject([{ status: 'active', lastSeenMsAgo: 5_000 }]);
  // A read that began before that heartbeat is no newer sighting.
  expect(reader.nodesOf(await reader.read())).toMatchObject([{ lastSeenMsAgo: 5_000 }]);
  const changes = [{ seq: 2 }, { seq: 3, healthy: false }, { seq: 3, incarnation: 'i2' }, { seq: 3, nodeId: 'n2' }];
  expect(changes.filter(hear)).toEqual([]);
  expect(reader.noteHeartbeat(view, '')).toBe(false);
});

describe('a burst of changes (P12)', () => {
  async function following(size: number) {
    const clock = steppedClock();
    const { membership, put } = setup(clock);
    const join = (nodeId: string) => put(keys.member(nodeId), member(nodeId, { role: 'worker' }));
    for (let at = 0; at < size; at += 1) join(`w${at}`);
    membership.start();
    await clock.pass(0);
    return { clock, membership, join };
  }

  it.each([
    { size: 10, reads: 50, lateMs: 0 },
    { size: 1_000, reads: 2, lateMs: 250 },
  ])('takes $reads reads with $size members, and loses no change', async ({ size, reads, lateMs }) => {
    const { clock, membership, join } = await following(size);
    let count = 0;
    membership.onChange(() => {
      count += 1;
    });
    for (let at = 0; at < 50; at += 1) {
      join(`new${at}`);
      await clock.pass(10);
    }
    expect(count).toBe(reads);
    join('last');
    await clock.pass(lateMs);
    expect(membership.lastView().nodes).toHaveLength(size + 51);
    await membership.stop();
  });

  it('delays neither a caller that asks for the nodes nor a shutdown', async () => {
    const { membership, join } = await following(1_000);
    join('last');
    expect(await membership.getAllNodes()).toHaveLength(1_001);
    await membership.stop();
  });
});

it('polls that coincide share a read, but other callers never get one that began before their call', async () => {
  const clock = steppedClock();
  const { membership } = setup(clock);
  let reads = 0;
  membership.onChange(() => {
    reads += 1;
  });
  await Promise.all([membership.getAllNodes('poll'), membership.getAllNodes('poll')]);
  await membership.getAllNodes('poll');
  expect(reads).toBe(1);
  await Promise.all([membership.getAllNodes(), membership.getAllNodes()]);
  expect(reads).toBe(3);
  await clock.pass(50);
  await membership.getAllNodes('poll');
  expect(reads).toBe(4);
});

it('a read takes the record from the store if it changed after the last heartbeat that was reported', async () => {
  const { store, put } = memoryStore({ [keys.node('n1')]: JSON.stringify(record('n1')) });
  const reader = createRecordReader({ store, clock: steppedClock(), logger: {} as Logger });
  expect(reader.noteHeartbeat(await reader.read(), JSON.stringify(record('n1', { seq: 2 })))).toBe(true);
  put(keys.node('n1'), JSON.stringify(record('n1', { seq: 3, status: 'draining' })));
  expect((await reader.read()).records.get('n1')).toMatchObject({ seq: 3, status: 'draining' });
});
