import { chmodSync, cpSync, mkdirSync, rmSync, symlinkSync, utimesSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { createOverlayHost, type Files, readTree, sqlite } from '../../../test/support/overlay-host.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { copyImage } from './copy.ts';
import { filesOf, imageTreesOf, jobOwner, overlaysOf, pathIn } from './store.ts';
import { createCoverFinder } from './survey.ts';

const root = tempDir('overlay-survey');
afterAll(() => removeDir(root));

const key = 'q3Jx+9aP/7LmZ0c2Vt8wKd5RyBn1HsUe=';

function startWeb(image: Files = {}) {
  const host = createOverlayHost(root);
  const release = host.add(image);
  return { ...host, release, web: host.processOf(release).start() };
}

it.each([
  ['/app/data/store', sqlite],
  ['/app/db/production.sqlite3', ''],
  ['/app/data/secretkey.txt', 'short'],
  ['/etc/ssh/ssh_host_ed25519_key', 'x'],
  ['/app/server.pem', '-----BEGIN PRIVATE KEY-----\n'],
  ['/app/.instance', `${'5f3a9c01'.repeat(8)}\n`],
  ['/etc/runner/config.json', `{\n  "port": 80,\n  "access_key_encryption": "${key}",\n  "name": "a"\n}`],
  ['/app/.env', `${'# a remark\n'.repeat(2000)}APP_KEY=base64:${key}\n`],
  ['/app/local_settings.py', "SECRET_KEY = 'k7$w!b(2=x@p&n4^r-z_9c*t)e5+m#q1'"],
  ['/srv/config.php', `define('AUTH_SALT',   '${key}');`],
  ['/config/config.xml', `<ApiKey>${'5f3a9c01'.repeat(4)}</ApiKey>`],
  ['/etc/php.ini', `shipped\nsession_secret = ${key}`],
])('%s is data although the start has written it', (path, text) => {
  expect(
    startWeb()
      .web.write({ [path]: text })
      .healthy()
      .data(),
  ).toEqual([path]);
});

it.each([
  '/etc/php.ini',
  '/etc/nginx/conf.d/default.conf',
  '/app/public/env.js',
  '/app/node_modules/jsonwebtoken/secret.js',
  '/app/config/secrets.yml',
])('%s is no data if the start renders it', (path) => {
  const { web } = startWeb({ '/app/config/secrets.yml': 'template' });
  expect(
    web
      .write({ [path]: 'rendered' })
      .healthy()
      .data(),
  ).toEqual([]);
});

it.each([
  ['/app/config.json', `{"secret": "${key}"}`],
  ['/etc/nginx/conf.d/api.conf', `set $a "token=${key}";`],
  ['/app/secret_key', `${key}\n`],
  ['/app/server.pem', '-----BEGIN PRIVATE KEY-----\nä\n'],
  ['/app/shipped.yml', `port: 81\nsecret: ${'5f3a9c01'.repeat(4)}`],
  ['/app/config.yml', 'key_file: /etc/ssl/private/shop-2027-01.key\ntoken: change-this-before-you-go-live'],
])('%s is no data if its key comes from a variable or the image, or is none', (path, text) => {
  const { web, base } = startWeb({ '/app/shipped.yml': `secret: ${'5f3a9c01'.repeat(4)}` });
  web.start({ variables: { TOKEN: key, PEM: '-----BEGIN PRIVATE KEY-----\nä' } });
  const files = { [path]: Buffer.from(text).toString('latin1') };
  expect(web.write(files).healthy().data()).toEqual([]);
  expect(readTree(overlaysOf(base))[`/${web.read().id}/start.json`]).not.toContain(key);
});

it.each([
  '/app/uploads/photo',
  '/app/server.js',
  '/etc/php.ini',
  '/app/level/000003.log',
  '/app/blog/post',
  '/catalog',
])('%s is data if a healthy process writes it', (path) =>
  expect(
    startWeb()
      .web.healthy()
      .write({ [path]: 'new' })
      .data(),
  ).toEqual([path]),
);

it.each([
  '/app/.next/server/page.html',
  '/var/cache/nginx/proxy/1',
  '/app/tmp/index.sqlite',
  '/app/log/production',
  '/app/error.log.1',
  '/var/lib/php/sessions/a',
  '/app/data/sess_4711',
  '/app/server.pid',
  '/etc/services.d/nginx/supervise/status',
  '/app/db/LOCK',
  '/app/lib/__pycache__/a.pyc',
  '/app/storage/framework/views/1.php',
])('%s is never data', (path) =>
  expect(
    startWeb()
      .web.healthy()
      .write({ [path]: sqlite })
      .data(),
  ).toEqual([]),
);

it('the journals of a database are data', () => {
  const files = { '/app/a.db': sqlite, '/app/a.db-shm': '1', '/app/a.db-wal': '1' };
  expect(startWeb().web.write(files).healthy().data()).toEqual(Object.keys(files));
});

it('a later start makes its own files no data, and leaves those that it rewrites data', () => {
  const { web } = startWeb();
  const rendered = { '/etc/php.ini': 'rendered', '/app/store.json': '{}' };
  web.write(rendered).healthy().write({ '/app/store.json': '{"a":1}' });
  for (const _ of [1, 2]) expect(web.start().write(rendered).healthy().data()).toEqual(['/app/store.json']);
});

it('a file that the serving process creates while another one starts beside it is data', () => {
  const { web } = startWeb();
  web.write({ '/etc/php.ini': 'rendered' }).healthy().start({ isBeside: true });
  expect(web.write({ '/etc/php.ini': 'again', '/app/photo': '1' }).healthy().data()).toEqual(['/app/photo']);
});

it('without the daemon, a start ends after `ready`', () => {
  const { web, tick } = startWeb();
  web.write({ '/app/early': '1' });
  tick(60_000);
  expect(web.write({ '/app/late': '1' }).healthy().data()).toEqual(['/app/late']);
});

it('the entrypoint of a process without a check gets a few seconds', () => {
  const { release, processOf, tick } = startWeb();
  const worker = processOf(release, { owner: 'worker.1' }).start({ health: { kind: 'process' } });
  worker.healthy().write({ '/app/rendered': '1' });
  tick(5_000);
  expect(worker.write({ '/app/result': '1' }).data()).toEqual(['/app/result']);
});

it('the database of a start that has never become healthy is no data', () => {
  expect(startWeb().web.write({ '/app/db': sqlite }).start().data()).toEqual([]);
});

it('all that a job leaves is data, except what its entrypoint writes for every process', () => {
  const { web, release, processOf } = startWeb();
  const rendered = { '/app/public/env.js': '1' };
  web.write(rendered).healthy();
  const job = processOf(release, { owner: jobOwner('nightly') }).start();
  expect(job.write({ ...rendered, '/etc/timezone': 'UTC', '/app/report': '1' }).data()).toEqual(['/app/report']);
});

it('a change of mode is no write, and a file with an old time is one', () => {
  const { web, base, release } = startWeb({ '/app/seed.sqlite': sqlite });
  const [image = '', upper] = [imageTreesOf(base, release)[0], filesOf(web.read())];
  const copyUp = (path: string): void => {
    utimesSync(join(image, path), 1_000, 1_000);
    cpSync(join(image, path), join(upper, path), { preserveTimestamps: true });
  };
  copyUp('app/seed.sqlite');
  chmodSync(join(upper, 'app/seed.sqlite'), 0o600);
  writeFileSync(join(upper, 'app/unpacked'), '1');
  utimesSync(join(upper, 'app/unpacked'), 1_000, 1_000);
  // Without a record, the start has ended long ago.
  rmSync(join(web.read().dir, 'start.json'));
  expect(web.data()).toEqual(['/app/unpacked']);
});

it('the data check follows no link, and finds a name that is not UTF-8', () => {
  const { web, tick } = startWeb();
  web.healthy().write({ '/app/a': '1' });
  const upper = filesOf(web.read());
  mkdirSync(join(root, 'outside'), { recursive: true });
  writeFileSync(join(root, 'outside/db'), sqlite);
  symlinkSync(join(root, 'outside'), join(upper, 'app/link'));
  writeFileSync(pathIn(upper, '/app/\xe4'), '1');
  utimesSync(pathIn(upper, '/app/\xe4'), new Date(tick()), new Date(tick()));
  expect(web.data()).toEqual(['/app/a', '/app/\xe4']);
});

it('a copy keeps the files of the overlay, and those of the image are no data, even without their release', async () => {
  const { web, base, release } = startWeb({ '/usr/share/proj.db': sqlite });
  web.healthy().write({ '/app/photo': '1', '/etc/php.ini': 'edited' }).start().healthy();
  await copyImage(imageTreesOf(base, release), web.read().dir);
  expect(web.files()).toMatchObject({ '/app/server.js': 'serve()', '/etc/php.ini': 'edited' });
  rmSync(join(base, 'releases', release), { recursive: true });
  expect(web.data()).toEqual(['/app/photo', '/etc/php.ini']);
});

it.each<[string, Files, string | undefined]>([
  ['/app/data/users/ann/db.sqlite', { '/app/data/users/_/default.php': '1' }, '/app/data'],
  [
    '/app/public/pictures/2027/a.png',
    { '/app/public/main.css': '1', '/app/public/pictures/.gitkeep': '' },
    '/app/public/pictures',
  ],
  ['/app/var/db/a', {}, '/app/var'],
  ['/app/config/site.json', { '/app/config/site.json': '{}' }, '/app/config'],
  ['/var/lib/shop/db/a', {}, '/var/lib/shop'],
  ['/home/node/.n8n/config', {}, '/home/node/.n8n'],
  ['/srv/a b/c', {}, '/srv'],
  ['/app/db.sqlite', {}, undefined],
  ['/etc/php.ini', {}, undefined],
  ['/notes', {}, undefined],
])('the `data` line for %s', (path, image, cover) => {
  const { base, web } = startWeb(image);
  expect(createCoverFinder(base, web.read())(path)).toBe(cover);
});
