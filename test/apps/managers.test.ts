/** Runs the proposed commands with the real package managers, in the program of a build. It needs no hosts. */

import { execFile } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { createReadStream, existsSync, readdirSync, readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { basename, join } from 'node:path';
import { promisify } from 'node:util';
import { expect, it, onTestFinished } from 'vitest';
import { stringify } from 'yaml';
import { proposeBuild } from '../../src/project/proposals/propose-build.ts';
import { nodeRelease } from '../hosts/support/mirror-files.ts';
import { createBuildDaemon } from '../support/build-daemon.ts';
import { type BuildInput, type BuildOutcome, createBuildProgram } from '../support/build-program.ts';
import { writeProject } from '../support/project.ts';
import { removeDir, tempDir } from '../support/temp.ts';

type Files = Record<string, string>;
const exec = promisify(execFile);
const node = '24.21.0';
const PATH = '/usr/bin:/bin';
const root = tempDir('managers');
/** Only the mirror has it. Its install script makes a file, as that of a native module does. */
const addon = '@claudecluster/test-addon';

async function startBuilds() {
  const distribution = await nodeRelease(node);
  const upstream = (await exec('npm', ['config', 'get', 'registry'])).stdout.trim().replace(/\/$/, '');
  const answers = new Map<string, string | Buffer>([['/index.json', JSON.stringify([{ version: `v${node}` }])]]);
  const mirror = { hasManagers: true };
  const server = createServer(({ url = '', method }, response) => {
    const path = decodeURIComponent(url);
    if (answers.has(path)) response.end(answers.get(path));
    else if (path.startsWith(`/v${node}/`)) createReadStream(join(distribution, basename(path))).pipe(response);
    else if (method !== 'GET' || path.includes(addon) || !mirror.hasManagers) response.writeHead(404).end('{}');
    else response.writeHead(302, { location: upstream + url }).end();
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const program = createBuildProgram();
  onTestFinished(() => {
    server.close();
    removeDir(join(program.cacheDir, '..'));
  });

  const [versions, time]: [Record<string, object>, Files] = [{}, {}];
  async function publish(version: string): Promise<void> {
    const fields = { name: addon, version, scripts: { install: `echo ${version} > made` } };
    const dir = writeProject(root, { 'package/package.json': JSON.stringify(fields) });
    const { stdout } = await exec('tar', ['-cz', '-C', dir, 'package'], { encoding: 'buffer' });
    const path = `/${addon}/-/${basename(addon)}-${version}.tgz`;
    const integrity = `sha512-${createHash('sha512').update(stdout).digest('base64')}`;
    const shasum = createHash('sha1').update(stdout).digest('hex');
    versions[version] = { ...fields, hasInstallScript: true, dist: { tarball: url + path, integrity, shasum } };
    time[version] = '2020-01-01T00:00:00.000Z';
    answers.set(path, stdout);
    answers.set(`/${addon}`, JSON.stringify({ name: addon, 'dist-tags': { latest: version }, versions, time }));
  }
  await publish('1.0.0');

  const network = Object.entries(process.env).filter(([name]) => /^(NODE_EXTRA_CA_CERTS|\w+_proxy)$/i.test(name));
  const env = { ...(Object.fromEntries(network) as Files), PATH, NODEJS_ORG_MIRROR: url, npm_config_registry: url };
  const build = (files: Files, more: Partial<BuildInput> = {}): Promise<BuildOutcome> => {
    const steps = more.script ? null : proposeBuild(writeProject(root, files), { isUnattended: false });
    const scripts = steps && {
      install: { script: steps.install.join('\n'), inputs: steps.installFiles },
      script: steps.build.join('\n'),
    };
    return program.build({ files, ...scripts, node, ...more, env: { ...env, ...more.env } });
  };
  return { build, publish, mirror, url, env, cacheDir: program.cacheDir };
}

const project = (fields: object): Files => ({
  'package.json': JSON.stringify({
    name: 'shop',
    scripts: { build: 'echo "$npm_config_user_agent" > built-by', start: `cat node_modules/${addon}/made` },
    dependencies: { [addon]: '^1.0.0' },
    ...fields,
  }),
});

function read({ dir, error, log }: BuildOutcome, name: string): string {
  expect(error, log).toBeUndefined();
  return readFileSync(join(dir, name), 'utf8');
}

/** Adds the line that a note or an error names. */
function followAdvice(files: Files, { notes, error, log }: BuildOutcome): Files {
  const advice = [...notes, error?.detail.next].join('\n');
  expect(advice, log).toContain(`skipped the install scripts of ${addon},`);
  const [, line = '', file = ''] = /To run them, add `(.*?)` to ([\w-]+\.\w+)/.exec(advice) ?? [];
  return { ...files, [file]: files[file]?.replace(/}$/, `,${line}}`) ?? line };
}

it.each([
  ['pnpm', '7.33.7', 'pnpm-lock.yaml', false],
  ['pnpm', '8.15.9', 'pnpm-lock.yaml', false],
  ['pnpm', '9.15.9', 'pnpm-lock.yaml', false],
  ['pnpm', '10.12.1', 'pnpm-lock.yaml', true],
  ['pnpm', '10.34.10', 'pnpm-lock.yaml', true],
  ['pnpm', '11.24.0', 'pnpm-lock.yaml', true],
  ['pnpm', '12.31.0', 'pnpm-lock.yaml', true],
  ['yarn', '1.22.22', 'yarn.lock', false],
  ['yarn', '4.19.0', 'yarn.lock', true],
  ['bun', '1.5.0', 'bun.lock', true],
  ['npm', '12.2.3', 'package-lock.json', true],
])('%s %s installs the locked version from the mirror, and starts the release', async (name, version, lock, skips) => {
  const { build, publish, url, cacheDir } = await startBuilds();
  const pin =
    name === 'yarn' ? { packageManager: `yarn@${version}` } : { devEngines: { packageManager: { name, version } } };
  let files = project(pin);
  if (skips) files = followAdvice(files, await build(files));
  const first = await build(files);
  files[lock] = read(first, lock);
  // The developer's computer has no mirror.
  if (name === 'yarn') files[lock] = files[lock].replaceAll(url, 'https://registry.yarnpkg.com');
  expect(existsSync(join(first.dir, '.claudecluster-node/bin', name))).toBe(name === 'npm');

  await publish('1.1.0');
  removeDir(cacheDir);
  const locked = await build(files, { run: [name, 'start'] });
  expect(read(locked, 'built-by')).toContain(`${name}/${version}`);
  expect([read(locked, lock), locked.notes]).toEqual([files[lock], []]);
  removeDir(cacheDir);
  const env = { PATH: `${locked.dir}/.claudecluster-node/bin:${PATH}`, HOME: tempDir('home') };
  const listFiles = () => exec('find', [locked.dir, '-printf', '%C@\\n']);
  const before = await listFiles();
  expect((await exec(name, ['start'], { cwd: locked.dir, env })).stdout).toMatch(/^1\.0\.0$/m);
  expect((await listFiles()).stdout === before.stdout, 'the release is unchanged').toBe(true);
  if (name === 'bun')
    expect(readdirSync(join(locked.dir, '.claudecluster-node/lib/bun/bin'))).not.toContain('bunx.exe');
});

it.each(['npm@10.9.2', 'pnpm@9.15.9', 'pnpm@11.24.0', 'yarn@1.22.22', 'yarn@4.19.0', 'bun@1.5.0'])(
  "with %s, the project's own postinstall gets each new source without another installation",
  async (packageManager) => {
    const { build } = await startBuilds();
    const approval = { trustedDependencies: [addon], dependenciesMeta: { [addon]: { built: true } } };
    const files = project({ packageManager, scripts: { postinstall: 'cp source generated' }, ...approval });
    if (packageManager.startsWith('pnpm@11')) files['pnpm-workspace.yaml'] = `allowBuilds: {"${addon}": true}`;
    expect(read(await build({ ...files, source: '1' }), 'generated')).toBe('1');
    const second = await build({ ...files, source: '2' });
    expect([read(second, 'generated'), read(second, `node_modules/${addon}/made`)]).toEqual(['2', '1.0.0\n']);
    expect(read(second, 'package.json')).toBe(files['package.json']);
    expect(second.log).toContain('reusing the result of `install`');
  },
);

it.each(['npm@10.9.2', 'pnpm@10.34.10', 'yarn@1.22.22', 'yarn@4.19.0', 'bun@1.5.0'])(
  'with %s and no `build`, changed code gives the same release and notes without a sandbox',
  async (packageManager) => {
    const { build } = createBuildDaemon((await startBuilds()).env);
    const files = project({ packageManager, scripts: { start: 'node a.js', prepare: 'husky' } });
    const install = proposeBuild(writeProject(root, files), { isUnattended: false })?.install.join('\n');
    const run = `${packageManager.split('@')[0]} start`;
    files['claudecluster.yaml'] = stringify({ name: 'shop', install, run, runtime: `node ${node}` }, { lineWidth: 0 });
    await build(writeProject(root, { ...files, 'a.js': '1', 'old.js': '' }));
    expect((await build(writeProject(root, { ...files, 'a.js': '2', 'lib/new.js': '3' }))).way).toBe('derived');
  },
);

it.each(['pnpm@11.24.0', 'pnpm@12.31.0'])(
  'with %s, `build` leaves node_modules equal, so releases share its layer',
  async (packageManager) => {
    const { build } = await startBuilds();
    const files: Files = { ...project({ packageManager }), 'pnpm-workspace.yaml': `allowBuilds: {"${addon}": true}` };
    files['pnpm-lock.yaml'] = read(await build(files), 'pnpm-lock.yaml');
    const builds = [await build({ ...files, source: '1' }), await build({ ...files, source: '2' })];
    expect(builds.map((one) => read(one, 'source'))).toEqual(['1', '2']);
    await exec('diff', ['-r', ...builds.map(({ dir }) => join(dir, 'node_modules'))]);
  },
);

it.each(['pnpm@10.34.10', 'npm@12.2.3', 'bun@1.5.0'])(
  'a silent %s still has its skipped scripts named',
  async (pin) => {
    const { build } = await startBuilds();
    const files = project({ packageManager: pin });
    followAdvice(files, await build(files, { script: `${pin.split('@')[0]} install --silent` }));
  },
);

it('a script that brings its own manager gets that one, and nothing else is fetched', async () => {
  const { build } = await startBuilds();
  const files = { ...project({}), 'pnpm-lock.yaml': "lockfileVersion: '9.0'" };
  for (const script of ['npx --yes pnpm@8.15.9 -v > seen', 'command -v pnpm || npm i -g pnpm@8.15.9\npnpm -v > seen']) {
    const outcome = await build(files, { script });
    expect(read(outcome, 'seen')).toBe('8.15.9\n');
    expect(outcome.log).not.toContain('claudecluster: pnpm');
  }
  // Corepack downloads only from a registry with signatures, which mirrors often lack.
  const script = 'npm i -g corepack@0.34.0\ncorepack enable\nreadlink "$(command -v pnpm)" > seen';
  expect(read(await build(files, { script }), 'seen')).toContain('corepack');
});

it('a mirror without the manager fails only a build that has no other', async () => {
  const { build, mirror } = await startBuilds();
  mirror.hasManagers = false;
  const withNpm = await build(project({ packageManager: 'npm@10.9.2' }));
  expect(read(withNpm, `node_modules/${addon}/made`)).toBe('1.0.0\n');
  expect(withNpm.notes).toEqual([expect.stringContaining('npm 10.9.2 is not available')]);

  const files = project({ packageManager: 'pnpm@9.15.9' });
  expect((await build(files)).error?.detail.next).toMatch(/`packageManager`.*registry/);
  const host = tempDir('host');
  await exec('npm', ['install', '--global', '--prefix', host, 'pnpm@9.15.9']);
  expect(read(await build(files, { env: { PATH: `${host}/bin:${PATH}` } }), 'built-by')).toContain('pnpm/9.15.9');
});
