/** The general recipe for PHP. Its application is Debian's WordPress, with a plugin that Composer loads. */
import { execFileSync } from 'node:child_process';
import { expect, it } from 'vitest';
import type { Host } from '../hosts/support/host.ts';
import { hostTree } from '../hosts/support/tree.ts';
import { clientOf } from './support/client.ts';
import { describeLifecycle } from './support/lifecycle.ts';
import { debianProject, type Project, typeIn } from './support/project.ts';

const files = {
  '.env': 'DB_PASSWORD=only-a-test\n',
  'composer.json': JSON.stringify({ autoload: { 'psr-4': { 'Shop\\': 'src/' } } }),
  'src/Release.php': `<?php namespace Shop; class Release { const VERSION = '1.0.0'; }`,
  'public/.hidden': 'private',
  'public/.htaccess': 'RewriteEngine On\nRewriteRule ^old$ /new [R=301,L]\n',
  'public/wp-content/themes/shop/style.css': '/* Theme Name: Shop */',
  'public/wp-content/themes/shop/index.php': `<?php bloginfo('name'); echo ' ', Shop\\Release::VERSION;`,
  'public/wp-config.php': `<?php
    require __DIR__ . '/../vendor/autoload.php';
    const DB_NAME = 'shop', DB_USER = 'shop', DB_HOST = '127.0.0.1', WP_DEFAULT_THEME = 'shop';
    const WP_HOME = 'https://shop.example.com', WP_SITEURL = WP_HOME, UPLOADS = 'uploads', DISABLE_WP_CRON = true;
    define('DB_PASSWORD', getenv('DB_PASSWORD'));
    $table_prefix = 'wp_';
    require_once ABSPATH . 'wp-settings.php';`,
  'public/wp-content/mu-plugins/shop.php': `<?php
    add_filter('pre_http_request', fn() => new WP_Error('offline'));
    add_filter('pre_wp_mail', '__return_true');
    add_action('init', function () {
      if (!isset($_GET['visit'])) return;
      session_start();
      $_SESSION['visits'][] = $_GET['visit'];
      $upload = wp_upload_bits("$_GET[visit].txt", null, 'uploaded', '2020/01');
      file_put_contents(ABSPATH . 'uploads/script.php', '<?php echo 6 * 7;');
      wp_send_json([...$_SESSION, 'error' => $upload['error'], 'https' => is_ssl(), 'client' => $_SERVER['REMOTE_ADDR'],
        'opcache' => opcache_get_status(false)['opcache_enabled']]);
    });`,
};

const install = `const WP_INSTALLING = true; $_SERVER["HTTP_HOST"] = "shop.example.com";
  require "public/wp-load.php"; require "public/wp-admin/includes/upgrade.php";
  wp_install("Shop", "ann", "ann@shop.test", false, "", "only-a-test"); update_option("permalink_structure", "/%postname%/");`;

let host: Host;
let project: Project;
let cookie = '';
const visits: string[] = [];

describeLifecycle({
  section: 'PHP',
  debianPackages: ['mariadb-server', 'haproxy'],
  async create(first) {
    host = first;
    project = await debianProject(host, 'mkdir public');
    // Debian replaces bundled libraries with links to other packages.
    const copy = 'chroot "$0" tar -chC /usr/share/wordpress --ignore-failed-read . | tar -xC "$1/public"';
    execFileSync('sh', ['-c', copy, await hostTree(['wordpress']), project.dir]);
    for (const [path, text] of Object.entries(files)) project.write(path, text);
    await project.sh(`systemctl start mariadb
      mariadb -e "create database shop; grant all on shop.* to shop@'127.0.0.1' identified by 'only-a-test'"
      HOME=/root COMPOSER_DISABLE_NETWORK=1 composer install --no-interaction
      env $(cat .env) php -r '${install}'
      rm -rf vendor public/uploads`);
    const refusal = await host.run(['claudecluster', 'deploy', project.dirOnHost, '--yes']);
    expect(refusal.stderr).toContain('docs/guides/frameworks.md#wordpress');
    return project;
  },
  versions: {
    '1.0.0': () => {},
    '2.0.0': () => project.replace('src/Release.php', '1.0.0', '2.0.0'),
    '3.0.0': () => project.replace('src/Release.php', 'VERSION', 'RENAMED'),
  },
  cause: /Undefined constant/,
  logLine: /GET \/wp-json/,
  async expectServing(request, version, step) {
    expect(await request('/')).toMatchObject({ status: 200, body: `Shop ${version}` });
    expect.soft((await request('/wp-json/wp/v2/posts')).body).toContain('Hello world!');
    const login = await request('/wp-login.php', { form: { log: 'ann', pwd: 'only-a-test' } });
    expect.soft(login.headers['set-cookie']?.join()).toMatch(/wordpress_logged_in.*secure/);

    // Sessions and uploads outlive every release.
    const visit = await request(`/?visit=${step}`, { headers: { Cookie: cookie } });
    cookie ||= visit.headers['set-cookie']?.[0]?.split(';')[0] ?? '';
    visits.push(step);
    expect.soft(JSON.parse(visit.body)).toMatchObject({ visits, error: false, https: true, opcache: true });
    expect.soft((await request('/uploads/2020/01/first.txt')).body).toBe('uploaded');

    expect.soft((await request('/wp-content/themes/shop/style.css')).headers['content-type']).toEqual(['text/css']);
    for (const path of ['/.hidden', '/uploads/script.php']) expect.soft((await request(path)).status, path).toBe(403);
    expect.soft((await request('/old')).headers.location).toEqual(['https://shop.example.com/new']);
  },
  moreCases() {
    it('runs side by side behind the proxy, and sees the address of the client', async () => {
      project.replace('src/Release.php', 'RENAMED', 'VERSION');
      project.replace('claudecluster.yaml', 'port: 8080', 'domain: shop.test');
      project.replace('apache.conf', 'Listen ', 'Listen 127.0.0.1:');
      for (const version of ['4.0.0', '5.0.0'])
        await typeIn(host, project, ['claudecluster', 'deploy', '--yes', '--version', version]);
      const curl = ['curl', '-sSk', '--resolve', `shop.test:443:${host.address}`, 'https://shop.test/?visit=proxy'];
      expect(JSON.parse(await host.ok(curl))).toMatchObject({ https: true, client: host.address });
      await expect(clientOf(host, 8080)('/')).rejects.toThrow('did not answer');
    });
  },
});
