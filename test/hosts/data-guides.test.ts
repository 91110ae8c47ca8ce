/** The blocks of docs/guides/data.md on one installed host. Each test continues from the one before. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, describe, expect, it } from 'vitest';
import { busyboxImage, writeImage } from '../support/images.ts';
import { guideBlock } from '../support/manual.ts';
import { useHosts } from './support/cluster.ts';
import { pageOf, type, writeShop } from './support/guide-shop.ts';
import { networkPackages } from './support/network-images.ts';

const { at } = useHosts(1, { also: networkPackages, debians: ['13'], privateNetworks: true });
const home = (): string => join(at(0).root, 'root');
const sh = (script: string, code = 0): Promise<string> => type(at(0), script, code);
const inside = (script: string): Promise<string> => sh(`claudecluster run shop -- sh -ec '${script}'`);

/** The old application's directory has that many orders, a hidden file, and a directory with the setgid bit. */
async function writeOldData(orders: number): Promise<void> {
  const fill = `CREATE TABLE orders (id); INSERT INTO orders VALUES ${Array(orders).fill('(1)')}`;
  await sh(`rm -rf /srv/shop; mkdir -p /srv/shop/uploads/photos; cd /srv/shop/uploads
    touch .hidden 'photos/a b'; chmod 2755 photos
    /usr/lib/claudecluster/node -e "const db = new (require('node:sqlite').DatabaseSync)('orders.db');
      db.exec('PRAGMA journal_mode=WAL; ${fill}'); db.close()"`);
}

describe('data.md', () => {
  const asRoot = guideBlock('data.md', 'Moving existing data in');
  const throughRun = guideBlock('data.md', 'Moving existing data in', 2);

  beforeAll(async () => {
    writeShop(home());
    await sh('claudecluster deploy');
  });

  it.each([
    { way: 'as root', block: asRoot, orders: 3 },
    { way: 'through `run`', block: throughRun, orders: 5 },
  ])('moves a database in $way, and keeps the former contents', async ({ block, orders }) => {
    await writeOldData(orders);
    await inside(`ls uploads/orders.db-wal; touch uploads/.before-${orders}`);
    await sh(block);
    expect(await pageOf(at(0))).toBe(String(orders));
    await inside(`cd uploads; rm .hidden "photos/a b"; test -w orders.db; test ! -e .before-${orders}`);
    await inside(`cd "$STATE_DIRECTORY"; ls replaced.*/.before-${orders}; rm -r replaced.*`);
  });

  it('leaves the service stopped if the copy fails, and the block can be repeated', async () => {
    await sh(`rm -r /srv/shop\n${asRoot}`, 1);
    expect(await sh('claudecluster stop shop', 3)).toContain('is stopped');
    await writeOldData(7);
    await sh(asRoot.replace(/^claudecluster stop .*\n/m, ''));
    expect(await pageOf(at(0))).toBe('7');
  });

  it('copies the files of a renamed directory, and replaces a database that the new release has created', async () => {
    writeShop(home(), {}, 'public/uploads');
    expect(await sh('claudecluster deploy', 3)).toContain('no longer sees its files in uploads');
    await sh('claudecluster deploy --accept-empty-data');
    await inside('touch public/uploads/new');
    const copyFiles = guideBlock('data.md', 'Renaming a directory');
    // The first block is for a directory without a database.
    await inside('cd "$STATE_DIRECTORY"; mkdir held; mv .claudecluster-data/uploads/orders.db* held');
    await sh(copyFiles);
    await inside(
      'ls public/uploads/new public/uploads/.hidden; cd "$STATE_DIRECTORY"; mv held/* .claudecluster-data/uploads',
    );
    await sh(guideBlock('data.md', 'Renaming a directory', 2));
    expect(await pageOf(at(0))).toBe('7');
  });

  it('moves files into an absolute path of an image', async () => {
    const dir = join(home(), 'wiki');
    mkdirSync(dir);
    writeImage(join(dir, 'image.tar'), busyboxImage({}, { Cmd: ['httpd', '-f', '-p', '80'] }));
    const manifest = { name: 'wiki', image: { archive: 'image.tar', port: 80 }, port: 8001, data: ['/var/lib/shop'] };
    writeFileSync(join(dir, 'claudecluster.yaml'), JSON.stringify({ ...manifest, soak: '0s' }));
    await sh('cd ~/wiki; claudecluster deploy');
    const adapted = throughRun.replace('run shop', '$& --outside').replace(/ shop\b/g, ' wiki');
    await sh(adapted.replaceAll(' uploads/', ' _image/var/lib/shop/'));
    await sh('claudecluster run wiki -- rm /var/lib/shop/.hidden\nclaudecluster services remove wiki');
  });
});
