/**
 * Projects that start from Docker's official images, as their stand-ins. Each goes from the offer to a second deployment
 * and a rollback. Every edit of a manifest is a line that the output has named.
 */
import { afterAll, beforeAll, expect, it } from 'vitest';
import { parse, stringify } from 'yaml';
import { offerPackages } from '../hosts/support/debian-archive.ts';
import type { Host } from '../hosts/support/host.ts';
import { withoutOverlayNote } from '../support/images.ts';
import { patience } from '../support/patience.ts';
import { tempDir } from '../support/temp.ts';
import { type ImageSite, startImageSite } from './support/image-site.ts';
import { buildGhost, buildNginx, buildWordpress } from './support/official-images.ts';
import { type Project, projectIn } from './support/project.ts';

const long = { timeout: 900_000 * patience };
const debian = process.env.HOSTS_DEBIAN ?? '13';
let site: ImageSite;

function createProject(name: string, files: Record<string, string>): Project {
  const dir = `${tempDir('official')}/${name}`;
  const project = projectIn(dir, { dirOnHost: dir, sh: () => expect.unreachable() });
  for (const [path, text] of Object.entries(files)) project.write(path, text);
  return project;
}

/** Writes a line that `output` has named into the manifest, or with `under` into that part of it. */
function follow(project: Project, output: string, line: string, under?: 'image'): void {
  expect(output).toContain(`\`${line}\``);
  const manifest = parse(project.read('claudecluster.yaml'));
  Object.assign(under === undefined ? manifest : manifest[under], parse(line));
  project.write('claudecluster.yaml', stringify(manifest));
}

const visit = (url: string, options = ''): Promise<string> => site.type(`${site.curl()} ${options} '${url}'`);
const trustCluster = (): Promise<string> => site.type('claudecluster domains export-ca > ca.pem');

beforeAll(async () => {
  for (const build of [buildNginx, buildWordpress, buildGhost]) await build();
  site = await startImageSite([debian]);
  await site.type('claudecluster setup root@host1 --yes');
}, long.timeout);
afterAll(() => site?.fleet.stop());

it('nginx serves its pages and its rendered template, and loses no request', long, async () => {
  const project = createProject('site', {
    Dockerfile: 'FROM nginx:1\nCOPY html /usr/share/nginx/html\nCOPY default.conf.template /etc/nginx/templates/\n',
    'html/index.html': 'first\n',
    'default.conf.template':
      'server { listen $PORT; root /usr/share/nginx/html; location /who { return 200 "$CLAUDECLUSTER_SERVICE $scheme"; } }\n',
  });
  follow(project, await site.acceptOffer(project, 'site.test'), 'health: /');
  await trustCluster();
  expect(await visit('https://site.test/who')).toBe('site http');

  project.write('html/index.html', 'second\n');
  const answers = await site.whileVisited('https://site.test/', async () => {
    await site.deploy(project, '2.0.0');
    await site.type('claudecluster rollback site --yes');
  });
  expect(answers).toEqual(['first', 'second']);
  expect(await visit('https://site.test/')).toBe('first\n');
  expect(await site.type('claudecluster logs site')).toContain('"GET / HTTP/1.1" 200');
});

it('an image that seeds its volume as Ghost does needs no edit, and keeps its posts', long, async () => {
  const project = createProject('news', {
    Dockerfile: 'FROM ghost:6\nCOPY edition /var/lib/ghost/\n',
    edition: 'first\n',
  });
  await site.acceptOffer(project, 'news.test');
  expect(parse(project.read('claudecluster.yaml')).data).toEqual(['/var/lib/ghost/content']);
  await trustCluster();
  const post = (text: string): Promise<string> => visit('https://news.test/', `-d ${text}`);
  expect(await post('a')).toBe('casper\nfirst\na');

  project.write('edition', 'second\n');
  await site.deploy(project, '2.0.0');
  expect(await post('b')).toBe('casper\nsecond\nab');
  await site.type('claudecluster rollback news --yes');
  expect(await post('c')).toBe('casper\nfirst\nabc');
});

const compose = `services:
  blog:
    build: .
    ports: ["8080:80"]
    environment:
      WORDPRESS_DB_HOST:
      WORDPRESS_DB_PASSWORD:
    volumes: ["site:/var/www/html"]
  db:
    image: mariadb:11
volumes:
  site:
`;

it('WordPress installs itself, can change its own files, and keeps its posts and uploads', long, async () => {
  const server = site.fleet.hosts[0] as Host;
  await offerPackages(server, ['mariadb-server'], debian);
  await server.ok(['sh', '-ec', 'apt-get -qq update; apt-get -qq install --no-install-recommends mariadb-server'], {
    timeoutMs: long.timeout,
  });
  await server.ok(['mariadb'], {
    input: "create database wordpress; grant all on wordpress.* to wordpress@'127.0.0.1' identified by 'only-a-test';",
  });
  const project = createProject('blog', {
    Dockerfile: 'FROM wordpress:6\nCOPY edition.conf /etc/apache2/conf-enabled/\n',
    'edition.conf': 'Redirect /edition /first\n',
    'compose.yaml': compose,
  });
  const refusal = await site.acceptOffer(project, 'blog.test', 3);
  expect(refusal).toMatch(/does not provide db of compose.yaml.*list its port in `hostPorts` under `image`/);
  expect(refusal).toContain('claudecluster secrets set blog');
  project.replace('claudecluster.yaml', 'port: 80', '$&, hostPorts: [3306]');
  await site.type(`printf 'WORDPRESS_DB_HOST=127.0.0.1\\nWORDPRESS_DB_PASSWORD=only-a-test\\n' > blog.env
    claudecluster secrets set blog --from blog.env --yes`);
  await site.deploy(project, '1.0.0');
  await trustCluster();

  const form = `-d 'weblog_title=Notes&user_name=ann&admin_email=ann@blog.test&pw_weak=1&admin_password=a&admin_password2=a'`;
  expect(await visit('https://blog.test/wp-admin/install.php?step=2', form)).toContain('Success!');
  await visit('https://blog.test/wp-login.php', '-c cookies -d log=ann -d pwd=a');
  const nonce = await visit('https://blog.test/wp-admin/admin-ajax.php?action=rest-nonce', '-b cookies');
  const create = async (kind: string, options: string): Promise<string> =>
    JSON.parse(
      await visit(`https://blog.test/?rest_route=/wp/v2/${kind}`, `-b cookies -H 'X-WP-Nonce: ${nonce}' ${options}`),
    ).guid.raw;
  await create('posts', '-d status=publish -d title=Greetings');
  const attachment = await create('media', `-F 'file=attached;filename=note.txt;type=text/plain'`);
  // An update of the core, a plugin or the permalinks writes to these.
  expect(withoutOverlayNote(await site.type('claudecluster run blog -- find . ! -type l ! -writable'))).toBe('');

  const expectWhole = async (edition: string): Promise<void> => {
    expect(await visit('https://blog.test/edition', "-o /dev/null -w '%{redirect_url}'")).toBe(
      `https://blog.test/${edition}`,
    );
    expect(await visit('https://blog.test/')).toContain('Greetings');
    expect(await visit(attachment)).toBe('attached');
  };
  project.replace('edition.conf', 'first', 'second');
  await site.deploy(project, '2.0.0');
  await expectWhole('second');
  await site.type('claudecluster rollback blog --yes');
  await expectWhole('first');
});
