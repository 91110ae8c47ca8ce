import { afterEach, expect, it } from 'vitest';
import { type SteppedClock, settled, steppedClock } from '../../../test/support/stepped-clock.ts';
import { keys } from '../../base/store-keys.ts';
import { ClusterError } from '../../errors.ts';
import type { Logger } from '../../ports/logger.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import type { Lease } from '../../ports/store.ts';
import { memoryStore } from '../testing/memory-store.ts';
import { type Attached, createAttached } from './attached.ts';
import type { News } from './news.ts';
import type { NodeRecord } from './records.ts';

const logger = { debug: () => undefined, info: () => undefined, warn: () => undefined } as unknown as Logger;
const stop: AbortController[] = [];
afterEach(() => {
  for (const one of stop.splice(0)) one.abort();
});

const reportOf = (nodeId: string, seq: number, change: Partial<NodeRecord> = {}): NodeRecord => ({
  nodeId,
  address: `${nodeId}:1`,
  role: 'worker',
  status: 'active',
  incarnation: 'i1',
  seq,
  release: null,
  trial: null,
  protocol: { min: 1, max: 2 },
  leaseId: '',
  heartbeatMs: 1_000,
  leaseMs: 5_000,
  memberId: null,
  ...change,
});

/** The store and the membership view that the voters share. */
function group() {
  const writes: string[] = [];
  const meanwhile: { write: (() => void) | null } = { write: null };
  const memory = memoryStore({}, (call, key) => {
    if (call !== 'txn') return;
    writes.push(key);
    meanwhile.write?.();
    meanwhile.write = null;
  });
  const clock = steppedClock();
  const record = (nodeId: string): NodeRecord | null => JSON.parse(memory.held[keys.node(nodeId)] ?? 'null');
  const nodes = (): NodeInfo[] =>
    Object.keys(memory.held)
      .filter((key) => key.startsWith(keys.nodes))
      .map((key) => JSON.parse(memory.held[key] ?? '') as NodeInfo);
  const alive = (nodeId: string) =>
    memory.put(keys.node(nodeId), JSON.stringify({ nodeId, role: 'voter', status: 'active' }));
  return { memory, clock, record, nodes, alive, writes, meanwhile };
}

function voter(nodeId: string, { memory, clock, nodes }: ReturnType<typeof group>) {
  const state = { lease: 'a' as string | null, news: { voters: ['n1:1'], holders: [] } as News };
  const leases: (() => void)[] = [];
  const membershipListeners: (() => void)[] = [];
  const attached: Attached = createAttached({
    nodeId,
    store: memory.store,
    clock,
    logger,
    lease: () => (state.lease === null ? null : ({ id: `${nodeId}-${state.lease}` } as Lease)),
    onLease: (listener) => {
      leases.push(listener);
      return () => undefined;
    },
    membership: {
      onChange: (listener) => {
        membershipListeners.push(() => listener([]));
        return () => undefined;
      },
      lastView: () => ({ nodes: nodes(), ageMs: 0 }),
      getAllNodes: async () => nodes(),
    },
    isNamed: (name) => name !== 'w9',
    news: () => state.news,
  });
  const over = new AbortController();
  stop.push(over);
  void attached.run(over.signal);
  const notifyAll = async (listeners: (() => void)[]) => {
    for (const listener of listeners) listener();
    await settled();
  };
  return {
    ...attached,
    state,
    looks: () => notifyAll(membershipListeners),
    takeLease: async (lease: string | null) => {
      state.lease = lease;
      await notifyAll(leases);
    },
  };
}

it("a worker's member record follows the contract of its package", async () => {
  const shared = group();
  const w1 = voter('n1', shared).attach('w1');
  for (const contract of [2, 3]) {
    await w1.report(reportOf('w1', contract, { host: { package: '', helper: '', guard: '', contract } }));
    expect(JSON.parse(shared.memory.held[keys.member('w1')] ?? '')).toMatchObject({ contract });
  }
});

it("a worker's member record follows its public addresses, also when it no longer has any", async () => {
  const shared = group();
  const w1 = voter('n1', shared).attach('w1');
  for (const [seq, ingress] of [{ publicAddresses: ['192.0.2.1'] }, undefined].entries()) {
    await w1.report(reportOf('w1', seq + 1, { ingress }));
    expect(JSON.parse(shared.memory.held[keys.member('w1')] ?? '').ingress).toEqual(ingress);
  }
});

it("an idle worker's record is written once, and again only when it changes", async () => {
  const { record, writes, ...rest } = group();
  const w1 = voter('n1', { record, writes, ...rest }).attach('w1');
  expect(await w1.report(reportOf('w1', 1))).toMatchObject({ recorded: 1, news: { voters: ['n1:1'], holders: [] } });
  expect(record('w1')).toMatchObject({ via: 'n1', leaseId: 'n1-a', role: 'worker', seq: 1 });
  writes.length = 0;
  for (const seq of [2, 3, 4])
    expect(await w1.report(reportOf('w1', seq))).toEqual({ recorded: seq, wall: expect.any(String) });
  expect(writes).toEqual([]);
  await w1.report(reportOf('w1', 5, { healthy: false }));
  expect([writes, record('w1')?.seq]).toEqual([[keys.node('w1')], 5]);
});

it.each([
  ['on trial, because a commit requires three recorded heartbeats (P4)', { trial: 'x' }],
  ['that drains', { status: 'draining' as const }],
])('every heartbeat is written for a worker %s', async (_, change) => {
  const all = group();
  const w1 = voter('n1', all).attach('w1');
  for (const seq of [1, 2, 3]) {
    await w1.report(reportOf('w1', seq, change));
    expect(all.record('w1')?.seq).toBe(seq);
  }
});

it('a worker cannot approve itself or report itself as a voter', async () => {
  const all = group();
  const n1 = voter('n1', all);
  await n1.attach('w1').report(reportOf('w1', 1, { role: 'voter' }));
  await n1.attach('w9').report(reportOf('w9', 1, { approved: true } as Partial<NodeRecord>));
  const member = (nodeId: string) => JSON.parse(all.memory.held[keys.member(nodeId)] ?? '');
  expect(member('w1')).toMatchObject({ approved: true, role: 'worker' });
  expect(member('w9')).toMatchObject({ approved: false });
  expect(all.record('w1')?.role).toBe('worker');
});

it("a worker's newest stream wins: its previous voter overwrites nothing and closes its stream", async () => {
  const all = group();
  const [n1, n2] = [voter('n1', all), voter('n2', all)];
  const before = n1.attach('w1');
  await before.report(reportOf('w1', 1));
  const now = n2.attach('w1');
  await now.report(reportOf('w1', 2));
  await expect(before.report(reportOf('w1', 1, { healthy: false }))).rejects.toMatchObject({ code: 'conflict' });
  expect(all.record('w1')).toMatchObject({ via: 'n2', seq: 2 });
  // The same applies if the old voter was frozen before its first write.
  await expect(n1.attach('w1').report(reportOf('w1', 1))).rejects.toMatchObject({ code: 'conflict' });
  const again = n2.attach('w1');
  expect(now.ended.aborted).toBe(true);
  await again.report(reportOf('w1', 3, { healthy: true }));
  expect(all.record('w1')?.seq).toBe(3);
});

it('a pending report on an old stream does not replace one from the new stream', async () => {
  const all = group();
  const n1 = voter('n1', all);
  const before = n1.attach('w1');
  await before.report(reportOf('w1', 1));
  all.meanwhile.write = () => {
    n1.attach('w1');
    all.memory.put(keys.node('w1'), JSON.stringify({ ...reportOf('w1', 1), incarnation: 'i2', via: 'n1' }));
  };
  await expect(before.report(reportOf('w1', 2, { status: 'draining' }))).rejects.toMatchObject({ code: 'conflict' });
  expect(all.record('w1')?.incarnation).toBe('i2');
});

it("a voter repairs a worker record after its own late write, and closes the stream after another voter's write", async () => {
  const all = group();
  const n1 = voter('n1', all);
  const w1 = n1.attach('w1');
  await w1.report(reportOf('w1', 1));
  await all.memory.store.txn([], [{ remove: keys.node('w1') }]);
  all.memory.put(keys.node('w1'), JSON.stringify({ ...reportOf('w1', 0), incarnation: 'i0', via: 'n1' }));
  await n1.looks();
  expect([w1.ended.aborted, all.record('w1')?.seq]).toEqual([false, 1]);
  all.memory.put(keys.node('w1'), JSON.stringify({ ...all.record('w1'), via: 'n2', incarnation: 'i0' }));
  await n1.looks();
  expect(w1.ended.reason).toMatchObject({ code: 'conflict' });
  expect(all.record('w1')?.via).toBe('n2');
});

const keepReporting = async (clock: SteppedClock, ms: number, report: () => Promise<unknown>) => {
  for (let at = 0; at < ms; at += 1_000) {
    await report();
    await clock.pass(1_000);
  }
};

it('a worker goes offline immediately when it stops, or after its lease if its stream stays broken', async () => {
  const all = group();
  const [n1, n2] = [voter('n1', all), voter('n2', all)];
  const [w1, w2, w3] = ['w1', 'w2', 'w3'].map((name) => n1.attach(name));
  for (const [index, one] of [w1, w2, w3].entries()) await one?.report(reportOf(`w${index + 1}`, 1));
  await w1?.close(true);
  expect(all.record('w1')).toBeNull();
  await Promise.all([w2?.close(false), w3?.close(false)]);
  const back = n2.attach('w3');
  let seq = 1;
  await keepReporting(all.clock, 4_000, () => back.report(reportOf('w3', ++seq)));
  expect(all.record('w2')).not.toBeNull();
  await keepReporting(all.clock, 3_000, () => back.report(reportOf('w3', ++seq)));
  expect([all.record('w2'), all.record('w3')?.via]).toEqual([null, 'n2']);
});

it('a worker that does not report within its lease loses its stream and its record', async () => {
  const all = group();
  const w1 = voter('n1', all).attach('w1');
  await w1.report(reportOf('w1', 1));
  await all.clock.pass(4_900);
  expect(w1.ended.aborted).toBe(false);
  await all.clock.pass(1_000);
  expect([w1.ended.aborted, all.record('w1')]).toEqual([true, null]);
});

it('a voter without a lease drops its workers', async () => {
  const all = group();
  const n1 = voter('n1', all);
  const w1 = n1.attach('w1');
  await w1.report(reportOf('w1', 1));
  await n1.takeLease(null);
  expect(() => n1.attach('w2')).toThrow(ClusterError);
  await all.clock.pass(500);
  expect(w1.ended.aborted).toBe(false);
  await all.clock.pass(1_000);
  expect(w1.ended.reason).toMatchObject({ code: 'unavailable', message: 'n1 has no lease in the store' });
});

it('a voter with a new lease rewrites its worker records in batches, except those of another voter', async () => {
  const all = group();
  const [n1, n2] = [voter('n1', all), voter('n2', all)];
  const names = Array.from({ length: 250 }, (_, index) => `w${String(index).padStart(3, '0')}`);
  const streams = names.map((name) => n1.attach(name));
  for (const [index, stream] of streams.entries()) await stream.report(reportOf(names[index] ?? '', 1));
  await n2.attach('w007').report(reportOf('w007', 2));
  all.writes.length = 0;
  await n1.takeLease('b');
  await expect.poll(() => all.record('w249')?.leaseId).toBe('n1-b');
  expect(all.writes, 'three for all, and one for the worker that is elsewhere').toHaveLength(4);
  expect(names.filter((name) => all.record(name)?.leaseId !== 'n1-b')).toEqual(['w007']);
  expect(streams.filter((stream) => stream.ended.aborted)).toEqual([streams[7]]);
});

it('a worker that changes voters during a batch rewrite does not affect the other workers', async () => {
  const all = group();
  const n1 = voter('n1', all);
  for (const name of ['w1', 'w2', 'w3']) await n1.attach(name).report(reportOf(name, 1));
  const elsewhere = JSON.stringify({ ...all.record('w2'), via: 'n2', seq: 2 });
  all.meanwhile.write = () => all.memory.put(keys.node('w2'), elsewhere);
  await n1.takeLease('b');
  expect(['w1', 'w2', 'w3'].map((name) => all.record(name)?.leaseId)).toEqual(['n1-b', 'n1-a', 'n1-b']);
  expect(all.record('w2')?.via).toBe('n2');
});

it('a batch rewrite does not restore the record of a worker that stops meanwhile', async () => {
  const all = group();
  const n1 = voter('n1', all);
  const [w1, w2] = ['w1', 'w2'].map((name) => n1.attach(name));
  await Promise.all([w1?.report(reportOf('w1', 1)), w2?.report(reportOf('w2', 1))]);
  all.meanwhile.write = () => void w1?.close(true);
  await n1.takeLease('b');
  await all.clock.pass(1_000);
  expect([all.record('w1'), all.record('w2')?.leaseId]).toEqual([null, 'n1-b']);
});

it('a stopping voter disconnects its workers and waits until they reach another voter', async () => {
  const all = group();
  for (const name of ['n1', 'n2']) all.alive(name);
  const [n1, n2] = [voter('n1', all), voter('n2', all)];
  const w1 = n1.attach('w1');
  await w1.report(reportOf('w1', 1));
  let away = false;
  const sending = n1.sendAway(1_500).then(() => {
    away = true;
  });
  await all.clock.pass(500);
  expect([w1.ended.aborted, away]).toEqual([true, false]);
  expect(() => n1.attach('w1')).toThrow('n1 is stopping');
  await n2.attach('w1').report(reportOf('w1', 2));
  await all.clock.pass(100);
  await sending;
  expect(all.record('w1')).toMatchObject({ via: 'n2' });
});
