/**
 * One health check of one instance. It connects to loopback addresses only, and its result never contains anything
 * that the application sent except an HTTP status code.
 */
import { connect, isIPv4 } from 'node:net';
import type { HealthCheckSpec } from '../../ports/services.ts';
import type { ServiceHost } from '../service-host.ts';

export interface ProbeRequest {
  /** A loopback address or 'localhost'. */
  host: string;
  port: number;
  /** The path of an HTTP request, or null to connect only. */
  path: string | null;
  timeoutMs: number;
}

/** Returns '' if the service answered, or why it did not. Never rejects. */
export type Probe = (request: ProbeRequest) => Promise<string>;

export interface CheckResult {
  /** Why the check failed; '' if it passed. */
  seen: string;
  portTaken: boolean;
}

export interface CheckRequest {
  name: string;
  health: HealthCheckSpec;
  /** The instance's own port. */
  port: number | null;
  /** This process was recently seen to own its socket. Finding the owner costs more than the check. */
  ownsSocket: boolean;
}

export const checkTimeoutMs = 5_000;
/** The final status line must end within this many bytes. */
const maxHeadBytes = 16 * 1024;
/** A longer response is cut off. A shorter one is read to its end, so that the application logs no broken pipe. */
const maxResponseBytes = 256 * 1024;
const refused = 'connection refused';
const notListening = ['ECONNREFUSED', 'EADDRNOTAVAIL', 'EAFNOSUPPORT', 'ENETUNREACH'];

/** Throws ClusterError if the host cannot run the check. */
export async function checkHealth(
  { host, probe }: { host: Pick<ServiceHost, 'listener' | 'execCheck'>; probe: Probe },
  { name, health, port: ownPort, ownsSocket }: CheckRequest,
): Promise<CheckResult> {
  const result = (seen: string, portTaken = false): CheckResult => ({ seen, portTaken });
  if (health.kind === 'process') return result('');
  if (health.kind === 'exec') {
    const seen = await host.execCheck(name, checkTimeoutMs);
    return result(seen, seen !== '' && ownPort !== null && (await host.listener(name, ownPort)).owner === 'other');
  }
  const target = health.kind === 'http' ? health : { host: 'localhost', port: null, path: null };
  const port = target.port ?? ownPort;
  if (port === null) return result('the release has no port to check');
  if (!ownsSocket) {
    // The owner comes first, so that a release cannot make the daemon send requests to another program.
    const { owner, ownPorts } = await host.listener(name, port);
    const others = ownPorts.filter((one) => one !== port).slice(0, 3);
    const instead = others.length === 0 ? '' : `; ${name} listens on ${others.join(', ')}`;
    if (owner === 'other') return result(`another process listens on port ${port}${instead}`, true);
    if (owner === 'nobody') return result(`nothing listens on port ${port}${instead}`);
  }
  const seen = await probe({ host: target.host, port, path: target.path, timeoutMs: checkTimeoutMs });
  return result(seen === refused ? `${refused} on loopback port ${port}` : seen);
}

/** An application that listens on "localhost" may get either address family, so both are tried. */
export const probeLoopback: Probe = async (request) => {
  for (const address of loopbackAddresses(request.host)) {
    const seen = await exchange(address, request);
    if (seen !== refused) return seen;
  }
  return refused;
};

/** No name is resolved. Any other host has no address. */
export function loopbackAddresses(host: string): string[] {
  if (host === 'localhost' || host === '127.0.0.1') return ['127.0.0.1', '::1'];
  if (host === '::1' || host === '[::1]') return ['::1'];
  return isIPv4(host) && host.startsWith('127.') ? [host] : [];
}

/** Uses a plain socket, which knows no proxy, follows no redirect, and costs a fraction of an HTTP client. */
function exchange(address: string, { port, path, timeoutMs }: ProbeRequest): Promise<string> {
  return new Promise((resolve) => {
    const socket = connect({ host: address, port });
    const end = (seen: string): void => {
      clearTimeout(timer);
      socket.destroy();
      resolve(seen);
    };
    const timer = setTimeout(end, timeoutMs, `no response within ${timeoutMs / 1_000}s`);
    let head = '';
    let verdict: string | null = null;
    socket.on('connect', () => (path === null ? end('') : socket.write(httpRequest(address, port, path))));
    socket.on('data', (chunk: Buffer) => {
      if (verdict === null) {
        head += chunk.toString('latin1', 0, maxHeadBytes - head.length);
        verdict = judgeResponse(head);
      }
      if (verdict === null) return;
      resolve(verdict);
      if (socket.bytesRead > maxResponseBytes) end(verdict);
    });
    socket.on('error', ({ code = 'error' }: NodeJS.ErrnoException) =>
      end(notListening.includes(code) ? refused : `the connection failed (${code})`),
    );
    socket.on('close', () => end('the connection closed without a response'));
  });
}

function httpRequest(address: string, port: number, path: string): string {
  const target = path.replace(/[^!-~]+/g, (text) => Buffer.from(text).toString('hex').replace(/../g, '%$&'));
  const host = `${isIPv4(address) ? address : `[${address}]`}:${port}`;
  return `GET ${target} HTTP/1.1\r\nHost: ${host}\r\nUser-Agent: claudecluster\r\nAccept: */*\r\nConnection: close\r\n\r\n`;
}

/** Returns null while more bytes are needed. Informational responses (1xx) are skipped. */
function judgeResponse(head: string): string | null {
  const invalid = 'the response is not HTTP';
  for (const part of head.split(/(?<=\n)\r?\n/)) {
    if (!part.includes('\n')) break;
    const status = /^HTTP\/1\.[01] (\d{3})\s/.exec(part)?.[1];
    if (status === undefined) return invalid;
    if (status.startsWith('2')) return '';
    if (status.startsWith('3')) return `HTTP status ${status} (redirects are not followed)`;
    if (!status.startsWith('1')) return `HTTP status ${status}`;
  }
  return head.length < maxHeadBytes ? null : invalid;
}
