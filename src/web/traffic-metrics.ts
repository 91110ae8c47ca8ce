/**
 * The requests and the memory of the services on this node. Every node reports only what its own instances served, so
 * the sum over all nodes counts each request once, and a change of the leader resets nothing.
 */
import { Counter, Gauge, type Registry } from 'prom-client';
import { sum } from '../base/sum.ts';
import type { InstanceSummary } from '../ports/services.ts';
import { responseBoundsMs, type ServiceTotals } from '../ports/traffic.ts';

export interface LocalTraffic {
  totals: ServiceTotals[];
  /** By service. All its memory counts for the installed release, also while another one runs beside it. */
  instances: Record<string, Pick<InstanceSummary, 'release' | 'version'>>;
}

/** A part of `responseBoundsMs`, because every bucket is a series for each release on each host. */
const exportedBoundsMs = new Set([5, 10, 25, 50, 100, 250, 500, 1_000, 2_500, 5_000, 10_000, 30_000]);
const durationName = 'claudecluster_service_response_duration_seconds';

const labelsOf = (service: string, { buildHash, version }: { buildHash: string; version: string }) => ({
  service,
  version,
  build_hash: buildHash.slice(0, 12),
});

/** Registers the metrics. The returned function replaces all their series, so those of former releases disappear. */
export function createTrafficMetrics(registry: Registry): (traffic: LocalTraffic) => void {
  const options = (name: string, help: string) => ({
    name: `claudecluster_service_${name}`,
    help,
    labelNames: ['service', 'version', 'build_hash'],
    registers: [registry],
  });
  const requests = new Counter(options('requests', 'Finished requests of a release on this node.'));
  const failures = new Counter(options('request_failures', 'Requests that got a 5xx or no response.'));
  const memory = new Gauge(options('memory_bytes', 'Memory of all processes of a service on this node.'));
  const lags = new Gauge(options('member_lag', "The lag that the `status` of this node's member prints."));
  // The library's Histogram takes only single observations, and these are counted already.
  const durations = { name: durationName, help: 'Response times of a release on this node.', type: 'histogram' };
  let values: ReturnType<typeof histogramOf> = [];
  registry.registerMetric({ ...durations, get: async () => ({ ...durations, values }) } as never);

  return ({ totals, instances }) => {
    for (const metric of [requests, failures, memory, lags]) metric.reset();
    values = [];
    for (const { service, memoryBytes, lag, releases } of totals) {
      const { release: buildHash = '', version = '' } = instances[service] ?? {};
      if (memoryBytes !== null) memory.set(labelsOf(service, { buildHash, version }), memoryBytes);
      if (lag !== undefined) lags.set(labelsOf(service, { buildHash, version }), lag);
      for (const release of releases) {
        requests.inc(labelsOf(service, release), release.requests);
        failures.inc(labelsOf(service, release), release.failures);
        values.push(...histogramOf(service, release));
      }
    }
  };
}

function histogramOf(service: string, release: ServiceTotals['releases'][number]) {
  const sample = (suffix: string, value: number, bucket: { le?: number | string } = {}) => ({
    metricName: `${durationName}_${suffix}`,
    labels: { ...labelsOf(service, release), ...bucket },
    value,
  });
  const { responses, responseSumMs } = release;
  return [
    ...responseBoundsMs.flatMap((ms, at) =>
      exportedBoundsMs.has(ms) ? sample('bucket', sum(responses.slice(0, at + 1)), { le: ms / 1_000 }) : [],
    ),
    sample('bucket', sum(responses), { le: '+Inf' }),
    sample('sum', responseSumMs / 1_000),
    sample('count', sum(responses)),
  ];
}
