/** What the comparisons with Debian's Caddy share. */
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { Agent, request as startRequest } from 'node:https';
import { join } from 'node:path';
import { finished } from 'node:stream/promises';
import { freePorts } from '../test/support/ports.ts';
import type { Asked } from '../test/support/proxy.ts';
import type { BenchContext } from './harness.ts';

export const domain = 'shop.test';
export const clients = 8;
const caddy = process.env.CADDY ?? 'caddy';

/** Without the admin API, automatic HTTPS and HTTP/3, so it listens on one loopback port and contacts nobody. */
export async function startCaddy(
  bench: BenchContext,
  { chain, key }: { chain: string; key: string },
  handle: object[],
) {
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
        handle,
      },
    ],
  };
  const tls = { certificates: { load_pem: [{ certificate: chain, key }] }, disable_ocsp_stapling: true };
  const config = join(bench.dir, 'caddy.json');
  writeFileSync(config, JSON.stringify({ admin: { disabled: true }, apps: { tls, http: { servers: { server } } } }));
  return {
    port,
    pid: startProcess(bench, [caddy, 'run', '--config', config], { PATH: process.env.PATH, HOME: bench.dir }),
  };
}

/** Returns its id. It ends with the benchmark. */
export function startProcess(bench: BenchContext, [file = '', ...args]: string[], env: NodeJS.ProcessEnv): number {
  const child = spawn(file, args, { env, cwd: bench.dir, stdio: 'ignore' });
  const closed = once(child, 'close');
  bench.defer(async () => {
    child.kill('SIGKILL');
    await closed;
  });
  return child.pid ?? 0;
}

/** Of all threads, user and system. */
const processorMicroseconds = (pid: number): number =>
  readdirSync(`/proc/${pid}/task`)
    .map((thread) => Number.parseInt(readFileSync(`/proc/${pid}/task/${thread}/schedstat`, 'utf8'), 10) / 1_000)
    .reduce((sum, one) => sum + one, 0);

/** Returns each process's µs for a request, without the handshakes. */
export async function measure(pids: number[], requests: number, request: Asked): Promise<number[]> {
  const agent = new Agent({ keepAlive: true });
  const client = async (count: number): Promise<void> => {
    for (let sent = 0; sent < count; sent += 1) {
      const [response] = await once(startRequest({ ...request, agent }).end(request.body), 'response');
      await finished(response.resume());
      if (response.statusCode !== 200) throw new Error(`a request got status ${response.statusCode}`);
    }
  };
  const load = (count: number) => Promise.all(Array.from({ length: clients }, () => client(count / clients)));
  try {
    await load(Math.min(10 * clients, requests));
    const before = pids.map(processorMicroseconds);
    await load(requests);
    return pids.map((pid, at) => (processorMicroseconds(pid) - (before[at] ?? 0)) / requests);
  } finally {
    agent.destroy();
  }
}
