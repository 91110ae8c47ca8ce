/**
 * Serves MCP over streamable HTTP, for remote agents. The server acts with the certificate of its configuration and
 * accepts only clients whose certificate has the same name and role. It therefore grants no additional rights, and
 * `certs revoke` applies to both.
 */

import { X509Certificate } from 'node:crypto';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { createServer } from 'node:https';
import type { TLSSocket } from 'node:tls';
import { toNodeHandler } from '@modelcontextprotocol/node';
import { createMcpHandler, InMemoryServerEventBus } from '@modelcontextprotocol/server';
import { identityOfAltName } from '../api/identity.ts';
import type { Tls } from '../api/tls.ts';
import { hostAndPort, isLoopback, listenAt } from '../base/address.ts';
import { type Context, type McpRelease, withSession } from '../client/context.ts';
import { asClusterError } from '../errors.ts';
import { createMcpServer } from './server.ts';
import { notifyResourceChanges } from './subscriptions.ts';

export interface McpHttpOptions {
  /** HOST:PORT; port 0 takes a free one. */
  listen: string;
  /** Reads the current identity and trusted CAs from the configuration. Called at each connection; may throw. */
  tls: () => Tls;
  /**
   * The server certificate and key (PEM). Default: the certificate from `tls`, which is valid for this machine's name.
   */
  shows?: () => { cert: string; key: string };
  version: string;
  local?: McpRelease | undefined;
}

export interface McpHttp {
  url: string;
  close(): Promise<void>;
}

const path = '/mcp';
const maxConnections = 64;
/** Size of the cache of certificate checks. One name has only a few certificates. */
const maxCachedVerdicts = 256;

/** Throws ClusterError 'unavailable' if it cannot listen on the address. */
export async function serveMcpHttp(ctx: Context, config: string, options: McpHttpOptions): Promise<McpHttp> {
  const { listen, shows = options.tls, version } = options;
  let tls = options.tls();
  const { host } = hostAndPort(listen);
  const bus = new InMemoryServerEventBus();
  const onerror = (error: Error): void => void ctx.stderr.write(`claudecluster mcp: ${error.message}\n`);
  const handler = createMcpHandler(
    ({ era }) => createMcpServer(ctx, config, version, era === 'modern', options.local),
    {
      bus,
      onerror,
    },
  );
  const answer = toNodeHandler(handler);
  const checkCertificate = createCertificateCheck(ctx, config);
  const serve = async (request: IncomingMessage, response: ServerResponse): Promise<void> => {
    const socket = request.socket as TLSSocket;
    const refused =
      identityRefusal(socket, tls) ??
      originRefusal(request, host) ??
      (await checkCertificate(socket.getPeerCertificate().raw));
    const isEndpoint = (request.url ?? '').split('?')[0] === path;
    if (refused === null && isEndpoint) return void answer(request as Parameters<typeof answer>[0], response);
    response.writeHead(refused === null ? 404 : 403, { 'content-type': 'text/plain; charset=utf-8' });
    response.end(`${refused ?? `not found: the MCP endpoint is ${path}`}\n`);
  };
  const contextOf = (): { ca: Buffer; cert: string | Buffer; key: string | Buffer } => {
    const { cert, key } = shows();
    return { ca: tls.ca, cert, key };
  };
  const server = createServer(
    { ...contextOf(), requestCert: true, rejectUnauthorized: true },
    (request, response) => void serve(request, response).catch(() => response.destroy()),
  );
  // This runs before the handshake, so a renewal or a CA rotation applies from the next connection on.
  server.prependListener('connection', () => {
    try {
      tls = options.tls();
      server.setSecureContext(contextOf());
    } catch (thrown) {
      void ctx.stderr.write(
        `claudecluster mcp: ${asClusterError(thrown).message}; using the previously loaded certificates\n`,
      );
    }
  });
  server.maxConnections = maxConnections;
  const port = await listenAt(server, listen, 'choose another address with --listen HOST:PORT');
  const ending = new AbortController();
  const listeners = {
    any: () => bus.listenerCount > 0,
    updated: handler.notify.resourceUpdated,
    listChanged: handler.notify.resourcesChanged,
  };
  void notifyResourceChanges(ctx, config, listeners, ending.signal);
  return {
    url: `https://${listen.replace(/\d+$/, String(port))}${path}`,
    close: async () => {
      ending.abort();
      await handler.close();
      server.close();
      server.closeAllConnections();
    },
  };
}

/** Rejects cross-origin requests, so that another site cannot use a browser's certificate. Returns null if allowed. */
function originRefusal({ headers: { origin } }: IncomingMessage, host: string): string | null {
  const from = origin !== undefined && URL.canParse(origin) ? new URL(origin).hostname.replace(/^\[|\]$/g, '') : '';
  const isOwn = origin === undefined || isLoopback(from) || from === host;
  return isOwn ? null : `requests from origin ${origin} are not allowed`;
}

/** How long a result is cached: normally, and while no voter responds (such as during an update). */
const verdictMs = { usual: 5_000, silent: 600_000 };

/**
 * Asks the cluster about a certificate (DER), because only it knows revocations and retired CAs. Null means accepted.
 */
function createCertificateCheck(ctx: Context, config: string): (der: Buffer) => Promise<string | null> {
  const verdicts = new Map<string, { refused: string | null; atMs: number }>();
  return async (der) => {
    const presented = new X509Certificate(der);
    const known = verdicts.get(presented.fingerprint256);
    const ageMs = known === undefined ? Number.POSITIVE_INFINITY : ctx.clock.nowMs() - known.atMs;
    if (known !== undefined && ageMs < verdictMs.usual) return known.refused;
    try {
      const certificate = presented.toString();
      const { refused } = await withSession(ctx, { config }, ({ control }) =>
        control.checkCertificate({ certificate }),
      );
      if (verdicts.size >= maxCachedVerdicts) verdicts.clear();
      verdicts.set(presented.fingerprint256, { refused, atMs: ctx.clock.nowMs() });
      return refused;
    } catch (thrown) {
      const error = asClusterError(thrown);
      if (known !== undefined && ageMs < verdictMs.silent) return known.refused;
      return `cannot verify your certificate with the cluster: ${error.message}. Try again`;
    }
  };
}

/** Returns null if the client has this server's identity and is not a page session, which has fewer rights. */
function identityRefusal(socket: TLSSocket, { identity }: Tls): string | null {
  const caller = identityOfAltName(socket.getPeerCertificate().subjectaltname);
  const [seen, wanted] = [caller, identity].map((one) => one && `${one.clusterId} ${one.role}/${one.name}`);
  if (caller?.isPageSession) return 'page session certificates are not accepted';
  return seen === wanted
    ? null
    : `this server acts as ${identity.role}/${identity.name} and accepts only clients with that identity`;
}
