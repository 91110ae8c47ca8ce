/** An operator frees the disk of a single server without root. Each test continues from the one before. */
import { existsSync, mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, expect, it } from 'vitest';
import { spareFiles } from '../../src/agent/disks/spare.ts';
import { busyboxImage, writeImage } from '../support/images.ts';
import { waitFor } from '../support/wait.ts';
import { state, useHosts } from './support/cluster.ts';
import { change, dataOf, deployGood, expectCommitted } from './support/services.ts';

const { at } = useHosts(1, { plainDisk: true, diskMiB: 2_500, also: ['postgresql', 'redis-server', 'restic'] });
const shell = (script: string): Promise<string> => at(0).ok(['sh', '-ec', script], { timeoutMs: 200_000 });
const patiently = { timeoutMs: 90_000, everyMs: 1_000 };
const manifest = { data: ['uploads'], database: 'postgres', redis: true };
const uploads = '/var/lib/private/claudecluster-services/shop/.claudecluster-data/uploads';
const replacedSets = (): string[] =>
  readdirSync(dataOf(at(0), '.snapshots', 'shop')).filter((name) => /^[0-9a-f]{16}$/.test(name));

/** While uploads/export exists, the application takes each free block at once. */
const first = `setInterval(() => {
  try {
    const file = fs.openSync('uploads/export', fs.constants.O_WRONLY | fs.constants.O_APPEND);
    try { for (let block = 0; block < 500; block += 1) fs.writeSync(file, Buffer.alloc(4096)); } finally { fs.closeSync(file); }
  } catch {}
}, 1);`;

const freeBytes = async (): Promise<number> => Number(await shell('df -B1 --output=avail /var | tail -1'));

async function fill(): Promise<void> {
  await shell('claudecluster run shop -- touch uploads/export');
  await shell(`fallocate -l ${(await freeBytes()) - 20_000_000} ${uploads}/export`);
  await waitFor('a full disk', async () => (await freeBytes()) < 100_000, patiently);
}

async function expectRecovery(): Promise<void> {
  await waitFor('the spare files', () => readdirSync(state(at(0), 'node/data/spare')).length === spareFiles, patiently);
  await waitFor('the store', async () => (await at(0).run(['claudecluster', 'status'])).code === 0, patiently);
  await shell('claudecluster audit verify');
}

async function restore(): Promise<void> {
  await shell('claudecluster snapshots save shop; claudecluster snapshots restore shop --yes');
  expect(replacedSets()).toHaveLength(1);
}

beforeAll(async () => {
  await deployGood(at(0), { manifest, first });
  await shell('cd /root; claudecluster snapshots setup shop --repository /srv/shop --restore-file shop.restore');
  await restore();
}, 400_000);

it('on a disk that an application keeps full, status names the cause, and discard and run work', async () => {
  await fill();
  const isNamed = async (): Promise<boolean> =>
    /disk \/var of host1 is low.*data of shop +[\d.]+ GB/s.test(await shell('claudecluster status'));
  await waitFor('the cause', isNamed, patiently);
  await shell('claudecluster snapshots discard shop --yes');
  expect(replacedSets()).toEqual([]);
  await waitFor('a full disk', async () => (await freeBytes()) < 100_000, patiently);
  for (let time = 0; time < 5; time += 1)
    expect(await shell('claudecluster run shop -- ls uploads/')).toContain('export');
  await shell('claudecluster run shop -- rm uploads/export');
  await expectRecovery();
  expect(await shell('claudecluster audit tail --lines 50')).toContain('rm uploads/export');
}, 300_000);

it('run works while the database cannot start, and in an image without room for its overlay', async () => {
  const dir = join(at(0).root, 'root/notes');
  const notes = { name: 'notes', image: { archive: 'image.tar' }, soak: '1s', data: ['/data'] };
  mkdirSync(dir);
  writeImage(join(dir, 'image.tar'), busyboxImage({ 'data/': {} }, { Cmd: ['sleep', '3000'] }));
  writeFileSync(join(dir, 'claudecluster.yaml'), JSON.stringify(notes));
  await shell('claudecluster deploy /root/notes --yes; claudecluster run notes -- touch /data/old');
  await fill();
  const database = 'claudecluster-postgres@shop';
  await shell(`systemctl kill --signal KILL ${database}`);
  const restarts = async (): Promise<number> => Number(await shell(`systemctl show --value -p NRestarts ${database}`));
  await waitFor('a failed start', async () => (await restarts()) >= 2, patiently);
  await shell('claudecluster run notes -- rm /data/old');
  await shell('claudecluster run shop -- rm uploads/export');
  await expectRecovery();
  await waitFor('the database', () => shell('claudecluster run shop -- psql -c "SELECT 1"'), patiently);
}, 300_000);

it('run frees the disk another time, after a power cut and without the store', async () => {
  await fill();
  await at(0).cutPower();
  await at(0).boot();
  const runs = async (): Promise<string> => shell('claudecluster run shop -- ls uploads/');
  await waitFor('run', runs, patiently);
  await shell('pkill -STOP -x etcd || true');
  const { stderr } = await at(0).run(['claudecluster', 'status']);
  expect(stderr).toContain('the disk of host1 is full');
  await shell('claudecluster run shop -- rm uploads/export; pkill -CONT -x etcd || true');
  await expectRecovery();
}, 300_000);

it("discard deletes a removed service's replaced data, and its databases only by their IDs", async () => {
  const hasFiles = (): boolean[] =>
    ['postgres', 'redis'].map((kind) => existsSync(dataOf(at(0), 'shop', `.claudecluster-${kind}`)));
  const psql = (query: string): Promise<string> => shell(`claudecluster run shop -- psql -Atc "${query}"`);
  await psql('CREATE TABLE orders ()');
  await restore();
  const removal = await shell('claudecluster services remove shop --yes 2>&1');
  expect(removal).toMatch(/replaced data is kept.*snapshots discard shop.*lists its databases/s);

  const shown = await shell('claudecluster snapshots discard shop --yes');
  expect([replacedSets(), hasFiles()]).toEqual([[], [true, true]]);
  const [postgresId, redisId] = ['PostgreSQL', 'Redis'].map((name) => shown.match(`(\\w{8}) +${name}`)?.[1]);
  await shell(`claudecluster snapshots discard shop ${postgresId} --yes`);
  expect(hasFiles()).toEqual([false, true]);

  await deployGood(at(0), { manifest });
  expect((await psql("SELECT to_regclass('orders') IS NULL")).trim()).toBe('t');
  expect((await at(0).run(['claudecluster', 'snapshots', 'discard', 'shop', `${redisId}`, '--yes'])).code).toBe(2);
  expectCommitted(await change(at(0), 'services', 'remove', 'shop'));
  expect(hasFiles()).toEqual([true, true]);
}, 400_000);
