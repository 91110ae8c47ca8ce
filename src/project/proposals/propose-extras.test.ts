import { afterAll, expect, it } from 'vitest';
import { parse } from 'yaml';
import { writeProject } from '../../../test/support/project.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { parseManifest } from '../manifest/manifest.ts';
import { type ProposalOptions, proposeManifest } from './propose.ts';

type Files = Record<string, string>;

const root = tempDir('extras');
afterAll(() => removeDir(root));

const propose = (files: Files, options: ProposalOptions = {}) =>
  proposeManifest(writeProject(root, files), { build: { isUnattended: false }, ...options }) ?? { text: '', notes: [] };
const all: ProposalOptions = { accepted: ['database', 'data', 'releaseCommand', 'worker'] };

function extrasIn(text: string): object {
  parseManifest(text);
  const { database, data, releaseCommand, rehearse, processes } = parse(text);
  return { database, data, releaseCommand, rehearse, worker: processes?.worker };
}

const node = (names: string[], scripts: Files = {}, code = ''): Files => ({
  'package.json': JSON.stringify({ scripts, dependencies: Object.fromEntries(names.map((name) => [name, '1'])) }),
  'server.js': code,
});
const hono = node(['hono', 'drizzle-orm', 'postgres'], {
  build: 'tsup',
  'db:generate': 'drizzle-kit generate',
  'db:migrate': 'drizzle-kit migrate',
  worker: 'node dist/worker.js',
});
const rails = { 'config.ru': '', 'bin/rails': '' };
const postgres = { database: 'postgres', rehearse: true };

it.each<[string, Files, object]>([
  [
    'Hono with Drizzle',
    hono,
    { ...postgres, releaseCommand: 'node_modules/.bin/drizzle-kit migrate', worker: 'node dist/worker.js' },
  ],
  [
    'Prisma',
    {
      ...node(['prisma'], { migrate: 'prisma migrate dev' }),
      'prisma/schema.prisma': 'provider = "postgresql"',
      'prisma/migrations/a': '',
    },
    { ...postgres, releaseCommand: 'node_modules/.bin/prisma migrate deploy' },
  ],
  ['SQLite in its own directory', node(['better-sqlite3'], {}, 'open("./var/a.db")'), { data: ['var'] }],
  [
    'SQLite beside code',
    { ...node([], {}, 'require("node:sqlite"); open("db/a.db")'), 'db/schema.sql': '' },
    { data: ['data'] },
  ],
  [
    'Django with Celery',
    {
      'manage.py': '"DJANGO_SETTINGS_MODULE", "shop.settings"',
      'requirements.txt': 'psycopg[binary]>=3',
      'shop/settings.py': '"django.db.backends.sqlite3"',
      'shop/celery.py': 'app = Celery()',
    },
    { ...postgres, releaseCommand: '.venv/bin/python manage.py migrate', worker: '.venv/bin/celery -A shop worker' },
  ],
  [
    'FastAPI with Alembic',
    {
      'main.py': 'app = FastAPI()',
      'pyproject.toml': '[project]\ndependencies = [\n  "asyncpg>=1",\n]',
      'alembic.ini': '',
    },
    { ...postgres, releaseCommand: '.venv/bin/alembic upgrade head' },
  ],
  [
    'Rails with Sidekiq',
    { ...rails, Gemfile: 'gem "pg"\ngroup :test do\n  gem "sqlite3"\nend\ngem "sidekiq"' },
    { ...postgres, releaseCommand: expect.stringContaining('rails db:'), worker: 'bundle exec sidekiq' },
  ],
  [
    'Rails with SQLite',
    {
      ...rails,
      Gemfile: 'gem "sqlite3"',
      'config/database.yml': 'database: storage/production.sqlite3',
      'storage/.keep': '',
    },
    { data: ['storage'], releaseCommand: expect.stringContaining('rails db:'), rehearse: true },
  ],
  [
    'Go',
    {
      'go.mod': 'module shop\nrequire (\n github.com/jackc/pgx/v5 v5.7.1\n modernc.org/sqlite v1.0.0 // indirect\n)',
      'main.go': 'package main',
      'cmd/migrate/a.go': 'package main',
      'cmd/worker/a.go': 'package main',
    },
    { ...postgres, releaseCommand: 'bin/migrate', worker: 'bin/worker' },
  ],
])('%s gets what its user accepts, and otherwise the same as comments with a note', (_, files, expected) => {
  const { text, notes } = propose(files);
  expect(extrasIn(propose(files, all).text)).toEqual(expected);
  expect(extrasIn(text)).toEqual({});
  expect(extrasIn(text.replace(/^# /gm, ''))).toEqual(expected);
  expect(notes.join()).toContain('uncomment');
});

it('a queue gets Redis if its user accepts that', () => {
  const files = node(['bullmq']);
  expect(parseManifest(propose(files, { accepted: ['redis'] }).text).redis).toBe(true);
  expect(propose(files).text).toContain('# redis: true');
});

it('a proposal has no rehearsal for an external database', () => {
  expect(extrasIn(propose(hono, { accepted: ['releaseCommand'] }).text)).toMatchObject({
    releaseCommand: expect.any(String),
    rehearse: undefined,
  });
});

it("a Procfile's migration and worker win over the scripts", () => {
  const { text } = propose({ ...hono, a: '', b: '', c: '', Procfile: 'web: ./a\nrelease: ./b\nmail: ./c' }, all);
  expect(extrasIn(text)).toEqual({ ...postgres, releaseCommand: './b' });
});

it('a note says where an SQLite file at the top of the project must move', () => {
  expect(propose(node(['sqlite3'], {}, 'open("a.db")'), all).notes.join()).toContain('must open a.db in data/');
});

it('a proposal has `watch`', () => {
  expect(parseManifest(propose(hono).text).watchMs).toBe(600_000);
});
