import { existsSync, mkdirSync, mkdtempSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { httpStatus, passed, refused } from '../../../test/support/check-outcomes.ts';
import { steppedClock } from '../../../test/support/stepped-clock.ts';
import { tempDir } from '../../../test/support/temp.ts';
import { readBootId } from '../../base/boot.ts';
import { createDisk } from '../../base/files.ts';
import { takeCommandLock } from '../../base/lock.ts';
import { nodePaths } from '../../base/paths.ts';
import { readProcess } from '../../guard/service/files.ts';
import { noFacts } from '../../guard/service/instance.ts';
import type { ServiceGuardDeps } from '../../guard/service/ports.ts';
import { applyRequest } from '../../guard/service/requests/requests.ts';
import { applySecretCommand } from '../../guard/service/requests/secret-commands.ts';
import { afterExit } from '../../guard/service/start/exit.ts';
import { beforeStart } from '../../guard/service/start/start.ts';
import type { BuildOrder } from '../../ports/builds.ts';
import type { Logger } from '../../ports/logger.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import { runListJob } from '../../release/list-transfer.ts';
import { removeTree } from '../../release/tree.ts';
import { createAnswer } from '../../sandbox/readiness/answers.ts';
import { createServiceBase, createServiceInbox, emptyRelease } from '../../services/base-directory.ts';
import { nodeTrafficSchema } from '../../services/messages/traffic.ts';
import { createRotationFiles } from '../../services/readiness-files.ts';
import { sealSecret } from '../../services/secrets/seal.ts';
import type { QuorumResult, ServiceHost } from '../../services/service-host.ts';
import { addServiceRelease } from '../../services/testing/service-tree.ts';
import type { RebootHost } from './commands/reboot.ts';
import type { CheckOutcome, Probe } from './health/probe.ts';
import type { WatchFiles } from './health/watch-files.ts';
import { createServiceNode } from './node.ts';
import { createServiceTransfers } from './releases/transfers.ts';

const root = tempDir('service-node');
const logger: Logger = { debug() {}, info() {}, warn() {}, error() {}, child: () => logger };
const nothing = async (): Promise<void> => {};
const fenced = (service: string) => ({ updateId: `d-${service}`, epoch: 2 });
const limits = { trialMs: 120_000, healthTimeoutMs: 60_000, bootsMax: 3 };
const fails = (work: Promise<unknown>, code: string) => expect(work).rejects.toMatchObject({ code });

/** The real agent and guard, with processes that exist only as records. */
function setUp() {
  const base = mkdtempSync(join(root, 'n'));
  const inboxes = join(base, 'services');
  mkdirSync(inboxes);
  const [clock, bootId] = [steppedClock(), readBootId()];
  const baseOf = (name: string): string => join(inboxes, name);
  const restart = vi.fn(async (service: string): Promise<void> => void beforeStart(guard(service)));
  const guard = (service: string): ServiceGuardDeps => ({
    service,
    base: baseOf(service),
    clock,
    bootId,
    disk: createDisk(),
    keyFile: join(base, 'key', 'host.key'),
    releases: {
      verify: nothing,
      hash: nothing,
      import: nothing,
      prune: nothing,
      removeAll: () => removeTree(baseOf(service)),
    },
    unit: {
      restart: () => restart(service),
      watch: nothing,
      logTail: () => [],
      readNote: (): string => JSON.stringify(host.note.mock.lastCall?.[1] ?? null),
      facts: () => noFacts,
    },
  });
  const host = {
    names: () => readdirSync(inboxes),
    baseOf,
    inboxOf(name) {
      createServiceInbox(baseOf(name));
      return baseOf(name);
    },
    request: (name, request) => applyRequest(guard(name), request),
    process: (name) => readProcess(guard(name)),
    listener: vi.fn<ServiceHost['listener']>(async () => ({ owner: 'service', ownPorts: [3000] })),
    note: vi.fn(),
    execCheck: vi.fn(),
    quorum: vi.fn<Required<ServiceHost>['quorum']>(),
    facts: vi.fn(),
    logs: vi.fn(),
    job: vi.fn(),
    run: vi.fn(),
    secrets: async (name, command, request) => applySecretCommand(guard(name), command, request),
  } satisfies ServiceHost;
  const releases = createServiceTransfers({
    host,
    nodeId: 'n1',
    inboxes,
    runListJob,
    clock,
    logger,
    reserveBytes: 0,
    pushBytesMax: undefined,
    transfersWith: () => () => expect.unreachable(),
  });
  const files = { dir: base, askedFile: join(base, 'asked'), bootId };
  const isRequested = vi.fn(() => false);
  const deps = {
    rebootHost: {
      inspect: vi.fn<RebootHost['inspect']>(async () => ({})),
      quorumCheck: vi.fn(nothing),
      request: vi.fn(async () => void isRequested.mockReturnValue(true)),
      isRequested,
    },
    rotationFiles: createRotationFiles(files),
    watch: vi.fn<WatchFiles>(() => null),
    nodeId: 'n1',
    base,
    own: base,
    host,
    clock,
    logger,
    bootId,
    releases,
    probe: vi.fn<Probe>(async () => passed),
    reachOf: vi.fn((): 'outside' | 'loopback' => 'outside'),
    touch: vi.fn(nothing),
    draining: vi.fn(() => false),
    storeEpoch: vi.fn(async () => 2),
    updateEnded: vi.fn(async () => false),
  };
  const node = createServiceNode(deps);
  const end = new AbortController();
  void node.run(end.signal);
  onTestFinished(() => end.abort());
  const hold = (service: string, held = true) => node.call(service, 'hold', { ...fenced(service), held });
  const report = () => node.call('shop', 'report', {});
  const commit = async () =>
    node.call('shop', 'commit', { ...fenced('shop'), incarnation: (await report()).incarnation });
  const activate = async (given?: string) => {
    createServiceBase(baseOf('shop'));
    const release = given ?? addServiceRelease(baseOf('shop'), { port: 3000, health: { kind: 'tcp' }, soakMs: 2_000 });
    await hold('shop');
    await node.call('shop', 'activate', { ...fenced('shop'), ...limits, release });
  };
  const deploy = async () => {
    await activate();
    await clock.pass(3_000);
    await commit();
  };
  const crash = () => afterExit(guard('shop'), { how: 'itself', exitCode: 1, signal: null });
  const drain = async (drainMs = 5_000) => {
    await hold('shop');
    await node.call('shop', 'hold', { ...fenced('shop'), held: true, drainMs });
  };
  /** What a load balancer hears from a readiness server that has just started. */
  const ask = (changes = {}) => createAnswer({ ...deps, ...files, ...changes })('shop');
  const stopDaemon = () => end.abort();
  return {
    ...deps,
    restart,
    drain,
    ask,
    stopDaemon,
    deps,
    node,
    guard,
    hold,
    report,
    commit,
    activate,
    deploy,
    crash,
  };
}

describe('the trial of a service', () => {
  it('is committed only after an unbroken soak', async () => {
    const { activate, commit, clock, probe, node } = setUp();
    await activate();
    await clock.pass(1_000);
    probe.mockResolvedValueOnce(httpStatus(500));
    await clock.pass(1_500);
    await fails(commit(), 'refused');
    await clock.pass(2_000);
    await commit();
    expect(node.summaries().shop).toEqual({
      release: expect.any(String),
      version: '1.0.0',
      state: 'healthy',
      port: 3000,
    });
    expect(node.heldBy()).toBeNull();
  });

  it('can be committed at the very end of its soak, which its report names', async () => {
    const { activate, commit, clock, report } = setUp();
    await activate();
    await clock.pass(1_100);
    await clock.pass(((await report()).soakLeftMs ?? 0) - 1);
    await fails(commit(), 'refused');
    await clock.pass(1);
    expect(await report()).toMatchObject({ healthyForMs: 2_000 });
    await commit();
  });

  it('needs no soak for the empty release, and the service can then be removed', async () => {
    const { deploy, activate, commit, node, report } = setUp();
    await deploy();
    await activate(emptyRelease);
    await commit();
    await node.call('shop', 'remove', { epoch: 2 });
    expect(node.summaries()).toEqual({});
    expect(await report()).toMatchObject({ state: 'absent', staged: [emptyRelease] });
  });

  it('ignores former leaders and ended deployments, and rolls back without a quorum', async () => {
    const { activate, commit, clock, node, report, hold, updateEnded, storeEpoch } = setUp();
    await activate();
    await clock.pass(3_000);
    await fails(node.call('shop', 'rollback', { ...fenced('shop'), epoch: 1 }), 'stale-epoch');
    await node.call('shop', 'rollback', fenced('earlier'));
    updateEnded.mockResolvedValue(true);
    await fails(commit(), 'refused');
    await fails(hold('shop'), 'refused');
    expect((await report()).trial).not.toBeNull();
    for (const query of [updateEnded, storeEpoch]) query.mockRejectedValue(new Error('no quorum'));
    await node.call('shop', 'rollback', { ...fenced('shop'), epoch: 3 });
    expect(await report()).toMatchObject({ state: 'absent', trial: null, heldBy: null });
  });

  it('keeps its note fresh while a check hangs', async () => {
    const { activate, clock, probe, host } = setUp();
    probe.mockReturnValue(new Promise(() => {}));
    await activate();
    await clock.pass(4_500);
    expect(clock.nowMs() - host.note.mock.lastCall?.[1].atMs).toBeLessThan(2_000);
  });

  it('no longer reports that nothing listens when the next check hangs', async () => {
    const { activate, clock, probe, host } = setUp();
    host.listener.mockResolvedValueOnce({ owner: 'nobody', ownPorts: [] });
    probe.mockReturnValue(new Promise(() => {}));
    await activate();
    await clock.pass(3_000);
    expect(host.note.mock.lastCall?.[1].seen).toBe('no response to the health check');
  });

  it('is excused if the process exits because its port is taken', async () => {
    const { activate, clock, host, crash, report } = setUp();
    await activate();
    crash();
    host.listener.mockResolvedValue({ owner: 'other', ownPorts: [] });
    await clock.pass(1_000);
    expect((await report()).excuse?.code).toBe('port-taken');
  });
});

describe('the host hold', () => {
  it('goes to services in the order of their requests, and skips one that stops asking', async () => {
    const { hold, clock, node } = setUp();
    await hold('a');
    for (const service of ['b', 'c']) await fails(hold(service), 'unavailable');
    await hold('a', false);
    for (const service of ['a', 'c']) await fails(hold(service), 'unavailable');
    await clock.pass(3_100);
    await fails(hold('a'), 'unavailable');
    await hold('c');
    await clock.pass(30_000);
    await fails(node.call('c', 'operate', { ...fenced('c'), action: 'stop' }), 'unavailable');
  });

  it('outlasts a healthy trial that the guard rolls back, until the restored release has started', async () => {
    const { deploy, activate, hold, host, probe, clock } = setUp();
    await deploy();
    await activate(addServiceRelease(host.baseOf('shop'), { version: '2.0.0', port: 3000, health: { kind: 'tcp' } }));
    await clock.pass(1_000);
    await fails(hold('blog'), 'unavailable');
    probe.mockResolvedValue(refused);
    await host.request('shop', { verb: 'rollback', ...fenced('shop') });
    await clock.pass(1_000);
    await fails(hold('blog'), 'unavailable');
    probe.mockResolvedValue(passed);
    await clock.pass(2_000);
    await hold('blog');
  });

  it('waits for a drain and for a manual activation', async () => {
    const { hold, draining, base, clock } = setUp();
    draining.mockReturnValueOnce(true);
    await fails(hold('shop'), 'unavailable');
    const lock = await takeCommandLock(nodePaths(base).commandLock, 'activate manual', clock, 0);
    await fails(hold('shop'), 'unavailable');
    lock[Symbol.dispose]();
    await hold('shop');
  });

  it('survives a restart of the daemon during a trial', async () => {
    const { activate, deps } = setUp();
    await activate();
    expect(createServiceNode(deps).heldBy()).toEqual({ service: 'shop', updateId: 'd-shop' });
  });

  it('lasts until a restarted service is healthy', async () => {
    const { deploy, hold, node, probe, clock } = setUp();
    await deploy();
    await hold('shop');
    probe.mockResolvedValue(httpStatus(503));
    await node.call('shop', 'operate', { ...fenced('shop'), action: 'restart' });
    await clock.pass(35_000);
    expect(node.heldBy()?.service).toBe('shop');
    probe.mockResolvedValue(passed);
    await clock.pass(2_500);
    expect(node.heldBy()).toBeNull();
  });
});

async function deployed() {
  const all = setUp();
  await all.deploy();
  return all;
}

describe('an application with a rate limit', () => {
  const limited = httpStatus(429, 'shop.test');

  it.each([
    [false, false],
    [true, false],
    [true, true],
  ])('is asked every 10 to 13 s after its commit (files watched: %s, reports polled: %s)', async (watched, polled) => {
    const { deploy, clock, probe, watch, report } = setUp();
    if (watched) watch.mockReturnValue(() => {});
    await deploy();
    const times = [clock.nowMs()];
    probe.mockImplementation(async () => {
      times.push(clock.nowMs());
      return times.length > 5 ? limited : passed;
    });
    for (let second = 0; second < 180; second++) {
      await clock.pass(1_000);
      if (polled && second > 60) expect(await report()).toMatchObject({ state: 'healthy', rotation: { state: 'in' } });
    }
    const gaps = times.slice(1).map((atMs, at) => atMs - (times[at] ?? 0));
    expect(gaps.length).toBeGreaterThan(14);
    expect(gaps.filter((ms) => ms < 10_000 || ms > 13_000)).toEqual([]);
  });

  it('returns after a crash although it answers 429, also without the daemon', async () => {
    const { probe, crash, restart, clock, report, stopDaemon, ask } = await deployed();
    probe.mockResolvedValue(limited);
    crash();
    await restart('shop');
    await clock.pass(3_000);
    expect((await report()).state).toBe('healthy');
    stopDaemon();
    crash();
    await restart('shop');
    await clock.pass(60_000);
    expect(await ask()).toBe('in');
  });

  it('leaves the rotation at the first refused connection', async () => {
    const { probe, clock, ask } = await deployed();
    probe.mockClear().mockResolvedValue(refused);
    while (probe.mock.calls.length === 0) await clock.pass(500);
    expect(await ask()).toBe('out');
  });

  it.each([
    ['passes a check', 'healthy', passed, passed],
    ['shares the limit of the committed release', 'healthy', limited, limited],
    ['is the first to answer 429', 'starting', passed, limited],
    ['fails a check', 'starting', limited, httpStatus(500)],
  ])('that %s, and then only answers 429 on trial, is %s', async (_what, state, ofOld, first) => {
    const { probe, clock, activate, host, report } = await deployed();
    probe.mockResolvedValue(ofOld);
    await clock.pass(13_000);
    probe.mockClear().mockResolvedValue(limited).mockResolvedValueOnce(first);
    await activate(addServiceRelease(host.baseOf('shop'), { version: '2.0.0', port: 3000, health: { kind: 'tcp' } }));
    await clock.pass(14_000);
    expect((await report()).state).toBe(state);
    expect(probe.mock.calls.length).toBeLessThan(14);
  });

  it('gets fewer than 50 checks during a warm-up of a minute', async () => {
    const { probe, clock, activate } = setUp();
    probe.mockResolvedValue(httpStatus(503));
    await activate();
    await clock.pass(59_000);
    expect(probe.mock.calls.length).toBeLessThan(50);
  });
});

describe('a drain', () => {
  it('keeps its age when it is repeated, and lasts until the next process is healthy', async () => {
    const { drain, ask, clock, report, node, restart, probe } = await deployed();
    expect((await report()).rotation).toMatchObject({ state: 'in', listens: true, asked: false });
    await drain(60_000);
    await clock.pass(50_000);
    expect([await ask(), node.heldBy()?.service]).toEqual(['draining', 'shop']);
    await drain(0);
    expect((await report()).rotation).toMatchObject({ state: 'draining', forMs: 50_000, asked: true });
    restart.mockResolvedValueOnce();
    await node.call('shop', 'operate', { ...fenced('shop'), action: 'restart' });
    await node.call('shop', 'hold', { ...fenced('shop'), held: false });
    await clock.pass(1_000);
    expect(await ask()).toBe('draining');
    probe.mockResolvedValue(refused);
    await restart('shop');
    await clock.pass(1_000);
    expect(await ask()).toBe('out');
    probe.mockResolvedValue(passed);
    await clock.pass(500);
    expect(await ask()).toBe('in');
    expect((await report()).rotation?.forMs).toBeLessThanOrEqual(500);
    await clock.pass(70_000);
    expect((await report()).rotation?.asked).toBe(false);
  });

  it('ends with its hold, and expires without a leader and without a daemon', async () => {
    const { drain, hold, ask, clock, stopDaemon } = await deployed();
    await drain();
    await hold('shop', false);
    expect(await ask()).toBe('in');
    await drain();
    await clock.pass(38_000);
    expect(await ask()).toBe('in');
    await drain();
    stopDaemon();
    expect(await ask()).toBe('draining');
    await clock.pass(30_000);
    expect(await ask()).toBe('in');
  });

  it('before a rollback does not keep the restored release out of rotation', async () => {
    const { drain, ask, clock, node, activate, host } = await deployed();
    await activate(addServiceRelease(host.baseOf('shop'), { version: '2.0.0' }));
    await clock.pass(1_000);
    await drain();
    expect(await ask()).toBe('draining');
    await node.call('shop', 'rollback', fenced('shop'));
    await clock.pass(1_000);
    expect(await ask()).toBe('in');
  });

  it.each(['activation', 'commit'])('is ignored if it arrives after the %s', async (step) => {
    const { activate, commit, ask, clock, node } = setUp();
    const drainFor = (id: string) => node.call('shop', 'hold', { ...fenced(id), held: true, drainMs: 5_000 });
    await activate();
    await clock.pass(3_000);
    if (step === 'commit') await commit();
    await drainFor('shop');
    expect(await ask()).toBe('in');
    await commit();
    await drainFor('next');
    expect(await ask()).toBe('draining');
  });

  it('before a revert outlasts a repeated commit', async () => {
    const { drain, commit, ask } = await deployed();
    await drain();
    await commit();
    expect(await ask()).toBe('draining');
  });

  it('begins for the trial that an ended deployment of the same service has left', async () => {
    const { activate, ask, clock, node } = setUp();
    const request = { ...fenced('next'), held: true, drainMs: 5_000 };
    await activate();
    await clock.pass(1_000);
    await fails(node.call('blog', 'hold', request), 'unavailable');
    expect(await ask()).toBe('in');
    await fails(node.call('shop', 'hold', request), 'unavailable');
    expect(await ask()).toBe('draining');
  });

  it('is recorded when no new file can be written', async () => {
    const { drain, ask, base } = await deployed();
    mkdirSync(join(base, 'shop.json.tmp'));
    await drain();
    expect(await ask()).toBe('draining');
  });
});

describe('the rotation', () => {
  it('keeps a healthy instance while the daemon is stopped and while it starts', async () => {
    const { ask, clock, stopDaemon, deps } = await deployed();
    stopDaemon();
    await clock.pass(86_400_000);
    expect(await ask()).toBe('in');
    expect(createServiceNode(deps).summaries().shop?.state).toBe('starting');
    expect(await ask()).toBe('in');
  });

  it('follows a crash without the daemon, and takes the next process back after a check', async () => {
    const { ask, clock, stopDaemon, crash, restart, probe, host } = await deployed();
    stopDaemon();
    crash();
    expect(await ask()).toBe('out');
    await restart('shop');
    expect(await ask()).toBe('out');
    await clock.pass(5_000);
    probe.mockResolvedValueOnce(refused);
    expect(await ask()).toBe('out');
    host.listener.mockResolvedValueOnce({ owner: 'other', ownPorts: [] });
    expect([await ask(), await ask()]).toEqual(['out', 'in']);
  });

  it('ignores a verdict of another boot, and a corrupt one', async () => {
    const { ask, drain, clock, base } = await deployed();
    await clock.pass(5_000);
    await drain();
    expect(await ask({ bootId: 'next' })).toBe('in');
    writeFileSync(join(base, 'shop.json'), '{"state":"dra');
    expect(await ask()).toBe('in');
  });

  it('lets a last resort settle from the moment at which it is healthy again', async () => {
    const { node, probe, clock, report } = await deployed();
    probe.mockResolvedValue(httpStatus(503));
    await node.call('shop', 'lastResort', { epoch: 2, on: true });
    await clock.pass(60_000);
    expect(await report()).toMatchObject({ state: 'unhealthy', rotation: { state: 'in' } });
    probe.mockResolvedValue(passed);
    while ((await report()).state !== 'healthy') await clock.pass(500);
    expect((await report()).rotation?.forMs).toBeLessThanOrEqual(500);
  });

  it('keeps the last resort through a crash and a restart of the daemon, but not when it is stopped', async () => {
    const { ask, node, crash, clock, deps, hold } = await deployed();
    crash();
    await node.call('shop', 'lastResort', { epoch: 2, on: true });
    await clock.pass(60_000);
    expect(await ask()).toBe('in');
    expect(createServiceNode(deps).summaries().shop).toMatchObject({ state: 'unhealthy', lastResort: true });
    await hold('shop');
    await node.call('shop', 'operate', { ...fenced('shop'), action: 'stop' });
    expect([await ask(), node.summaries().shop?.lastResort]).toEqual(['out', undefined]);
  });
});

it('a build is prepared only for the current leader, and keeps its service from being removed', async () => {
  const { deps } = await deployed();
  const builds = { prepare: vi.fn(nothing), result: vi.fn(), isActive: () => true };
  const node = createServiceNode({ ...deps, builds });
  const request = { epoch: 2, order: { id: 'a'.repeat(16) } as BuildOrder, secrets: '' };
  await fails(node.call('shop', 'prepareBuild', { ...request, epoch: 1 }), 'stale-epoch');
  await node.call('shop', 'prepareBuild', request);
  expect(builds.prepare.mock.calls).toEqual([['shop', request.order, '']]);
  await expect(node.call('shop', 'remove', { epoch: 2 })).rejects.toThrow('is building shop');
});

describe('jobs and secrets', () => {
  it('obey no former leader, and no job starts after its deployment', async () => {
    const { node, updateEnded } = await deployed();
    const job = { ...fenced('shop'), kind: 'releaseCommand', release: emptyRelease, secrets: '' } as const;
    const stale = { ...job, epoch: 1, on: true, sealed: { revision: '', secrets: [] }, publicKey: '' };
    for (const command of ['startJob', 'stopJob', 'storeSecrets', 'shareSecrets', 'lastResort'] as const)
      await fails(node.call('shop', command, stale), 'stale-epoch');
    updateEnded.mockResolvedValue(true);
    await expect(node.call('shop', 'startJob', job)).rejects.toThrow('has ended');
    await node.call('shop', 'stopJob', job);
  });

  it('never count the old process as proof of new secrets', async () => {
    const { node, report, hold, restart, clock, commit, ask } = await deployed();
    const { publicKey } = await node.call('shop', 'hostKey', {});
    const secrets = 'ab'.repeat(16);
    const sealed = { revision: secrets, secrets: [sealSecret('shop', 'TOKEN', 'value', [publicKey])] };
    await node.call('shop', 'storeSecrets', { epoch: 2, sealed });
    await hold('shop');
    restart.mockResolvedValueOnce();
    await node.call('shop', 'activate', { ...fenced('shop'), ...limits, release: (await report()).installed, secrets });
    await clock.pass(3_000);
    expect([(await report()).state, await ask()]).toEqual(['starting', 'out']);
    await restart('shop');
    await clock.pass(3_000);
    await commit();
    expect(node.summaries().shop).toMatchObject({ state: 'healthy', secrets });
  });
});

describe('a committed service', () => {
  it('is read once for each check while its files are watched, and a crash is still noticed at once', async () => {
    const { clock, watch, host, probe, crash, node, report, rotationFiles } = await deployed();
    watch.mockReturnValue(() => {});
    await clock.pass(25_000);
    // It falls into step with the other instances first.
    await clock.pass(60_000);
    const spies = [probe.mockClear(), vi.spyOn(host, 'process'), vi.spyOn(rotationFiles, 'write')];
    await clock.pass(6 * 10_250);
    expect(spies.map(({ mock }) => mock.calls.length)).toEqual([6, 6, 0]);
    expect((await report()).healthyForMs).toBeGreaterThan(80_000);
    crash();
    watch.mock.lastCall?.[1]();
    await clock.pass(1);
    expect(node.summaries().shop?.state).toBe('unhealthy');
  });

  it('confirms a failed check within seconds while its files are watched', async () => {
    const { clock, watch, probe, ask } = await deployed();
    watch.mockReturnValue(() => {});
    await clock.pass(25_000);
    probe.mockClear().mockResolvedValue(httpStatus(500));
    while (probe.mock.calls.length === 0) await clock.pass(100);
    expect(await ask()).toBe('in');
    await clock.pass(3_000);
    expect(await ask()).toBe('out');
  });

  it('costs six checks a minute and no heartbeat', async () => {
    const { deploy, clock, probe, touch } = setUp();
    await deploy();
    await clock.pass(15_000); // Idle checks first fall into step with those of other services.
    vi.clearAllMocks();
    await clock.pass(60_000);
    expect(probe).toHaveBeenCalledTimes(6);
    expect(touch).not.toHaveBeenCalled();
  });

  it('causes one heartbeat for a whole crash loop', async () => {
    const { deploy, clock, probe, touch, crash, guard, node } = setUp();
    await deploy();
    await clock.pass(20_000);
    touch.mockClear();
    probe.mockResolvedValue(refused);
    for (let round = 0; round < 5; round += 1) {
      crash();
      await clock.pass(2_100);
      beforeStart(guard('shop'));
      await clock.pass(2_100);
    }
    expect(node.summaries().shop).toMatchObject({ state: 'unhealthy', reason: 'exit code 1' });
    expect(touch).toHaveBeenCalledTimes(1);
  });
});

describe('the release of a service', () => {
  it('is inspected, and compared only with releases that the host has', async () => {
    const { node, host } = setUp();
    createServiceBase(host.baseOf('shop'));
    const release = addServiceRelease(host.baseOf('shop'));
    expect((await node.call('shop', 'inspect', { release })).spec.name).toBe('shop');
    expect(await node.call('shop', 'inspect', { release, compareWith: ['0'.repeat(64)] })).toMatchObject({
      changes: [],
    });
  });

  it('is deleted an hour after its push if the service was never created', async () => {
    const { releases, host, clock } = setUp();
    await releases.finishPush('shop', addServiceRelease(host.inboxOf('shop')));
    await releases.cleanUp(async () => false);
    await clock.pass(3_600_001);
    await releases.cleanUp(async () => true);
    expect(existsSync(host.baseOf('shop'))).toBe(true);
    await releases.cleanUp(async () => false);
    expect(host.names()).toEqual([]);
  });
});

describe('a failed trial', () => {
  const unavailable = httpStatus(503, 'a');
  /** Deploys version 1, whose start fails in the given way for a while, and begins the trial of version 2. */
  async function secondTrial(warmUp = passed, warmUpMs = 0) {
    const world = setUp();
    const { clock, probe, node } = world;
    const answer = async (seen: CheckOutcome, ms: number) => {
      probe.mockResolvedValue(seen);
      await clock.pass(ms);
    };
    probe.mockResolvedValue(warmUp);
    await world.activate();
    await clock.pass(warmUpMs);
    await answer(passed, 3_000);
    await world.commit();
    const begin = (fields: Partial<ServiceSpec> = {}) =>
      world.activate(
        addServiceRelease(world.host.baseOf('shop'), { version: '2', port: 3000, health: { kind: 'tcp' }, ...fields }),
      );
    return { ...world, answer, begin, rollBack: () => node.call('shop', 'rollback', fenced('shop')) };
  }

  it.each([
    ['the old release fails in the same way and recovers', true, { fails: unavailable, old: unavailable }],
    ['both are silent for long', true, { fails: refused, old: refused, oldMs: 8_000 }],
    ['both are silent for a moment', false, { fails: refused, old: refused }],
    ['the old release fails in another way', false, { fails: httpStatus(500, 'a'), old: unavailable }],
    ['the old release is healthy at once', false, { fails: unavailable, old: passed }],
    ['the old release always begins like that', false, { fails: unavailable, old: unavailable, warmUp: unavailable }],
    ['the new release has crashed', false, { fails: unavailable, old: unavailable, crashes: 'new' }],
    ['the old release needs a restart', false, { fails: unavailable, old: unavailable, crashes: 'old' }],
  ])('in which %s counts as an outage: %s', async (_, isOutage, story) => {
    const {
      fails,
      old,
      oldMs = 2_000,
      warmUp = passed,
      crashes = '',
    } = story as { fails: CheckOutcome; old: CheckOutcome } & Record<string, never>;
    const { answer, begin, rollBack, report, node, crash, restart } = await secondTrial(warmUp, 2_000);
    const crashOf = async (which: string, seen: CheckOutcome) => {
      if (crashes !== which) return;
      crash();
      await restart('shop');
      await answer(seen, 2_000);
    };
    await begin();
    await answer(fails, 2_000);
    await crashOf('new', fails);
    await rollBack();
    await answer(old, oldMs);
    await crashOf('old', old);
    expect((await report()).outageIn).toBeUndefined();
    await answer(passed, 1_000);
    const outageIn = isOutage ? 'd-shop' : undefined;
    expect([(await report()).outageIn, node.summaries().shop?.outageIn]).toEqual([outageIn, outageIn]);
  });

  it('of a member is no outage, although the old release fails in the same way while it catches up', async () => {
    const { answer, begin, rollBack, report } = await secondTrial();
    await begin({ v: 2, hosts: { names: ['n1'], roles: [] }, quorum: { status: ['status'] } });
    await answer(unavailable, 2_000);
    await rollBack();
    await answer(unavailable, 2_000);
    await answer(passed, 1_000);
    expect((await report()).outageIn).toBeUndefined();
  });

  it('has the response to its last check among its log lines, masked also where it was cut', async () => {
    const { node, begin, rollBack, report, probe, clock } = await secondTrial();
    const { publicKey } = await node.call('shop', 'hostKey', {});
    const sealed = { revision: 'ab'.repeat(16), secrets: [sealSecret('shop', 'TOKEN', 'hunter2hunter2', [publicKey])] };
    await node.call('shop', 'storeSecrets', { epoch: 2, sealed });
    probe.mockImplementation(async ({ onExcerpt }) => {
      onExcerpt?.(['Location: /?key=hunter2hunter2', `body: a\n${'b'.repeat(70)} hunter2h…`]);
      return httpStatus(302);
    });
    await begin();
    await clock.pass(1_000);
    expect(JSON.stringify([await report(), node.summaries()])).not.toMatch(/Location|hunter/);
    await rollBack();
    const { logTail, lastCheck } = (await report()).lastRollback ?? {};
    expect(logTail).toEqual(['health check: Location: /?key=***', `health check: body: a ${'b'.repeat(15)}…`]);
    expect(lastCheck).toBe('HTTP status 302');
  });

  it.each([
    ['outside', true, 'starting', true],
    ['outside', false, 'healthy', true],
    ['loopback', true, 'healthy', undefined],
  ] as const)(
    'on loopback only, after a release that %s reached, with a load balancer: %s, is %s',
    async (before, isAsked, state, loopbackOnly) => {
      const { deploy, activate, reachOf, ask, clock, report, host } = setUp();
      reachOf.mockReturnValue(before);
      await deploy();
      if (isAsked) await ask();
      reachOf.mockReturnValue('loopback');
      await activate(addServiceRelease(host.baseOf('shop'), { version: '2', port: 3000, health: { kind: 'tcp' } }));
      await clock.pass(1_000);
      const now = await report();
      expect([now.state, now.loopbackOnly]).toEqual([state, loopbackOnly]);
      expect(await ask()).toBe(state === 'healthy' ? 'in' : 'out');
    },
  );
});

describe('the restarts of a committed service', () => {
  it('are counted for ten minutes and up to a limit, without those of its trial or by hand', async () => {
    const { activate, commit, clock, crash, restart, guard, node } = setUp();
    const crashes = async (count: number) => {
      for (let done = 0; done < count; done += 1) {
        crash();
        await restart('shop');
      }
      await clock.pass(3_000);
      return node.summaries().shop;
    };
    await activate();
    await crashes(1);
    await commit();
    afterExit(guard('shop'), { how: 'requested', exitCode: null, signal: 'SIGTERM' });
    await restart('shop');
    expect(await crashes(3)).toMatchObject({ state: 'healthy', restarts: 3, lastCrash: 'exit code 1' });
    expect((await crashes(60))?.restarts).toBe(50);
    await clock.pass(600_000);
    expect(node.summaries().shop).not.toHaveProperty('restarts');
  });

  it('begin at zero with another release', async () => {
    const { deploy, activate, clock, crash, host, node } = setUp();
    await deploy();
    crash();
    await activate(addServiceRelease(host.baseOf('shop'), { version: '2' }));
    await clock.pass(1_000);
    expect(node.summaries().shop).not.toHaveProperty('restarts');
  });
});

it('a job that was killed for memory is in the heartbeat', async () => {
  const { deploy, clock, host, node } = setUp();
  await deploy();
  host.run.mockResolvedValue({ state: 'failed', why: 'out of memory' });
  await node.call('shop', 'run', { id: 'a'.repeat(16) });
  await clock.pass(11_000);
  expect(node.summaries().shop?.memoryKill).toEqual({ process: 'a job', why: 'out of memory' });
});

describe('a member of a quorum', () => {
  const quorum = { status: ['status'], stepDown: ['step-down'] };
  const saying = (leader: boolean, caughtUp: boolean) => ({
    status: { leader, caughtUp, lag: 7 },
    problem: '',
    output: ['private text'],
  });

  async function start(answer: QuorumResult) {
    const all = setUp();
    all.host.quorum.mockResolvedValue(answer);
    createServiceBase(all.host.baseOf('shop'));
    const fields = { v: 2, port: 3000, health: { kind: 'tcp' }, soakMs: 2_000, quorum } as const;
    const hosts = { names: ['n1', 'n2', 'n3'], roles: [] };
    await all.activate(addServiceRelease(all.host.baseOf('shop'), { ...fields, hosts }));
    await all.clock.pass(4_000);
    const stepDowns = () => all.host.quorum.mock.calls.filter(([, { command }]) => command === 'stepDown');
    return { ...all, stepDowns };
  }

  it('is committed only after it has been caught up for the soak', async () => {
    const { host, clock, commit } = await start(saying(false, false));
    await expect(commit()).rejects.toMatchObject({ code: 'refused', detail: { seen: 'not caught up' } });
    host.quorum.mockResolvedValue(saying(false, true));
    await clock.pass(1_500);
    await fails(commit(), 'refused');
    await clock.pass(1_500);
    await commit();
  });

  it('is not committed if it has fallen behind since its last answer', async () => {
    const { host, commit } = await start(saying(false, true));
    host.quorum.mockResolvedValue(saying(false, false));
    await fails(commit(), 'refused');
  });

  it('shows the output of `status` only to a caller that asks for it', async () => {
    const { node, report } = await start(saying(true, true));
    expect((await node.call('shop', 'member', { withOutput: true })).output).toEqual(['private text']);
    const shown = [await node.call('shop', 'member', {}), (await report()).member, node.summaries().shop?.member];
    expect(JSON.stringify(shown)).not.toContain('private');
    expect(shown).toMatchObject([{ status: { lag: 7 } }, { status: { lag: 7 } }, {}]);
    expect(shown[2]).toEqual({ leader: true, caughtUp: true });
  });

  it('reports its lag with the figures of the service', async () => {
    const { node } = await start(saying(false, true));
    for (const figures of [await node.totals(), nodeTrafficSchema.parse(await node.traffic?.({}))])
      expect(figures).toMatchObject([{ service: 'shop', lag: 7 }]);
  });

  it('steps down only while it leads, and only for the current leader of the cluster', async () => {
    const { node, host, stepDowns } = await start(saying(true, true));
    const stepDown = (epoch = 2) => node.call('shop', 'stepDown', { ...fenced('shop'), epoch, to: 'n2' });
    await fails(stepDown(1), 'stale-epoch');
    expect(await stepDown()).toEqual({ problem: '' });
    host.quorum.mockResolvedValue(saying(false, true));
    expect(await stepDown()).toEqual({ problem: '' });
    expect(stepDowns()).toMatchObject([['shop', { to: 'n2' }]]);
  });

  it('gives no answer on a node without the service', async () => {
    const answer = await setUp().node.call('shop', 'member', {});
    expect(answer).toMatchObject({ status: null, problem: 'not deployed on this node' });
  });
});

describe('a reboot of the host', () => {
  const order = { updateId: 'u-1', epoch: 2, bootId: readBootId() };
  const [take, release] = [
    { does: 'hold', ...order },
    { does: 'release', ...order },
  ] as const;
  const reboot = { does: 'reboot', ...order, acceptDowntime: false } as const;
  const run = { epoch: 2, id: '0'.repeat(16), schedule: 'report', timeoutMs: 1_000 };

  it('drains the instances and keeps other work out, until its leader falls silent', async () => {
    const { deploy, node, report, hold, clock } = setUp();
    await deploy();
    await node.reboot.ask(take);
    await clock.pass(40_000);
    expect((await node.reboot.ask(take)).held).toEqual({ updateId: 'u-1', forMs: 40_000 });
    expect(await report()).toMatchObject({ rebooting: true, rotation: { state: 'draining' } });
    await fails(hold('shop'), 'unavailable');
    await fails(node.call('shop', 'startRun', run), 'unavailable');
    await clock.pass(60_000);
    expect((await report()).rotation?.state).toBe('in');
    expect(await node.reboot.ask(reboot)).toEqual({ bootId: order.bootId });
  });

  it('waits for a trial, for work that is starting, and for dpkg', async () => {
    const { activate, commit, node, clock, rebootHost } = setUp();
    const busyWith = (busy: string) => ({ bootId: order.bootId, busy });
    await activate();
    expect(await node.reboot.ask(take)).toEqual(busyWith('a deployment of shop'));
    await clock.pass(3_000);
    await commit();
    expect(await node.reboot.admit(() => node.reboot.ask(take))).toEqual(busyWith('the start of a command'));
    await node.reboot.ask(take);
    rebootHost.inspect.mockResolvedValue({ busy: 'dpkg' });
    await node.reboot.ask(reboot);
    expect(await node.reboot.ask(release)).toEqual(busyWith('dpkg'));
  });

  it('is not requested for another boot or update, by a former leader, or without a quorum', async () => {
    const { node, rebootHost } = setUp();
    await node.reboot.ask(take);
    await node.reboot.ask({ ...reboot, bootId: 'earlier' });
    await node.reboot.ask({ ...reboot, updateId: 'u-0' });
    await fails(node.reboot.ask({ ...reboot, epoch: 1 }), 'stale-epoch');
    rebootHost.quorumCheck.mockRejectedValue(new Error('no quorum'));
    await expect(node.reboot.ask(reboot)).rejects.toThrow('no quorum');
    expect(rebootHost.request).not.toHaveBeenCalled();
  });

  it('is requested once, and then holds the host through a release and a restart of the daemon', async () => {
    const { deploy, node, deps, clock, rebootHost } = setUp();
    await deploy();
    await Promise.all([take, reboot, reboot, release].map(node.reboot.ask));
    expect(rebootHost.request).toHaveBeenCalledOnce();
    await clock.pass(120_000);
    for (const daemon of [node, createServiceNode(deps)]) {
      expect(await daemon.call('shop', 'report', {})).toMatchObject({ rotation: { state: 'draining' } });
      expect(await daemon.reboot.ask(release)).toMatchObject({ requested: true });
    }
  });

  it('is forbidden without the package', async () => {
    const node = createServiceNode({ ...setUp().deps, rebootHost: undefined });
    expect(await node.reboot.ask(take)).toEqual({ bootId: order.bootId, forbidden: expect.anything() });
  });
});
