import { EventEmitter } from 'node:events';
import type { ServerResponse } from 'node:http';
import { describe, expect, it, vi } from 'vitest';
import { settled, steppedClock } from '../../../test/support/stepped-clock.ts';
import { fakeStatus, fakeTask } from '../../client/testing/documents.ts';
import {
  fakeDeployment,
  fakeDeployPlan,
  fakeDomainsDetail,
  fakeProcessesDetail,
  fakeQuorumDetail,
  fakeServiceDetail,
  fakeServices,
  fakeTopView,
  fakeTrafficView,
} from '../../client/testing/services.ts';
import { fakeSnapshotsView } from '../../client/testing/snapshots.ts';
import { fakeSession } from '../../client/testing/world.ts';
import type { UpdateRecord } from '../../cluster/update/record.ts';
import type { ServiceDetail } from '../../deploy/service-api.ts';
import { ClusterError } from '../../errors.ts';
import { livePath } from './live-path.ts';
import { createSite } from './site.ts';

const users = {
  operator: { who: 'operator/ann', token: 'csrf', isLocal: true },
  deployer: { who: 'deployer/bob', token: 'csrf', isLocal: true },
  viewer: { who: 'viewer/eve', token: null, isLocal: true },
  'deployer at a voter': { who: 'deployer/bob', token: 'csrf', isLocal: false },
};

/** The site of a cluster with these services. `record` is the deployment of shop. */
function siteOf(all: ServiceDetail[], { user = 'operator' as keyof typeof users, record = fakeDeployment() } = {}) {
  const services = fakeServices({
    list: async () => all,
    show: async (name) => all.find((one) => one.name === name) ?? Promise.reject(new ClusterError('not-found', name)),
    schedules: async () => fakeProcessesDetail().schedules ?? [],
  });
  const session = fakeSession({ getUpdate: async () => record }, { services });
  const { who, token, isLocal } = users[user];
  const clock = steppedClock();
  const site = createSite(session, clock, { who, ...(isLocal && { local: session }) });
  const ask = async (path: string, form?: Record<string, string>) => {
    const sent: string[] = [];
    const write = (text: string): void => void sent.push(text);
    const response = Object.assign(new EventEmitter(), { writeHead: vi.fn(), end: write, write });
    await site.answer(
      { path, form: form ? new URLSearchParams(form) : null, token },
      response as unknown as ServerResponse,
    );
    return { sent, response };
  };
  const markup = async (path = '/'): Promise<string> => (await ask(path)).sent.join('');
  const text = async (path = '/'): Promise<string> => (await markup(path)).replace(/(<[^>]+>|\s)+/g, ' ');
  return { session, services, clock, ask, markup, text };
}

const shopPath = '/services/shop';
const withNodes = (change: object, first: object = {}): ServiceDetail =>
  fakeServiceDetail({
    nodes: fakeServiceDetail().nodes.map((node, at) => ({ ...node, ...change, ...(at === 0 && first) })),
  });
const summaryOf = (record: UpdateRecord) => ({ ...record, action: 'deploy' as const, nodes: 3 });
function deploying(
  change: Partial<UpdateRecord> = {},
  user: keyof typeof users = 'operator',
  shop = fakeServiceDetail(),
) {
  const tasks = fakeDeployment().tasks.map((task, at) => (at === 0 ? task : { ...task, phase: 'staged' as const }));
  const running = { state: 'running', outcome: null, endedAt: '', startedBy: 'deployer/ci', tasks } as const;
  const record = fakeDeployment({ ...running, ...change });
  return siteOf([{ ...shop, deployment: summaryOf(record) }], { record, user });
}
const { deployment: plain } = fakeDeployment() as Required<UpdateRecord>;
const adopted = { unit: 'old.service', code: '/srv/old', user: 'www', asRoot: false, original: '', bypassed: '' };

describe('the first screen', () => {
  it('says how to deploy the first service', async () => {
    expect(await siteOf([]).text()).toMatch(/No services yet.*claudecluster deploy/);
  });

  it('says why it cannot list services, and the cluster is still shown', async () => {
    const { services, text } = siteOf([]);
    services.list = () => Promise.reject(new ClusterError('refused', 'n1 is older', { next: 'claudecluster update' }));
    expect(await text()).toMatch(/n1 is older.*claudecluster update/);
    expect(await text('/cluster')).toContain('3 of 3 voters');
  });

  it('mentions the cluster only if it has a problem', async () => {
    const { session, text } = siteOf([fakeServiceDetail()]);
    expect(await text()).not.toContain('Cluster:');
    session.control.status = async () => fakeStatus({ cluster: { ...fakeStatus().cluster, leader: null } });
    expect(await text()).toContain('Cluster: the cluster has no leader.');
  });

  it('puts the service in trouble first among fifty', async () => {
    const all = Array.from({ length: 49 }, (_, at) => fakeServiceDetail({ name: `app${at}` }));
    const page = await siteOf([...all, withNodes({}, { healthy: false, state: 'unhealthy' })]).text();
    expect(page).toMatch(/1 needs attention · 49 healthy .* shop .* Degraded unhealthy on n1 .* app0 /);
  });

  it.each<[string, ServiceDetail]>([
    ['Healthy 3 hosts 1.8.0', fakeServiceDetail()],
    ['Starting healthy on 2 of 3 hosts', withNodes({}, { state: 'starting', healthy: false })],
    ['Down unhealthy on n1, n2, n3', withNodes({ state: 'unhealthy', healthy: false })],
    ['Down its data is missing', withNodes({ state: 'stopped', healthy: false, missingData: { paths: ['/data'] } })],
    ['Crash loop crash loop on n1', withNodes({}, { crashLoop: true })],
    ['Stopped', { ...withNodes({ state: 'stopped', healthy: false }), stopped: true }],
    [
      'Moving to n2',
      {
        ...withNodes({ state: 'stopped', healthy: false }),
        move: { id: 'ab', from: 'n1', to: 'n2', phase: 'sealing', isRunning: true, pause: 'expected' } as const,
      },
    ],
    ['Maintenance', fakeServiceDetail({ maintenance: { message: '', by: 'ann', since: '' } })],
    ['Needs attention n3 not caught up', fakeQuorumDetail()],
    [
      'No quorum quorum lost',
      fakeQuorumDetail({ quorum: { leader: null, members: 3, up: 0, needed: 2, hasQuorum: false, canLose: 0 } }),
    ],
    ['Not deployed', fakeServiceDetail({ release: null, nodes: [] })],
    ['0.9.0 on 3 hosts', withNodes({ release: { version: '0.9.0', buildHash: 'c'.repeat(64), gitCommit: '' } })],
    ['Needs attention singleton beat unknown +1 more', fakeProcessesDetail({ nodes: fakeServiceDetail().nodes })],
    ['Needs attention no certificate for www.example.com', fakeDomainsDetail()],
    ['guard bypassed on n1 adopted', { ...withNodes({}, { adopted: { ...adopted, bypassed: 'x' } }), release: null }],
  ])('shows "%s"', async (wanted, service) => {
    expect(await siteOf([service]).text()).toContain(wanted);
  });

  it('does not call a service healthy whose requests fail', async () => {
    const failing = withNodes({}, { errors: { requests: 600, failures: 120 } });
    const { services, text } = siteOf([{ ...failing, urls: ['https://shop.example.com'] }]);
    const lastMinute = { ...fakeTrafficView().lastMinute, failures: 120 };
    services.traffic = async () => [fakeTrafficView({ lastMinute, silent: ['n3'] })];
    expect(await text()).toMatch(/Errors requests keep failing on n1.* 600\/min 20 %.*The figures lack n3/);
  });

  it('shows a running deployment with its user, and no hash', async () => {
    const page = await deploying().text();
    expect(page).toMatch(/Deploying .* Deployment of 1.9.0 ci, .* Hosts: \d done/);
    expect(page).not.toMatch(/[0-9a-f]{8}/);
  });

  it('works without figures, as does the page of a service', async () => {
    const { services, text } = siteOf([fakeServiceDetail()]);
    services.traffic = () => Promise.reject(new ClusterError('refused', 'n1 is older'));
    for (const path of ['/', shopPath]) expect(await text(path)).toMatch(/Healthy.*No figures: n1 is older/);
  });
});

describe('the page of a service', () => {
  it('exists only for a service', async () => {
    expect(await siteOf([]).text('/services/No_Name')).toContain('Page not found');
    await expect(siteOf([]).text(shopPath)).rejects.toMatchObject({ code: 'not-found' });
  });

  it('shows the unhealthy host first among a thousand, with its reason as text', async () => {
    const nodes = Array(1_000)
      .fill(fakeServiceDetail().nodes[0])
      .map((node, at) => ({ ...node, nodeId: `w${at}` }));
    Object.assign(nodes[999], { healthy: false, state: 'unhealthy', reason: '<img src=x>' });
    const page = await siteOf([fakeServiceDetail({ nodes })]).markup(shopPath);
    expect(page).toMatch(/999 of 1000 hosts.*w999.*&lt;img.*990 more.*w500/s);
    expect(page).not.toContain('<img');
  });

  it('shows processes by host, singletons, jobs and their runs', async () => {
    const page = await siteOf([fakeProcessesDetail()]).text(shopPath);
    expect(page).toMatch(/✓ web 1\/1 ✗ worker 1\/2 worker.2: exit code 1 2 restarts.*✗ unknown: n3 is silent/);
    expect(page).toMatch(/Jobs.*Europe\/Berlin 2026-02-18 02:00 UTC ✗ failed on n1.*Recent runs.*✓ succeeded on n1/);
    expect(await siteOf([fakeServiceDetail()]).text(shopPath)).not.toMatch(/Processes|Singleton|Jobs|Domains/);
  });

  it("shows the leader and the quorum, and each member's role and lag", async () => {
    const { services, text } = siteOf([fakeQuorumDetail()]);
    services.traffic = async () => [fakeTrafficView({ service: 'kv', lags: [{ nodeId: 'n3', lag: 412 }] })];
    expect(await text('/services/kv')).toMatch(/leader n2, 2 of 3 .* Role Lag .* follower .* leader .* behind 412 /);
  });

  it('shows certificates, and asks for the missing DNS records', async () => {
    const page = await siteOf([fakeDomainsDetail()]).text(shopPath);
    expect(page).toMatch(/nginx has port 80.*shop.example.com valid R10 2026-05-01.*www.example.com. A 192.0.2.1/);
  });

  it('shows a redirect with its certificate, and not as a URL', async () => {
    const service = { ...fakeDomainsDetail(), urls: ['https://shop.example.com'], redirects: ['www.example.com'] };
    const page = await siteOf([service]).text(shopPath);
    expect(page).toMatch(/www.example.com redirects to https:..shop.example.com pending/);
  });

  it('shows the restorable moments, and that rounds are behind', async () => {
    const spans = [{ from: '2026-02-10T03:11:20.000Z', to: '2026-02-17T14:50:00.000Z' }];
    const view = fakeSnapshotsView({
      rounds: { state: 'on', spans, parts: {}, problem: '', behind: { ageMs: 600_000 } },
    });
    const snapshots = { ...view, rounds: { everyMs: 60_000, days: 7 } };
    expect(await siteOf([fakeServiceDetail({ snapshots })]).text(shopPath)).toMatch(
      /last restorable moment is 10 minutes old.*can be restored to any moment from 2026-02-10 03:12 to 2026-02-17/,
    );
  });

  it('shows the last snapshot and test, or that the data has none', async () => {
    const snapshots = fakeSnapshotsView({ problem: 'no bucket' });
    expect(await siteOf([fakeServiceDetail({ snapshots })]).text(shopPath)).toMatch(
      /Needs attention.*2026-02-17.*4f1c09ab.*failed: no bucket.*2026-02-14.*data verified, not started/,
    );
    expect(await siteOf([fakeServiceDetail({ lacksSnapshots: true })]).text(shopPath)).toContain(
      'snapshots setup shop',
    );
  });

  it('shows notes and adopted units', async () => {
    const shop = { ...withNodes({ adopted: { ...adopted, bypassed: 'x' } }), notes: ['users differ'] };
    expect(await siteOf([shop]).text(shopPath)).toMatch(/users differ.*old.service.*bypassed/);
  });

  it('shows the output of a migration as text, also in the report', async () => {
    const releaseCommand = { nodeId: 'n1', state: 'running' as const, why: '', lines: ['<b>table'], lineCount: 1 };
    const { markup } = deploying({ deployment: { ...plain, jobs: { releaseCommand } } });
    for (const path of [shopPath, `/updates/${fakeDeployment().id}`])
      expect(await markup(path)).toMatch(/running releaseCommand.*\| &[#\w]+;b/s);
  });

  it('shows both releases side by side during a canary share', async () => {
    const { services, text } = deploying({
      deployment: { ...plain, canaryShare: 10, beside: { healthyAfterMs: 1 } },
      canaryPassed: false,
    });
    const { releases, lastHour } = fakeTrafficView();
    const fresh = { ...fakeDeployment().target, lastHour, lastMinute: { ...lastHour, requests: 60, failures: 12 } };
    services.traffic = async () => [fakeTrafficView({ releases: [fresh, ...releases] })];
    expect(await text(shopPath)).toMatch(/1.8.0 current, 90 % .* 600 Errors 0.5 %.*1.9.0 new, 10 % .* 60 Errors 20 %/);
  });

  it('shows what takes the time, and the text of a query stays text', async () => {
    expect(await siteOf([fakeServiceDetail()]).text(shopPath)).toMatch(
      /postgres.*81 %.*812 holds a lock.*GET \/orders\/:id.*FROM items/,
    );
    const { markup, services } = siteOf([fakeServiceDetail()]);
    const { details } = fakeTopView();
    const queries = [{ query: 'TABLE "<img src=x> `id`"', calls: 1, meanMs: 1, timePercent: 100 }];
    services.top = async () => fakeTopView(details && { details: { ...details, queries } });
    expect(await markup(shopPath)).toMatch(/&lt;img src=x\S* `id`/);
  });

  it('shows that sessions wait for a lock, also without the right to read their queries', async () => {
    const { text, services } = siteOf([fakeServiceDetail()]);
    const { details: _, ...view } = fakeTopView();
    services.top = async () => ({ ...view, services: view.services.map((shop) => ({ ...shop, lockWaits: 3 })) });
    expect(await text(shopPath)).toContain('3 sessions of shop wait for a lock now');
  });

  const canary = { nodeId: null, code: 'operator', what: 'an operator to resume', seen: '', waitedMs: 0, atMostMs: 0 };
  const seen = 'Continue with: claudecluster services approve shop';
  const approval = { ...canary, code: 'approval', what: 'an operator to approve the one-way upgrade', seen };
  const asRoot = withNodes({ adopted: { ...adopted, asRoot: true } });
  it.each([
    ['while it runs', deploying(), 'pause abort revert'],
    ['while its last host is on trial', deploying({ tasks: [fakeTask('n1', { phase: 'trial' })] }), 'abort revert'],
    ['after its last host', deploying({ tasks: [fakeTask('n1', { phase: 'committed' })] }), 'revert'],
    ['in a pause', deploying({ requested: 'pause' }), 'resume abort revert'],
    ['in a canary', deploying({ waiting: canary }), 'resume abort revert'],
    ['in a timed canary', deploying({ waiting: { ...canary, atMostMs: 9_000 } }), 'pause resume abort revert'],
    ['before an approval', deploying({ waiting: approval }), 'abort revert'],
    ['past a minimum version', deploying({ deployment: { ...plain, floor: '1.9' } }), 'pause abort'],
    ['of a restart', deploying({ deployment: { ...plain, action: 'restart' } }), 'pause abort'],
    ['in a revert', deploying({ state: 'reverting', revertBegun: true }), 'abort'],
    ['for a viewer', deploying({}, 'viewer'), ''],
    ['for a deployer, if the service runs as root', deploying({}, 'deployer', asRoot), ''],
  ])('offers the actions of a deployment that apply %s', async (_, { markup }, wanted) => {
    const offered = [...(await markup(shopPath)).matchAll(/name="action" value="(\w+)"/g)].map(([, name]) => name);
    expect(offered.join(' ')).toBe(wanted);
  });

  it('names the command that approves a one-way upgrade, and cannot approve it', async () => {
    const { text, ask, services } = deploying({ waiting: approval });
    expect(await text()).toContain('Awaiting approval');
    expect(await text(shopPath)).toContain(`Waiting for an operator to approve the one-way upgrade: ${seen}`);
    const approve = vi.spyOn(services, 'approve');
    await expect(ask('/steer', { token: 'csrf', update: fakeDeployment().id, action: 'approve' })).rejects.toThrow();
    expect(approve).not.toHaveBeenCalled();
  });

  it.each([
    [{}, 'This release rolls back automatically if it fails.'],
    [{ watchOnlyNotifies: true } as const, 'If this release fails, the leader sends a notification and does not roll'],
  ])('says what a watch does with %j', async (change, wanted) => {
    const shop = fakeServiceDetail({ watchedUntil: '2030-01-01T00:00:00.000Z', ...change });
    expect(await siteOf([shop]).text(shopPath)).toContain(wanted);
  });
});

describe('a rollback from the page', () => {
  const old = { buildHash: '7'.repeat(64), version: '1.7.0', gitCommit: '' };
  const question = `${shopPath}/rollback/${old.buildHash}`;
  const order = { token: 'csrf', service: 'shop', release: old.buildHash, plan: 'c'.repeat(64) };
  const shopWith = (change: object = {}): ServiceDetail =>
    fakeServiceDetail({
      releases: [
        ...fakeServiceDetail().releases,
        { ...old, role: 'previous', blocked: null, failure: null, ...change },
      ],
      deployments: [{ ...summaryOf(fakeDeployment()), target: old }],
    });

  it('asks first, and then starts exactly the plan that it showed', async () => {
    const { services, markup, ask } = siteOf([shopWith()]);
    const start = vi.spyOn(services, 'start');
    expect(await markup(shopPath)).toContain(`href="${question}">Roll back to 1.7.0`);
    expect(await markup(question)).toMatch(/will roll back from 1.8.0.*name="plan" value="c{64}"/);
    expect(start).not.toHaveBeenCalled();
    const { response } = await ask('/rollback', order);
    const request = { service: 'shop', action: 'rollback', release: old.buildHash, planHash: order.plan };
    expect(start.mock.calls).toEqual([[{ ...request, by: 'operator/ann' }]]);
    expect(response.writeHead).toHaveBeenCalledWith(303, expect.objectContaining({ location: shopPath }));
  });

  it("shows the plan's refusals instead of the button", async () => {
    const { services, markup } = siteOf([shopWith()]);
    const refusal = { code: 'disk', nodeId: 'n2', seen: 'the disk is full', wanted: '2 MB', next: 'free space' };
    services.plan = async () => fakeDeployPlan({ refusals: [refusal as never] });
    expect(await markup(question)).toMatch(/Cannot roll back.*n2: the disk is full.*free space/);
    expect(await markup(question)).not.toContain('<button');
  });

  it('is not offered for a blocked release, below the minimum version, during a deployment, or to a viewer', async () => {
    const blocked = shopWith({ blocked: { why: 'it crashed', at: '' } });
    for (const { markup } of [
      siteOf([blocked]),
      siteOf([{ ...shopWith(), minimumVersion: '1.8' }]),
      deploying({}, 'operator', shopWith()),
      siteOf([shopWith()], { user: 'viewer' }),
    ])
      expect(await markup(shopPath)).not.toMatch(/rollback[/ ]/);
  });

  it("is a command on a voter's page, which never contains a version that a shell would interpret", async () => {
    const user = 'deployer at a voter';
    expect(await siteOf([shopWith()], { user }).text(shopPath)).toContain('claudecluster rollback shop 1.7.0');
    const odd = siteOf([shopWith({ version: '1;reboot' })], { user });
    expect(await odd.text(shopPath)).toContain('claudecluster rollback shop 777777777777 ');
  });

  it.each(['viewer', 'deployer at a voter'] as const)('is denied to a %s by the server', async (user) => {
    const { ask } = siteOf([shopWith()], { user });
    await expect(ask(question)).rejects.toMatchObject({ code: 'denied' });
    await expect(ask('/rollback', order)).rejects.toMatchObject({ code: 'denied' });
  });

  it('requires the token of the page', async () => {
    await expect(siteOf([shopWith()]).ask('/rollback', { ...order, token: 'x' })).rejects.toMatchObject({
      code: 'denied',
    });
  });
});

describe('the live log', () => {
  async function follow(user: keyof typeof users) {
    const site = siteOf([fakeServiceDetail()], { user });
    const lines = Array.from({ length: 300 }, (_, at) => ({
      at: '',
      release: '',
      version: '1.8.0',
      text: `line ${at}`,
    }));
    const read = vi.spyOn(site.session, 'serviceLogs').mockResolvedValue({ lines, cursor: 'c', more: false });
    const stream = await site.ask(`${livePath}${shopPath}`);
    await settled();
    return { ...site, ...stream, read };
  }

  it('keeps the last 200 lines, and ends with its tab', async () => {
    const { sent, response, clock, read } = await follow('operator');
    await clock.pass(2_000);
    expect(sent.length).toBeGreaterThan(1);
    expect(sent.at(-1)?.match(/line \d+/g)).toHaveLength(200);
    response.emit('close');
    await clock.pass(1_000);
    read.mockClear();
    await clock.pass(10_000);
    expect(read).not.toHaveBeenCalled();
  });

  it.each(['viewer', 'deployer at a voter'] as const)('is never read for a %s', async (user) => {
    const { read, text } = await follow(user);
    expect(read).not.toHaveBeenCalled();
    expect((await text(shopPath)).includes('claudecluster logs shop --follow')).toBe(user !== 'viewer');
  });
});
