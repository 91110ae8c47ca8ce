/** Images with `image.port`: a small one of busybox, and nginx in front of PHP-FPM under supervisord. */
import { cpSync, existsSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { stringify } from 'yaml';
import { buildah, buildImage, debianImage, installing } from '../../apps/support/image-builder.ts';
import { busyboxImage, programFiles, type TestImage, writeImage } from '../../support/images.ts';
import { removeDir, tempDir } from '../../support/temp.ts';
import type { Host } from './host.ts';
import type { App } from './services.ts';

/** Every test of an image's network uses the same tree. */
export const networkPackages = [
  'haproxy',
  'passt',
  'postgresql',
  'redis-server',
  'restic',
  'dnsmasq-base',
  'busybox-static',
];

export const shell = (script: string): string[] => ['sh', '-ec', script];

const cgi = (script: string): string => `#!/bin/sh\nprintf 'Content-Type: text/plain\\r\\n\\r\\n'\n${script}\n`;

/** It serves its name on port 80. /cgi-bin/echo returns a POST, and /cgi-bin/client the client's address. */
function smallImage(name: string, version: string): TestImage {
  const own = {
    'app/index.html': `${name} ${version}\n`,
    'app/cgi-bin/echo': cgi('head -c "$CONTENT_LENGTH"'),
    'app/cgi-bin/client': cgi('echo "$REMOTE_ADDR"'),
  };
  const image = busyboxImage(own, { Cmd: ['httpd', '-f', '-p', '80'] });
  // busybox's `unshare` knows no cgroup namespace.
  return { ...image, layers: [...image.layers, ...['/usr/bin/perl', '/usr/bin/unshare'].map(programFiles)] };
}

function writeManifest(dir: string, name: string, { image = { port: 80 }, ...fields }: Record<string, unknown>): void {
  const manifest = { name, image: { archive: 'image.tar', ...(image as object) }, soak: '1s', ready: '30s', ...fields };
  writeFileSync(join(dir, 'claudecluster.yaml'), stringify(manifest));
}

/** `fields.image` has the settings beside the archive. Default: port 80. */
export function writeSmallApp(host: Pick<Host, 'root'>, name: string, version: string, fields: object = {}): App {
  const dir = `/root/${name}-${version}`;
  mkdirSync(join(host.root, dir), { recursive: true });
  writeImage(join(host.root, dir, 'image.tar'), smallImage(name, version));
  writeManifest(join(host.root, dir), name, { ...fields });
  return { name, version, dir };
}

const stackFiles = {
  'supervisord.conf': `[supervisord]
nodaemon=true
logfile=/dev/null
logfile_maxbytes=0
pidfile=/tmp/supervisord.pid
${[
  ['php', '/usr/sbin/php-fpm8.4 --nodaemonize --fpm-config /srv/fpm.conf'],
  ['nginx', '/usr/sbin/nginx -e stderr -c /srv/nginx.conf'],
]
  .map(
    ([name, line]) =>
      `[program:${name}]\ncommand=${line}\nredirect_stderr=true\nstdout_logfile=/dev/stdout\nstdout_logfile_maxbytes=0\n`,
  )
  .join('')}`,
  'fpm.conf': `[global]
error_log = /dev/stderr
[www]
user = www-data
listen = 127.0.0.1:9000
pm = static
pm.max_children = 12
clear_env = no
`,
  'nginx.conf': `daemon off;
pid /tmp/nginx.pid;
events {}
http {
  access_log off;
  keepalive_requests 1000000;
${['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map((kind) => `  ${kind}_temp_path /tmp/${kind};`).join('\n')}
  server {
    listen 80;
    root /srv/site;
    location /help { }
    location / {
      include /etc/nginx/fastcgi_params;
      fastcgi_param SCRIPT_FILENAME /srv/site/index.php;
      fastcgi_pass 127.0.0.1:9000;
    }
  }
}
`,
};

/** Answers like `echoRoute`, with the service's name in the place of the host's. */
export const echoPage = (version: string): string => `<?php
usleep(1000 * (int) basename($_SERVER['REQUEST_URI']));
echo getenv('CLAUDECLUSTER_SERVICE'), " ${version}\\n", file_get_contents('php://input');
`;

/** Writes the archive of nginx on port 80 and PHP-FPM on port 9000, with this page. */
export async function writeStackArchive(archive: string, page: string, nginxPort = 80): Promise<void> {
  const context = tempDir('stack');
  mkdirSync(join(context, 'site/help'), { recursive: true });
  const files = { ...stackFiles, 'site/index.php': page, 'site/help/index.html': 'help\n' };
  for (const [path, text] of Object.entries(files))
    writeFileSync(join(context, path), text.replace('listen 80;', `listen ${nginxPort};`));
  const dockerfile = `FROM ${await debianImage()}
${installing(['nginx-light', 'php-fpm', 'supervisor'])}
COPY . /srv
EXPOSE ${nginxPort}
CMD ["supervisord", "-c", "/srv/supervisord.conf"]
`;
  const image = await buildImage(`stack-${process.pid}`, dockerfile, context);
  await buildah('push', '--quiet', '--disable-compression', image, `docker-archive:${archive}`);
  removeDir(context);
}

/** Puts such an archive, and a manifest with these fields, on the host. */
export function writeStackApp(host: Host, archive: string, name: string, version: string, fields: object): App {
  const dir = `/root/${name}-${version}`;
  mkdirSync(join(host.root, dir), { recursive: true });
  if (!existsSync(join(host.root, dir, 'image.tar'))) cpSync(archive, join(host.root, dir, 'image.tar'));
  writeManifest(join(host.root, dir), name, { ...fields });
  return { name, version, dir };
}
