import { describe, expect, it } from 'vitest';
import type { ClusterStatus } from '../cluster/control/status.ts';
import { rebootScheduleSchema } from '../cluster/reboot/api.ts';
import type { DeploymentSummary, InstanceView, ServiceView } from '../deploy/service-api.ts';
import { conditionsOf } from '../deploy/views/conditions.ts';
import { overviewLines } from './overview.ts';
import { paintAll } from './render/text.ts';
import { fakeRecord, fakeStatus } from './testing/documents.ts';
import { fakeProcessesDetail, fakeServiceView } from './testing/services.ts';

function shown(status: ClusterStatus, services: ServiceView[], maxRows?: number): string {
  const conditions = conditionsOf(status, services);
  return paintAll(overviewLines({ status: { ...status, conditions }, services }, maxRows), false);
}

function oneServer(change: Partial<ClusterStatus> = {}): ClusterStatus {
  const { cluster, nodes } = fakeStatus();
  const alone = { ...cluster, voters: 1, healthyVoters: 1, quorum: 1 };
  return fakeStatus({ cluster: alone, nodes: nodes.slice(0, 1), ...change });
}

function onOneHost(name: string, change: Partial<ServiceView> = {}, instance: Partial<InstanceView> = {}): ServiceView {
  const nodes = fakeServiceView().nodes.map((node) => ({ ...node, ...instance }));
  return fakeServiceView({ name, nodes: nodes.slice(0, 1), urls: [`https://${name}.example.com`], ...change });
}

const deployment = (change: Partial<DeploymentSummary>): DeploymentSummary => ({
  id: 'd-1',
  kind: 'update',
  action: 'deploy',
  state: 'aborted',
  outcome: 'failed',
  target: { buildHash: '9'.repeat(64), version: '1.9.0', gitCommit: '' },
  startedAt: '',
  endedAt: '',
  startedBy: '',
  nodes: 1,
  ...change,
});
const withoutRelease = { release: null, nodes: [], urls: [] };

describe('the status of one server', () => {
  it.each([
    ['cpu', 'worker', 'warning'],
    ['cpu', '(builds)', 'info'],
    ['disk', '(snapshots)', 'info'],
    ['memory', '(builds)', 'warning'],
  ] as const)(
    'leads from long waits for %s, mostly used by %s, to top, with the severity %s',
    (resource, process, severity) => {
      const pressures = [{ resource, percent: 90, service: 'shop', process }];
      const status = oneServer({ nodes: oneServer().nodes.map((node) => ({ ...node, pressures })) });
      expect(conditionsOf(status, [])).toMatchObject([
        { code: 'node.overloaded', severity, next: 'claudecluster top shop' },
      ]);
    },
  );

  it('begins with what needs action, then has a row for each service, and then the node', () => {
    const services = [
      onOneHost('api', { ...withoutRelease, deployment: deployment({}) }),
      onOneHost('blog'),
      onOneHost('cart', { deployment: deployment({ outcome: 'rolled-back' }) }),
      onOneHost('later', withoutRelease),
      onOneHost('search', { internal: true }),
      onOneHost('shop', {}, { healthy: false, state: 'unhealthy', reason: 'status 500' }),
    ];
    expect(shown(oneServer(), services)).toBe(`✗ service.unhealthy  shop: unhealthy on n1 (status 500)
  next: claudecluster logs shop --node n1
! api does not run: its deployment of 1.9.0 failed
  next: claudecluster deployments show d-1

SERVICE  VERSION  STATE                                    URL
api      -        not running, deployment of 1.9.0 failed  -
shop     1.8.0    unhealthy                                https://shop.example.com
cart     1.8.0    healthy, deployment of 1.9.0 failed      https://cart.example.com
blog     1.8.0    healthy                                  https://blog.example.com
later    -        not deployed                             -
search   1.8.0    healthy                                  internal

NODE  STATUS   RELEASE
n1    healthy  0.1.0 09ab09ab09
`);
  });

  it('says that no action is required, unless nobody would be notified of a problem', () => {
    const notified = { nobody: true, webhooks: 0, failing: 0, hook: false, pings: 0 };
    expect(shown(oneServer(), [])).toBe(
      'No action required.\n\nNODE  STATUS   RELEASE\nn1    healthy  0.1.0 09ab09ab09\n',
    );
    expect(shown(oneServer({ notified }), [])).toMatch(/^Nobody would be notified.*\n\nNODE/);
  });

  const restore = { phase: 'restored', isRunning: false, awaitsResume: false } as const;

  it.each<[Partial<ServiceView>, string]>([
    [{ awaits: 'answer', deployment: deployment({}) }, 'services answer shop done`'],
    [{ awaits: 'answer', deployment: deployment({}) }, 'services answer shop again`'],
    [{ awaits: 'approval', deployment: deployment({ outcome: null }) }, 'services approve shop'],
    [{ awaits: 'resume', deployment: deployment({ outcome: null }) }, 'deployments resume shop'],
    [{ restore: { ...restore, awaitsStartOn: 'n1' } }, 'start shop'],
    [{ restore: { ...restore, awaitsResume: true } }, 'snapshots resume shop'],
    [{ restore: { ...restore, pruningWaits: true } }, 'snapshots resume shop'],
  ])('names the command that a service waits for: %#', (change, command) => {
    const [what, next] = shown(oneServer(), [onOneHost('shop', change)]).split('\n');
    expect(what).toMatch(/^! .*shop/);
    expect(next).toContain(`claudecluster ${command}`);
  });

  it('counts the waiting services for which it has no room', () => {
    const services = ['api', 'blog', 'cart'].map((name) => onOneHost(name, { awaits: 'answer' }));
    expect(shown(oneServer(), services, 12)).toMatch(/answer blog again.*\n… 1 more: claudecluster services\n/);
  });

  it('shows its reboot schedule and its update without counting hosts', () => {
    const nextAt = '2026-02-22T04:00:00.000Z';
    const rebootSchedule = rebootScheduleSchema.parse({
      ifNeeded: true,
      at: '0 4 * * 0',
      nextAt,
      accepted: [],
      by: 'ann',
    });
    const update = fakeRecord({ state: 'running', outcome: null });
    expect(shown(oneServer({ rebootSchedule, update }), [])).toContain(
      'reboots n1 if needed, at "0 4 * * 0" (UTC), next 2026-02-22 04:00Z\nupdate  u-1 running to 0.2.0 1f3c1f3c1f\n',
    );
  });

  it('still reports a missing leader', () => {
    const status = oneServer();
    status.cluster.leader = null;
    expect(shown(status, [])).toMatch(/^✗ cluster.no-leader/);
  });

  it.each<[string, Partial<ServiceView>, Partial<InstanceView>]>([
    ['stopped', { stopped: true }, { healthy: false, state: 'stopped' }],
    ['offline', {}, { healthy: false, state: 'offline' }],
    ['healthy, in maintenance', { maintenance: { message: '', by: '', since: '' } }, {}],
    ['healthy, deploy in progress', { deployment: deployment({ outcome: null }) }, {}],
    ['healthy, deploy paused', { deployment: deployment({ outcome: null }), awaits: 'resume' }, {}],
    ['not running, deploy in progress', { ...withoutRelease, deployment: deployment({ outcome: null }) }, {}],
    ['healthy, deployment of 1.9.0 was reverted', { deployment: deployment({ outcome: 'reverted' }) }, {}],
    ['healthy, change of secrets failed', { deployment: deployment({ action: 'secrets' }) }, {}],
  ])('shows the state "%s"', (state, change, instance) => {
    expect(shown(oneServer(), [onOneHost('shop', change, instance)])).toContain(`  ${state}  `);
  });
});

describe('the status of a cluster', () => {
  it('names a failed run until its schedule is paused', () => {
    const { schedules = [] } = fakeProcessesDetail();
    const withJob = (paused: boolean): string =>
      shown(fakeStatus(), [fakeServiceView({ schedules: schedules.map((one) => ({ ...one, paused })) })]);
    expect(withJob(false)).toMatch(/^! job.failed.*\nshop +1.8.0 +3 of 3 healthy, job cleanup failed +http/s);
    expect(withJob(true)).toMatch(/^No action required.*\nshop +1.8.0 +3 of 3 healthy +http:\/\/n1:3000 and 2 more\n/s);
  });

  it('fits 1,000 nodes and 50 services on a screen, with the unhealthy ones first', () => {
    const status = fakeStatus();
    status.nodes = status.nodes
      .slice(0, 1)
      .flatMap((some) =>
        Array.from({ length: 1000 }, (_, at) => ({ ...some, nodeId: `s${at + 1}`, healthy: at !== 700 })),
      );
    const services = Array.from({ length: 50 }, (_, at) =>
      onOneHost(`app${at}`, {}, at === 40 ? { healthy: false, state: 'unhealthy' } : {}),
    );
    const text = shown(status, services, 24);
    expect(text.trimEnd().split('\n')).toHaveLength(24);
    expect(text).toMatch(/URL\napp40 .*… 44 more: claudecluster services\n\nquorum 3 of 3.*ADDRESS\ns701 /s);
    expect(text).toMatch(/… \d+ more nodes\n$/);
    expect(shown(status, services)).not.toContain('…');
  });
});
