/** Prometheus metrics. Every node reports on itself, and the leader also on the cluster. Label sets are bounded. */

import { Counter, collectDefaultMetrics, Gauge, Histogram, type OpenMetricsContentType, Registry } from 'prom-client';
import type { ClusterStatus } from '../cluster/control/status.ts';
import { rebootingNode } from '../cluster/reboot/expected.ts';
import type { UpdateRecord } from '../cluster/update/record.ts';
import type { ServiceView } from '../deploy/service-api.ts';
import { conditionsOf } from '../deploy/views/conditions.ts';
import type { VersionInfo } from '../ports/release-info.ts';
import { failureKinds, type TaskPhase, taskTransitions } from '../rollout/record.ts';
import { createServiceMetrics } from './service-metrics.ts';
import { createTrafficMetrics, type LocalTraffic } from './traffic-metrics.ts';

/** The state of the scraped node. */
export interface NodeFacts {
  healthy: boolean;
  /** True on the leader, which also reports cluster metrics. */
  leads: boolean;
  /** ISO 8601. */
  certificateUntil: string;
  /** Time until the guard's deadlines: to become healthy (null once it was) and to commit. Null without a trial. */
  trial: { healthyInMs: number | null; commitInMs: number } | null;
  /** ISO 8601, by the wall clock. */
  now: string;
  /**
   * Results of the write probe, or null if it is disabled: the gaps between successful store writes since the last
   * scrape, the age of the last write, and the longest gap of the last five minutes.
   */
  probe: { gapsMs: number[]; lastMsAgo: number | null; longestMs: number | null } | null;
}

export interface MetricsDeps {
  version: Pick<VersionInfo, 'version' | 'buildHash'>;
  node(): NodeFacts;
  /** Never rejects. */
  traffic(): Promise<LocalTraffic>;
  /** This, `quarantined` and `services` are called only on the leader. All queries throw ClusterError. */
  status(): Promise<ClusterStatus>;
  /** Updates that finished under this leader since the last call. */
  ended(): Promise<UpdateRecord[]>;
  quarantined(): Promise<number>;
  services(): Promise<ServiceView[]>;
}

const statuses = ['active', 'draining', 'offline', 'pending_approval'] as const;
const taskPhases = Object.keys(taskTransitions) as TaskPhase[];
const outcomes = ['committed', 'rolled-back', 'reverted', 'failed'] as const;
const timedSteps = ['stage', 'drain', 'activate', 'health', 'stability', 'commit', 'rollback'] as const;
/** Buckets for step durations, from a quick drain to a large release over a slow connection. */
const stepSeconds = [0.1, 0.5, 1, 2, 5, 10, 30, 60, 120, 300, 600];

/** Buckets for gaps between writes. */
const gapSeconds = [0.1, 0.25, 0.5, 1, 2, 5, 10, 30, 60];

const seconds = (iso: string): number => Date.parse(iso) / 1_000;

export interface Metrics {
  contentType: string;
  /** Renders one scrape. Never rejects: values that are unavailable are omitted. */
  render(): Promise<string>;
}

export function createMetrics(deps: MetricsDeps): Metrics {
  const registry = new Registry<OpenMetricsContentType>();
  registry.setContentType(Registry.OPENMETRICS_CONTENT_TYPE);
  collectDefaultMetrics({ register: registry as never });
  const registers = [registry as never];
  const gauge = <T extends string = never>(name: string, help: string, labelNames: T[] = []): Gauge<T> =>
    new Gauge({ name: `claudecluster_${name}`, help, labelNames, registers });

  const info = gauge('build_info', 'The release that this node runs; always 1.', ['version', 'build_hash']);
  info.set({ version: deps.version.version, build_hash: deps.version.buildHash.slice(0, 12) }, 1);
  const own = {
    healthy: gauge('node_healthy', 'Whether this node reports itself as healthy.'),
    leads: gauge('node_leads', 'Whether this node is the leader. Only the leader reports cluster metrics.'),
    certificate: gauge('certificate_expiry_timestamp_seconds', 'When the certificate of this node expires.'),
    deadline: gauge(
      'trial_deadline_timestamp_seconds',
      'When the guard rolls back the current trial unless it is committed.',
    ),
    healthyBy: gauge(
      'trial_health_deadline_timestamp_seconds',
      'When the guard rolls back the current trial unless the node is healthy.',
    ),
  };
  const nodes = gauge('nodes', 'Nodes by status.', ['status']);
  const phases = gauge('update_nodes', 'Nodes of the running update by phase.', ['phase']);
  const cluster = {
    voters: gauge('voters', 'Voters of the Raft group.'),
    healthy: gauge('voters_healthy', 'Voters that are healthy.'),
    margin: gauge('quorum_margin', 'How many more voters may fail before the quorum is lost.'),
    ill: gauge('nodes_unhealthy', 'Nodes that are online but unhealthy.'),
    stragglers: gauge('stragglers', "Nodes that do not run the cluster's release; 0 during an update."),
    running: gauge('update_running', 'Whether an update or a rolling reboot is running.'),
    rebooting: gauge('nodes_rebooting', '1 from the planned reboot of a host until it is healthy again or times out.'),
    waited: gauge('update_wait_seconds', "Duration of the update's current wait."),
    limit: gauge('update_wait_limit_seconds', "Timeout of the update's current wait; 0 means no timeout."),
    quarantined: gauge('quarantined_releases', 'Number of quarantined releases.'),
    storeBytes: gauge('store_size_bytes', 'Largest store size among the voters.'),
    storeQuota: gauge('store_quota_bytes', 'Maximum size of the store.'),
    backup: gauge('backup_last_success_timestamp_seconds', 'When the store was last backed up.'),
    backupFailed: gauge('backup_failed', 'Whether the last backup failed.'),
  };
  // Only nodes with clock skew get a series, which keeps the number of series low.
  const clocks = gauge(
    'clock_difference_seconds',
    "How far a node's clock is ahead of the other nodes; negative if behind. Reported only above one minute.",
    ['node'],
  );
  const updates = new Counter({
    name: 'claudecluster_updates',
    help: 'Updates that finished while this node was the leader, by outcome.',
    labelNames: ['outcome'],
    registers,
  });
  const failures = new Counter({
    name: 'claudecluster_update_failures',
    help: 'Node failures during updates, by kind.',
    labelNames: ['kind'],
    registers,
  });
  const steps = new Histogram({
    name: 'claudecluster_update_step_duration_seconds',
    help: 'How long each step took on a node.',
    labelNames: ['step'],
    buckets: stepSeconds,
    registers,
  });
  // Every update restarts the daemon. Series start at 0, or Prometheus would not see their first value as an increase.
  for (const outcome of outcomes) updates.inc({ outcome }, 0);
  for (const kind of failureKinds) failures.inc({ kind }, 0);
  for (const step of timedSteps) steps.zero({ step });
  const lastWrite = gauge('probe_last_write_timestamp_seconds', "When this node's probe last wrote to the store.");
  lastWrite.remove();
  const longestGap = gauge(
    'probe_longest_write_gap_seconds',
    "Longest gap between writes of this node's probe in the last five minutes.",
  );
  longestGap.remove();
  const writeGaps = new Histogram({
    name: 'claudecluster_probe_write_gap_seconds',
    help: "Gaps between successful writes of this node's probe.",
    buckets: gapSeconds,
    registers,
  });

  const conditions = gauge(
    'condition',
    'Conditions with this code of a service, a node or the cluster; absent without any.',
    ['code', 'severity', 'subject'],
  );
  const recordServices = createServiceMetrics(gauge);
  const recordTraffic = createTrafficMetrics(registry as never);
  const recordNode = ({ healthy, leads, certificateUntil, trial, now, probe }: NodeFacts): void => {
    for (const ms of probe?.gapsMs ?? []) writeGaps.observe(ms / 1_000);
    if (typeof probe?.lastMsAgo === 'number') lastWrite.set(seconds(now) - probe.lastMsAgo / 1_000);
    if (typeof probe?.longestMs === 'number') longestGap.set(probe.longestMs / 1_000);
    own.healthy.set(Number(healthy));
    own.leads.set(Number(leads));
    if (certificateUntil !== '') own.certificate.set(seconds(certificateUntil));
    const recordDeadline = (deadline: Gauge, inMs: number | null): void => {
      if (inMs === null) deadline.remove();
      else deadline.set(seconds(now) + inMs / 1_000);
    };
    recordDeadline(own.deadline, trial?.commitInMs ?? null);
    recordDeadline(own.healthyBy, trial?.healthyInMs ?? null);
  };
  const recordCluster = (status: ClusterStatus, quarantined: number | null): void => {
    const { voters, healthyVoters, quorum, store } = status.cluster;
    cluster.voters.set(voters);
    cluster.healthy.set(healthyVoters);
    cluster.margin.set(healthyVoters - quorum);
    for (const one of statuses) {
      nodes.set({ status: one }, status.nodes.filter((node) => node.status === one).length);
    }
    for (const { nodeId, clockAheadMs } of status.nodes) {
      if (clockAheadMs !== undefined) clocks.set({ node: nodeId }, clockAheadMs / 1_000);
    }
    const online = status.nodes.filter(({ status: is }) => is === 'active' || is === 'draining');
    cluster.ill.set(online.filter(({ healthy }) => !healthy).length);
    const behind = online.filter(({ release }) => status.release !== null && release?.buildHash !== status.release);
    cluster.stragglers.set(status.update === null || status.update.reboot ? behind.length : 0);
    cluster.rebooting.set(Number(rebootingNode(status.update) !== undefined));
    // A reverted node has a second task, and the later one counts.
    const now = [...new Map(status.update?.tasks.map(({ nodeId, phase }) => [nodeId, phase])).values()];
    for (const phase of taskPhases) phases.set({ phase }, now.filter((one) => one === phase).length);
    cluster.running.set(Number(status.update !== null));
    cluster.waited.set((status.update?.waiting?.waitedMs ?? 0) / 1_000);
    cluster.limit.set((status.update?.waiting?.atMostMs ?? 0) / 1_000);
    if (quarantined !== null) cluster.quarantined.set(quarantined);
    if (store !== undefined) {
      cluster.storeBytes.set(store.bytes);
      cluster.storeQuota.set(store.quotaBytes);
    }
    if (status.backup?.last) cluster.backup.set(seconds(status.backup.last.at));
    cluster.backupFailed.set(Number(Boolean(status.backup?.problem)));
  };
  const recordEnded = ({ outcome, tasks, reboot }: UpdateRecord): void => {
    // These series judge releases.
    if (reboot) return;
    if (outcome !== null) updates.inc({ outcome });
    for (const { failure, durations } of tasks) {
      if (failure !== null) failures.inc({ kind: failure.kind });
      for (const [step, ms] of Object.entries(durations)) steps.observe({ step }, ms / 1_000);
    }
  };
  /** Removes the cluster metrics, so that a former leader does not report stale values. */
  const forgetCluster = (): void => {
    for (const one of Object.values(cluster)) one.remove();
    clocks.reset();
    for (const status of statuses) nodes.remove({ status });
    for (const phase of taskPhases) phases.remove({ phase });
  };

  return {
    contentType: registry.contentType,
    async render() {
      const facts = deps.node();
      const [traffic, ended, status, quarantined, services] = await Promise.all([
        deps.traffic(),
        deps.ended().catch(() => []),
        facts.leads ? deps.status().catch(() => null) : null,
        facts.leads ? deps.quarantined().catch(() => null) : null,
        facts.leads ? deps.services().catch(() => []) : [],
      ]);
      recordNode(facts);
      recordTraffic(traffic);
      recordServices(services);
      conditions.reset();
      for (const { code, severity, service, nodeIds } of conditionsOf(status, services))
        conditions.inc({ code, severity, subject: service ?? nodeIds[0] ?? 'cluster' });
      forgetCluster();
      if (status !== null) recordCluster(status, quarantined);
      ended.forEach(recordEnded);
      return registry.metrics();
    },
  };
}
