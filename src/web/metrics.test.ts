import { readFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { fakeRecord, fakeStatus, fakeTask, newVersion } from '../client/testing/documents.ts';
import {
  fakeDeployment,
  fakeDomainsDetail,
  fakeProcessesDetail,
  fakeQuorumDetail,
  fakeServiceView,
} from '../client/testing/services.ts';
import { fakeSnapshot, fakeSnapshotsView } from '../client/testing/snapshots.ts';
import type { UpdateRecord } from '../cluster/update/record.ts';
import { ClusterError } from '../errors.ts';
import { createMetrics, type MetricsDeps, type NodeFacts } from './metrics.ts';
import type { LocalTraffic } from './traffic-metrics.ts';

const facts: NodeFacts = {
  healthy: true,
  leads: true,
  certificateUntil: '2026-03-01T00:00:00.000Z',
  trial: null,
  now: '2026-02-01T00:00:00.000Z',
  probe: null,
};

const shop = fakeServiceView({
  deployment: { ...fakeDeployment({ outcome: 'reverted' }), action: 'deploy', nodes: 3 },
});

/** Two responses took 1 ms, three up to 7 ms, and one more than a minute. */
const trafficOf = (digit: string): LocalTraffic => {
  const [buildHash, version] = [digit.repeat(64), `1.${digit}.0`];
  const responses = [2, 0, 0, 0, 3, ...Array(19).fill(0), 1];
  const releases = [{ buildHash, version, requests: 6, failures: 1, responses, responseSumMs: 70_020 }];
  return {
    totals: [{ service: 'shop', memoryBytes: 1_024, lag: 7, releases }],
    instances: { shop: { release: buildHash, version } },
  };
};

const metricsOf = (change: Partial<MetricsDeps>, node: Partial<NodeFacts> = {}) =>
  createMetrics({
    traffic: async () => ({ totals: [], instances: {} }),
    version: newVersion,
    node: () => ({ ...facts, ...node }),
    status: async () => fakeStatus(),
    ended: async () => [],
    quarantined: async () => 2,
    services: async () => [shop],
    ...change,
  });

async function scrape(
  change: Partial<MetricsDeps> = {},
  node: Partial<NodeFacts> = {},
): Promise<(name: string) => string[]> {
  const text = await metricsOf(change, node).render();
  expect(text.trimEnd().endsWith('# EOF')).toBe(true);
  return (name) => text.split('\n').filter((line) => line.startsWith(`claudecluster_${name}`));
}

const began = '2026-02-01T00:00:00.000Z';

describe('/metrics', () => {
  it('has the snapshot that is furthest behind, and no time while a host has none', async () => {
    const behind = { last: { ...fakeSnapshot, at: began }, isLate: true, lastTest: null, testProblem: 'corrupt' };
    const all = [
      { snapshots: fakeSnapshotsView({}, behind) },
      { name: 'blog', lacksSnapshots: true as const },
      { name: 'api' },
    ];
    const found = await scrape({ services: async () => all.map(fakeServiceView) });
    expect(found('service_snapshot').map((line) => line.replace('claudecluster_service_', ''))).toEqual([
      'snapshots_enabled{service="shop"} 1',
      'snapshots_enabled{service="blog"} 0',
      `snapshot_last_success_timestamp_seconds{service="shop",task="save"} ${Date.parse(began) / 1_000}`,
      'snapshot_failed_hosts{service="shop",task="save"} 0',
      'snapshot_failed_hosts{service="shop",task="test"} 1',
      'snapshot_late_hosts{service="shop",task="save"} 1',
      'snapshot_late_hosts{service="shop",task="test"} 0',
    ]);
  });

  it('of the leader covers the cluster: quorum margin, nodes by status, stragglers, quarantine', async () => {
    const old = { ...newVersion, buildHash: '0'.repeat(64) };
    const nodes = fakeStatus().nodes.map((node, at) => ({
      ...node,
      ...(at === 0 ? { status: 'offline' as const, healthy: false } : {}),
      ...(at === 1 ? { release: old, healthy: false } : {}),
    }));
    const { cluster } = fakeStatus();
    const of = await scrape({ status: async () => fakeStatus({ nodes, cluster: { ...cluster, healthyVoters: 2 } }) });
    expect(of('quorum_margin')).toEqual(['claudecluster_quorum_margin 0']);
    expect(of('nodes{')).toContain('claudecluster_nodes{status="offline"} 1');
    expect(of('nodes_unhealthy')).toEqual(['claudecluster_nodes_unhealthy 1']);
    expect(of('stragglers')).toEqual(['claudecluster_stragglers 1']);
    expect(of('quarantined_releases')).toEqual(['claudecluster_quarantined_releases 2']);
    expect(of('certificate_expiry')).toEqual([
      `claudecluster_certificate_expiry_timestamp_seconds ${Date.UTC(2026, 2, 1) / 1_000}`,
    ]);
  });

  it('has 15 series for a service on any number of hosts, and does not count deployments as updates', async () => {
    const of = await scrape({ services: async () => [{ ...shop, nodes: Array(400).fill(shop.nodes).flat() }] });
    expect(of('service_')).toHaveLength(15);
    expect(of('service_')).toContain('claudecluster_service_instances{service="shop",state="healthy"} 1200');
    expect(of('service_')).toContain('claudecluster_service_deployment_failed{service="shop"} 1');
    expect(of('update')).toEqual((await scrape({ services: async () => [] }))('update'));
  });

  it('reports the certificates of domains, and proxies with a problem', async () => {
    const of = await scrape({ services: async () => [fakeDomainsDetail()] });
    const series = of('service_').map((line) => line.replace(/claudecluster_service_|service="shop",?/g, ''));
    expect(series.filter((line) => /^(proxy|certificate)/.test(line))).toEqual([
      'proxy_problems{} 1',
      'certificate_valid{domain="shop.example.com"} 1',
      'certificate_valid{domain="www.example.com"} 0',
      `certificate_expiry_timestamp_seconds{domain="shop.example.com"} ${Date.UTC(2026, 4, 1) / 1_000}`,
    ]);
  });

  it('reports whether a service with a domain is in maintenance', async () => {
    const maintenance = { message: '', by: 'ann', since: began };
    const services = [
      { ...fakeDomainsDetail(), maintenance },
      { ...fakeDomainsDetail(), name: 'blog' },
      { ...shop, name: 'batch' },
    ];
    expect((await scrape({ services: async () => services }))('service_maintenance')).toEqual([
      'claudecluster_service_maintenance{service="shop"} 1',
      'claudecluster_service_maintenance{service="blog"} 0',
    ]);
  });

  it('of every node has the requests, response times and memory of its own instances, by release', async () => {
    const of = await scrape({ traffic: async () => trafficOf('8') }, { leads: false });
    const labels = /claudecluster_service_|service="shop",version="1.8.0",build_hash="8{12}",?/g;
    const series = of('service_').map((line) => line.replace(labels, ''));
    expect(series.filter((line) => !/le="(?!0.005"|0.01"|30"|\+Inf")/.test(line))).toEqual([
      'requests_total{} 6',
      'request_failures_total{} 1',
      'memory_bytes{} 1024',
      'member_lag{} 7',
      'response_duration_seconds_bucket{le="0.005"} 2',
      'response_duration_seconds_bucket{le="0.01"} 5',
      'response_duration_seconds_bucket{le="30"} 5',
      'response_duration_seconds_bucket{le="+Inf"} 6',
      'response_duration_seconds_sum{} 70.02',
      'response_duration_seconds_count{} 6',
    ]);
  });

  it('counts no request again at the next scrape, and drops the series of former releases', async () => {
    const digits = ['7', '8', '8'];
    const metrics = metricsOf({ traffic: async () => trafficOf(digits.shift() ?? '') }, { leads: false });
    await metrics.render();
    await metrics.render();
    const text = await metrics.render();
    expect(text).not.toContain('version="1.7.0"');
    expect(text).toMatch(/^claudecluster_service_requests_total\{.*\} 6$/m);
  });

  it('adds up the replicas of each process, and reports singletons and schedules', async () => {
    const of = await scrape({ services: async () => [fakeProcessesDetail()] });
    const series = of('service_').map((line) => line.replace(/claudecluster_service_|service="shop",/g, ''));
    expect(series.filter((line) => /^(process|singleton|schedule)/.test(line) && !line.endsWith(' 0'))).toEqual([
      'process_replicas_wanted{process="web"} 2',
      'process_replicas_wanted{process="worker"} 4',
      'process_replicas_healthy{process="web"} 2',
      'process_replicas_healthy{process="worker"} 3',
      'process_recent_restarts{process="worker"} 2',
      'singleton_state{process="beat",state="unknown"} 1',
      'schedule_runs{schedule="cleanup",result="succeeded"} 40',
      'schedule_runs{schedule="cleanup",result="failed"} 1',
      `schedule_last_success_timestamp_seconds{schedule="cleanup"} ${Date.UTC(2026, 1, 16, 2) / 1_000}`,
      `schedule_next_timestamp_seconds{schedule="cleanup"} ${Date.UTC(2026, 1, 18, 2) / 1_000}`,
    ]);
    // The alerts compare these with 0.
    expect(series).toContain('singleton_state{process="beat",state="healthy"} 0');
    expect(series).toContain('schedule_runs{schedule="cleanup",result="missed"} 0');
  });

  it('drops the series of a removed service', async () => {
    const services = [fakeProcessesDetail()];
    const metrics = metricsOf({ services: async () => services.splice(0) });
    expect(await metrics.render()).toContain('shop');
    expect(await metrics.render()).not.toContain('shop');
  });

  it('counts the nodes of the running update by phase', async () => {
    const tasks = [fakeTask('n1'), fakeTask('n2', { phase: 'trial' }), fakeTask('n3', { phase: 'trial' })];
    const of = await scrape({ status: async () => fakeStatus({ update: fakeRecord({ tasks }) }) });
    expect(of('update_nodes').filter((line) => !line.endsWith(' 0'))).toEqual([
      'claudecluster_update_nodes{phase="trial"} 2',
      'claudecluster_update_nodes{phase="committed"} 1',
    ]);
  });

  it('of any other node covers only that node, and does not query the cluster', async () => {
    let asked = 0;
    const count = async (): Promise<never> => {
      asked += 1;
      throw new Error('asked');
    };
    const of = await scrape(
      { status: count, quarantined: count, services: count },
      { leads: false, trial: { healthyInMs: null, commitInMs: 60_000 } },
    );
    expect(asked).toBe(0);
    expect([of('voters'), of('nodes')]).toEqual([[], []]);
    expect(of('trial_deadline')).toEqual([
      `claudecluster_trial_deadline_timestamp_seconds ${Date.UTC(2026, 1, 1) / 1_000 + 60}`,
    ]);
  });

  it('counts finished updates by outcome, and failures by kind', async () => {
    const failure = {
      nodeId: 'n2',
      kind: 'start',
      phase: 'trial',
      seen: '',
      wanted: '',
      next: '',
      evidence: [],
    } as const;
    const record = fakeRecord({
      outcome: 'rolled-back',
      tasks: [fakeTask('n2', { failure: { ...failure, evidence: [] } })],
    });
    const of = await scrape({ ended: async (): Promise<UpdateRecord[]> => [record] });
    expect(of('updates_total')).toContain('claudecluster_updates_total{outcome="rolled-back"} 1');
    const failures = of('update_failures_total');
    expect(failures).toContain('claudecluster_update_failures_total{kind="start"} 1');
    // Counters start at 0, so that the first failure shows as an increase.
    expect(failures).toContain('claudecluster_update_failures_total{kind="health"} 0');
    expect(of('update_step_duration_seconds_count')).toContain(
      'claudecluster_update_step_duration_seconds_count{step="stage"} 1',
    );
  });

  it('includes the results of the write probe if it is enabled', async () => {
    const probe = { gapsMs: [200, 210, 3_000], lastMsAgo: 500, longestMs: 90_000 };
    const of = await scrape({}, { leads: false, probe });
    expect(of('probe_last')).toEqual([
      `claudecluster_probe_last_write_timestamp_seconds ${Date.UTC(2026, 1, 1) / 1_000 - 0.5}`,
    ]);
    expect(of('probe_write_gap_seconds_bucket{le="1')).toEqual([
      'claudecluster_probe_write_gap_seconds_bucket{le="1"} 2',
      'claudecluster_probe_write_gap_seconds_bucket{le="10"} 3',
    ]);
    expect(of('probe_longest')).toEqual(['claudecluster_probe_longest_write_gap_seconds 90']);
    expect((await scrape())('probe_l')).toEqual([]);
  });

  it('omits cluster metrics while the cluster is unavailable, and still responds', async () => {
    const notResponding = async (): Promise<never> => {
      throw new ClusterError('unavailable', 'no quorum');
    };
    const of = await scrape({
      status: notResponding,
      ended: notResponding,
      quarantined: notResponding,
      services: notResponding,
    });
    expect([of('voters'), of('node_leads')]).toEqual([[], ['claudecluster_node_leads 1']]);
  });
});

it("/metrics has a service's leader, quorum and lag, and leaves out what is unknown", async () => {
  const quorum = { leader: null, members: 3, up: 1, needed: 2, hasQuorum: null, canLose: 0 };
  const services = async () => [shop, fakeQuorumDetail(), fakeQuorumDetail({ name: 'bus', quorum })];
  const of = await scrape({ services, traffic: async () => trafficOf('8') });
  const values = (name: string): string[] => of(`service_${name}{`).map((line) => line.slice(line.indexOf('{')));
  expect(values('members_up')).toEqual(['{service="kv"} 2', '{service="bus"} 1']);
  expect(values('has_quorum')).toEqual(['{service="kv"} 1']);
  expect(values('leader_info')).toEqual(['{service="kv",node="n2"} 1']);
  expect(values('member_lag')).toEqual([expect.stringMatching(/service="shop".* 7$/)]);
});

it.each(['grafana/claudecluster.json', 'prometheus/alerts.yaml'])('%s uses only metrics that exist', async (file) => {
  const text = readFileSync(new URL(`../../contrib/${file}`, import.meta.url), 'utf8');
  const asked = new Set(text.match(/(?<!externalLabels\.)\bclaudecluster_[a-z_]+\b(?!:)/g));
  const { cluster } = fakeStatus();
  const status = fakeStatus({
    cluster: { ...cluster, store: { bytes: 1, quotaBytes: 2 } },
    backup: { last: { id: 'b', nodeId: 'n1', at: began, revision: 1 }, problem: null },
  });
  for (const node of status.nodes.slice(0, 1)) node.clockAheadMs = -10_800_000;
  const failed = fakeTask('n2', { durations: { drain: 50 }, failure: { kind: 'start' } as never });
  const of = await scrape({
    status: async () => status,
    ended: async () => [fakeRecord({ tasks: [failed] })],
    services: async () => [
      fakeProcessesDetail(),
      fakeDomainsDetail(),
      fakeQuorumDetail(),
      { ...shop, snapshots: fakeSnapshotsView({}) },
    ],
    traffic: async () => trafficOf('8'),
  });
  const other = await scrape(
    {},
    { trial: { healthyInMs: 500, commitInMs: 1_000 }, probe: { gapsMs: [], lastMsAgo: 1, longestMs: 1 } },
  );
  const all = [...of(''), ...other('')].map((line) => /^\w+/.exec(line)?.[0]);
  expect([...asked].filter((name) => !all.includes(name))).toEqual([]);
  expect(asked.size).toBeGreaterThan(8);
});

it('a condition has a series only while it lasts', async () => {
  const services = [fakeServiceView({ nodes: shop.nodes.map((node) => ({ ...node, databaseDown: 'stopped' })) })];
  const { render } = metricsOf({ services: async () => services.splice(0) });
  const series = 'claudecluster_condition{code="service.database-down",severity="critical",subject="shop"} 1';
  expect(await render()).toContain(series);
  expect(await render()).not.toContain('claudecluster_condition{');
});
