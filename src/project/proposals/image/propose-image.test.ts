import { afterAll, expect, it } from 'vitest';
import { parse } from 'yaml';
import { writeProject } from '../../../../test/support/project.ts';
import { removeDir, tempDir } from '../../../../test/support/temp.ts';
import { parseManifest } from '../../manifest/manifest.ts';
import { proposeImage } from './propose-image.ts';

const root = tempDir('propose-image');
afterAll(() => removeDir(root));

async function propose(files: Record<string, string>, options: Parameters<typeof proposeImage>[2] = {}) {
  const { text, notes } = await proposeImage(writeProject(root, files), 'Dockerfile', {
    domain: ['shop.example.com'],
    accepted: ['database', 'releaseCommand'],
    ...options,
  });
  const { name: _name, image: _image, domain: _domain, watch: _watch, ...fields } = parse(text);
  expect(parseManifest(text).watchMs).toBe(600_000);
  return { imagePort: parseManifest(text).network?.port, fields, notes: notes.join(' ') };
}

const rails = {
  Dockerfile:
    'FROM ruby AS base\nWORKDIR /rails\nFROM base\nVOLUME /rails/storage\nEXPOSE 80\nCMD ["./bin/thrust", "./bin/rails", "server"]\n',
  Gemfile: 'gem "rails"\ngem "pg"\n',
  'config.ru': '',
  'bin/rails': '',
  'config/routes.rb': 'get "up" => "rails/health#show"',
  'config/master.key': '',
  'config/database.yml': '',
  'storage/.keep': '',
};

it('the Dockerfile of Rails is proposed with Thruster on port 80, its storage and a rehearsed migration', async () => {
  const { imagePort, fields } = await propose(rails);
  expect(imagePort).toBe(80);
  expect(fields).toEqual({
    run: 'bin/thrust bin/rails server',
    health: '/up',
    requires: ['RAILS_MASTER_KEY'],
    database: 'postgres',
    releaseCommand: 'bin/rails db:prepare',
    rehearse: true,
    data: ['storage'],
  });
});

it('Rails without a page for the check is proposed without Thruster, which would pass it alone', async () => {
  expect((await propose({ ...rails, 'config/routes.rb': '' })).fields.run).toBe('bin/rails server');
});

it.each([
  ['EXPOSE 8080/tcp\r\nVOLUME ["/data/", "/tmp", "$HOME"]\r\n', {}, 8080, { data: ['/data'] }],
  ['EXPOSE 80\nVOLUME /cache\nFROM scratch\nENV PORT=8081', {}, 8081, {}],
  ['EXPOSE 8000\nCMD ["fastapi", "run", \\\n "--port", "80"]', {}, 80, {}],
  ['EXPOSE 9000 443\nEXPOSE 80\nEXPOSE 22', {}, 80, {}],
  ['EXPOSE 53/udp 1025 1110 8025', {}, 8025, {}],
  ['EXPOSE 2222 5232-5240', {}, 5232, {}],
  ['ARG P=4321\nENV WEB "$P"\nEXPOSE $WEB', {}, 4321, {}],
  ['CMD httpd -p 0.0.0.0:5232', {}, 5232, {}],
  ['CMD serve --listen=[::]:5232', {}, 5232, {}],
  ['CMD python3 -m http.server 8001', {}, 8001, {}],
  ['ENV HTTP_PORT=8080\nEXPOSE 80\nCMD thrust serve', {}, 8080, {}],
  ['CMD node app.js', { 'app.js': 'listen(process.env.PORT)' }, 3000, {}],
  ['EXPOSE 3000', { 'package.json': '{"dependencies": {"next": "16"}}' }, 3000, { health: '/' }],
  [
    'CMD gunicorn -b :8001 shop.wsgi',
    { 'manage.py': 'setdefault("DJANGO_SETTINGS_MODULE", "shop.settings")' },
    8001,
    { health: '/', releaseCommand: 'python manage.py migrate' },
  ],
])('a Dockerfile with %j and %j is proposed with `image.port` %i and %j', async (lines, files, imagePort, fields) => {
  const notes = expect.not.stringContaining('assumes');
  expect(await propose({ Dockerfile: `FROM base\n${lines}`, ...files })).toEqual({ imagePort, fields, notes });
});

it.each([
  ['FROM nginx:alpine', 80],
  ['FROM php:8.4-apache AS base\nFROM base', 80],
  ['FROM nginxinc/nginx-unprivileged', 8080],
  ['FROM php:8.4-fpm', 80],
  ['ARG BASE=local/base\nFROM --platform=linux/amd64 $BASE', 5232],
  ['FROM unknown', 3000],
])('without an EXPOSE, %j is proposed with `image.port` %i, as an assumption', async (Dockerfile, imagePort) => {
  const local: Record<string, string[]> = { 'local/base': ['22/tcp', '5232/tcp'], 'php:8.4-fpm': ['9000/tcp'] };
  const notes = expect.stringContaining(`assumes that the image listens on ${imagePort}`);
  const inspectBase = async (image: string) => local[image] && { exposed: local[image], volumes: [], workdir: '/' };
  expect(await propose({ Dockerfile }, { inspectBase })).toMatchObject({ imagePort, notes });
});

it.each([
  ['COPY php.ini /usr/local/etc/php/', ['/var/www/html']],
  ['COPY . /var/www', ['/var/www/html']],
  ['COPY theme /var/www/html/wp-content/themes/own', undefined],
  ['COPY --from=build /out .', undefined],
  ['WORKDIR ../tools\nCOPY . .', ['/var/www/html']],
])("the base image's VOLUME becomes `data` unless that would freeze copied files: %j", async (line, data) => {
  const inspectBase = async () => ({ exposed: ['80/tcp'], volumes: ['/var/www/html/'], workdir: '/var/www/html' });
  expect((await propose({ Dockerfile: `FROM wordpress\n${line}\n` }, { inspectBase })).fields.data).toEqual(data);
});

it.each([
  [5232, 5232],
  [80, 8080],
])('without a domain, an image on port %i is proposed with the public port %i', async (imagePort, port) => {
  expect(await propose({ Dockerfile: `FROM base\nEXPOSE ${imagePort}` }, { domain: [] })).toEqual({
    imagePort,
    fields: { port },
    notes: expect.stringContaining(`Other machines reach the image on port ${port}`),
  });
});

it('an image with `data` and without `database` restarts in place, because a volume may hold anything', async () => {
  const dir = writeProject(root, { Dockerfile: 'FROM scratch\nEXPOSE 80\nVOLUME /data\n' });
  const { text } = await proposeImage(dir, 'Dockerfile', { domain: ['shop.example.com'] });
  expect(parseManifest(text).overlap).toBe(false);
});

const app = 'FROM base\nWORKDIR /app\nCOPY . .\n';
const uploads = { '.gitignore': 'public/uploads/\n', 'public/index.html': '' };
const sqlite = { 'package.json': '{"dependencies": {"better-sqlite3": "12"}}', 'a.js': 'open("data/shop.db")' };

it('a VOLUME with the code is not proposed as `data`', async () => {
  const Dockerfile = 'FROM base\nWORKDIR /app\nCOPY . .\nVOLUME /app /store';
  expect((await propose({ Dockerfile })).fields.data).toEqual(['/store']);
});

it('a VOLUME with a variable of the Dockerfile is proposed as `data`', async () => {
  expect((await propose({ Dockerfile: `${app}ENV STORE=/store\nVOLUME $STORE` })).fields.data).toEqual(['/store']);
});

it.each([
  [app, ['public/uploads']],
  ['FROM base\nCOPY . /var/www', ['/var/www/public/uploads']],
  [`${app}VOLUME /data`, ['public/uploads', '/data']],
  [`${app}VOLUME /app/public`, ['public']],
])('with %j, an accepted directory of uploads is proposed as the `data` %j', async (Dockerfile, data) => {
  expect((await propose({ Dockerfile, ...uploads }, { accepted: ['uploads'] })).fields.data).toEqual(data);
});

it('uploads beside a VOLUME are to be added to `data`, which no comment repeats', async () => {
  const dir = writeProject(root, { Dockerfile: `${app}VOLUME /data`, ...uploads });
  const { text, notes } = await proposeImage(dir, 'Dockerfile', {});
  expect(text).not.toContain('# data:');
  expect(notes.join()).toContain('add public/uploads to `data`');
});

it.each([
  [app, ['data']],
  [`${app}VOLUME /var/lib/shop`, []],
  [`${app}VOLUME /tmp`, ['data']],
])('with %j, a project that uses SQLite gets the questions %j', async (Dockerfile, names) => {
  const { extras } = await proposeImage(writeProject(root, { Dockerfile, ...sqlite }), 'Dockerfile', {});
  expect(extras.map(({ name }) => name)).toEqual(names);
});

it.each([{ 'Cargo.lock': 'name = "libsqlite3-sys"' }, { ...sqlite, 'a.js': '' }])(
  'an image whose SQLite file is unknown is left to the data check: %j',
  async (files) => {
    const { text, extras, notes } = await proposeImage(
      writeProject(root, { Dockerfile: app, ...files }),
      'Dockerfile',
      {},
    );
    expect(extras).toEqual([]);
    expect(text + notes.join()).not.toMatch(/SQLite|read-only|data:/);
  },
);

it.each([
  ['USER node\nVOLUME /home/node/.n8n', '/home/node'],
  ['WORKDIR /home/node\nVOLUME /home/node/.n8n', '/home/node'],
  ['VOLUME /root', '/root'],
  ['ENV HOME=/config\nVOLUME /config/db', '/config'],
  ['USER node\nWORKDIR /home/node/app\nVOLUME /home/node/app/uploads', undefined],
  ['USER web\nVOLUME /home/shared', undefined],
])('an image with %j is proposed with the HOME %s', async (lines, home) => {
  const { fields } = await propose({ Dockerfile: `FROM base\n${lines}\nEXPOSE 80\n` });
  expect([fields.env?.HOME, fields.writable]).toEqual([home, undefined]);
});

it.each(['.env.example', '.example.env', '.env.sample'])('a note names the secrets that %s lists', async (file) => {
  const text =
    'PORT=80\r\nJWT_SECRET=\r\nexport API_KEY=hunter2\n# OLD_TOKEN=\nKEY_LENGTH=8\nSECRET_KEY_BASE=\nDB_PASSWORD=';
  const compose = 'services: {app: {build: ., environment: [DB_PASSWORD]}}';
  const { notes } = await propose({ Dockerfile: app, [file]: text, 'compose.yaml': compose });
  expect(notes).toContain(`${file} lists API_KEY, JWT_SECRET and SECRET_KEY_BASE. Set those`);
  expect(notes).not.toContain('hunter2');
});

it.each<[Record<string, string>, boolean]>([
  [{ Dockerfile: app }, true],
  [{ Dockerfile: app, '.dockerignore': '.git\n' }, true],
  [{ Dockerfile: app, '.dockerignore': '.git\nclaudecluster.yaml\n' }, false],
  [{ Dockerfile: app, '.dockerignore': '*\n!src\n' }, false],
  [{ Dockerfile: 'FROM base\nCOPY src /src' }, false],
])('the offer for %j says that the manifest belongs in .dockerignore: %s', async (files, isNoted) => {
  expect((await propose(files)).notes.includes('List claudecluster.yaml in .dockerignore')).toBe(isNoted);
});

it("uploads that Compose mounts, or that have a volume's name, are not offered again", async () => {
  const files = {
    Dockerfile: app,
    '.gitignore': 'local_uploads/\nuploads/\nmedia/\n',
    'compose.yaml': 'services: {app: {build: ., volumes: ["./local_uploads:/srv/uploads"]}}',
  };
  expect((await propose(files, { accepted: ['uploads'] })).fields.data).toEqual(['media', '/srv/uploads']);
});
