import { afterEach, expect, it } from 'vitest';
import { type SteppedClock, steppedClock } from '../../test/support/stepped-clock.ts';
import { keys } from '../base/store-keys.ts';
import { memoryStore } from '../cluster/testing/memory-store.ts';
import { ClusterError } from '../errors.ts';
import type { Logger } from '../ports/logger.ts';
import type { NodeInfo } from '../ports/membership.ts';
import { createWorkerNews } from './worker-news.ts';

const logger = { debug: () => undefined } as unknown as Logger;
let over = new AbortController();
afterEach(() => {
  over.abort();
  over = new AbortController();
});

function setup() {
  const state = { silent: false, reads: [] as string[] };
  const listeners: ((nodes: NodeInfo[]) => void)[] = [];
  const memory = memoryStore({}, (_, key) => {
    state.reads.push(key);
    if (state.silent) throw new ClusterError('unavailable', 'the store does not answer');
  });
  const clock: SteppedClock = steppedClock();
  const membership = {
    onChange: (listener: (nodes: NodeInfo[]) => void) => {
      listeners.push(listener);
      return () => undefined;
    },
  };
  const news = createWorkerNews({ store: memory.store, membership, clock, logger, heartbeatMs: 1_000 });
  const setNodes = (nodes: NodeInfo[]): void => {
    for (const changeListener of listeners) changeListener(nodes);
  };
  return { ...news, see: setNodes, state, memory, clock };
}

const node = (nodeId: string, change: object = {}) =>
  ({
    nodeId,
    address: `${nodeId}:1`,
    role: 'voter',
    status: 'active',
    trial: null,
    release: null,
    ...change,
    protocol: { min: 1, max: 2 },
  }) as NodeInfo;

it('workers get the voter addresses, online voters first, as the same object until they change', () => {
  const { news, see: setNodes } = setup();
  const nodes = [node('n1', { status: 'offline' }), node('n2'), node('n3', { status: 'pending_approval' })];
  setNodes([...nodes, node('w1', { role: 'worker' })]);
  const before = news();
  expect(before.voters).toEqual(['n2:1', 'n1:1']);
  setNodes([...nodes, node('w1', { role: 'worker', lastSeenMsAgo: 5 })]);
  expect(news()).toBe(before);
});

it('workers get the running update when it changes, and undefined while it is unknown', async () => {
  const { news, hint, run, memory, clock, state } = setup();
  state.silent = true;
  void run(over.signal);
  await clock.pass(1_000);
  expect(news().update).toBeUndefined();
  state.silent = false;
  await clock.pass(1_000);
  expect(news().update).toBeNull();
  const head = { id: 'u-1', target: { buildHash: 'a'.repeat(64) }, ofANewerBuild: [] };
  memory.put(keys.update, JSON.stringify(head));
  hint();
  await clock.pass(1_000);
  expect(news().update).toEqual({ id: 'u-1', target: 'a'.repeat(64) });
  state.reads.length = 0;
  await clock.pass(3_000);
  expect(state.reads, 'the record is read only after a hint').toEqual([]);
  memory.put(keys.update, '{"v":9}');
  hint();
  await clock.pass(1_000);
  expect(news().update).toBeUndefined();
});
