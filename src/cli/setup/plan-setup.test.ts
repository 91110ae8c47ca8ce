import { describe, expect, it } from 'vitest';
import { paintAll } from '../../client/render/text.ts';
import type { NodeRole } from '../../ports/membership.ts';
import { type Probe, probesOf } from './addresses.ts';
import type { HostFacts } from './host-facts.ts';
import { planSetup, routesOf, type SetupPlan } from './plan-setup.ts';
import { planLines } from './plan-text.ts';
import { assignRoles, peersOf } from './roles.ts';
import type { NodeView, Survey } from './survey.ts';
import { bareHost, nodeFacts, older, own } from './testing/facts.ts';

const nowMs = Date.parse('2026-02-17T00:00:00Z');

/** Returns the caller's address as the target sees it, or null for a connection that fails. */
type Network = (probe: Probe) => string | null;
/** Each host calls from its own address in the target's network. */
const open: Network = ({ from, address }) => address.replace(/\d+$/, from.replace(/\D/g, ''));

function planOf(change: Partial<Survey>, network = open, closePorts?: boolean): SetupPlan {
  const survey: Survey = {
    ...{ name: 'prod', isAssumed: false, replacesSaved: false, saved: null, cluster: null },
    ...{ hosts: [], needs: [], problems: [], notes: [], ...change },
  };
  const reached = probesOf(peersOf(assignRoles(survey).members)).flatMap((probe) => {
    const source = network(probe);
    return source === null ? [] : { ...probe, source };
  });
  return planSetup({ survey, reached, own, nowMs, closePorts });
}

const bare = (count: number): HostFacts[] => Array.from({ length: count }, (_, at) => bareHost(at + 1));
const stepsOf = ({ steps }: SetupPlan): string[] => steps.map((step) => `${step.do} ${step.nodeId}`);
const problemsOf = ({ problems }: SetupPlan): string[] => problems.map(({ host, seen }) => `${host}: ${seen}`);
const rolesOf = ({ hosts }: SetupPlan): string[] => hosts.map(({ nodeId, role }) => `${nodeId} ${role}`);
const addressesOf = ({ hosts }: SetupPlan): string[] => hosts.map(({ address }) => address);

const recordOf = (number: number, role: NodeRole, change: Partial<NodeView> = {}): NodeView => ({
  ...{ nodeId: `host${number}`, role, status: 'active', address: `10.0.0.${number}:7420` },
  ...{ release: own, healthy: true, reasons: [], ...change },
});

/** A cluster that is up to date, and saved with all of its hosts. */
function running(...roles: NodeRole[]) {
  const hosts = roles.map((role, at) => bareHost(at + 1, { package: own, node: nodeFacts(at + 1, role) }));
  const nodes = roles.map((role, at) =>
    recordOf(at + 1, role, roles.length === 1 ? { address: '127.0.0.1:7420' } : {}),
  );
  const destinations = Object.fromEntries(hosts.map(({ hostname, destination }) => [hostname, destination]));
  const { voters, ...routes } = routesOf(nodes, [], destinations);
  const saved = { ...routes, addresses: voters.map((one) => one.address), until: '2027-01-01', isRejected: false };
  return { hosts, saved, cluster: { nodes, update: null, labels: {} } as NonNullable<Survey['cluster']> };
}

const adding = (survey: ReturnType<typeof running>, ...more: HostFacts[]) => ({
  ...survey,
  hosts: [...survey.hosts, ...more],
});

describe('the plan of setup for bare hosts', () => {
  it.each([
    [1, 1],
    [2, 1],
    [3, 3],
    [50, 3],
  ])('gives %i hosts %i voters', (count, voters) => {
    const { hosts, problems } = planOf({ hosts: bare(count) });
    expect([hosts.length, hosts.filter(({ role }) => role === 'voter').length, problems]).toEqual([count, voters, []]);
  });

  it('shows the key before any host joins, and joins voters before workers', () => {
    expect(stepsOf(planOf({ hosts: bare(4) })).slice(3)).toEqual([
      ...['install host4', 'close-ports host1', 'close-ports host2', 'close-ports host3', 'close-ports host4'],
      ...['init host1', 'show-key host1'],
      ...['join host2', 'join host3', 'join host4', 'save host1'],
    ]);
  });

  it('keeps a single server on loopback, and records its public addresses', () => {
    const interfaces = ['203.0.113.1', '2001:db8::1'].map((address) => ({ name: 'eth0', address }));
    const [host] = planOf({ hosts: [bareHost(1, { interfaces })] }).hosts;
    expect(host).toMatchObject({ address: '127.0.0.1', publicAddresses: ['203.0.113.1', '2001:db8::1'] });
  });

  it('shows roles and addresses only for several hosts', () => {
    const textOf = (count: number): string => paintAll(planLines(planOf({ hosts: bare(count) }), false), false);
    expect(textOf(2)).toMatch(/ROLE +ADDRESS.*voter/s);
    expect(textOf(1)).not.toMatch(/ROLE|ADDRESS|voter/);
  });

  it.each([
    ['203.0.113.9', ['203.0.113.9']],
    ['192.168.1.9', []],
    ['100.100.1.9', []],
    ['198.18.0.9', []],
    ['127.0.0.1', []],
  ])('takes %s, where ssh reaches a host behind NAT, as the public addresses %j', (address, expected) => {
    expect(planOf({ hosts: [bareHost(1, { sshAddresses: [address] })] }).hosts[0]?.publicAddresses).toEqual(expected);
  });

  const multihomed = [1, 2, 3].map((number) =>
    bareHost(number, {
      interfaces: [
        { name: 'eth0', address: `203.0.113.${number}` },
        { name: 'docker0', address: `172.17.0.${number}` },
        { name: 'eth1', address: `10.8.0.${number}` },
        { name: 'eth2', address: `10.0.0.${number}` },
      ],
    }),
  );

  it('prefers the private network that connects the hosts', () => {
    const plan = planOf({ hosts: multihomed }, (probe) => (probe.address.startsWith('10.8.') ? null : open(probe)));
    expect(addressesOf(plan)).toEqual(['10.0.0.1', '10.0.0.2', '10.0.0.3']);
  });

  it('uses public addresses if no private network connects the hosts, and says to protect their ports', () => {
    const plan = planOf({ hosts: multihomed }, (probe) => (probe.address.startsWith('10.') ? null : open(probe)));
    expect(addressesOf(plan)).toEqual(['203.0.113.1', '203.0.113.2', '203.0.113.3']);
    expect(paintAll(planLines(plan, false), false)).toMatch(/7420, 7421, 2379, 2380 and 7443 open.*close these/);
  });

  it('names a closed port once for all its callers, and a voter whose connections pass NAT', () => {
    const closed = planOf({ hosts: bare(4) }, (one) => (one.to === 'host2' && one.port === 2380 ? null : open(one)));
    expect(problemsOf(closed)).toEqual(['root@host2: host1 and host3 cannot reach it at 10.0.0.2 on TCP port 2380']);
    const behindNat = planOf({ hosts: bare(3) }, (one) => (one.from === 'host3' ? '10.0.0.254' : open(one)));
    expect(problemsOf(behindNat)).toEqual([expect.stringMatching(/^root@host3: .* come from 10.0.0.254/)]);
  });

  it('creates the cluster on the voter with the oldest etcd', () => {
    const system = { id: 'debian', version: '13', name: 'Debian 13' };
    const plan = planOf({ hosts: [bareHost(1, { system }), bareHost(2), bareHost(3, { system })] });
    expect(stepsOf(plan)).toContain('init host2');
    expect(rolesOf(planOf({ hosts: [bareHost(1, { system }), bareHost(2)] }))).toEqual(['host2 voter', 'host1 worker']);
    expect(stepsOf(planOf({ hosts: [bareHost(1, { etcdVersion: '3.4.23' }), bareHost(2)] }))).toContain('init host1');
  });

  it.each<[Partial<HostFacts>, string]>([
    [{ system: { id: 'debian', version: '11', name: 'Debian 11' } }, 'it runs Debian 11'],
    [{ system: { id: 'ubuntu', version: '22.04', name: 'Ubuntu 22.04' } }, 'it runs Ubuntu 22.04'],
    [{ system: { id: 'fedora', version: '42', name: 'Fedora' }, arch: '' }, 'it runs Fedora'],
    [{ arch: 'armhf' }, 'armhf'],
    [{ hasSystemd: false }, 'systemd'],
    [{ freeBytes: 2 ** 29 }, 'free disk space'],
    [{ memoryBytes: 2 ** 28 }, 'memory'],
    [{ portsInUse: [7420, 2380] }, 'ports 7420 and 2380'],
    [{ runsDebianEtcd: true, portsInUse: [2379, 2380] }, "Debian's own etcd"],
    [{ etcdVersion: '3.5.1' }, 'can damage its data'],
    [{ clockAheadMs: -90_000 }, 'behind that of root@host1'],
    [{ clockAheadMs: 7_200_000 }, "ahead of this computer's"],
    [{ hostname: 'HOST1' }, 'the same name as root@host1'],
    [{ hostname: '-' }, 'not a valid node name'],
    [{ isBusy: true }, 'another setup'],
    [{ isFromTarball: true }, 'tarball'],
    [{ interfaces: [{ name: 'docker0', address: '172.17.0.1' }] }, 'no network address'],
  ])('refuses a host with %j', (change, text) => {
    const plan = planOf({ hosts: [bareHost(1), bareHost(2, change), bareHost(3)] });
    expect([problemsOf(plan), plan.steps]).toEqual([[expect.stringMatching(`^root@host2: .*${text}`)], []]);
  });

  it.each([
    [400, 'need swap, and `buildMemory: 512M`'],
    [960, 'Large builds may run out of memory'],
  ])('accepts a host with %i MiB, and notes what that means for builds', (mib, text) => {
    const plan = planOf({ hosts: [bareHost(1, { memoryBytes: mib * 2 ** 20 })] });
    expect([plan.problems, plan.notes]).toEqual([[], [expect.stringContaining(text)]]);
  });

  it('accepts Ubuntu 24.04 and a worker beside another etcd port, and only notes a web server', () => {
    const system = { id: 'ubuntu', version: '24.04', name: 'Ubuntu' };
    const plan = planOf({ hosts: [bareHost(1), bareHost(2, { system, portsInUse: [80, 2379] })] });
    expect([plan.problems, plan.notes]).toEqual([[], [expect.stringContaining('Port 80 or 443 is in use on host2')]]);
  });
});

describe('the plan of setup for a running cluster', () => {
  it.each([[['voter']], [['voter', 'worker']], [['voter', 'voter', 'voter', 'voter', 'worker']]] as NodeRole[][][])(
    'is empty for %j',
    (roles) => expect(planOf(running(...roles))).toMatchObject({ steps: [], problems: [], notes: [] }),
  );

  it('moves a single server from loopback before the second one joins', () => {
    const plan = planOf(adding(running('voter'), bareHost(2)));
    expect(stepsOf(plan)).toEqual([
      'install host2',
      'close-ports host2',
      'readvertise host1',
      'join host2',
      'save host1',
    ]);
    expect(addressesOf(plan)).toEqual(['10.0.0.1', '10.0.0.2']);
    expect(plan.notes).toEqual([expect.stringContaining('replace 127.0.0.1:7420 with 10.0.0.1:7420')]);
  });

  it('notes a public address that is not the recorded one, and leaves the choice to the operator', () => {
    const survey = running('voter');
    Object.assign(survey.hosts[0] ?? {}, {
      sshAddresses: ['203.0.113.9'],
      node: { ...nodeFacts(1, 'voter'), hasPublicAddress: true },
    });
    Object.assign(survey.cluster.nodes[0] ?? {}, { publicAddresses: ['203.0.113.1'] });
    expect(planOf(survey)).toMatchObject({
      steps: [],
      notes: [expect.stringContaining('node public-address 203.0.113.9')],
    });
    Object.assign(survey.cluster.nodes[0] ?? {}, { publicAddresses: ['203.0.113.9', '2001:db8::9'] });
    expect(planOf(survey).notes).toEqual([]);
  });

  it('promotes the worker when the third host joins', () => {
    const plan = planOf(adding(running('voter', 'worker'), bareHost(3)));
    expect(stepsOf(plan)).toEqual(['install host3', 'close-ports host3', 'promote host2', 'join host3', 'save host1']);
    expect(rolesOf(plan)).toEqual(['host1 voter', 'host2 voter', 'host3 voter']);
  });

  it('makes no second voter if the third is impossible, because of its etcd or a service for workers', () => {
    const survey = adding(running('voter', 'worker'), bareHost(3));
    const needs: Survey['needs'] = [{ hosts: { names: [], roles: ['worker'] }, packages: [] }];
    const plans = [planOf({ ...survey, needs })];
    for (const host of survey.hosts.slice(0, 2)) host.etcdVersion = '3.5.16';
    for (const plan of [...plans, planOf(survey)]) {
      expect(rolesOf(plan)).toEqual(['host1 voter', 'host2 worker', 'host3 worker']);
      expect(plan.notes).toEqual([expect.stringContaining('fewer than three voters')]);
    }
  });

  it('upgrades packages and release before a host joins', () => {
    const survey = running('voter');
    Object.assign(survey.hosts[0] ?? {}, { package: older });
    Object.assign(survey.cluster.nodes[0] ?? {}, { release: older });
    expect(stepsOf(planOf(adding(survey, bareHost(2)))).slice(0, 7)).toEqual([
      ...['install host1', 'install host2', 'close-ports host1', 'close-ports host2'],
      ...['update host1', 'readvertise host1', 'join host2'],
    ]);
  });

  it.each([
    [undefined, { spares: true }],
    [true, {}],
  ])('turns the firewall on in an upgrade; with --close-ports %s, the step has %j', (closePorts, fields) => {
    const survey = running('voter');
    Object.assign(survey.hosts[0] ?? {}, { package: older });
    const { steps } = planOf(survey, open, closePorts);
    expect(steps.filter((step) => step.do === 'close-ports')).toEqual([
      { do: 'close-ports', nodeId: 'host1', ...fields },
    ]);
  });

  it.each([
    { ...older, version: '0.10.0' },
    { ...older, version: own.version, builtAt: '2026-03-01T00:00:00.000Z' },
  ])('never downgrades from %j', (newer) => {
    const survey = running('voter');
    Object.assign(survey.hosts[0] ?? {}, { package: newer });
    Object.assign(survey.cluster.nodes[0] ?? {}, { release: newer });
    expect(planOf(survey)).toMatchObject({ steps: [], notes: [expect.stringContaining('never downgrades')] });
    expect(planOf(adding(survey, bareHost(2))).problems).toMatchObject([
      { next: expect.stringContaining('newer client') },
    ]);
  });

  it('follows its own running update, and refuses during another', () => {
    const survey = running('voter', 'worker');
    survey.cluster.update = { id: 'u-1', state: 'running', target: own };
    expect(stepsOf(planOf(survey))).toEqual(['close-ports host1', 'close-ports host2', 'update host1']);
    survey.cluster.update = { id: 'u-1', state: 'running', target: older };
    expect(problemsOf(planOf(survey))).toEqual([expect.stringContaining('the update u-1')]);
  });

  it.each<[string, Partial<HostFacts>, NodeView | null, string[]]>([
    [
      'was admitted, and has no files',
      { node: null, closesPorts: true },
      recordOf(3, 'voter', { status: 'offline', release: null }),
      ['join host3', 'save host1'],
    ],
    [
      'never started',
      { node: { ...nodeFacts(3, 'voter'), isRunning: false } },
      recordOf(3, 'voter', { status: 'offline' }),
      ['start host3'],
    ],
    ['was removed as a learner', {}, null, ['leave host3', 'join host3', 'save host1']],
    ['is half promoted', { node: nodeFacts(3, 'worker') }, recordOf(3, 'voter'), ['promote host3', 'save host1']],
    [
      'has a promotion to finish',
      { node: { ...nodeFacts(3, 'voter'), isPromoting: true } },
      recordOf(3, 'voter'),
      ['promote host3', 'save host1'],
    ],
  ])('completes a host that %s', (_, facts, record, steps) => {
    const survey = running('voter', 'voter', 'voter');
    Object.assign(survey.hosts[2] ?? {}, facts);
    survey.cluster.nodes.splice(2, 1, ...(record === null ? [] : [record]));
    expect(stepsOf(planOf(survey))).toEqual(steps);
  });

  it('does not let a new host take the name of a voter that is down', () => {
    const survey = running('voter', 'voter', 'voter');
    Object.assign(survey.hosts[2] ?? {}, { node: null });
    Object.assign(survey.cluster.nodes[2] ?? {}, { status: 'offline' });
    expect(planOf(survey).problems).toMatchObject([{ next: expect.stringContaining('nodes remove host3') }]);
  });

  it.each([
    ['offline', 'nodes remove host2 --cluster prod'],
    ['active', 'nodes remove host2 --dead --cluster prod'],
  ])('refuses a reinstalled worker whose node is %s, and joins it after its removal', (status, command) => {
    const survey = running('voter', 'worker');
    Object.assign(survey.hosts[1] ?? {}, { node: null });
    Object.assign(survey.cluster.nodes[1] ?? {}, { status });
    survey.cluster.labels = { host2: { tier: 'jobs' } };
    const relabel = 'run `claudecluster nodes label host2 tier=jobs --cluster prod`';
    const next = `run \`claudecluster ${command}\`, then repeat this command, then ${relabel}`;
    expect(planOf(survey)).toMatchObject({ steps: [], problems: [{ host: 'root@host2', next }] });
    survey.cluster.nodes.pop();
    expect(stepsOf(planOf(survey))).toContain('join host2');
  });

  it('installs passt, restic and skopeo on a host that has the package without them', () => {
    const survey = running('voter');
    Object.assign(survey.hosts[0] ?? {}, { debianPackages: [] });
    expect(planOf(survey).steps).toEqual([
      { do: 'packages', nodeId: 'host1', packages: ['passt', 'restic', 'skopeo'] },
    ]);
  });

  it.each([true, false])(
    "leaves out Debian's own PostgreSQL cluster unless `packages` asks for it: %s",
    (keepsDefaults) => {
      const needs = [
        { hosts: { names: [], roles: [] }, packages: ['postgresql'], ofDatabases: keepsDefaults ? [] : ['postgresql'] },
      ];
      expect(planOf({ ...running('voter'), needs }).steps.map((step) => 'forDatabase' in step)).toEqual([
        !keepsDefaults,
      ]);
    },
  );

  it('installs missing packages only on the hosts of their service', () => {
    const survey = running('voter', 'voter', 'voter', 'worker');
    survey.cluster.labels = { host2: { zone: 'b' }, host3: { zone: 'b' } };
    Object.assign(survey.hosts[2] ?? {}, { debianPackages: ['libvips42', 'restic', 'skopeo', 'passt'] });
    const needs: Survey['needs'] = [
      { hosts: { names: [], roles: [], labels: [{ zone: 'b' }] }, packages: ['libvips42'] },
      { hosts: { names: [], roles: ['worker'] }, packages: ['make', 'ffmpeg'] },
    ];
    expect(planOf({ ...survey, needs }).steps).toEqual([
      { do: 'packages', nodeId: 'host2', packages: ['libvips42'] },
      { do: 'packages', nodeId: 'host4', packages: ['ffmpeg', 'make'] },
    ]);
  });

  it.each([{ until: '2026-03-01' }, { isRejected: true }])("renews an operator's file with %j", (change) => {
    const survey = running('voter');
    const { steps } = planOf({ ...survey, saved: { ...survey.saved, ...change } });
    expect(steps).toEqual([{ do: 'save', nodeId: 'host1', newCertificate: true }]);
  });
});

describe('the plan of setup for a further host', () => {
  const shop = {
    ...{ name: 'shop', release: {}, stopped: false, urls: ['https://shop.test'], nodes: [], packages: [] },
    hosts: { names: [], roles: [], labels: [] },
  };
  const notesOf = (change: object): string => {
    const survey = adding(running('voter'), bareHost(2));
    const { notes } = planOf({ ...survey, services: [{ ...shop, ...change }] });
    return notes.filter((note) => note.includes('shop')).join('\n');
  };

  it.each([
    [{}, /^shop will start on host2 without data/],
    [{ data: { hosts: ['host1'], pinned: true } }, /^shop stays .* does not start on host2/],
    [{ data: { hosts: ['host1'] }, nodes: [{ nodeId: 'host1', unplaced: {} }] }, /takes shop off host1, which has its/],
    [{ hosts: { names: [], roles: ['voter'] } }, /^$/],
    [{ release: null }, /^$/],
    [{ stopped: true }, /^$/],
    [{ nodes: [{ nodeId: 'host1', adopted: {} }] }, /^$/],
  ])('says of a service with %j: %s', (change, text) => {
    expect(notesOf(change)).toMatch(text);
  });

  it('names the ports to close', () => {
    const plan = planOf(adding(running('voter'), bareHost(2)));
    expect(JSON.stringify(planLines(plan, false))).toContain(
      'The firewall is off on host1. To turn it on, add --close-ports',
    );
    expect(plan.closePorts).toBe('11000-19999');
  });
});
