/** A shop with PostgreSQL, SQLite and files, as an image and as a directory. Its scripts fail in wrong surroundings. */
import { execFileSync } from 'node:child_process';
import { copyFileSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { busyboxImage, programFiles, type TarItem, writeImage } from './images.ts';
import { tempDir } from './temp.ts';

export const sql = (text: string): string => `psql "$DATABASE_URL" -Atc "${text}"`;
export const createUsers = sql('CREATE TABLE IF NOT EXISTS users (name text, mail text)');
/** Its output differs if a restore changes the image's unusual names or links. */
export const listOddFiles = 'cd /odd; for name in *; do echo "$name" $(readlink "$name") $(cat "$name" 2>&1); done';
/** Prints the mode and the hash of each file that all versions of the image share, and its unusual names. */
export const listImageFiles = `for list in 'stat -c %a,%s,%n' sha256sum; do find /bin /usr -type f | sort | xargs $list; done; ${listOddFiles}`;

const shared = {
  name: 'shop',
  soak: '1s',
  domain: 'shop.localhost',
  database: 'postgres',
  data: ['files'],
  writable: ['tmp'],
  releaseCommand: 'sh -e db/migrate.sh',
  rehearse: ['db'],
};

const ofImage = {
  image: { archive: 'shop.tar' },
  health: { exec: ['sh', '-e', 'check.sh'] },
  data: ['files', '/var/lib/shop'],
  // With these, the host's Perl would fail, and its shell would find no program.
  env: { PERL5OPT: '-Mmissing', PATH: '/tools' },
  snapshots: { dump: 'sh -e dump.sh', exclude: ['/app/files/videos', '/var/lib/shop/cache'] },
};

const scripts = {
  'app/enter': '#!/bin/sh\nexport ENTERED=yes; exec "$@"',
  'app/serve.sh': '[ "$ENTERED" ]; mkdir /tmp/started; touch tmp/pid; exec httpd -f -p 127.0.0.1:$PORT',
  'app/check.sh': '[ -z "$ENTERED" ]; [ -d /tmp/started ]; wget -qO- http://127.0.0.1:$PORT/',
  'app/dump.sh': '[ -z "$ENTERED" ]; echo $EDITION > tmp/dumped; cp tmp/dumped /var/lib/shop',
};

const oddFiles: TarItem[] = [
  { path: Buffer.from('odd/caf\xe9', 'latin1'), content: 'latin' },
  { path: 'odd/a\\x2db [*] $HOME', content: 'escaped' },
  { path: 'odd/closed', content: 'closed', mode: 0 },
  { path: 'odd/hard', hardLink: 'odd/closed' },
  { path: 'odd/empty/' },
  { path: 'odd/dangling', link: '/nowhere' },
  { path: 'odd/top', link: '/' },
  { path: 'odd/layered', link: '/usr/share/shop/7' },
];

function sqliteFile(): Buffer {
  const file = join(tempDir('sqlite'), 'notes.db');
  const program = 'import sqlite3, sys; sqlite3.connect(sys.argv[1]).execute("CREATE TABLE notes (text)")';
  execFileSync('/usr/bin/python3', ['-c', program, file]);
  return readFileSync(file);
}

export interface ShopOptions {
  version: string;
  /** A shell script. */
  migration: string;
  manifest?: Record<string, unknown>;
  /** The number of files in /usr. Default 10. */
  systemFiles?: number;
  /** They add to the image's files, or replace them. Default: none. */
  files?: TarItem[];
}

export function writeImageShop(dir: string, options: ShopOptions): void {
  const { version, migration, manifest, systemFiles = 10, files } = options;
  const own = {
    ...scripts,
    tools: { link: '/bin' },
    'app/db/migrate.sh': `[ "$ENTERED" ]\n${migration}`,
    'var/lib/shop/notes.db': { content: sqliteFile() },
  };
  const config = { Entrypoint: ['/app/enter'], Cmd: ['sh', '-e', 'serve.sh'], Env: [`EDITION=edition-${version}`] };
  const image = busyboxImage(own, config);
  const system = Array.from({ length: systemFiles }, (_, at) => ({ path: `usr/share/shop/${at}`, content: `${at}` }));
  image.layers.push([
    ...programFiles(`/usr/lib/postgresql/${readdirSync('/usr/lib/postgresql')[0]}/bin/psql`),
    ...system,
    ...oddFiles,
  ]);
  if (files) image.layers.push(files);
  writeImage(join(dir, 'shop.tar'), image, 'docker');
  writeFileSync(join(dir, 'claudecluster.yaml'), JSON.stringify({ ...shared, ...ofImage, ...manifest }));
}

export function writeDirectoryShop(dir: string, { migration }: ShopOptions): void {
  for (const name of ['db', 'tmp']) mkdirSync(join(dir, name), { recursive: true });
  copyFileSync('/bin/busybox', join(dir, 'busybox'));
  writeFileSync(join(dir, 'index.html'), 'hello\n');
  writeFileSync(join(dir, 'db/migrate.sh'), migration);
  const web = { run: './busybox httpd -f -p 127.0.0.1:$PORT', health: '/' };
  writeFileSync(join(dir, 'claudecluster.yaml'), JSON.stringify({ ...shared, ...web }));
}
