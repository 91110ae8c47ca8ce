/** Production and staging from one project, on a voter and a worker. Each test continues from the one before. */
import { afterAll, beforeAll, expect, it } from 'vitest';
import { application, type Client, clientOf, get } from '../support/applications.ts';
import { type DevCluster, startDevCluster } from '../support/dev-cluster.ts';

let cluster: DevCluster;
let client: Client;
let production: string[];
let staging: string[];
let project: string;

/** It responds with what its environment gave it, and with the stages that have written to its data. */
const shop = (version: string, before = '', own: object = { DATABASE_URL: 'postgres://db.localhost/live' }) =>
  application('node', version, {
    manifest: {
      hosts: production,
      env: { STAGE: 'live', SHARED: 'both', DATABASE_URL: 'postgres://db.localhost/live' },
      data: ['store'],
      environments: { staging: { hosts: staging, env: { STAGE: 'test', ...own } } },
    },
    before: `import { readdirSync, writeFileSync } from 'node:fs';
      const { STAGE, SHARED, TOKEN = 'none' } = process.env;
      writeFileSync('store/' + STAGE, '');
      console.log('started as ' + STAGE);
      ${before}`,
    after: `server.removeAllListeners('request').on('request', (_, response) =>
      response.end([STAGE, SHARED, TOKEN, readdirSync('store')].join(' ')));`,
  }).path;

async function inProject(words: string, code = 0, stdin = ''): Promise<string> {
  const result = await cluster.cli(words.split(' '), { cwd: project, stdin });
  expect(result.code, `${words}\n${result.stdout}${result.stderr}`).toBe(code);
  return result.stdout + result.stderr;
}

const responses = async (name: string, version: string, hosts: string[]): Promise<string[]> =>
  Promise.all((await client.runsOn({ name, version }, hosts)).map(get));

beforeAll(async () => {
  cluster = await startDevCluster({ nodes: 1, workers: 1 });
  client = clientOf(cluster);
  const nodeIds = cluster.nodes.map(({ nodeId }) => nodeId);
  [production, staging] = [nodeIds.slice(0, 1), nodeIds.slice(1)];
});
afterAll(() => cluster?.stop());

it('an inherited address stops only the deployment of that environment', async () => {
  project = shop('1.0.0', '', {});
  expect(await inProject('deploy --env staging --yes', 3)).toContain('env: {DATABASE_URL: VALUE}');
  expect(await inProject('services')).not.toContain('shop-staging');
  expect(await inProject('services check')).toContain('`deploy --env staging` is refused');
  expect(await inProject('deploy --yes')).not.toContain('DATABASE_URL');
  project = shop('1.0.0');
});

it('an environment is a service with its own hosts, variables, secrets and data', async () => {
  await inProject('secrets set shop TOKEN --env staging --yes', 0, 'test-token');
  expect(await inProject('deploy --env staging --yes')).not.toContain('DATABASE_URL');
  expect(await responses('shop-staging', '1.0.0', staging)).toEqual(['test both test-token test']);
  expect(await responses('shop', '1.0.0', production)).toEqual(['live both none live']);
  expect(await inProject('logs --env staging')).toContain('started as test');
  expect(await inProject('logs')).toContain('started as live');
});

it('a release that fails in staging leaves production alone, and the advice names staging', async () => {
  project = shop('1.1.0', 'process.exit(1);');
  const failed = await inProject('deploy --env staging --yes', 4);
  const blocked = await inProject('deploy --env staging --yes', 3);
  expect(blocked).toContain('command for shop-staging with `--again`');
  expect(failed + blocked).not.toMatch(/claudecluster deploy\b/);
  expect((await client.show('shop')).deployments).toHaveLength(1);
});

it('rollback needs no name in the project, and stop and remove do', async () => {
  project = shop('1.2.0');
  await inProject('deploy --env staging --yes');
  await inProject('rollback --env staging --yes');
  await client.runsOn({ name: 'shop-staging', version: '1.0.0' }, staging);
  await inProject('stop --env staging --yes', 2);
  await inProject('services remove shop --env staging --yes');
  expect(await inProject('services')).not.toContain('shop-staging');
  expect(await responses('shop', '1.0.0', production)).toEqual(['live both none live']);
});
