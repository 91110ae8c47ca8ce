/** Sends bounded HTTP traffic inside a fleet's network, and counts the failed requests. */
import { spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import type { Fleet } from './fleet.ts';

/** Appended to the Node.js example, this adds /echo/MS: after MS it returns the host, the version and the body. */
export const echoRoute = `
  import { hostname } from 'node:os';
  const [example] = server.listeners('request');
  server.off('request', example).on('request', (request, response) => {
    if (!request.url.startsWith('/echo/')) return example(request, response);
    let text = hostname() + ' ' + version + '\\n';
    const delayMs = Number(request.url.slice(6));
    request.on('data', (chunk) => (text += chunk));
    request.on('end', () => (delayMs ? setTimeout(() => response.end(text), delayMs) : response.end(text)));
  });`;

/** Appended to the Node.js example, this accepts WebSockets, and returns their bytes. */
export const webSocketRoute = `
  import { hash } from 'node:crypto';
  server.on('upgrade', ({ headers }, socket) => {
    const accept = hash('sha1', headers['sec-websocket-key'] + '258EAFA5-E914-47DA-95CA-C5AB0DC85B11', 'base64');
    const lines = ['HTTP/1.1 101 Switching Protocols', 'Connection: Upgrade', 'Upgrade: websocket'];
    socket.write([...lines, 'Sec-WebSocket-Accept: ' + accept, '', ''].join('\\r\\n'));
    socket.on('error', () => {}).pipe(socket);
  });`;

export interface Traffic {
  /** Several addresses get the requests in turn. */
  address: string | string[];
  /** Each gets `perSecond` requests a second. Every 2nd is a POST, every 7th has a new connection, every 25th is slow. */
  ports: number[];
  slowMs: number;
  /** For a static site: GET requests for these files of one line, in turn. Default: the requests of `echoRoute`. */
  files?: string[];
  /** A multiple of 10. Default 50. */
  perSecond?: number;
  /** Uses HTTPS for this name, and trusts only `ca`. Default: plain HTTP. */
  tls?: { domain: string; ca: string };
  /** With `tls`: a domain whose WebSocket must stay open at each address. Its end counts as a failure of the first port. */
  webSocket?: string;
  /** With `tls`: the requests name 101 clients in `X-Forwarded-For`, for a proxy that trusts the sender. Default false. */
  manyClients?: boolean;
  /** The client continues after the work until each port has had this many requests. Default 0. */
  atLeast?: number;
}

export interface Tally {
  sent: number;
  /** Successful requests on a connection that was kept alive. */
  reused: number;
  failed: number;
  failedPosts: number;
  /** The first ten, with time and reason. */
  failures: string[];
  /** The longest response times of ordinary and of slow requests. */
  longestMs: number;
  longestSlowMs: number;
  /** Successful requests by "HOST VERSION". */
  answers: Record<string, number>;
}

/** Runs `work` under traffic, and returns a tally for each port. */
export function underTraffic(fleet: Fleet, traffic: Traffic, work: () => Promise<unknown>): Promise<Tally[]> {
  return withClient(fleet, new URL('traffic-main.js', import.meta.url), traffic, work);
}

/** Runs `work` beside a client, which prints one line at its start, and its result when its input closes. */
export async function withClient<Result>(
  fleet: Fleet,
  program: URL,
  options: object,
  work: () => Promise<unknown>,
): Promise<Result> {
  const args = [fileURLToPath(program), JSON.stringify(options)];
  const client = spawn(fleet.nodeInLan, args, { stdio: ['pipe', 'pipe', 'inherit'] });
  const lines = createInterface({ input: client.stdout })[Symbol.asyncIterator]();
  const nextLine = async (): Promise<string> => {
    const { done, value } = await lines.next();
    if (done) throw new Error('the HTTP client exited early; see its output above');
    return value;
  };
  try {
    await nextLine();
    await work();
    client.stdin.end();
    return JSON.parse(await nextLine()) as Result;
  } finally {
    client.kill();
  }
}
