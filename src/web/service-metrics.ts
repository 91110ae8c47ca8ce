/**
 * The leader's metrics for services. A service has at most 15 series, on any number of hosts. All are gauges of the
 * stored state, so the next leader reports the same values.
 */
import type { Gauge } from 'prom-client';
import type { ServiceView } from '../deploy/service-api.ts';

const states = ['healthy', 'starting', 'unhealthy', 'stopped', 'absent', 'offline'] as const;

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
      nodes.reduce((sum, { restarts = 0 }) => sum + restarts, 0),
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
    services.forEach(record);
  };
}
