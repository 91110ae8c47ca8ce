/** A static site on one node. Each test continues from the one before. */
import { writeFileSync } from 'node:fs';
import { get } from 'node:https';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { eventually } from '../support/applications.ts';
import { type DevCluster, startDevCluster } from '../support/dev-cluster.ts';
import { hostsOfDomain } from '../support/domains.ts';
import { tempDir } from '../support/temp.ts';

let cluster: DevCluster;
beforeAll(async () => {
  cluster = await startDevCluster({ nodes: 1 });
});
afterAll(() => cluster?.stop());

const manifest = `name: site
static: {dir: ., fallback: index.html}
domain: site.localhost
env: {NODE_OPTIONS: --require ./missing.js}
processes:
  worker: [sh, -c, 'echo "worker has $NODE_OPTIONS"; exec sleep 600']
`;

async function run(...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await cluster.cli(args);
  expect(code, stdout + stderr).toBe(0);
  return stdout;
}

async function deploy(page: string): Promise<void> {
  const dir = tempDir('site');
  writeFileSync(join(dir, 'claudecluster.yaml'), manifest);
  writeFileSync(join(dir, 'index.html'), page);
  await run('deploy', dir, '--yes');
}

async function load(path: string): Promise<string> {
  const [host = expect.unreachable()] = await hostsOfDomain(cluster, 'site.localhost');
  return new Promise((resolve, reject) => {
    get(host.url + path, { agent: host.agent }, (response) => resolve(text(response))).on('error', reject);
  });
}

it("a static site is served despite the service's NODE_OPTIONS, and without the release's own files", async () => {
  await deploy('one');
  expect(await load('/users/j.doe')).toBe('one');
  for (const path of ['/claudecluster.yaml', '/.claudecluster/version.json'])
    expect(await load(path)).toBe('Not Found\n');
});

it('the workers and commands of a static site keep its variables', async () => {
  expect(await run('run', 'site', '--', 'printenv', 'NODE_OPTIONS')).toBe('--require ./missing.js\n');
  await eventually('the worker', async () => (await run('logs', 'site')).includes('worker has --require'));
});

it('a static site follows a deployment and a rollback', async () => {
  await deploy('two');
  expect(await load('/')).toBe('two');
  await run('rollback', 'site', '--yes');
  expect(await load('/')).toBe('one');
});
