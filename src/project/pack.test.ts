import { execFileSync } from 'node:child_process';
import {
  chmodSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  renameSync,
  symlinkSync,
  truncateSync,
  writeFileSync,
} from 'node:fs';
import { basename, join } from 'node:path';
import * as fc from 'fast-check';
import ignore from 'ignore';
import { afterAll, expect, it } from 'vitest';
import { writeProject } from '../../test/support/project.ts';
import { removeDir, tempDir } from '../../test/support/temp.ts';
import { writeSource } from '../../test/support/write-source.ts';
import { createCa } from '../api/ca.ts';
import { hashRelease } from '../release/hash.ts';
import { checkServiceTree } from '../release/service-tree.ts';
import { removeTree } from '../release/tree.ts';
import { parseManifest } from './manifest/manifest.ts';
import { readIgnoreRules } from './pack/ignore-rules.ts';
import { type PackOptions, packService, type TargetNode } from './pack.ts';

const root = tempDir('pack');
afterAll(() => removeDir(root));

/** Packs, and writes the release to `dir` as a host would have it. */
async function pack(path: string, TMPDIR = root, options: Partial<PackOptions> = {}) {
  const packed = await packService({ path, env: { PATH: process.env.PATH, TMPDIR }, ...options });
  const dir = join(mkdtempSync(join(root, 'written-')), 'release');
  await writeSource(packed.source, dir);
  return { ...packed, dir };
}

const project = (files: Record<string, string> = {}): string => writeProject(root, files);

function archiveOf(dir: string): string {
  execFileSync('tar', ['-czf', `${dir}.tgz`, '-C', root, basename(dir)]);
  return `${dir}.tgz`;
}

/** Each kind of entry that packing adds or rewrites, and names whose order as bytes differs from that as text. */
function variedProject(): string {
  const dir = project({
    'claudecluster.yaml': 'name: shop\nrun: ./start\ndata: [var/db, uploads]\nwritable: tmp/cache',
    '.claudeclusterignore': '*.log',
    ...Object.fromEntries(['a/b', 'a-b', 'a.log', 'é', '😀', '\uff5e', 'uploads/x/.keep'].map((name) => [name, name])),
    'bin/server': 'not executable yet',
    'v/pyvenv.cfg': 'home = /usr/bin',
    'v/bin/tool': '#!/build/v/bin/python3 -E\nprint()',
    'v/lib/python3/site-packages/app.pth': '',
    large: 'x'.repeat(600_000),
  });
  writeFileSync(join(dir, 'v/lib/python3/site-packages/app.pth'), `${dir}/a\n/opt/other\n`);
  mkdirSync(join(dir, 'empty'));
  const links = {
    start: 'bin/server',
    'a/absolute': join(dir, 'é'),
    'v/bin/python3': '/bin/python3',
    log: 'uploads/x',
  };
  for (const [path, target] of Object.entries(links)) symlinkSync(target, join(dir, path));
  return dir;
}

it.each<[Partial<PackOptions>, string]>([
  [{}, '33b8219029b13d77d8806cd1e2a2ac3d05012a96882271ad43b2848d6c775d0f'],
  [{ version: '1.0.0' }, 'b15e044a941ac3644b5165f543fe7027d373d2bf763597118c173dbe72acf1ce'],
  [
    { manifestText: 'name: a\nunit: a\ndata: var/db' },
    'ddc8b8b1978add47494e3794ff916d33dcfc29182af736b4b2e5cd67fccf50a8',
  ],
])('a project packed with %j keeps its hash, and hosts accept it', async (options, hash) => {
  const { dir, spec, version, sizeBytes } = await pack(variedProject(), root, options);
  const tree = await hashRelease(dir, 'service');
  expect([version.buildHash, tree.hash, sizeBytes]).toEqual([hash, hash, tree.totalBytes]);
  expect(checkServiceTree(spec.name, dir, tree)).toEqual(version);
});

it('the files of an archive exist until `done`', async () => {
  const temporary = mkdtempSync(join(root, 'tmp-'));
  const { done } = await pack(archiveOf(project()), temporary);
  expect(readdirSync(temporary)).toHaveLength(1);
  await done();
  expect(readdirSync(temporary)).toEqual([]);
});

it('packing refuses links that leave the release only together', async () => {
  const dir = project({ 'a/b': '' });
  symlinkSync('..', join(dir, 'a/up'));
  symlinkSync('a/up/../x', join(dir, 'link'));
  await expect(pack(dir)).rejects.toThrow('the link link leaves the release');
});

it('packing refuses a manifest whose spec is too large for hosts', async () => {
  const variables = Array.from({ length: 40 }, (_, index) => `  A${index}: a${'"'.repeat(1000)}`);
  const dir = project({ 'claudecluster.yaml': `name: a\nrun: a\nenv:\n${variables.join('\n')}` });
  await expect(packService({ path: dir, env: {} })).rejects.toThrow('hosts cannot read this claudecluster.yaml');
});

it('the shortcut before the matcher of ignore patterns changes no result', async () => {
  const textOf = (...parts: string[]) => fc.string({ unit: fc.constantFrom(...parts), minLength: 1, maxLength: 5 });
  const pattern = textOf('a', 'b', '.', '/', '*', '**', '?', '!', '[ab]', '[a-b]', '\\a', ' ', 'é');
  const path = fc.array(textOf('a', 'b', 'a.', 'é'), { minLength: 1, maxLength: 3 }).map((names) => names.join('/'));
  const dir = project();
  const agree = (patterns: string[], paths: string[]): void => {
    writeFileSync(join(dir, '.claudeclusterignore'), patterns.join('\n'));
    const plain = ignore({ ignorecase: false }).add(patterns);
    const all = paths.flatMap((one) => [one, `${one}/`]);
    expect(all.filter(readIgnoreRules(dir))).toEqual(all.filter((one) => plain.ignores(one)));
  };
  await fc.assert(fc.property(fc.array(pattern, { maxLength: 2 }), fc.array(path, { minLength: 10 }), agree), {
    numRuns: 300,
  });
});

it('packing skips secrets and ignored files, keeps empty directories and leaves the project as it is', async () => {
  const dir = project({
    '.claudeclusterignore': '*.log\r\n!.env',
    'a/.env': '',
    'a/.git/x': '',
    'a/.claudecluster-dev/key': '',
    'a/x.log': '',
  });
  symlinkSync(join(dir, 'a'), join(dir, 'link'));
  const before = readdirSync(dir);
  const packed = await pack(dir, dir);
  expect(readdirSync(join(packed.dir, 'a'))).toEqual([]);
  expect(readlinkSync(join(packed.dir, 'link'))).toBe('a');
  await packed.done();
  expect(readdirSync(dir)).toEqual(before);
});

it("the hash is the same for an archive and another umask, and covers the application's version.json", async () => {
  const dir = project({ 'package.json': '{"version":"1.8.0"}', 'version.json': '1' });
  const { buildHash } = (await pack(dir)).version;
  chmodSync(join(dir, 'version.json'), 0o660);
  expect((await pack(archiveOf(dir))).version).toMatchObject({ buildHash, version: '1.8.0' });
  writeFileSync(join(dir, 'version.json'), '2');
  expect((await pack(dir)).version.buildHash).not.toBe(buildHash);
});

it.each(['../other', '/usr/../opt/none', '/home/none/bin'])(
  'packing refuses a link to %s and cleans up',
  async (target) => {
    const [dir, temporary] = [project(), mkdtempSync(join(root, 'tmp-'))];
    symlinkSync(target, join(dir, 'link'));
    await expect(pack(dir)).rejects.toMatchObject({ detail: { seen: `a link to ${target}` } });
    await expect(pack(archiveOf(dir), temporary)).rejects.toMatchObject({ detail: { seen: `a link to ${target}` } });
    expect(readdirSync(temporary)).toEqual([]);
  },
);

it("a script of a virtual environment runs with that environment's Python", async () => {
  const paths = 'v/lib/python3/site-packages/app.pth';
  const source = project({
    'v/pyvenv.cfg': 'home = /usr/bin',
    'v/bin/python3': '#!/bin/sh\necho "$0 $2"',
    'v/bin/tool': '#!/build/v/bin/python3\n',
    [paths]: '',
  });
  writeFileSync(join(source, paths), `${source}/src\n`);
  const { dir } = await pack(source);
  expect(execFileSync(join(dir, 'v/bin/tool'), ['a b'], { encoding: 'utf8' })).toBe(`${dir}/v/bin/python3 a b\n`);
  expect(readFileSync(join(dir, paths), 'utf8')).toBe('../../../../src\n');
});

it('packing refuses a program that was not built', async () => {
  await expect(pack(project({ 'claudecluster.yaml': 'name: a\nrun: ./app' }))).rejects.toThrow('./app cannot run');
});

it.each([
  ['node', 'shop'],
  ['python', 'visits'],
  ['shell', 'load-report'],
])('the %s example can be packed', async (example, name) => {
  expect(await pack(join(import.meta.dirname, '../../contrib/examples', example))).toMatchObject({
    spec: { name },
    notes: [],
  });
});

it("packing refuses a cluster's key in any file, and warns about another key", async () => {
  const [{ keyPem, certPem }, other] = await Promise.all([createCa('one'), createCa('two')]);
  const indented = `tls: |\n${keyPem}${certPem}`.replaceAll('\n', '\r\n  ');
  for (const files of [{ ci: keyPem, 'a.pem': certPem }, { ci: indented }, { ci: JSON.stringify([keyPem, certPem]) }]) {
    await expect(pack(project(files))).rejects.toThrow('cannot upload ci');
  }
  expect((await pack(project({ ci: indented, '.claudeclusterignore': 'ci' }))).notes).toEqual([]);
  expect((await pack(project({ web: other.keyPem, 'a.pem': certPem }))).notes.join()).toContain(
    'web has a private key',
  );
});

it('packing refuses a home directory and its parent, and leaves logins out of a project', async () => {
  const HOME = project({ '.ssh/id': '', '.npmrc': '' });
  for (const path of [HOME, root])
    await expect(packService({ path, env: { HOME } })).rejects.toThrow('your home directory');
  expect(readdirSync((await pack(HOME)).dir)).toEqual(['.claudecluster', 'claudecluster.yaml']);
});

it('packing points out a program that is in the release but not on the PATH', async () => {
  const dir = project({ 'claudecluster.yaml': 'name: a\nrun: gunicorn a:app', '.venv/bin/gunicorn': '' });
  expect((await pack(dir)).notes.join()).toContain('write .venv/bin/gunicorn');
});

it('`port` satisfies a required PORT', () => {
  expect(parseManifest('name: a\nrun: a\nport: 80\nrequires: PORT, A').requires).toEqual(['A']);
});

const withData = { 'claudecluster.yaml': 'name: shop\nrun: a\ndata: [uploads, var/cache, tmp/pids]' };

it('data directories become links, and a note names the content that is left out', async () => {
  const dir = project({ ...withData, 'uploads/logo.png': 'x', 'var/cache/.gitkeep': '', 'var/uploads/code': '' });
  symlinkSync('uploads/logo.png', join(dir, 'logo'));
  const packed = await pack(dir);
  expect(['uploads', 'var/cache', 'tmp/pids'].map((path) => readlinkSync(join(packed.dir, path)))).toEqual([
    '../../shared/uploads',
    '../../../shared/var/cache',
    '../../../shared/tmp/pids',
  ]);
  expect(readdirSync(join(packed.dir, 'var/uploads'))).toEqual(['code']);
  expect(packed.notes).toEqual([expect.stringMatching(/\(logo.png\) is not uploaded.*`initialData`/)]);
  expect(readFileSync(join(dir, 'uploads/logo.png'), 'utf8')).toBe('x');
  writeFileSync(join(dir, 'uploads/more'), '');
  expect((await pack(dir)).version.buildHash).toBe(packed.version.buildHash);
});

it('the data directories of an adopted unit are empty', async () => {
  const { dir } = await pack(project({ 'claudecluster.yaml': 'name: a\nunit: a\ndata: log', 'log/old': '' }));
  expect(readdirSync(join(dir, 'log'))).toEqual([]);
});

it('packing refuses a data directory that is a file or lies behind a link', async () => {
  await expect(pack(project({ ...withData, uploads: '' }))).rejects.toThrow('uploads cannot be a data directory');
  const dir = project({ ...withData, 'real/x': '' });
  symlinkSync('real', join(dir, 'var'));
  await expect(pack(dir)).rejects.toThrow('var/cache cannot be a data directory');
});

it.each(['uploads/../x', '../../shared/uploads', '../../data/link', '../../shared/link'])(
  'hosts refuse a release with data and another link to %s',
  async (target) => {
    const { dir, version } = await pack(project(withData));
    symlinkSync(target, join(dir, 'link'));
    const check = async () =>
      checkServiceTree('shop', dir, { ...(await hashRelease(dir, 'service')), hash: version.buildHash });
    await expect(check()).rejects.toThrow('the link link leaves the release');
  },
);

it("the daemon's own release cannot have a data link", async () => {
  await expect(hashRelease((await pack(project(withData))).dir, 'daemon')).rejects.toThrow('leaves the release');
});

it('packing warns of files that are named like secrets, except examples and packages', async () => {
  const names = ['api/.env.local', 'config/master.key', '.env.example', 'node_modules/a/secrets.json'];
  const { secretNotes } = await pack(project(Object.fromEntries(names.map((name) => [name, '']))));
  expect(secretNotes.map((note) => note.split(' ')[0]).sort()).toEqual(names.slice(0, 2));
});

it('an installed release leads to the data, which its removal does not touch', async () => {
  const base = project({ 'releases/.keep': '', 'shared/var/cache/page': 'kept' });
  const release = join(base, 'releases/one');
  renameSync((await pack(project(withData))).dir, release);
  expect(readFileSync(join(release, 'var/cache/page'), 'utf8')).toBe('kept');
  await removeTree(release);
  expect(readdirSync(join(base, 'shared/var/cache'))).toEqual(['page']);
});

it('hosts create the directories that a checkout has inside `data`, whatever the application wrote there', async () => {
  const kept = ['storage/app/public', 'storage/framework/cache', 'storage/framework/cache/data', 'storage/logs'];
  const dir = project({
    'claudecluster.yaml': 'name: shop\nrun: a\ndata: storage',
    '.claudeclusterignore': 'storage/debugbar',
    ...Object.fromEntries([...kept, 'storage/debugbar', 'storage/my files'].map((path) => [`${path}/.gitignore`, '*'])),
    'storage/logs/laravel.log': '',
    'storage/app/2026/photo.png': '',
  });
  mkdirSync(join(dir, 'storage/pids'));
  symlinkSync(project({ 'other/.keep': '' }), join(dir, 'storage/link'));
  const { spec, notes } = await pack(dir);
  expect(spec.dataDirectories).toEqual([...kept, 'storage/pids']);
  expect(notes.join()).toContain('Hosts do not create storage/my files');
});

it('a writable directory keeps its files, and is created if the project lacks it', async () => {
  const { dir } = await pack(project({ 'claudecluster.yaml': 'name: a\nrun: a\nwritable: a, b/c', 'a/page': '' }));
  expect(['a', 'b/c'].map((path) => readdirSync(join(dir, path)))).toEqual([['page'], []]);
});

it.each([
  ['real/file', 'real/file is a file'],
  ['link', 'link is a link'],
  ['link/cache', 'link is a link'],
])('packing refuses `writable: %s`', async (path, seen) => {
  const dir = project({ 'claudecluster.yaml': `name: a\nrun: a\nwritable: ${path}`, 'real/file': '' });
  symlinkSync('real', join(dir, 'link'));
  await expect(pack(dir)).rejects.toMatchObject({ detail: { seen } });
});

it('a new field is refused while any node is outdated, even one outside `hosts`', async () => {
  const nodes: TargetNode[] = [
    { nodeId: 'n1', role: 'voter', outdatedFor9: null },
    { nodeId: 'n2', role: 'voter', outdatedFor9: 'release' },
    { nodeId: 'n3', role: 'worker', outdatedFor9: 'package' },
  ];
  const path = project({ 'claudecluster.yaml': 'name: a\nrun: a\nhosts: n1\ndomain: a.test\npublicPorts: [25]' });
  await expect(packService({ path, nodes })).rejects.toMatchObject({
    code: 'refused',
    message: 'not all nodes support `publicPorts`',
    detail: { seen: expect.stringMatching(/n2.*n3/), next: expect.stringMatching(/setup.*package on n3/) },
  });
  expect((await packService({ path, nodes: nodes.slice(0, 1), env: { TMPDIR: root } })).spec.publicPorts).toEqual([25]);
});

it('the files that macOS adds change no release', async () => {
  const junk = { '.DS_Store': '', 'a/._b': '', '__MACOSX/a/._b': '' };
  const [plain, withJunk] = await Promise.all([pack(project({ 'a/b': '' })), pack(project({ 'a/b': '', ...junk }))]);
  expect(withJunk.version.buildHash).toBe(plain.version.buildHash);
});

it('a manifest from elsewhere replaces that of the directory, also inside the release', async () => {
  const cwd = project({ 'worker.yaml': 'name: worker\nrun: b', 'out/claudecluster.yml': 'name: other\nrun: c' });
  const { dir, spec } = await pack('out', root, { cwd, manifest: 'worker.yaml' });
  expect([spec.name, readdirSync(dir)]).toEqual(['worker', ['.claudecluster', 'claudecluster.yaml']]);
  expect(readFileSync(join(dir, 'claudecluster.yaml'), 'utf8')).toContain('worker');
  await expect(packService({ cwd, path: 'out', manifest: 'out' })).rejects.toMatchObject({ code: 'usage' });
});

it('a project above the limit is refused with its largest files, before anything is read', async () => {
  const path = project({ 'dump.sql': '', 'ignored.bin': '', '.claudeclusterignore': '*.bin' });
  for (const name of ['dump.sql', 'ignored.bin']) truncateSync(join(path, name), 3 * 1024 ** 3);
  await expect(pack(path, join(root, 'absent'))).rejects.toMatchObject({
    detail: { seen: expect.stringMatching(/\n3 GiB {2}dump.sql$/), wanted: 'at most 2 GiB (pushBytesMax)' },
  });
});

it.each<[(number | undefined)[], boolean]>([
  [[5_000, 5_000], false],
  [[5_000, 50_000], true],
  [[undefined], true],
])('voters with the limits %j accept a small project: %s', async (limits, accepted) => {
  const nodes = limits.map(
    (limit): TargetNode => ({ nodeId: 'n', role: 'voter', ...(limit && { pushBytesMax: limit }) }),
  );
  const packing = packService({ path: project({ a: '' }), nodes, env: { TMPDIR: root } });
  expect(await packing.then(Boolean, () => false)).toBe(accepted);
});

it('a manifest of 600 MB and 200,000 ignore patterns are refused', async () => {
  const path = project();
  truncateSync(join(path, 'claudecluster.yaml'), 600e6);
  await expect(pack(path)).rejects.toMatchObject({ detail: { seen: expect.stringContaining('at most 65536') } });
  await expect(pack(project({ '.claudeclusterignore': 'a\n'.repeat(200_000) }))).rejects.toThrow('too large');
});

it.each([
  [
    'node_modules/.vite/deps.json',
    [expect.stringContaining('no node_modules, or an empty one. Add `install: npm ci`')],
  ],
  ['node_modules/other/index.js', []],
])('a project with dependencies and only %s gets the notes %j', async (file, notes) => {
  const dir = project({
    'claudecluster.yaml': 'name: shop\nrun: node a.js\nenv: {NODE_ENV: production}',
    'package.json': '{"dependencies": {"express": "5"}}',
    'a.js': '',
    [file]: '',
  });
  expect((await pack(dir)).notes).toEqual(notes);
});
