import { chmodSync, existsSync, linkSync, mkdirSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, describe, expect, it } from 'vitest';
import { record as aRecord } from '../../../test/scenarios/sample-record.ts';
import { jumpingClock } from '../../../test/support/jumping-clock.ts';
import { storeRelease } from '../../../test/support/minimal-releases.ts';
import { steppedClock } from '../../../test/support/stepped-clock.ts';
import { tempDir } from '../../../test/support/temp.ts';
import { systemClock as clock } from '../../adapters/system-clock.ts';
import { keys } from '../../base/store-keys.ts';
import { bootstrapPaths } from '../../cluster/members/bootstrap-files.ts';
import type { UpdateRecord } from '../../cluster/update/record.ts';
import { ClusterError } from '../../errors.ts';
import { readHolders } from '../../guard/trial/holders-file.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Logger } from '../../ports/logger.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import type { Store, Watch } from '../../ports/store.ts';
import type { EtcdMember } from '../etcd/member.ts';
import { unhealthyReasons } from '../self-health.ts';
import { createVoterLifecycle, monitorOwnHealth } from './node.ts';
import type { NodeLifecycle, VoterParts } from './parts.ts';
import { moveRaftLeaderAway } from './voter.ts';

const root = tempDir('node-life');
let made = 0;
let ending: (() => Promise<void>) | null = null;
afterEach(async () => {
  await ending?.();
  ending = null;
});

/** Rejects `failures.left` times, then runs `work`. */
function failing<T>(failures: { left: number; error?: ClusterError }, work: () => T): () => Promise<T> {
  return async () => {
    if (failures.left <= 0) return work();
    failures.left -= 1;
    throw failures.error ?? new ClusterError('unavailable', 'the store does not answer');
  };
}

/** A voter with fake parts, and with an etcd member if `member` is given. `callLog` lists its calls in order. */
function setup(
  change: {
    member?: Partial<EtcdMember>;
    etcd?: { left: number; error: ClusterError };
    /** The cluster was recovered without this node. */
    later?: boolean;
  } = {},
) {
  made += 1;
  const base = join(root, String(made));
  mkdirSync(join(base, 'data'), { recursive: true });
  mkdirSync(join(base, 'run'));
  const callLog: string[] = [];
  const recordCall =
    <T>(what: string, value?: T) =>
    async (): Promise<T> => {
      callLog.push(what);
      return value as T;
    };
  const watch = {
    failures: { left: 0 },
    open: [] as string[],
    hint: [] as (() => void)[],
    woken: 0,
    seen: [] as (() => void)[],
    nodes: [] as NodeInfo[],
  };
  const store = {
    get: async (key: string) => (key === keys.cluster ? { value: '{"clusterId":"c1"}' } : null),
    txn: async () => 1,
    watch: (prefix: string, onChange: () => void) =>
      failing(watch.failures, (): Watch => {
        watch.open.push(prefix);
        watch.hint.push(onChange);
        return { close: recordCall('watch closed') as Watch['close'] };
      })(),
  } as unknown as Store;
  const logger = { debug: () => undefined, info: () => undefined, warn: () => undefined } as unknown as Logger;
  const state = { notReady: 'not yet', stopping: false, memberId: null };
  let beats: number | null = null;
  const facts = () => ({
    notReady: state.notReady,
    member: null,
    damaged: '',
    heartbeatMsAgo: beats,
    heartbeatMs: 1_000,
  });
  const parts = {
    config: {
      nodeId: 'n1',
      base,
      own: base,
      role: 'voter',
      advertise: 'n1:1',
      probationMs: 1,
      heartbeatMs: 1_000,
      etcd: { endpoints: ['e:1'] },
      diskReserveBytes: 0,
    },
    version: { protocol: { min: 1, max: 1 } },
    release: { buildHash: 'a'.repeat(64), version: '1.0.0', gitCommit: 'abc' },
    incarnation: 'i1',
    state,
    boot: bootstrapPaths(join(base, 'data')),
    clock,
    logger,
    store,
    member: change.member
      ? ({ stop: recordCall('etcd stopped'), ready: async () => undefined, ...change.member } as EtcdMember)
      : null,
    heartbeat: {
      start: () => {
        beats = 0;
      },
      touch: recordCall('heartbeat: draining'),
      firstWritten: AbortSignal.abort(),
      written: () => ({ seq: 0, lastMsAgo: beats }),
      stop: recordCall('lease revoked'),
    },
    membership: {
      start: () => undefined,
      stop: recordCall('membership stopped'),
      onChange: (listener: (nodes: NodeInfo[]) => void) => void watch.seen.push(() => listener(watch.nodes)),
      lastView: () => ({ nodes: watch.nodes, ageMs: 0 }),
    },
    leadership: {
      start: () => undefined,
      onChange: () => () => undefined,
      resign: recordCall('resigned'),
      stop: recordCall('leadership stopped'),
      stepDown: async () => undefined,
    },
    verifier: { run: async () => undefined, damaged: () => '' },
    certificates: { run: async () => undefined },
    repairReleases: async () => undefined,
    admission: async () => undefined,
    notifier: { ready: () => undefined, status: () => undefined },
    raft: {
      isLeader: () => false,
      claimsRaftLeadership: async () => null,
      getPeers: recordCall('Raft leader looked for', []),
    },
    journal: { current: async () => null, get: async () => null },
    updater: {
      wake: () => {
        watch.woken += 1;
      },
      hear: () => {
        watch.woken += 1;
      },
      lead: (signal: AbortSignal) =>
        new Promise<void>((done) =>
          signal.addEventListener('abort', () => done(callLog.push('updater ended') as never)),
        ),
    },
    tasks: {
      drain: () => callLog.push('tasks drained'),
      running: () => 0,
      endAll: async ({ nodeCommands = false } = {}) => {
        callLog.push(nodeCommands ? 'node commands ended' : 'tasks ended');
        return [];
      },
      nodeCommandsEnded: recordCall('node commands waited for'),
    },
    attached: { run: async () => undefined, sendAway: recordCall('workers sent away') },
    workerNews: { run: async () => undefined, hint: () => undefined },
    hooks: { afterRestart: async () => undefined },
    ending: new AbortController(),
    facts,
    isHealthy: () => unhealthyReasons(facts()).length === 0,
    etcdUsable: failing(change.etcd ?? { left: 0 }, () => undefined),
    ownMemberId: async () => null,
    mayParticipate: async () => change.later !== true,
    listen: async () => ({
      setServing: (on: boolean) => callLog.push(`serving: ${on}`),
      stop: recordCall('server stopped'),
    }),
    notifications: async () => undefined,
    upkeep: async () => undefined,
    backups: { run: async () => undefined },
    deployments: { lead: async () => undefined, wake: () => undefined, hear: () => undefined },
    supersede: async () => undefined,
    disconnect: recordCall('disconnected'),
  } as unknown as VoterParts;
  return { parts, state, watch, callLog };
}

/** Runs the node, and stops it at the end of the test at the latest. */
function run(life: NodeLifecycle): { stop: () => Promise<void> } {
  const asked = new AbortController();
  const running = life.run(asked.signal);
  const stop = async (): Promise<void> => {
    ending = null;
    asked.abort();
    await running;
    await life.shutDown();
  };
  ending = stop;
  return { stop };
}

describe('the cleanup of releases', () => {
  const [target, other] = ['a', 'b'].map((letter) => letter.repeat(64)) as [string, string];
  const at = (parts: VoterParts, name: string): string => join(parts.config.base, 'releases', name);
  const make = (parts: VoterParts, ...names: string[]): void => {
    for (const name of names) mkdirSync(join(at(parts, name), 'sub'), { recursive: true });
  };
  /** Controls the journal's record and the hint that it changed. */
  function following(record: UpdateRecord | null) {
    const made = setup();
    const { parts, watch } = made;
    const journalState = { record, asked: 0, error: null as ClusterError | null };
    parts.journal.current = async () => {
      journalState.asked += 1;
      if (journalState.error !== null) throw journalState.error;
      return journalState.record;
    };
    const change = (next: UpdateRecord | null): void => {
      journalState.record = next;
      for (const hint of watch.hint) hint();
    };
    Object.assign(parts, { clock: stillClock() });
    return { ...made, says: journalState, change };
  }
  const running = aRecord({}, { id: 'u-1' });
  running.target = { ...running.target, buildHash: target };

  it('removes even recent partial releases at startup if no update is running', async () => {
    const { parts } = following(null);
    make(parts, `${target}.partial`, `${other}.gone`);
    run(createVoterLifecycle(parts));
    await expect
      .poll(() => [existsSync(at(parts, `${other}.gone`)), existsSync(at(parts, `${target}.partial`))])
      .toEqual([false, false]);
  });

  it('keeps the partial release of a running update until that update ends', async () => {
    const { parts, says: journalState, change } = following(running);
    make(parts, `${target}.partial`, `${other}.gone`);
    run(createVoterLifecycle(parts));
    await expect.poll(() => journalState.asked).toBeGreaterThan(0);
    await expect.poll(() => existsSync(at(parts, `${other}.gone`))).toBe(false);
    expect(existsSync(at(parts, `${target}.partial`))).toBe(true);
    change(null);
    await expect.poll(() => existsSync(at(parts, `${target}.partial`))).toBe(false);
  });

  it('keeps the partial release of the next update, and everything while the store is unavailable', async () => {
    const { parts, says: journalState, change } = following(running);
    make(parts, `${target}.partial`, `${other}.partial`);
    run(createVoterLifecycle(parts));
    await expect.poll(() => journalState.asked).toBeGreaterThan(0);
    journalState.error = new ClusterError('unavailable', 'the store does not answer');
    change(null);
    const { asked } = journalState;
    await expect.poll(() => journalState.asked).toBeGreaterThan(asked + 1);
    expect(existsSync(at(parts, `${target}.partial`))).toBe(true);
    journalState.error = null;
    change({ ...running, id: 'u-2', target: { ...running.target, buildHash: other } });
    await expect.poll(() => existsSync(at(parts, `${target}.partial`))).toBe(false);
    expect(existsSync(at(parts, `${other}.partial`))).toBe(true);
  });

  it('separates files that an older version hard-linked', async () => {
    const { parts } = following(null);
    const { base } = parts.config;
    const hashes = [];
    for (const note of ['one', 'two']) {
      hashes.push(await storeRelease(base, join(base, `build ${note}`), { 'lib/shared': 'equal', 'note.txt': note }));
    }
    const [one, two] = hashes.map((hash) => join(at(parts, hash), 'lib/shared')) as [string, string];
    chmodSync(join(two, '..'), 0o755);
    rmSync(two);
    linkSync(one, two);
    expect(statSync(two).nlink).toBe(2);
    run(createVoterLifecycle(parts));
    await expect.poll(() => statSync(two).nlink, { timeout: 5_000 }).toBe(1);
  });
});

/** Short sleeps return at once, long ones on abort. Time stands still, because the test cannot advance file times. */
function stillClock(): Clock {
  const jumps = jumpingClock();
  const sleep: Clock['sleep'] = (ms, signal) =>
    ms <= 5_000
      ? jumps.sleep(ms, signal)
      : new Promise((done) => {
          if (signal?.aborted) done();
          signal?.addEventListener('abort', () => done(), { once: true });
        });
  return { ...jumps, nowMs: () => 1_000, sleep };
}

describe('the list of release holders', () => {
  it('is saved for the guard with a few nodes per release, except nodes on trial, offline nodes and this node', async () => {
    const { parts, watch } = setup();
    run(createVoterLifecycle(parts));
    await expect.poll(() => watch.seen.length).toBe(1);
    const node = (nodeId: string, change: object = {}) =>
      ({
        nodeId,
        address: `${nodeId}:1`,
        status: 'active',
        trial: null,
        release: parts.release,
        ...change,
      }) as NodeInfo;
    watch.nodes = [
      node('n1'),
      node('n2'),
      node('n3', { trial: 'x' }),
      node('n4', { status: 'offline' }),
      node('n5'),
      node('n6'),
      node('n7'),
    ];
    for (const listener of watch.seen) listener();
    const { base } = parts.config;
    expect(readHolders(base).map((one) => one.nodeId)).toEqual(['n2', 'n5', 'n6']);
    watch.nodes = [node('n1')];
    for (const listener of watch.seen) listener();
    expect(readHolders(base)).toHaveLength(3);
  });
});

describe('the lifecycle of a voter', () => {
  it('continues if a watch fails after the join, and opens it later', async () => {
    const { parts, state, watch } = setup();
    watch.failures.left = 3;
    run(createVoterLifecycle(parts));
    await expect.poll(() => state.notReady).toBe('');
    await expect.poll(() => [...watch.open].sort(), { timeout: 10_000 }).toEqual([keys.nodes, keys.update].sort());
    // Changes before the watch opened were missed, so the updater is woken.
    expect(watch.woken).toBe(2);
  });

  it('does not join if the cluster was recovered without it, even if its own Raft group serves', async () => {
    const { parts, state, watch } = setup({ later: true });
    const { get } = parts.store;
    const read: string[] = [];
    parts.store.get = (key) => {
      read.push(key);
      return get(key);
    };
    let asked = false;
    const { mayParticipate } = parts;
    parts.mayParticipate = (signal) => {
      asked = true;
      return mayParticipate(signal);
    };
    run(createVoterLifecycle(parts));
    await expect.poll(() => asked).toBe(true);
    for (let turn = 0; turn < 5; turn += 1) await new Promise(setImmediate);
    expect([read, watch.open, state.notReady]).toEqual([[], [], 'not yet']);
  });

  it('closes a watch that opens only after the shutdown began', async () => {
    const { parts, state, callLog } = setup();
    let grant = (_: Watch): void => undefined;
    const granted = new Promise<Watch>((done) => {
      grant = done;
    });
    parts.store.watch = () => granted;
    const { stop } = run(createVoterLifecycle(parts));
    await expect.poll(() => state.notReady).toBe('');
    await stop();
    grant({ close: async () => void callLog.push('late watch closed') });
    await expect.poll(() => callLog).toContain('late watch closed');
  });

  it('retries the start of its etcd member and reports why it is unhealthy', async () => {
    const failures = {
      left: 1,
      error: new ClusterError('operator-needed', 'an etcd is left over', { next: 'end it' }),
    };
    const reasons: string[] = [];
    const { parts, state } = setup({ member: { start: failing(failures, () => undefined) } });
    parts.logger.warn = () => reasons.push(state.notReady);
    bootstrapped(parts);
    run(createVoterLifecycle(parts));
    await expect.poll(() => state.notReady).toBe('');
    expect(reasons).toEqual(['an etcd is left over; end it']);
  });

  it('waits for a missing etcd binary and reports how to install it, without using up a start of a trial', async () => {
    const error = new ClusterError('operator-needed', 'etcd is not installed on this host', { next: 'install it: …' });
    const etcd = { left: Number.POSITIVE_INFINITY, error };
    const started: true[] = [];
    const { parts, state } = setup({ etcd, member: { start: async () => void started.push(true) } });
    bootstrapped(parts);
    run(createVoterLifecycle(parts));
    await expect.poll(() => state.notReady).toBe('etcd is not installed on this host; install it: …');
    expect(started).toHaveLength(0);
    etcd.left = 0;
    await expect.poll(() => state.notReady).toBe('');
    expect(started).toHaveLength(1);
  });

  it('shuts down in the least disruptive order', async () => {
    const { parts, state, watch, callLog } = setup({ member: { start: async () => undefined } });
    bootstrapped(parts);
    const { stop } = run(createVoterLifecycle(parts));
    await expect.poll(() => watch.open.length).toBe(2);
    await expect.poll(() => callLog).toContain('serving: true');
    const before = callLog.length;
    await stop();
    expect(state.stopping).toBe(true);
    expect(callLog.slice(before)).toEqual([
      'serving: false',
      'tasks drained',
      'updater ended',
      'heartbeat: draining',
      'Raft leader looked for',
      'resigned',
      'workers sent away',
      'tasks ended',
      'node commands waited for',
      'node commands ended',
      'leadership stopped',
      'membership stopped',
      'watch closed',
      'watch closed',
      'lease revoked',
      'server stopped',
      'etcd stopped',
      'disconnected',
    ]);
  });
});

/** Sets the node up as if its etcd member had served before. */
function bootstrapped(parts: VoterParts): void {
  const etcd = { client: 'n1:2', peer: 'n1:3', others: [] };
  Object.assign(parts.config, { etcd });
  mkdirSync(join(parts.boot.etcd, 'member', 'wal'), { recursive: true });
  writeFileSync(join(parts.boot.etcd, 'member', 'wal', '0.wal'), '');
  writeFileSync(parts.boot.cluster, JSON.stringify({ clusterId: 'c1', member: 'n1', state: 'member' }));
}

it.each([
  [true, ['n2']],
  [null, ['n2']],
  [false, []],
])('a stopping voter moves the Raft leader unless its own member denies that it leads (%s)', async (claim, wanted) => {
  const moved: string[] = [];
  const peers = ['n1', 'n2'].map((nodeId) => ({ nodeId, kind: 'voter', healthy: true, isRaftLeader: nodeId === 'n1' }));
  const raft = {
    claimsRaftLeadership: async () => claim,
    getPeers: async () => peers,
    moveRaftLeader: async (to: string) => moved.push(to),
  };
  await moveRaftLeaderAway({ raft, config: { nodeId: 'n1' }, logger: { info: () => undefined } } as never);
  expect(moved).toEqual(wanted);
});

it.each([
  [200, 250],
  [1_000, 500],
  [5_000, 2_500],
  [60_000, 2_500],
])('with a heartbeat of %i ms, an idle node notices its damaged release after %i ms', async (heartbeatMs, afterMs) => {
  const { parts } = setup();
  const clock = steppedClock();
  const facts = { notReady: '', member: null, damaged: '', heartbeatMsAgo: 0, heartbeatMs };
  const idle = { ...parts, clock, config: { ...parts.config, heartbeatMs }, facts: () => facts };
  const serving: boolean[] = [];
  const server = { setServing: (is: boolean) => void serving.push(is) };
  const stop = new AbortController();
  const monitoring = monitorOwnHealth(idle, server as never, stop.signal, AbortSignal.abort());
  facts.damaged = 'its release is damaged';
  await clock.pass(afterMs - 1);
  expect(serving).toEqual([true]);
  await clock.pass(1);
  expect(serving).toEqual([true, false]);
  stop.abort();
  await monitoring;
});
