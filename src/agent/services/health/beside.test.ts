import { mkdtempSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { httpStatus, noResponse, passed } from '../../../../test/support/check-outcomes.ts';
import { steppedClock } from '../../../../test/support/stepped-clock.ts';
import { tempDir } from '../../../../test/support/temp.ts';
import { readBootId } from '../../../base/boot.ts';
import { createDisk } from '../../../base/files.ts';
import { readProcess } from '../../../guard/service/files.ts';
import { noFacts } from '../../../guard/service/instance.ts';
import type { ServiceGuardDeps } from '../../../guard/service/ports.ts';
import { followWeb } from '../../../guard/service/requests/replica-requests.ts';
import { applyRequest } from '../../../guard/service/requests/requests.ts';
import { readBeside } from '../../../guard/service/slots/slots.ts';
import { afterExit } from '../../../guard/service/start/exit.ts';
import { beforeReplicaStart } from '../../../guard/service/start/replica-start.ts';
import { beforeStart } from '../../../guard/service/start/start.ts';
import { watchTrial } from '../../../guard/service/verdict/watch.ts';
import type { Logger } from '../../../ports/logger.ts';
import { defaultProxySettings } from '../../../ports/proxy.ts';
import type { ServiceSpec } from '../../../ports/services.ts';
import type { Outcomes } from '../../../ports/traffic.ts';
import { createAnswer } from '../../../sandbox/readiness/answers.ts';
import { createServiceBase } from '../../../services/base-directory.ts';
import { addTallies, noRequests } from '../../../services/errors.ts';
import { createRotationFiles } from '../../../services/readiness-files.ts';
import type { Counters, HostProxy, ServiceHost, Upstream } from '../../../services/service-host.ts';
import { addServiceRelease } from '../../../services/testing/service-tree.ts';
import { createOneOffs } from '../commands/one-off.ts';
import { createServiceNode } from '../node.ts';
import type { DiskFacts } from './instance-status.ts';
import { createPortComparison } from './lacked-ports.ts';
import type { Probe } from './probe.ts';

const root = tempDir('beside');
const logger: Logger = { debug() {}, info() {}, warn() {}, error() {}, child: () => logger };
const nothing = async (): Promise<void> => {};
const limits = { trialMs: 120_000, healthTimeoutMs: 60_000, bootsMax: 3 };
const http = { kind: 'http', host: '127.0.0.1', port: null, path: '/healthz' } as const;

/** The real agent and guard, with processes that exist only as records. Version 1 serves. */
async function setUp(spec: Partial<ServiceSpec> = {}) {
  const own = mkdtempSync(join(root, 'n'));
  const base = join(own, 'shop');
  createServiceBase(base);
  const [clock, bootId] = [steppedClock(), readBootId()];
  const start = async (): Promise<void> => {
    beforeStart(guard);
    await followWeb(guard);
  };
  const restart = vi.fn(start);
  const guard: ServiceGuardDeps = {
    ...{ service: 'shop', base, clock, bootId, disk: createDisk(), keyFile: join(own, 'key') },
    releases: { verify: nothing, hash: nothing, import: nothing, prune: nothing, removeAll: nothing },
    unit: {
      restart,
      async restartReplicas(names) {
        for (const name of names) {
          afterExit(guard, { how: 'requested', exitCode: null, signal: null }, name);
          beforeReplicaStart(guard, name);
        }
      },
      portOf: (_, slot) => (slot === 'web.1' ? 4001 : 4002),
      watch: nothing,
      logTail: () => [],
      readNote: (): string => JSON.stringify(host.note.mock.lastCall?.[1] ?? null),
      facts: () => noFacts,
    },
  };
  const site = vi.fn<HostProxy['site']>(() => null);
  const counters: Counters = { w1: {} };
  const host = {
    ...{ names: () => ['shop'], baseOf: () => base, inboxOf: () => base },
    ...{ note: vi.fn(), facts: vi.fn(), logs: vi.fn(), job: vi.fn(), run: vi.fn(), secrets: vi.fn() },
    request: (_, request) => applyRequest(guard, request),
    process: () => readProcess(guard),
    beside: vi.fn(() => readBeside(guard)),
    proxy: {
      ...{ settings: () => defaultProxySettings, call: vi.fn(async () => null as never), site, facts: vi.fn() },
      ...{ counters: async () => ({ shop: structuredClone(counters) }), followRequests: vi.fn(), streams: vi.fn() },
    },
    listener: vi.fn<ServiceHost['listener']>(async () => ({ owner: 'service', ownPorts: [] })),
    execCheck: vi.fn(async () => ({ failure: '' })),
  } satisfies ServiceHost;
  const failing = new Set<number | null | undefined>();
  const files = { dir: own, askedFile: join(own, 'asked'), bootId };
  const deps = {
    ...{ nodeId: 'n1', base: own, own, host, clock, logger, bootId, rotationFiles: createRotationFiles(files) },
    ...{ touch: vi.fn(nothing), draining: () => false, storeEpoch: async () => 2, updateEnded: async () => false },
    releases: { inspect: vi.fn(), stage: vi.fn() },
    probe: vi.fn<Probe>(async ({ port }) => (failing.has(port) ? httpStatus(500) : passed)),
    isPortOpen: vi.fn(async () => false),
    reachOf: vi.fn((): 'outside' | 'loopback' => 'loopback'),
  };
  const node = createServiceNode(deps);
  const end = new AbortController();
  void node.run(end.signal);
  onTestFinished(() => end.abort());
  let fenced = { updateId: '', epoch: 2 };
  let release = '';
  const report = () => node.call('shop', 'report', {});
  const startBeside = async (version: string): Promise<void> => {
    fenced = { updateId: `d-${version}`, epoch: 2 };
    release = addServiceRelease(base, {
      v: 2,
      version,
      domain: ['shop.test'],
      port: null,
      health: http,
      soakMs: 2_000,
      ...spec,
    });
    await node.call('shop', 'startBeside', { ...fenced, release, bootsMax: 3 });
    await clock.pass(1_000);
  };
  const activate = async (
    beside = host.beside()?.incarnation ?? '',
    more: { judge?: true; usual?: Outcomes } = {},
  ): Promise<void> => {
    await node.call('shop', 'hold', { ...fenced, held: true });
    await node.call('shop', 'activate', { ...fenced, ...limits, release, beside, ...more });
  };
  const commit = async () => node.call('shop', 'commit', { ...fenced, incarnation: (await report()).incarnation });
  const call = (command: 'rollback' | 'stopBeside') => node.call('shop', command, fenced);
  await startBeside('1.0.0');
  await activate();
  await clock.pass(3_000);
  await commit();
  /** What users and load balancers see. */
  const seen = async () => [node.summaries().shop?.state, await createAnswer({ ...deps, ...files })('shop')];
  const commands = { report, startBeside, activate, commit, call };
  return { ...deps, ...commands, node, guard, site, counters, end, failing, start, restart, seen };
}

describe('the process beside web', () => {
  it('gets the traffic only if that incarnation passes a check at the switch', async () => {
    const { startBeside, activate, report, failing, host, node } = await setUp();
    await startBeside('2.0.0');
    const { beside, incarnation } = await report();
    expect(beside).toMatchObject({ state: 'healthy', updateId: 'd-2.0.0', crashes: 0 });
    expect(node.summaries().shop?.beside).toEqual({ release: beside?.release, state: 'healthy' });
    await expect(activate('another')).rejects.toMatchObject({ code: 'refused', detail: { seen: 'it was restarted' } });
    failing.add(host.beside()?.port);
    await expect(activate()).rejects.toMatchObject({ code: 'refused', detail: { seen: 'HTTP status 500' } });
    expect(await report()).toMatchObject({ state: 'healthy', incarnation, trial: null });
    failing.clear();
    await activate();
    await activate(beside?.incarnation);
    expect(await report()).toMatchObject({ incarnation: beside?.incarnation, beside: { incarnation, updateId: '' } });
  });

  it.each([
    ['500', 2, 'unhealthy', httpStatus(500), true],
    ['429', 2, 'starting', httpStatus(429), undefined],
    ['nothing', 2, 'starting', noResponse, undefined],
    ['nothing', 16, 'unhealthy', noResponse, true],
  ])('that has the traffic and gives a restarted daemon %s for %i s is %s', async (_, s, state, answer, hasTurned) => {
    const world = await setUp();
    await world.startBeside('2.0.0');
    await world.activate();
    world.end.abort();
    await world.clock.pass(1_000);
    world.probe.mockResolvedValue(answer);
    const [node, end] = [createServiceNode(world), new AbortController()];
    onTestFinished(() => end.abort());
    void node.run(end.signal);
    await world.clock.pass(s * 1_000);
    expect([node.summaries().shop?.state, world.host.note.mock.lastCall?.[1].turnedUnhealthy]).toEqual([
      state,
      hasTurned,
    ]);
  });

  it('takes over without a flicker in either direction, and soaks only from its switch', async () => {
    const { startBeside, activate, report, commit, call, clock, restart, start, seen } = await setUp();
    await startBeside('2.0.0');
    await clock.pass(3_000);
    for (const change of [activate, () => call('rollback')]) {
      restart.mockImplementationOnce(nothing);
      await change();
      expect(await report()).toMatchObject({ state: 'starting', reason: 'the traffic is about to move' });
      expect(await seen()).toEqual(['healthy', 'in']);
      await start();
      expect(await seen()).toEqual(['healthy', 'in']);
      expect(await report()).toMatchObject({ state: 'healthy', healthyForMs: 0 });
      if (change === activate) await expect(commit()).rejects.toMatchObject({ code: 'refused' });
    }
  });

  it('has its last check in the evidence, and tells the guard when it turns unhealthy on trial', async () => {
    const { startBeside, activate, report, failing, host, clock, node } = await setUp();
    await startBeside('2.0.0');
    failing.add(host.beside()?.port);
    await clock.pass(1_000);
    await node.call('shop', 'stopBeside', { updateId: 'd-2.0.0', epoch: 2, cause: 'healthy-deadline' });
    const after = await report();
    expect(after.beside).toBeUndefined();
    expect(after.lastBeside).toMatchObject({ lastCheck: 'HTTP status 500', excuse: null });
    failing.clear();
    await startBeside('3.0.0');
    await activate();
    failing.add(host.process()?.port);
    await clock.pass(1_000);
    expect(host.note.mock.lastCall?.[1]).toMatchObject({ healthy: false, turnedUnhealthy: true });
  });

  it('is not given up for one timeout, at the switch or on trial', async () => {
    const { startBeside, activate, probe, host, clock, commit } = await setUp();
    await startBeside('2.0.0');
    probe.mockResolvedValueOnce(noResponse);
    await expect(activate()).rejects.toMatchObject({ code: 'unavailable' });
    await activate();
    probe.mockResolvedValue(noResponse);
    await clock.pass(3_000);
    probe.mockResolvedValue(passed);
    await clock.pass(3_000);
    expect(host.note.mock.calls.filter(([, note]) => note.turnedUnhealthy)).toEqual([]);
    await commit();
  });

  it('is checked six times a minute in a long pause, and is not looked for once it has ended', async () => {
    const { startBeside, call, clock, probe, host } = await setUp();
    await startBeside('2.0.0');
    await clock.pass(120_000);
    probe.mockClear();
    await clock.pass(60_000);
    expect(probe.mock.calls.length).toBeGreaterThanOrEqual(10);
    expect(probe.mock.calls.length).toBeLessThanOrEqual(14);
    await call('stopBeside');
    await clock.pass(5_000);
    for (const read of [host.beside, host.proxy.site]) read.mockClear();
    await clock.pass(60_000);
    expect([...host.beside.mock.calls, ...host.proxy.site.mock.calls]).toEqual([]);
  });
});

describe('a side-by-side deployment', () => {
  it('checks the new process as soon as its port opens, with one request', async () => {
    const { startBeside, host, clock, node, probe, isPortOpen } = await setUp();
    host.listener.mockImplementation(async (_, port) => ({
      owner: port === host.process()?.port || (await isPortOpen()) ? 'service' : 'nobody',
      ownPorts: [],
    }));
    await startBeside('2.0.0');
    await clock.pass(30);
    probe.mockClear();
    isPortOpen.mockResolvedValue(true);
    await clock.pass(25);
    expect(node.summaries().shop?.beside?.state).toBe('healthy');
    isPortOpen.mockClear();
    await clock.pass(200);
    expect([probe.mock.calls.length, isPortOpen.mock.calls.length]).toEqual([1, 0]);
  });

  it('checks a process that restarts in place as soon as its port opens', async () => {
    const { guard, host, clock, node, isPortOpen } = await setUp();
    host.listener.mockImplementation(async () => ({
      owner: (await isPortOpen()) ? 'service' : 'nobody',
      ownPorts: [],
    }));
    const release = addServiceRelease(guard.base, {
      v: 2,
      version: '2.0.0',
      domain: ['shop.test'],
      port: null,
      health: http,
    });
    const fenced = { updateId: 'd-2.0.0', epoch: 2 };
    await node.call('shop', 'hold', { ...fenced, held: true });
    await node.call('shop', 'activate', { ...fenced, ...limits, release });
    await clock.pass(1_030);
    expect(node.summaries().shop?.state).toBe('starting');
    isPortOpen.mockResolvedValue(true);
    await clock.pass(25);
    expect(node.summaries().shop?.state).toBe('healthy');
  });

  it('does not check more often because a port is open that the check does not use', async () => {
    const { startBeside, host, clock, isPortOpen } = await setUp();
    host.listener.mockResolvedValue({ owner: 'nobody', ownPorts: [] });
    isPortOpen.mockResolvedValue(true);
    await startBeside('2.0.0');
    host.listener.mockClear();
    await clock.pass(1_000);
    expect(host.listener.mock.calls.length).toBeLessThanOrEqual(6);
  });

  it('begins the soak as soon as the guard has recorded the switch', async () => {
    const { startBeside, activate, report, clock, restart, start } = await setUp();
    await startBeside('2.0.0');
    restart.mockImplementationOnce(nothing);
    await activate();
    await clock.pass(25);
    await start();
    await clock.pass(2_024);
    expect((await report()).soakLeftMs).toBe(1);
  });

  it('announces the end of the old process at once, although it has announced much before', async () => {
    const { startBeside, activate, commit, call, clock, guard, touch, node, report } = await setUp();
    await startBeside('2.0.0');
    await activate();
    await clock.pass(2_000);
    await commit();
    const stop = vi.spyOn(guard.unit, 'restartReplicas').mockImplementationOnce(nothing);
    await call('stopBeside');
    expect((await report()).beside).toMatchObject({ ending: true, stopping: true });
    await clock.pass(60);
    touch.mockClear();
    await guard.unit.restartReplicas?.(stop.mock.lastCall?.[0] ?? []);
    await clock.pass(25);
    expect([node.summaries().shop?.beside, touch.mock.calls.length]).toEqual([undefined, 1]);
  });
});

describe('an old process that has been told to stop', () => {
  async function withOldProcess() {
    const all = await setUp({ stopMs: 5_000 });
    await all.startBeside('2.0.0');
    await all.activate();
    await all.clock.pass(2_000);
    await all.commit();
    vi.spyOn(all.guard.unit, 'restartReplicas').mockImplementation(nothing);
    await all.call('stopBeside');
    return { ...all, state: () => all.node.summaries().shop?.oldProcess?.state };
  }

  it('delays a one-off command until it counts as stuck, however often its stop is repeated', async () => {
    const { clock, call, state, host, report } = await withOldProcess();
    const request = vi.fn(() => new Promise<void>(() => {}));
    const run = createOneOffs({ nodeId: 'n1', clock, report, host: { ...host, request, runSocket: () => '' } });
    void run({ service: 'shop', argv: ['true'] }, { signal: new AbortController().signal } as never);
    await clock.pass(19_000);
    await call('stopBeside');
    expect([state(), request.mock.calls.length]).toEqual(['stopping', 0]);
    await clock.pass(2_000);
    expect([state(), request.mock.calls.length]).toEqual(['stuck', 1]);
  });

  it('is reported for ten minutes after its kill', async () => {
    const { clock, guard, state } = await withOldProcess();
    const slot = readBeside(guard)?.slot ?? '';
    afterExit(guard, { how: 'requested', exitCode: null, signal: 'SIGKILL', timedOut: true }, slot);
    beforeReplicaStart(guard, slot);
    await clock.pass(590_000);
    expect(state()).toBe('killed');
    await clock.pass(30_000);
    expect(state()).toBeUndefined();
  });
});

describe('an instance with a domain', () => {
  it("is checked as the proxy reaches it: on 127.0.0.1, in its slot, with the site's first domain", async () => {
    const { probe, site, node, clock, host } = await setUp();
    expect(probe.mock.lastCall?.[0]).toMatchObject({
      host: '127.0.0.1',
      isExact: true,
      headers: { Host: 'shop.test' },
    });
    expect(host.listener).toHaveBeenLastCalledWith('shop', host.process()?.port, host.process()?.slot);
    site.mockReturnValue({ domains: ['www.test', 'shop.test'], summary: { digest: 'abc' } });
    await node.call('shop', 'peerCertificate', { epoch: 2, peer: { chain: '', ca: '' } });
    expect(node.summaries().shop?.site).toEqual({ digest: 'abc' });
    await clock.pass(12_000);
    expect(probe.mock.lastCall?.[0].headers?.Host).toBe('www.test');
  });

  it.each([{ kind: 'process' }, { kind: 'exec', argv: ['true'] }] satisfies ServiceSpec['health'][])(
    'must accept connections, also with a check of kind $kind',
    async (health) => {
      const { startBeside, report, host } = await setUp({ health });
      host.listener.mockResolvedValue({ owner: 'nobody', ownPorts: [] });
      await startBeside('2.0.0');
      expect((await report()).beside).toMatchObject({
        state: 'starting',
        reason: expect.stringMatching(/^nothing listens/),
      });
    },
  );

  it('is reported as exposed if other machines can reach it, and may return to loopback', async () => {
    const { startBeside, activate, commit, report, reachOf, clock, node } = await setUp();
    for (const [version, reach, exposed] of [
      ['2.0.0', 'outside', true],
      ['3.0.0', 'loopback', undefined],
    ] as const) {
      reachOf.mockReturnValue(reach);
      await startBeside(version);
      await activate();
      await clock.pass(3_000);
      expect((await report()).loopbackOnly).toBeUndefined();
      expect(node.summaries().shop?.exposed).toBe(exposed);
      await commit();
    }
  });

  it('reports the ports of a private service that the firewall does not close', async () => {
    const { report, reachOf, clock, host } = await setUp({ access: { allow: ['203.0.113.7/32'] } });
    const openPortsWith = async (state: string, further = 'no-rule'): Promise<unknown> => {
      Object.assign(host, { firewall: (_: string, port: number) => (port === 9464 ? further : state) });
      await clock.pass(330_000);
      return (await report()).openPorts;
    };
    reachOf.mockReturnValue('outside');
    for (const cause of ['off', 'failed'])
      expect(await openPortsWith(cause)).toEqual({ ports: [host.process()?.port], cause });
    expect(await openPortsWith('closed')).toBeUndefined();
    host.listener.mockResolvedValue({ owner: 'service', ownPorts: [4001, 4002, 9464] });
    expect(await openPortsWith('closed')).toEqual({ ports: [9464], cause: 'own' });
    expect(await openPortsWith('closed', 'public')).toBeUndefined();
  });
});

it('a trial in place has not started while the old process is still stopping in its slot', async () => {
  const { startBeside, call, guard, node, report, host } = await setUp();
  await startBeside('2.0.0');
  const { release = '' } = host.beside() ?? {};
  await call('stopBeside');
  const { restartReplicas } = guard.unit;
  guard.unit.restartReplicas = nothing;
  const fenced = { updateId: 'd-2.0.0', epoch: 2 };
  await node.call('shop', 'hold', { ...fenced, held: true });
  await node.call('shop', 'activate', { ...fenced, ...limits, release });
  expect((await report()).hasOldReplica).toBe(true);
  await restartReplicas?.([host.process()?.slot ?? '']);
  expect((await report()).hasOldReplica).toBeUndefined();
});

describe('the further ports of the process that serves', () => {
  /** Version 2 is healthy beside version 1. */
  async function withPorts(ofOld: number[], ofNew: number[], spec: Partial<ServiceSpec> = {}) {
    const all = await setUp(spec);
    const { slot: serving } = all.host.process() ?? {};
    const furtherPorts: ServiceHost['furtherPorts'] = async (_, { slot }) => (slot === serving ? ofOld : ofNew);
    Object.assign(all.host, { furtherPorts });
    await all.startBeside('2.0.0');
    return { ...all, lacked: async () => (await all.report()).lackedPorts?.ports };
  }

  it.for<[number[], number[], number[] | undefined]>([
    [[41_000], [], [41_000]],
    [[9000], [9000], undefined],
    [[9000], [41_000], undefined],
    [[9000, 9100], [9100], [9000]],
    [[9000, 41_000], [42_000], [9000, 41_000]],
    [[], [9000], undefined],
  ])('%j beside %j: the new process lacks %j', async ([ofOld, ofNew, ports]) => {
    expect(await (await withPorts(ofOld, ofNew)).lacked()).toEqual(ports);
  });

  it('are compared until the new process has them, whatever the old one opens afterwards', async () => {
    const [ofOld, ofNew]: [number[], number[]] = [[41_000], []];
    const { lacked, clock } = await withPorts(ofOld, ofNew);
    ofNew.push(42_000);
    await clock.pass(1_000);
    expect(await lacked()).toBeUndefined();
    ofOld.push(43_000);
    await clock.pass(1_000);
    expect(await lacked()).toBeUndefined();
  });

  it('are still reported when the new process has been stopped', async () => {
    const { lacked, call, report } = await withPorts([9000], []);
    await call('stopBeside');
    expect([(await report()).beside, await lacked()]).toEqual([undefined, [9000]]);
  });

  it('do not count for an image with its own network', async () => {
    const { host, guard } = await withPorts([9000], []);
    const process = host.process();
    const beside = { process: host.beside(), spec: {} };
    const own = { network: { port: 80 } };
    for (const facts of [
      { spec: own, beside },
      { spec: {}, beside: { ...beside, spec: own } },
      { spec: {}, beside },
    ]) {
      const comparison = createPortComparison(host as ServiceHost, guard.service);
      await comparison.update({ process, ...facts } as DiskFacts, true);
      expect(comparison.report()?.ports).toEqual(facts.spec === own || facts.beside.spec === own ? undefined : [9000]);
    }
  });
});

describe('failed requests', () => {
  /** Version 1 has failed 1 of 1,000 requests in web.2, and version 2 is healthy in web.1. The watcher runs. */
  async function withTraffic() {
    const all = await setUp({ readyMs: 2_000 });
    const { guard, counters, site, clock, end } = all;
    const serve = async (upstream: Upstream, requests: number, failures: number): Promise<void> => {
      const sum = addTallies(counters.w1?.[upstream] ?? noRequests, { requests, failures });
      counters.w1 = { ...counters.w1, [upstream]: sum };
      await clock.pass(1_500);
    };
    site.mockReturnValue({ domains: ['shop.test'], summary: { digest: 'abc' } });
    guard.unit.proxy = { route: nothing, openRequests: async () => 0, counters: async () => structuredClone(counters) };
    guard.unit.watch = async () => void clock.sleep(1).then(() => watchTrial(guard, { signal: end.signal }));
    await all.startBeside('2.0.0');
    await serve('web.2', 1_000, 1);
    return { ...all, serve };
  }

  it('are compared with the hour of other hosts if the leader sends it', async () => {
    const { activate, report } = await withTraffic();
    const usual = { requests: 500, failures: 50, abandoned: 7, waiting: 3 };
    await activate(undefined, { judge: true, usual });
    expect((await report()).requests?.before).toEqual(usual);
  });

  it("are compared with the previous release's last hour, and that release's own failures show an outage", async () => {
    const { activate, serve, report, node } = await withTraffic();
    await activate(undefined, { judge: true });
    await serve('web.1', 100, 20);
    expect((await report()).lastRollback?.why).toBe('20 of 100 requests got 5xx (20 %; 1.0.0: 0.1 %)');
    expect(node.summaries().shop?.outageIn).toBeUndefined();
    await serve('web.2', 100, 20);
    expect(await report()).toMatchObject({ requestsAfter: { requests: 100, failures: 20 }, outageIn: 'd-2.0.0' });
    expect(node.summaries().shop?.outageIn).toBe('d-2.0.0');
  });

  it('a share needs a passed check, survives one failed check, and ends with the second', async () => {
    const { node, host, failing, probe, report, clock } = await withTraffic();
    const { incarnation = '', port } = host.beside() ?? {};
    const share = () => node.call('shop', 'share', { updateId: 'd-2.0.0', epoch: 2, incarnation, percent: 10 });
    failing.add(port);
    await expect(share()).rejects.toMatchObject({ code: 'refused' });
    failing.clear();
    await share();
    await clock.pass(35_000);
    probe.mockImplementation(async (asked) => (asked.port === port && failing.delete(port) ? httpStatus(500) : passed));
    failing.add(port);
    await clock.pass(2_000);
    expect([failing.size, (await report()).beside]).toMatchObject([0, { state: 'healthy', share: 10 }]);
    probe.mockImplementation(async (asked) => (asked.port === port ? httpStatus(500) : passed));
    await clock.pass(3_000);
    expect((await report()).lastBeside).toMatchObject({ cause: 'unhealthy', lastCheck: 'HTTP status 500' });
  });
});
