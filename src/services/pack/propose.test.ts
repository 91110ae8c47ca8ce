import { execFileSync } from 'node:child_process';
import { afterAll, expect, it } from 'vitest';
import { writeProject } from '../../../test/support/project.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { expandArgv } from '../expand.ts';
import { parseManifest } from './manifest.ts';
import { proposeManifest } from './propose.ts';

const root = tempDir('propose');
afterAll(() => removeDir(root));

type Files = Record<string, string>;
const propose = (files: Files) => proposeManifest(writeProject(root, files)) ?? { text: '', notes: [] };
const packageJson = (scripts: Files, dependencies: Files = {}): Files => ({
  'package.json': JSON.stringify({ name: '@a/My_Shop', scripts, dependencies }),
});
const next = { ...packageJson({ start: 'next start' }, { next: '16' }), '.next/BUILD_ID': '' };
const django = {
  'manage.py': `os.environ.setdefault('DJANGO_SETTINGS_MODULE', 'shop.settings')`,
  'shop/settings.py': 'ALLOWED_HOSTS = [\n    ".shop.example.com",\n]',
  'shop/urls.py': `urlpatterns = [\n    path('admin/', admin.site.urls),\n]`,
};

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
    django,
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
    { 'app/main.py': 'api = FastAPI()' },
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
  ['a single executable', { 'my tool': '#!/bin/sh' }, { run: ['./my tool'], port: null }],
])('a valid manifest is proposed for %s', (_, files, manifest) => {
  expect(parseManifest(propose(files).text)).toMatchObject(manifest);
});

it.each([
  'printf [%s] $JAVA_OPTS -jar $UNSET app.jar',
  'printf [%s] "$SECRET" --port=$PORT',
  `printf [%s] '$PORT' \\$PORT "\${UNSET:-$SECRET}" && true`,
])('the proposal for `%s` does what a shell does, in both formats', (line) => {
  const env = { JAVA_OPTS: '-Xmx1g -Da=b', SECRET: 'a$b &c', PORT: '80' };
  const output = ([program = '', ...args]: string[]): string => execFileSync(program, args, { env, encoding: 'utf8' });
  const { run } = parseManifest(propose({ Procfile: `web: ${line}` }).text);
  for (const format of [1, 2] as const) expect(output(expandArgv(run, env, format))).toBe(output(['sh', '-c', line]));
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
  expect(propose({ Procfile: 'web: a\nworker: celery\u00a0worker' }).notes).toEqual([
    expect.stringContaining('line 2 has a non-breaking'),
  ]);
});

it('a proposal names the lines and scripts that it leaves out', () => {
  const Procfile = '# processes\nweb: npm start\nconsole: a\n\nweb: b\nweb node c\nrun: d';
  expect(propose({ Procfile, ...packageJson({ prestart: 'tsc', start: 'node a' }) }).notes).toEqual([
    expect.stringMatching(/line 3 .*claudecluster run/),
    expect.stringMatching(/line 5 .*earlier line/),
    expect.stringMatching(/line 6 .*name: command/),
    expect.stringMatching(/line 7 .*is not "run"/),
    expect.stringContaining('prestart'),
  ]);
});
