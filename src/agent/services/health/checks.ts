/**
 * One health check of one instance. It connects to loopback addresses only. Its reason never contains anything that the
 * application sent except an HTTP status code.
 */

import { asClusterError } from '../../../errors.ts';
import type { Clock } from '../../../ports/clock.ts';
import type { HealthCheckSpec, ServiceSpec } from '../../../ports/services.ts';
import { checkedHost } from '../../../release/parts.ts';
import { keepersPorts } from '../../../services/network.ts';
import type { ExecResult, ServiceHost } from '../../../services/service-host.ts';
import { isOnLoopback } from '../../../services/sockets.ts';
import { rulesOf } from '../../../services/spec-format.ts';
import type { SmokeTests } from '../pages/smoke.ts';
import type { InstanceStatus } from './instance-status.ts';
import { type CheckOutcome, checkTimeoutMs, failedCheck, type Probe, passedCheck } from './probe.ts';

export type CheckResult = CheckOutcome & {
  portTaken: boolean;
  /** Parts of the response, which may contain secrets. */
  excerpt?: string[];
  /** The process is healthy, but its smoke test has not ended. */
  webHealthy?: true;
};

const passedResult: CheckResult = { ...passedCheck, portTaken: false };
export const failedResult = (seen: string, portTaken = false): CheckResult => ({ ...failedCheck(seen), portTaken });

/** The result while `awaitsCopy`. A check of the process alone, or of a held socket, would pass meanwhile. */
export const stillCopying: CheckResult = failedResult(
  "it has not copied the previous release's files to `data` yet; raise `ready` for a large directory or a slow worker",
);

export interface CheckRequest {
  name: string;
  /** A replica or a slot. Default: `web`. */
  replica?: string | undefined;
  health: HealthCheckSpec;
  /** The instance's own port. */
  port: number | null;
  /** This process was recently seen to own its socket. Finding the owner costs more than the check. */
  ownsSocket: boolean;
  /** The proxy connects to `port` on 127.0.0.1, so that must work whatever the check is. */
  isProxied?: boolean;
  /** With `image.port`: where the process must listen in its own network. */
  inner?: InnerPort | undefined;
}

export interface InnerPort {
  port: number;
  /** Other machines connect to it, and they do not reach the image's loopback. */
  isPublished: boolean;
  /** The ports that the host itself opens on the image's loopback. */
  foreign: number[];
}

/** A checker that cannot see the image's sockets waits this long for the host to close a connection that nobody takes. */
const relayAnswerMs = 250;

interface Checker {
  host: Pick<ServiceHost, 'listener' | 'innerListeners' | 'execCheck'>;
  probe: Probe;
  /** Default: a check is not repeated after a stall. */
  clock?: Pick<Clock, 'nowMs'>;
  smoke?: SmokeTests | undefined;
}

/**
 * The check of a release, with the defaults of its format. Applications behind a proxy redirect without these headers.
 * @param domains those of the host's site. A release without `domain` may not know them, so it keeps its Host.
 */
export function healthOf(spec: ServiceSpec, domains: string[] = []): HealthCheckSpec {
  const { name, health, domain } = spec;
  if (!rulesOf(spec).checksAsProxy || health.kind !== 'http') return health;
  const host = domain && checkedHost(name, [...domains, ...domain]);
  return { ...health, headers: { ...(host && { Host: host }), 'X-Forwarded-Proto': 'https', ...health.headers } };
}

/** A held socket is the host's, wherever the process runs. */
export function innerPortOf(spec: ServiceSpec): InnerPort | undefined {
  const { network, socket, domain } = spec;
  if (network === undefined || socket) return undefined;
  return { port: network.port, isPublished: domain === undefined, foreign: keepersPorts(spec) };
}

/**
 * Checks a process of `web`, if it runs. Never rejects.
 * @param excuse gets the result of the health check itself, and returns the one that counts
 */
export async function examine(
  deps: Checker,
  name: string,
  now: InstanceStatus,
  ownsSocket: boolean,
  excuse: (result: CheckResult) => CheckResult = (result) => result,
): Promise<CheckResult> {
  const { process, switchingFrom, reason } = now;
  const spec = now.isPrevious ? switchingFrom : now.spec;
  const failed = failedResult(reason || 'not running');
  if (!spec || process === null) return failed;
  const { port, state, idle, slot } = process;
  if (idle === 'web') return passedResult;
  try {
    const request = {
      name,
      replica: slot,
      port,
      ownsSocket,
      isProxied: spec.domain !== undefined,
      inner: innerPortOf(spec),
    };
    if (state === 'running') {
      const result = excuse(await checkHealth(deps, { ...request, health: healthOf(spec, now.site?.domains) }));
      const objection = deps.smoke && (await deps.smoke.afterCheck(name, process, spec, result.passed));
      return objection ? { ...objection, passed: false, portTaken: result.portTaken } : result;
    }
    if (!now.onTrial || port === null) return failed;
    // Most applications exit at once if their port is taken.
    return { ...failed, portTaken: (await deps.host.listener(name, port, slot)).owner === 'other' };
  } catch (thrown) {
    return failedResult(`cannot run the health check: ${asClusterError(thrown).message}`);
  }
}

/** Throws ClusterError if the host cannot run the check. */
export async function checkHealth(deps: Checker, request: CheckRequest): Promise<CheckResult> {
  const { health, port, isProxied } = request;
  const usesOwnPort = health.kind === 'tcp' || (health.kind === 'http' && (health.port ?? port) === port);
  if (!isProxied || usesOwnPort) return runCheck(deps, request);
  const ofPort = await runCheck(deps, { ...request, health: { kind: 'tcp' } });
  return ofPort.passed ? runCheck(deps, { ...request, isProxied: false, isExact: true }) : ofPort;
}

function outcomeOfExec({ failure, whyCode }: ExecResult): CheckOutcome {
  if (failure === '') return passedCheck;
  return failedCheck(failure, whyCode === 'timeout' || whyCode === 'no-program' ? whyCode : undefined);
}

/** @param others the ports on which the process listens instead */
function silentOn(port: number, name: string, others: number[]): CheckOutcome {
  const seen = `nothing listens on port ${port}${listensInstead(name, others)}`;
  return { passed: false, seen, cause: 'refused', silentPort: { port, others: others.slice(0, 3) } };
}

/** The host's port may accept although the image does not listen. Returns null if it does. */
function whyNotListening({ host }: Checker, { name, replica, inner }: CheckRequest): CheckOutcome | null {
  const sockets = inner && host.innerListeners?.(name, replica);
  if (inner === undefined || sockets === undefined) return null;
  const onPort = sockets.filter(({ port }) => port === inner.port);
  if (onPort.some((socket) => !inner.isPublished || !isOnLoopback(socket))) return null;
  if (onPort.length > 0)
    return failedCheck(`${name} listens on port ${inner.port} only on its own loopback; listen on 0.0.0.0`, 'refused');
  const own = sockets.filter((socket) => !inner.foreign.includes(socket.port) || !isOnLoopback(socket));
  const others = [...new Set(own.map(({ port }) => port))].sort((a, b) => a - b);
  return silentOn(inner.port, name, others);
}

const listensInstead = (name: string, ports: number[]): string =>
  ports.length === 0 ? '' : `; ${name} listens on ${ports.slice(0, 3).join(', ')}`;

async function runCheck(deps: Checker, request: CheckRequest & { isExact?: true }): Promise<CheckResult> {
  const { host, probe, clock } = deps;
  const { name, replica, health, port: ownPort, ownsSocket, isProxied, isExact, inner } = request;
  if (health.kind === 'process') return passedResult;
  if (health.kind === 'exec') {
    const sinceMs = clock?.nowMs() ?? 0;
    const run = (): Promise<ExecResult> => host.execCheck(name, checkTimeoutMs, replica);
    const answer = await run().catch((thrown: unknown) => {
      // The host reports a slow command itself. After a stall, our timer fires before the host's response is read.
      if (clock !== undefined && clock.nowMs() - sinceMs > checkTimeoutMs) return run();
      throw thrown;
    });
    const outcome = outcomeOfExec(answer);
    const portTaken =
      !outcome.passed && ownPort !== null && (await host.listener(name, ownPort, replica)).owner === 'other';
    return { ...outcome, portTaken };
  }
  const target = health.kind === 'http' ? health : { host: 'localhost', port: null, path: null, headers: {} };
  const port = target.port ?? ownPort;
  if (port === null) return failedResult('the release has no port to check');
  // An answer to an HTTP request can only be the image's own.
  const silence = health.kind === 'tcp' || !ownsSocket ? whyNotListening(deps, request) : null;
  if (!ownsSocket) {
    // The owner comes first, so that a release cannot make the daemon send requests to another program.
    const { owner, ownPorts } = await host.listener(name, port, replica);
    const others = inner ? [] : ownPorts.filter((one) => one !== port);
    if (owner === 'other')
      return failedResult(`another process listens on port ${port}${listensInstead(name, others)}`, true);
    const nobody = inner
      ? failedCheck(`the host cannot reach port ${inner.port} of ${name}; listen on 0.0.0.0`, 'refused')
      : silentOn(port, name, others);
    if (owner === 'nobody') return { ...(silence ?? nobody), portTaken: false };
  }
  if (silence !== null) return { ...silence, portTaken: false };
  const excerpt: string[] = [];
  const answer = await probe({
    ...target,
    // The proxy's own check tries only this address.
    ...(isExact && { isExact }),
    ...(isProxied && { host: '127.0.0.1', isExact: true }),
    ...(inner && host.innerListeners === undefined && { staysOpenMs: relayAnswerMs }),
    port,
    timeoutMs: checkTimeoutMs,
    onExcerpt: (lines) => excerpt.push(...lines),
  });
  const where = isProxied ? `127.0.0.1:${port}; the proxy connects there` : `loopback port ${port}`;
  const outcome =
    answer.cause === 'refused'
      ? { ...answer, seen: `${answer.seen} on ${where}`, silentPort: { port, others: [] } }
      : answer;
  return { ...outcome, portTaken: false, ...(excerpt[0] && { excerpt }) };
}
