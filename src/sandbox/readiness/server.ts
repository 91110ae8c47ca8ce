/**
 * The readiness server answers `GET /ready/NAME` and HAProxy's `agent-check` on one port. It is not part of the daemon,
 * uses only Node.js builtins, and expects hostile clients.
 * - answers.ts: whether an instance is in rotation
 * - services/readiness-files.ts: what it shares with the daemon
 */
import { createServer, type Socket } from 'node:net';
import { probeLoopback } from '../../agent/services/health/probe.ts';
import { listenAt } from '../../base/address.ts';
import { isServiceName } from '../../base/service-names.ts';
import { asClusterError } from '../../errors.ts';
import { readListen } from '../../services/readiness-files.ts';
import { type Answer, type AnswerDeps, createAnswer } from './answers.ts';

export interface ReadinessDeps extends Omit<AnswerDeps, 'probe'> {
  log(line: string): void;
  signal: AbortSignal;
  /** Return when `services.listen` is off. Default: wait until it is on. */
  exitWhenOff?: boolean;
}

export interface ReadinessListener {
  port: number;
  close(): Promise<void>;
}

const pollMs = 5_000;
const lineBytes = 2_048;
const requestBytes = 32 * 1024;
/** `lifeMs` counts from the start of a connection, so sending a byte now and then does not extend it. */
const connectionLimits = { count: 512, lifeMs: 5_000 };

/** Serves the address that the daemon has recorded, follows its changes, and retries a taken port. Never rejects. */
export async function runReadiness(deps: ReadinessDeps): Promise<void> {
  const { dir, clock, signal, log } = deps;
  const answer = createAnswer({ ...deps, probe: probeLoopback });
  let logged = '';
  while (!signal.aborted) {
    const address = readListen(dir);
    if (address === null && deps.exitWhenOff) return;
    const report = (thrown: unknown): null => {
      const { message, detail } = asClusterError(thrown);
      if (message !== logged) log(`${message} (${detail.seen}); ${detail.next}`);
      logged = message;
      return null;
    };
    const listener = address === null ? null : await listenForBalancers(address, answer).catch(report);
    if (listener !== null) log(`answering load balancers on ${address}`);
    do await clock.sleep(pollMs, signal);
    while (listener !== null && !signal.aborted && readListen(dir) === address);
    await listener?.close();
  }
}

/** Answers one request on each connection. Throws ClusterError 'unavailable'. */
export async function listenForBalancers(
  address: string,
  answer: Answer,
  limits = connectionLimits,
): Promise<ReadinessListener> {
  const open = new Set<Socket>();
  const drop = (socket: Socket): void => {
    open.delete(socket);
    socket.destroy();
  };
  const server = createServer({ allowHalfOpen: true }, (socket) => {
    // A load balancer asks at once, so dropping the oldest connection keeps idle clients from locking it out.
    const [oldest] = open;
    if (oldest !== undefined && open.size >= limits.count) drop(oldest);
    open.add(socket);
    const timer = setTimeout(drop, limits.lifeMs, socket);
    socket.on('error', () => {});
    socket.on('close', () => {
      clearTimeout(timer);
      open.delete(socket);
    });
    onFirstLine(socket, (line) => void respond(line, answer).then((text) => socket.end(text)));
  });
  const port = await listenAt(server, address, 'free the port or change services.listen');
  const close = (): Promise<void> =>
    new Promise((closed) => {
      server.close(() => closed());
      for (const socket of open) drop(socket);
    });
  return { port, close };
}

/** It reads and discards the rest, because closing with unread data would reset the connection. */
function onFirstLine(socket: Socket, handle: (line: string) => void): void {
  let head: string | null = '';
  const finish = (): void => {
    if (head !== null) handle((head.split('\n', 1)[0] ?? '').trim());
    head = null;
  };
  socket.on('end', finish).on('data', (chunk: Buffer) => {
    if (socket.bytesRead > requestBytes) socket.destroy();
    else if (head !== null) {
      head += chunk.toString('latin1', 0, lineBytes - head.length);
      if (head.includes('\n')) finish();
      else if (head.length >= lineBytes) socket.destroy();
    }
  });
}

/** `ready` alone would not bring a server back after `down`. */
const agentReplies = { in: 'up ready\n', draining: 'drain\n', out: 'down\n' };
const httpBodies = { in: 'ready\n', draining: 'draining\n', out: 'not ready\n' };

/** A response never repeats anything from the request. */
async function respond(line: string, answer: Answer): Promise<string> {
  const [, method, target = ''] = /^([A-Z]+) (\S+) HTTP\/1\.[01]$/.exec(line) ?? [];
  if (method === undefined) return agentReplies[isServiceName(line) ? await answer(line) : 'out'];
  const http = (status: string, body: string, ...headers: string[]): string =>
    [
      `HTTP/1.1 ${status}`,
      'Content-Type: text/plain',
      `Content-Length: ${body.length}`,
      'Cache-Control: no-store',
      'Connection: close',
      ...headers,
      '',
      method === 'HEAD' ? '' : body,
    ].join('\r\n');
  const usage = 'use GET /ready/NAME\n';
  // OPTIONS is the default of HAProxy's `option httpchk`.
  if (!['GET', 'HEAD', 'OPTIONS'].includes(method))
    return http('405 Method Not Allowed', usage, 'Allow: GET, HEAD, OPTIONS');
  const service = /^\/ready\/([^/?]+)\/?(?:\?|$)/.exec(target)?.[1];
  if (!isServiceName(service)) return http('404 Not Found', usage);
  const state = await answer(service);
  return http(state === 'in' ? '200 OK' : '503 Service Unavailable', httpBodies[state]);
}
