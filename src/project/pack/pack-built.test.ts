import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, readFileSync, realpathSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { writeProject } from '../../../test/support/project.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { writeSource } from '../../../test/support/write-source.ts';
import type { BuildOrder } from '../../ports/builds.ts';
import { hashRelease } from '../../release/hash.ts';
import { checkServiceTree, readSpec } from '../../release/service-tree.ts';
import { packService } from '../pack.ts';
import { packBuilt } from './pack-built.ts';

const root = realpathSync(tempDir('built'));
afterAll(() => removeDir(root));

type Files = Record<string, string>;
const newDir = (): string => join(mkdtempSync(join(root, 'dir-')), 'tree');

/** Packs a project, and writes its source as the build host has it. */
async function prepare(fields: string, files: Files = {}, hosts: BuildOrder['hosts'] = []) {
  const path = writeProject(root, { 'claudecluster.yaml': `name: shop\nbuild: make\n${fields}`, ...files });
  const { source, spec, recipe } = await packService({ path, env: { PATH: process.env.PATH } });
  if (recipe === undefined) throw new Error('no recipe');
  const work = newDir();
  await writeSource(source, work);
  execFileSync('chmod', ['-R', 'u+w', work]);
  const built = {
    arch: 'x64',
    ...(recipe.output && { output: recipe.output }),
    ...(recipe.node && { node: true as const }),
  };
  const order = { id: 'a', recipe, source: source.list.hash, spec: { ...spec, built }, hosts, bytesMax: 1 << 30 };
  return {
    work,
    order,
    /** Writes what the script would, and the release as a host has it. */
    async finish(written: Files = {}) {
      for (const [name, content] of Object.entries(written)) {
        mkdirSync(dirname(join(work, name)), { recursive: true });
        writeFileSync(join(work, name), content, { mode: content.startsWith('#!') ? 0o755 : 0o644 });
      }
      const packed = await packBuilt(work, order, 'abc1234');
      const dir = newDir();
      await writeSource(packed.source, dir);
      return { ...packed, dir, has: (...paths: string[]) => paths.filter((one) => existsSync(join(dir, one))) };
    },
  };
}

it("a built release has what git ignores, its Node.js, and the order's spec with the directories of `data`", async () => {
  const { order, finish } = await prepare('run: dist/server\nruntime: node 22\ndata: [storage]', {
    '.gitignore': 'dist\nnode_modules',
    '.claudeclusterignore': '*.map',
    '.npmrc': 'fund=false',
    'package.json': '{"engines":{"node":"1"},"dependencies":{"a":"1"}}',
    'storage/logs/.keep': '',
  });
  const kept = [
    'dist/server',
    'node_modules/a/a.js',
    '.claudecluster-node/lib/a.map',
    '.claudecluster-node/lib/.npmrc',
  ];
  const written = [...kept, 'dist/a.map', 'storage/logs/build.log'];
  const { dir, has, notes } = await finish(Object.fromEntries(written.map((path) => [path, 'x'])));
  expect(has(...written, '.npmrc')).toEqual(kept);
  expect(notes).toEqual([expect.stringContaining('storage is a data directory')]);
  expect(readSpec(dir)).toEqual({ ...order.spec, dataDirectories: ['storage/logs'] });
  expect(checkServiceTree('shop', dir, await hashRelease(dir, 'service'))).toMatchObject({ gitCommit: 'abc1234' });
});

it('`buildOutput` becomes the release, with the manifest and without a Node.js that nobody ordered', async () => {
  const { finish } = await prepare('run: node a.js\nbuildOutput: out/app', {
    'src.ts': '',
    '.claudeclusterignore': '/out\n/b.js',
  });
  const { has } = await finish({ 'out/app/a.js': '', 'out/app/b.js': '', 'out/app/.claudecluster-node/bin/node': '' });
  expect(has('a.js', 'b.js', 'src.ts', 'claudecluster.yaml', '.claudecluster-node')).toEqual([
    'a.js',
    'claudecluster.yaml',
  ]);
});

it('a `buildOutput` that is missing, empty or a link is refused', async () => {
  const { work, finish } = await prepare('run: node a.js\nbuildOutput: out/app');
  await expect(finish()).rejects.toMatchObject({ code: 'release-invalid', detail: { seen: 'out does not exist' } });
  await expect(finish({ 'out/app/.claudecluster-node/a': '' })).rejects.toMatchObject({
    detail: { seen: 'an empty directory' },
  });
  const other = await prepare('run: node a.js\nbuildOutput: out');
  symlinkSync(work, join(other.work, 'out'));
  await expect(other.finish()).rejects.toMatchObject({ detail: { seen: 'out is a file or a link' } });
});

it('a program that the build did not make, and a link out of the output, are refused', async () => {
  const { work, finish } = await prepare('run: bin/server\nbuildOutput: out');
  await expect(finish({ 'out/a': '' })).rejects.toMatchObject({
    detail: { next: expect.stringContaining('let `build` make it') },
  });
  symlinkSync('../lib', join(work, 'out/lib'));
  await expect(finish({ 'out/bin/server': '' })).rejects.toThrow('cannot upload lib');
});

it('a note says that .claudeclusterignore also removes the packages that the build installs', async () => {
  const { finish } = await prepare('run: node a.js', { '.claudeclusterignore': 'node_modules' });
  expect((await finish({ 'node_modules/a': '', 'a.js': '' })).notes).toEqual([
    expect.stringContaining('has no node_modules'),
  ]);
});

it('a virtual environment works in another directory: its scripts, `activate`, and editable installs', async () => {
  const { work, finish } = await prepare('run: .venv/bin/pip-tool', { 'src/one/__init__.py': '', 'lib/two.py': '' });
  execFileSync('/usr/bin/python3', ['-m', 'venv', '--without-pip', join(work, '.venv')]);
  const python = join(work, '.venv/bin/python');
  const site = execFileSync(python, ['-c', 'import site; print(site.getsitepackages()[0])'], { encoding: 'utf8' });
  const packages = site.trim().slice(work.length + 1);
  const body = `import one, __editable___two_1_finder as two; print(one.__file__, two.MAPPING['two'])\n`;
  const { dir } = await finish({
    '.venv/bin/pip-tool': `#!${python}3\n${body}`,
    '.venv/bin/uv-tool': `#!/bin/sh\n'''exec' '${python}' "$0" "$@"\n' '''\n${body}`,
    [`${packages}/one.pth`]: `${work}/src`,
    [`${packages}/__editable___two_1_finder.py`]: `from pathlib import Path\nMAPPING: dict = {'two': '${work}/lib/two'}\n`,
  });
  removeDir(work);
  const run = (shell: string, script: string): string =>
    execFileSync(shell, ['-ec', script], { cwd: dir, encoding: 'utf8' });
  const found = `${dir}/src/one/__init__.py ${dir}/lib/two\n`;
  expect(run('sh', '.venv/bin/pip-tool; . .venv/bin/activate; cd /; uv-tool')).toBe(found + found);
  expect(run('bash', 'cd src; . ../.venv/bin/activate; pip-tool')).toBe(found);
  expect(readFileSync(join(dir, '.venv/bin/activate'), 'utf8')).not.toContain(`VIRTUAL_ENV="${work}`);
});

it('a virtual environment is refused if the hosts have different versions of Python', async () => {
  const hosts = ['3.11.2', '3.13.5'].map((python, at) => ({ nodeId: `n${at}`, arch: 'x64', python }));
  const { finish } = await prepare('run: a', {}, hosts as BuildOrder['hosts']);
  await expect(finish({ '.venv/pyvenv.cfg': 'home = /usr/bin\nversion_info = 3.11.2' })).rejects.toMatchObject({
    detail: { wanted: 'Python 3.13 on n1', next: expect.stringContaining('limit `hosts`') },
  });
});

it.each([
  ['node dist/main', 'dist/src/main.js'],
  ['node bin/server.js', 'build/bin/server.js'],
  ['java -jar target/shop-1.jar', 'target/shop-2.jar'],
  ['bin/shop', 'bin/server'],
])('if the build does not write the file of `%s`, the refusal names %s', async (run, written) => {
  const { finish } = await prepare(`run: ${run}`);
  await expect(finish({ [written]: '', 'node_modules/a/main.js': '' })).rejects.toMatchObject({
    detail: { seen: expect.stringMatching(`but it has ${written}$`) },
  });
});

it('a script in `data` need not exist after the build', async () => {
  const { finish } = await prepare('run: node app/main.js\ndata: [app]');
  expect((await finish({ 'main.js': '' })).notes).toEqual([]);
});
