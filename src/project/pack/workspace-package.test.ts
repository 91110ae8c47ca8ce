import { execFileSync } from 'node:child_process';
import { generateKeyPairSync } from 'node:crypto';
import { mkdirSync, realpathSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { writeProject } from '../../../test/support/project.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { writeSource } from '../../../test/support/write-source.ts';
import { hashRelease } from '../../release/hash.ts';
import { checkServiceTree, readSpec } from '../../release/service-tree.ts';
import { type PackedService, type PackOptions, packService } from '../pack.ts';
import { type BuildChoice, proposeBuild } from '../proposals/propose-build.ts';
import { packBuilt } from './pack-built.ts';

const root = realpathSync(tempDir('workspace'));
afterAll(() => removeDir(root));

type Files = Record<string, string>;
const json = JSON.stringify;
const empty = (...paths: string[]): Files => Object.fromEntries(paths.map((path) => [path, '']));
const manifest = (fields: string): Files => ({ 'apps/api/claudecluster.yaml': `name: shop\nruntime: none\n${fields}` });
const needs = (dependencies: Files): Files => ({ 'apps/api/package.json': json({ name: 'shop', dependencies }) });

/** Returns the directory of the package. */
const workspace = (files: Files): string =>
  join(
    writeProject(root, {
      'package.json': json({ workspaces: ['apps/*', 'packages/*'] }),
      'package-lock.json': '{}',
      'packages/words/package.json': json({ name: 'words' }),
      ...needs({}),
      ...manifest('build: npm ci\nrun: a'),
      ...files,
    }),
    'apps/api',
  );
const pack = (files: Files, options: Partial<PackOptions> = {}) =>
  packService({ path: workspace(files), env: { PATH: process.env.PATH }, ...options });
const filesOf = ({ source }: Pick<PackedService, 'source'>): string[] =>
  source.list.entries
    .filter(({ kind, path }) => kind !== 'dir' && !/^\.claudecluster\/|package(-lock)?\.json$|ignore$/.test(path))
    .map(({ path }) => path)
    .sort();

it.each<[string, Files]>([
  ['npm ci', {}],
  ['pnpm install', {}],
  ['npx --yes pnpm@10 install --frozen-lockfile', {}],
  ['cd ../.. && npm install', {}],
  ['sh build.sh', { 'apps/api/build.sh': '# not npm install\nnpm ci' }],
  ['npm install', needs({ words: '^1.0.0' })],
  ['npx pnpm install', needs({ ms: 'catalog:' })],
  ['npm ci', { 'package.json': json({ workspaces: { packages: ['./{apps,libs}/a*/'] } }) }],
  ['pnpm i', { 'package.json': '{}', 'pnpm-workspace.yaml': '\ufeffpackages:\r\n  - "**" # all\r\n' }],
])('a package is uploaded with its workspace for `%s` and %j', async (script, files) => {
  const packed = await pack({ ...manifest(`build: ${script}\nrun: a`), ...files });
  expect(packed.spec.workspace).toBe('apps/api');
  expect(packed.source.list.entries.map(({ path }) => path)).toContain('packages/words/package.json');
});

it.each<[string, Files]>([
  ['npm ci', empty('apps/api/package-lock.json')],
  ['npm install', needs({ ms: '2' })],
  ['npm ci || npm install', {}],
  ['npx --yes pnpm@10 install', {}],
  ['npm install -g pnpm && pnpm install', {}],
  ['cd ui && npm ci && cd ..', empty('apps/api/ui/package-lock.json')],
  ['node bundle.js', needs({ words: '*' })],
  ['npm i', { ...needs({ words: '^1.0.0' }), 'packages/words/package.json': json({ name: 'words', files: ['lib'] }) }],
  ['npm ci', { 'package.json': json({ workspaces: ['packages/*'] }) }],
  ['pnpm i', { 'pnpm-workspace.yaml': 'packages: [apps/*, "!**/api/**"]' }],
  ['pnpm i', { 'package.json': '{}', 'pnpm-workspace.yaml': 'packages: [' }],
])('a package is uploaded alone for `%s` and %j', async (script, files) => {
  const packed = await pack({ ...manifest(`build: ${script}\nrun: a`), ...files });
  expect([packed.spec.workspace, filesOf(packed)]).toEqual([undefined, ['claudecluster.yaml']]);
});

it('each .claudeclusterignore of a workspace starts at its directory, and the package obeys only its own', async () => {
  const packed = await pack({
    '.gitignore': '*.log',
    '.claudeclusterignore': '/apps\n*.md',
    'apps/api/.claudeclusterignore': '/test',
    'packages/words/.claudeclusterignore': '/dump.sql',
    ...empty('a.md', 'test', 'apps/web/a', 'apps/api/a.md', 'apps/api/a.log', 'apps/api/test'),
    ...empty('packages/words/dump.sql', 'packages/words/node_modules/a'),
  });
  expect(filesOf(packed)).toEqual(['apps/api/a.md', 'apps/api/claudecluster.yaml', 'test']);
});

it("the secrets, manifests and data of a workspace's other packages are not uploaded", async () => {
  const packed = await pack({
    '.claudeclusterignore': '!/.env.shared',
    '.npmrc': '_authToken=abc',
    'apps/web/tls.pem': generateKeyPairSync('ed25519').privateKey.export({ type: 'pkcs8', format: 'pem' }).toString(),
    'apps/web/claudecluster.yaml': 'name: web\nrun: a\ndata: [uploads]',
    ...empty('.env', '.env.shared', 'apps/web/.env', 'apps/web/.env.production', 'apps/web/uploads/a'),
    ...empty('apps/api/.env', 'apps/api/.env.production'),
  });
  expect(filesOf(packed)).toEqual(['.env.shared', 'apps/api/.env.production', 'apps/api/claudecluster.yaml']);
  expect(packed.notes.join('\n')).toContain('not uploaded: apps/web/.env.production and apps/web/tls.pem');
  expect(packed.notes.join('\n')).toContain('apps/api/.env is not uploaded');
  expect(packed.secretNotes).toHaveLength(2);
});

it("`data` with a path that the workspace's root has too is refused before the build", async () => {
  const files = { ...manifest('build: npm ci\nrun: a\ndata: [db]'), ...empty('db/schema.sql') };
  await expect(pack(files)).rejects.toThrow("the workspace's root has db too");
});

const withBuilds = {
  'apps/api/package.json': json({ scripts: { start: 'node a.js', build: 'tsc' }, dependencies: { words: '*' } }),
  'packages/words/package.json': json({ name: 'words', scripts: { build: 'tsc' }, dependencies: { '@a/base': '*' } }),
  'packages/base/package.json': json({ name: '@a/base', scripts: { build: 'tsc' }, devDependencies: { words: '*' } }),
  'packages/other/package.json': json({ name: 'other', scripts: { build: 'tsc' } }),
};
const npmScript = 'npm ci --include-workspace-root\nnpm run build -w @a/base\nnpm run build -w words\nnpm run build';
const pnpmScript = 'pnpm --filter "{.}..." install --frozen-lockfile\npnpm --filter "{.}..." run build';

it.each<[string[], BuildChoice, string | undefined]>([
  [[], { isUnattended: true }, npmScript],
  [['node_modules/a'], { isUnattended: false }, npmScript],
  [['node_modules/a'], { isUnattended: true }, undefined],
  [['pnpm-lock.yaml', 'apps/api/node_modules/a'], { isUnattended: true }, pnpmScript],
])('a package of a workspace with %j and %j gets the proposed build %j', (paths, choice, script) => {
  const steps = proposeBuild(workspace({ ...withBuilds, ...empty(...paths) }), choice);
  const lines = script?.split('\n');
  expect([steps?.install, steps?.build]).toEqual([lines?.slice(0, 1), lines?.slice(1)]);
});

/** `script` does the work of the build. */
async function build(fields: string, files: Files, script: (work: string) => void) {
  const { source, spec, recipe } = await pack(files, { manifestText: `name: shop\nbuild: npm ci\n${fields}` });
  if (recipe === undefined) throw new Error('no recipe');
  const [work, dir] = [join(writeProject(root), 'work'), join(writeProject(root), 'release')];
  await writeSource(source, work);
  execFileSync('chmod', ['-R', 'u+w', work]);
  script(work);
  const built = { arch: 'x64', ...(recipe.output && { output: recipe.output }) };
  const order = { id: 'a', recipe, source: source.list.hash, spec: { ...spec, built }, hosts: [], bytesMax: 1 << 30 };
  const packed = await packBuilt(work, order, '');
  await writeSource(packed.source, dir);
  checkServiceTree('shop', dir, await hashRelease(dir, 'service'));
  const links = packed.source.list.entries.filter(({ kind }) => kind === 'link');
  const targets = links.map(({ path, content }) => `${path} ${Buffer.from(content, 'hex')}`);
  return { files: filesOf(packed), targets, spec: readSpec(dir) };
}

it("the paths of a package's manifest start at the package, and its data keeps its name on the host", async () => {
  const fields = 'run: node_modules/.bin/serve\nreleaseCommand: bin/migrate\ndata: [storage]\nwritable: [tmp]';
  const files = empty('apps/api/bin/migrate', 'apps/api/storage/logs/.keep', 'packages/words/serve');
  const { targets, spec } = await build(fields, files, (work) => {
    mkdirSync(join(work, 'node_modules/.bin'), { recursive: true });
    symlinkSync('../../packages/words/serve', join(work, 'node_modules/.bin/serve'));
  });
  expect(spec).toMatchObject({ data: ['storage'], dataDirectories: ['storage/logs'], writable: ['apps/api/tmp'] });
  expect(targets.sort()).toEqual([
    'apps/api/node_modules/.bin/serve ../../../../node_modules/.bin/serve',
    'apps/api/storage ../../storage',
    'node_modules/.bin/serve ../../packages/words/serve',
    'storage ../../shared/storage',
  ]);
});

it("a package's `buildOutput` becomes the release without the workspace", async () => {
  const fields = 'run: ./a\nbuildOutput: out\ndata: [storage]\nwritable: [tmp]';
  const { files, spec } = await build(fields, { 'apps/api/.claudeclusterignore': '/b' }, (work) => {
    mkdirSync(join(work, 'apps/api/out'));
    for (const name of ['a', 'b']) writeFileSync(join(work, 'apps/api/out', name), '');
  });
  expect([files, spec?.writable]).toEqual([['a', 'claudecluster.yaml', 'storage'], ['tmp']]);
});
