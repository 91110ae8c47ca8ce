/** A host requests pages from a new release before any visitor does. */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { startWebClient } from '../../scripts/lib/web-client.ts';
import { readTextOrNull } from '../../src/base/files.ts';
import { application, type Client, clientOf, deployArgs, eventually, type Variant } from '../support/applications.ts';
import { type DevCluster, startDevCluster } from '../support/dev-cluster.ts';
import { hostsOfDomain } from '../support/domains.ts';
import { daemonOf } from '../support/processes.ts';

let cluster: DevCluster;
let client: Client;
beforeAll(async () => {
  cluster = await startDevCluster({ nodes: 1 });
  client = clientOf(cluster);
});
afterAll(() => cluster?.stop());

describe.each([
  ['beside the old process', 'shop', {}],
  ['in place', 'blog', { overlap: false }],
  ['in place in a service with a worker', 'mail', { overlap: false, processes: { idle: { run: 'sleep 600' } } }],
])('a smoke test %s', (_, name, way) => {
  const fileOf = (what: string): string => join(cluster.dir, `${name}-${what}`);
  const senders = (version: string): string[] => readTextOrNull(fileOf(version))?.trim().split('\n') ?? [];
  /** `page` handles all requests but the health check, until a file says that the database is down. */
  const release = (version: string, page = 'response.end(version)', manifest: Variant['manifest'] = {}) =>
    application('node', version, {
      manifest: { name, port: undefined, domain: `${name}.localhost`, ...way, ...manifest },
      before: "import * as files from 'node:fs';",
      after: `server.removeAllListeners('request').on('request', (request, response) => {
        if (request.url === '/healthz') return response.end();
        files.appendFileSync('${fileOf(version)}', request.headers['user-agent'] + '\\n');
        if (files.existsSync('${fileOf('down')}')) return response.writeHead(500).end();
        ${page};
      });`,
    });
  const fails = "response.writeHead(500).end('no such table')";
  const failing = async (args: string[]): Promise<string> => {
    const { code, stdout, stderr } = await cluster.cli(args);
    expect(code, stdout + stderr).toBe(4);
    return stdout;
  };

  it('blocks a release whose / fails, and no visitor reaches it', async () => {
    await client.deploy(release('1.0.0'));
    const visitors = startWebClient(await hostsOfDomain(cluster, `${name}.localhost`), 50);
    const text = await failing(deployArgs(release('2.0.0', fails))).finally(visitors.stop);
    expect(text).toMatch(
      /GET \/ got status 500 in \d attempts \(1\.0\.0: status 200\).*no such table.*2\.0\.0 is blocked.*smoke: off/s,
    );
    expect(new Set(senders('2.0.0'))).toEqual(new Set(['claudecluster-smoke']));
  });

  it('continues after a crash of the daemon, which is also the leader', async () => {
    const deployed = failing(deployArgs(release('2.1.0', 'response.destroy()')));
    await eventually('the first request', () => senders('2.1.0').length > 0);
    process.kill(daemonOf(join(cluster.dir, 'n1'))?.pid ?? Number.NaN, 'SIGKILL');
    expect(await deployed).toMatch(/GET \/ got a closed connection.*2\.1\.0 is blocked/s);
  });

  it('does not block a release if the database fails for both', async () => {
    const page = `if (globalThis.wasAsked) files.writeFileSync('${fileOf('down')}', ''); globalThis.wasAsked = true; ${fails}`;
    const text = await failing(deployArgs(release('3.0.0', page))).finally(() => rmSync(fileOf('down')));
    expect(text).toMatch(/a dependency is probably down.*does not count against 3\.0\.0/s);
  });

  it('waits beyond `ready` for a page that is slow at first', async () => {
    const page = 'if (globalThis.wasAsked) response.end(); globalThis.wasAsked = true';
    let isDeploying = true;
    const deployed = client.deploy(release('4.0.0', page, { ready: '8s' })).finally(() => {
      isDeploying = false;
    });
    // The leader rolls back a process that is still reported as unhealthy once its page has passed.
    const states = new Set<string>();
    const observe = async (): Promise<void> => {
      while (isDeploying) {
        const [instance] = JSON.parse((await client.run(['services', 'show', name, '--json'])).stdout).nodes;
        states.add(instance.state);
      }
    };
    await Promise.all([deployed, observe()]);
    expect([...states]).not.toContain('unhealthy');
    await hostsOfDomain(cluster, `${name}.localhost`);
  });

  it('requests only listed pages with --ignore-errors, and none in a restart or a rollback', async () => {
    const listed = release('5.0.0', 'response.writeHead(404).end()', { smoke: ['/login'] });
    expect(await failing([...deployArgs(listed), '--ignore-errors'])).toContain('GET /login got status 404');
    const before = senders('4.0.0');
    await client.run([...deployArgs(release('6.0.0', fails)), '--ignore-errors']);
    for (const command of ['restart', 'rollback']) await client.run([command, name, '--yes']);
    expect([senders('4.0.0'), senders('6.0.0')]).toEqual([before, []]);
  });
});
