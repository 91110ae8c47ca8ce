/** A leader of 0.8.0 does not know that a change from `writable` to `data` must keep the files. */
import { join } from 'node:path';
import { expect, onTestFinished } from 'vitest';
import { lockHolder } from '../../src/base/lock.ts';
import { supervisorPaths } from '../../src/supervisor/services/layout.ts';
import { clientOf, eventually } from '../support/applications.ts';
import { dist } from '../support/cli.ts';
import { startDevCluster, stopDevCluster } from '../support/dev-cluster.ts';
import { longer } from '../support/longer.ts';
import { tempDir } from '../support/temp.ts';
import { writeProject } from '../support/writable-to-data.ts';
import { buildOf } from './support/build.ts';
import { releaseNamed } from './support/select-releases.ts';

longer(
  'with a leader of 0.8.0, a change from `writable` to `data` is refused by name or keeps the files',
  { timeout: 600_000 },
  async () => {
    const old = await buildOf(releaseNamed('0.8.0-5ce70289'));
    const cluster = await startDevCluster({ nodes: 1, bundle: join(old.dir, 'index.js'), startMs: 180_000 });
    onTestFinished(() => stopDevCluster(cluster.dir));
    const client = clientOf(cluster.through(join(dist, 'index.js')));
    const deploy = async (kind: 'directory' | 'image', version: string, fields: object, code = 0): Promise<string> => {
      const dir = tempDir('orders');
      writeProject(dir, kind, {
        env: { BUSYBOX: kind === 'image' ? '' : './busybox' },
        processes: undefined,
        ...fields,
      });
      const { stdout, stderr } = await client.run(['deploy', dir, '--version', version, '--yes'], code);
      return stdout + stderr;
    };
    const before = { writable: ['var', 'tmp'] };
    const after = { writable: ['tmp'], data: ['var'], overlap: true };

    await deploy('image', '1.0.0', before);
    expect(await deploy('image', '2.0.0', after, 3)).toContain('the leader is too old to keep the files of var');

    // The service supervisor stays new when the node returns to 0.8.0.
    await client.run(['update', dist, '--yes', '--accept-downtime']);
    const supervisor = (): number | undefined => lockHolder(supervisorPaths(join(cluster.dir, 'n1')).lock)?.pid;
    const pid = supervisor();
    process.kill(pid ?? Number.NaN);
    await eventually('another service supervisor', () => (supervisor() ?? pid) !== pid);
    await client.run(['update', old.dir, '--yes', '--accept-downtime']);

    await deploy('directory', '1.0.0', before);
    await client.run(['run', 'directory', '--', 'sh', '-c', 'echo first > var/orders']);
    const refused = await deploy('directory', '2.0.0', after, 4);
    expect(refused).toMatch(/var changes from `writable` to `data`.*overlap: false/s);
    await deploy('directory', '2.0.0', { ...after, overlap: false });
    expect((await client.run(['run', 'directory', '--', 'cat', 'var/orders'])).stdout).toBe('first\nweb 1.0.0\n');
  },
);
