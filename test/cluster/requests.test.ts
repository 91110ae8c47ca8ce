/** Real requests in the access log, in /metrics and for agents. Only the worker runs `web`, so the voter forwards. */
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { ask } from '../../scripts/lib/web-client.ts';
import type { HostLogLine } from '../../src/client/services/logs.ts';
import { application, clientOf, eventually } from '../support/applications.ts';
import { dist } from '../support/cli.ts';
import { startDevCluster } from '../support/dev-cluster.ts';
import { hostsOfDomain } from '../support/domains.ts';
import { freePorts } from '../support/ports.ts';
import { reconfigure } from '../support/reconfigure.ts';
import { startAgent } from '../versions/support/agent.ts';

const shop = (version: string) =>
  application('node', version, {
    manifest: {
      ...{ name: 'shop', port: undefined, run: undefined, health: undefined, domain: 'shop.localhost' },
      processes: { web: { run: 'node server.js', hosts: ['w1'] }, idle: { run: 'sleep 600' } },
    },
    after: `server.removeAllListeners('request').on('request', (request, response) => {
      response.statusCode = request.url.startsWith('/fail') ? 500 : 200;
      response.end(version);
    });`,
  });

it('the access log, the metrics and an agent count each request once, for the release that served it', async () => {
  const cluster = await startDevCluster({ nodes: 1, workers: 1 });
  onTestFinished(() => cluster.stop());
  const ports = await freePorts(2);
  await reconfigure(cluster, (at) => `metrics: { listen: "127.0.0.1:${ports[at]}" }`);
  const client = clientOf(cluster);
  await client.deploy(shop('1.0.0'));
  const hosts = await hostsOfDomain(cluster, 'shop.localhost');
  const send = async (path: string, times: number): Promise<void> => {
    for (const { url, agent } of hosts) for (let count = 0; count < times; count++) await ask(url + path, agent);
  };
  await send('/', 60);
  await client.deploy(shop('2.0.0'));
  await send('/reset?token=s3cret', 5);
  await send('/fail', 10);

  const logs = (...flags: string[]) => client.run(['logs', 'shop', '--requests', '--release', '2.0.0', ...flags]);
  await eventually('the access log', async () => (await logs('--json')).json.length >= 30);
  const lines = (await logs('--json')).json as HostLogLine[];
  expect(lines.map(({ nodeId, request }) => `${nodeId} ${request?.path} ${request?.status}`)).toEqual([
    ...Array(10).fill('w1 /reset 200'),
    ...Array(20).fill('w1 /fail 500'),
  ]);
  expect(JSON.stringify(lines)).not.toContain('s3cret');
  expect((await logs('--query-strings')).stdout).toMatch(
    /w1 2.0.0 \| 127.0.0.1 GET shop.localhost\S*\/reset\?token=s3cret 200/,
  );

  const pages = await Promise.all(ports.map(async (port) => (await fetch(`http://127.0.0.1:${port}/metrics`)).text()));
  const valuesOf = (name: string): number[] =>
    pages.map((page) =>
      Number(new RegExp(`^claudecluster_service_${name}\\{.*"2.0.0".*\\} (.*)`, 'm').exec(page)?.[1] ?? 0),
    );
  expect(['requests_total', 'request_failures_total', 'response_duration_seconds_count'].map(valuesOf)).toEqual([
    [0, 30],
    [0, 20],
    [0, 30],
  ]);
  expect(Math.min(...valuesOf('memory_bytes'))).toBeGreaterThan(0);

  const { call, close } = await startAgent(join(dist, 'index.js'), cluster.config);
  onTestFinished(close);
  const deployed = { version: '2.0.0', lastHour: { requests: 30, failures: 20 } };
  const comparison = { deployed, previous: { version: '1.0.0', lastHour: { failures: 0 } }, verdict: 'more-errors' };
  expect(await call('service_traffic', { service: 'shop' })).toMatchObject({ services: [{ comparison }] });
  expect(await call('service_logs', { service: 'shop', requests: true, lines: 1 })).toMatchObject({
    lines: [{ text: expect.stringContaining('/fail 500') }],
  });
}, 300_000);
