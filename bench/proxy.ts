/** Compares the processor time of the proxy and of Debian's Caddy, in front of the same application on loopback. */
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { Agent } from 'node:https';
import { join } from 'node:path';
import {
  type Asked,
  createTestCa,
  freePorts,
  sealCertificate,
  send,
  slotRoute,
  startApp,
  startProxy,
} from '../test/support/proxy.ts';
import { waitFor } from '../test/support/wait.ts';
import type { BenchContext, Benchmark } from './harness.ts';

const domain = 'shop.test';
const clients = 8;
const requests = 4_000;
const caddy = process.env.CADDY ?? 'caddy';

export const proxy: Benchmark = {
  name: 'proxy',
  title: `processor time for a request: HTTP/1.1 over TLS, ${clients} keep-alive clients, ${requests} requests`,
  runs: 5,
  figures: {
    GET: { what: "the proxy's processor time for a GET", unit: 'µs' },
    POST: { what: "the proxy's processor time for a POST of 1 kB", unit: 'µs' },
    caddyGET: { what: "Caddy's processor time for a GET", unit: 'µs' },
    caddyPOST: { what: "Caddy's processor time for a POST of 1 kB", unit: 'µs' },
    ratioGET: {
      what: "the proxy's processor time for a GET, as a multiple of Caddy's",
      published: true,
      unit: 'x',
    },
    ratioPOST: {
      what: "the proxy's processor time for a POST of 1 kB, as a multiple of Caddy's",
      published: true,
      unit: 'x',
    },
  },
  async open(bench) {
    const ca = createTestCa();
    const pair = ca.issue(domain);
    const app = await startApp(bench.defer, 'shop');
    const ours = await startProxy(bench.defer, ca);
    await ours.service('shop').route(slotRoute('web.1', [app.port]));
    const certificates = [sealCertificate('shop', domain, pair, [ours.host.publicKey])];
    await ours.site('shop', { domains: [domain], certificates });
    const worker = await ours.workerPid();
    const other = await startCaddy(bench, pair, app.port);
    const ofCaddy = ours.options(domain, { port: other.port });
    await waitFor('Caddy', () => send(ofCaddy), { timeoutMs: 30_000 });
    return async () => {
      const figures: Record<string, number> = {};
      for (const method of ['GET', 'POST']) {
        const request = { method, body: method === 'POST' ? 'x'.repeat(1_000) : '' };
        const own = await measure(worker, { ...ours.options(domain), ...request });
        const theirs = await measure(other.pid, { ...ofCaddy, ...request });
        Object.assign(figures, { [method]: own, [`caddy${method}`]: theirs, [`ratio${method}`]: own / theirs });
        app.requests.length = 0;
      }
      return figures;
    };
  },
};

/** Without the admin API, automatic HTTPS and HTTP/3, so it listens on one loopback port and contacts nobody. */
async function startCaddy(bench: BenchContext, { chain, key }: { chain: string; key: string }, appPort: number) {
  if (spawnSync(caddy, ['version']).status !== 0)
    throw new Error('install the package caddy, or set CADDY to its path');
  const [port = 0] = await freePorts(1);
  const server = {
    listen: [`127.0.0.1:${port}`],
    protocols: ['h1', 'h2'],
    automatic_https: { disable: true },
    tls_connection_policies: [{}],
    routes: [
      {
        match: [{ host: [domain] }],
        handle: [{ handler: 'reverse_proxy', upstreams: [{ dial: `127.0.0.1:${appPort}` }] }],
      },
    ],
  };
  const tls = { certificates: { load_pem: [{ certificate: chain, key }] }, disable_ocsp_stapling: true };
  const config = join(bench.dir, 'caddy.json');
  writeFileSync(config, JSON.stringify({ admin: { disabled: true }, apps: { tls, http: { servers: { server } } } }));
  const env = { PATH: process.env.PATH, HOME: bench.dir };
  const child = spawn(caddy, ['run', '--config', config], { env, stdio: 'ignore' });
  const closed = once(child, 'close');
  bench.defer(async () => {
    child.kill('SIGKILL');
    await closed;
  });
  return { port, pid: child.pid ?? 0 };
}

/** Of all threads, user and system. */
const processorMicroseconds = (pid: number): number =>
  readdirSync(`/proc/${pid}/task`)
    .map((thread) => Number.parseInt(readFileSync(`/proc/${pid}/task/${thread}/schedstat`, 'utf8'), 10) / 1_000)
    .reduce((sum, one) => sum + one, 0);

/** Returns µs for each request, without the handshakes. */
async function measure(pid: number, request: Asked): Promise<number> {
  const agent = new Agent({ keepAlive: true });
  const client = async (count: number): Promise<void> => {
    for (let sent = 0; sent < count; sent += 1) {
      const { status } = await send({ ...request, agent });
      if (status !== 200) throw new Error(`a request got status ${status}`);
    }
  };
  const load = (count: number) => Promise.all(Array.from({ length: clients }, () => client(count / clients)));
  try {
    await load(10 * clients);
    const before = processorMicroseconds(pid);
    await load(requests);
    return (processorMicroseconds(pid) - before) / requests;
  } finally {
    agent.destroy();
  }
}
