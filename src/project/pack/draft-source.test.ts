import { execFileSync } from 'node:child_process';
import { mkdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import * as fc from 'fast-check';
import { afterAll, expect, it } from 'vitest';
import { writeProject } from '../../../test/support/project.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { type PackedService, type PackOptions, packService } from '../pack.ts';

const root = tempDir('source');
afterAll(() => removeDir(root));

const env = { PATH: process.env.PATH, TMPDIR: root, XDG_CONFIG_HOME: join(root, 'config'), GIT_CONFIG_NOSYSTEM: '1' };
const manifest = 'name: shop\nrun: dist/server\nbuild: make\n';
type Files = Record<string, string | Buffer>;
const project = (files: Files): string => writeProject(root, { 'claudecluster.yaml': manifest, ...files });
const empty = (...paths: string[]): Files => Object.fromEntries(paths.map((path) => [path, '']));
const pack = (path: string, options: Partial<PackOptions> = {}) => packService({ path, env, ...options });
const git = (cwd: string, ...args: string[]): string => execFileSync('git', args, { cwd, env, encoding: 'utf8' });

/** Without those that every test has. */
const filesOf = ({ source }: PackedService): string[] =>
  source.list.entries
    .filter(({ kind }) => kind !== 'dir')
    .map(({ path }) => Buffer.from(path, 'latin1').toString())
    .filter((path) => !/^\.claudecluster\/|(^|\/)(\.gitignore|claudecluster\.yaml)$/.test(path))
    .sort();

const nested = {
  '.gitignore': '\ufeff# outputs\r\nbuild/\r\n*.log\r\n!keep.log\r\n/top\r\n',
  'app/[id]/.gitignore': '!build/\n/local\n*.tmp',
  ...empty('build/a', 'a.log', 'keep.log', 'top', 'app/top', 'app/a.tmp', 'app/i/a.tmp'),
  ...empty('app/[id]/build/a', 'app/[id]/local', 'app/[id]/x/local', 'app/[id]/x/a.tmp', 'app/[id]/b.log'),
};

it.each(['a directory without git', 'an archive'])(
  'the source in %s lacks what .gitignore files list',
  async (kind) => {
    const dir = project(nested);
    execFileSync('tar', ['-czf', `${dir}.tgz`, '-C', root, basename(dir)]);
    const packed = await pack(kind === 'an archive' ? `${dir}.tgz` : dir);
    await packed.done();
    const kept = ['app/[id]/build/a', 'app/[id]/x/local', 'app/a.tmp', 'app/i/a.tmp', 'app/top', 'keep.log'];
    expect(filesOf(packed)).toEqual(kept);
  },
);

it('the source has the files that git would add, for any patterns', async () => {
  const dirs = ['', 'a/', 'a/b/', '[x] !/', 'a/(y)*/'];
  const dir = project(empty(...dirs.flatMap((at) => ['f', 'g.log', 'c/f', 'c/b/h'].map((name) => at + name))));
  git(dir, 'init', '-q');
  const bodies = ['f', '/f', 'b', 'b/', 'f/', 'c/f', 'c/*', 'c/**', '**/b', '*.log', '*', '*/', '/c/ ', 'c/**/h', '?'];
  const pattern = fc.tuple(fc.constantFrom('', '!'), fc.constantFrom(...bodies)).map((parts) => parts.join(''));
  const files = fc.array(fc.array(pattern, { maxLength: 3 }), { minLength: dirs.length, maxLength: dirs.length });
  const property = fc.property(files, async (patterns) => {
    for (const [index, at] of dirs.entries())
      writeFileSync(join(dir, at, '.gitignore'), patterns[index]?.join('\n') ?? '');
    const wanted = git(dir, 'ls-files', '-z', '--others', '--exclude-standard').split('\0');
    expect(filesOf(await pack(dir))).toEqual(wanted.filter((path) => !/^$|\.gitignore|\.yaml/.test(path)).sort());
  });
  await fc.assert(property, { numRuns: Number(process.env.FC_RUNS ?? 15) });
}, 120_000);

it("a project in a subdirectory obeys its repository's patterns, and keeps the files that git tracks", async () => {
  const top = project({
    '.gitignore': '*.log\n/apps/api/tmp\nvendor/',
    'apps/.gitignore': 'api/cache',
    'apps/api/claudecluster.yaml': manifest,
    ...empty(...['a.js', 'a.log', 'é.log', 'tmp', 'cache', 'mine', 'a.swp'].map((name) => `apps/api/${name}`)),
    ...empty('apps/api/vendor/lib/tracked', 'apps/api/vendor/lib/other'),
  });
  git(top, 'init', '-q');
  git(top, 'add', '-f', 'apps/api/é.log', 'apps/api/vendor/lib/tracked');
  mkdirSync(join(top, '.git/info'), { recursive: true });
  writeFileSync(join(top, '.git/info/exclude'), 'mine');
  mkdirSync(join(env.XDG_CONFIG_HOME, 'git'), { recursive: true });
  writeFileSync(join(env.XDG_CONFIG_HOME, 'git/ignore'), '*.swp');
  expect(filesOf(await pack(join(top, 'apps/api')))).toEqual(['a.js', 'vendor/lib/tracked', 'é.log']);
  const withoutGit = { env: { ...env, PATH: root } };
  expect(filesOf(await pack(join(top, 'apps/api'), withoutGit))).toEqual(['a.js']);
});

it('a project that only lies in an ignored directory of another repository keeps its files', async () => {
  const top = project({ '.gitignore': '*', 'shop/claudecluster.yaml': manifest, ...empty('shop/a.js') });
  git(top, 'init', '-q');
  expect(filesOf(await pack(join(top, 'shop')))).toEqual(['a.js']);
});

it('installed packages, a Node.js, data and what .claudeclusterignore lists never travel, even if git tracks them', async () => {
  const dir = project({
    'claudecluster.yaml': `${manifest}data: [storage]`,
    '.claudeclusterignore': 'manual\n.*ignore',
    ...empty('a.js', '.env', 'manual/a', 'node_modules/a/a.js', 'ui/node_modules/a', 'py/pyvenv.cfg', 'py/lib/a'),
    ...empty('.claudecluster-node/bin/node', 'storage/photo', 'storage/logs/.keep', 'storage/logs/today'),
  });
  symlinkSync('/home/me/python', join(dir, 'py/python'));
  git(dir, 'init', '-q');
  git(dir, 'add', '-f', '.');
  expect(filesOf(await pack(dir))).toEqual([
    '.claudeclusterignore',
    'a.js',
    'storage/.gitkeep',
    'storage/logs/.gitkeep',
  ]);
});

it('.npmrc travels unless it has a login', async () => {
  const packed = await pack(
    project({
      '.npmrc': `legacy-peer-deps=true\n//npm.example.com/:_authToken=\${NPM_TOKEN}\n; _auth=abc`,
      'a/.npmrc': '//npm.example.com/:_authToken = abc',
      'b/.npmrc': 'registry=https://me:abc@npm.example.com',
    }),
  );
  expect(filesOf(packed)).toEqual(['.npmrc']);
  expect(packed.notes).toEqual([expect.stringMatching(/^a\/.npmrc .*`buildSecrets`/), expect.stringMatching(/^b\//)]);
});

it('a working directory has the hash of a fresh checkout, and no check needs the result of the build', async () => {
  const files = {
    '.gitignore': '*.log\n.env',
    'package.json': '{"dependencies":{"a":"1"}}',
    '.nvmrc': '22',
    go: '#!/bin/sh',
  };
  const [fresh, used] = [project(files), project({ ...files, ...empty('logs/old/a.log', 'node_modules/a/a.js') })];
  const packed = await pack(fresh);
  expect(packed).toMatchObject({ notes: [], recipe: { script: 'make', node: '22' }, spec: { v: 2 } });
  expect(packed.spec).not.toHaveProperty('built');
  expect(packed.source.list.entries.find(({ path }) => path === 'go')?.mode).toBe(0o555);
  expect((await pack(used)).version.buildHash).toBe(packed.version.buildHash);
  writeFileSync(join(used, '.env'), 'A=1');
  expect((await pack(used)).notes).toEqual([expect.stringContaining('.env is not uploaded')]);
  rmSync(join(used, 'go'));
  expect((await pack(used)).version.buildHash).not.toBe(packed.version.buildHash);
});

it('an empty commit changes neither the source nor a version that comes from git, even in a shallow clone, unless it has a tag', async () => {
  const dir = project({});
  const commit = (): string =>
    git(dir, '-c', 'user.name=a', '-c', 'user.email=a@a.test', 'commit', '--allow-empty', '-qma');
  git(dir, 'init', '-q');
  git(dir, 'add', '.');
  commit();
  const { buildHash } = (await pack(dir)).version;
  commit();
  expect((await pack(dir)).version).toMatchObject({ buildHash, gitCommit: git(dir, 'rev-parse', 'HEAD').trim() });
  const packShallow = () => {
    const clone = join(project({}), 'clone');
    git(dir, 'clone', '-q', '--depth=1', `file://${dir}`, clone);
    return pack(clone);
  };
  const shallow = await packShallow();
  commit();
  expect((await packShallow()).version.buildHash).toBe(shallow.version.buildHash);
  git(dir, 'tag', 'v2');
  expect((await packShallow()).spec.version).toBe('v2');
  commit();
  expect((await pack(dir)).spec.version).toBe('v2');
});

const engines = { 'package.json': '{"engines": {"node": " >=18 "}}' };
it.each<[string, Files, string | undefined]>([
  ['`runtime` first', { 'claudecluster.yaml': `${manifest}runtime: node 24`, '.nvmrc': 'x', ...engines }, '24'],
  ['`runtime: none`', { 'claudecluster.yaml': `${manifest}runtime: none`, ...engines }, undefined],
  ['.nvmrc second', { '.nvmrc': 'v22.1.0\n', '.node-version': '20', ...engines }, '22.1.0'],
  ['.node-version third', { '.node-version': '20\r\n', ...engines }, '20'],
  ['engines.node last', { '.nvmrc': '\n', '.node-version': 'system', ...engines }, '>=18'],
  ['an .nvmrc with a BOM and comments', { '.nvmrc': '\ufeff# ours\r\n\r\nlts/Iron # LTS\r\na=b\r\n' }, 'lts/iron'],
  ["an .nvmrc from PowerShell's `>`", { '.nvmrc': Buffer.from('\ufeffv22.1.0\r\n', 'utf16le') }, '22.1.0'],
  ["nvm's name for the newest", { '.nvmrc': 'node' }, 'latest'],
  ['no sign of Node.js', {}, undefined],
])('the version of Node.js with %s', async (_, files, node) => {
  const { recipe, notes } = await pack(project(files));
  expect([recipe?.node, notes]).toEqual([node, []]);
});

it("a project without a version of Node.js takes its repository's, or the newest LTS with a note", async () => {
  const top = project({ '.nvmrc': '22', 'api/claudecluster.yaml': manifest, 'api/package.json': '{}' });
  const notes = [expect.stringContaining('`runtime: node 22`')];
  expect(await pack(join(top, 'api'))).toMatchObject({ recipe: { node: 'lts/*' }, notes });
  git(top, 'init', '-q');
  expect(await pack(join(top, 'api'))).toMatchObject({ recipe: { node: '22' }, notes: [] });
});

it.each([
  ['.tool-versions', 'nodejs 20.11.1\n'],
  ['package.json', '{"volta": {"node": "20.11.1"}}'],
])('a Node.js that %s pins for a version manager gets a note with the line that keeps it', async (file, text) => {
  const dir = project({ 'claudecluster.yaml': manifest, 'package.json': '{}', [file]: text });
  const note = `${file} names Node.js 20.11.1, but the build takes the newest LTS release. To keep that version, add \`runtime: node 20.11.1\`.`;
  expect(await pack(dir)).toMatchObject({ recipe: { node: 'lts/*' }, notes: [note] });
});

it.each(['twenty', '20\n22', 'lts/-1'])('an .nvmrc with %j is refused', async (text) => {
  await expect(pack(project({ '.nvmrc': text }))).rejects.toThrow('.nvmrc names no version of Node.js');
});

it('a lock file that git ignores gets a note', async () => {
  const { notes } = await pack(project({ '.gitignore': 'yarn.lock', ...empty('yarn.lock', 'uv.lock') }));
  expect(notes).toEqual([expect.stringContaining('yarn.lock is ignored')]);
});

const withInstall = (fields: string, files: Files = {}): string =>
  project({ 'claudecluster.yaml': `name: shop\nrun: a\nruntime: none\n${fields}`, ...files });

it('a path of installFiles that is not uploaded is refused', async () => {
  const dir = withInstall('install: make\ninstallFiles: [a, b]', { ...empty('a/a', 'b'), '.gitignore': 'b' });
  await expect(pack(dir)).rejects.toThrow('installFiles: the source has no b');
});

it.each([
  ['install: npm ci', /`prepare` of package.json and binding.gyp may need/],
  ['install: npm ci\ninstallFiles: [binding.gyp]', /^$/],
  ['install: pip install -e .', /does not see the source/],
  ['install: echo $CLAUDECLUSTER_COMMIT', /does not get CLAUDECLUSTER_COMMIT/],
  ['install: [a && b, c d]', /`install` continues/],
])('%j gets the notes %s', async (fields, note) => {
  const dir = withInstall(fields, { 'package.json': '{"scripts": {"prepare": "tsc"}}', 'binding.gyp': '' });
  expect((await pack(dir)).notes.join()).toMatch(note);
});
