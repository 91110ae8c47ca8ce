/** An application that passes its health check while it fails requests, and a client with many addresses. */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { expect } from 'vitest';
import { behindProxy, type Site } from './domains.ts';
import type { Fleet } from './fleet.ts';
import type { Host } from './host.ts';
import { type App, type AppOptions, dataOf, type Result } from './services.ts';
import { type Tally, underTraffic } from './traffic.ts';

/** It notes the time and status of each request, and fails every fifth once a file says so. */
const failsOnDemand = `
  const [working] = server.listeners('request');
  const fileOf = (name) => process.env.STATE_DIRECTORY + '/' + name + '-' + version;
  let count = 0;
  server.off('request', working).on('request', (request, response) => {
    if (!request.url.startsWith('/echo/')) return working(request, response);
    const fails = ++count % 5 === 0 && fs.existsSync(fileOf('fails'));
    fs.appendFileSync(fileOf('requests'), Date.now() + ' ' + (fails ? 500 : 200) + '\\n');
    return fails ? response.writeHead(500).end() : working(request, response);
  });`;

/** Tests also break a release after its deployment, so it is watched only if they say so. */
export const breakableShop = (manifest: AppOptions['manifest'] = {}): AppOptions =>
  behindProxy('shop.test', { manifest: { watch: 'off', ...manifest }, last: failsOnDemand });

/** From now on, this release fails a fifth of its requests. */
export function breakApp(hosts: Host[], { name, version }: App): void {
  for (const host of hosts) writeFileSync(dataOf(host, name, `fails-${version}`), '');
}

/** The requests that the release got on this host, by its own account. */
export function requestsOf(host: Host, { name, version }: App): { atMs: number; failed: boolean }[] {
  const file = dataOf(host, name, `requests-${version}`);
  const lines = existsSync(file) ? (readFileSync(file, 'utf8').match(/^\d+ \d{3}$/gm) ?? []) : [];
  return lines.map((line) => ({ atMs: Number.parseInt(line, 10), failed: line.endsWith('500') }));
}

export const hostsThatServed = (hosts: Host[], app: App): Host[] =>
  hosts.filter((host) => requestsOf(host, app).length > 0);

/** Runs `work` under 50 requests a second, for all hosts together. */
export async function underRequests(
  fleet: Fleet,
  hosts: Host[],
  tls: Site,
  work: () => Promise<unknown>,
): Promise<Tally> {
  const traffic = { address: hosts.map(({ address }) => address), ports: [443], slowMs: 200, tls, manyClients: true };
  return ((await underTraffic(fleet, traffic, work)) as [Tally])[0];
}

/** The release is blocked, and only one host served it, for less than 10 s after it began to fail. */
export function expectOutOfTraffic(hosts: Host[], app: App, result: Result): void {
  expect([result.code, result.blocked, result.failure?.seen], result.text).toEqual([
    4,
    true,
    expect.stringMatching(/\d+ of \d+ requests got 5xx/),
  ]);
  const served = hostsThatServed(hosts, app);
  expect(served.map(({ name }) => name)).toEqual([result.failure?.nodeId]);
  const requests = served.flatMap((host) => requestsOf(host, app));
  // Four requests pass before the first one fails.
  const began = requests[Math.max(requests.findIndex(({ failed }) => failed) - 4, 0)];
  const servedMs = (requests.at(-1)?.atMs ?? 0) - (began?.atMs ?? 0);
  const failed = requests.filter((one) => one.failed).length;
  process.stdout.write(`out of traffic after ${servedMs} ms and ${failed} failures: ${result.failure?.seen}\n`);
  expect(servedMs).toBeLessThan(10_000);
}
