/** Copies a service's data by the commands of the guide. Each test continues from the one before. */
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { application, type Client, clientOf, deployArgs } from '../support/applications.ts';
import { type DevCluster, startDevCluster } from '../support/dev-cluster.ts';
import { readDocument } from '../support/manual.ts';
import { tempDir } from '../support/temp.ts';

let cluster: DevCluster;
let client: Client;

const dir = tempDir('copy');
const project = (name: string, domain: string, host: string) =>
  application('node', '1.0.0', {
    manifest: {
      name,
      domain,
      port: undefined,
      hosts: [host],
      data: ['uploads'],
      database: 'postgres',
      snapshots: { exclude: ['uploads/videos'] },
    },
  });
const run = async (words: string, code = 0): Promise<string> => {
  const { stdout, stderr } = await client.run([...words.split(' '), '--yes'], code);
  return stdout + stderr;
};
const inside = async (name: string, script: string): Promise<string> =>
  (await client.run(['run', name, '--', 'sh', '-ec', script])).stdout.trim();
const order = (name: string, item: string) =>
  inside(
    name,
    `touch uploads/${item}; psql -c "CREATE TABLE IF NOT EXISTS orders (item text); INSERT INTO orders VALUES ('${item}')"`,
  );
/** Its files, its rows and its secret. */
const contents = (name: string) =>
  inside(name, 'echo $(ls uploads/) / $(psql "$DATABASE_URL" -Atc "TABLE orders") / $TOKEN');

beforeAll(async () => {
  cluster = await startDevCluster({ nodes: 1, workers: 1, startMs: 180_000 });
  client = clientOf(cluster);
  expect((await cluster.cli(['secrets', 'set', 'shop', 'TOKEN', '--yes'], { stdin: 'swordfish' })).code).toBe(0);
  await client.deploy(project('shop', 'shop.test', 'n1'));
  await client.deploy(project('shop-staging', 'staging.test', 'w1'));
  await order('shop', 'apples');
  await order('shop-staging', 'trial');
}, 600_000);
afterAll(() => cluster?.stop());

it('a copy needs another service that has snapshots', async () => {
  expect(await run('snapshots restore shop-staging --copy-of shop', 3)).toContain('snapshots setup shop');
  await run(`snapshots setup shop --repository ${dir}/repository --restore-file ${dir}/shop.restore`);
  expect(await run('snapshots restore shop --copy-of shop', 2)).toContain('itself');
});

it('staging on another host gets only the data, and can return to each set that it had', async () => {
  const copy = 'snapshots restore shop --env staging --copy-of shop';
  expect(await run(copy)).toContain('the snapshot lacks uploads/videos');
  expect(await contents('shop-staging')).toBe('apples / apples /');
  await order('shop', 'beans');
  await run(copy);
  const { restore, snapshots } = JSON.parse(await run('snapshots status shop-staging --json'));
  expect([restore.replacedData.length, snapshots]).toEqual([2, null]);
  const undo = `snapshots restore shop-staging --undo ${restore.replacedData[1].id}`;
  const [redo = ''] = /snapshots restore shop-staging --undo \w+/.exec(await run(undo)) ?? [];
  await run(undo, 2);
  expect(await contents('shop-staging')).toBe('trial / trial /');
  await run(redo);
  expect(await run('snapshots discard shop-staging')).toContain(
    'only the replaced data has its files in uploads/videos',
  );
  expect(await contents('shop-staging')).toBe('apples beans / apples beans /');
}, 600_000);

it("the refusal of a taken domain leads to the guide's rename, which keeps data and secrets", async () => {
  const store = project('store', 'shop.test', 'n1');
  const url = await inside('shop', 'echo $DATABASE_URL');
  await order('shop', 'cherries');
  const { stdout, stderr } = await client.run(deployArgs(store), 3);
  const [, recipe = ''] =
    /## Rename a service.*?```sh\n(.*?)\n```/s.exec(readDocument('docs/guides/snapshots.md')) ?? [];
  const steps = recipe.split('\n').map((line) => line.replace(/^claudecluster | +#.*/g, ''));
  expect([steps[0], ...steps.splice(2)]).toEqual(['stop shop', 'deploy --take-domain', 'services remove shop']);
  for (const step of steps) {
    expect((stdout + stderr).replace(/\s+/g, ' ')).toContain(step);
    await run(step);
  }
  expect(await client.show('store')).toMatchObject({ release: null });
  await client.deploy(store, 0, ['--take-domain']);
  await run('services remove shop');
  expect(await contents('store')).toBe('apples beans cherries / apples beans cherries / swordfish');
  expect(await inside('store', 'echo $DATABASE_URL')).not.toContain(new URL(url).password || url);
  expect(await client.show('store')).toMatchObject({ lacksSnapshots: true });
}, 600_000);

it('the restore file of a removed service gives its data to another one', async () => {
  const restore = `snapshots restore shop-staging --from ${join(dir, 'shop.restore')}`;
  expect(await run(restore, 2)).toContain('--copy-of shop');
  await run(`${restore} --copy-of shop`);
  expect(await contents('shop-staging')).toBe('apples beans cherries / apples beans cherries /');
}, 600_000);
