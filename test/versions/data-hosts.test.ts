/** The hosts of a service's data across an update from 0.5.0, which does not record them, and back (P11). */
import { join } from 'node:path';
import { expect, onTestFinished } from 'vitest';
import { application, clientOf, eventually } from '../support/applications.ts';
import { dist } from '../support/cli.ts';
import { startDevCluster, stopDevCluster } from '../support/dev-cluster.ts';
import { longer } from '../support/longer.ts';
import { buildOf } from './support/build.ts';
import { releaseNamed } from './support/select-releases.ts';

longer(
  'a service with data that 0.5.0 deployed stays on its host, also after the return',
  { timeout: 600_000 },
  async () => {
    const old = await buildOf(releaseNamed('0.5.0-0c338abc'));
    const cluster = await startDevCluster({ nodes: 1, bundle: join(old.dir, 'index.js') });
    onTestFinished(() => stopDevCluster(cluster.dir));
    const client = clientOf(cluster);
    const manifest = { port: undefined, domain: 'shop.localhost', data: ['var'] };
    await client.deploy(application('node', '1.0.0', { manifest }));

    await client.run(['update', dist, '--yes', '--accept-downtime']);
    await eventually('the recorded host', async () => (await client.show('shop')).hosts.names.includes('n1'));
    await client.deploy(application('node', '2.0.0', { manifest }));

    await client.run(['update', old.dir, '--yes', '--accept-downtime']);
    await client.run(['rollback', 'shop', '--yes']);
    expect((await client.show('shop')).hosts).toMatchObject({ names: ['n1'], byData: true });
  },
);
