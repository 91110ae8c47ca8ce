/**
 * The leader's metrics for services. A service has at most 15 series, and a few more for each process, schedule and domain and for a
 * quorum and snapshots, on any number of hosts.
 * All are gauges of the stored state, so the next leader reports the same values.
 */
import type { Gauge } from 'prom-client';
import { sumBy } from '../base/sum.ts';
import { oldestAt } from '../client/services/snapshot-text.ts';
import type { ServiceView } from '../deploy/service-api.ts';

const states = ['healthy', 'starting', 'unhealthy', 'stopped', 'absent', 'offline'] as const;
const singletonStates = ['healthy', 'starting', 'unhealthy', 'stopped', 'absent', 'moving', 'unknown'] as const;
const snapshotFields = [
  ['save', 'last', 'problem', 'isLate'],
  ['test', 'lastTest', 'testProblem', 'isTestLate'],
] as const;

/** Registers the gauges. The returned function replaces all their series. */
export function createServiceMetrics(
  register: (name: string, help: string, labelNames: string[]) => Gauge,
): (services: readonly ServiceView[]) => void {
  const gauge = (name: string, help: string, ...labels: string[]): Gauge =>
    register(`service_${name}`, help, ['service', ...labels]);
  const gauges = {
    release: gauge('release_info', 'The committed release of a service; always 1.', 'version', 'build_hash'),
    instances: gauge('instances', 'Hosts that run a service or should, by the state of their instance.', 'state'),
    restarts: gauge(
      'recent_restarts',
      'Crashes of the instances in the last 10 minutes; at most 50 count for each host.',
    ),
    looping: gauge('crash_looping_instances', 'Instances that have crashed at least 3 times in the last 10 minutes.'),
    enabled: gauge('enabled', 'Whether a service should run: it has a committed release and was not stopped.'),
    stragglers: gauge('stragglers', 'Online hosts without the committed release; 0 while deploying or stopped.'),
    running: gauge('deployment_running', 'Whether a deployment of the service is running.'),
    failed: gauge('deployment_failed', 'Whether the latest deployment failed, was rolled back or was reverted.'),
    started: gauge('deployment_start_timestamp_seconds', 'When the latest deployment started.'),
    ended: gauge('deployment_end_timestamp_seconds', 'When the latest deployment ended; absent while it runs.'),
    proxies: gauge('proxy_problems', 'Hosts whose proxy reports a problem; absent without a domain.'),
    maintenance: gauge('maintenance', 'Whether its proxies show the maintenance page; absent without a domain.'),
    members: gauge('members', 'Members of a service with a quorum.'),
    up: gauge('members_up', 'Members that are healthy and caught up.'),
    needed: gauge('members_needed', 'Members that make a quorum.'),
    quorum: gauge('has_quorum', 'Whether a service has its quorum; absent while too many members are unknown.'),
    leader: gauge('leader_info', "The node of the service's leader; always 1, and absent without one.", 'node'),
    certified: gauge('certificate_valid', 'Whether a domain has a certificate that has not expired.', 'domain'),
    expiry: gauge('certificate_expiry_timestamp_seconds', 'When the certificate of a domain expires.', 'domain'),
    wanted: gauge('process_replicas_wanted', 'Replicas of a process that the online hosts should run.', 'process'),
    healthy: gauge('process_replicas_healthy', 'Healthy replicas of a process.', 'process'),
    crashes: gauge('process_recent_restarts', 'Crashes of the replicas in the last 10 minutes.', 'process'),
    singleton: gauge('singleton_state', 'Whether a singleton is in this state.', 'process', 'state'),
    runs: gauge(
      'schedule_runs',
      'Runs and due times with this result since the first deployment.',
      'schedule',
      'result',
    ),
    paused: gauge('schedule_paused', 'Whether a schedule is paused.', 'schedule'),
    stalled: gauge('schedule_stalled', 'Whether a schedule does not run although it is not paused.', 'schedule'),
    success: gauge('schedule_last_success_timestamp_seconds', 'When a run last succeeded.', 'schedule'),
    next: gauge('schedule_next_timestamp_seconds', 'The next due time; absent while paused or stopped.', 'schedule'),
    saves: gauge('snapshots_enabled', 'Whether a service has snapshots; absent if it has neither them nor data.'),
    saved: gauge(
      'snapshot_last_success_timestamp_seconds',
      'The last complete snapshot or passed test of the host that is furthest behind; absent while a host has none.',
      'task',
    ),
    unsaved: gauge('snapshot_failed_hosts', 'Hosts whose latest snapshot or test failed.', 'task'),
    late: gauge('snapshot_late_hosts', 'Hosts whose snapshot or test is overdue.', 'task'),
  };

  const recordSnapshots = ({ name: service, snapshots, lacksSnapshots }: ServiceView): void => {
    if (snapshots || lacksSnapshots) gauges.saves.set({ service }, Number(snapshots !== undefined));
    if (snapshots === undefined) return;
    for (const [task, last, problem, isLate] of snapshotFields) {
      const at = oldestAt(snapshots, last);
      if (at !== null) gauges.saved.set({ service, task }, Date.parse(at) / 1_000);
      gauges.unsaved.set({ service, task }, snapshots.hosts.filter((host) => host[problem]).length);
      gauges.late.set({ service, task }, snapshots.hosts.filter((host) => host[isLate]).length);
    }
  };

  const recordProcesses = ({ name: service, nodes, singletons = [] }: ServiceView): void => {
    for (const { name: process, count, healthy, restarts = 0 } of nodes.flatMap(({ processes = [] }) => processes)) {
      gauges.wanted.inc({ service, process }, count);
      gauges.healthy.inc({ service, process }, healthy);
      gauges.crashes.inc({ service, process }, restarts);
    }
    for (const { name: process, state: current } of singletons) {
      for (const state of singletonStates) gauges.singleton.set({ service, process, state }, Number(state === current));
    }
  };

  const recordSchedules = ({ name: service, schedules = [] }: ServiceView): void => {
    for (const { name: schedule, totals, paused, stalled, lastSuccessAt, nextAt } of schedules) {
      for (const [result, count] of Object.entries(totals)) gauges.runs.set({ service, schedule, result }, count);
      gauges.paused.set({ service, schedule }, Number(paused));
      gauges.stalled.set({ service, schedule }, Number(stalled !== undefined));
      if (lastSuccessAt) gauges.success.set({ service, schedule }, Date.parse(lastSuccessAt) / 1_000);
      if (nextAt) gauges.next.set({ service, schedule }, Date.parse(nextAt) / 1_000);
    }
  };

  const recordDomains = ({ name: service, urls = [], nodes, certificates = [], maintenance }: ServiceView): void => {
    if (urls.length > 0) {
      gauges.proxies.set({ service }, nodes.filter(({ proxyProblem }) => proxyProblem).length);
      gauges.maintenance.set({ service }, Number(maintenance !== undefined));
    }
    for (const { domain, state, expiresAt } of certificates) {
      gauges.certified.set({ service, domain }, Number(state === 'valid' || state === 'failing'));
      if (expiresAt) gauges.expiry.set({ service, domain }, Date.parse(expiresAt) / 1_000);
    }
  };

  const recordQuorum = ({ name: service, quorum }: ServiceView): void => {
    if (quorum === undefined) return;
    for (const count of ['members', 'up', 'needed'] as const) gauges[count].set({ service }, quorum[count]);
    if (quorum.hasQuorum !== null) gauges.quorum.set({ service }, Number(quorum.hasQuorum));
    if (quorum.leader !== null) gauges.leader.set({ service, node: quorum.leader }, 1);
  };

  const record = ({ name: service, release, stopped, nodes, deployment }: ServiceView): void => {
    if (release !== null) {
      gauges.release.set({ service, version: release.version, build_hash: release.buildHash.slice(0, 12) }, 1);
    }
    for (const state of states) {
      gauges.instances.set({ service, state }, nodes.filter((node) => node.state === state).length);
    }
    const isEnabled = release !== null && !stopped;
    const isRunning = deployment?.endedAt === '';
    const behind = nodes.filter((node) => node.state !== 'offline' && node.release?.buildHash !== release?.buildHash);
    gauges.restarts.set(
      { service },
      sumBy(nodes, ({ restarts = 0 }) => restarts),
    );
    gauges.looping.set({ service }, nodes.filter(({ crashLoop }) => crashLoop).length);
    gauges.enabled.set({ service }, Number(isEnabled));
    gauges.stragglers.set({ service }, isEnabled && !isRunning ? behind.length : 0);
    gauges.running.set({ service }, Number(isRunning));
    gauges.failed.set({ service }, Number((deployment?.outcome ?? 'committed') !== 'committed'));
    if (deployment?.startedAt) gauges.started.set({ service }, Date.parse(deployment.startedAt) / 1_000);
    if (deployment?.endedAt) gauges.ended.set({ service }, Date.parse(deployment.endedAt) / 1_000);
  };

  return (services) => {
    for (const one of Object.values(gauges)) one.reset();
    for (const recorder of [record, recordProcesses, recordSchedules, recordDomains, recordQuorum, recordSnapshots])
      services.forEach(recorder);
  };
}
