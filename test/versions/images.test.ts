/**
 * The last release stores images, their data, their snapshot and a baseline of their queries. This build takes
 * them over, and hands them back (P11). Each test continues from the one before.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { lockHolder } from '../../src/base/lock.ts';
import { hasBaseline } from '../../src/guard/service/data/query-baseline.ts';
import { readInstalled } from '../../src/guard/trial/trial-view.ts';
import { olderSupervisorContract } from '../../src/supervisor/services/control.ts';
import { supervisorPaths } from '../../src/supervisor/services/layout.ts';
import { clientOf, eventually } from '../support/applications.ts';
import { dist } from '../support/cli.ts';
import { type DevCluster, startDevCluster, stopDevCluster } from '../support/dev-cluster.ts';
import { exportCa, proxyPort } from '../support/domains.ts';
import { createUsers, listImageFiles, sql, writeImageShop } from '../support/image-shop.ts';
import { busyboxImage, writeImage } from '../support/images.ts';
import { send } from '../support/proxy.ts';
import { tempDir } from '../support/temp.ts';
import { buildDir, buildOf } from './support/build.ts';
import { lastRelease } from './support/select-releases.ts';
import type { Whose } from './support/suite.ts';

const release = lastRelease();

describe(`an image that ${release.name} has stored`, () => {
  const builds = { old: buildDir(release), new: dist };
  let cluster: DevCluster;
  let files: string;
  let snapshot: string;
  let restoreFile: string;

  const base = (): string => join(cluster.dir, 'n1');
  const client = (whose: Whose) => clientOf(cluster.through(join(builds[whose], 'index.js')));
  const run = (whose: Whose, line: string, ...more: string[]) => client(whose).run([...line.split(' '), ...more]);
  const shell = async (whose: Whose, script: string): Promise<string> =>
    (await run(whose, 'run shop -- sh -ec', script)).stdout.trim();
  const update = (to: Whose) => run('old', 'update --yes --accept-downtime', builds[to]);

  async function deploy(whose: Whose, version: string, { migration = createUsers, code = 0 } = {}): Promise<string> {
    const dir = tempDir('shop');
    writeImageShop(dir, { version, migration });
    const { stdout, stderr } = await client(whose).run(['deploy', dir, '--yes', '--version', version], code);
    return stdout + stderr;
  }

  const waitForSite = () =>
    eventually('the site', async () => {
      const to = { host: '127.0.0.1', port: proxyPort(base()), headers: { host: 'shop.localhost' } };
      return (await send({ ...to, ca: await exportCa(cluster), path: '/' })).body === 'hello\n';
    });

  /** Deploys an image with hard links, which fails at each start. */
  async function deployBroken(code: number): Promise<string> {
    const dir = tempDir('kiosk');
    const linked = { 'tools/all': 'tool'.repeat(10_000), 'tools/one': { hardLink: 'tools/all' } };
    writeImage(join(dir, 'kiosk.tar'), busyboxImage(linked, { Cmd: ['false'] }));
    const manifest = { name: 'kiosk', image: { archive: 'kiosk.tar' }, domain: 'kiosk.localhost', soak: '1s' };
    writeFileSync(join(dir, 'claudecluster.yaml'), JSON.stringify(manifest));
    const { stdout, stderr } = await client('old').run(['deploy', dir, '--yes'], code);
    return stdout + stderr;
  }

  async function replaceSupervisor(): Promise<void> {
    const supervisor = (): number | undefined => lockHolder(supervisorPaths(base()).lock)?.pid;
    const pid = supervisor();
    process.kill(pid ?? Number.NaN);
    await eventually('another service supervisor', () => (supervisor() ?? pid) !== pid);
    await waitForSite();
  }

  /** Expects the site, the entrypoint, the data, and every file of the image. */
  async function expectWhole(whose: Whose, version: string): Promise<void> {
    await waitForSite();
    const script = `echo $ENTERED $EDITION files/* /var/lib/shop/*.db $(${sql('SELECT name FROM users')})`;
    expect(await shell(whose, script)).toBe(`yes edition-${version} files/photo /var/lib/shop/notes.db ann`);
    expect(await shell(whose, listImageFiles)).toBe(files);
  }

  beforeAll(async () => {
    cluster = await startDevCluster({ nodes: 1, bundle: join((await buildOf(release)).dir, 'index.js') });
    await deploy('old', '1.0.0');
    await shell('old', `touch files/photo; ${sql("INSERT INTO users (name, mail) VALUES ('ann', 'ann@shop.test')")}`);
    await deploy('old', '2.0.0');
    const instance = join(base(), 'services/shop');
    await eventually('the baseline of the queries', () => hasBaseline(instance, readInstalled(instance) ?? ''));
    await shell('old', sql('SELECT upper(name) FROM users'));
    files = await shell('old', listImageFiles);
    expect(files).toMatch(/^[0-9a-f]{64} +\/bin\/busybox$/m);
    await deployBroken(4);
    const dir = tempDir('snapshots');
    restoreFile = join(dir, 'shop.restore');
    await run('old', 'snapshots setup shop --yes --repository', join(dir, 'all'), '--restore-file', restoreFile);
    await run('old', 'snapshots save shop --yes');
    snapshot = JSON.parse((await run('old', 'snapshots list shop --json')).stdout).snapshots[0].id;
  });
  afterAll(() => cluster && stopDevCluster(cluster.dir));

  it('runs after the update, under the older service supervisor and under that of this build', async () => {
    await update('new');
    expect(olderSupervisorContract(base())).toBeDefined();
    await expectWhole('new', '2.0.0');
    await replaceSupervisor();
    expect(olderSupervisorContract(base())).toBeUndefined();
    await expectWhole('new', '2.0.0');
  });

  it('stays blocked if that release has blocked it', async () => {
    // This build's client has other defaults, so it would pack another release.
    expect(await deployBroken(3)).toMatch(/kiosk \S+ is blocked/);
  });

  it('is rehearsed against the queries that it has sent since the baseline of that release', async () => {
    const refusal = await deploy('new', '2.1.0', { migration: sql('ALTER TABLE users DROP name, DROP mail'), code: 3 });
    expect(refusal).toContain('SELECT upper(name) FROM users');
    // Only 1.0.0 has sent this one.
    expect(refusal).not.toContain('INSERT INTO users');
  });

  it('is a rollback target of this build', async () => {
    await deploy('new', '3.0.0');
    await expectWhole('new', '3.0.0');
    await run('new', 'rollback shop 1.0.0 --yes');
    await expectWhole('new', '1.0.0');
  });

  it('is restored by this build from the snapshot of that release, after the service was removed', async () => {
    await run('new', 'services remove shop --yes');
    await run('new', 'snapshots restore shop --yes', snapshot, '--from', restoreFile);
    await expectWhole('new', '2.0.0');
  });

  it('runs after the return, and so does an image that this build has stored', async () => {
    await deploy('new', '4.0.0');
    await update('old');
    await replaceSupervisor();
    await expectWhole('old', '4.0.0');
    await run('old', 'rollback shop 2.0.0 --yes');
    await expectWhole('old', '2.0.0');
  });
});
