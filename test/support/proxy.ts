/** A real HAProxy on loopback ports, driven by src/guard/proxy/, with applications and clients for it. */
import { type ChildProcess, execFileSync, spawn } from 'node:child_process';
import { hash } from 'node:crypto';
import { once } from 'node:events';
import { closeSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import * as http from 'node:http';
import * as https from 'node:https';
import type { AddressInfo, Socket } from 'node:net';
import { join } from 'node:path';
import { systemClock } from '../../src/adapters/system-clock.ts';
import { hostAndPort } from '../../src/base/address.ts';
import { openLogPipe } from '../../src/guard/proxy/access-log.ts';
import { leafId } from '../../src/guard/proxy/certificates.ts';
import { askWorker } from '../../src/guard/proxy/control.ts';
import { haproxyArguments, ownBinds, ownPaths, type ProxyHost, readSite } from '../../src/guard/proxy/files.ts';
import { digestOf } from '../../src/guard/proxy/render.ts';
import { createServiceProxy } from '../../src/guard/proxy/route.ts';
import { applySiteCommand, prepareProxy } from '../../src/guard/proxy/store.ts';
import type { Route } from '../../src/guard/service/ports.ts';
import { certificateContext, type ProxySettings, type SealedCertificate, type Site } from '../../src/ports/proxy.ts';
import type { HealthCheckSpec } from '../../src/ports/services.ts';
import { ensureHostKey } from '../../src/services/secrets/host-key.ts';
import { sealSecret } from '../../src/services/secrets/seal.ts';
import type { Upstream } from '../../src/services/service-host.ts';
import { freePorts } from './ports.ts';
import { tempDir } from './temp.ts';

/** Set HAPROXY to test another version. */
export const haproxy = process.env.HAPROXY ?? '/usr/sbin/haproxy';

type Defer = (cleanUp: () => Promise<void> | void) => void;

export function createTestCa() {
  const dir = tempDir('proxy-ca');
  const openssl = (args: string[]): string =>
    execFileSync('openssl', args, { cwd: dir, encoding: 'utf8', stdio: 'pipe' });
  const p256 = ['ec', '-pkeyopt', 'ec_paramgen_curve:P-256'];
  const request = ['req', '-x509', '-nodes', '-days', '30'];
  const signed = ['-CA', 'ca.pem', '-CAkey', 'ca.key'];
  openssl([...request, '-newkey', ...p256, '-keyout', 'ca.key', '-subj', '/CN=test CA', '-out', 'ca.pem']);
  const ca = readFileSync(join(dir, 'ca.pem'), 'utf8');
  return {
    ca,
    issue(name: string, keyType = p256): { chain: string; key: string } {
      const names = ['-subj', `/CN=${name}`, '-addext', `subjectAltName=DNS:${name}`];
      const leaf = ['-addext', 'basicConstraints=CA:FALSE', '-newkey', ...keyType, '-keyout', 'leaf.key'];
      return {
        chain: openssl([...request, ...signed, ...names, ...leaf]),
        key: readFileSync(join(dir, 'leaf.key'), 'utf8'),
      };
    },
    issuePeer(nodeId: string, publicKey: string): { chain: string; ca: string } {
      writeFileSync(join(dir, 'peer.pub'), publicKey);
      return { chain: openssl(['x509', '-new', ...signed, '-subj', `/CN=${nodeId}`, '-force_pubkey', 'peer.pub']), ca };
    },
  };
}
export type TestCa = ReturnType<typeof createTestCa>;

export const sealCertificate = (
  service: string,
  domain: string,
  { chain, key }: { chain: string; key: string },
  hosts: string[],
): SealedCertificate => ({
  domain,
  id: leafId(chain),
  chain,
  key: sealSecret(certificateContext(service, domain), 'key', key, hosts),
});

export function siteOf(fields: Partial<Site>): Site {
  const site = { domains: [], forwardTo: [], acceptFrom: [], certificates: [], challenges: [], ...fields };
  return { v: 2, digest: digestOf(JSON.stringify(site)), ...site };
}

/** The files of a host whose proxy does not run. */
export function createProxyHost(isRunning = (): boolean => false): ProxyHost & { publicKey: string } {
  const root = tempDir('proxy');
  const paths = {
    ...ownPaths(join(root, 'proxy')),
    records: join(root, 'records'),
    services: join(root, 'services'),
    keyFile: join(root, 'secrets', 'host.key'),
  };
  mkdirSync(paths.services);
  return { ...paths, clock: systemClock, isRunning, publicKey: ensureHostKey(paths.keyFile).publicKey };
}

export interface Asked extends https.RequestOptions {
  body?: Buffer | string;
  /** Default: HTTPS, if the proxy has it. */
  plain?: boolean;
}

export interface Answer {
  status: number;
  headers: http.IncomingHttpHeaders;
  body: string;
}

/** Sends one request, and never repeats it. */
export function send(options: Asked): Promise<Answer> {
  return new Promise((resolve, reject) => {
    const request = (options.plain ? http : https).request({ agent: false, ...options }, (response) => {
      const { statusCode = 0, headers } = response;
      response.toArray().then((chunks) => resolve({ status: statusCode, headers, body: chunks.join('') }), reject);
    });
    request.on('error', reject).end(options.body);
  });
}

export async function startProxy(
  defer: Defer,
  { ca }: TestCa,
  given: Partial<ProxySettings> = {},
  address = '127.0.0.1',
  program = haproxy,
) {
  const [httpAt = '', httpsAt = '', peer = ''] = (await freePorts(3)).map((port) => `${address}:${port}`);
  const settings: ProxySettings = { http: httpAt, https: httpsAt, peer, trusted: [], ...given };
  let master: ChildProcess | null = null;
  let log = '';
  const host = createProxyHost(() => master !== null);
  const signal = (name: NodeJS.Signals): void => void (master?.pid && process.kill(-master.pid, name));
  const proxy = {
    host,
    settings,
    log: () => log,
    /** Signals the master and all workers. */
    signal,
    async start(): Promise<void> {
      await prepareProxy(host, { settings, binds: ownBinds(settings) });
      const pipe = openLogPipe(host);
      master = spawn(program, haproxyArguments, {
        cwd: host.dir,
        detached: true,
        stdio: ['ignore', 'ignore', 'pipe', pipe],
      });
      closeSync(pipe);
      master.stderr?.on('data', (chunk) => {
        log += chunk;
      });
      await askWorker(host, 'show info').catch((cause) => Promise.reject(new Error(log, { cause })));
    },
    async stop(): Promise<void> {
      if (master?.exitCode === null) await Promise.all([once(master, 'close'), signal('SIGKILL')]);
      master = null;
    },
    workerPid: async () => Number(/^Pid: (\d+)/m.exec(await askWorker(host, 'show info'))?.[1]),
    site: (name: string, fields: Partial<Site>) => applySiteCommand(host, name, 'site', { site: siteOf(fields) }),
    summary: (name: string) => readSite(host, name)?.summary,
    service: (name: string) => createServiceProxy(host, name),
    options(domain: string, asked: Asked = {}): Asked {
      const plain = asked.plain ?? settings.https === null;
      const at = hostAndPort(plain ? settings.http : (settings.https ?? ''));
      return { ...at, ca, servername: domain, ...asked, plain, headers: { host: domain, ...asked.headers } };
    },
    ask: (domain: string, asked: Asked = {}): Promise<Answer> => send(proxy.options(domain, asked)),
  };
  defer(proxy.stop);
  await proxy.start();
  return proxy;
}
export type TestProxy = Awaited<ReturnType<typeof startProxy>>;

export const healthz: Extract<HealthCheckSpec, { kind: 'http' }> = {
  kind: 'http',
  host: '127.0.0.1',
  port: null,
  path: '/healthz',
};

/** The route of a release that overlaps. */
export const slotRoute = (serves: Upstream | null, [first = 1, second = 2]: number[], isChecked = true): Route => ({
  serves,
  isChecked,
  upstreams: { 'web.1': { port: first, health: healthz }, 'web.2': { port: second, health: healthz } },
});

/**
 * Answers with its name, and echoes upgraded connections. `/crash` closes the connection, `/hold` stays open,
 * `/silent` never responds, and `/status/500` has that status. The request's headers `answer-status` and
 * `answer-location` ask for a redirect.
 */
export async function startApp(defer: Defer, name: string) {
  const sockets = new Set<Socket>();
  const server = http.createServer({ maxHeaderSize: 64 * 1024 }, (request, response) => {
    if (request.url === '/healthz') {
      app.checks.push(request);
      response.writeHead(app.isHealthy ? 200 : app.unhealthyStatus).end();
      return;
    }
    app.requests.push(request);
    let bytes = 0;
    request.on('data', (chunk) => {
      bytes += chunk.length;
    });
    request.on('end', () => {
      const { 'answer-status': status = 302, 'answer-location': location } = request.headers;
      if (location !== undefined) response.setHeader('location', location).writeHead(Number(status)).end();
      else if (request.url === '/crash') request.socket.destroy();
      else if (request.url?.startsWith('/silent')) app.held.push(response);
      else if (request.url?.startsWith('/status/')) response.writeHead(Number(request.url.slice(8))).end();
      else if (request.url !== '/hold') response.setHeader('received', bytes).end(name);
      else
        app.held.push(response.writeHead(200, { 'content-type': 'text/event-stream' })) &&
          response.write('data: 1\n\n');
    });
  });
  server.on('connection', (socket) => sockets.add(socket.on('close', () => sockets.delete(socket))));
  server.on('upgrade', ({ headers }, socket) => {
    const accept = hash('sha1', `${headers['sec-websocket-key']}258EAFA5-E914-47DA-95CA-C5AB0DC85B11`, 'base64');
    const upgrade = `Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Accept: ${accept}`;
    socket.write(`HTTP/1.1 101 Switching Protocols\r\n${upgrade}\r\n\r\n`);
    socket.on('error', () => {}).pipe(socket);
  });
  const app = {
    server,
    port: 0,
    isHealthy: true,
    unhealthyStatus: 500,
    checks: [] as http.IncomingMessage[],
    requests: [] as http.IncomingMessage[],
    held: [] as http.ServerResponse[],
    async start(): Promise<void> {
      await once(server.listen(app.port, '127.0.0.1'), 'listening');
      app.port = (server.address() as AddressInfo).port;
    },
    stop(): void {
      server.close();
      for (const socket of sockets) socket.destroy();
    },
  };
  defer(app.stop);
  await app.start();
  return app;
}
