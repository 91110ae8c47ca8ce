/** An old process that is slow to exit, with the service supervisor of 0.7.0, and across a return to that release (P11). */
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished } from 'vitest';
import { application, clientOf } from '../support/applications.ts';
import { dist } from '../support/cli.ts';
import { startDevCluster, stopDevCluster } from '../support/dev-cluster.ts';
import { longer } from '../support/longer.ts';
import { slowExit } from '../support/slow-exit.ts';
import { buildOf } from './support/build.ts';
import { releaseNamed } from './support/select-releases.ts';

longer('0.7.0 continues after a deployment that has ended before its old process', { timeout: 600_000 }, async () => {
  const old = await buildOf(releaseNamed('0.7.0-560a35c7'));
  const cluster = await startDevCluster({ nodes: 1, bundle: join(old.dir, 'index.js') });
  onTestFinished(() => stopDevCluster(cluster.dir));
  const client = clientOf(cluster);
  const file = (name: string): string => join(cluster.dir, 'n1/service-state/shop', name);
  const manifest = { port: undefined, domain: 'shop.localhost', stop: '10m' };
  const shop = (major: string) => application('node', `${major}.0.0`, { manifest, after: slowExit(major) });
  await client.deploy(shop('1'));

  await client.run(['update', dist, '--yes', '--accept-downtime']);
  writeFileSync(file('hold'), '');
  await client.deploy(shop('2'));
  expect((await client.show('shop')).nodes).toMatchObject([{ oldProcess: { state: 'stopping' } }]);

  await client.run(['update', old.dir, '--yes', '--accept-downtime']);
  const { updateId } = await client.deploy(shop('3'), 0, ['--detach']);
  rmSync(file('hold'));
  await client.run(['updates', 'watch', updateId ?? '']);
  expect(readFileSync(file('events'), 'utf8')).toBe('start-1 start-2 told-1 exit-1 start-3 told-2 exit-2 ');
});
