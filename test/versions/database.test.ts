import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { lockHolder } from '../../src/base/lock.ts';
import { olderSupervisorContract } from '../../src/supervisor/services/control.ts';
import { supervisorPaths } from '../../src/supervisor/services/layout.ts';
import { application, clientOf, deployArgs, eventually } from '../support/applications.ts';
import { dist } from '../support/cli.ts';
import { startDevCluster, stopDevCluster } from '../support/dev-cluster.ts';
import { tempDir } from '../support/temp.ts';
import { buildOf } from './support/build.ts';
import { expectDataRoundTrip } from './support/data-round-trip.ts';
import { releaseNamed } from './support/select-releases.ts';

it('a database, its snapshots and its restores survive an update from 0.6.0 and the return', {
  timeout: 600_000,
}, async () => {
  const old = await buildOf(releaseNamed('0.6.0-5dbb63d5'));
  const cluster = await startDevCluster({ nodes: 1, bundle: join(old.dir, 'index.js') });
  onTestFinished(() => stopDevCluster(cluster.dir));
  const clients = { old: clientOf(cluster), new: clientOf(cluster.through(undefined)) };
  const base = join(cluster.dir, 'n1');
  const supervisor = (): number | undefined => lockHolder(supervisorPaths(base).lock)?.pid;
  let major = 0;

  await expectDataRoundTrip({
    dir: tempDir('snapshots'),
    cli: async (whose, words) => (await clients[whose].run(words)).stdout,
    project: (manifest) => deployArgs(application('node', `${++major}.0.0`, { manifest })),
    update: (to) => clients.new.run(['update', to === 'old' ? old.dir : dist, '--yes', '--accept-downtime']),
    async replaceHost(by) {
      const pid = supervisor();
      process.kill(pid ?? Number.NaN);
      await eventually('another service supervisor', () => (supervisor() ?? pid) !== pid);
      expect(olderSupervisorContract(base)).toBe(by === 'old' ? 4 : undefined);
      await eventually('the service', async () => (await clients[by].show('shop')).nodes[0]?.healthy);
    },
  });
});
