/**
 * The join listener, for hosts that have no certificate yet. It is open only while a valid token exists (P9). It serves
 * the cluster's CAs and accepts join requests, with limits on their size, duration and rate.
 */
import type { IncomingMessage, ServerResponse } from 'node:http';
import { createServer, type Server } from 'node:https';
import type { Audit } from '../../agent/audit/audit.ts';
import { createPendingHandshakes, peerOf, trackHandshakes } from '../../api/pending-handshakes.ts';
import { serveRenewedCertificates, type Tls } from '../../api/tls.ts';
import { readTrust } from '../../api/trust.ts';
import { hostAndPort } from '../../base/address.ts';
import { parseAs } from '../../base/parse-as.ts';
import { rateLimitedWarn } from '../../base/rate-limited-warn.ts';
import { keys } from '../../base/store-keys.ts';
import {
  type JoinAnswer,
  type JoinPending,
  type JoinRequest,
  joinRequestSchema,
} from '../../cluster/members/node-requests.ts';
import { listTokens } from '../../cluster/members/tokens.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Logger } from '../../ports/logger.ts';
import type { Store } from '../../ports/store.ts';
import { whenChanged } from '../polling.ts';
import { joining } from './admit.ts';

export interface ListenerDeps {
  /** host:port. */
  listen: string;
  tls: Tls;
  data: string;
  store: Store;
  clock: Clock;
  logger: Logger;
  audit: Pick<Audit, 'refusal'>;
  /** @param peer address:port */
  admit(request: JoinRequest, peer: string): Promise<JoinAnswer | JoinPending>;
}

const bodyBytesMax = 64 * 1024;
/** Limits connections without a complete request, so that idle ones cannot keep a host from joining. */
const maxPendingHandshakes = { all: 64, each: 16 };
/** Join attempts per minute and address. */
const maxAttempts = 30;
/** Deadline for the handshake and for receiving a request, in ms. */
const requestMs = 10_000;
/** Time for pending responses when the listener closes, in ms. */
const answerMs = 30_000;
/** Poll interval for tokens, in ms. The watch reports most changes sooner. */
const pollMs = 10_000;

/** Keeps the listener open while a valid token exists, until `signal` aborts. Never rejects. */
export async function runJoinListener(deps: ListenerDeps, signal: AbortSignal): Promise<void> {
  const { store, clock, logger } = deps;
  let server: Server | null = null;
  const poll = async (): Promise<void> => {
    const wanted = (await listTokens({ store, clock })).some(({ ended }) => ended === undefined);
    if (wanted && server === null) {
      server = await open(deps);
      logger.info({ listen: deps.listen }, 'accepting join requests');
    } else if (!wanted && server !== null) {
      server = close(server);
      logger.info({}, 'no valid token left; no longer accepting join requests');
    }
  };
  const onFailure = (thrown: unknown): void =>
    logger.warn({ err: asClusterError(thrown).toJSON() }, 'cannot open or close the join listener, retrying');
  await whenChanged({ store, clock, prefix: keys.tokens, everyMs: pollMs, poll, onFailure }, signal);
  if (server !== null) close(server);
}

/** Stops accepting connections. The host that used the last token still gets its response. */
function close(server: Server): null {
  server.close();
  setTimeout(() => server.closeAllConnections(), answerMs).unref();
  return null;
}

async function open(deps: ListenerDeps): Promise<Server> {
  const { cert, key } = deps.tls;
  const handshakes = createPendingHandshakes(maxPendingHandshakes);
  const countAttempt = createAttemptLimiter(maxAttempts, deps.clock.nowMs);
  const warn = rateLimitedWarn(deps.logger);
  const times = { handshakeTimeout: requestMs, requestTimeout: requestMs, headersTimeout: requestMs };
  const server = createServer({ cert, key, ...times }, (request, response) => {
    const admit = (asked: JoinRequest): Promise<JoinAnswer | JoinPending> => {
      countAttempt(request.socket.remoteAddress ?? '');
      handshakes.over(peerOf(request.socket));
      return deps.admit(asked, peerOf(request.socket));
    };
    void answer({ data: deps.data, audit: deps.audit, warn, admit }, request, response);
  });
  serveRenewedCertificates(server, deps.tls);
  trackHandshakes(server, handshakes);
  const { host, port } = hostAndPort(deps.listen);
  await new Promise<void>((done, fail) => {
    server.once('error', fail);
    server.listen(port, host, done);
  });
  return server;
}

type AnswerDeps = Pick<ListenerDeps, 'data' | 'audit'> & {
  warn: Logger['warn'];
  admit(request: JoinRequest): Promise<JoinAnswer | JoinPending>;
};

async function answer(deps: AnswerDeps, request: IncomingMessage, response: ServerResponse): Promise<void> {
  const peer = request.socket.remoteAddress; // An aborted request loses its socket.
  const caller = joining(peerOf(request.socket));
  let named = '';
  const respond = (status: number, value: unknown): void => {
    const text = JSON.stringify(value);
    response.writeHead(status, { 'content-type': 'application/json', connection: 'close' }).end(text);
  };
  try {
    const asked = `${request.method} ${request.url}`;
    if (asked === 'GET /v1/trust') return respond(200, readTrust(deps.data));
    if (asked !== 'POST /v1/join') return respond(404, { error: new ClusterError('usage', 'unknown endpoint') });
    const parsed = parseAs(await bodyOf(request), joinRequestSchema);
    if ('problem' in parsed) throw new ClusterError('usage', 'invalid join request', { seen: parsed.problem });
    named = `${parsed.value.nodeId} at ${parsed.value.address}`;
    respond(200, await deps.admit(parsed.value));
  } catch (thrown) {
    const error = asClusterError(thrown);
    deps.warn({ peer, error: error.message }, 'join request refused');
    deps.audit.refusal({ ...caller, what: named, outcome: error.code, why: error.message });
    respond(error.code === 'unavailable' ? 503 : 403, { error });
  }
}

async function bodyOf(request: IncomingMessage): Promise<string> {
  const chunks: Buffer[] = [];
  let bytes = 0;
  for await (const chunk of request as AsyncIterable<Buffer>) {
    bytes += chunk.length;
    if (bytes > bodyBytesMax) throw new ClusterError('usage', 'the request is too large');
    chunks.push(chunk);
  }
  return Buffer.concat(chunks).toString('utf8');
}

const minuteMs = 60_000;

/**
 * Limits join attempts: each one costs a store request and allows a guess at a token's secret. The returned function
 * counts an attempt, and throws ClusterError 'unavailable' above the limit.
 * @param limit attempts per minute and address
 * @param nowMs a monotonic clock
 */
export function createAttemptLimiter(limit: number, nowMs: () => number): (host: string) => void {
  const counts = new Map<string, number>();
  let sinceMs = nowMs();
  return (host) => {
    if (nowMs() - sinceMs >= minuteMs) {
      counts.clear();
      sinceMs = nowMs();
    }
    const count = (counts.get(host) ?? 0) + 1;
    counts.set(host, count);
    if (count <= limit) return;
    throw new ClusterError('unavailable', `${host} has tried to join too often`, {
      wanted: `at most ${limit} attempts per minute`,
      next: 'try again in a minute',
    });
  };
}
