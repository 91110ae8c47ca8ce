/** What the holder of a CI file for `shop`, and of the key of a worker that runs it, can do with each gRPC method. */

import { once } from 'node:events';
import type { MethodDefinition } from '@grpc/grpc-js';
import { afterAll, beforeAll, expect, it, vi } from 'vitest';
import { auditInMemory } from '../../test/support/audit.ts';
import { shopSpec } from '../../test/support/fake-services.ts';
import { createFixture, type Fixture, methodRoles, silentLogger, tlsFor } from '../../test/support/grpc-fixture.ts';
import { systemClock } from '../adapters/system-clock.ts';
import type { AuditEvent } from '../agent/audit/line.ts';
import { createMoveRelay, type MoveRelay } from '../agent/services/commands/move-relay.ts';
import { fakeStatus } from '../client/testing/documents.ts';
import {
  fakeDeployment,
  fakeDomainsView,
  fakeServiceDetail,
  fakeServices,
  fakeServiceView,
  fakeTopView,
  fakeTrafficView,
} from '../client/testing/services.ts';
import { fakeSession } from '../client/testing/world.ts';
import { endpointsOf } from '../cluster/control/endpoints.ts';
import type { ServiceView } from '../deploy/service-api.ts';
import { ClusterError } from '../errors.ts';
import type { Deployment } from '../ports/deployment.ts';
import { listCapability } from '../release/exchange.ts';
import { issueCert } from './ca.ts';
import { type Channel, createChannel } from './channel.ts';
import { fromStatus } from './errors.ts';
import { type Identity, identityOfAltName } from './identity.ts';
import { loadProto } from './proto.ts';
import { createNodeScope, mayUseService, needAction, needControl, topFor } from './service-rights.ts';

const proto = loadProto();
const methods = { ...proto.agent, ...proto.cluster, ...proto.worker } as unknown as Record<
  string,
  MethodDefinition<object, { json: string }>
>;
const buildHash = 'a'.repeat(64);
const own = fakeDeployment().id;
const other = own.replace('shop', 'shop-admin');
const ofSecrets = `${own}5`;
const json = (value: object) => ({ json: JSON.stringify(value) });
const change = (action: string, more = {}) => json({ service: 'shop', action, release: buildHash, by: '', ...more });
const buildId = buildHash.slice(0, 16);
const recipe = { script: 'make', secrets: [], timeoutMs: 1 };
const build = (name: string) => json({ spec: shopSpec('1', { v: 2, name }), recipe, source: buildHash });
const transfer = (direction: string, service = '') => ({
  open: { direction, service, buildHash, ...(service && { rsyncCapabilities: listCapability }) },
});

type Row = [method: string, request: object, allowed: '' | 'ci' | 'worker' | 'ci worker'];
const each = (names: string, allowed: Row[2]): Row[] => names.split(' ').map((name) => [name, {}, allowed]);

const table: Row[] = [
  ...each(
    'ExecuteTask Drain ListChanges ReportInstance CommandInstance CommandReboot PlanUpdate StartUpdate SetQuarantine',
    '',
  ),
  ...each('ApproveNode ChangeMembers ListNotices ChangeNotices CheckCertificate CreateService ApproveDeployment', ''),
  ...each('ListSecrets ListRecipients ListLabels ChangeLabels ChangeDomains ChangeSchedule RunCommand', ''),
  ...each('HealthCheck GetStatus ListUpdates ListReleases Attach Ask', 'worker'),
  ...each('ListDomains ListEndpoints ListTargets SurveyHosts', 'ci'),
  ['ListPublishedFiles', json({ service: 'shop', paths: [] }), 'ci'],
  ['ListPublishedFiles', json({ service: 'shop-admin', paths: [] }), ''],
  ['GetDiskUsage', {}, ''],
  ['ReportTraffic', json({}), ''],
  ['ReportTop', json({}), ''],
  ['GetTop', json({}), ''],
  ['GetTop', json({ service: 'shop' }), 'ci'],
  ['GetTop', json({ service: 'shop-admin' }), ''],
  ['GetTraffic', {}, 'ci'],
  ['GetTraffic', { service: 'shop' }, 'ci'],
  ['GetTraffic', { service: 'shop-admin' }, ''],
  ['ListServices', {}, 'ci worker'],
  ['GetService', { service: 'shop' }, 'ci worker'],
  ['GetService', { service: 'shop-admin' }, 'worker'],
  ['ListSchedules', { service: 'shop' }, 'ci worker'],
  ['ListSchedules', { service: 'shop-admin' }, 'worker'],
  ['GetStaging', { service: 'shop' }, 'ci'],
  ['GetStaging', { service: 'shop-admin' }, ''],
  ['Transfer', transfer('PULL'), 'worker'],
  ['Transfer', transfer('PUSH'), ''],
  ['TransferService', transfer('PUSH', 'shop'), 'ci'],
  ['TransferService', transfer('PULL', 'shop'), 'worker'],
  ['TransferService', transfer('PUSH', 'blog'), ''],
  ['TransferService', transfer('PULL', 'blog'), ''],
  ['ReadServiceLog', json({ service: 'shop', limit: 1 }), 'ci'],
  ['ReadServiceLog', json({ service: 'blog', limit: 1 }), ''],
  ...['GetUpdate', 'WatchUpdate'].flatMap((method): Row[] => [
    [method, { updateId: own }, 'ci worker'],
    ...[other, 'u-1', ''].map((updateId): Row => [method, { updateId }, 'worker']),
  ]),
  ['ManageReboots', json({ does: 'show' }), ''],
  ['ControlUpdate', { updateId: own, action: 'abort' }, 'ci'],
  ...[other, ofSecrets, 'u-1', ''].map((updateId): Row => ['ControlUpdate', { updateId, action: 'abort' }, '']),
  ...['pause', 'resume', 'revert'].map((action): Row => ['ControlUpdate', { updateId: own, action }, '']),
  ['GetRehearsal', json({ service: 'shop', id: buildId, nodeId: 'n2' }), 'ci'],
  ['GetRehearsal', json({ service: 'blog', id: buildId, nodeId: 'n2' }), ''],
  ...['PlanDeployment', 'StartRehearsal', 'StartDeployment'].flatMap((method): Row[] => [
    [method, change('deploy'), 'ci'],
    [method, change('rollback'), 'ci'],
    [method, change('deploy', { service: 'blog' }), ''],
    [method, change('deploy', { options: { answer: 'again' } }), ''],
    [method, change('deploy', { options: { acceptDowntime: true } }), 'ci'],
    [method, change('deploy', { options: { membersChanged: true } }), ''],
    [method, change('secrets', { secrets: { set: [], remove: ['A'] }, isOperator: true }), ''],
    ...['restart', 'stop', 'start', 'remove'].map((action): Row => [method, change(action), '']),
  ]),
  ['ChangeMaintenance', json({ service: 'shop', on: true, by: '' }), 'ci'],
  ['ChangeMaintenance', json({ service: 'blog', on: true, by: '' }), ''],
  ['ListEnvNames', { service: 'shop' }, ''],
  ['GetShownNotes', { service: 'shop' }, 'ci'],
  ['GetShownNotes', { service: 'blog' }, ''],
  ['SetShownNotes', json({ service: 'shop', digests: [] }), 'ci'],
  ['SetShownNotes', json({ service: 'blog', digests: [] }), ''],
  ['ChangePasswords', json({ service: 'shop', step: 'add', by: '' }), ''],
  ['ManageSnapshots', json({ action: 'list', service: 'shop', by: '' }), ''],
  ['ManageSnapshots', json({ action: 'save', service: 'shop', by: '', id: buildId }), ''],
  ['AskMembers', { service: 'shop' }, 'ci'],
  ['AskMembers', { service: 'blog' }, ''],
  ['AdmitBuild', build('shop'), 'ci'],
  ['AdmitBuild', build('blog'), ''],
  ['CheckLocalBuild', build('shop'), 'ci'],
  ['CheckLocalBuild', build('blog'), ''],
  ['FinishBuild', json({ service: 'shop', id: buildId, nodeId: 'n2' }), 'ci'],
  ['FinishBuild', json({ service: 'blog', id: buildId, nodeId: 'n2' }), ''],
  ['RunBuild', { request: JSON.stringify({ service: 'blog', id: buildId }) }, ''],
  ['ReadMovingData', { request: JSON.stringify({ service: 'shop', sender: buildId }) }, ''],
  ['OpenSession', json({ csr: 'x', renews: true }), 'ci'],
  ['OpenSession', json({ csr: 'x' }), ''],
  ['Tunnel', { nodeId: 'n1' }, 'ci'],
  ['Tunnel', { nodeId: 'n2' }, 'ci'],
  ['Tunnel', { nodeId: 'n3' }, ''],
  ['Tunnel', { nodeId: 'unknown' }, ''],
];

/** n1 is a voter. n2 and n3 are workers, and only n2 runs shop. */
const status = fakeStatus();
status.nodes = status.nodes.slice(0, 3).map((node) => ({ ...node, role: node.nodeId === 'n1' ? 'voter' : 'worker' }));
const detail = fakeServiceDetail({ nodes: fakeServiceView().nodes.filter(({ nodeId }) => nodeId === 'n2') });

const domains = fakeDomainsView();
domains.domains.push({ domain: 'blog.example.com', service: 'blog', certificate: null });

function recordOf(id: string) {
  const record = fakeDeployment({ id });
  return {
    ...record,
    deployment: {
      ...(record.deployment as Deployment),
      action: id === ofSecrets ? 'secrets' : 'deploy',
      jobs: { releaseCommand: { nodeId: 'n2', state: 'succeeded', why: '', lines: ['migrated'], lineCount: 1 } },
    } satisfies Deployment,
  };
}

let fixture: Fixture;
let callers: Record<'ci' | 'worker' | 'viewer', Channel>;
const audited: AuditEvent[] = [];

/** The target of its move is none of the callers. */
function relayToAnotherNode(): MoveRelay {
  const deps = { nodeId: 'n1', host: {}, clock: systemClock, logger: silentLogger };
  const relay = createMoveRelay({ ...deps, openStream: () => expect.unreachable() });
  relay.begin('shop', buildId, { does: 'send', move: buildId, pass: 'hot', to: 'n9' });
  return relay;
}

beforeAll(async () => {
  fixture = await createFixture();
  const worker = async () => ({ role: 'worker', approved: true, leader: 'n1' }) as const;
  const { address }: { address: string } = await fixture.serve({
    control: fakeSession({ status: async () => status, getUpdate: async (id) => recordOf(id) }).control,
    services: fakeServices({
      list: async () => [detail, fakeServiceView({ name: 'blog' })],
      show: async () => detail,
      traffic: async () => [fakeTrafficView(), fakeTrafficView({ service: 'blog' })],
      domains: async () => domains,
      finishBuild: async () => ({ release: buildHash }),
    }),
    nodeServices: {
      logs: async () => ({ lines: [], cursor: '', more: false }),
      exists: async () => true,
      mayFetch: async (_, service) => service === 'shop',
      serveTransfer: async () => ({ exitCode: 0, stderr: '' }),
      finishPush: async () => {},
      admitMove: relayToAnotherNode().admit,
    },
    workers: {
      Attach: (call: { end(): void }) => call.end(),
      Ask: (_: unknown, reply: (error: null, answer: object) => void) => reply(null, {}),
    },
    addressOf: async () => address,
    rights: { callers: { member: worker, now: worker }, isInstalled: true },
    audit: auditInMemory(audited),
  });
  const as = async (role: Identity['role'], name: string) =>
    createChannel(address, await tlsFor(fixture.ca, role, name), { connectTimeoutMs: 30_000 });
  callers = { ci: await as('app-deployer', 'ci'), worker: await as('node', 'n2'), viewer: await as('viewer', 'tv') };
});
afterAll(async () => {
  for (const channel of Object.values(callers)) channel.close();
  await fixture.close();
});

/** Calls a method of any kind with one message, and returns the JSON of its answers. */
async function call(who: keyof typeof callers, name: string, request: object = {}): Promise<string> {
  const stream = await callers[who].duplex(methods[name] as (typeof methods)[string], { timeoutMs: 30_000 });
  let answers = '';
  stream.on('data', (message) => {
    answers += message.json;
  });
  stream.end(request);
  await once(stream, 'status').catch((error) => Promise.reject(fromStatus(error, 'n1')));
  return answers;
}

it('the table of rights has every method, and an app-deployer has no method outside it', () => {
  expect(new Set(table.map(([name]) => name))).toEqual(new Set(Object.keys(methods)));
  const standard = [...methodRoles].filter(([path]) => !path.startsWith('/claudecluster.'));
  expect(standard.flatMap(([, roles]) => roles)).not.toContain('app-deployer');
});

it.each(table)('%s %j is allowed for [%s], and a denial is audited', async (method, request, allowed) => {
  for (const who of ['ci', 'worker'] as const) {
    const outcome = await call(who, method, request).then(
      () => 'allowed',
      (error: ClusterError) => error.code,
    );
    expect(outcome, who).toBe(allowed.includes(who) ? 'allowed' : 'denied');
    const entries = audited.splice(0);
    if (outcome === 'denied') expect(entries.at(-1)).toMatchObject({ method, outcome });
  }
});

it('without a store an app-deployer still sees and reaches only the voters and the hosts of its services', async () => {
  const outage = new ClusterError('unavailable', 'quorum lost', { silentVoters: ['n4'] });
  const nodeOf = (nodeId: string, role: 'voter' | 'worker') => ({
    nodeId,
    role,
    address: '',
    status: 'active' as const,
  });
  const on = (name: string, nodeId: string) => ({ name, nodes: [{ nodeId }] }) as ServiceView;
  const nodes = [nodeOf('n1', 'voter'), nodeOf('n2', 'worker'), nodeOf('n3', 'worker')];
  const survey = async () => ({ nodes, services: [on('shop', 'n2'), on('blog', 'n3')] });
  const fail = () => Promise.reject(outage);
  const scope = createNodeScope({ endpoints: fail, survey }, { show: fail });
  const caller = { clusterId: 'c1', role: 'app-deployer', name: 'ci', services: ['shop'] } as Identity;
  await scope.needTunnel(caller, 'n2');
  await expect(scope.needTunnel(caller, 'n3')).rejects.toMatchObject({ code: 'denied' });
  expect(await scope.survey(caller)).toEqual({ nodes: nodes.slice(0, 2), services: [on('shop', 'n2')] });
});

it('an app-deployer sees only its services, their hosts and the voters', async () => {
  expect(JSON.parse(await call('ci', 'ListServices'))).toEqual([detail]);
  expect(JSON.parse(await call('ci', 'ListEndpoints'))).toEqual({
    leader: status.cluster.leader,
    nodes: Object.entries({ n1: 'voter', n2: 'worker' }).map(([nodeId, role]) => ({
      nodeId,
      address: expect.any(String),
      role,
      status: 'active',
    })),
  });
});

it.each([
  ['ci', ['migrated']],
  ['worker', []],
  ['viewer', []],
] as const)("%s sees %j of a job's output", async (who, lines) => {
  const { deployment } = JSON.parse(await call(who, 'GetUpdate', { updateId: own }));
  expect(deployment.jobs.releaseCommand).toMatchObject({ state: 'succeeded', lines });
});

it.each([
  ['operator', true, 'allowed'],
  ['deployer', false, 'allowed'],
  ['deployer', true, 'denied'],
  ['app-deployer', true, 'denied'],
] as const)('an abort by role %s of an adopted service with asRoot %s is %s', async (role, asRoot, expected) => {
  const adopted = { unit: 'shop.service', code: '/srv', user: 'www', asRoot, original: buildHash };
  const show = async () => ({ ...detail, nodes: detail.nodes.map((node) => ({ ...node, adopted })) });
  const caller = { clusterId: 'c1', role, name: 'ann', services: ['shop'] };
  const checked = needControl({ getUpdate: async (id) => recordOf(id) }, { show }, caller, own, 'abort');
  expect(
    await checked.then(
      () => 'allowed',
      (error: ClusterError) => error.code,
    ),
  ).toBe(expected);
});

it('tunnels share one lookup, and an app-deployer loses the hosts of a removed service', async () => {
  const ci: Identity = { clusterId: 'c1', role: 'app-deployer', name: 'ci', services: ['shop'] };
  const show = vi.fn(async () => detail);
  let nowMs = 0;
  const scope = createNodeScope({ endpoints: async () => endpointsOf(status) }, { show }, () => nowMs);
  for (const nodeId of ['n1', 'n2']) await scope.needTunnel(ci, nodeId);
  expect(show).toHaveBeenCalledOnce();
  show.mockRejectedValue(new ClusterError('not-found', 'removed'));
  await expect(scope.needTunnel({ ...ci, services: ['blog'] }, 'n2')).rejects.toMatchObject({ code: 'denied' });
  nowMs = 10_000;
  await expect(scope.needTunnel(ci, 'n2')).rejects.toMatchObject({ code: 'denied' });
});

it('an app-deployer reaches a worker that builds its first release', async () => {
  const ci: Identity = { clusterId: 'c1', role: 'app-deployer', name: 'ci', services: ['shop'] };
  const show = async () => ({ ...detail, nodes: [], buildHosts: ['n3'] });
  const scope = createNodeScope({ endpoints: async () => endpointsOf(status) }, { show });
  await scope.needTunnel(ci, 'n3');
  await expect(scope.needTunnel(ci, 'n2')).rejects.toMatchObject({ code: 'denied' });
});

it.each(['DNS:shop', 'URI:claudecluster-service:*', 'DNS:"x, URI:claudecluster-service:shop, y"'])(
  'an app-deployer whose certificate has %s has no service',
  (entry) => {
    const identity = identityOfAltName(`URI:claudecluster://c1/app-deployer/ci, ${entry}`) as Identity;
    expect([identity.services, mayUseService(identity, 'shop')]).toEqual([[], false]);
  },
);

it.each([
  ['app-deployer', []],
  ['app-deployer', ['a,b']],
  ['deployer', ['shop']],
] as const)('the CA refuses role %s with the services %j', async (role, services) => {
  await expect(issueCert(fixture.ca, { role, services, name: 'ci', days: 1 })).rejects.toMatchObject({ code: 'usage' });
});

it('an app-deployer sees only the domains of its services, and no settings', async () => {
  expect(JSON.parse(await call('ci', 'ListDomains'))).toEqual({ ...fakeDomainsView(), settings: {} });
  expect(JSON.parse(await call('viewer', 'ListDomains'))).toEqual(domains);
});

it('an app-deployer sees only the figures of its services', async () => {
  expect(JSON.parse(await call('ci', 'GetTraffic'))).toEqual([fakeTrafficView()]);
  expect(JSON.parse(await call('viewer', 'GetTraffic'))).toHaveLength(2);
});

it.each([
  [{ role: 'operator' }, false],
  [{ role: 'deployer' }, false],
  [{ role: 'app-deployer', services: ['shop'] }, false],
  [{ role: 'viewer' }, true],
  [{ role: 'operator', isPageSession: true }, true],
])('top gives pages and queries only to readers of the log: %j', async (caller, withoutDetails) => {
  const top = vi.fn(async () => fakeTopView());
  const { others } = await topFor(caller as Identity, { top }, { service: 'shop', withoutDetails: false });
  expect(top).toHaveBeenCalledWith({ service: 'shop', withoutDetails });
  expect(others).toHaveLength(caller.role === 'app-deployer' ? 0 : 1);
});

it('only an operator accepts empty data', () => {
  const request = { service: 'shop', action: 'start', options: { acceptEmptyData: true }, by: '' } as const;
  const startAs = (role: Identity['role']) => () => needAction({ clusterId: 'c1', role, name: 'ann' }, request);
  expect(startAs('operator')).not.toThrow();
  expect(startAs('deployer')).toThrow('may not give up the data of shop');
});
