import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { writeProject } from '../../../test/support/project.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { parseManifest } from '../manifest/manifest.ts';
import { type ProposalOptions, proposeManifest } from './propose.ts';
import { findUploadDirectories } from './propose-data.ts';

type Files = Record<string, string>;

const root = tempDir('uploads');
afterAll(() => removeDir(root));

const server = { Procfile: 'web: node a.js', 'a.js': 'process.env.PORT' };
const propose = (files: Files, options: ProposalOptions = {}) =>
  proposeManifest(writeProject(root, { ...server, ...files }), options) ?? { text: '', notes: [] };

it.each<[string, Files, string[]]>([
  ['a placeholder', { 'public/uploads/.gitkeep': '' }, ['public/uploads']],
  ['placeholders further down', { 'storage/a/.gitignore': '*', 'storage/a/view.php': '' }, ['storage']],
  ['ignored files', { '.gitignore': 'media/', 'shop/media/a.png': '' }, ['shop/media']],
  ['ignored endings', { '.gitignore': '*.db', 'data/.keep': '', 'data/a.db': '' }, ['data']],
  ['a default among uploads', { '.gitignore': 'uploads/*\n!uploads/a.png', 'uploads/a.png': '' }, ['uploads']],
  ['a fresh checkout', { '.gitignore': '/media\r\nweb/uploads/**\r\n', 'web/a.css': '' }, ['media', 'web/uploads']],
  ['an ignored link', { '.gitignore': '/public/storage', 'public/a': '', 'storage/.keep': '' }, ['storage']],
  ['a module of the same name', { '.gitignore': '/storage', 'lib/storage/a.go': '' }, ['storage']],
  ['a module', { 'storage/index.ts': '', 'storage/.gitkeep': '', 'media/__init__.py': '' }, []],
  [
    'a module that a pattern matches',
    { '.gitignore': 'storage\nuploads', 'storage/a.go': '', 'uploads/b/a.go': '' },
    [],
  ],
  ['a module without code yet', { 'src/storage/.gitkeep': '' }, []],
  ['artwork', { 'media/logo.png': '', 'media/.gitkeep': '', 'uploads/a.png': '' }, []],
  ['tests, packages and caches', { 'test/uploads/.keep': '', 'vendor/media/.keep': '', 'tmp/storage/.keep': '' }, []],
  ['an ignored program', { '.gitignore': '/storage', storage: '' }, []],
  ['a pattern that is taken back', { '.gitignore': 'media\n!media' }, []],
  ['a pattern for a missing parent', { '.gitignore': 'public/uploads' }, []],
  ['a .gitignore that is too large', { '.gitignore': 'a\n'.repeat(20_000), 'uploads/.keep': '' }, []],
])('the uploads of a project with %s are %j', (_, files, paths) => {
  expect(findUploadDirectories(writeProject(root, files))).toEqual(paths);
});

it("a project below the top of its repository follows the repository's patterns", () => {
  const dir = writeProject(root, { '.git/HEAD': '', '.gitignore': 'api/uploads\nweb/media', 'api/a.js': '' });
  expect(findUploadDirectories(join(dir, 'api'))).toEqual(['uploads']);
});

it('uploads are a comment with a note until the user accepts them, and bring no rehearsal', () => {
  const files = { 'uploads/.keep': '', 'media/.keep': '', 'migrate.js': '' };
  expect(propose(files).text).toContain('# data: [media, uploads]');
  expect(propose(files).notes.join()).toMatch(/media, uploads.*uncomment `data`/);
  const { text } = propose(files, { accepted: ['uploads', 'releaseCommand'] });
  expect(parseManifest(text).data).toEqual(['media', 'uploads']);
  expect(text).not.toContain('rehearse');
});

it('uploads and SQLite share `data`, and no directory lies inside another', () => {
  const files = { 'db.js': 'require("node:sqlite"); open("storage/db/a.db")', 'storage/.keep': '' };
  expect(parseManifest(propose(files, { accepted: ['data', 'uploads'] }).text).data).toEqual(['storage']);
  expect(propose(files, { accepted: ['data'] }).notes.join()).toContain('add storage to `data`');
});

it.each([
  ['go.mod', 'require modernc.org/sqlite v1.0.0 // indirect', true],
  ['package-lock.json', `{"node_modules/a/node_modules/sqlite3": {}}${' '.repeat(2 ** 21)}`, true],
  ['package-lock.json', '{"node_modules/knex": {"peerDependencies": {"sqlite3": "*"}}}', false],
  ['package-lock.json', '{"node_modules/sqlite3": {"dev": true}}', false],
  ['pnpm-lock.yaml', "packages:\n  '@libsql/client@0.1.0':", true],
  ['yarn.lock', 'better-sqlite3@^11:', true],
  ['uv.lock', 'name = "aiosqlite"', true],
  ['Gemfile.lock', '    sqlite3 (2.0.0)', true],
  ['Cargo.toml', 'rusqlite = "0.31"', true],
  ['Cargo.toml', '# rusqlite = "0.31"', false],
  ['pom.xml', '<artifactId>sqlite-jdbc</artifactId>', true],
  ['shop.csproj', '<PackageReference Include="Microsoft.Data.Sqlite" />', true],
  ['mix.exs', '{:ecto_sqlite3, "~> 0.1"}', true],
  ['a.py', 'import os, sqlite3', true],
])('a driver of SQLite in %s gets a note about `data` (case %#)', (file, text, isNoted) => {
  expect(/SQLite.*`data`/.test(propose({ [file]: text }).notes.join())).toBe(isNoted);
});

it.each([[[]], [['.cache']]])('a node_modules with only %j is no installation', (names) => {
  const dir = writeProject(root, { ...server, 'package.json': '{"dependencies": {"a": "1"}}' });
  mkdirSync(join(dir, 'node_modules', ...names), { recursive: true });
  expect(proposeManifest(dir, { build: { isUnattended: false } })?.text).toContain('install: npm install');
});
