/** Builds without a sandbox. `build` compares each such release and its notes with what the sandbox makes. */
import { execFileSync } from 'node:child_process';
import { createHash, generateKeyPairSync } from 'node:crypto';
import { once } from 'node:events';
import { chmodSync, cpSync, mkdirSync, readdirSync, renameSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { dirname, join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { stringify } from 'yaml';
import { createRandom } from '../../sim/world/random.ts';
import { quietly } from '../../src/base/files.ts';
import { ClusterError } from '../../src/errors.ts';
import { markDamaged } from '../../src/guard/trial/release-integrity.ts';
import { readList } from '../../src/release/hash.ts';
import { readNodeMajor } from '../../src/release/host-node.ts';
import { releasePath } from '../../src/release/store.ts';
import { verifyRelease } from '../../src/release/verify.ts';
import { installedPath } from '../../src/services/environment.ts';
import { createBuildDaemon } from '../support/build-daemon.ts';
import { isShortRun, longer } from '../support/longer.ts';
import { writeProject } from '../support/project.ts';
import { removeDir } from '../support/temp.ts';

type Files = Record<string, string>;

/** Its Node.js has two small files, so that hundreds of builds stay quick. test/apps/managers.test.ts has a real one. */
async function startMirror(root: string): Promise<string> {
  const dir = writeProject(root, { 'node/bin/node': '#!/bin/sh\n', 'node/bin/npm': '#!/bin/sh\nexit 1\n' });
  const archive = execFileSync('tar', ['-cz', '-C', dir, 'node']);
  const sums = `${createHash('sha256').update(archive).digest('hex')}  node-v24.1.0-linux-${process.arch}.tar.gz`;
  const index = JSON.stringify([{ version: 'v24.1.0', lts: 'Krypton' }]);
  const server = createServer(({ url = '' }, response) => {
    if (url.endsWith('.json')) response.end(index);
    else response.end(url.endsWith('.txt') ? sums : archive);
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  onTestFinished(() => void server.close());
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

function write(dir: string, files: Files): void {
  for (const [path, content] of Object.entries(files)) {
    mkdirSync(dirname(join(dir, path)), { recursive: true });
    writeFileSync(join(dir, path), content);
  }
}

async function setUp(files: Files) {
  const daemon = createBuildDaemon();
  daemon.state.env = { PATH: `${daemon.root}/bin:/usr/bin:/bin`, NODEJS_ORG_MIRROR: await startMirror(daemon.root) };
  const dir = join(daemon.root, 'project');
  write(dir, files);
  return { ...daemon, dir };
}

/** Its result shows all that it can see. */
const install = `seen=$(find . -type f -exec cksum {} + | sort); mkdir -p node_modules/.bin node_modules/a vendor
  echo "$seen" > node_modules/a/index.js; echo > node_modules/a/debug.log; echo installed > generated.js; echo > vendor/own
  ln -s ../../lib/cli.js node_modules/.bin/cli; echo > "$HOME/browser"`;
const manifest = (fields: object = {}): string =>
  stringify({ name: 'shop', install, run: 'node server.js', ...fields }, { lineWidth: 0 });
const key = String(generateKeyPairSync('ed25519').privateKey.export({ type: 'pkcs8', format: 'pem' }));
const common = { 'server.js': '1', 'lib/cli.js': '2', 'lib/é/b.js': '3', 'public/a.css': '4', start: 'echo' };
const hooks = JSON.stringify({ scripts: { prepare: 'husky', start: 'sh start.sh' } });
const nodeProject = { ...common, 'package.json': hooks, 'claudecluster.yaml': manifest() };
const virtualenv = `mkdir -p .venv/bin; echo 'home = /usr/bin' > .venv/pyvenv.cfg; echo "#!$PWD/.venv/bin/python" > .venv/bin/tool`;
const withData = { data: ['var/uploads'], writable: ['tmp/cache'], domain: 'shop.test', assets: { '/s/': 'public' } };

const projects: Record<string, { home: string; files: Files }> = {
  'a plain project': { home: '', files: nodeProject },
  'a project with data, assets and scripts': {
    home: '',
    files: {
      ...nodeProject,
      'claudecluster.yaml': manifest({
        ...withData,
        run: './start',
        releaseCommand: 'sh start.sh',
        installFiles: ['lib/é'],
      }),
      ...{ 'start.sh': 'echo', 'tmp/cache/a': '', 'var/a': '', 'lib/key': key, '.claudeclusterignore': '*.log' },
    },
  },
  'a workspace': {
    home: 'web',
    files: {
      ...common,
      'package.json': JSON.stringify({ workspaces: ['web', 'lib'] }),
      'package-lock.json': '{}',
      'lib/package.json': '{"name":"lib"}',
      'web/package.json': '{"name":"web","dependencies":{"lib":"*"}}',
      'web/server.js': '',
      'web/claudecluster.yaml': manifest({ install: `: npm ci; cd ..; ${install}`, data: ['var/uploads'] }),
    },
  },
  'a project without Node.js': {
    home: '',
    files: { ...common, 'requirements.txt': '', 'claudecluster.yaml': manifest({ install: virtualenv, run: 'start' }) },
  },
};

const paths = [
  ...Object.keys(common),
  ...['a', 'lib', 'lib.js', 'lib/new/c.js', 'node_modules.txt', 'node_modules0', 'web/a.js', 'web/server.js', 'node'],
  ...[
    'start.sh',
    'generated.js',
    'vendor/a',
    'tmp',
    'tmp/cache/b',
    'var',
    'var/uploads/in/.gitkeep',
    'public/_headers',
  ],
  ...['a.log', '.gitignore', '.claudeclusterignore', 'lib/.claudeclusterignore', '.npmrc', '.env.local', 'lib/a.pem'],
  ...['yarn.lock', 'lib/pnpm-lock.yaml', 'a.patch', 'requirements.txt', 'lib/.htaccess', '.venv/bin/more'],
];
const contents = ['', '*.log', 'pnpm start', '#!/bin/sh\nyarn', '#!/bin/sh\r\n', '#!/usr/bin/env node\n', key];

/** Makes one change, and describes it. An impossible one changes only the version. */
function change(dir: string, home: string, random: ReturnType<typeof createRandom>, step: number): string {
  const present = random.pick(readdirSync(dir, { recursive: true, encoding: 'utf8' }).sort());
  const path = random.pick(paths);
  const changes = {
    edit: () => write(dir, { [present]: `${step}` }),
    editTo: () => write(dir, { [present]: random.pick(contents) }),
    add: () => write(dir, { [path]: `${step}` }),
    addWith: () => write(dir, { [path]: random.pick(contents) }),
    mkdir: () => mkdirSync(join(dir, path), { recursive: true }),
    remove: () => rmSync(join(dir, present), { recursive: true }),
    rename: () => renameSync(join(dir, present), join(dir, path)),
    link: () => symlinkSync(random.pick(Object.keys(common)), join(dir, path)),
    chmod: () => chmodSync(join(dir, present), 0o755),
    manifest: () => writeFileSync(join(dir, home, 'claudecluster.yaml'), `soak: ${step + 1}s\n`, { flag: 'a' }),
  };
  const [name, apply] = random.pick(Object.entries(changes));
  quietly(apply);
  return `${name} (${present}, ${path})`;
}

const seeds = Array.from({ length: Number(process.env.DERIVED_SEEDS ?? (isShortRun ? 1 : 5)) }, (_, at) => at + 1);

it.each(Object.entries(projects).flatMap(([name, project]) => seeds.map((seed) => [name, seed, project] as const)))(
  '%s gets the same releases and notes with and without a sandbox (seed %i)',
  async (name, seed, { home, files }) => {
    const { build, dir } = await setUp(files);
    const random = createRandom(seed, name);
    await build(join(dir, home));
    let derived = 0;
    for (let step = 0; step < (isShortRun ? 15 : 30); step += 1) {
      removeDir(`${dir}.before`);
      cpSync(dir, `${dir}.before`, { recursive: true, verbatimSymlinks: true });
      const what = change(dir, home, random, step);
      const { way } = await build(join(dir, home)).catch((cause: unknown) => {
        if (!(cause instanceof ClusterError)) throw new Error(`step ${step}: ${what}`, { cause });
        // The client or the sandbox has refused the project.
        removeDir(dir);
        renameSync(`${dir}.before`, dir);
        return build(join(dir, home));
      });
      if (way === 'derived') derived += 1;
    }
    expect(derived).toBeGreaterThan(0);
  },
);

it('everyday changes need no sandbox, and unchanged files keep their times', async () => {
  const { build, dir, base } = await setUp(nodeProject);
  const first = await build(dir);
  write(dir, { 'server.js': '#!/usr/bin/env node\n', 'new/empty': '', 'new/one': 'same', 'new/two': 'same' });
  renameSync(join(dir, 'lib/é'), join(dir, 'moved'));
  rmSync(join(dir, 'public'), { recursive: true });
  chmodSync(join(dir, 'start'), 0o755);
  const second = await build(dir);
  expect(second).toMatchObject({ way: 'derived', notes: [expect.stringContaining('~/browser')] });
  expect(second.log).toContain('skipped the git hooks');
  const timeOf = (release: string, path: string): number =>
    readList(base, release)?.entries.find((entry) => entry.path === path)?.mtimeS ?? expect.unreachable();
  for (const path of ['lib/cli.js', 'node_modules/a/index.js'])
    expect(timeOf(second.release, path)).toBe(timeOf(first.release, path));
  expect(timeOf(second.release, 'server.js')).toBeGreaterThan(timeOf(first.release, 'server.js'));
});

type Host = Awaited<ReturnType<typeof setUp>>;

function damageInstalled({ base }: Host, release: string): void {
  const file = join(releasePath(base, release), 'node_modules/a/index.js');
  chmodSync(file, 0o644);
  writeFileSync(file, 'damaged');
}

function addProgram({ root }: Host): void {
  mkdirSync(join(root, 'bin'));
  writeFileSync(join(root, 'bin/cc'), '', { mode: 0o755 });
}

it.each<[string, (host: Host, release: string) => unknown, string]>([
  ['a new input', ({ dir }) => write(dir, { 'lib/a.patch': '' }), 'lib/a.patch changed'],
  ["the host's variables", ({ state }) => Object.assign(state.env, { NEW: '1' }), '$NEW changed'],
  ['a secret', ({ state }) => Object.assign(state.secrets, { PIN: '1' }), '$PIN changed'],
  ['a new compiler', addProgram, "the host's system changed"],
  ['a deleted cache', ({ cacheDir }) => removeDir(join(cacheDir, 'installed')), 'no earlier result'],
  ['the daily lookup of Node.js', ({ state }) => Object.assign(state, { laterMs: 24 * 3_600_000 }), 'reusing'],
  ['a private key', ({ dir }) => write(dir, { 'server.js': key }), 'reusing'],
  ['a program that hides one of the host', ({ dir }) => write(dir, { node: '' }), 'reusing'],
  ['a pruned release', ({ base }, release) => removeDir(releasePath(base, release)), 'reusing'],
  ['a marked release', ({ base }, release) => markDamaged(base, { release, why: '', at: '' }), 'reusing'],
  ['a damaged file', damageInstalled, 'reusing'],
])('a build has its sandbox again after %s', async (_, apply, line) => {
  const host = await setUp(nodeProject);
  apply(host, (await host.build(host.dir)).release);
  const outcome = await host.build(host.dir);
  expect(outcome).toMatchObject({ way: 'sandbox', log: expect.stringContaining(line) });
  await verifyRelease(host.base, outcome.release);
});

longer.each<[string, object, Files, (dir: string) => void]>([
  ['a removed key', {}, { key }, (dir) => rmSync(join(dir, 'key'))],
  ['a file with a secret name', {}, {}, (dir) => write(dir, { 'secrets.json': '' })],
  ['a file that `install` also writes', {}, {}, (dir) => write(dir, { 'vendor/own': 'mine' })],
  ['new ignore rules', {}, {}, (dir) => write(dir, { '.claudeclusterignore': '*.log' })],
  ['a new directory in `data`', withData, {}, (dir) => write(dir, { 'var/uploads/in/.gitkeep': '' })],
  ['a rule file in `assets`', withData, {}, (dir) => write(dir, { 'public/_headers': '' })],
  ['a removed `writable`', withData, { 'tmp/cache/a': '' }, (dir) => removeDir(join(dir, 'tmp'))],
  ['a program that packing makes executable', { run: './start' }, {}, (dir) => write(dir, { start: 'new' })],
  ['a script that calls pnpm', { run: 'sh a.sh' }, { 'a.sh': '' }, (dir) => write(dir, { 'a.sh': 'pnpm start' })],
  ['a file like a missing one', { afterCommand: 'node job.js' }, {}, (dir) => write(dir, { 'lib/job.js': '' })],
])('packing has to see %s', async (_, fields, files, apply) => {
  const { build, dir } = await setUp({ ...nodeProject, ...files, 'claudecluster.yaml': manifest(fields) });
  await build(dir);
  apply(dir);
  expect((await build(dir)).way).toBe('sandbox');
});

it('--rebuild, the size limit and the search for secrets apply to a build without `build`', async () => {
  const withAssets = manifest({ domain: 'shop.test', assets: { '/s/': 'public' } });
  const { build, dir, state } = await setUp({ ...nodeProject, 'claudecluster.yaml': withAssets });
  await build(dir);
  expect((await build(dir, { rebuild: true })).log).toContain('--rebuild ignores the cache');
  await expect(build(dir, { bytesMax: 16 * 4096 })).rejects.toThrow(/^the project is too large/);
  state.secrets = { TOKEN: 'hunter2hunter2' };
  await build(dir);
  write(dir, { 'server.js': 'hunter2hunter2' });
  expect((await build(dir)).way).toBe('sandbox');
  write(dir, { 'public/a.css': 'hunter2hunter2' });
  await expect(build(dir)).rejects.toThrow("public/a.css, which has the build's secret TOKEN");
});

longer('a release with a layer is derived while an older `install` runs, but not without that layer', async () => {
  const many = manifest({ install: `${install}; cd node_modules; seq 600 | xargs touch` });
  const { build, dir, state, base } = await setUp({ ...nodeProject, 'claudecluster.yaml': many });
  state.current = (await build(dir)).release;
  write(dir, { 'a.patch': '' });
  await build(dir);
  expect((await build(dir)).way).toBe('derived');
  expect(readdirSync(join(base, 'layers'))).toHaveLength(2);
  removeDir(join(base, 'layers'));
  expect((await build(dir)).way).toBe('sandbox');
});

it("a source that begins to ask for the package's Node.js 26 is built again, with that version", async () => {
  const fields = { install: 'echo "PATH=$PATH"', run: 'sh start' };
  const { base, build, dir, state } = await setUp({ 'claudecluster.yaml': manifest(fields) });
  state.env = { PATH: installedPath('/package') };
  const buildWith = async (command: string) => {
    write(dir, { start: `#!/bin/sh\n${command}\n` });
    const { way, log, release } = await build(dir);
    return [way, /\/package\/bin\d*$/m.exec(log)?.[0], readNodeMajor(releasePath(base, release))];
  };
  expect(await buildWith('ruby a.rb')).toEqual(['sandbox', '/package/bin', 24]);
  expect(await buildWith('node a.js')).toEqual(['sandbox', '/package/bin26', 26]);
  expect(await buildWith('node b.js')).toEqual(['derived', undefined, 26]);
});
