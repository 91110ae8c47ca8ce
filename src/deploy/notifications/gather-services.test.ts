import { expect, it } from 'vitest';
import { steppedClock } from '../../../test/support/stepped-clock.ts';
import { keys } from '../../base/store-keys.ts';
import { append, lastNotifications } from '../../cluster/notifications/outbox.ts';
import { memoryStore } from '../../cluster/testing/memory-store.ts';
import type { UpdateRecord } from '../../cluster/update/record.ts';
import type { DeploymentRecord } from '../model/record.ts';
import type { InstanceView, ServiceView } from '../service-api.ts';
import { createServiceGatherer } from './gather-services.ts';

const outboxState = { update: { id: '', after: 0, ended: true }, told: {}, members: null };
const committed = { outcome: 'committed', endedAt: '2026-01-01T00:00:00Z' };
const recordOf = (id: string, change: object = {}) =>
  ({
    id,
    service: 'shop',
    target: { version: '1.9.0', buildHash: '9' },
    outcome: null,
    endedAt: '',
    failure: null,
    deployment: { action: 'deploy' },
    ...change,
  }) as UpdateRecord;
const instances = (count: number, state: InstanceView['state']) =>
  Array.from({ length: count }, (_, at) => ({ nodeId: `w${at}`, state, healthy: state === 'healthy' }) as InstanceView);

async function setUp() {
  const clock = steppedClock();
  const calls: string[] = [];
  const { store, held } = memoryStore({}, (call) => void (call === 'txn' && calls.push(call)));
  await append(store, null, outboxState, [], '');
  /** `records` has the newest first. */
  const shop = { exists: true, stopped: false, nodes: instances(3, 'healthy'), records: [] as UpdateRecord[] };
  const view = () => ({ ...shop, name: 'shop', deployment: shop.records[0] ?? null }) as unknown as ServiceView;
  const deployments = {
    control: { list: async () => (shop.exists ? [view()] : []) },
    journalOf: () => {
      calls.push('journal');
      return {
        list: async (limit: number) => shop.records.slice(0, limit).map((record) => ({ ...record, nodes: 3 })),
        get: async (id: string) => (shop.records.find((record) => record.id === id) ?? null) as DeploymentRecord | null,
      };
    },
  };
  const journal = { current: async (): Promise<UpdateRecord | null> => null };
  const newLeader = () =>
    createServiceGatherer({ store, journal, deployments, clock, logger: { info: () => undefined } });
  const leadFor = async (ms: number): Promise<void> => {
    const poll = newLeader();
    await poll();
    await clock.pass(ms);
    await poll();
  };
  const sent = async () => (await lastNotifications(store, 500)).toReversed();
  return {
    shop,
    journal,
    held,
    calls,
    newLeader,
    leadFor,
    sent,
    types: async () => (await sent()).map(({ type }) => type),
  };
}

it('a failed deployment is notified once across leaders, without output of the application', async () => {
  const { shop, held, newLeader, leadFor, sent, types } = await setUp();
  shop.records = [recordOf('d-1')];
  await Promise.all([newLeader()(), newLeader()()]);
  const failure = { nodeId: 'w1', kind: 'start', seen: 'SECRET', evidence: ['SECRET'] };
  const deployment = { action: 'deploy', blocked: true };
  shop.records = [recordOf('d-1', { ...committed, outcome: 'reverted', failure, deployment })];
  await leadFor(1);
  await leadFor(1);
  expect(await types()).toEqual(['deployment.started', 'deployment.ended', 'deployment.failed', 'deployment.blocked']);
  expect(JSON.stringify(await sent())).not.toContain('SECRET');
  expect(JSON.parse(held[keys.notices.state] ?? ''), 'what 0.4.0 reads').toEqual({ ...outboxState, next: 5 });
});

it('an instance whose host reboots is reported only after the end of the reboot, and any other one as usual', async () => {
  const { shop, journal, leadFor, sent } = await setUp();
  shop.nodes = instances(2, 'starting').map((one, at) => ({ ...one, ...(at === 0 && { databaseDown: 'stopped' }) }));
  journal.current = async () =>
    recordOf('u-1', { reboot: { accepted: [] }, tasks: [{ nodeId: 'w0', phase: 'trial' }] });
  await leadFor(600_000);
  journal.current = async () => null;
  await leadFor(600_000);
  expect((await sent()).map(({ type, data }) => `${type} ${data.nodeIds}`)).toEqual([
    'service.unhealthy w1',
    'service.database-down w0',
    'service.unhealthy w0',
  ]);
});

it('deployments between two polls are notified, and an idle poll reads no journal and writes nothing', async () => {
  const { shop, calls, leadFor, sent } = await setUp();
  for (let round = 0; round < 15; round += 1) {
    shop.records.unshift(recordOf(`d-${round}-a`, committed), recordOf(`d-${round}-b`, committed));
    await leadFor(1);
  }
  expect(await sent()).toHaveLength(60);
  calls.length = 0;
  await leadFor(1);
  expect(calls).toEqual([]);
});

it('the removal of a service is notified once, and its key is deleted with its history', async () => {
  const { shop, held, leadFor, types } = await setUp();
  shop.records = [recordOf('d-1')];
  await leadFor(1);
  shop.records = [recordOf('d-1', committed)];
  for (const exists of [false, true, false]) {
    shop.exists = exists;
    await leadFor(1);
  }
  expect(await types()).toEqual(['deployment.started', 'deployment.ended']);
  shop.records = [];
  await leadFor(1);
  expect(held[`${keys.notices.services}shop`]).toBeUndefined();
});

it('a thousand instances that stay unhealthy cause one notification, and one more when they recover', async () => {
  const { shop, leadFor, sent, types } = await setUp();
  shop.nodes = instances(1_000, 'unhealthy');
  await leadFor(59_000);
  expect(await types()).toEqual([]);
  for (const state of ['unhealthy', 'offline', 'starting', 'healthy', 'healthy'] as const) {
    shop.nodes = instances(1_000, state);
    await leadFor(60_000);
  }
  expect(await types()).toEqual(['service.unhealthy', 'service.recovered']);
  expect((await sent())[0]?.text).toContain('w9 and 990 more');
});

it.each([
  ['failed', true, ['service.exposed']],
  ['off', true, []],
  ['failed', undefined, []],
] as const)('an open port whose firewall is %s, with internal: %s, notifies %j', async (cause, internal, expected) => {
  const { shop, leadFor, types } = await setUp();
  const nodes = instances(2, 'healthy').map((node) => ({ ...node, openPorts: { ports: [12_000], cause } }));
  Object.assign(shop, { internal, nodes });
  await leadFor(600_000);
  expect(await types()).toEqual(expected);
});

it.each([
  ['service.errors', { errors: { requests: 9, failures: 9 } }],
  ['service.database-down', { databaseDown: 'it has stopped' }],
  ['service.database-outdated', { databaseOutdated: { kind: 'redis' as const, obstacle: 'dpkg', next: 'wait' } }],
  ['service.data-missing', { missingData: { paths: ['/uploads'] } }],
  ['service.redis-down', { redisDown: 'it has stopped' }],
  ['service.data-read-only', { dataFault: { kind: 'read-only' as const, path: '/mnt' } }],
  ['service.data-replaced', { dataFault: { kind: 'replaced' as const, path: '/mnt' } }],
  ['service.stop-failed', { oldProcess: { state: 'killed' as const, stopMs: 30_000 } }],
  ['service.stop-failed', { oldProcess: { state: 'stuck' as const, stopMs: 30_000 } }],
  ['service.data-in-overlay', { overlayData: ['data'] }],
  ['service.write-denied', { writeDenied: true as const }],
  ['service.collation-changed', { collationChanged: true as const }],
  ['service.out-of-memory', { memoryKill: { process: 'web', why: 'out of memory' } }],
  ['service.old-release', { release: { buildHash: '8', version: '1.8.0', gitCommit: '' } }],
])('%s begins and ends once, despite a flap, a silent host and new leaders', async (code, finding) => {
  const { shop, calls, leadFor, types } = await setUp();
  Object.assign(shop, { release: { buildHash: '9', version: '1.9.0' } });
  const [well, silent] = [instances(1_000, 'healthy'), instances(1_000, 'offline')];
  const ill = well.map((node) => ({ ...node, ...finding }));
  calls.length = 0;
  for (const nodes of [ill, well, ill, silent, ill]) {
    shop.nodes = nodes;
    await leadFor(nodes === well ? 29_000 : 600_000);
  }
  expect([await types(), calls]).toEqual([[code], ['txn']]);
  shop.nodes = well;
  await leadFor(30_000);
  shop.nodes = ill;
  await leadFor(600_000);
  shop.exists = false;
  await leadFor(1);
  expect(await types()).toEqual([code, `${code}-ended`, code, `${code}-ended`]);
});

it('a host on an old release gets two minutes to catch up', async () => {
  const { shop, leadFor, types } = await setUp();
  const release = { buildHash: '8', version: '1.8.0', gitCommit: '' };
  const nodes = instances(1, 'healthy').map((node) => ({ ...node, release }));
  Object.assign(shop, { nodes, release: { buildHash: '9', version: '1.9.0' } });
  await leadFor(119_000);
  expect(await types()).toEqual([]);
  await leadFor(120_000);
  expect(await types()).toEqual(['service.old-release']);
});

it('a stopped service and an offline host are not notified as unhealthy', async () => {
  const { shop, leadFor, types } = await setUp();
  for (const state of ['stopped', 'offline'] as const) {
    Object.assign(shop, { stopped: state === 'stopped', nodes: instances(3, state) });
    await leadFor(60_000);
  }
  expect(await types()).toEqual([]);
});

it('each pause of a deployment is notified once across leaders', async () => {
  const { shop, leadFor, types } = await setUp();
  for (const code of ['health', 'operator', 'operator', 'health', 'operator']) {
    shop.records = [recordOf('d-1', { waiting: { code, what: '', nodeId: 'w0', seen: 'the canary is committed' } })];
    await leadFor(1);
  }
  expect(await types()).toEqual(['deployment.started', 'deployment.action-required', 'deployment.action-required']);
});

it("a straggler's deployment that a user replaced is not notified as failed", async () => {
  const { shop, leadFor, types } = await setUp();
  shop.records = [recordOf('d-1', { ...committed, kind: 'straggler', outcome: 'failed' })];
  await leadFor(1);
  expect(await types()).toEqual(['deployment.started', 'deployment.ended']);
});

it('a bypassed guard is notified once for each reason, across leaders and an absence of the node', async () => {
  const { shop, leadFor, sent } = await setUp();
  const [apt, edit] = [{ bypassed: 'apt' }, { bypassed: 'edit' }];
  for (const adopted of [{}, apt, undefined, apt, edit, {}, edit]) {
    shop.nodes = instances(2, 'healthy').map((node) => ({ ...node, adopted }) as InstanceView);
    await leadFor(1);
  }
  expect((await sent()).map(({ text }) => text)).toEqual(
    ['apt', 'edit', 'edit'].map((why) => `shop was changed outside claudecluster on w0, w1 (w0: ${why})`),
  );
});

it('an afterCommand with an unknown result asks for an operator, and a timed canary does not', async () => {
  const { shop, leadFor, types } = await setUp();
  shop.records = [recordOf('d-1', { waiting: { code: 'operator', atMostMs: 60_000 } })];
  await leadFor(1);
  shop.records = [recordOf('d-1', { ...committed, failure: { nodeId: 'w1', kind: 'job' }, operatorMust: 'answer' })];
  await leadFor(1);
  expect(await types()).toEqual([
    'deployment.started',
    'deployment.ended',
    'deployment.failed',
    'deployment.action-required',
  ]);
});

it('a crash loop is notified once for all hosts, and again after it has ended', async () => {
  const { shop, leadFor, sent } = await setUp();
  const release = { version: '1.0.0', buildHash: '1', gitCommit: '' };
  for (const counts of [[2], [3, 3], [9, 9, 9], [1], [], [4]]) {
    shop.nodes = instances(3, 'healthy').map((node, at) => {
      const restarts = counts[at] ?? 0;
      const crashes = { restarts, lastCrash: 'exit code 1', ...(restarts >= 3 && { crashLoop: true as const }) };
      return { ...node, release, ...(restarts > 0 && crashes) };
    });
    await leadFor(1);
  }
  expect(await sent()).toMatchObject([
    {
      type: 'service.crash-loop',
      text: expect.stringContaining('shop 1.0.0 keeps crashing on w0, w1 (w0: 3 restarts'),
    },
    { type: 'service.crash-loop', data: { nodeIds: 'w0' } },
  ]);
});

it('damage is notified once for each host, without names of files, and again after a repair', async () => {
  const { shop, leadFor, sent } = await setUp();
  for (const count of [1, 1, 2, 0, 1]) {
    const damage = { damaged: ['1'], damage: 'SECRET' };
    shop.nodes = instances(3, 'healthy').map((node, at) => ({ ...node, ...(at < count && damage) }));
    await leadFor(1);
  }
  expect(await sent()).toMatchObject(
    ['w0', 'w1', 'w0'].map((nodeIds) => ({ type: 'service.damaged', data: { nodeIds } })),
  );
  expect(JSON.stringify(await sent())).not.toContain('SECRET');
});

it('a singleton whose host stays silent is notified once across leaders, and so is the end of that', async () => {
  const { shop, leadFor, sent, types } = await setUp();
  const setBeat = (nodeId: string, state: string) =>
    Object.assign(shop, { singletons: [{ name: 'beat', nodeId, state }] });
  setBeat('w1', 'unknown');
  await leadFor(10_000);
  expect(await types()).toEqual([]);
  await leadFor(30_000);
  await leadFor(30_000);
  setBeat('w2', 'healthy');
  await leadFor(1);
  expect(await sent()).toMatchObject([
    { type: 'service.singleton-unknown', text: expect.stringContaining('nodes remove w1'), data: { process: 'beat' } },
    { type: 'service.singleton-known', text: 'the state of beat of shop is known again: it is healthy on w2' },
  ]);
  setBeat('w2', 'unknown');
  await leadFor(30_000);
  await leadFor(30_000);
  Object.assign(shop, { singletons: [] });
  await leadFor(1);
  expect((await sent()).at(-1)?.text).toContain('may run it until it returns');
});

it.each([
  ['web', 'connection refused', 'web: connection refused'],
  ['worker', 'worker.2: exit code 1', 'worker.2: exit code 1'],
])('the notification about an unhealthy instance names the process %s', async (name, reason, shown) => {
  const { shop, leadFor, sent } = await setUp();
  const processes = [{ name, state: 'unhealthy' as const, count: 1, healthy: 0 }];
  shop.nodes = instances(1, 'unhealthy').map((node) => ({ ...node, reason, processes }));
  await leadFor(60_000);
  expect(await sent()).toMatchObject([{ text: expect.stringContaining(`(w0: ${shown})`), data: { process: name } }]);
});

const quorumOf = (up: number, hasQuorum: boolean | null) => ({
  release: { version: '1.0.0' },
  quorum: { leader: null, members: 3, up, needed: 2, hasQuorum, canLose: 0 },
  nodes: instances(3, 'healthy').map((node, at) => ({ ...node, member: { role: 'unknown', up: at < up } })),
});

it.each([
  [false, 'has'],
  [null, 'may have'],
])(
  'a quorum that is %s without a member up is notified once across leaders, and so is its return',
  async (has, verb) => {
    const { shop, leadFor, sent } = await setUp();
    for (const state of [quorumOf(0, has), quorumOf(1, null), quorumOf(0, has), quorumOf(2, true), quorumOf(3, true)]) {
      Object.assign(shop, state);
      await leadFor(30_000);
    }
    expect(await sent()).toMatchObject([
      {
        type: 'service.quorum-lost',
        text: expect.stringMatching(`^shop ${verb} lost its quorum: 0 of 3 .*Missing: w0`),
      },
      { type: 'service.quorum-back', text: 'shop has its quorum again: 2 of 3 members are up' },
    ]);
  },
);

it.each([
  ['an election', quorumOf(0, false), 29_000],
  ['a stopped service', { ...quorumOf(0, false), stopped: true }, 60_000],
  ['a first deployment', { ...quorumOf(0, false), release: null }, 60_000],
  ['a start', { ...quorumOf(0, false), records: [recordOf('d-1', { action: 'start' })] }, 60_000],
  ['a deployment that adds `quorum`', { ...quorumOf(0, null), records: [recordOf('d-1')] }, 60_000],
  ['a silent majority beside a member that is up', quorumOf(1, null), 60_000],
])('%s is not notified as a lost quorum', async (_, state, forMs) => {
  const { shop, leadFor, types } = await setUp();
  Object.assign(shop, state);
  await leadFor(forMs);
  expect(await types()).not.toContain('service.quorum-lost');
});

it('a former host that still serves is notified after a minute, and again a week before its certificate expires', async () => {
  const { shop, leadFor, sent } = await setUp();
  const expiresAt = '2026-01-20T00:00:00.000Z';
  Object.assign(shop, { hosts: { names: [], roles: [], labels: [{ zone: 'b' }] } });
  Object.assign(shop.nodes[1] ?? {}, { unplaced: { certificateExpiresAt: expiresAt } });
  await leadFor(59_000);
  expect(await sent()).toEqual([]);
  await leadFor(60_000);
  await leadFor(60_000);
  const text = expect.stringMatching(/expires at 2026-01-20.*nodes label w1 zone=b/);
  expect(await sent()).toMatchObject([{ type: 'service.unplaced', text, data: { nodeIds: 'w1', expiresAt } }]);
  Object.assign(shop.nodes[1] ?? {}, { unplaced: { certificateExpiresAt: '2026-01-05T00:00:00.000Z' } });
  await leadFor(60_000);
  await leadFor(60_000);
  expect(await sent()).toHaveLength(2);
});
