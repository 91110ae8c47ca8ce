import { execFileSync } from 'node:child_process';
import { afterAll, expect, it } from 'vitest';
import { writeProject } from '../../../test/support/project.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { expandArgv } from '../../services/expand.ts';
import { parseManifest, parseVariants } from '../manifest/manifest.ts';
import { proposeManifest } from './propose.ts';

const root = tempDir('propose');
afterAll(() => removeDir(root));

type Files = Record<string, string>;
const projectWith = (files: Files): string => writeProject(root, { 'a.js': '', 'a.ts': '', 'a.py': '', ...files });
const propose = (files: Files) => proposeManifest(projectWith(files)) ?? { text: '', notes: [] };
const packageJson = (scripts: Files, dependencies: Files = {}): Files => ({
  'package.json': JSON.stringify({ name: '@a/My_Shop', scripts, dependencies }),
});
const next = { ...packageJson({ start: 'next start' }, { next: '16' }), '.next/BUILD_ID': '' };
const django = {
  'manage.py': `os.environ.setdefault('DJANGO_SETTINGS_MODULE', 'shop.settings')`,
  'shop/settings.py': 'ALLOWED_HOSTS = [\n    ".shop.example.com",\n]',
  'shop/urls.py': `urlpatterns = [\n    path('admin/', admin.site.urls),\n]`,
};
const djangoSource = { ...django, 'requirements.txt': 'Django\ngunicorn' };

it.each<[string, Files, object]>([
  [
    'Next.js',
    { ...next, 'node_modules/.bin/next': '' },
    {
      name: 'my-shop',
      run: ['node_modules/.bin/next', 'start'],
      port: 3000,
      health: { path: '/' },
      writable: ['.next'],
    },
  ],
  ['Next.js on a fixed port', packageJson({ start: 'next start -p 4000' }), { port: 4000 }],
  [
    'the standalone build of Next.js',
    { ...next, 'server.js': 'parseInt(process.env.PORT, 10) || 3000; env.__NEXT_PRIVATE_STANDALONE_CONFIG = 1' },
    { run: ['node', 'server.js'], port: 3000, writable: ['.next'] },
  ],
  [
    'Django',
    djangoSource,
    {
      run: ['.venv/bin/python', '-m', 'gunicorn', 'shop.wsgi'],
      port: 8000,
      health: { path: '/admin/login/', headers: { Host: 'shop.example.com' } },
    },
  ],
  [
    'Django with a Procfile',
    { ...django, Procfile: 'web: daphne a' },
    { run: ['daphne', 'a'], health: { kind: 'http' } },
  ],
  [
    'a worker beside Django',
    { ...django, Procfile: 'worker: celery' },
    { run: [], port: null, health: { kind: 'process' }, processes: { worker: { run: ['celery'] } } },
  ],
  [
    'FastAPI',
    { 'app/main.py': 'api = FastAPI()', 'requirements.txt': 'fastapi\nuvicorn' },
    { run: expect.arrayContaining(['app.main:api', '$PORT']), port: 8000 },
  ],
  [
    'Rails',
    { 'config.ru': '', 'bin/rails': '', 'config/routes.rb': 'get "up" => "rails/health#show"' },
    { port: 3000, health: { path: '/up' }, env: { RAILS_ENV: 'production' }, writable: ['tmp'] },
  ],
  ['Node-RED', packageJson({}, { 'node-red': '5' }), { port: 1880, stopSignal: 'SIGINT' }],
  ['Nuxt', { '.output/server/index.mjs': '' }, { run: ['node', '.output/server/index.mjs'], port: 3000 }],
  [
    'Spring Boot',
    { 'build.gradle': 'org.springframework.boot', 'build/libs/a-plain.jar': '', 'build/libs/a.jar': '' },
    { run: ['java', '-jar', 'build/libs/a.jar', '--server.port=$PORT'], port: 8080 },
  ],
  ['Express', { ...packageJson({}, { express: '5' }), 'index.js': 'listen(process.env.PORT || 8081)' }, { port: 8081 }],
  [
    'a Procfile from Windows',
    { Procfile: 'release: x\r\nweb: a && b\r\n' },
    { run: ['sh', '-c', 'a && b'], port: 3000, releaseCommand: ['x'] },
  ],
  [
    'scripts that npm would start',
    {
      ...packageJson({ start: 'npm run serve', serve: 'NODE_ENV=production node a.js', db: 'knex up' }),
      Procfile: 'web: npm start -- --port $PORT\nrelease: yarn db',
    },
    { run: ['node', 'a.js', '--port', '$PORT'], env: { NODE_ENV: 'production' }, releaseCommand: ['knex', 'up'] },
  ],
  ['a script that calls itself', packageJson({ start: 'npm start' }), { run: ['npm', 'start'] }],
  [
    'pyproject.toml',
    { 'pyproject.toml': '[project]\nname = "api"\n[project.scripts]\nserve = "a:b"' },
    { name: 'api', run: ['.venv/bin/serve'] },
  ],
  ['a default port in Python', { Procfile: 'web: python3 a.py', 'a.py': 'get("PORT", "5001")' }, { port: 5001 }],
  ['a single executable', { 'my tool': '#!/bin/sh\npython3 -m http.server' }, { run: ['./my tool'], port: null }],
])('a valid manifest is proposed for %s', (_, files, manifest) => {
  expect(parseManifest(propose(files).text)).toMatchObject(manifest);
});

it.each([
  'printf [%s] $JAVA_OPTS -jar $UNSET app.jar',
  'printf [%s] "$SECRET" --port=$PORT',
  `printf [%s] '$PORT' \\$PORT "\${UNSET:-$SECRET}" && true`,
])('the proposal for `%s` does what a shell does', (line) => {
  const env = { JAVA_OPTS: '-Xmx1g -Da=b', SECRET: 'a$b &c', PORT: '80' };
  const output = ([program = '', ...args]: string[]): string => execFileSync(program, args, { env, encoding: 'utf8' });
  const { run } = parseManifest(propose({ Procfile: `web: ${line}` }).text);
  expect(output(expandArgv(run, env))).toBe(output(['sh', '-c', line]));
});

it('a proposal has every line of a Procfile, and keeps the variables of each to itself', () => {
  const Procfile =
    'web: A=1 gunicorn a\nrelease: migrate\nWorker: QUEUE=* rake work\nmail: B=2 send\ntimer: celery -A a beat\nclock: tick';
  const manifest = parseManifest(propose({ Procfile }).text);
  expect(manifest).toMatchObject({
    run: ['gunicorn', 'a'],
    web: { env: { A: '1' } },
    releaseCommand: ['migrate'],
    processes: {
      worker: { run: ['sh', '-c', 'QUEUE=* rake work'] },
      mail: { run: ['send'], env: { B: '2' } },
      timer: { singleton: true },
      clock: { singleton: true },
    },
  });
  expect([manifest.env, manifest.processes?.worker?.singleton]).toEqual([{}, undefined]);
});

it('a proposal warns of a pasted space in a Procfile, which joins two arguments', () => {
  expect(propose({ Procfile: 'web: a $PORT\nworker: celery\u00a0worker' }).notes).toEqual([
    expect.stringContaining('line 2 has a non-breaking'),
  ]);
});

it('a proposal names the lines and scripts that it leaves out', () => {
  const Procfile = '# processes\nweb: npm start\nconsole: a\n\nweb: b\nweb node c\nrun: d';
  expect(propose({ Procfile, ...packageJson({ prestart: 'tsc', start: 'node a $PORT' }) }).notes).toEqual([
    expect.stringMatching(/line 3 .*claudecluster run/),
    expect.stringMatching(/line 5 .*earlier line/),
    expect.stringMatching(/line 6 .*name: command/),
    expect.stringMatching(/line 7 .*is not "run"/),
    expect.stringContaining('prestart'),
  ]);
});

const app = (scripts: Files = {}, more: object = {}): Files => ({
  'package.json': JSON.stringify({ scripts: { start: 'node a.js', ...scripts }, dependencies: { a: '1' }, ...more }),
});
const npm = { 'package-lock.json': '{}' };
const pip = 'python3 -m venv .venv\n.venv/bin/pip install -r requirements.txt';

function proposeSource(files: Files, isUnattended = false, domain: string[] = []) {
  const text = proposeManifest(projectWith(files), { build: { isUnattended }, domain })?.text ?? '';
  const [{ manifest, build }] = parseVariants(text);
  return {
    ...manifest,
    ...build,
    install: build?.install?.script,
    inputs: build?.install?.inputs,
    script: build?.script,
  };
}

it.each<[string, Files, object]>([
  ['npm', { ...app({ build: 'tsc' }), ...npm }, { install: 'npm ci', script: 'npm run build', run: ['node', 'a.js'] }],
  ['npm without a lock file', app(), { install: 'npm install', script: undefined }],
  ['a program of a package', { ...app({ start: 'tsx a.ts' }), ...npm }, { run: ['node_modules/.bin/tsx', 'a.ts'] }],
  [
    'a main file that the build makes',
    { ...app({ start: '', build: 'tsc' }, { main: 'dist/a.js' }), ...npm },
    { run: ['node', 'dist/a.js'] },
  ],
  [
    'a native module',
    { ...app(), ...npm, 'binding.gyp': '' },
    { install: undefined, script: 'npm ci', packages: ['g++', 'make'] },
  ],
  [
    'pnpm, with a large lock file',
    { ...app(), 'pnpm-lock.yaml': `lockfileVersion: '6.0'\n${'#'.repeat(2 ** 21)}` },
    { install: 'pnpm install --frozen-lockfile' },
  ],
  [
    'the package manager that package.json names',
    { ...app({}, { packageManager: 'yarn@1.22.22+sha512.a' }), 'yarn.lock': '', 'pnpm-lock.yaml': '' },
    { install: 'yarn install --frozen-lockfile' },
  ],
  [
    'Yarn 4',
    { ...app({ build: 'tsc', prepare: 'tsc' }), 'yarn.lock': '__metadata:' },
    {
      script: 'export YARN_NODE_LINKER=node-modules && yarn run build',
      install: expect.stringMatching(/node-modules\s.*--immutable/),
    },
  ],
  [
    'Next.js',
    { ...packageJson({ start: 'next start', build: 'next build' }, { next: '16' }), ...npm },
    { install: 'npm ci', script: 'npm run build', run: ['node_modules/.bin/next', 'start'] },
  ],
  [
    'the standalone output of Next.js',
    { ...next, ...npm, 'next.config.ts': "export default { output: 'standalone' };" },
    { script: expect.stringContaining('cp -r .next/static'), output: '.next/standalone', run: ['node', 'server.js'] },
  ],
  [
    'Nuxt',
    { ...packageJson({ build: 'nuxt build' }, { nuxt: '4' }), ...npm },
    { run: ['node', '.output/server/index.mjs'] },
  ],
  [
    'Django',
    { ...django, 'shop/settings.py': 'STATIC_ROOT = "s"', 'requirements.txt': 'Django\n# gunicorn', 'venv/bin/a': '' },
    {
      install: `${pip}\n.venv/bin/pip install gunicorn`,
      script: 'SECRET_KEY=unused .venv/bin/python manage.py collectstatic --noinput',
      packages: ['python3-venv'],
      run: ['.venv/bin/python', '-m', 'gunicorn', 'shop.wsgi'],
    },
  ],
  [
    'a Procfile for Python',
    { Procfile: 'web: gunicorn a\nrelease: python manage.py migrate', 'manage.py': '', 'requirements.txt': '' },
    { install: pip, run: ['.venv/bin/gunicorn', 'a'], releaseCommand: ['.venv/bin/python', 'manage.py', 'migrate'] },
  ],
  [
    'uv',
    { 'uv.lock': '', 'pyproject.toml': '', 'main.py': '' },
    { script: undefined, install: expect.stringContaining('uv sync --frozen'), run: ['.venv/bin/python3', 'main.py'] },
  ],
  [
    'uv, with a server that the project does not list',
    { ...django, 'uv.lock': '', 'pyproject.toml': '' },
    { install: expect.stringContaining('.venv/bin/python -m pip install gunicorn') },
  ],
  [
    'Poetry, with a script of the project',
    { 'poetry.lock': '', 'pyproject.toml': '[tool.poetry.scripts]\nserve = "a:main"' },
    { script: '~/.pypoetry/bin/poetry install --only-root', run: ['.venv/bin/serve'] },
  ],
])('a build is proposed for %s', (_, files, expected) => {
  expect(proposeSource(files)).toMatchObject(expected);
});

const inBuild = { install: undefined, script: expect.stringMatching(/npm ci|pip install/) };
const depending = (dependencies: Files): Files => ({ ...app({}, { dependencies }), ...npm });
const withSibling = (fields: object): Files => ({
  ...app({}, { workspaces: ['lib'] }),
  ...npm,
  'lib/package.json': JSON.stringify(fields),
});
const python = (files: Files): Files => ({ Procfile: 'web: gunicorn a', ...files });

it.each<[string, Files, object]>([
  [
    'scripts that need no source',
    { ...app({ prepare: 'husky || true', postinstall: 'patch-package' }), ...npm },
    { install: 'npm ci', script: undefined },
  ],
  [
    'its own postinstall',
    { ...app({ postinstall: 'nuxt prepare', build: 'nuxt build' }), ...npm },
    {
      install: expect.stringMatching(/^sed .*postinstall.*\nnpm ci\nmv /),
      script: 'npm run postinstall && npm run build',
    },
  ],
  ['its own preinstall', { ...app({ preinstall: 'node a.js' }), ...npm }, inBuild],
  [
    'Next.js and a preinstall',
    { ...packageJson({ preinstall: './a' }, { next: '16' }), ...npm },
    { script: 'npm ci\nnpx next build\nrm -rf .next/cache' },
  ],
  [
    'Prisma',
    { ...depending({ prisma: '6', '@prisma/client': '6' }), 'prisma/schema.prisma': '' },
    { install: 'npm ci', script: 'npx prisma generate' },
  ],
  ['local archives', depending({ a: 'file:./v/a.tgz', b: 'v/b.tgz' }), { inputs: ['v/a.tgz', 'v/b.tgz'] }],
  ['a local directory', depending({ a: 'file:lib' }), inBuild],
  ['a plain workspace', withSibling({}), { install: 'npm ci' }],
  ["another package's prepare", withSibling({ scripts: { prepare: 'tsc' } }), inBuild],
  ["another package's program", withSibling({ bin: 'a.js' }), inBuild],
  [
    'nested requirements',
    python({
      'requirements.txt': '-r deps/a.txt # x\r\n./w/a.whl\r\n-e git+https://a/b',
      'deps/a.txt': '-cb.txt\n-r a.txt',
    }),
    { install: pip, inputs: ['deps/a.txt', 'deps/b.txt', 'w/a.whl'] },
  ],
  ...['-e .', '.[web]', 'libs/a', 'a @ file:lib', '--find-links=wheels'].map((line): [string, Files, object] => [
    `the requirement ${line}`,
    python({ 'requirements.txt': line }),
    inBuild,
  ]),
  [
    'its own package for uv',
    python({ 'uv.lock': '', 'pyproject.toml': '[build-system]' }),
    { install: expect.stringContaining('--no-install-project'), script: expect.stringContaining('--inexact') },
  ],
  [
    'a local package for uv',
    python({ 'uv.lock': '', 'pyproject.toml': '[tool.uv.sources]\na = { path = "lib" }' }),
    inBuild,
  ],
])('a proposal gives the source to each step that needs it, for a project with %s', (_, files, expected) => {
  expect(proposeSource(files)).toMatchObject(expected);
});

it.each<[string, Files, boolean]>([
  ['installed packages without a lock file', { ...app(), 'node_modules/a/a.js': '' }, false],
  ['a project that a script has installed and built', { ...app(), ...npm, 'node_modules/a/a.js': '' }, true],
  ["a script's environment from a lock file", { ...django, 'uv.lock': '', '.venv/pyvenv.cfg': '' }, true],
  ['a bundle that a script deploys', app(), true],
  ['a virtual environment that a script deploys', { ...django, 'requirements.txt': '', '.venv/pyvenv.cfg': '' }, true],
  ["a script's project for the hosts' Python", { Procfile: 'web: python3 a.py', 'requirements.txt': '' }, true],
  ['the standalone build of Next.js', { ...next, 'server.js': '__NEXT_PRIVATE_STANDALONE_CONFIG' }, false],
  ['Rails with a lock file for its assets', { ...app(), ...npm, Gemfile: '' }, false],
])('no build is proposed for %s', (_, files, isUnattended) => {
  expect(proposeSource(files, isUnattended)).not.toHaveProperty('timeoutMs');
});

it('a script gets a build for a lock file, and for a project that lacks its virtual environment', () => {
  expect(proposeSource({ ...app(), ...npm }, true).install).toBe('npm ci');
  expect(proposeSource({ ...django, 'requirements.txt': 'gunicorn' }, true).install).toBe(pip);
});

it.each([
  ['listen(process.env.PORT || 8081)', null],
  ['const port = 3000\nconst app = express()\napp.listen(port, () => {})', 3000],
  ['server.listen(8080)', 8080],
])('a proposal with a domain names a port only if the code fixes it: %j', (code, port) => {
  const domain = ['shop.example.com'];
  expect(proposeSource({ ...app(), 'a.js': code }, false, domain)).toMatchObject({ domain, port });
});

it.each([
  ['gunicorn a:b', 'gunicorn --bind 127.0.0.1:$PORT a:b'],
  ['gunicorn a:b -b 0.0.0.0:$PORT', 'gunicorn a:b -b 127.0.0.1:$PORT'],
  ['gunicorn a:b --bind=:$PORT', 'gunicorn a:b --bind=127.0.0.1:$PORT'],
  ['gunicorn a:b -b 10.0.0.1:$PORT', 'gunicorn a:b -b 10.0.0.1:$PORT'],
  ['bin/migrate && gunicorn a:b', 'bin/migrate && gunicorn --bind 127.0.0.1:$PORT a:b'],
  ['uvicorn a:b --host :: --port $PORT', 'uvicorn a:b --host 127.0.0.1 --port $PORT'],
  ['bundle exec puma -C config/puma.rb', 'puma -b tcp://127.0.0.1:$PORT -C config/puma.rb'],
  ['bundle exec puma -t 5:5 -p $PORT', 'puma -t 5:5 -b tcp://127.0.0.1:$PORT'],
  ['bin/rails server -p $PORT', 'bin/rails server -b 127.0.0.1 -p $PORT'],
  ['next start', 'next start -H 127.0.0.1'],
  ['node-red', 'node-red -D uiHost=127.0.0.1'],
  ['bin/serve --name puma --allow 0.0.0.0/0', 'bin/serve --name puma --allow 0.0.0.0/0'],
])('only behind the proxy, the proposal for `%s` is `%s`', (line, proxied) => {
  const files = { 'bin/migrate': '', 'bin/rails': '', 'bin/serve': '', 'config/puma.rb': '' };
  const runOf = (domain: string[]) =>
    proposeSource({ ...files, Procfile: `web: ${line}` }, false, domain).run?.join(' ');
  expect(runOf(['shop.example.com'])).toContain(proxied);
  expect(runOf([])).toContain(line);
});

it.each<[string, Files, RegExp]>([
  ['Django', djangoSource, /gunicorn --bind 127.0.0.1:\$PORT shop.wsgi/],
  ['FastAPI', { 'main.py': 'app = FastAPI()', 'requirements.txt': 'fastapi\nuvicorn' }, /--host 127.0.0.1 /],
  ['Astro', { 'dist/server/entry.mjs': '' }, /HOST: 127.0.0.1/],
  ['Fastify', { ...packageJson({ start: 'fastify start app.js' }), 'app.js': '' }, /FASTIFY_ADDRESS: 127.0.0.1/],
  ['standalone Next.js', { ...next, 'server.js': '__NEXT_PRIVATE_STANDALONE_CONFIG' }, /HOSTNAME: 127.0.0.1/],
  ['Next.js with middleware', { ...next, 'src/middleware.ts': '' }, /next start\n/],
])('%s with a domain listens on loopback if it can', (_, files, setting) => {
  expect(proposeManifest(writeProject(root, files), { domain: ['shop.example.com'] })?.text).toMatch(setting);
});

it.each([
  ['ALLOWED_HOSTS = [\n  "a.test",  # "b"\n  "*",\n]', false],
  ['ALLOWED_HOSTS: list[str] = os.getenv("HOSTS", "*").split(",")', false],
  ['ALLOWED_HOSTS = ["a.test"]\nALLOWED_HOSTS += [".example.com"]', false],
  ['from .common import *', false],
  ['from .common import *\nALLOWED_HOSTS = ["a.test"]\nSITE = "shop.example.com"', true],
  ['ALLOWED_HOSTS = os.environ["HOSTS"].split(",")', true],
])('the Django settings %j get a note on ALLOWED_HOSTS: %s', (settings, isNoted) => {
  const files = { ...djangoSource, 'shop/settings.py': settings, 'shop/common.py': 'ALLOWED_HOSTS = ["*"]' };
  const proposal = proposeManifest(writeProject(root, files), { domain: ['shop.example.com'] });
  expect(proposal?.notes.join().includes('ALLOWED_HOSTS')).toBe(isNoted);
});

it('Django with a domain is checked with that name, and a note asks to allow it', () => {
  const { text = '', notes } = proposeManifest(writeProject(root, djangoSource), { domain: ['new.example.com'] }) ?? {};
  expect(parseManifest(text).health).not.toHaveProperty('headers');
  expect(notes).toContainEqual(expect.stringContaining('Add new.example.com'));
});

it.each([
  ['web: gunicorn shop.wsgi', true],
  ['web: gunicorn shop.wsgi\nrelease: ./migrate', false],
])('a Django project with the Procfile %j gets the advice to migrate: %s', (Procfile, isAdvised) => {
  const { notes } = propose({
    'manage.py': `os.environ.setdefault('DJANGO_SETTINGS_MODULE', 'shop.settings')`,
    'requirements.txt': 'Django\ngunicorn',
    migrate: '',
    Procfile,
  });
  expect(notes.some((note) => /manage.py migrate.*uncomment `releaseCommand`/.test(note))).toBe(isAdvised);
});

it.each<[string, Files, boolean]>([
  ['an unknown program', { Procfile: 'web: shop' }, true],
  ['a constant named PORT', { Procfile: 'web: python3 a.py', 'a.py': 'PORT = 8000' }, true],
  ['a port from its own settings', { ...packageJson({ start: 'node a.js' }, { express: '5' }) }, true],
  ['PORT in another file', { Procfile: 'web: node a.js', 'lib/config.js': 'process.env.PORT' }, false],
  ['a port in its code', { Procfile: 'web: node a.js', 'a.js': 'app.listen(8080)' }, false],
  ['a server that reads PORT', { Procfile: 'web: gunicorn a' }, false],
  ['a framework', next, false],
])('a proposal says whether it guesses the port of a project with %s', (_, files, isGuessed) => {
  for (const domain of [[], ['shop.example.com']])
    expect(proposeManifest(projectWith(files), { domain })?.notes.join().includes('guess')).toBe(isGuessed);
});
