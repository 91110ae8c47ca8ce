/** The real agent and guard of a service with several processes. The test plays the service manager. */

import { existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { httpStatus, noResponse, passed, refused } from '../../../../test/support/check-outcomes.ts';
import { steppedClock } from '../../../../test/support/stepped-clock.ts';
import { tempDir } from '../../../../test/support/temp.ts';
import { createDisk } from '../../../base/files.ts';
import { readProcess } from '../../../guard/service/files.ts';
import { noFacts } from '../../../guard/service/instance.ts';
import type { ServiceGuardDeps } from '../../../guard/service/ports.ts';
import { readReplicas } from '../../../guard/service/replicas.ts';
import { parseHostRequest } from '../../../guard/service/requests/host-request.ts';
import { followWeb } from '../../../guard/service/requests/replica-requests.ts';
import { applyRequest } from '../../../guard/service/requests/requests.ts';
import { afterExit, type ServiceExit } from '../../../guard/service/start/exit.ts';
import { beforeReplicaStart } from '../../../guard/service/start/replica-start.ts';
import { beforeStart } from '../../../guard/service/start/start.ts';
import { watchTrial } from '../../../guard/service/verdict/watch.ts';
import type { Logger } from '../../../ports/logger.ts';
import type { Assignment, ProcessSpec, ServiceSpec } from '../../../ports/services.ts';
import { removeTree } from '../../../release/tree.ts';
import { assignmentFile } from '../../../services/assignment.ts';
import { createServiceBase, emptyRelease } from '../../../services/base-directory.ts';
import { killedForMemory } from '../../../services/out-of-memory.ts';
import { createRotationFiles } from '../../../services/readiness-files.ts';
import type { ExecResult, ServiceHost } from '../../../services/service-host.ts';
import { addServiceRelease } from '../../../services/testing/service-tree.ts';
import { copiedMark, readMoves } from '../../../services/writable-move.ts';
import { createServiceNode } from '../node.ts';

const root = tempDir('replicas');
const logger: Logger = { debug() {}, info() {}, warn() {}, error() {}, child: () => logger };
const nothing = async (): Promise<void> => {};
const refuses = (work: Promise<unknown>) => expect(work).rejects.toMatchObject({ code: 'refused' });

const process = (changes: Partial<ProcessSpec> = {}): ProcessSpec => ({
  run: ['work'],
  count: 1,
  env: {},
  health: { kind: 'process' },
  limits: {},
  stopMs: 300_000,
  ...changes,
});
const workers = { processes: { worker: process({ count: 2 }) } };
const withBeat = { processes: { worker: process(), beat: process({ singleton: true }) } };
const onJobs = { names: [], roles: [], labels: [{ tier: 'jobs' }] };

function setUp() {
  const own = mkdtempSync(join(root, 'n'));
  const base = join(own, 'shop');
  const clock = steppedClock();
  const [daemon, manager] = [new AbortController(), new AbortController()];
  onTestFinished(() => {
    daemon.abort();
    manager.abort();
  });
  /** The version that each process runs. */
  const running: Record<string, string> = {};
  /** These replicas end only at `finish`. */
  const busy = new Set<string>();
  const world = { isFull: false, beforeWrite: () => {} };
  const start = async (name: string, how: ServiceExit['how'] = 'requested'): Promise<void> => {
    const replica = name === 'web' ? undefined : name;
    afterExit(guard, { how, exitCode: 1, signal: null }, replica);
    const { run } = replica === undefined ? beforeStart(guard) : beforeReplicaStart(guard, replica);
    if (run === null) delete running[name];
    else running[name] = run.spec.version;
    if (replica === undefined) await followWeb(guard);
  };
  const disk = createDisk();
  const guard: ServiceGuardDeps = {
    service: 'shop',
    base,
    clock,
    bootId: 'boot-1',
    disk: {
      ...disk,
      fsyncDir: () => {},
      create(...args) {
        world.beforeWrite();
        if (world.isFull) throw Object.assign(new Error('full'), { code: 'ENOSPC' });
        disk.create(...args);
      },
    },
    releases: { verify: nothing, hash: nothing, import: nothing, prune: nothing, removeAll: () => removeTree(base) },
    unit: {
      restart: () => start('web'),
      async restartReplicas(names) {
        for (const name of names) if (!busy.has(name)) await start(name);
      },
      watch: async () => void clock.sleep(1).then(() => watchTrial(guard, { signal: manager.signal })),
      logTail: (_release, replica = 'web') => [`output of ${replica}`],
      readNote: (): string => JSON.stringify(host.note.mock.lastCall?.[1] ?? null),
      facts: () => noFacts,
    },
  };
  const host = {
    names: () => (existsSync(base) ? ['shop'] : []),
    baseOf: () => base,
    inboxOf: () => base,
    request: (_name, request) => applyRequest(guard, parseHostRequest({ ...request }) ?? expect.unreachable()),
    process: () => readProcess(guard),
    replicas: () => readReplicas(guard),
    listener: async () => ({ owner: 'service', ownPorts: [3000] }),
    isStartingOrEnding: vi.fn((_name: string, _replica?: string) => false),
    note: vi.fn(),
    execCheck: vi.fn<ServiceHost['execCheck']>(async () => ({ failure: '' })),
    facts: vi.fn(),
    logs: vi.fn(),
    job: vi.fn(),
    run: vi.fn(),
    secrets: vi.fn(),
  } satisfies ServiceHost;
  const probe = vi.fn(async () => passed);
  const deps = {
    nodeId: 'n1',
    base: own,
    own,
    host,
    clock,
    logger,
    probe,
    bootId: guard.bootId,
    rotationFiles: createRotationFiles({ dir: own, askedFile: join(own, 'asked'), bootId: guard.bootId }),
    releases: { inspect: vi.fn(), stage: vi.fn() },
    touch: nothing,
    draining: () => false,
    storeEpoch: async () => 2,
    updateEnded: async () => false,
  };
  const node = createServiceNode(deps);
  void node.run(daemon.signal);

  let [deployments, sequence] = [0, 0];
  const fenced = () => ({ updateId: `d-${deployments}`, epoch: 2 });
  const hold = async (): Promise<void> => {
    deployments += 1;
    await node.call('shop', 'hold', { ...fenced(), held: true });
  };
  const report = () => node.call('shop', 'report', {});
  const commit = async () => node.call('shop', 'commit', { ...fenced(), incarnation: (await report()).incarnation });
  const activate = async (version: string, spec: Partial<ServiceSpec> | null): Promise<void> => {
    createServiceBase(base);
    const web = { port: 3000, health: { kind: 'tcp' } } as const;
    const release =
      spec === null ? emptyRelease : addServiceRelease(base, { v: 2, version, ...web, soakMs: 2_000, ...spec });
    await hold();
    await node.call('shop', 'activate', { ...fenced(), release, trialMs: 30_000, healthTimeoutMs: 5_000, bootsMax: 3 });
  };
  return {
    base,
    guard,
    host,
    probe,
    clock,
    node,
    running,
    busy,
    world,
    start,
    report,
    commit,
    activate,
    fenced,
    stopDaemon: () => daemon.abort(),
    restartDaemon() {
      daemon.abort();
      const next = createServiceNode(deps);
      void next.run(manager.signal);
      return next;
    },
    summary: () => node.summaries().shop,
    async deploy(version: string, spec: Partial<ServiceSpec>) {
      await activate(version, spec);
      await clock.pass(3_000);
      await commit();
    },
    async finish(name: string) {
      busy.delete(name);
      await start(name);
    },
    async operate(action: 'restart' | 'stop' | 'start', only?: string) {
      await hold();
      await node.call('shop', 'operate', { ...fenced(), action, ...(only && { process: only }) });
    },
    assign: (singletons: string[], labels = {}, changes: Partial<Assignment> = {}) =>
      node.call('shop', 'assign', {
        epoch: 2,
        sequence: ++sequence,
        node: { nodeId: 'n1', role: 'voter', labels },
        singletons,
        ...changes,
      }),
    incarnations: () => [readProcess(guard), ...readReplicas(guard).values()].map((one) => one?.incarnation),
  };
}

it.each<[string, Partial<ServiceSpec>]>([
  ['`web`', {}],
  ['a worker', { run: [], ...workers }],
])('%s with a check of the process alone is not healthy until it has copied `writable` to `data`', async (_, spec) => {
  const { base, guard, deploy, activate, clock, report } = setUp();
  guard.state = `${base}-state`;
  const unchecked = { port: null, health: { kind: 'process' }, ...spec } as const;
  await deploy('1', { ...unchecked, writable: ['var'] });
  await activate('2', { ...unchecked, data: ['var'] });
  await clock.pass(2_500);
  const copying = await report();
  expect(copying).toMatchObject({ state: 'starting', reason: expect.stringContaining('has not copied the previous') });
  const mark = copiedMark(guard.state, readMoves(base, copying.installed)?.order ?? expect.unreachable());
  mkdirSync(dirname(mark), { recursive: true });
  writeFileSync(mark, '');
  await clock.pass(2_000);
  expect((await report()).state).toBe('healthy');
});

it('a host without a process is healthy without the copy to `data`, which its first command makes', async () => {
  const { deploy, report } = setUp();
  const schedule = { mail: { at: '@weekly', run: ['mail'], timeoutMs: 1_000 } };
  const idle = { run: [], port: null, health: { kind: 'process' as const }, schedule };
  await deploy('1', { ...idle, writable: ['var'] });
  await deploy('2', { ...idle, data: ['var'] });
  expect(await report()).toMatchObject({ state: 'healthy', trial: null });
});

describe('the trial of several processes', () => {
  it('rolls them all back without the daemon when a worker has used up its starts, and quotes that worker', async () => {
    const { deploy, activate, start, stopDaemon, clock, running, report } = setUp();
    await deploy('1', workers);
    stopDaemon();
    await activate('2', { processes: { worker: process({ count: 4 }) } });
    for (const name of ['worker.1', 'worker.2', 'worker.2']) await start(name, 'itself');
    await clock.pass(600);
    expect(Object.values(running)).toEqual(['2', '2', '2', '2', '2']);
    await start('worker.2', 'itself');
    expect(running['worker.2']).toBeUndefined();
    await clock.pass(600);
    expect(running).toEqual({ web: '1', 'worker.1': '1', 'worker.2': '1' });
    expect((await report()).lastRollback).toMatchObject({
      cause: 'boots',
      why: 'worker.2 started 3 times, exit code 1',
      excuse: null,
      logTail: ['worker.2: output of worker.2', 'worker.2: exit code 1'],
    });
  });

  it('rolls the workers back when web crashes, and does not restart them before that', async () => {
    const { deploy, activate, start, running, incarnations, report } = setUp();
    await deploy('1', workers);
    await activate('2', workers);
    const [, ...before] = incarnations();
    for (const _ of [1, 2]) await start('web', 'itself');
    expect(incarnations().slice(1)).toEqual(before);
    await start('web', 'itself');
    expect(Object.values(running)).toEqual(['1', '1', '1']);
    expect((await report()).lastRollback?.logTail).toEqual(['output of web']);
  });

  it('rolls the workers back while web is stopped manually', async () => {
    const { deploy, activate, guard, clock, running } = setUp();
    await deploy('1', workers);
    await activate('2', workers);
    afterExit(guard, { how: 'by-hand', exitCode: 0, signal: null });
    // The guard that rolls back dies before its restart.
    const restart = vi.spyOn(guard.unit, 'restart').mockRejectedValue(new Error('killed'));
    await applyRequest(guard, { verb: 'rollback', updateId: 'd-2', epoch: 2 }).catch(() => {});
    restart.mockRestore();
    await clock.pass(1_000);
    expect(Object.values(running)).toEqual(['1', '1', '1']);
  });

  it('is committed only for the processes that were checked', async () => {
    const { activate, start, clock, report, commit, guard, fenced } = setUp();
    await activate('1', workers);
    await clock.pass(3_000);
    const { incarnation } = await report();
    afterExit(guard, { how: 'itself', exitCode: 1, signal: null }, 'worker.2');
    await refuses(applyRequest(guard, { verb: 'commit', ...fenced(), incarnation }));
    await start('worker.2');
    await refuses(applyRequest(guard, { verb: 'commit', ...fenced(), incarnation }));
    await clock.pass(1_000);
    await refuses(commit());
    await clock.pass(2_000);
    await commit();
  });

  it('keeps web in rotation while an old worker finishes, and waits for it longer than `ready`', async () => {
    const { deploy, activate, busy, finish, clock, report, commit, running } = setUp();
    await deploy('1', workers);
    busy.add('worker.2');
    await activate('2', workers);
    await clock.pass(12_000);
    expect(running).toEqual({ web: '2', 'worker.1': '2', 'worker.2': '1' });
    expect(await report()).toMatchObject({
      state: 'starting',
      reason: 'worker.2: the previous process is stopping',
      hasOldReplica: true,
      web: 'healthy',
      rotation: { state: 'in' },
      release: { version: '1' },
    });
    await refuses(commit());
    await finish('worker.2');
    await clock.pass(3_000);
    await commit();
  });

  it('waits for a process that the release has dropped', async () => {
    const { deploy, activate, busy, finish, clock, commit, running, summary, report, guard, fenced } = setUp();
    await deploy('1', workers);
    busy.add('worker.1');
    await activate('2', {});
    await clock.pass(3_000);
    await refuses(commit());
    await refuses(applyRequest(guard, { verb: 'commit', ...fenced(), incarnation: (await report()).incarnation }));
    await finish('worker.1');
    await commit();
    expect(running).toEqual({ web: '2' });
    expect(summary()).not.toHaveProperty('processes');
  });

  it('rolls back when a worker does not become healthy within `ready`', async () => {
    const { activate, host, clock, report } = setUp();
    host.execCheck.mockImplementation(async (_name, _ms, replica) => ({
      failure: replica === 'worker.2' ? 'exit code 3' : '',
    }));
    const worker = process({ count: 2, health: { kind: 'exec', argv: ['ping'] } });
    await activate('1', { readyMs: 5_000, processes: { worker } });
    await clock.pass(4_000);
    expect((await report()).trial).not.toBeNull();
    await clock.pass(3_000);
    expect((await report()).lastRollback).toMatchObject({
      cause: 'healthy-deadline',
      lastCheck: 'worker.2: exit code 3',
      excuse: null,
      logTail: ['worker.2: output of worker.2'],
    });
  });

  it('starts no replica after a reboot before the guard has chosen the release', async () => {
    const { deploy, activate, guard, start, running } = setUp();
    await deploy('1', workers);
    await activate('2', workers);
    for (const boot of [2, 3, 4]) {
      guard.bootId = `boot-${boot}`;
      expect(beforeReplicaStart(guard, 'worker.1').run).toBeNull();
      await start('web');
      expect(Object.values(running)).toEqual(Array(3).fill(boot < 4 ? '2' : '1'));
    }
  });
});

describe('a worker that exits with 0', () => {
  const done: ServiceExit = { how: 'itself', exitCode: 0, signal: null, ranMs: 5_000 };
  const ping: ServiceSpec['health'] = { kind: 'exec', argv: ['ping'] };
  const alone: Partial<ServiceSpec> = { port: null, health: { kind: 'process' } };
  const kinds: [string, Partial<ServiceSpec>][] = [
    ['worker.1', workers],
    ['web', alone],
    ['web', { ...alone, ...workers }],
  ];
  const exit = (guard: ServiceGuardDeps, name: string, changes: Partial<ServiceExit> = {}): void =>
    afterExit(guard, { ...done, ...changes }, name === 'web' ? undefined : name);

  it.each(kinds)('after 5 s keeps its soak and its starts, and is no crash later: %s', async (name, spec) => {
    const { activate, guard, start, clock, report, commit, summary } = setUp();
    await activate('1', { ...spec, soakMs: 25_000 });
    const { incarnation } = await report();
    for (let round = 1; round <= 9; round++) {
      await clock.pass(5_000);
      exit(guard, name);
      await clock.pass(600);
      expect(await report()).toMatchObject({ state: 'healthy', incarnation });
      if (round === 4) await refuses(commit());
      if (round === 5) await commit();
      await start(name);
    }
    expect(await report()).toMatchObject({ state: 'healthy', incarnation, trial: null, lastRollback: null });
    expect(summary()).not.toHaveProperty('restarts');
  });

  it.each<[string, string, Partial<ServiceExit>]>([
    ['sooner', 'worker.1', { ranMs: 4_999 }],
    ['with another code', 'worker.1', { exitCode: 1 }],
    ['at a limit', 'worker.1', { why: 'out of memory' }],
    ['with a port', 'web', {}],
  ])('differs from a process that ends %s', async (_how, name, changes) => {
    const { activate, guard, start, clock, report } = setUp();
    await activate('1', workers);
    for (const _ of [1, 2, 3]) {
      await clock.pass(1_000);
      exit(guard, name, changes);
      expect((await report()).state).toBe('unhealthy');
      await start(name);
    }
    await clock.pass(1_000);
    expect((await report()).lastRollback).toMatchObject({ cause: 'boots', excuse: null });
  });

  it.each(kinds)('gets a new incarnation from a restart just after its exit: %s', async (name, spec) => {
    const { deploy, guard, operate, report } = setUp();
    await deploy('1', spec);
    const { incarnation } = await report();
    exit(guard, name);
    await operate('restart', name.replace('.1', ''));
    expect((await report()).incarnation).not.toBe(incarnation);
  });

  it('is committed although some replica is always about to exit, down or starting', async () => {
    const { activate, guard, start, clock, report, commit, host } = setUp();
    const count = 8;
    let second = -1;
    const nameAt = (offset: number): string => (second < offset ? '' : `worker.${((second - offset) % count) + 1}`);
    host.execCheck.mockImplementation(async (_name, _ms, replica = '') => ({
      failure: [0, 1, 2, 3].map(nameAt).includes(replica) ? 'exit code 1' : '',
    }));
    await activate('1', { soakMs: 10_000, processes: { worker: process({ count, health: ping }) } });
    await clock.pass(5_000);
    let committed: Promise<unknown> | undefined;
    for (second = 0; second < 16; second++) {
      if (nameAt(1)) exit(guard, nameAt(1));
      if (nameAt(2)) await start(nameAt(2));
      const reported = report();
      await clock.pass(1_000);
      expect((await reported).state).toBe('healthy');
      if ((await reported).healthyForMs >= 10_000) committed ??= commit();
    }
    await expect(committed).resolves.toBeNull();
  });

  it.each(['starts', 'passes a check'])('is unhealthy if no successor %s', async (what) => {
    const { activate, guard, start, clock, summary, host } = setUp();
    await activate('1', { soakMs: 10_000, readyMs: 8_000, processes: { worker: process({ health: ping }) } });
    for (const _ of [1, 2, 3, 4]) {
      await clock.pass(5_000);
      host.execCheck.mockResolvedValue({ failure: 'exit code 1' });
      exit(guard, 'worker.1');
      if (what !== 'starts') await start('worker.1');
    }
    expect(summary()?.state).toBe('unhealthy');
  });

  it('does not excuse a failed check that no exit follows', async () => {
    const { activate, clock, report, host } = setUp();
    await activate('1', { soakMs: 20_000, processes: { worker: process({ health: ping }) } });
    await clock.pass(6_000);
    host.execCheck.mockResolvedValueOnce({ failure: 'exit code 1' });
    await clock.pass(7_000);
    expect((await report()).healthyForMs).toBeLessThan(4_000);
  });
});

describe('checks that time out in the soak', () => {
  async function silentFor(who: string, forMs: number, soakMs: number) {
    const all = setUp();
    const { activate, clock, probe, host } = all;
    const worker = process({ health: { kind: 'exec', argv: ['ping'] } });
    await activate('1', { soakMs, readyMs: 5_000, processes: { worker } });
    await clock.pass(2_000);
    const untilMs = clock.nowMs() + forMs;
    const answer =
      <T>(timeout: T, good: T) =>
      async (): Promise<T> => {
        if (clock.nowMs() < untilMs) await clock.sleep(Math.min(5_000, untilMs - clock.nowMs()));
        return clock.nowMs() < untilMs ? timeout : good;
      };
    if (who === 'web') probe.mockImplementation(answer(noResponse, passed));
    else
      host.execCheck.mockImplementation(
        answer<ExecResult>({ failure: 'no answer within 5s', whyCode: 'timeout' }, { failure: '' }),
      );
    return all;
  }

  it.each(['web', 'worker'])('are tolerated for 15 s, and the soak goes on: %s', async (who) => {
    const { clock, summary, commit } = await silentFor(who, 15_000, 10_000);
    for (let second = 0; second < 16; second++) {
      await clock.pass(1_000);
      expect(summary()?.state).toBe('healthy');
    }
    await commit();
  });

  it.each(['web', 'worker'])('prevent the commit even after the soak, and fail when they last: %s', async (who) => {
    const { clock, report, commit } = await silentFor(who, 60_000, 0);
    await Promise.all([refuses(commit()), clock.pass(7_000)]);
    expect(await report()).toMatchObject({ state: 'healthy', unanswered: expect.stringContaining('within') });
    await clock.pass(12_000);
    expect((await report()).state).toBe('unhealthy');
  });

  it.each(['web', 'worker'])('get the same 15 s from a daemon that has just restarted: %s', async (who) => {
    const { clock, restartDaemon } = await silentFor(who, 60_000, 0);
    await clock.pass(1_000);
    const node = restartDaemon();
    await clock.pass(12_000);
    expect(node.summaries().shop?.state).toBe('starting');
    await clock.pass(8_000);
    // The guard rolls a late worker back at once.
    expect(node.summaries().shop?.state).toBe(who === 'web' ? 'unhealthy' : 'absent');
  });

  it('do not excuse another failure', async () => {
    const { clock, summary, probe } = await silentFor('web', 60_000, 10_000);
    await clock.pass(2_000);
    probe.mockResolvedValue(httpStatus(500));
    await clock.pass(5_000);
    expect(summary()?.state).toBe('unhealthy');
  });
});

describe('after the commit', () => {
  it.each([
    ['web', 'web'],
    ['worker.2', 'worker'],
  ])('a kill of %s for memory is in the heartbeat', async (name, process) => {
    const { deploy, guard, start, clock, summary } = setUp();
    await deploy('1', workers);
    const { why, outOfMemory } = killedForMemory({ cause: 'unknown' });
    afterExit(
      guard,
      { how: 'itself', exitCode: null, signal: 'SIGKILL', why, outOfMemory },
      name === 'web' ? undefined : name,
    );
    await start(name);
    await clock.pass(15_000);
    expect(summary()?.memoryKill).toEqual({ process, why });
  });

  it('a crashed worker restarts alone, and is reported without taking web out of rotation', async () => {
    const { deploy, start, clock, incarnations, report, summary } = setUp();
    await deploy('1', workers);
    const [web, first] = incarnations();
    for (let crash = 0; crash < 4; crash++) await start('worker.2', 'itself');
    expect(incarnations().slice(0, 2)).toEqual([web, first]);
    expect(await report()).toMatchObject({
      state: 'unhealthy',
      web: 'healthy',
      rotation: { state: 'in' },
      trial: null,
    });
    const crashes = { reason: 'worker.2: exit code 1', restarts: 4, lastCrash: 'worker.2: exit code 1' };
    expect(summary()).toMatchObject(crashes);
    expect(summary()?.processes).toEqual([
      { name: 'web', state: 'healthy', count: 1, healthy: 1 },
      { name: 'worker', state: 'unhealthy', count: 2, healthy: 1, ...crashes },
    ]);
    await clock.pass(10_000);
    expect((await report()).state).toBe('healthy');
  });

  it.each([
    [undefined, [true, true, true]],
    ['web', [true, false, false]],
    ['worker', [false, true, true]],
    ['elsewhere', [false, false, false]],
  ])('a restart of %s happens once', async (only, changed) => {
    const { deploy, operate, incarnations, guard, fenced } = setUp();
    await deploy('1', workers);
    const before = incarnations();
    await operate('restart', only);
    const after = incarnations();
    expect(after.map((one, at) => one !== before[at])).toEqual(changed);
    await applyRequest(guard, { verb: 'restart', ...fenced(), ...(only && { process: only }) });
    expect(incarnations()).toEqual(after);
  });

  it('a restart of a worker is not over while it stops', async () => {
    const { deploy, operate, busy, report } = setUp();
    await deploy('1', workers);
    const { incarnation } = await report();
    busy.add('worker.1');
    await operate('restart', 'worker');
    expect(await report()).toMatchObject({ state: 'starting', incarnation: expect.not.stringMatching(incarnation) });
  });

  it('a restart of web is not over when a replica starts meanwhile', async () => {
    const { deploy, operate, guard, start, clock, report } = setUp();
    await deploy('1', workers);
    vi.spyOn(guard.unit, 'restart').mockResolvedValueOnce();
    await operate('restart', 'web');
    await start('worker.1');
    await clock.pass(3_000);
    expect(await report()).toMatchObject({ state: 'starting', web: 'healthy' });
    await start('web');
    await clock.pass(1_000);
    expect((await report()).state).toBe('healthy');
  });

  it('a restart holds the host until web is back, even if a worker crashes', async () => {
    const { deploy, operate, probe, start, clock, node } = setUp();
    await deploy('1', workers);
    probe.mockResolvedValue(refused);
    await operate('restart');
    await start('worker.1', 'itself');
    await clock.pass(1_000);
    expect(node.heldBy()).not.toBeNull();
    probe.mockResolvedValue(passed);
    await clock.pass(1_000);
    expect(node.heldBy()).toBeNull();
  });

  it('a service is stopped when its last replica has ended, and starts them all again', async () => {
    const { deploy, operate, busy, finish, report, running, summary } = setUp();
    await deploy('1', workers);
    busy.add('worker.1');
    await operate('stop');
    expect(await report()).toMatchObject({ state: 'starting', web: 'stopped' });
    await finish('worker.1');
    expect((await report()).state).toBe('stopped');
    expect(summary()?.processes?.map(({ state }) => state)).toEqual(['stopped', 'stopped']);
    await refuses(operate('restart', 'worker'));
    expect(running).toEqual({});
    await operate('start');
    expect(Object.keys(running)).toHaveLength(3);
  });

  it('a replica that was stopped manually stays stopped until `start`', async () => {
    const { deploy, guard, start, operate, report, incarnations } = setUp();
    await deploy('1', workers);
    afterExit(guard, { how: 'by-hand', exitCode: 0, signal: null }, 'worker.2');
    await start('web', 'itself');
    expect(await report()).toMatchObject({ state: 'unhealthy', reason: 'worker.2: stopped by hand' });
    const before = incarnations();
    await operate('start');
    expect(incarnations().map((one, at) => one !== before[at])).toEqual([false, false, true]);
  });

  it('a service is removed only when its last replica has ended', async () => {
    const { deploy, activate, busy, finish, commit, report, guard } = setUp();
    await deploy('1', workers);
    busy.add('worker.1');
    await activate('', null);
    await refuses(commit());
    await finish('worker.1');
    expect((await report()).state).toBe('absent');
    await commit();
    await applyRequest(guard, { verb: 'remove' });
  });
});

describe('an instance without web', () => {
  it.each<[string, Partial<ServiceSpec>, string[]]>([
    ['has only workers', { run: [], port: null, health: { kind: 'process' }, ...workers }, ['worker.1', 'worker.2']],
    ['has nothing to run', { web: { hosts: onJobs } }, []],
  ])('that %s is committed, restarted, stopped and rolled back', async (_what, spec, names) => {
    const { deploy, activate, operate, report, running, summary, probe, clock, node, fenced } = setUp();
    probe.mockResolvedValue(refused);
    await deploy('1', spec);
    expect(Object.keys(running)).toEqual(names);
    const first = await report();
    expect(first).toMatchObject({ state: 'healthy', web: 'absent', port: null, rotation: { state: 'out' } });
    expect(summary()).not.toHaveProperty('port');
    await operate('restart');
    expect((await report()).incarnation).not.toBe(first.incarnation);
    await operate('stop');
    expect(await report()).toMatchObject({ state: 'stopped', web: 'absent' });
    await operate('start');
    await activate('2', spec);
    await node.call('shop', 'rollback', fenced());
    await clock.pass(1_000);
    expect(await report()).toMatchObject({ state: 'healthy', release: { version: '1' } });
  });
});

describe('an assignment', () => {
  it('is stored before the first release, and an older one is ignored', async () => {
    const { assign, deploy, running, summary } = setUp();
    expect(await assign(['beat'], {}, { sequence: 7 })).toEqual({ assigned: [2, 7], held: ['beat'] });
    expect(await assign([], {}, { sequence: 6 })).toEqual({ assigned: [2, 7], held: ['beat'] });
    expect(summary()).toMatchObject({ state: 'absent', assigned: [2, 7] });
    await deploy('1', withBeat);
    expect(running).toHaveProperty(['beat.1']);
  });

  it('starts and stops processes by their labels, and leaves the others alone', async () => {
    const { assign, deploy, running, incarnations } = setUp();
    await deploy('1', { web: { hosts: onJobs }, processes: { mail: process(), worker: process({ hosts: onJobs }) } });
    const [, mail] = incarnations();
    await assign([], { tier: 'jobs' });
    expect(Object.keys(running).sort()).toEqual(['mail.1', 'web', 'worker.1']);
    await assign([]);
    expect(Object.keys(running)).toEqual(['mail.1']);
    expect(incarnations()[1]).toBe(mail);
  });

  it('holds a singleton while it stops, also between a crash and its restart and in an earlier release', async () => {
    const { assign, deploy, activate, busy, finish, guard, running } = setUp();
    await assign(['beat']);
    await deploy('1', withBeat);
    busy.add('beat.1');
    await activate('2', {});
    expect((await assign([])).held).toEqual(['beat']);
    afterExit(guard, { how: 'itself', exitCode: 1, signal: null }, 'beat.1');
    expect((await assign([])).held).toEqual(['beat']);
    await finish('beat.1');
    expect((await assign([])).held).toEqual([]);
    await applyRequest(guard, { verb: 'rollback', updateId: 'd-2', epoch: 2 });
    expect(running).toEqual({ web: '1', 'worker.1': '1' });
  });

  it('that withdraws a singleton just before its start is recorded prevents that start', async () => {
    const { assign, deploy, guard, world, base } = setUp();
    await assign(['beat']);
    await deploy('1', withBeat);
    world.beforeWrite = () => rmSync(assignmentFile(base), { force: true });
    expect(beforeReplicaStart(guard, 'beat.1').run).toBeNull();
  });

  it('does not start a singleton that cannot be recorded', async () => {
    const { assign, deploy, base, running } = setUp();
    await deploy('1', withBeat);
    mkdirSync(join(base, 'run/replica-beat.1.json'));
    await assign(['beat']);
    expect(running).not.toHaveProperty(['beat.1']);
  });

  it('fails on a full disk, and a damaged one is reported as outdated', async () => {
    const { assign, deploy, world, base, report, summary } = setUp();
    await assign(['beat']);
    await deploy('1', withBeat);
    world.isFull = true;
    await expect(assign([])).rejects.toMatchObject({ code: 'disk' });
    writeFileSync(assignmentFile(base), '{');
    await report();
    expect(summary()?.assigned).toEqual([0, 0]);
  });

  it.each<[string, Partial<ServiceSpec>]>([
    ['a singleton', withBeat],
    ['web', { web: { hosts: onJobs }, ...workers }],
  ])('that adds %s to a trial uses up no start, and the soak begins again', async (_what, spec) => {
    const { assign, activate, clock, report, commit } = setUp();
    await activate('1', spec);
    await clock.pass(29_000);
    const { incarnation } = await report();
    await assign(['beat'], { tier: 'jobs' });
    await clock.pass(1_500);
    expect((await report()).trial).toMatchObject({ bootsUsed: 1, replaced: expect.arrayContaining([incarnation]) });
    await refuses(commit());
    await clock.pass(1_500);
    await commit();
  });
});

describe.each<[string, Partial<ServiceSpec>, string?]>([
  ['`web` without a check', { port: null, health: { kind: 'process' } }],
  ['a worker without a check', workers, 'worker.2'],
  [
    'a worker with a command',
    { processes: { worker: process({ health: { kind: 'exec', argv: ['ok'] } }) } },
    'worker.1',
  ],
])('on a slow host, %s', (_, spec, slow) => {
  const isSlow = (_name: string, replica?: string): boolean => replica === slow;

  it('begins its soak only when its program runs', async () => {
    const { host, activate, clock, report, commit } = setUp();
    host.isStartingOrEnding.mockImplementation(isSlow);
    await activate('1', spec);
    await clock.pass(3_000);
    expect(await report()).toMatchObject({ state: 'starting', reason: expect.stringContaining('has not started yet') });
    host.isStartingOrEnding.mockReturnValue(false);
    await clock.pass(1_500);
    await refuses(commit());
    await clock.pass(2_000);
    await commit();
  });

  it('gains no soak while its exit is being recorded', async () => {
    const { host, activate, clock, report, commit } = setUp();
    await activate('1', spec);
    await clock.pass(1_200);
    host.isStartingOrEnding.mockImplementation(isSlow);
    await clock.pass(3_000);
    expect((await report()).state).toBe('healthy');
    await refuses(commit());
  });
});
