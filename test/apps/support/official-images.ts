/**
 * Stand-ins for some of Docker's official images, made of Debian's packages. The scripts are ours. They keep what the
 * originals do at a start, with and without root, and the images keep their layout, volumes, logs and signals.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { removeDir, tempDir } from '../../support/temp.ts';
import { buildah, buildImage, debianImage, installing } from './image-builder.ts';

/** Builds docker.io/library/NAME with these programs in /usr/local/bin. `settings` are the last lines of its Dockerfile. */
async function buildOfficial(name: string, steps: string, programs: Record<string, string>, settings: string) {
  const context = tempDir('official');
  for (const [file, text] of Object.entries(programs)) writeFileSync(join(context, file), text, { mode: 0o755 });
  const image = await buildImage(`official-${name}`, `${steps}\nCOPY . /usr/local/bin/\n${settings}\n`, context);
  await buildah('tag', image, `docker.io/library/${name}`);
  removeDir(context);
  return image;
}

/** It tries to edit its configuration, renders templates into it, and goes on if either is read-only. */
const enterNginx = `#!/bin/sh
set -e
if [ "$1" = nginx ]; then
  site=/etc/nginx/conf.d/default.conf
  if touch $site 2>/dev/null; then grep -q '::' $site || sed -i 's/listen 80;/& listen [::]:80;/' $site
  else echo "enter: info: can not modify $site (read-only file system?)"; fi
  if [ -d /etc/nginx/templates ] && [ ! -w /etc/nginx/conf.d ]; then
    echo 'enter: ERROR: /etc/nginx/templates exists, but /etc/nginx/conf.d is not writable'
  elif [ -d /etc/nginx/templates ]; then
    names=$(env | sed -n 's/^\\([A-Za-z_0-9]*\\)=.*/$\\1/p')
    for file in /etc/nginx/templates/*.template; do
      envsubst "$names" < "$file" > "/etc/nginx/conf.d/$(basename "$file" .template)"
    done
  fi
fi
exec "$@"
`;

const nginxConf = [
  'user www-data; worker_processes auto; error_log /var/log/nginx/error.log notice; pid /run/nginx.pid; events {}',
  'http { include mime.types; access_log /var/log/nginx/access.log; include conf.d/*.conf;',
  ...['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map(
    (kind) => `${kind}_temp_path /var/cache/nginx/${kind}_temp;`,
  ),
  '}',
].join(' ');

export async function buildNginx(): Promise<void> {
  const steps = `FROM ${await debianImage()}
${installing(['nginx', 'gettext-base'])}
RUN echo '${nginxConf}' > /etc/nginx/nginx.conf && mkdir -p /var/cache/nginx \\
 && echo 'server { listen 80; root /usr/share/nginx/html; }' > /etc/nginx/conf.d/default.conf \\
 && ln -sf /dev/stdout /var/log/nginx/access.log && ln -sf /dev/stderr /var/log/nginx/error.log`;
  const settings = 'ENTRYPOINT ["enter"]\nEXPOSE 80\nSTOPSIGNAL SIGQUIT\nCMD ["nginx", "-g", "daemon off;"]';
  await buildOfficial('nginx:1', steps, { enter: enterNginx }, settings);
}

const serveApache = `#!/bin/bash
set -e
. /etc/apache2/envvars
rm -f "$APACHE_PID_FILE"
for dir in "$APACHE_RUN_DIR" "$APACHE_LOCK_DIR" "$APACHE_LOG_DIR"; do mkdir -p "$dir"; done
exec apache2 -DFOREGROUND "$@"
`;

/** It fills an empty volume with tar, keeps what the volume has in wp-content, and writes the configuration there. */
const enterWordpress = `#!/bin/bash
set -euo pipefail
if [[ $1 == apache2* ]]; then
  if [ "$(id -u)" = 0 ]; then owner=(--owner www-data --group www-data) keep=()
  else owner=(--owner "$(id -u)" --group "$(id -g)") keep=(--no-overwrite-dir); fi
  if [ ! -e index.php ] && [ ! -e wp-includes/version.php ]; then
    echo "copying WordPress to $PWD" >&2
    present=()
    for path in /usr/src/wordpress/wp-content/*/*/; do
      path=\${path#/usr/src/wordpress/}
      if [ -e "$path" ]; then present+=(--exclude "./\${path%/}"); fi
    done
    tar -c -C /usr/src/wordpress "\${owner[@]}" "\${present[@]}" . | tar -x "\${keep[@]}"
  fi
  if [ ! -s wp-config.php ] && [ -n "\${!WORDPRESS_*}" ]; then
    cat > wp-config.php <<PHP
<?php
foreach (['NAME', 'USER', 'PASSWORD', 'HOST'] as \\$part) define("DB_\\$part", getenv("WORDPRESS_DB_\\$part") ?: 'wordpress');
define('DB_CHARSET', 'utf8mb4');
define('AUTH_KEY', '$(head -c 32 /dev/urandom | base64)');
if ((\\$_SERVER['HTTP_X_FORWARDED_PROTO'] ?? '') === 'https') \\$_SERVER['HTTPS'] = 'on';
\\$table_prefix = 'wp_';
if (!defined('ABSPATH')) define('ABSPATH', __DIR__ . '/');
require_once ABSPATH . 'wp-settings.php';
PHP
  fi
fi
exec "$@"
`;

/** Builds php:apache, and WordPress on top of it. */
export async function buildWordpress(): Promise<void> {
  const php = await buildOfficial(
    'php:apache',
    `FROM ${await debianImage()}
${installing(['apache2', 'libapache2-mod-php', 'php-mysql', 'php-xml'])}
RUN rm /var/www/html/* && mkdir -p /run/apache2/socks /run/lock/apache2 && a2enmod -q rewrite \\
 && sed -i 's/AllowOverride None/AllowOverride All/' /etc/apache2/apache2.conf && cd /var/log/apache2 \\
 && ln -sf /dev/stderr error.log && ln -sf /dev/stdout access.log && ln -sf /dev/stdout other_vhosts_access.log`,
    { 'apache2-foreground': serveApache },
    'STOPSIGNAL SIGWINCH\nWORKDIR /var/www/html\nEXPOSE 80\nCMD ["apache2-foreground"]',
  );
  // Debian spreads WordPress over several packages, and links them together.
  const steps = `FROM ${php} AS packages
${installing(['wordpress', 'wordpress-theme-twentytwentyfive'])}
RUN mkdir /tree && tar -chC /usr/share/wordpress --ignore-failed-read . | tar -xC /tree && rm -f /tree/wp-config.php \\
 && echo 'FallbackResource /index.php' > /tree/.htaccess
FROM ${php}
COPY --from=packages --chown=www-data:www-data /tree /usr/src/wordpress
RUN mkdir -m 1777 wp-content wp-content/plugins wp-content/themes wp-content/cache
VOLUME /var/www/html`;
  const settings = 'ENTRYPOINT ["enter"]\nCMD ["apache2-foreground"]';
  await buildOfficial('wordpress:6', steps, { enter: enterWordpress }, settings);
}

/** As root it hands the volume over and changes its user. It then copies each part that the volume lacks with tar. */
const enterGhost = `#!/bin/bash
set -e
if [ "$1" = serve ] && [ "$(id -u)" = 0 ]; then
  find "$GHOST_CONTENT" ! -user node -exec chown node {} +
  exec setpriv --reuid=node --regid=node --init-groups "$0" "$@"
fi
if [ "$1" = serve ]; then
  for part in content.orig/*/ content.orig/themes/*; do
    part=\${part%/}
    target=$GHOST_CONTENT/\${part#content.orig/}
    mkdir -p "$(dirname "$target")"
    [ -e "$target" ] || tar -cC "$(dirname "$part")" "$(basename "$part")" | tar -xC "$(dirname "$target")"
  done
fi
exec "$@"
`;

/** It needs its log, and appends each POST to a file that the template has brought. */
const serveGhost = `#!/bin/sh
set -e
date >> "$GHOST_CONTENT/logs/start.log"
exec busybox httpd -f -p 2368 -h /var/lib/ghost/current
`;
const ghostPage = `#!/bin/sh
printf 'Content-Type: text/plain\\r\\n\\r\\n'
head -c "\${CONTENT_LENGTH:-0}" >> "$GHOST_CONTENT/data/posts"
cat "$GHOST_CONTENT/themes/casper/title" /var/lib/ghost/edition "$GHOST_CONTENT/data/posts"
`;

export async function buildGhost(): Promise<void> {
  const steps = `FROM ${await debianImage()}
${installing(['busybox'])}
ENV GHOST_CONTENT=/var/lib/ghost/content
WORKDIR /var/lib/ghost
RUN useradd -m -u 1000 node && mkdir -p current/cgi-bin current/casper content content.orig && cd content.orig \\
 && mkdir data images logs themes && touch data/posts && echo casper > ../current/casper/title \\
 && ln -s /var/lib/ghost/current/casper themes/casper && ln -s /usr/local/bin/page ../current/cgi-bin/index.cgi \\
 && chown -R node:node /var/lib/ghost
VOLUME $GHOST_CONTENT`;
  const programs = { enter: enterGhost, serve: serveGhost, page: ghostPage };
  await buildOfficial('ghost:6', steps, programs, 'ENTRYPOINT ["enter"]\nEXPOSE 2368\nCMD ["serve"]');
}

const httpdConf = [
  ...['mpm_event', 'authz_core', 'dir'].map(
    (name) => `LoadModule ${name}_module /usr/lib/apache2/modules/mod_${name}.so`,
  ),
  'ServerRoot /usr/local/apache2',
  'ServerName localhost',
  'Listen 80',
  'User www-data',
  'Group www-data',
  'PidFile logs/httpd.pid',
  'DefaultRuntimeDir logs',
  // Some builds choose this kind of lock, and give it to their user.
  'Mutex sysvsem',
  'Listen 81',
  'ErrorLog /proc/self/fd/2',
  'DocumentRoot htdocs',
].join('\\n');

/** It needs the image of `buildWordpress`. */
export async function buildHttpd(): Promise<void> {
  const steps = `FROM php:apache
WORKDIR /usr/local/apache2
RUN mkdir logs htdocs && echo 'It works!' > htdocs/index.html && printf '${httpdConf}\\n' > httpd.conf`;
  const serve = '#!/bin/sh -e\nrm -f logs/httpd.pid\nexec apache2 -f "$PWD/httpd.conf" -DFOREGROUND\n';
  await buildOfficial('httpd:2', steps, { 'httpd-foreground': serve }, 'CMD ["httpd-foreground"]');
}

/** As root it gives the copy to Apache's user, and installs as that user. */
const enterNextcloud = `#!/bin/sh
set -eu
if [ -n "\${REDIS_HOST:-}" ]; then echo 'session.save_handler = files' > /usr/local/etc/php/conf.d/session.ini; fi
if [ ! -e index.php ] && [ "$(id -u)" = 0 ]; then
  rsync -rlDog --chown www-data:www-data /usr/src/nextcloud/ ./
  su -p www-data -s /bin/sh -c 'php install.php'
elif [ ! -e index.php ]; then
  rsync -rlD /usr/src/nextcloud/ ./
  php install.php
fi
exec "$@"
`;

/** It needs the image of `buildWordpress`. Like the original, its installer must run as the owner of its files. */
export async function buildNextcloud(): Promise<void> {
  const steps = `FROM php:apache
${installing(['rsync'])}
RUN mkdir -p /usr/src/nextcloud /usr/local/etc/php/conf.d && cd /usr/src/nextcloud \\
 && echo '<?php readfile("state");' > index.php \\
 && echo '<?php posix_getuid() === fileowner("index.php") or exit(1); file_put_contents("state", "installed");' > install.php
VOLUME /var/www/html`;
  await buildOfficial(
    'nextcloud:32',
    steps,
    { enter: enterNextcloud },
    'ENTRYPOINT ["enter"]\nCMD ["apache2-foreground"]',
  );
}

const enterMariadb = `#!/bin/bash
set -e
if [ "$(id -u)" = 0 ]; then
  find /var/lib/mysql ! -user mysql -exec chown mysql: {} +
  exec gosu mysql "\${BASH_SOURCE[0]}" "$@"
fi
[ -d /var/lib/mysql/mysql ] || mariadb-install-db --datadir=/var/lib/mysql --skip-test-db
exec "$@"
`;

export async function buildMariadb(): Promise<void> {
  const steps = `FROM ${await debianImage()}
${installing(['mariadb-server', 'gosu'])}
RUN rm -r /var/lib/mysql && mkdir -p /var/lib/mysql /run/mysqld \\
 && sed -i -E '/^(bind-address|user) /d' /etc/mysql/mariadb.conf.d/50-server.cnf
VOLUME /var/lib/mysql`;
  await buildOfficial(
    'mariadb:11',
    steps,
    { enter: enterMariadb },
    'ENTRYPOINT ["enter"]\nEXPOSE 3306\nCMD ["mariadbd"]',
  );
}
