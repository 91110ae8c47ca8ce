/**
 * CA rotation in a cluster that an older build created, whose voters initially lack the files to issue certificates.
 */
import { copyFileSync, cpSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { nodePaths } from '../../src/base/paths.ts';
import { type DevCluster, startDevCluster } from '../support/dev-cluster.ts';
import { removeDir, tempDir } from '../support/temp.ts';
import { waitFor } from '../support/wait.ts';

const work = tempDir('new-cas');
let cluster: DevCluster;

beforeAll(async () => {
  cluster = await startDevCluster({ nodes: 3, heartbeatMs: 1000 });
}, 120_000);
afterAll(async () => {
  await cluster?.stop();
  removeDir(work);
}, 60_000);

const allHealthy = (): Promise<unknown> =>
  waitFor('three healthy voters', async () => (await cluster.status()).cluster.healthyVoters === 3, {
    timeoutMs: 60_000,
    everyMs: 300,
  });

describe('a cluster created by an older build', () => {
  it('rotates the node and etcd CAs, and then refuses the old certificates', async () => {
    expect((await cluster.cli(['dev', 'down', '--dir', cluster.dir])).code).toBe(0);
    for (const { base } of cluster.nodes) {
      for (const file of ['trust.json', 'issuing.json']) rmSync(join(nodePaths(base).data, file));
    }
    const up = await cluster.cli(['dev', 'up', '--dir', cluster.dir, '--detach']);
    expect(up.code, up.stderr).toBe(0);
    cpSync(join(cluster.dir, 'tls'), join(work, 'tls'), { recursive: true });
    copyFileSync(cluster.config, join(work, 'config.yaml'));

    const first = await cluster.cli(['ca', 'rotate', '--root-key', join(work, 'root.key')]);
    expect(first.code, first.stderr + cluster.logs(10)).toBe(0);
    const rest = await cluster.cli(['ca', 'rotate', '--continue']);
    expect([rest.code, rest.stdout], rest.stderr + cluster.logs(10)).toEqual([0, expect.stringContaining('new CAs')]);
    await allHealthy();
    const stolen = await cluster.cli(['status'], { config: join(work, 'config.yaml') });
    expect(stolen.code, stolen.stdout).not.toBe(0);
  }, 400_000);
});
