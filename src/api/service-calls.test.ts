/** Tests the calls about services against real gRPC servers: rights, audit entries, failover and older nodes. */
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest';
import { auditInMemory } from '../../test/support/audit.ts';
import { shopSpec } from '../../test/support/fake-services.ts';
import { createFixture, type Fixture, fakeReport, leading, tlsFor } from '../../test/support/grpc-fixture.ts';
import type { AuditEvent } from '../agent/audit/line.ts';
import { fakeStatus } from '../client/testing/documents.ts';
import { fakeDeployment, fakeServiceDetail, fakeServices } from '../client/testing/services.ts';
import { ClusterError } from '../errors.ts';
import type { BuildOrder } from '../ports/builds.ts';
import { listCapability } from '../release/exchange.ts';
import type { InstanceCommand, InstanceCommands, ServiceAgent } from '../services/messages.ts';
import { createKeyPair, sealSecret } from '../services/secrets/seal.ts';
import { GrpcClientPool } from './client-pool.ts';
import { createControlClient } from './control-client.ts';
import type { Role } from './identity.ts';
import type { NodeServices } from './node-services.ts';
import { loadProto } from './proto.ts';
import { openTransferPipe } from './transfer-client.ts';

const usual = { requests: 9, failures: 1, cut: 2, clientErrors: 3, abandoned: 4, waiting: 5 };
const proto = loadProto();
const hash = 'a'.repeat(64);
const deploy = { service: 'shop', action: 'deploy', release: hash, by: '' } as const;
const recipe = { script: 'make PASSWORD=hunter2', secrets: ['TOKEN'], timeoutMs: 1 };
const build = { spec: shopSpec('1', { v: 2 }), recipe, source: hash };
const finished = { service: 'shop', id: hash.slice(0, 16), nodeId: 'n1' };
const fence = { updateId: fakeDeployment().id, epoch: 3 };
const { publicKey } = createKeyPair();
const secret = sealSecret('shop', 'TOKEN', 'x'.repeat(30_000), [publicKey]);
const setSecret = { service: 'shop', action: 'secrets' as const, secrets: { set: [secret], remove: ['OLD'] }, by: '' };
const channel = { connectTimeoutMs: 30_000 };
const nodeServices: NodeServices = {
  agent: { call: (async (_, command) => (command === 'report' ? fakeReport : null)) as ServiceAgent['call'] },
  logs: async () => ({ lines: [], cursor: '', more: false }),
  diskUsage: async () => [],
  reboot: async () => ({ bootId: '' }),
  run: async () => 0,
  build: () => expect.unreachable(),
  admitMove: () => expect.unreachable(),
  exists: async (service) => service === 'shop',
  mayFetch: async (_, service) => service === 'shop',
  serveTransfer: async () => ({ exitCode: 0, stderr: '' }),
  finishPush: async () => {},
};

let fixture: Fixture;
const closers: (() => void)[] = [];
beforeAll(async () => {
  fixture = await createFixture();
}, 120_000);
afterAll(async () => {
  for (const close of closers) close();
  await fixture.close();
});

async function serve(options: Parameters<Fixture['serve']>[0] = {}): Promise<string> {
  const control = { status: async () => fakeStatus() };
  const services = fakeServices({ finishBuild: async () => ({ release: hash }) });
  return (await fixture.serve({ control, services, nodeServices, ...options })).address;
}

async function as(role: Role, address: string, ...others: string[]) {
  const tls = await tlsFor(fixture.ca, role, 'ann');
  const { services, close } = createControlClient({ addresses: [address, ...others], tls, proto, channel });
  const pool = new GrpcClientPool({ tls, proto, channel });
  closers.push(close, () => pool.closeAll());
  const transfer = async (direction: 'push' | 'pull', service: string) => {
    const request = {
      direction,
      hash,
      service,
      capabilities: listCapability,
      proto,
      channel: { ...channel, nodes: ['n1'] },
    };
    const pipe = await openTransferPipe(address, tls, request);
    pipe.output.resume();
    return pipe.end;
  };
  const logs = () => pool.getConnection(address, 'n1').serviceLogs({ service: 'shop', limit: 10 });
  return { services, pool, transfer, logs, agent: pool.serviceAgents({ nodeId: 'n1', address }) };
}

describe('permissions for services', () => {
  it.each([
    [
      'operator',
      'list show create build finish plan deploy stop remove logs push pushNew pull pullOther secrets setSecret recipients labels label',
    ],
    ['deployer', 'list show build finish plan deploy stop logs push pull pullOther secrets labels'],
    ['app-deployer', 'list show build finish plan deploy logs push'],
    ['viewer', 'list show labels'],
    ['node', 'list show pull report command'],
  ] as const)('role %s may only: %s', async (role, expected) => {
    const { services, transfer, logs, agent } = await as(role, await serve());
    const calls = {
      list: services.list,
      show: () => services.show('shop'),
      create: () => services.create('shop', ''),
      build: () => services.admitBuild(build),
      finish: () => services.finishBuild(finished),
      plan: () => services.plan(deploy),
      deploy: () => services.start(deploy),
      stop: () => services.start({ ...deploy, action: 'stop' }),
      remove: () => services.start({ ...deploy, action: 'remove', isOperator: true }),
      logs,
      push: () => transfer('push', 'shop'),
      pushNew: () => transfer('push', 'blog'),
      pull: () => transfer('pull', 'shop'),
      pullOther: () => transfer('pull', 'blog'),
      report: () => agent.call('shop', 'report', {}),
      command: () => agent.call('shop', 'rollback', fence),
      secrets: () => services.secrets('shop'),
      setSecret: () => services.start(setSecret),
      recipients: () => services.recipients('shop'),
      labels: services.labels,
      label: () => services.label('n1', { zone: 'b' }),
    };
    const allowed: string[] = [];
    for (const [name, call] of Object.entries<() => Promise<unknown>>(calls)) {
      await call().then(
        () => allowed.push(name),
        (error) => expect(error, name).toMatchObject({ code: 'denied' }),
      );
    }
    expect(allowed.join(' ')).toBe(expected);
  });

  it("the certificate decides the caller's name and role", async () => {
    const start = vi.fn(async () => fakeDeployment());
    const { services } = await as('deployer', await serve({ services: { start } }));
    expect(await services.start({ ...deploy, by: 'root', isOperator: true })).toEqual(fakeDeployment());
    expect(start).toHaveBeenCalledWith({ ...deploy, by: 'deployer/ann (as root)', isOperator: false });
  });

  it.each([
    ['viewer', []],
    ['deployer', ['secret']],
  ] as const)("a %s sees %j of the application's output", async (role, evidence) => {
    const detail = fakeServiceDetail();
    for (const row of detail.releases) {
      row.failure = {
        nodeId: 'n1',
        kind: 'start',
        phase: 'trial',
        seen: '',
        wanted: '',
        next: '',
        evidence: ['secret'],
      };
    }
    const { services } = await as(role, await serve({ services: { show: async () => detail } }));
    expect((await services.show('shop')).releases[0]?.failure?.evidence).toEqual(evidence);
  });
});

it('every change of a service is audited, and a report costs no entry and no lookup of the leader', async () => {
  const events: AuditEvent[] = [];
  const now = vi.fn(leading.callers.now);
  const address = await serve({
    audit: auditInMemory(events),
    rights: { ...leading, callers: { ...leading.callers, now } },
  });
  const { agent } = await as('node', address);
  expect(await agent.call('shop', 'report', {})).toEqual(fakeReport);
  expect([events, now.mock.calls]).toEqual([[], []]);
  const { services, transfer } = await as('operator', address);
  await services.create('shop', '');
  await transfer('push', 'shop');
  await services.start(deploy);
  await agent.call('shop', 'rollback', fence);
  expect(events.filter(({ outcome }) => outcome === 'done').map(({ what }) => what)).toEqual([
    'service shop: create',
    `service shop: push of ${hash}`,
    `service shop: deploy ${hash}, by unknown`,
    `service shop: rollback ${JSON.stringify(fence)}`,
  ]);
});

it("the certificate decides whether a build is an operator's, and the audit log does not get its script", async () => {
  const events: AuditEvent[] = [];
  const admitBuild = vi.fn(async () => ({ ticket: { id: finished.id, node: { nodeId: 'n1', address: 'n1:1' } } }));
  const address = await serve({ audit: auditInMemory(events), services: fakeServices({ admitBuild }) });
  const { services } = await as('deployer', address);
  await services.admitBuild({ ...build, rebuild: true, isOperator: true });
  expect(admitBuild).toHaveBeenLastCalledWith({ ...build, rebuild: true, isOperator: false });
  expect(events.at(-1)?.what).toBe(`service shop: rebuild of the source ${hash}, with the secrets TOKEN`);
  for (const invalid of [
    { spec: shopSpec('1') },
    { spec: shopSpec('1', { v: 2, built: { arch: 'x64' } }) },
    { recipe: { ...recipe, output: '../other' } },
    { recipe: { ...recipe, script: 'a\0b' } },
    { recipe: { secrets: [], timeoutMs: 1 } },
    { recipe: { ...recipe, network: false } },
    { source: 'HEAD' },
  ])
    await expect(services.admitBuild({ ...build, ...invalid })).rejects.toMatchObject({ code: 'usage' });
  expect(admitBuild).toHaveBeenCalledOnce();
});

it('secrets, labels and answers arrive unchanged, and the audit log has only the names of secrets', async () => {
  const events: AuditEvent[] = [];
  const start = vi.fn(async () => fakeDeployment());
  const recipients = vi.fn(async () => [{ nodeId: 'n1', publicKey }]);
  const address = await serve({ audit: auditInMemory(events), services: fakeServices({ start, recipients }) });
  const { services } = await as('operator', address);
  const hosts = { names: [], roles: [], labels: [{ zone: 'b' }] };
  expect(await services.recipients('shop', hosts)).toEqual([{ nodeId: 'n1', publicKey }]);
  expect(recipients).toHaveBeenCalledWith('shop', hosts);
  expect(await services.label('n1', { zone: 'b', old: null })).toEqual({ zone: 'b' });
  await expect(services.label('n1', { 'a b': 'c' })).rejects.toMatchObject({ code: 'usage' });
  for (const request of [
    setSecret,
    { service: 'shop', action: 'deploy', options: { answer: 'done' }, by: '' },
    { service: 'shop', action: 'remove', options: { keepData: true }, by: '' },
  ] as const) {
    await services.start(request);
    expect(start).toHaveBeenLastCalledWith({ ...request, by: 'operator/ann', isOperator: true });
  }
  expect(events.filter(({ outcome }) => outcome === 'done').map(({ what }) => what)).toEqual([
    'label n1 {"zone":"b","old":null}',
    'service shop: secrets {"set":["TOKEN"],"remove":["OLD"]}, by unknown',
    'service shop: deploy, by unknown {"answer":"done"}',
    'service shop: remove, by unknown {"keepData":true}',
  ]);
});

it("the leader's commands and their results lose no field, and the audit log gets no ciphertext", async () => {
  const revision = 'b'.repeat(32);
  const sealed = { revision, secrets: [secret] };
  const kind = 'releaseCommand';
  const key = secret.keys[publicKey] ?? '';
  // A new optional field does not compile until it is added here.
  type Sample<C extends InstanceCommand> = [
    Required<InstanceCommands[C]['request']>,
    Required<InstanceCommands[C]['result']>,
  ];
  const chain = '-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n';
  const order: Required<BuildOrder> = {
    id: hash.slice(0, 16),
    spec: shopSpec('1', { v: 2, built: { arch: 'x64', output: 'dist', node: true } }),
    rebuild: true,
    recipe: {
      install: { script: 'npm ci', inputs: ['prisma'] },
      script: 'make PASSWORD=hunter2',
      output: 'dist',
      node: '22',
      secrets: ['TOKEN'],
      timeoutMs: 1,
      memoryBytes: 1,
    },
    source: hash,
    hosts: [{ nodeId: 'n1', arch: 'x64', node: '22.1.0', python: '3.13.5', libc: '2.41' }],
    bytesMax: 1,
  };
  const samples: { [C in Exclude<InstanceCommand, 'inspect'>]: Sample<C> } = {
    report: [
      {},
      {
        hasOldReplica: true,
        unanswered: 'no response within 5s',
        crashExcuse: 'the disk is full',
        crashFacts: {
          diskFull: true,
          surroundings: { atMs: 9.5, databases: [{ kind: 'redis', wasUsed: true, readyMs: 8, sinceMs: 1 }] },
        },
        trialFacts: { atMs: 2, crashes: 0, trial: { readyMs: 8, startedAtMs: null, lastCheck: null } },
        smoke: { updateId: 'd', state: 'running' },
        rebooting: true,
        mayAskForHold: true,
        ...fakeReport,
        web: 'healthy',
        member: { status: { leader: true, caughtUp: true }, problem: '', caughtUpForMs: 5, behindForMs: 0 },
        floor: '3.5',
        sealed: { move: 'a'.repeat(16), to: 'n2' },
        heldRequests: { series: 'a1', total: 9, failed: 1 },
        requests: { seen: { requests: 212, failures: 41 }, before: { requests: 1000, failures: 1 } },
        requestsAfter: { requests: 20, failures: 0 },
        undecided: 12,
        startsAtBoot: true,
        localRollback: fence.updateId,
        passingSince: 5,
        outageIn: 'd1',
        loopbackOnly: true,
        soakLeftMs: 5,
        exposed: true,
        oldProcess: { state: 'stopping', stopMs: 30_000 },
        openPorts: { ports: [12_000], cause: 'off' },
        furtherPorts: [9000],
        lackedPorts: { release: hash, ports: [9000] },
        signs: { whyCode: 'exit', silentPort: { port: 80, others: [8080] } },
        failedSteps: { evidence: ['seteuid: Invalid argument'] },
        survivedSteps: { evidence: ['harmless chown /srv'] },
        beside: {
          release: hash,
          secrets: '',
          updateId: 'd1',
          incarnation: 'i',
          state: 'healthy',
          reason: '',
          forMs: 5,
          crashes: 0,
          ending: true,
        },
        lastBeside: {
          updateId: 'd1',
          release: hash,
          knownGood: hash,
          cause: 'boots',
          why: '',
          exitCode: 1,
          signal: null,
          logTail: [],
          at: '',
          excuse: null,
          starts: 3,
          lastCheck: '',
        },
        staging: { files: 1, filesTotal: 2, bytes: 3, bytesTotal: 4 },
        changed: [{ release: fakeReport.installed, why: 'server.js' }],
        rotation: { state: 'draining', forMs: 1.5, listens: true, asked: true },
        secrets: { installed: revision, running: '', committed: '' },
        adopted: { unit: 'shop.service', code: '/srv', user: 'www', asRoot: true, original: hash, bypassed: 'edited' },
      },
    ],
    facts: [
      {
        ports: [8123],
        requires: ['A'],
        envNames: ['B'],
        nextKept: { paths: ['storage'], workdir: '/app' },
        withData: false,
        withProxy: true,
        localCopies: 'measure',
        withReachablePorts: true,
        withLastingRequests: true,
        withImage: { retryAfterMs: 0 },
        packages: ['libvips42'],
        nextData: { directories: [{ path: 'db', place: '/app/db' }], workdir: '/app', homes: { web: '/root' } },
        replacedBy: hash,
        reach: { host: '10.0.0.2', port: 7443 },
      },
      {
        reachablePorts: [2222],
        overlays: {
          hasData: true,
          left: [{ path: 'data', isListable: true, count: 2, hasDatabase: true, replacesCode: false }],
          leftInherited: ['/srv'],
        },
        lastingRequests: { count: 2, stopMs: 30_000 },
        takenPorts: [8123],
        unreachable: 'no answer',
        overridden: ['B'],
        missing: [],
        envFile: '',
        envProblem: '',
        assignsPorts: true,
        diskAvailableBytes: 1,
        data: ['/uploads'],
        dataMounts: ['/uploads'],
        asideMounts: ['/replaced/uploads'],
        localCopies: { kept: [], spareBytes: 2, nextBytes: 1 },
        secrets: [['TOKEN', hash]],
        proxyProblem: { seen: 'nginx has port 80', next: 'stop it' },
        memory: { availableBytes: 2, webBytes: 1 },
        stateDirectory: '/state',
        imageProblem: { seen: 'no namespaces', next: 'allow them' },
        hasOldPasta: true,
        missingPackages: ['libvips42'],
        leftData: { paths: ['db'], home: '/root', unchecked: true },
        writable: {
          paths: ['var'],
          workdir: '/app',
          written: { files: ['var/*'], counts: [2], databases: ['var/*'], unsearched: ['var'] },
        },
      },
    ],
    stage: [
      {
        release: hash,
        from: { nodeId: 'n2', address: 'n2:1' },
        timeoutMs: 1,
        builtAt: '2026-01-01T00:00:00.000Z',
        asUpload: true,
      },
      { bytesTransferred: 1 },
    ],
    hold: [{ ...fence, held: true, drainMs: 5000, sharesHost: true }, null],
    requests: [
      { release: hash, forMs: 5, watch: { percent: 5, factor: 3, before: usual } },
      { seen: { requests: 2, failures: 1 }, lastMinute: { requests: 1, failures: 0 }, before: usual },
    ],
    lastResort: [{ epoch: 3, on: true }, null],
    acceptEmptyData: [fence, null],
    startJob: [{ ...fence, kind, release: hash, secrets: '' }, null],
    stopJob: [{ ...fence, kind }, null],
    job: [
      { updateId: fence.updateId, kind },
      {
        state: 'failed',
        why: 'exit code 1',
        whyCode: 'exit',
        lines: ['no'],
        lineCount: 9,
        evidence: ['Error: no'],
        database: { lockWait: null, mostWaiting: 2, invalidIndexes: [], stillRunning: [] },
      },
    ],
    hostKey: [{}, { publicKey }],
    storeSecrets: [{ epoch: 3, sealed }, { missing: ['TOKEN'] }],
    shareSecrets: [{ epoch: 3, sealed, publicKey }, { keys: { TOKEN: key } }],
    activate: [
      {
        ...fence,
        release: hash,
        leavesOverlays: true,
        sharesHost: true,
        trialMs: 1,
        healthTimeoutMs: 1,
        bootsMax: 3,
        secrets: revision,
        beside: 'i',
        judge: true,
        usual,
        smoke: 'all',
        checkPrivate: true,
        worked: [{ page: '/', status: 200, end: 'whole' }],
      },
      null,
    ],
    startBeside: [
      {
        ...fence,
        release: hash,
        bootsMax: 3,
        secrets: revision,
        fresh: true,
        smoke: 'listed',
        checkPrivate: true,
        worked: [],
      },
      null,
    ],
    stopBeside: [{ ...fence, cause: 'boots' }, null],
    share: [{ ...fence, incarnation: 'i', percent: 10, judge: true, usual }, null],
    site: [
      {
        epoch: 3,
        site: {
          digest: hash.slice(0, 16),
          domains: ['shop.test'],
          forwardTo: [],
          acceptFrom: [],
          certificates: [{ domain: 'shop.test', id: hash, chain, key: secret }],
          challenges: [],
        },
      },
      { missing: ['shop.test'], peerKey: 'PEM', closed: 'no secret' },
    ],
    shareCertificates: [{ epoch: 3, publicKey }, { keys: { [hash]: key } }],
    peerCertificate: [{ epoch: 3, peer: { chain, ca: chain } }, null],
    commit: [{ ...fence, incarnation: 'i' }, null],
    rollback: [fence, null],
    operate: [{ ...fence, action: 'restart', process: 'worker', beside: 'i' }, null],
    assign: [
      {
        onlyWeb: true,
        epoch: 3,
        sequence: 2,
        node: { nodeId: 'n1', role: 'worker', labels: { tier: 'jobs' } },
        singletons: ['beat'],
        members: [{ nodeId: 'n1', host: '10.0.0.1' }],
      },
      { assigned: [3, 2], held: ['beat'] },
    ],
    startRun: [{ epoch: 3, id: hash.slice(0, 16), schedule: 'cleanup', timeoutMs: 1 }, null],
    startSnapshotTask: [{ epoch: 3, id: 'a'.repeat(16), task: { does: 'discard', aside: 'b'.repeat(16) } }, null],
    stopSnapshotTask: [{ epoch: 3, id: 'a'.repeat(16) }, null],
    snapshotTask: [{ id: 'a'.repeat(16) }, { state: 'succeeded', result: { path: '/replaced' } }],
    wake: [{ receivers: 1, senders: 2 }, null],
    publishedFiles: [{ release: hash, paths: ['a.csv', 'b.csv'] }, ['a.csv']],
    digestPaths: [
      { release: hash, paths: ['db'] },
      { digest: hash, missing: [] },
    ],
    shareSnapshotKeys: [
      { epoch: 3, keys: { name: 'keys', box: 'b'.repeat(64), keys: {} }, publicKey: 'p'.repeat(43) },
      { key: 'k'.repeat(107) },
    ],
    stopRun: [{ epoch: 3, id: hash.slice(0, 16) }, null],
    run: [
      { id: hash.slice(0, 16) },
      {
        state: 'failed',
        why: 'not started',
        whyCode: 'not-started',
        durationMs: 0,
        notStarted: true,
        outOfMemory: { cause: 'host' },
      },
    ],
    prepareBuild: [{ epoch: 3, order, secrets: revision }, null],
    pages: [
      { id: 'a', pages: [{ page: '/', patient: true }], calls: ['/'], withinMs: 1 },
      { release: hash, results: [{ status: 500, end: 'whole' }], redirected: '/', done: true },
    ],
    buildResult: [{ id: order.id }, { release: hash, notes: ['A note.'] }],
    member: [
      { release: hash, withOutput: true },
      {
        status: { leader: false, caughtUp: false, mayStop: false, lag: 2 },
        problem: '',
        caughtUpForMs: 0,
        behindForMs: 5,
        neverCaughtUp: true,
        output: ['line'],
      },
    ],
    stepDown: [{ ...fence, to: 'n2', release: hash }, { problem: 'exit code 1' }],
    floor: [{ epoch: 3, below: '3.5' }, null],
    seal: [{ epoch: 3, move: 'a'.repeat(16), to: 'n2' }, null],
    unseal: [{ epoch: 3, move: 'a'.repeat(16) }, null],
    passwords: [{ epoch: 3, step: 'add' }, { holders: ['processes'] }],
    remove: [{ epoch: 3, keepData: true }, null],
  };
  const events: AuditEvent[] = [];
  const call = vi.fn();
  const { agent } = await as('node', await serve({ audit: auditInMemory(events), nodeServices: { agent: { call } } }));
  for (const [command, [request, result]] of Object.entries(samples)) {
    call.mockResolvedValue(result);
    expect(await agent.call('shop', command as InstanceCommand, request)).toEqual(result);
    expect(call).toHaveBeenLastCalledWith('shop', command, request);
  }
  const log = events.map(({ what }) => what).join('\n');
  expect(log).toContain(`storeSecrets {"epoch":3,"revision":"${revision}","names":["TOKEN"]}`);
  for (const absent of [key, secret.box.slice(0, 20), ': job ', 'BEGIN CERTIFICATE', 'hunter2'])
    expect(log).not.toContain(absent);
});

it("a deployment's call survives when an update closes its connection to the node", async () => {
  const address = await serve();
  const { agent, pool } = await as('node', address);
  const pending = agent.call('shop', 'rollback', fence);
  pool.closeConnection(address);
  await expect(pending).resolves.toBeNull();
});

describe('the start of a deployment', () => {
  const failing = (error: ClusterError) => () => Promise.reject(error);
  const lost = new ClusterError('unavailable', 'no answer');

  it('skips an unavailable node and follows the redirect to the leader', async () => {
    const leader = { nodeId: 'n1', address: await serve() };
    const follower = await serve({
      services: { start: failing(new ClusterError('not-leader', 'ask n1', { leader })) },
    });
    const { services } = await as(
      'deployer',
      await serve({ control: { status: failing(lost) }, services: {} }),
      follower,
    );
    await expect(services.start(deploy)).resolves.toMatchObject({ service: 'shop' });
  });

  it('is not repeated after a lost answer', async () => {
    const start = vi.fn(failing(lost));
    const { services } = await as(
      'deployer',
      await serve({ services: { start } }),
      await serve({ services: { start } }),
    );
    await expect(services.start(deploy)).rejects.toMatchObject({
      detail: { next: expect.stringContaining('services show shop') },
    });
    expect(start).toHaveBeenCalledOnce();
  });
});

it('a call that the release of a node lacks is refused, and the error says to upgrade', async () => {
  const { GetDiskUsage: _usage, ...agent } = proto.agent;
  const { GetTraffic: _traffic, ...cluster } = proto.cluster;
  const address = await serve({ proto: { ...proto, agent, cluster } as typeof proto });
  const { services, pool } = await as('operator', address);
  const refusal = { code: 'refused', detail: { next: expect.stringContaining('claudecluster update') } };
  await expect(services.traffic('')).rejects.toMatchObject(refusal);
  await expect(pool.getConnection(address, 'n1').diskUsage()).rejects.toMatchObject(refusal);
});

it.each([
  ['operator', 'allowed'],
  ['deployer', 'denied'],
  ['app-deployer', 'denied'],
] as const)('maintenance of a service that runs as root by role %s is %s', async (role, expected) => {
  const adopted = { unit: 'shop.service', code: '/srv', user: 'root', asRoot: true, original: hash };
  const nodes = fakeServiceDetail().nodes.map((node) => ({ ...node, adopted }));
  const address = await serve({ services: fakeServices({ show: async () => fakeServiceDetail({ nodes }) }) });
  const changed = (await as(role, address)).services.changeMaintenance({ service: 'shop', on: true, by: '' });
  const outcome = await changed.then(
    () => 'allowed',
    (error: ClusterError) => error.code,
  );
  expect(outcome).toBe(expected);
});
