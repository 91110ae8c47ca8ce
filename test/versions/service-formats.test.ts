/** Services across an update from each release with an older format of services, and back (P11). */
import { readFileSync, readlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished } from 'vitest';
import { ask } from '../../scripts/lib/web-client.ts';
import { lockHolder } from '../../src/base/lock.ts';
import { supervisorPaths } from '../../src/supervisor/services/layout.ts';
import { type Application, application, clientOf, deployArgs, eventually, get } from '../support/applications.ts';
import { makeBuild } from '../support/builds.ts';
import { dist } from '../support/cli.ts';
import { type DevCluster, startDevCluster, stopDevCluster } from '../support/dev-cluster.ts';
import { hostsOfDomain } from '../support/domains.ts';
import { longer } from '../support/longer.ts';
import { daemonOf } from '../support/processes.ts';
import { tempDir } from '../support/temp.ts';
import { buildOf } from './support/build.ts';
import { releaseNamed } from './support/select-releases.ts';

const updateTo = (dir: string, ...flags: string[]): string[] => ['update', dir, '--yes', '--accept-downtime', ...flags];

async function olderCluster(nodes: number, name = '0.4.0-5aa8a9fa') {
  const old = await buildOf(releaseNamed(name));
  const cluster = await startDevCluster({ nodes, bundle: join(old.dir, 'index.js') });
  onTestFinished(() => stopDevCluster(cluster.dir));
  return { old, cluster, oldClient: clientOf(cluster), client: clientOf(cluster.through(undefined)) };
}

const formatOn = ({ dir }: DevCluster, nodeId: string): number =>
  JSON.parse(readFileSync(join(dir, nodeId, 'services/shop/dist/.claudecluster/service.json'), 'utf8')).v;

/** Each migration and each start adds a line with the secret to a file in `data`. */
function shop(version: string, manifest: object = {}, after = ''): Application {
  const app = application('node', version, {
    manifest: { data: ['uploads'], requires: ['TOKEN'], releaseCommand: 'node migrate.cjs', ...manifest },
    before: `(await import('node:fs')).appendFileSync('uploads/log', 'start ${version} ' + process.env.TOKEN + '\\n');`,
    after,
  });
  const migration = `require('fs').appendFileSync('uploads/log', 'migrate ${version} ' + process.env.TOKEN + '\\n');`;
  writeFileSync(join(app.path, 'migrate.cjs'), migration);
  return app;
}

longer(
  'a service that 5aa8a9fa deployed keeps its secret, data, migrations and block through an update and the return',
  {
    timeout: 600_000,
  },
  async () => {
    const { old, cluster, oldClient, client } = await olderCluster(1);
    const [first, second, third] = [shop('1.0.0'), shop('2.0.0'), shop('3.0.0')];
    const broken = shop('1.1.0', {}, 'process.exit(1);');
    const needsFormat2 = shop('4.0.0', { stopSignal: 'SIGINT' });
    const envFile = join(cluster.dir, 'shop.env');
    writeFileSync(envFile, 'TOKEN=hunter2\n');
    await oldClient.run(['secrets', 'set', 'shop', '--from', envFile, '--yes']);
    await oldClient.deploy(first);
    await oldClient.deploy(broken, 4);
    expect((await client.run(deployArgs(needsFormat2), 3)).stderr).toMatch(
      /stopSignal.*claudecluster is older.* on n1/s,
    );
    await client.deploy(second);

    await oldClient.run(updateTo(dist));
    expect((await client.run(['rollback', 'shop', broken.version, '--yes'], 3)).stdout).toContain('1.1.0 is blocked');
    // The service supervisor has outlived the update.
    expect((await client.run(deployArgs(needsFormat2), 3)).stderr).toMatch(/supervisor is older.* on n1/s);
    process.kill(lockHolder(supervisorPaths(join(cluster.dir, 'n1')).lock)?.pid ?? Number.NaN);
    await eventually('format 2 to be accepted', () =>
      client.run([...deployArgs(third), '--dry-run']).then(({ stdout }) => !stdout.includes('older format')),
    );
    await client.runsOn(second, ['n1']);
    await client.deploy(third);
    expect(formatOn(cluster, 'n1')).toBe(2);
    expect((await client.run(updateTo(old.dir), 3)).stdout).toMatch(/the service shop runs 3\.0\.0 in format 2/);

    await client.run(['rollback', 'shop', first.version, '--yes']);
    await client.run(updateTo(old.dir));
    const [url = ''] = await oldClient.runsOn(first, ['n1']);
    expect(await get(url)).toBe('shop 1.0.0');
    expect((await oldClient.run(deployArgs(broken), 3)).stdout).toContain('1.1.0 is blocked');
    await oldClient.run(['rollback', 'shop', second.version, '--yes']);

    const log = readFileSync(join(cluster.dir, 'n1/service-state/shop/.claudecluster-data/uploads/log'), 'utf8');
    const lines = log.trim().split('\n');
    expect(lines.filter((line) => !line.endsWith(' hunter2'))).toEqual([]);
    expect(lines.flatMap((line) => /^migrate (\S+)/.exec(line)?.[1] ?? [])).toEqual([
      '1.0.0',
      '1.1.0',
      '2.0.0',
      '3.0.0',
    ]);
    expect(lines.slice(-2)).toEqual(['start 1.0.0 hunter2', 'start 2.0.0 hunter2']);
  },
);

longer('`install` runs under a leader and a supervisor of 0.5.0', { timeout: 600_000 }, async () => {
  const { oldClient, client } = await olderCluster(1, '0.5.0-0c338abc');
  const manifest = { install: 'echo a > installed', build: 'cat installed', runtime: 'none' };
  const first = application('node', '1.0.0', { manifest });
  await client.deploy(first);
  await oldClient.run(updateTo(dist));
  expect((await client.deploy(first)).build?.state).toBe('reused');
  expect((await client.deploy(application('node', '2.0.0', { manifest }))).build?.state).toBe('built');
});

longer(
  'a service that 0.5.0 built keeps its domain, schedule, secret and data through an update and the return',
  {
    timeout: 600_000,
  },
  async () => {
    const { old, cluster, oldClient, client } = await olderCluster(1, '0.5.0-0c338abc');
    const schedule = { tidy: { at: '@yearly', run: 'test -s built' } };
    const site = { port: undefined, domain: 'shop.localhost', build: 'date +%N > built', runtime: 'none', schedule };
    const [first, second] = [shop('1.0.0', site), shop('2.0.0', site)];
    const withSmoke = shop('3.0.0', { ...site, smoke: ['/'] });
    const installed = () => readlinkSync(join(cluster.dir, 'n1/services/shop/dist'));
    await cluster.cli(['secrets', 'set', 'shop', 'TOKEN', '--yes'], { stdin: 'hunter2' });
    await oldClient.deploy(first);
    const builtByOld = installed();
    await oldClient.run(['jobs', 'run', 'shop', 'tidy']);
    const [{ url = '', agent } = {}] = await hostsOfDomain(cluster, site.domain);
    expect((await client.run(deployArgs(withSmoke), 3)).stderr).toMatch(/`smoke`.*older than 0\.6\.0/s);

    await oldClient.run(updateTo(dist));
    expect((await client.run(['jobs', 'shop'])).stdout).toMatch(/tidy.*succeeded/s);
    // The service supervisor has outlived the update.
    await oldClient.deploy(second);
    expect(await ask(url, agent)).toBe('shop 2.0.0');
    expect((await client.run(deployArgs(withSmoke), 3)).stderr).toMatch(/`smoke`.*supervisor is older.* on n1/s);
    process.kill(lockHolder(supervisorPaths(join(cluster.dir, 'n1')).lock)?.pid ?? Number.NaN);
    await eventually('`smoke` to be accepted', () => client.run([...deployArgs(withSmoke), '--dry-run']));
    await client.runsOn(second, ['n1']);
    await client.deploy(withSmoke);
    expect((await client.run(updateTo(old.dir), 3)).stdout).toContain('the service shop runs 3.0.0 with `smoke`');

    await client.deploy(first);
    expect(installed()).toBe(builtByOld);
    await client.run(updateTo(old.dir));
    await oldClient.runsOn(first, ['n1']);
    await oldClient.deploy(second);
    await oldClient.run(['jobs', 'run', 'shop', 'tidy']);
    expect(await ask(url, agent)).toBe('shop 2.0.0');
    const log = readFileSync(join(cluster.dir, 'n1/service-state/shop/.claudecluster-data/uploads/log'), 'utf8');
    expect(log).toMatch(/^migrate 1.0.0 hunter2\n(.* hunter2\n)+start 2.0.0 hunter2\n$/);
  },
);

longer(
  'a service of format 2 keeps serving when its node rolls back to 5aa8a9fa on probation, and the next deployment has format 1',
  { timeout: 600_000 },
  async () => {
    const { old, cluster, oldClient, client } = await olderCluster(3);
    const next = await makeBuild({ to: join(tempDir('build'), 'next'), note: 'falls on probation' });
    const [first, second] = [application('node', '1.0.0'), application('node', '2.0.0')];
    const hosts = ['n1', 'n2', 'n3'];
    await oldClient.run(updateTo(next.dir));
    await client.deploy(first);
    const [, , url = ''] = await client.runsOn(first, hosts);
    expect(formatOn(cluster, 'n3')).toBe(2);

    const base = join(cluster.dir, 'n3');
    await eventually('n3 to roll back', () => {
      if (readlinkSync(join(base, 'dist')).endsWith(old.version.buildHash)) return true;
      const daemon = daemonOf(base);
      if (daemon !== undefined) process.kill(daemon.pid, 'SIGKILL');
      return false;
    });
    await eventually('the note about n3', async () =>
      (await client.show('shop')).notes?.join().includes('claudecluster on n3 is too old'),
    );
    await eventually(
      'n3 to report the service',
      async () => (await client.show('shop')).nodes[2]?.state === 'unhealthy',
    );
    expect(await get(url)).toBe('shop 1.0.0');
    expect((await client.run(updateTo(old.dir), 3)).stdout).toContain('claudecluster deploy --format 1');

    await client.deploy(second);
    await client.runsOn(second, hosts);
    expect(hosts.map((nodeId) => formatOn(cluster, nodeId))).toEqual([1, 1, 1]);
    expect((await client.run(['rollback', 'shop', '--yes'], 3)).stdout).toContain('claudecluster on n3 is too old');
    await client.run(updateTo(old.dir));
    await oldClient.runsOn(second, hosts);
    expect((await oldClient.run(['rollback', 'shop', '--yes'], 4)).stdout).toContain('invalid service release');
    await oldClient.runsOn(second, hosts);
  },
);
