/** The daemon's HTTP listener. On loopback it serves any local client; elsewhere it requires a cluster certificate. */

import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import { createServer as createSecureServer } from 'node:https';
import type { TLSSocket } from 'node:tls';
import { clusterReaders, identityOfAltName } from '../api/identity.ts';
import type { Revoked } from '../api/revoked.ts';
import { serveRenewedCertificates, type Tls } from '../api/tls.ts';
import { hostAndPort, isLoopback, listenAt } from '../base/address.ts';

export type Route = (response: ServerResponse) => Promise<void>;

export interface ListenerDeps {
  /** host:port. */
  listen: string;
  tls: Tls;
  revoked: Pick<Revoked, 'refusal'>;
  /** Handlers for GET requests, by path. */
  routes: Readonly<Record<string, Route>>;
  /** Handles all other paths, with any method. Default: none. */
  others?: (request: IncomingMessage, response: ServerResponse) => Promise<void>;
  /** Maximum concurrent connections. Default 32; a scrape needs one. */
  maxConnections?: number;
}

export interface HttpListener {
  /** host:port that it listens on. */
  address: string;
  close(): void;
}

/** Time allowed for receiving a request. */
const timeoutMs = 10_000;

/** Throws ClusterError 'unavailable' when the address cannot be listened on. */
export async function listenHttp(deps: ListenerDeps): Promise<HttpListener> {
  const { listen, tls, revoked, routes, others, maxConnections = 32 } = deps;
  const { host } = hostAndPort(listen);
  const answer = async (request: IncomingMessage, response: ServerResponse): Promise<void> => {
    const refused = isLoopback(host)
      ? hostRefusal(request)
      : certificateRefusal(request.socket as TLSSocket, tls, revoked);
    const path = (request.url ?? '').split('?')[0] ?? '';
    const route = routes[path];
    if (refused !== null) return plain(response, 403, refused);
    if (route === undefined && others !== undefined) return others(request, response);
    if (request.method !== 'GET') return plain(response, 405, 'method not allowed: use GET');
    if (route === undefined)
      return plain(response, 404, `not found; available paths: ${Object.keys(routes).join(' ')}`);
    await route(response);
  };
  const serve = (request: IncomingMessage, response: ServerResponse): void => {
    answer(request, response).catch(() => plain(response, 500, 'internal error'));
  };
  const server = isLoopback(host) ? createServer(serve) : secure(tls, serve);
  server.maxConnections = maxConnections;
  server.requestTimeout = timeoutMs;
  server.headersTimeout = timeoutMs;
  const port = await listenAt(server, listen, 'check which process uses the address, or configure another one');
  return {
    address: listen.replace(/\d+$/, String(port)),
    close: () => {
      server.close();
      server.closeAllConnections();
    },
  };
}

function secure(tls: Tls, serve: (request: IncomingMessage, response: ServerResponse) => void): Server {
  const { ca, cert, key } = tls;
  const server = createSecureServer({ ca, cert, key, requestCert: true, rejectUnauthorized: true }, serve);
  serveRenewedCertificates(server, tls);
  return server as unknown as Server;
}

/** Refuses a Host header that is not loopback, to prevent DNS rebinding. Returns the reason, or null to accept. */
function hostRefusal({ headers }: IncomingMessage): string | null {
  const name = (headers.host ?? '').replace(/:\d+$/, '');
  return isLoopback(name.replace(/^\[|\]$/g, '')) ? null : 'invalid Host header: use localhost or a loopback address';
}

/** Returns the reason to refuse, or null. */
function certificateRefusal(socket: TLSSocket, tls: Tls, revoked: ListenerDeps['revoked']): string | null {
  const certificate = socket.getPeerCertificate();
  const identity = identityOfAltName(certificate.subjectaltname);
  if (identity?.clusterId !== tls.identity.clusterId) return 'this certificate belongs to another cluster';
  if (!clusterReaders.includes(identity.role)) return `role ${identity.role} has no access to the page or the metrics`;
  return revoked.refusal(certificate)?.message ?? null;
}

function plain(response: ServerResponse, code: number, text: string): void {
  if (response.headersSent) return void response.destroy();
  response.writeHead(code, { 'content-type': 'text/plain; charset=utf-8' });
  response.end(`${text}\n`);
}
