/** Services on a node that is updated from the last release without them, and back (P11). */
import { join } from 'node:path';
import { expect, onTestFinished } from 'vitest';
import { application, clientOf, deployArgs, get, instanceProcesses } from '../support/applications.ts';
import { dist } from '../support/cli.ts';
import { startDevCluster, stopDevCluster } from '../support/dev-cluster.ts';
import { longer } from '../support/longer.ts';
import { buildOf } from './support/build.ts';
import { releaseNamed } from './support/select-releases.ts';

const lastWithoutServices = [releaseNamed('0.4.0-8e8ad94')];

longer.for(lastWithoutServices)(
  'a service answers throughout a return to $name, and is managed again afterwards',
  { timeout: 600_000 },
  async (release) => {
    const old = await buildOf(release);
    const cluster = await startDevCluster({ nodes: 1, bundle: join(old.dir, 'index.js') });
    onTestFinished(() => stopDevCluster(cluster.dir));
    const oldClient = clientOf(cluster);
    const client = clientOf(cluster.through(undefined));
    const updateTo = (dir: string): string[] => ['update', dir, '--yes', '--accept-downtime'];
    const [first, second] = [application('node', '1.0.0'), application('node', '2.0.0')];
    const refusal = /n1 runs .*does not support services.*claudecluster update/s;

    expect((await client.run(deployArgs(first), 3)).stderr).toMatch(refusal);
    await oldClient.run(updateTo(dist));
    await client.deploy(first);
    expect((await client.run(updateTo(old.dir), 3)).stdout).toMatch(/the service shop .*--format 1/s);
    await client.deploy(first, 0, ['--format', '1']);
    const [url = ''] = await client.runsOn(first, ['n1']);
    const processes = instanceProcesses(cluster, 'n1', 'shop');
    expect(processes).toHaveLength(1);

    const answers: Promise<string>[] = [];
    const requests = setInterval(() => answers.push(get(url).catch(String)), 100);
    try {
      await client.run(updateTo(old.dir));
      expect((await cluster.status()).nodes).toMatchObject([
        { healthy: true, release: { buildHash: old.version.buildHash } },
      ]);
      expect((await client.run(deployArgs(second), 3)).stderr).toMatch(refusal);
      await oldClient.run(updateTo(dist));
      await client.runsOn(first, ['n1']);
    } finally {
      clearInterval(requests);
    }
    expect(new Set(await Promise.all(answers))).toEqual(new Set(['shop 1.0.0']));
    expect(instanceProcesses(cluster, 'n1', 'shop')).toEqual(processes);

    expect((await client.deploy(second)).nodes).toMatchObject([{ before: { version: '1.0.0' } }]);
    expect(await get(url)).toBe('shop 2.0.0');
  },
);
