/** DokuWiki keeps its pages and passwords below its document root. Its files come from Debian's package. */
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { expect, it } from 'vitest';
import type { Host } from '../hosts/support/host.ts';
import { hostTree } from '../hosts/support/tree.ts';
import { clientOf } from './support/client.ts';
import { describeLifecycle } from './support/lifecycle.ts';
import { debianProject, type Project, typeIn } from './support/project.ts';
import { readRecipe, writeFiles } from './support/recipe.ts';

/** Debian spreads the files over the system. This restores the layout of DokuWiki's own archive, and gives the host $1 its libraries. */
const unpack = `copy() { mkdir -p "$2"; chroot "$0" tar -chC "$1" --ignore-failed-read . | tar -xC "$2"; }
  copy /usr/share/dokuwiki public; copy /etc/dokuwiki public/conf; copy /var/lib/dokuwiki/data public/data
  copy /usr/share/php "$1/usr/share/php"
  rm -f public/inc/preload.php public/.htaccess`;

/** As its installer leaves a closed wiki. */
const files = {
  'public/inc/preload.php': `<?php const DOKU_MAIN_CONF = __DIR__ . '/../conf/'; header('X-Release: ' . trim('1.0.0'));`,
  'public/conf/local.php': `<?php $conf['savedir'] = './data'; $conf['useacl'] = 1; $conf['updatecheck'] = 0;`,
  'public/conf/acl.auth.php': '* @ALL 0\n* @user 8\n',
  'public/conf/users.auth.php': `ann:${createHash('md5').update('only-a-test').digest('hex')}:Ann:ann@shop.test:user\n`,
  'public/data/pages/plans.txt': 'Secret plans',
};
const privatePaths = ['/data/pages/plans.txt', '//data/./pages/plans.txt', '/conf/users.auth.php', '/conf/mime.conf'];

let host: Host;
let project: Project;
let page = files['public/data/pages/plans.txt'];

describeLifecycle({
  section: 'DokuWiki',
  async create(first) {
    host = first;
    project = await debianProject(host, 'true');
    execFileSync('sh', ['-c', unpack, await hostTree(['dokuwiki']), host.root], { cwd: project.dir });
    for (const [path, text] of Object.entries(files)) project.write(path, text);
    for (const dir of [project.dirOnHost, `${project.dirOnHost}/public`])
      expect((await host.run(['claudecluster', 'deploy', dir, '--yes'])).stderr).toContain('frameworks.md#php');
    writeFiles(project, readRecipe('PHP'));
    return project;
  },
  versions: {
    '1.0.0': () => {},
    '2.0.0': () => project.replace('public/inc/preload.php', '1.0.0', '2.0.0'),
    '3.0.0': () => project.replace('public/inc/preload.php', 'trim', 'missing'),
  },
  cause: /undefined function/,
  logLine: /GET \/doku.php/,
  async expectServing(request, version, step) {
    const anonymous = await request('/doku.php?id=plans');
    expect(anonymous.headers['x-release']).toEqual([version]);
    expect(anonymous.body).toContain('Permission Denied');
    for (const path of privatePaths) expect.soft((await request(path)).status, path).toBe(403);

    // Each step finds the edit of the one before, although every release has the first text.
    const login = await request('/doku.php', { form: { do: 'login', u: 'ann', p: 'only-a-test' } });
    const cookies = login.headers['set-cookie']?.map((one) => one.split(';')[0]) ?? [];
    const headers = { Cookie: cookies.reverse().join('; ') };
    const editor = (await request('/doku.php?id=plans&do=edit', { headers })).body;
    expect(editor).toContain(page);
    const sectok = /name="sectok" value="(\w+)"/.exec(editor)?.[1] ?? '';
    page += ` ${step}`;
    await request('/doku.php', { headers, form: { id: 'plans', do: 'save', sectok, wikitext: page } });
    expect((await request('/doku.php?id=plans', { headers })).body).toContain(page);
  },
  moreCases() {
    it.each([
      ['apache.conf', (text: string) => text.replace('AllowOverride All', 'AllowOverride None')],
      ['.htaccess', (text: string) => text.replace(/# at the end.*/s, '')],
    ])('keeps its pages private by %s alone', async (_, change) => {
      const text = project.read('apache.conf');
      project.write('public/inc/preload.php', files['public/inc/preload.php']);
      project.write('apache.conf', change(text));
      await typeIn(host, project, ['claudecluster', 'deploy', '--yes']);
      project.write('apache.conf', text);
      for (const path of privatePaths) expect.soft((await clientOf(host, 8080)(path)).status, path).toBe(403);
    });
  },
});
