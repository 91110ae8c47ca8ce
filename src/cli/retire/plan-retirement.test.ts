import { describe, expect, it } from 'vitest';
import { refusal } from '../../base/refusal.ts';
import { paintAll } from '../../client/render/text.ts';
import type { NodeStatusView } from '../../cluster/control/status.ts';
import type { InstanceView, ServiceView } from '../../deploy/service-api.ts';
import type { MovePlan } from '../../deploy/snapshots/move/api.ts';
import type { NodeRole } from '../../ports/membership.ts';
import type { NodeFacts } from '../setup/host-facts.ts';
import { bareHost, nodeFacts, own } from '../setup/testing/facts.ts';
import { chooseTarget } from './gather.ts';
import { type Overrides, planRetirement, type RetirePlan } from './plan-retirement.ts';
import type { Server, Situation } from './situation.ts';
import { handedOverLines, planLines } from './text.ts';

const nowMs = Date.parse('2027-01-04T12:00:00Z');
const release = { ...own, version: '0.9.0', gitCommit: '' };
const mark = { clusterId: 'one', to: 'host2', wasVoter: true };

const record = (number: number, role: NodeRole): NodeStatusView => ({
  ...{ nodeId: `host${number}`, role, status: 'active', address: `10.0.0.${number}:7420`, release, trial: null },
  ...{ publicAddresses: [`203.0.113.${number}`], incarnation: '', lastSeenMsAgo: 0, healthy: true, reasons: [] },
});
const server = (number: number, role: NodeRole): Server => ({
  nodeId: `host${number}`,
  facts: bareHost(number, { package: release, etcdVersion: '3.5.16', node: nodeFacts(number, role) }),
  files: { hasRootKey: false, hasBackup: false, states: [], envFiles: {}, settings: {} },
});
const instance = (nodeId: string, change: Partial<InstanceView> = {}): InstanceView => ({
  ...{ nodeId, healthy: true, state: 'healthy', url: null, reason: '', release, onTrial: false, ...change },
});
const service = (name: string, names: string[], change: Partial<ServiceView> = {}): ServiceView => ({
  ...{ name, release, hosts: { names, roles: [] }, stopped: false, deployment: null },
  nodes: (names.length > 0 ? names : ['host1', 'host2']).map((nodeId) => instance(nodeId)),
  ...change,
});
const movePlan = (name: string, change: Partial<MovePlan> = {}): MovePlan => ({
  ...{ service: name, from: 'host1', to: 'host2', address: '', bytes: 1e6, pauseMs: 8_000 },
  services: [{ name, holds: ['PostgreSQL'], bytes: 1e6, domains: ['shop.example'], isStopped: false }],
  ...{ missingPackages: [], notes: [], refusals: [], ...change },
});
const shopMove = { id: 'm', from: 'host1', to: 'host2', phase: 'moved', isRunning: false } as const;
const urls = ['https://shop.example/'];

type Change = (situation: Situation) => unknown;

/** `setup` has added host2 to host1, which runs shop. */
const added = (): Situation => ({
  status: { nodes: [record(1, 'voter'), record(2, 'worker')], update: null },
  ...{ services: [service('shop', ['host1'], { urls })], labels: {}, moves: [movePlan('shop')] },
  ...{ old: server(1, 'voter'), target: server(2, 'worker'), gaps: [], undeliveredSecrets: [], people: ['ci'], nowMs },
  saved: { name: 'prod', addresses: ['10.0.0.1:7420'], hosts: { host1: 'root@host1', host2: 'root@host2' } },
  dns: { 'shop.example': { addresses: ['203.0.113.1'], ttlMs: 300_000 } },
});

const nodeOf = ({ facts }: Server): NodeFacts => facts.node as NodeFacts;
const recordOf = ({ status }: Situation, number: number): NodeStatusView => status.nodes[number - 1] as NodeStatusView;
const shopOf = ({ services }: Situation): ServiceView => services[0] as ServiceView;
const add =
  (...services: ServiceView[]): Change =>
  (one) =>
    one.services.push(...services);
const resolvesTo =
  (...addresses: string[]): Change =>
  (one) =>
    Object.assign(one.dns, { 'shop.example': { addresses, ttlMs: 0 } });
const setRole =
  (number: 1 | 2, role: NodeRole): Change =>
  (one) => {
    nodeOf(number === 1 ? one.old : one.target).role = role;
    recordOf(one, number).role = role;
  };
const marked: Change = (one) => Object.assign(one.old.facts, { retirement: { ...mark } });
const shopMoved: Change = (one) =>
  Object.assign(one, {
    moves: [],
    services: [service('shop', ['host2'], { urls, move: shopMove, forwardedBy: ['host1'] })],
  });
const twoMoreVoters: Change = (one) => one.status.nodes.push(record(3, 'voter'), record(4, 'voter'));

const moved = [marked, shopMoved];
const promoted = [...moved, setRole(2, 'voter')];
const demoted = [...promoted, setRole(1, 'worker')];
const saved: Change[] = [...demoted, (one) => Object.assign(one.saved, { addresses: ['10.0.0.2:7420'] })];
const handedOver: Change[] = [...saved, (one) => Object.assign(one.target.files, { hasBackup: true })];
const ready = [...handedOver, resolvesTo('203.0.113.2')];

function situationOf(changes: Change[]): Situation {
  const situation = added();
  for (const change of changes) change(situation);
  return situation;
}

const planOf = (changes: Change[], overrides?: Overrides): RetirePlan =>
  planRetirement(situationOf(changes), overrides);
const stepsOf = ({ steps }: RetirePlan): string => steps.map((step) => step.do).join(' ');
const refusalsOf = ({ refusals }: RetirePlan): string[] => refusals.map(({ seen, next }) => `${seen}; ${next}`);
const lacking = refusal('missing-packages', 'host2', 'not installed', '', '');

describe('the next steps of a retirement', () => {
  it.each<[string, Change[], string]>([
    ['at first', [], 'mark move promote demote save backup'],
    [
      'while the target lacks a package',
      [(one) => (one.moves = [movePlan('shop', { missingPackages: ['postgresql'], refusals: [lacking] })])],
      'packages mark move promote demote save backup',
    ],
    [
      'during a move',
      [...moved, (one) => (shopOf(one).move = { ...shopMove, phase: 'starting', isRunning: true })],
      'follow promote demote save backup',
    ],
    ['after the moves', moved, 'promote demote save backup'],
    [
      'after an interrupted promotion',
      [...promoted, (one) => (nodeOf(one.target).isPromoting = true)],
      'promote demote save backup',
    ],
    ['with two voters', promoted, 'demote save backup'],
    [
      'with two voters, although a service would be refused and a node is down',
      [
        ...promoted,
        add(service('old', ['host1'], { quorum: {} as never })),
        (one) => (recordOf(one, 1).healthy = false),
      ],
      'demote save backup',
    ],
    [
      'if only the cluster knows of the demotion',
      [...promoted, (one) => (nodeOf(one.old).isDemoting = true), (one) => (recordOf(one, 1).role = 'worker')],
      'demote save backup',
    ],
    [
      "while the worker still has a voter's files",
      [...demoted, (one) => (nodeOf(one.old).isDemoting = true)],
      'demote save backup',
    ],
    ["while the client's file names the old server", demoted, 'save backup'],
    ['while the new server has no backup', saved, 'backup'],
    ['once DNS has changed', ready, 'remove save'],
    ['if the cluster has removed the node already', [...handedOver, (one) => one.status.nodes.shift()], 'remove save'],
    [
      'if its host has left too',
      [...handedOver, (one) => one.status.nodes.shift(), (one) => (one.old.facts.node = null)],
      'save',
    ],
    ['with a service on both servers', [add(service('docs', []))], 'mark move promote demote save backup'],
    ['with such a service at the removal', [...ready, add(service('docs', []))], 'remove save'],
    [
      'with a service for voters that moves',
      [(one) => (shopOf(one).hosts = { names: [], roles: ['voter'] })],
      'mark move promote demote save backup',
    ],
    ['for one of two voters', [setRole(2, 'voter')], 'mark move demote save backup'],
    ['for one of three voters', [twoMoreVoters], 'mark move promote demote save backup'],
    ['for one of three voters, after the promotion', [twoMoreVoters, ...promoted], 'demote save backup'],
    ['for a worker', [...saved.slice(2)], 'mark move'],
    [
      'for a worker without services',
      [...saved.slice(2), (one) => Object.assign(one, { services: [], moves: [] })],
      'mark remove save',
    ],
  ])('%s', (_, changes, steps) => {
    const plan = planOf(changes);
    expect([stepsOf(plan), plan.refusals]).toEqual([steps, []]);
  });
});

describe('a retirement changes nothing', () => {
  const onBoth = (change: Partial<InstanceView>[], more: Partial<ServiceView> = {}): Change =>
    add(service('docs', [], { nodes: change.map((one, at) => instance(`host${at + 1}`, one)), ...more }));
  const process = (name: string) => ({ name, state: 'healthy', count: 1, healthy: 1 }) as const;

  it.each<[string, Change[], RegExp]>([
    [
      'if the move of any service is refused',
      [
        (one) =>
          one.moves.push(movePlan('blog', { refusals: [refusal('architecture', null, 'arm64', '', 'restore')] })),
      ],
      /^arm64; restore$/,
    ],
    ['with an adopted service', [onBoth([{ adopted: {} as never }])], /release-to-host docs/],
    [
      'with a member of a quorum',
      [add(service('etcd', [], { quorum: {} as never }))],
      /hosts: \[host2\].*--members-changed/,
    ],
    [
      'with data on both servers',
      [add(service('wiki', [], { data: { hosts: ['host1', 'host2'], pinned: false } }))],
      /separate data on each of host1 and host2.*hosts: \[host1\].*hosts: \[host2\]/,
    ],
    [
      'while a shared service is down on the target',
      [onBoth([{}, { healthy: false }])],
      /docs is not healthy on host2/,
    ],
    [
      'if a stopped service has never reached the target',
      [onBoth([{}, { release: null }], { stopped: true })],
      /start docs/,
    ],
    [
      'with a process that only the old server runs',
      [onBoth([{ processes: [process('web'), process('mail')] }, {}])],
      /only host1 runs the process mail/,
    ],
    [
      'during a move to the old server',
      [add(service('blog', ['host2'], { move: { ...shopMove, from: 'host2', to: 'host1', isRunning: true } }))],
      /blog is moving from host2 to host1/,
    ],
    [
      'if the services only fit one by one',
      [(one) => (one.moves = ['a', 'b'].map((name) => movePlan(name, { bytes: 0.6 * one.target.facts.freeBytes })))],
      /free up disk space on host2/,
    ],
    [
      'with a service for workers on the target',
      [add(service('jobs', ['host2'], { hosts: { names: [], roles: ['worker'] } }))],
      /as a voter, it would stop running jobs/,
    ],
    [
      'with a service on all voters',
      [twoMoreVoters, add(service('dns', ['host1', 'host3'], { hosts: { names: [], roles: ['voter'] } }))],
      /as a worker, it would stop running dns/,
    ],
    [
      'if three voters would become two',
      [setRole(2, 'voter'), (one) => one.status.nodes.push(record(3, 'voter'))],
      /only 2 of 3 voters/,
    ],
    ['while another voter is down', [twoMoreVoters, (one) => (recordOf(one, 3).healthy = false)], /nodes remove host3/],
    [
      'while a worker could not learn of the new voter',
      [(one) => one.status.nodes.push({ ...record(3, 'worker'), status: 'offline' })],
      /nodes remove host3/,
    ],
    ['while the target is down', [(one) => (recordOf(one, 2).status = 'offline')], /^offline/],
    [
      'if a shared service would lose the target of its route',
      [onBoth([{}, {}], { routes: { '/api': 'shop' } })],
      /docs would stay on host1 without shop/,
    ],
    ['during an update', [(one) => (one.status.update = { id: 'u-1', state: 'running' } as never)], /u-1 is running/],
    ['during a CA rotation', [(one) => (one.status.cas = { id: '', step: 'trust' } as never)], /ca rotate/],
    [
      'with a closed port',
      [(one) => one.gaps.push({ host: 'host2', seen: 'port 2380', next: 'open it' })],
      /port 2380; open it/,
    ],
    ['with an older etcd on the target', [(one) => (one.target.facts.etcdVersion = '3.4.23')], /etcd 3.4.23/],
    ['with an external etcd', [(one) => (one.old.files.settings = { etcd: { endpoints: [] } })], /external etcd/],
    [
      'if the new voter would not encrypt backups',
      [(one) => (one.old.files.settings = { backup: { publicKey: 'key.pem' } })],
      /copy `backup` from/,
    ],
  ])('%s', (_, changes, refused) => {
    const plan = planOf(changes);
    expect([plan.stage, plan.steps, refusalsOf(plan)]).toEqual(['hand-over', [], [expect.stringMatching(refused)]]);
  });
});

describe('the removal waits', () => {
  const ipv6: Change = (one) => one.old.facts.interfaces.push({ name: 'eth0', address: '2001:db8:0::1' });
  const cachedFor =
    (ms: number): Change =>
    (one) =>
      Object.assign(one.old.facts.retirement ?? {}, { cachedUntil: new Date(nowMs + ms).toISOString() });
  const snapshots =
    (repository: string, savedOn: string): Change =>
    (one) =>
      Object.assign(shopOf(one), { snapshots: { repository, hosts: [{ nodeId: savedOn, last: {} }] } });
  const envFile: Change = (one) => (one.old.files.envFiles = { docs: 'a' });

  it.each<[string, Change[], keyof Overrides, RegExp]>([
    ['for the A record', [resolvesTo('203.0.113.1')], 'skipDnsCheck', /change A 203.0.113.1 to 203.0.113.2$/],
    [
      'for a forgotten AAAA record',
      [ipv6, resolvesTo('203.0.113.2', '2001:DB8::1')],
      'skipDnsCheck',
      /shop.example, delete AAAA 2001:db8::1$/,
    ],
    ['for an only AAAA record', [ipv6, resolvesTo('2001:db8::1')], 'skipDnsCheck', /add A 203.0.113.2 and delete AAAA/],
    ['for a private record', [resolvesTo('10.0.0.1')], 'skipDnsCheck', /change A 10.0.0.1 to 10.0.0.2$/],
    [
      'behind a CDN',
      [resolvesTo('198.51.100.9')],
      'skipDnsCheck',
      /point the CDN.* at 203.0.113.2, and then pass --skip-dns-check/,
    ],
    [
      'behind an address of both servers',
      [(one) => recordOf(one, 1).publicAddresses?.push('203.0.113.2')],
      'skipDnsCheck',
      /may pass its visitors to host1/,
    ],
    ['for a name that does not resolve', [resolvesTo()], 'skipDnsCheck', /does not resolve on this computer/],
    ['for a redirect', [(one) => (shopOf(one).redirects = ['www.shop.example'])], 'skipDnsCheck', /^www.shop.example/],
    ['for the TTL', [cachedFor(120_000)], 'skipDnsCheck', /former DNS records for another 2m/],
    ['for the root key', [(one) => (one.old.files.hasRootKey = true)], 'acceptLoss', /root\.key.*--accept-loss/],
    [
      "for a removed service's data",
      [(one) => one.old.files.states.push('blog')],
      'acceptLoss',
      /blog has files that no move/,
    ],
    ['for secrets without a release', [(one) => one.undeliveredSecrets.push('blog')], 'acceptLoss', /blog has secrets/],
    ['for an environment file', [add(service('docs', [])), envFile], 'acceptLoss', /host2 lacks the environment file/],
    ['for a snapshot on the new server', [snapshots('/srv/saved', 'host1')], 'acceptLoss', /snapshots setup shop/],
    [
      'for a service that has failed since its move',
      [(one) => (shopOf(one).nodes = [instance('host2', { healthy: false })])],
      'acceptLoss',
      /may need its old copy/,
    ],
  ])('%s, unless its own flag says otherwise', (_, changes, flag, refused) => {
    const all = [...ready, ...changes];
    const waiting = planOf(all, { skipDnsCheck: true, acceptLoss: true, [flag]: false });
    expect([waiting.stage, waiting.steps, refusalsOf(waiting)]).toEqual([
      'removal',
      [],
      [expect.stringMatching(refused)],
    ]);
    const forced = planOf(all, { [flag]: true });
    expect([stepsOf(forced), forced.notes[0]]).toEqual(['remove save', expect.stringContaining('ignores that')]);
  });

  it.each<[string, Change[]]>([
    ['a TTL that has passed', [cachedFor(-1)]],
    ['a name under .localhost', [(one) => (shopOf(one).urls = ['https://shop.localhost/'])]],
    ['an internal service', [(one) => Object.assign(shopOf(one), { internal: true, urls: ['http://127.0.0.9/'] })]],
    ['the copy of a move', [(one) => one.old.files.states.push('shop')]],
    ['a remote repository', [snapshots('s3:bucket', 'host1')]],
    ['a new repository with a snapshot', [snapshots('/srv/saved', 'host2')]],
  ])('not for %s', (_, changes) => {
    expect(stepsOf(planOf([...ready, ...changes]))).toBe('remove save');
  });

  it('for a service that was deployed to the old server meanwhile, whatever the flags say', () => {
    const late: Change[] = [add(service('blog', ['host1'])), (one) => one.moves.push(movePlan('blog'))];
    expect(stepsOf(planOf([...ready, ...late], { skipDnsCheck: true, acceptLoss: true }))).toBe('move');
  });
});

it('a retirement shows its plan, and afterwards what the user must do', () => {
  expect(paintAll(planLines(planOf([])), false)).toContain(
    '  - Move shop to host2, with PostgreSQL (1.0 MB). Requests wait for about 8s\n  - Make host2 a voter\n',
  );
  const plan = planOf([...handedOver, (one) => (one.old.files.hasRootKey = true)]);
  expect(paintAll(handedOverLines(plan, 'COMMAND'), false)).toBe(`
host2 has taken over. host1 is a worker, and keeps answering its visitors.
Next:
  - In the DNS records of shop.example, change A 203.0.113.1 to 203.0.113.2.
  - Copy /etc/claudecluster/operator/root.key from host1 to a safe place, such as a password manager, and delete it on host1.
  - If the claudecluster.yaml of shop has \`hosts\`, set \`hosts: [host2]\`.
  - Correct the operator's files of ci, because host1 no longer takes commands. In each, set:
      addresses: ["10.0.0.2:7420"]
      nodes: ["host2"]
    If the file has \`ssh\`, its owner needs a login and the host key of the new server, and:
      ssh: {"10.0.0.2:7420":"root@host2"}
    On a computer that has run setup, this does the same: claudecluster setup root@host2
To remove host1 after that, run again: COMMAND
`);
});

it('the target of a retirement is the named node, that of an earlier run, or the only other one', () => {
  const choose = (changes: Change[], given?: string): string => {
    const situation = situationOf(changes);
    return chooseTarget(situation, situation.old, given);
  };
  expect([choose([]), choose([twoMoreVoters, marked]), choose([twoMoreVoters, marked], 'host3')]).toEqual([
    'host2',
    'host2',
    'host3',
  ]);
  expect(choose([twoMoreVoters, setRole(1, 'worker'), shopMoved])).toBe('host3');
  expect(() => choose([twoMoreVoters, setRole(1, 'worker')])).toThrow('name the node that takes the place');
  expect(() => choose([], 'host1')).toThrow('cannot take its own place');
  expect(() => choose([], 'host9')).toThrow('there is no node host9');
  expect(() => choose([(one) => one.status.nodes.pop()])).toThrow('is the only node');
});
