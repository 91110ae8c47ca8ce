/**
 * The manifests that the manual of 0.9.0 lists for popular images also work for a new service, which starts as root. The
 * build of their stand-ins needs root and Debian's archive.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { buildah } from '../apps/support/image-builder.ts';
import {
  buildGhost,
  buildHttpd,
  buildMariadb,
  buildNextcloud,
  buildNginx,
  buildWordpress,
} from '../apps/support/official-images.ts';
import { type DevCluster, startDevCluster } from '../support/dev-cluster.ts';
import { exportCa, proxyPort } from '../support/domains.ts';
import { patience } from '../support/patience.ts';
import { send } from '../support/proxy.ts';
import { removeDir, tempDir } from '../support/temp.ts';

const long = { timeout: 900_000 * patience };
let cluster: DevCluster;

interface Row {
  tag: string;
  port: number;
  lines: object;
  user: string;
  /** A request for this path gets this text. Without it, the image is a database. */
  page?: [path: string, text: string];
}

const webRoot = { data: ['/var/www/html'] };
const rows: Row[] = [
  {
    tag: 'nginx:1',
    port: 80,
    lines: { writable: ['/var/cache/nginx'] },
    user: 'root',
    page: ['/', 'Welcome to nginx'],
  },
  { tag: 'httpd:2', port: 80, lines: { writable: ['/usr/local/apache2/logs'] }, user: 'root', page: ['/', 'It works'] },
  { tag: 'php:apache', port: 80, lines: {}, user: 'root', page: ['/none', 'Server at php.localhost'] },
  { tag: 'wordpress:6', port: 80, lines: webRoot, user: 'root', page: ['/wp-admin/setup-config.php', 'WordPress'] },
  {
    tag: 'nextcloud:32',
    port: 80,
    lines: { ...webRoot, env: { REDIS_HOST: 'cache' }, writable: ['/usr/local/etc/php/conf.d'] },
    user: 'root',
    page: ['/', 'installed'],
  },
  { tag: 'ghost:6', port: 2368, lines: { data: ['/var/lib/ghost/content'] }, user: 'node', page: ['/', 'casper'] },
  { tag: 'mariadb:11', port: 3306, lines: { data: ['/var/lib/mysql'], port: 3306 }, user: 'mysql' },
];

async function cli(...args: string[]): Promise<string> {
  const { stdout, stderr, code } = await cluster.cli(args, { timeoutMs: long.timeout });
  expect(code, stdout + stderr).toBe(0);
  return stdout;
}

async function visit(host: string, path: string): Promise<string> {
  const to = { host: '127.0.0.1', port: proxyPort(cluster.nodes[0]?.base ?? ''), headers: { host } };
  return (await send({ ...to, ca: await exportCa(cluster), path })).body;
}

beforeAll(async () => {
  for (const build of [buildNginx, buildWordpress, buildHttpd, buildNextcloud, buildGhost, buildMariadb]) await build();
  cluster = await startDevCluster({ nodes: 1, startMs: 180_000 });
}, 2 * long.timeout);
afterAll(() => cluster?.stop(), long.timeout);

it.for(rows)('$tag runs as $user with its unchanged manifest', long, async ({ tag, port, lines, user, page }) => {
  const [name = ''] = tag.split(':');
  const dir = tempDir(name);
  const domain = `${name}.localhost`;
  const image = { archive: 'image.tar', port };
  const manifest = { name, image, ...(page && { domain }), ...lines, soak: '1s', ready: '3m' };
  await buildah('push', `docker.io/library/${tag}`, `docker-archive:${dir}/image.tar`);
  writeFileSync(join(dir, 'claudecluster.yaml'), JSON.stringify(manifest));
  expect(await cli('deploy', dir, '--yes')).toMatch(new RegExp(`It runs as (the ordinary user )?${user} `));
  if (page) await expect.poll(() => visit(domain, page[0]), { timeout: 60_000 * patience }).toContain(page[1]);
  else expect(await cli('logs', name)).toContain('ready for connections');
  await cli('services', 'remove', name, '--yes');
  removeDir(dir);
});
