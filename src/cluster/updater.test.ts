import { afterEach, describe, expect, it } from 'vitest';
import { record as aRecord, observation } from '../../test/scenarios/sample-record.ts';
import { versionOf } from '../../test/scenarios/world.ts';
import { jumpingClock } from '../../test/support/jumping-clock.ts';
import { keys } from '../base/store-keys.ts';
import { ClusterError } from '../errors.ts';
import type { TaskResult } from '../ports/agent.ts';
import type { Logger } from '../ports/logger.ts';
import type { NodeInfo } from '../ports/membership.ts';
import { createJournal, type Journal } from './journal/journal.ts';
import { memoryStore } from './testing/memory-store.ts';
import { RollingUpdater } from './updater.ts';

const stopping: AbortController[] = [];
afterEach(() => {
  for (const one of stopping.splice(0)) one.abort();
});

/** The leader of three healthy nodes, which do not respond to node commands until the test allows it. */
function leader(more: Partial<ConstructorParameters<typeof RollingUpdater>[0]> = {}) {
  const reads = { ofRecord: 0 };
  const memory = memoryStore({}, (call, key) => {
    if (call === 'get' && key === keys.update) reads.ofRecord += 1;
  });
  const clock = jumpingClock();
  memory.put(keys.epoch, '1');
  const logged: { level: string; text: string; code: string }[] = [];
  const keep = (level: string) => (fields: object, text: string) => {
    logged.push({ level, text, code: (fields as { err?: { code: string } }).err?.code ?? '' });
  };
  const logger = { debug: keep('debug'), info: keep('info'), warn: keep('warn'), error: keep('error') } as Logger;
  const journal = createJournal(memory.store, clock, 'n1', logger);
  const world = {
    /** Intercepts the updater's calls to its journal. */
    change: (async (...given) => journal.change(...given)) as Journal['change'],
    polls: 0,
    look: async (): Promise<void> => undefined,
    command: async (): Promise<TaskResult> => {
      throw new ClusterError('unavailable', 'no answer');
    },
  };
  const seen = observation();
  const nodes = seen.nodes.map(
    (node) => ({ ...node, lastSeen: 0, incarnation: node.health?.incarnation, heartbeatSeq: 1 }) as unknown as NodeInfo,
  );
  const updater = new RollingUpdater({
    membership: { getAllNodes: async () => nodes },
    raft: {
      getPeers: async () => {
        world.polls += 1;
        await world.look();
        return seen.peers;
      },
      term: async () => 1,
      isLeader: () => true,
      leadership: async () => ({ leader: 'n1', epoch: 1 }),
      moveRaftLeader: async () => undefined,
      handOver: async () => false,
    },
    clientPool: {
      closeConnection: () => undefined,
      getConnection: (address) => ({
        healthCheck: async () => {
          const found = seen.nodes.find((node) => node.address === address)?.health;
          if (found == null) throw new ClusterError('unavailable', 'no answer');
          return found;
        },
        drain: async () => ({ runningTasks: 0 }),
        executeTask: () => world.command(),
      }),
    },
    logger,
    selfNodeId: 'n1',
    journal: { ...journal, change: (...given) => world.change(...given) },
    releases: { inspect: async () => ({ invalid: 'none', next: 'none' }) },
    clock,
    service: 'claudecluster',
    heartbeatMs: 1_000,
    stragglers: 'leave',
    ...more,
  });
  const stop = new AbortController();
  stopping.push(stop);
  const lead = (): void => void updater.lead(stop.signal);
  return { memory, reads, journal, updater, world, seen, clock, logged, lead, stop };
}

/** Waits for a condition, for a limited number of event loop turns. */
async function until(holds: () => boolean | Promise<boolean>, what: string): Promise<void> {
  for (let turn = 0; turn < 20_000; turn += 1) {
    if (await holds()) return;
    await new Promise((resolve) => setImmediate(resolve));
  }
  throw new Error(`in vain: ${what}`);
}

/** Whether the update has reached its first step, to which no node responds. */
async function stages(journal: Journal, id: string): Promise<boolean> {
  return (await journal.events(id, 0)).some(({ step }) => step?.kind === 'stage');
}

describe('an internal error during an update', () => {
  it('ends the update after an illegal transition, with exit code 5, instructions and the nodes in flight', async () => {
    const { journal, world, lead, logged } = leader();
    const record = await journal.create(aRecord({ n2: 'trial', n3: 'staged', n1: 'staged' }), 'an update');
    world.change = (id, epoch, change) =>
      journal.change(id, epoch, (now) => {
        const next = change(now);
        if (next.record.state === 'running') throw new Error('illegal transition of n2: trial -> staged');
        return next;
      });
    lead();
    await until(async () => (await journal.current()) === null, 'the update ends');
    const ended = await journal.get(record.id);
    expect(ended).toMatchObject({ state: 'aborted', outcome: 'failed', reservation: null });
    expect(ended?.failure).toMatchObject({
      kind: 'internal',
      seen: expect.stringContaining('illegal transition of n2'),
    });
    expect(ended?.operatorMust).toContain('n2');
    expect((await journal.events(record.id, 0)).at(-1)).toMatchObject({ kind: 'ended', outcome: 'failed' });
    expect(logged.some((one) => one.level === 'error' && one.text.includes('internal error'))).toBe(true);
    expect(await journal.quarantine(record.target.buildHash)).toBeNull();
  });

  it('does not end the update if it occurs only once', async () => {
    const { journal, world, lead, stop } = leader();
    const { id: begun } = await journal.create(aRecord(), 'an update');
    let faults = 1;
    world.change = (id, epoch, change) => {
      faults -= 1;
      if (faults >= 0) throw new Error('illegal transition, once');
      return journal.change(id, epoch, change);
    };
    lead();
    await until(() => stages(journal, begun), 'the update continues');
    stop.abort();
  });

  it('is not assumed when the store is unavailable, full or denies access: the update waits', async () => {
    for (const code of ['unavailable', 'no-leader', 'disk', 'denied'] as const) {
      const { journal, memory, world, lead, stop, logged } = leader();
      const { id: begun } = await journal.create(aRecord(), 'an update');
      let left = 30;
      world.change = (id, epoch, change) => {
        left -= 1;
        if (left >= 0) throw new ClusterError(code, 'not now');
        return journal.change(id, epoch, change);
      };
      lead();
      await until(() => stages(journal, begun), `${code} passes`);
      stop.abort();
      expect(keys.update in memory.held).toBe(true);
      expect(logged.some((one) => one.level === 'warn' && one.text.includes('is waiting'))).toBe(true);
    }
  });
});

describe('a call for a node that the update does not include', () => {
  it('fails without affecting the update', async () => {
    const { journal, updater, memory } = leader();
    await journal.create(aRecord(), 'an update');
    const before = memory.held[keys.update];
    const wanted = { code: 'not-found', detail: { nodeId: 'n9', seen: 'n2, n3, n1' } };
    await expect(updater.upgradeFollower({ nodeId: 'n9' })).rejects.toMatchObject(wanted);
    await expect(updater.rollbackNode({ nodeId: 'n9' })).rejects.toMatchObject(wanted);
    expect(memory.held[keys.update]).toBe(before);
  });
});

describe('the current wait of an update', () => {
  it('is recorded only every five seconds if its details change with every poll (P12)', async () => {
    const { journal, seen, clock, lead, stop } = leader();
    const { id } = await journal.create(aRecord({ n2: 'staged', n3: 'staged', n1: 'staged' }), 'an update');
    const health = seen.nodes.find((node) => node.nodeId === 'n2')?.health;
    Object.defineProperty(health, 'healthy', { value: false });
    Object.defineProperty(health, 'reasons', { get: () => [`last heartbeat written ${clock.nowMs()} ms ago`] });
    const beganMs = clock.nowMs();
    lead();
    await until(() => clock.nowMs() - beganMs >= 50_000, 'fifty seconds are over');
    stop.abort();
    const noted = (await journal.events(id, 0)).filter((event) => event.kind === 'waiting');
    expect(noted.length).toBeGreaterThan(5);
    expect(noted.length).toBeLessThanOrEqual(11);
  });
});

describe('a concurrent step that finishes during a poll', () => {
  it('causes another poll immediately, because the observation is stale and no wake-up follows', async () => {
    const { journal, world, seen, clock, lead, stop } = leader();
    const { id, target } = await journal.create(aRecord(), 'an update');
    seen.nodes.find(({ nodeId }) => nodeId === 'n1')?.health?.staged.push(target.buildHash);
    let answer: (result: TaskResult) => void = () => undefined;
    const held = new Promise<TaskResult>((resolve) => {
      answer = resolve;
    });
    world.command = () => held;
    let endedMs = 0;
    let nextMs = 0;
    world.look = async () => {
      if (endedMs > 0) {
        nextMs = clock.nowMs();
        await new Promise(() => undefined);
      }
      if (!(await stages(journal, id))) return;
      const ends = (await journal.events(id, 0)).length;
      answer({ exitCode: 0, signal: null, timedOut: false, stdout: '{}', stderr: '' } as TaskResult);
      await until(async () => (await journal.events(id, 0)).length > ends, 'the step ends');
      await new Promise((resolve) => setImmediate(resolve));
      endedMs = clock.nowMs();
    };
    lead();
    await until(() => nextMs > 0, 'the next poll');
    stop.abort();
    expect(nextMs).toBe(endedMs);
  });
});

describe('a record that this build cannot read', () => {
  it('is left unchanged, logged once and read at most once a second, until the update can continue', async () => {
    const { journal, memory, reads, clock, lead, logged, world } = leader();
    const record = await journal.create(aRecord(), 'an update');
    const readable = JSON.stringify(record);
    const newer = JSON.stringify({ ...JSON.parse(readable), v: 2 });
    memory.put(keys.update, newer);
    lead();
    const beganMs = clock.nowMs();
    const before = reads.ofRecord;
    await until(() => clock.nowMs() - beganMs > 60_000, 'a minute is over');
    expect(reads.ofRecord - before).toBeLessThanOrEqual(61);
    expect(world.polls).toBe(0);
    expect(memory.held[keys.update]).toBe(newer);
    expect(logged.filter((one) => one.level === 'error')).toMatchObject([{ code: 'operator-needed' }]);
    expect(logged.some((one) => one.level === 'warn')).toBe(false);
    memory.put(keys.update, readable);
    await until(() => stages(journal, record.id), 'the update continues');
  });
});

it('an update is refused if a CA rotation began during its backup', async () => {
  const release = { version: versionOf('B'), sizeBytes: 1 };
  const backups = {
    warning: async () => null,
    beforeUpdate: async () => memory.put(keys.cas, '{"id":"c1","step":"trust"}'),
  };
  const { updater, memory, journal } = leader({ releases: { inspect: async () => release }, backups });
  await expect(updater.start({ by: 'ann' })).rejects.toMatchObject({ code: 'refused' });
  expect(await journal.current()).toBeNull();
});
