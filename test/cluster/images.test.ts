/** An image in `dev up`. Each test continues from the one before. */

import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { type Client, clientOf } from '../support/applications.ts';
import { type DevCluster, startDevCluster } from '../support/dev-cluster.ts';
import {
  createUsers,
  listOddFiles,
  type ShopOptions,
  sql,
  writeDirectoryShop,
  writeImageShop,
} from '../support/image-shop.ts';
import { longer } from '../support/longer.ts';
import { freePorts } from '../support/ports.ts';
import { tempDir } from '../support/temp.ts';

let cluster: DevCluster;
let client: Client;

async function output(args: string[], code = 0): Promise<string> {
  const { stdout, stderr } = await client.run(args, code);
  return (stdout + stderr).trim();
}
function deploy(
  options: ShopOptions,
  { code = 0, write = writeImageShop, flags = [] as string[] } = {},
): Promise<string> {
  const dir = tempDir('shop');
  write(dir, options);
  return output(['deploy', dir, '--yes', '--version', options.version, ...flags], code);
}
const run = async (script: string, ...flags: string[]): Promise<string> =>
  (await client.run(['run', 'shop', ...flags, '--', 'sh', '-ec', script])).stdout.trim();
const snapshots = (verb: string, ...args: string[]): Promise<string> =>
  output(['snapshots', verb, 'shop', '--yes', ...args]);
const expectLog = () => expect.poll(() => output(['logs', 'shop']), { timeout: 60_000, interval: 500 });

async function startCluster(): Promise<void> {
  cluster = await startDevCluster({ nodes: 1, startMs: 180_000 });
  client = clientOf(cluster);
}
beforeAll(startCluster, 300_000);
afterAll(() => cluster?.stop());

it('runs an image with its data, and refuses a migration that breaks it on a copy', async () => {
  await deploy({ version: '1.0.0', migration: createUsers });
  await run(`${sql('SELECT name FROM users')}; touch files/photo /var/lib/thrown-away`);
  const migration = `rm files/photo /var/lib/shop/notes.db; touch tmp/new; psql -c 'ALTER TABLE users DROP name'`;
  expect(await deploy({ version: '2.0.0', migration }, { code: 3 })).toMatch(
    /drops the column users.name.*column "name" does not exist.*✓ 2.0.0 answers.*✓ 1.0.0 answers/s,
  );
  expect(await run(`${sql('SELECT name FROM users')}; echo $ENTERED files/* tmp/* /var/lib/* /var/lib/shop/*`)).toBe(
    'yes files/photo tmp/pid /var/lib/shop /var/lib/shop/notes.db',
  );
});

longer('keeps only the `writable` directories of an image in its shared copy', () => {
  const copies = join(cluster.nodes[0]?.base ?? '', 'services/shop/writable');
  expect(readdirSync(join(copies, readdirSync(copies)[0] ?? '', '_image'))).toEqual(['app']);
});

longer("masks secrets in a rehearsal's output, but not the image's variables", async () => {
  expect((await cluster.cli(['secrets', 'set', 'shop', 'TOKEN', '--yes'], { stdin: 'swordfish' })).code).toBe(0);
  const refused = await deploy({ version: '2.0.1', migration: 'echo $EDITION $TOKEN; false' }, { code: 3 });
  expect(refused).toContain('edition-2.0.1');
  expect(refused).not.toContain('swordfish');
});

longer('runs workers, schedules and detached commands in the image, and compares the paths of `rehearse`', async () => {
  const manifest = {
    health: '/',
    rehearse: ['db', '/usr/share/shop'],
    processes: { mail: ['sh', '-c', 'echo worker $ENTERED $PWD; exec sleep 3600'] },
    schedule: { bill: { at: '@yearly', run: ['sh', '-c', 'echo schedule $ENTERED $PWD'] } },
  };
  expect(await deploy({ version: '2.0.2', migration: createUsers, manifest })).toContain(
    'nothing has changed in db, /usr/share/shop',
  );
  await client.run(['jobs', 'run', 'shop', 'bill']);
  await run('echo detached $ENTERED $PWD', '--detach');
  for (const name of ['worker', 'schedule', 'detached']) await expectLog().toContain(`${name} yes /app`);
});

longer("runs the host's programs with --outside, without the image's variables", async () => {
  expect(
    await run('echo $ENTERED $EDITION files/*; unset PERL5OPT; pg_dump | grep -c "^CREATE TABLE"', '--outside'),
  ).toBe('files/photo\n1');
  await run('echo outside $ENTERED files/*', '--outside', '--detach');
  await expectLog().toContain('outside files/photo');
});

longer('rehearses the change from an image to a directory, and keeps the data through a rollback', async () => {
  const options = { version: '3.0.0', migration: 'ls files/photo' };
  const write = writeDirectoryShop;
  // A file that is still as the image has supplied it is no loss.
  await run('touch /var/lib/shop/notes.db');
  expect(await deploy(options, { write, code: 3 })).toContain('no longer sees its files in /var/lib/shop');
  const deployed = await deploy(options, { write, flags: ['--accept-empty-data'] });
  expect(deployed).toMatch(/✓ 3.0.0 answers.*✓ 2.0.2 answers/s);
  await client.run(['rollback', 'shop', '--yes']);
  expect(await run('echo files/* /var/lib/shop/*')).toBe('files/photo /var/lib/shop/notes.db');
});

longer('passes a held socket and the limit of open files into the image', async () => {
  const [port] = await freePorts(1);
  // busybox cannot accept connections on it, so the process only reports it and ends.
  const script = '[ -S /dev/fd/3 ] && [ /proc/$LISTEN_PID -ef /proc/self ] && echo socket and $(ulimit -n) files';
  const web = { run: ['sh', '-c', script], health: '/' };
  const own = { name: 'held', port, socket: true, domain: undefined, database: undefined, limits: { openFiles: 500 } };
  const failed = await deploy({ version: '1.0.0', migration: '', manifest: { ...web, ...own } }, { code: 4 });
  expect(failed).toContain('socket and 500 files');
});

longer('restores an image with its data in another cluster', { timeout: 600_000 }, async () => {
  const dir = tempDir('snapshots');
  await run('for dir in files/videos /var/lib/shop/cache; do mkdir $dir; touch $dir/large; done');
  const oddFiles = await run(listOddFiles);
  await snapshots('setup', '--repository', join(dir, 'repository'), '--restore-file', join(dir, 'shop.restore'));
  await snapshots('save');
  expect(await run('cat tmp/dumped')).toBe('edition-2.0.2');
  await cluster.stop();
  await startCluster();
  const restored = await snapshots('restore', '--from', join(dir, 'shop.restore'));
  expect(restored).toMatch(/with files, \/var\/lib\/shop.*1 SQLite file/s);
  expect(restored).not.toContain('_image');
  expect(await run('echo files/* $(ls /var/lib/shop) $(cat /var/lib/shop/dumped)')).toBe(
    'files/photo dumped notes.db edition-2.0.2',
  );
  expect(await run(listOddFiles)).toBe(oddFiles);
});
