import { existsSync, mkdirSync, mkdtempSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { steppedClock } from '../../../test/support/stepped-clock.ts';
import { tempDir } from '../../../test/support/temp.ts';
import { readBootId } from '../../base/boot.ts';
import { createDisk } from '../../base/files.ts';
import { takeCommandLock } from '../../base/lock.ts';
import { nodePaths } from '../../base/paths.ts';
import type { Logger } from '../../ports/logger.ts';
import { partialPath } from '../../release/store.ts';
import { removeTree } from '../../release/tree.ts';
import { createServiceBase, createServiceInbox, emptyRelease } from '../base.ts';
import type { ServiceGuardDeps } from '../guard/deps.ts';
import { readProcess } from '../guard/files.ts';
import { noFacts } from '../guard/instance.ts';
import { applyRequest } from '../guard/requests.ts';
import { afterExit, beforeStart } from '../guard/start.ts';
import type { ServiceHost } from '../service-host.ts';
import { addServiceRelease, writeServiceTree } from '../testing/service-tree.ts';
import { createServiceNode } from './node.ts';
import { createServiceTransfers } from './releases.ts';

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
  const guard = (service: string): ServiceGuardDeps => ({
    service,
    base: baseOf(service),
    clock,
    bootId,
    disk: createDisk(),
    releases: { verify: nothing, import: nothing, prune: nothing, removeAll: () => removeTree(baseOf(service)) },
    unit: {
      restart: async () => void beforeStart(guard(service)),
      watch: nothing,
      logTail: () => [],
      readNote: () => null,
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
    facts: vi.fn(),
    logs: vi.fn(),
  } satisfies ServiceHost;
  const transfer = { pull: vi.fn(), pullItemized: vi.fn(), push: vi.fn(), copy: vi.fn(), serve: vi.fn() };
  const releases = createServiceTransfers({
    host,
    inboxes,
    transfer,
    clock,
    logger,
    reserveBytes: 0,
    pushBytesMax: undefined,
    rshCommand: () => [],
    requireSupport() {},
  });
  const deps = {
    nodeId: 'n1',
    base,
    own: base,
    host,
    clock,
    logger,
    bootId,
    releases,
    probe: vi.fn(async () => ''),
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
  return { ...deps, deps, node, guard, transfer, hold, report, commit, activate, deploy, crash };
}

describe('the trial of a service', () => {
  it('is committed only after an unbroken soak', async () => {
    const { activate, commit, clock, probe, node } = setUp();
    await activate();
    await clock.pass(1_000);
    probe.mockResolvedValueOnce('HTTP status 500');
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

  it('waits for a drain and for a manual activation', async () => {
    const { hold, draining, base, clock } = setUp();
    draining.mockReturnValueOnce(true);
    await fails(hold('shop'), 'unavailable');
    const unlock = await takeCommandLock(nodePaths(base).commandLock, 'activate manual', clock, 0);
    await fails(hold('shop'), 'unavailable');
    unlock();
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
    probe.mockResolvedValue('HTTP status 503');
    await node.call('shop', 'operate', { ...fenced('shop'), action: 'restart' });
    await clock.pass(35_000);
    expect(node.heldBy()?.service).toBe('shop');
    probe.mockResolvedValue('');
    await clock.pass(500);
    expect(node.heldBy()).toBeNull();
  });
});

describe('a committed service', () => {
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
    probe.mockResolvedValue('connection refused');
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
  it('is fetched once', async () => {
    const { node, transfer, base } = setUp();
    const release = writeServiceTree(join(base, 'source')).buildHash;
    transfer.pull.mockImplementation(async ({ into }) => {
      writeServiceTree(into);
      return { bytesTransferred: 7 };
    });
    const stage = () => node.call('shop', 'stage', { release, from: { nodeId: 'n2', address: '' }, timeoutMs: 60_000 });
    expect(await Promise.all([stage(), stage()])).toEqual([{ bytesTransferred: 7 }, { bytesTransferred: 0 }]);
    expect((await node.call('shop', 'inspect', { release })).spec.name).toBe('shop');
  });

  it('is deleted an hour after its push if the service was never created', async () => {
    const { releases, host, base, clock } = setUp();
    const release = writeServiceTree(join(base, 'source')).buildHash;
    writeServiceTree(partialPath(host.inboxOf('shop'), release));
    await releases.finishPush('shop', release);
    await releases.cleanUp(async () => false);
    await clock.pass(3_600_001);
    await releases.cleanUp(async () => true);
    expect(existsSync(host.baseOf('shop'))).toBe(true);
    await releases.cleanUp(async () => false);
    expect(host.names()).toEqual([]);
  });
});
