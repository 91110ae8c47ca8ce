/** Rehearsals, snapshots and restores of an image on installed hosts. Each test continues from the one before. */
import { cpSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, describe, expect, it } from 'vitest';
import { layerEntriesMin } from '../../src/release/choose-layers.ts';
import { djangoPackages } from '../apps/support/django.ts';
import {
  createUsers,
  listOddFiles,
  type ShopOptions,
  sql,
  writeDirectoryShop,
  writeImageShop,
} from '../support/image-shop.ts';
import { initCluster, useHosts } from './support/cluster.ts';
import type { Host } from './support/host.ts';

const listData = `echo files/* $(ls /var/lib/shop) $(cat /var/lib/shop/dumped) $(${sql('SELECT name FROM users')})`;
const savedData = 'files/photo dumped notes.db edition-2.0.0 Ann';

async function cli(host: Host, words: string, code = 0): Promise<string> {
  const ran = await host.run(['claudecluster', ...words.split(' '), '--yes'], { timeoutMs: 200_000 });
  expect(ran.code, ran.stdout + ran.stderr).toBe(code);
  return ran.stdout + ran.stderr;
}
const inside = async (host: Host, script: string, service = 'shop'): Promise<string> =>
  (await host.ok(['claudecluster', 'run', service, '--', 'sh', '-ec', script])).trim();

describe('an image on copies of its data', () => {
  // It needs only PostgreSQL, but shares the hosts' tree with the other rehearsals.
  const { at } = useHosts(2, {
    voters: 1,
    also: [...djangoPackages, 'haproxy', 'restic'],
    plainDisk: true,
    privateNetworks: true,
  });
  function deploy(options: ShopOptions, { code = 0, write = writeImageShop } = {}): Promise<string> {
    const dir = `/root/shop-${options.version}`;
    write(join(at(0).root, dir), { ...options, systemFiles: layerEntriesMin });
    return cli(at(0), `deploy ${dir} --version ${options.version}`, code);
  }

  beforeAll(async () => {
    await deploy({ version: '1.0.0', migration: createUsers }, { write: writeDirectoryShop });
    await inside(at(0), `touch files/photo; ${sql("INSERT INTO users VALUES ('Ann')")}`);
  });

  it('is rehearsed beside the directory that it replaces', async () => {
    const migration = `ls files/photo /usr/share/shop/7; touch tmp/new; ${sql('ALTER TABLE users ADD age int')}`;
    expect(await deploy({ version: '2.0.0', migration })).toMatch(/✓ 2.0.0 answers.*✓ 1.0.0 answers/s);
    expect(await at(0).ok(['sh', '-c', 'ls -d /var/lib/claudecluster/services/shop/layers/*'])).not.toBe('');
  });

  it('is refused if its migration breaks a recorded query, and leaves the live data alone', async () => {
    await inside(at(0), sql('SELECT name FROM users'));
    const migration = `rm files/photo; psql -c 'ALTER TABLE users DROP name'`;
    expect(await deploy({ version: '3.0.0', migration }, { code: 3 })).toMatch(
      /column "name" does not exist.*✓ 3.0.0 answers.*✓ 2.0.0 answers/s,
    );
    expect(await inside(at(0), `ls files; ${sql('SELECT name FROM users')}`)).toBe('photo\nAnn');
  });

  it('starts in the test of its snapshot', async () => {
    await inside(at(0), 'for dir in files/videos /var/lib/shop/cache; do mkdir $dir; touch $dir/large; done');
    await cli(at(0), 'snapshots setup shop --repository /srv/shop --restore-file /root/shop.restore');
    await cli(at(0), 'snapshots save shop');
    expect(await cli(at(0), 'snapshots test shop --json')).toMatch(/"started": ?true/);
  });

  it('gives its data to another service', async () => {
    await deploy({ version: '2.0.1', migration: '', manifest: { name: 'staging', domain: 'staging.localhost' } });
    await cli(at(0), 'snapshots restore staging --copy-of shop');
    expect(await inside(at(0), `echo $EDITION; ${listData}`, 'staging')).toBe(`edition-2.0.1\n${savedData}`);
  });

  it('returns on a bare server from its snapshot alone', async () => {
    const oddFiles = await inside(at(0), listOddFiles);
    await at(0).cutPower();
    for (const path of ['srv/shop', 'root/shop.restore'])
      cpSync(join(at(0).root, path), join(at(1).root, path), { recursive: true });
    await initCluster(at(1));
    await cli(at(1), 'snapshots restore shop --from /root/shop.restore');
    expect(await inside(at(1), listData)).toBe(savedData);
    expect(await inside(at(1), listOddFiles)).toBe(oddFiles);
  });
});
