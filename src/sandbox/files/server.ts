/**
 * The file server (docs/reference/static-rules.md). site.ts or assets.ts chooses an answer among the files that find.ts
 * allows, and applies rules.ts. respond.ts sends it, with the headers of names.ts and the bodies of cache.ts or
 * copy.ts.
 */
import { once } from 'node:events';
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import { Server as Listener } from 'node:net';
import { errno } from '../../base/files.ts';
import { routeHeader } from '../../release/parts.ts';
import { stopSignals } from '../../release/service-spec.ts';
import { createAssetsResolver } from './assets.ts';
import { decodePath } from './find.ts';
import { type Answer, createResponder, type Resolver, sendStatus } from './respond.ts';
import { createSiteResolver } from './site.ts';

const usage = 'usage: service-files site loopback|public DIR [/FALLBACK], or service-files assets ROOT [SOCKET]';
const backlog = 4096;
/** Longer than common load balancers keep an idle connection. */
const publicIdleMs = 620_000;
/** During a stop, a busy connection has this long to send its last request. */
const lastRequestMs = 250;

const report = (thrown: unknown): void =>
  void process.stderr.write(`cannot serve files: ${thrown instanceof Error ? thrown.message : thrown}\n`);

function choose(resolver: Resolver, request: IncomingMessage): Answer {
  if (request.method !== 'GET' && request.method !== 'HEAD') return { status: 405, headers: { allow: 'GET, HEAD' } };
  const path = decodePath(request.url ?? '');
  return path === null ? { status: 400 } : resolver(path, request);
}

/** After `stop`, the server finishes its open responses and emits 'close'. */
export function createFileServer(resolver: Resolver): { server: Server; stop(): void } {
  const respond = createResponder();
  let openResponses = 0;
  const handle = async (request: IncomingMessage, response: ServerResponse): Promise<void> => {
    // A pipelined response gets no 'close' if the client leaves before its turn.
    if (response.socket === null) await once(response, 'socket');
    if (!server.listening) response.shouldKeepAlive = false;
    const closed = new Promise<void>((resolve) => response.once('close', resolve));
    openResponses += 1;
    void closed.then(() => {
      openResponses -= 1;
    });
    try {
      await respond(response, choose(resolver, request), closed);
    } catch (thrown) {
      if (errno(thrown) !== 'ERR_STREAM_PREMATURE_CLOSE') report(thrown);
      if (response.headersSent) response.destroy();
      else sendStatus(response, { status: 500 });
    }
  };
  // The proxy closes idle connections. If this side did, a request could be on its way.
  const server = createServer({ keepAliveTimeout: 0, maxHeaderSize: 64 << 10 }, handle);
  const stop = (): void => {
    if (!server.listening) return;
    // The HTTP server's own `close` cuts off a response that has ended but is still in the buffer.
    Listener.prototype.close.call(server);
    const timer = setInterval(() => openResponses === 0 && server.closeAllConnections(), lastRequestMs);
    server.once('close', () => clearInterval(timer));
  };
  return { server, stop };
}

function startSite([reach, dir, fallback]: string[]): ReturnType<typeof createFileServer> {
  if (dir === undefined) throw new Error(usage);
  const { server, stop } = createFileServer(createSiteResolver('.', dir, fallback));
  if (reach === 'public') {
    server.timeout = publicIdleMs;
    // Without our proxy, the header comes from a visitor.
    server.prependListener('request', ({ headers }) => delete headers[routeHeader]);
  }
  server.listen({ port: Number(process.env.PORT), host: reach === 'public' ? undefined : '127.0.0.1', backlog });
  return { server, stop };
}

function startAssets([root, socket]: string[]): ReturnType<typeof createFileServer> {
  if (root === undefined || (socket ?? process.env.LISTEN_FDS) === undefined) throw new Error(usage);
  const { server, stop } = createFileServer(createAssetsResolver(root));
  server.listen(socket === undefined ? { fd: 3 } : { path: socket }, backlog);
  return { server, stop };
}

/** Serves until a signal stops it. Returns the exit code. */
export async function serveFiles([mode, ...args]: string[]): Promise<number> {
  try {
    if (mode !== 'site' && mode !== 'assets') throw new Error(usage);
    const { server, stop } = mode === 'site' ? startSite(args) : startAssets(args);
    await once(server, 'listening');
    // The manifest can choose the stop signal. Without a handler, SIGUSR1 would open Node.js's debugger.
    for (const signal of stopSignals) process.on(signal, stop);
    await new Promise((resolve) => server.on('error', report).once('close', resolve));
    return 0;
  } catch (thrown) {
    report(thrown);
    return 1;
  }
}
