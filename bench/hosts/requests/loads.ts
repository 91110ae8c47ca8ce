/** The requests whose processor time is measured. h2load sends a fixed number of them, with the headers of Chrome. */
import { execFile } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { secondsOf } from '../deploy/usage.ts';
import { domainOf, type Server, type Service } from './servers.ts';

export interface Load {
  what: string;
  service: Service;
  path: string;
  requests: number;
  /** Default 8. With one for each request, they open at a steady rate. */
  connections?: number;
  isHttp2?: boolean;
  /** Makes it a POST. */
  bodyBytes?: number;
}

const get = { service: 'plain', path: '/', requests: 8_000 } as const;
const post = { ...get, requests: 4_000, bodyBytes: 1_000 };
const file = (path: string, requests: number) => ({ service: 'static', path, requests }) as const;

export const loads: Record<string, Load> = {
  get: { what: 'GET of 500 bytes', ...get },
  'get-80': { what: 'the same on 80 connections', ...get, connections: 80 },
  'get-h2': { what: 'the same with HTTP/2', ...get, isHttp2: true },
  'get-1mb': { what: 'GET of 1 MB', ...get, path: '/1mb.jpg', requests: 400 },
  post: { what: 'POST of 1 kB', ...post },
  'post-80': { what: 'the same on 80 connections', ...post, connections: 80 },
  'post-h2': { what: 'the same with HTTP/2', ...post, isHttp2: true },
  'post-1mb': { what: 'POST of 1 MB', ...post, isHttp2: true, bodyBytes: 1e6, requests: 200 },
  compress: { what: 'with `compress`: GET of 500 bytes, which stay uncompressed', ...get, service: 'compress' },
  'compress-page': {
    what: 'with `compress`: page of 20 kB',
    ...{ service: 'compress', path: '/page.html', requests: 1_000 },
  },
  'static-page': { what: 'static page of 20 kB, with gzip', ...file('/page.html', 1_000) },
  picture: { what: 'static picture of 20 kB', ...file('/20kb.jpg', 6_000) },
  'picture-h2': { what: 'the same with HTTP/2', ...file('/20kb.jpg', 6_000), isHttp2: true },
  'file-1mb': { what: 'static file of 1 MB', ...file('/1mb.jpg', 400) },
  'file-20mb': { what: 'static file of 20 MB', ...file('/20mb.mp4', 24) },
  tls: { what: 'GET on a new TLS connection', ...get, requests: 600, connections: 600 },
};

const browserHeaders = {
  'sec-ch-ua': '"Chromium";v="140", "Not=A?Brand";v="24", "Google Chrome";v="140"',
  'sec-ch-ua-mobile': '?0',
  'sec-ch-ua-platform': '"Linux"',
  'user-agent': 'Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/140.0.0.0 Safari/537.36',
  accept: 'text/html,application/xhtml+xml,application/xml;q=0.9,image/avif,image/webp,image/apng,*/*;q=0.8',
  'sec-fetch-site': 'same-origin',
  'sec-fetch-mode': 'navigate',
  'sec-fetch-dest': 'document',
  referer: 'https://plain.test/products/17?from=search',
  'accept-encoding': 'gzip, deflate, br, zstd',
  'accept-language': 'en-US,en;q=0.9',
  cookie: `session=${'5f3a9c1e'.repeat(8)}; _ga=GA1.1.1234567890.1700000000; theme=dark`,
};

export interface Client {
  /** The beginning of a command line that runs a program in the host's network. */
  inLan: string[];
  address: string;
  /** For the bodies of requests. */
  dir: string;
}

function writeForm(dir: string, bytes: number): string[] {
  const path = join(dir, `form-${bytes}`);
  writeFileSync(path, ''.padEnd(bytes, 'name=Ada+Lovelace&mail=ada%40example.com&text=Please+deliver+on+Monday.&'));
  return [`--data=${path}`, '--header=content-type: application/x-www-form-urlencoded'];
}

/** Throws if a request has failed. */
async function send({ inLan, address, dir }: Client, port: number, load: Load): Promise<void> {
  const { service, path, requests, connections = 8, isHttp2, bodyBytes } = load;
  const [program = '', ...args] = [
    ...[...inLan, 'h2load', `--connect-to=${address}:${port}`, `--requests=${requests}`, `--clients=${connections}`],
    ...(isHttp2 ? [] : ['--h1']),
    ...(connections === requests ? ['--rate=4', '--rate-period=8ms'] : []),
    ...Object.entries(browserHeaders).map(([name, value]) => `--header=${name}: ${value}`),
    ...(bodyBytes === undefined ? [] : writeForm(dir, bodyBytes)),
    `https://${domainOf(service)}${path}`,
  ];
  const { stdout } = await promisify(execFile)(program, args, { timeout: 120_000, killSignal: 'SIGKILL' });
  if (!stdout.includes(` ${requests} succeeded, 0 failed`) || !stdout.includes(`status codes: ${requests} 2xx`))
    throw new Error(`requests to port ${port} have failed: ${load.what}\n${stdout}`);
}

/** The daemon reads the access log at this interval at the latest. */
const logDelayMs = 150;

/** The processor time for one request, in µs by unit. */
export type Sample = Record<string, number>;

export async function measureLoad(client: Client, { port, units }: Server, load: Load): Promise<Sample> {
  const before = Object.entries(units).map(([name, unit]) => ({ name, unit, seconds: secondsOf(unit) }));
  await send(client, port, load);
  await sleep(logDelayMs);
  return Object.fromEntries(
    before.map(({ name, unit, seconds }) => [name, ((secondsOf(unit) - seconds) * 1e6) / load.requests]),
  );
}
