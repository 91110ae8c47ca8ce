/**
 * One health check of one instance. It connects to loopback addresses only. Its reason never contains anything that the
 * application sent except an HTTP status code.
 */
import type { HealthCheckSpec, ServiceSpec } from '../../ports/services.ts';
import type { ServiceHost } from '../service-host.ts';
import { type Probe, refused } from './probe.ts';

export interface CheckResult {
  /** Why the check failed; '' if it passed. */
  seen: string;
  portTaken: boolean;
  /** Parts of the response, which may contain secrets. */
  excerpt?: string[];
}

export interface CheckRequest {
  name: string;
  /** Default: `web`. */
  replica?: string;
  health: HealthCheckSpec;
  /** The instance's own port. */
  port: number | null;
  /** This process was recently seen to own its socket. Finding the owner costs more than the check. */
  ownsSocket: boolean;
}

const checkTimeoutMs = 5_000;

/** The check of a release, with the defaults of its format. Applications behind a proxy redirect without this header. */
export function healthOf({ v, health }: ServiceSpec): HealthCheckSpec {
  return v === 1 || health.kind !== 'http'
    ? health
    : { ...health, headers: { 'X-Forwarded-Proto': 'https', ...health.headers } };
}

/** Throws ClusterError if the host cannot run the check. */
export async function checkHealth(
  { host, probe }: { host: Pick<ServiceHost, 'listener' | 'execCheck'>; probe: Probe },
  { name, replica, health, port: ownPort, ownsSocket }: CheckRequest,
): Promise<CheckResult> {
  const result = (seen: string, portTaken = false): CheckResult => ({ seen, portTaken });
  if (health.kind === 'process') return result('');
  if (health.kind === 'exec') {
    const seen = await host.execCheck(name, checkTimeoutMs, replica);
    return result(seen, seen !== '' && ownPort !== null && (await host.listener(name, ownPort)).owner === 'other');
  }
  const target = health.kind === 'http' ? health : { host: 'localhost', port: null, path: null, headers: {} };
  const port = target.port ?? ownPort;
  if (port === null) return result('the release has no port to check');
  if (!ownsSocket) {
    // The owner comes first, so that a release cannot make the daemon send requests to another program.
    const { owner, ownPorts } = await host.listener(name, port, replica);
    const others = ownPorts.filter((one) => one !== port).slice(0, 3);
    const instead = others.length === 0 ? '' : `; ${name} listens on ${others.join(', ')}`;
    if (owner === 'other') return result(`another process listens on port ${port}${instead}`, true);
    if (owner === 'nobody') return result(`nothing listens on port ${port}${instead}`);
  }
  const excerpt: string[] = [];
  const seen = await probe({
    ...target,
    port,
    timeoutMs: checkTimeoutMs,
    onExcerpt: (lines) => excerpt.push(...lines),
  });
  return { ...result(seen === refused ? `${refused} on loopback port ${port}` : seen), ...(excerpt[0] && { excerpt }) };
}
