/** When workers start after a copy, a rename and a restore on a second cluster. Each test continues from the one before. */
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { readOrEmpty } from '../../src/base/files.ts';
import { application, type Client, clientOf, eventually } from '../support/applications.ts';
import { type DevCluster, startDevCluster } from '../support/dev-cluster.ts';
import { tempDir } from '../support/temp.ts';

const clusters: DevCluster[] = [];
let old: Client;

const dir = tempDir('resume');
const redis = 'redis-cli --no-auth-warning -u "$REDIS_URL"';
/** Its worker logs each start with the length of its queue. */
const project = (name: string, fields: object = {}) =>
  application('node', '1.0.0', {
    manifest: {
      name,
      data: ['uploads'],
      redis: true,
      processes: { mail: ['sh', '-c', `${redis} LLEN jobs >> ${dir}/${name}.starts; exec sleep 3600`] },
      schedule: { bill: { at: '@yearly', run: 'true' } },
      ...fields,
    },
  });
const startsOf = (name: string): string[] => readOrEmpty(join(dir, `${name}.starts`))?.match(/\d+/g) ?? [];

async function type(client: Client, words: string, code = 0): Promise<string> {
  const { stdout, stderr } = await client.run(words.split(' '), code);
  return (stdout + stderr).replace(/\s+/g, ' ');
}

async function startCluster(): Promise<Client> {
  const cluster = await startDevCluster({ nodes: 1, startMs: 180_000 });
  clusters.push(cluster);
  return clientOf(cluster);
}

beforeAll(async () => {
  old = await startCluster();
  await old.deploy(project('shop'));
  await old.run(['run', 'shop', '--', 'sh', '-c', `${redis} RPUSH jobs one two`]);
  await type(old, `snapshots setup shop --repository ${dir}/repository --restore-file ${dir}/shop.restore --yes`);
}, 600_000);
afterAll(() => Promise.all(clusters.map((one) => one.stop())));

it("a copy's workers and schedules wait for `resume`, also without `web`", { timeout: 600_000 }, async () => {
  await old.deploy(project('staging', { run: undefined, port: undefined, health: undefined }));
  expect(await type(old, 'snapshots restore staging --copy-of shop --yes')).toContain('snapshots resume staging');
  await type(old, 'jobs run staging bill', 3);
  expect(await type(old, 'status --check')).toContain('staging has the data of shop');
  expect(startsOf('staging')).toEqual(['0']);
  expect(await type(old, 'snapshots resume staging')).toContain('workers and schedules');
  await eventually('the worker to start', () => startsOf('staging').length === 2);
});

it('the `start` after --no-start starts the workers of a copy', { timeout: 600_000 }, async () => {
  await type(old, 'snapshots restore staging --copy-of shop --no-start --yes');
  await type(old, 'start staging --yes');
  expect(startsOf('staging')).toEqual(['0', '0', '0']);
  await type(old, 'services remove staging --yes');
});

it('`resume` is refused after a save of the old server, whose later save is a condition', {
  timeout: 600_000,
}, async () => {
  const fresh = await startCluster();
  const starts = startsOf('shop').length;
  // Both clusters share this machine, and so the fixed port.
  await type(old, 'stop shop --yes');
  await type(fresh, `snapshots restore shop --from ${dir}/shop.restore --yes`);
  await type(old, 'snapshots save shop');
  expect(await type(fresh, 'snapshots resume shop', 3)).toContain('resume shop --accept-loss');
  expect(startsOf('shop')).toHaveLength(starts);
  await type(fresh, 'snapshots resume shop --accept-loss');
  await eventually('the worker to start', () => startsOf('shop').length > starts);
  await type(old, 'snapshots save shop');
  await type(fresh, 'snapshots save shop');
  expect(await type(fresh, 'status --check', 5)).toContain('another cluster has saved it');
  await type(fresh, 'snapshots resume shop --accept-loss');
  await type(fresh, 'status --check');
  await clusters.pop()?.stop();
});

it('a rename needs a stopped source, brings its jobs, and needs no `resume`', { timeout: 600_000 }, async () => {
  const rename = 'snapshots restore store --copy-of shop --rename';
  await type(old, 'start shop --yes');
  expect(await type(old, `${rename} --yes`, 3)).toContain('claudecluster stop shop');
  await old.run(['run', 'shop', '--', 'sh', '-c', `${redis} RPUSH jobs three`]);
  await type(old, 'stop shop --yes');
  // A dry run plans with the newest snapshot, which must not be the other cluster's.
  await type(old, 'snapshots save shop');
  await type(old, `${rename} --dry-run`);
  expect(await type(old, `${rename} --yes`)).not.toContain('snapshots resume');
  await old.deploy(project('store'));
  expect(startsOf('store')).toEqual(['3']);
});
