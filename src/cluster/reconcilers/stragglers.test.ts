import { describe, expect, it } from 'vitest';
import { jumpingClock } from '../../../test/support/jumping-clock.ts';
import { keys } from '../../base/store-keys.ts';
import { ClusterError } from '../../errors.ts';
import type { NodeHealth, RollbackView } from '../../ports/agent.ts';
import type { Logger } from '../../ports/logger.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import type { RolloutSummary } from '../../rollout/journal/history.ts';
import { createJournal } from '../journal/journal.ts';
import { memoryStore } from '../testing/memory-store.ts';
import type { UpdateRequest } from '../update/request.ts';
import { createStragglerReconciler } from './stragglers.ts';

const left = 'a'.repeat(64);
const target = 'b'.repeat(64);
const heartbeatMs = 500;

const rollback = (change: Partial<RollbackView> = {}): RollbackView => ({
  updateId: 'u-1',
  release: target,
  knownGood: left,
  cause: 'probation',
  why: 'three starts without becoming healthy',
  exitCode: 1,
  signal: null,
  logTail: ['boom'],
  at: '2026-01-01T00:00:00.000Z',
  ...change,
});

/** A cluster that committed `target`, with the `lastRollback` of each straggler; null: it does not respond. */
function cluster(stragglers: Record<string, RollbackView | 'none' | null>, policy: 'update' | 'leave' = 'update') {
  const memory = memoryStore();
  const clock = jumpingClock();
  memory.put(keys.epoch, '1');
  memory.put(keys.release, JSON.stringify({ buildHash: target, previous: left, history: [left], at: '' }));
  const warnedNodes: string[] = [];
  const logger = { debug: () => undefined, info: () => undefined } as unknown as Logger;
  logger.warn = (fields) => void warnedNodes.push(`${(fields as { nodeId: string }).nodeId}`);
  const journal = createJournal(memory.store, clock, 'n1', logger);
  const nodes = Object.keys(stragglers).map(
    (nodeId) =>
      ({ nodeId, address: nodeId, status: 'active', trial: null, release: { buildHash: left } }) as unknown as NodeInfo,
  );
  const started: UpdateRequest[] = [];
  const watch = createStragglerReconciler({
    journal,
    clock,
    logger,
    heartbeatMs,
    selfNodeId: 'n1',
    stragglers: policy,
    releases: { inspect: async (_hash) => ({}) as never },
    membership: { getAllNodes: async () => nodes },
    raft: { leadership: async () => ({ leader: 'n1', epoch: 1 }) },
    clientPool: {
      closeConnection: () => undefined,
      getConnection: (address) =>
        ({
          healthCheck: async () => {
            const last = stragglers[address];
            if (last === null) throw new ClusterError('unavailable', `${address} does not answer`);
            return { lastRollback: last === 'none' ? null : last } as unknown as NodeHealth;
          },
        }) as never,
    },
    start: async (request) => void started.push(request),
  } as Parameters<typeof createStragglerReconciler>[0]);
  const reconcileOnce = async (): Promise<void> => {
    await clock.sleep(2 * heartbeatMs);
    await watch.reconcile();
  };
  return { memory, journal, look: reconcileOnce, started, output: warnedNodes, stragglers };
}

it('a node that failed its trial is not tried again when reboots have pushed the update out of the history', async () => {
  const { journal, look, started } = cluster({ n2: rollback({ cause: 'boots' }) });
  journal.list = async () => [{ id: 'u-9', kind: 'reboot' } as RolloutSummary];
  for (let round = 0; round < 4; round += 1) await look();
  expect(started).toEqual([]);
});

describe('a probation rollback', () => {
  it('quarantines the release once; after the quarantine is lifted, the node is updated', async () => {
    const { journal, look: reconcileOnce, started } = cluster({ n2: rollback() });
    await reconcileOnce();
    expect(await journal.quarantine(target)).toMatchObject({ by: 'u-1' });
    expect(started).toEqual([]);
    await journal.setQuarantine({ buildHash: target, lift: true });
    for (let round = 0; round < 4; round += 1) await reconcileOnce();
    expect(await journal.quarantine(target)).toBeNull();
    expect(started[0]).toMatchObject({ kind: 'straggler', options: { only: ['n2'] } });
  });

  it('quarantines the release with `stragglers: leave` too, and no node is updated', async () => {
    const { journal, look, started } = cluster({ n2: rollback(), n3: 'none' }, 'leave');
    await look();
    expect(await journal.quarantine(target)).toMatchObject({ by: 'u-1' });
    await journal.setQuarantine({ buildHash: target, lift: true });
    await look();
    expect(started).toEqual([]);
  });

  it('of another update or at another time quarantines the release again', async () => {
    const world = cluster({ n2: rollback() });
    for (const again of [rollback({ at: '2026-01-02T00:00:00.000Z' }), rollback({ updateId: 'u-2' })]) {
      await world.look();
      await world.journal.setQuarantine({ buildHash: target, lift: true });
      world.stragglers.n2 = again;
      await world.look();
      expect(await world.journal.quarantine(target)).toMatchObject({ by: again.updateId });
    }
  });

  it('neither overwrites an existing quarantine nor restores it after it is lifted', async () => {
    const { journal, look: reconcileOnce } = cluster({ n2: rollback() });
    const entry = { buildHash: target, why: 'leaks', at: 'then', by: 'ann', evidence: null };
    await journal.setQuarantine(entry);
    await reconcileOnce();
    await reconcileOnce();
    expect(await journal.quarantine(target)).toEqual(entry);
    await journal.setQuarantine({ buildHash: target, lift: true });
    await reconcileOnce();
    expect(await journal.quarantine(target)).toBeNull();
  });

  it('writes nothing below a prefix that older releases list and parse', async () => {
    const { memory, look: reconcileOnce } = cluster({ n2: rollback() });
    const before = new Set(Object.keys(memory.held));
    await reconcileOnce();
    const fresh = Object.keys(memory.held).filter((key) => !before.has(key) && key !== keys.quarantined(target));
    for (const key of fresh) {
      for (const prefix of [keys.quarantine, keys.updates, keys.nodes, keys.members, keys.update, keys.leader]) {
        expect(key.startsWith(prefix)).toBe(false);
      }
    }
  });

  it('is not recorded by a former leader (P6)', async () => {
    const { memory, journal, look: reconcileOnce } = cluster({ n2: rollback() });
    memory.put(keys.epoch, '2');
    await expect(reconcileOnce()).rejects.toMatchObject({ code: 'stale-epoch' });
    expect(await journal.quarantine(target)).toBeNull();
  });
});

describe('a straggler', () => {
  it('that does not respond delays no other straggler, and is logged once', async () => {
    const { look: reconcileOnce, started, output: warnedNodes } = cluster({ n2: null, n3: 'none' });
    await reconcileOnce();
    await reconcileOnce();
    expect(started.map((one) => one.options?.only)).toEqual([['n3'], ['n3']]);
    expect(warnedNodes.filter((nodeId) => nodeId === 'n2')).toHaveLength(1);
  });

  it('that rolled back from a damaged release is updated again (P7)', async () => {
    const { memory, look: reconcileOnce, started } = cluster({ n2: rollback({ cause: 'damaged' }) });
    const ended = { id: 'u-1', state: 'ended', outcome: 'committed', target: { buildHash: target } };
    memory.put(`${keys.updates}u-1`, JSON.stringify(ended));
    await reconcileOnce();
    expect(started.map((one) => one.options?.only)).toEqual([['n2']]);
  });

  it('whose failure its update tolerated is left to an operator', async () => {
    const {
      memory,
      look: reconcileOnce,
      started,
      output: warnedNodes,
    } = cluster({ w1: rollback({ cause: 'boots' }), w2: 'none' });
    const ended = { id: 'u-1', state: 'ended', outcome: 'committed', target: { buildHash: target } };
    memory.put(`${keys.updates}u-1`, JSON.stringify(ended));
    await reconcileOnce();
    expect(started.map((one) => one.options?.only)).toEqual([['w2']]);
    expect(warnedNodes).toContain('w1');
  });
});

it.each([
  ['repairs its own damaged copy first', true],
  ['does not stage its own intact copy again', false],
])('a leader whose straggler update is refused %s', async (_, isDamaged) => {
  const memory = memoryStore();
  const clock = jumpingClock();
  memory.put(keys.epoch, '1');
  memory.put(keys.release, JSON.stringify({ buildHash: target, previous: left, history: [left], at: '' }));
  const logger = { debug: () => undefined, info: () => undefined, warn: () => undefined } as unknown as Logger;
  const nodeOf = (nodeId: string, buildHash: string): NodeInfo =>
    ({ nodeId, address: nodeId, status: 'active', trial: null, release: { buildHash } }) as unknown as NodeInfo;
  const done: string[] = [];
  const watch = createStragglerReconciler({
    journal: createJournal(memory.store, clock, 'n1', logger),
    clock,
    logger,
    heartbeatMs,
    selfNodeId: 'n1',
    stragglers: 'update',
    releases: { inspect: async (_hash) => (isDamaged ? { invalid: 'wrong hash', next: '' } : ({} as never)) },
    membership: { getAllNodes: async () => [nodeOf('n1', left), nodeOf('n2', target)] },
    raft: { leadership: async () => ({ leader: 'n1', epoch: 1 }) },
    clientPool: {
      closeConnection: () => undefined,
      getConnection: (address) =>
        ({
          healthCheck: async () => ({ lastRollback: null, staged: [target], damage: [] }) as unknown as NodeHealth,
          executeTask: async ({ argv }: { argv: string[] }) => {
            done.push(`${address}: ${argv.slice(2, 6).join(' ')}`);
            return { exitCode: 0, stdout: '{"ok":true}', stderr: '', signal: null, timedOut: false };
          },
        }) as never,
    },
    start: async ({ kind }) => {
      if (done.length === 0) {
        throw new ClusterError('refused', 'preflight refused', { nodeId: 'n1' });
      }
      done.push(kind ?? '');
    },
  } as Parameters<typeof createStragglerReconciler>[0]);
  for (let round = 0; round < 2; round += 1) {
    await clock.sleep(2 * heartbeatMs);
    await watch.reconcile();
  }
  expect(done).toEqual(isDamaged ? [`n1: stage ${target} --from n2`, 'straggler'] : []);
});
