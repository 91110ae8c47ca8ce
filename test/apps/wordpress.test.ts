/**
 * Types the recipe for WordPress on a laptop, from a bare server to a restore on another. The files and commands come
 * from the page. Only the names of the servers, the domain, the bucket and the snapshot are ours.
 */
import { execFileSync } from 'node:child_process';
import { mkdirSync } from 'node:fs';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { parse } from 'yaml';
import { downloadUpdates, offerPackages } from '../hosts/support/debian-archive.ts';
import type { Fleet } from '../hosts/support/fleet.ts';
import type { Host } from '../hosts/support/host.ts';
import { type Laptop, startWithLaptop } from '../hosts/support/laptop.ts';
import { hostTree } from '../hosts/support/tree.ts';
import { patience } from '../support/patience.ts';
import { type Bucket, startBucket } from '../support/s3.ts';
import { type Project, projectOn } from './support/project.ts';
import { readSection, writeFiles } from './support/recipe.ts';

/** Restores the layout of WordPress's own archive from Debian's tree $0, and from the theme's package below $1. */
const unpack = `mkdir public; chroot "$0" tar -chC /usr/share/wordpress --ignore-failed-read . | tar -xC public
  rm -f public/wp-config.php public/.htaccess
  dpkg-deb -x "$1"/srv/updates/*.deb theme; find theme -type l -delete
  cp -a theme/usr/share/wordpress/wp-content/themes public/wp-content; rm -r theme`;

const installLogin = 'ann:while-installing';
const password = 'only-a-test';
const installForm = `-d 'weblog_title=Notes&user_name=ann&admin_email=ann@blog.test&pw_weak=1' \
  -d admin_password=${password} -d admin_password2=${password}`;
const uploads = '/wp-content/uploads';
const asksFirst = /^claudecluster (setup|secrets|deploy|start|snapshots (setup|restore))\b/;

describe('WordPress', () => {
  let fleet: Fleet;
  let laptop: Laptop;
  let bucket: Bucket;
  let project: Project;
  let server: Host;
  let snapshot = '';
  let attachment = '';

  async function type(line: string, { input = '', succeeds = true } = {}): Promise<string> {
    const options = { cwd: 'blog', env: bucket.env, input, timeoutMs: 300_000 * patience };
    const { code, stdout } = await laptop.run(['sh', '-ec', `exec 2>&1; ${line}`], options);
    console.log(`$ ${line}\n${stdout.slice(-4_000)}`);
    expect(code === 0, stdout).toBe(succeeds);
    return stdout;
  }

  async function follow(heading: string, afterLine?: (line: string) => Promise<void>): Promise<void> {
    const section = readSection(heading);
    writeFiles(project, section);
    for (const written of section.lines) {
      const line = written
        .replace(/ +#.*/, '')
        .replace('my-server', 'host1')
        .replace('new-server', 'host2')
        .replace('s3:https://s3.example.com/bucket', bucket.url)
        .replace('4f1c09ab', snapshot);
      const input = line.includes('secrets set') ? installLogin : '';
      const output = await type(asksFirst.test(line) ? `${line} --yes` : line, { input });
      if (line.includes(' deploy')) expect.soft(output).not.toMatch(/^warning:/im);
      await afterLine?.(line);
    }
  }

  async function request(path: string, options = ''): Promise<{ status: number; body: string }> {
    const curl = `curl -sk --path-as-is -m 90 -w '%{http_code}' --resolve blog.test:443:${server.address}`;
    const { stdout } = await laptop.run(['sh', '-c', `${curl} ${options} 'https://blog.test${path}'`]);
    return { status: Number(stdout.slice(-3)), body: stdout.slice(0, -3) };
  }

  /** Logs in, and creates a post or an attachment as the editor does. Returns the path of its page or file. */
  async function create(kind: 'posts' | 'media', options: string): Promise<string> {
    await request('/wp-login.php', `-c cookies -d log=ann -d pwd=${password}`);
    const nonce = await request('/wp-admin/admin-ajax.php?action=rest-nonce', '-b cookies');
    expect(nonce.status).toBe(200);
    const created = await request(
      `/?rest_route=/wp/v2/${kind}`,
      `-b cookies -H 'X-WP-Nonce: ${nonce.body}' ${options}`,
    );
    expect(created.status, created.body).toBe(201);
    return JSON.parse(created.body).guid.raw.replace('https://blog.test', '');
  }

  const post = (title: string): Promise<string> =>
    create('posts', `-d status=publish --data-urlencode 'title=${title}'`);
  const homePage = async (): Promise<string> => (await request('/')).body;

  beforeAll(async () => {
    ({ fleet, laptop } = await startWithLaptop(2, { debians: ['13', '13'], privateNetworks: true }));
    bucket = await startBucket(fleet);
    server = fleet.hosts[0] as Host;
    project = projectOn(laptop.machine, '/home/ann/blog');
    mkdirSync(project.dir);
    await downloadUpdates(laptop.machine, ['wordpress-theme-twentytwentyfive'], '13');
    execFileSync('sh', ['-ec', unpack, await hostTree(['wordpress'], '13'), laptop.machine.root], { cwd: project.dir });
    const recipe = readSection('WordPress');
    writeFiles(project, { files: readSection('PHP').files.filter(({ path }) => path === 'apache.conf') });
    project.replace('apache.conf', /^Listen .*/m, /`(Listen .*?)`/.exec(recipe.text)?.[1] ?? '');
    writeFiles(project, recipe);
    project.replace('claudecluster.yaml', 'blog.example.com', 'blog.test');
    await laptop.own();
    for (const host of fleet.hosts) await offerPackages(host, parse(project.read('claudecluster.yaml')).packages, '13');
  });

  afterAll(async () => {
    await bucket?.stop();
    await fleet?.stop();
  });

  it('shows its installer only to its owner', async () => {
    await follow('Install WordPress');
    expect.soft((await request('/wp-admin/install.php?step=2', installForm)).status).toBe(401);
    const listeners = (await server.ok(['ss', '-Hltnp'])).split('\n').filter((line) => /apache2|mariadbd/.test(line));
    expect.soft(listeners).toEqual([expect.stringContaining(' 127.0.0.1:'), expect.stringContaining(' 127.0.0.1:')]);
    expect.soft((await request('/', `-L -u ${installLogin}`)).body).toContain('Installation');
    const installed = await request('/wp-admin/install.php?step=2', `-u ${installLogin} ${installForm}`);
    expect(installed.body).toContain('Success!');
  });

  it('serves posts and attachments to everybody once it is published, but no installer and no dump', async () => {
    const health = /`(health: .*?)`/.exec(readSection('Publish WordPress').text)?.[1] ?? '';
    project.replace('claudecluster.yaml', /^access: .*/m, `access: public\n${health}`);
    await follow('Publish WordPress', async (line) => {
      if (!line.includes(' deploy')) return;
      await post('Grüße 🌍');
      attachment = await create('media', `-F 'file=attached;filename=note.txt;type=text/plain'`);
    });
    expect.soft(await homePage()).toContain('Grüße 🌍');
    expect.soft((await request(attachment)).body).toBe('attached');
    for (const path of ['/wp-admin/install.php', '//wp-admin/install.php/x'])
      expect.soft((await request(path)).status, path).toBe(403);
    expect.soft((await request('/dump/blog.sql')).body).not.toContain('wp_users');
    snapshot = /"id": ?"(\w+)"/.exec(await type('claudecluster snapshots list blog --json'))?.[1] ?? '';
  });

  it('runs no PHP from its uploads, whatever a .htaccess there says', async () => {
    await type(`claudecluster run blog -- sh -ec 'mkdir public${uploads}/more; cd public${uploads}
      echo "<?php echo 6 * 7;" | tee a.php more/index.php more/a.phtml more/a.php.jpg
      printf "SetHandler application/x-httpd-php\\nRequire all granted\\n" > more/.htaccess'`);
    for (const path of ['/a.php', '//a.php/b.jpg', '/a.%70hp', '/more/index.php', '/more/a.phtml'])
      expect.soft((await request(uploads + path)).status, path).toBe(403);
    expect.soft((await request(`${uploads}/more/`)).body).not.toBe('42');
    expect((await request(`${uploads}/more/a.php.jpg`)).body).toBe('<?php echo 6 * 7;\n');
  });

  it('returns on a new server with its posts, and saves no empty database meanwhile', async () => {
    await server.cutPower();
    server = fleet.hosts[1] as Host;
    await follow('Restore WordPress', async (line) => {
      if (!line.includes('--no-start')) return;
      expect.soft([0, 404, 503]).toContain((await request('/wp-admin/install.php')).status);
      await type('claudecluster snapshots save blog', { succeeds: false });
      expect.soft(await type('claudecluster run blog -- sh dump.sh', { succeeds: false })).toContain('is empty');
    });
    expect(await homePage()).toContain('Grüße 🌍');
    expect((await request(attachment)).body).toBe('attached');
  });

  it('returns to an earlier state on the same server', async () => {
    await post('A mistake');
    expect(await homePage()).toContain('A mistake');
    await follow('Return WordPress to an earlier state');
    expect(await homePage()).toContain('Grüße 🌍');
    expect(await homePage()).not.toContain('A mistake');
  });

  it('keeps its dump, opens no installer and takes no snapshot, if its database is lost', async () => {
    await server.ok(['mariadb', '-e', 'drop database blog; create database blog']);
    expect([403, 503]).toContain((await request('/wp-admin/install.php')).status);
    expect(await type('claudecluster snapshots save blog', { succeeds: false })).toContain('dump');
    await type('claudecluster run blog -- grep -q Grüße dump/blog.sql');
  });
});
