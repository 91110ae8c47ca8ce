/** The cache of `install`, through the program of a build with real scripts. */
import { existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { describe, expect, it, onTestFinished } from 'vitest';
import type { BuildOrder } from '../../src/ports/builds.ts';
import { inputsIn } from '../../src/project/pack/install-inputs.ts';
import type { ListEntry } from '../../src/release/list.ts';
import { type BuildInput, type BuildProgram, createBuildProgram } from '../support/build-program.ts';
import { longer } from '../support/longer.ts';
import { removeDir, tempDir } from '../support/temp.ts';

const read = (...path: string[]): string => readFileSync(join(...path), 'utf8');
const installing = (script: string, inputs: string[] = []): BuildInput => ({ install: { script, inputs } });
const reused = 'claudecluster: reusing the result of `install`: its inputs have not changed\n';
const bytesRead = (): number => Number(/^rchar: (\d+)/.exec(read('/proc/self/io'))?.[1]);

/** Removing the directories of all tests at once would outlast the worker's time to end. */
function createProgram(): BuildProgram {
  const program = createBuildProgram();
  onTestFinished(() => removeDir(dirname(program.cacheDir)));
  return program;
}

describe('a cached and a fresh build give the same release', () => {
  /** The dependencies show all that the script can see. */
  const script = `seen=$(grep -r '' . | sort; env | grep -E '^(OF_|CLAUDECLUSTER_(VERSION|COMMIT))' | sort)
    mkdir node_modules; echo "$seen" > node_modules/seen`;
  const inputs = [
    'package.json',
    'package-lock.json',
    'packages/é/package.json',
    '.npmrc',
    'patches/a.patch',
    'requirements.txt',
    'vendor/a.tgz',
  ];
  const files = Object.fromEntries([...inputs, 'server.js'].map((path) => [path, '{}']));
  const { '.npmrc': _, ...fewer } = files;
  const first: BuildInput = { ...installing(script, ['vendor']), files, secrets: { OF_SECRETS: 'one' } };

  longer.each<[string, BuildInput, string]>([
    ...inputs.map((path): [string, BuildInput, string] => [
      path,
      { files: { ...files, [path]: '{ }' } },
      `${basename(path)} changed`,
    ]),
    ['a new input', { files: { ...files, 'vendor/b.tgz': '{}' } }, 'vendor/b.tgz changed'],
    ['a removed input', { files: fewer }, '.npmrc changed'],
    ['`installFiles`', installing(script, ['vendor', 'server.js']), 'server.js changed'],
    ['the command', installing(`${script}; touch more`, ['vendor']), 'the command changed'],
    ["the manifest's variables", { manifestEnv: { OF_MANIFEST: '1' } }, '$OF_MANIFEST changed'],
    ["the host's variables", { env: { OF_HOST: '1' } }, '$OF_HOST changed'],
    ['a secret', { secrets: { OF_SECRETS: 'two' } }, '$OF_SECRETS changed'],
    ['`packages`', { spec: { packages: ['make'] } }, "the host's system changed"],
    ['nothing, with --rebuild', { rebuild: true }, '--rebuild ignores the cache'],
    ['the source and the version', { files: { ...files, 'server.js': 'new' }, spec: { version: '7.0.0' } }, reused],
    ['`build`', { script: 'echo $CLAUDECLUSTER_VERSION > node_modules/version' }, reused],
  ])('after a change of %s', async (_, change, line) => {
    const { build } = createProgram();
    await build(first);
    const [cached, fresh] = await Promise.all(
      [build, createProgram().build].map((run) => run({ ...first, ...change })),
    );
    expect(cached?.error).toBeUndefined();
    expect(basename(cached?.dir ?? '')).toBe(basename(fresh?.dir ?? ''));
    expect(cached?.log).toContain(line);
  });

  longer("after a change of the host's program", async () => {
    const [{ build }, bin] = [createProgram(), tempDir('bin')];
    for (const version of ['9', '10']) {
      writeFileSync(join(bin, 'tool'), `#!/bin/sh\necho ${version}`, { mode: 0o755 });
      const { dir } = await build({ ...installing('tool > made'), env: { PATH: `${bin}:/usr/bin:/bin` } });
      expect(read(dir, 'made')).toBe(`${version}\n`);
    }
  });
});

describe('the result of `install`', () => {
  const base = {
    files: { 'package.json': '{}' },
    ...installing(`mkdir -p node_modules/a node_modules/.prisma ~/tool "$XDG_CACHE_HOME/ms-playwright"; ln -s a node_modules/link
      echo one | tee node_modules/.prisma/client .pnp.cjs ~/tool/file "$XDG_CACHE_HOME/ms-playwright/file" > node_modules/a/file`),
  };
  const show =
    'find . | sort; grep -R "" . ~/tool "$XDG_CACHE_HOME" | sort; stat -c %a node_modules/a node_modules/a/file';

  longer.each<[string, number]>([
    ['mkdir node_modules/.cache; touch node_modules/.cache/a node_modules/a/new ~/tool/new', 0],
    ['echo two | tee node_modules/.prisma/client .pnp.cjs > package.json', 0],
    ['ln -sfn .prisma node_modules/link; chmod 700 node_modules/a', 0],
    ['cp -p node_modules/a/file old; echo two > node_modules/a/file; touch -r old node_modules/a/file', 1],
    ['chmod +x node_modules/a/file; exit 1', 1],
    ['rm -r node_modules/a', 1],
    ['mv node_modules other; ln -s other node_modules', 1],
    ['mv ~/tool "$XDG_CACHE_HOME/ms-playwright" .', 1],
  ])('is the same after builds that run `%s`, at the cost of %i more installs', async (change, installs) => {
    const { build } = createProgram();
    const logs: string[] = [];
    for (let count = 0; count < 3; count += 1) logs.push((await build({ ...base, script: `${show}; ${change}` })).log);
    expect(new Set(logs.map((log) => log.replace(/.*\n/, ''))).size, logs.join()).toBe(1);
    expect(logs.map((log) => log.startsWith(reused))).toEqual([false, installs === 0, true]);
  });

  it('stays as it was in an earlier release when a build changes it', async () => {
    const { build } = createProgram();
    const builds = [
      await build(base),
      await build({ ...base, script: 'echo two > node_modules/a/file' }),
      await build(base),
    ];
    expect(builds.map(({ dir }) => read(dir, 'node_modules/a/file'))).toEqual(['one\n', 'two\n', 'one\n']);
    expect(builds[2]?.log).toContain('running `install`: the last build changed node_modules/a/file');
  });

  it('is not read again', async () => {
    const { build } = createProgram();
    // The broken program fails the build after its files are hashed, so no receiver reads them.
    const input = { ...installing('mkdir deps; truncate -s 20M deps/large'), run: ['./missing'] };
    const timesRead = async (): Promise<number> => {
      const before = bytesRead();
      await build(input);
      return Math.round((bytesRead() - before) / (20 << 20));
    };
    expect([await timesRead(), await timesRead()]).toEqual([1, 0]);
  });

  longer('is not kept if `install` fails or is cancelled, and the error says what `install` sees', async () => {
    const { build } = createProgram();
    for (let count = 0; count < 2; count += 1) {
      const { error } = await build({ ...installing('mkdir deps; cat server.js'), files: { 'server.js': '' } });
      expect(error?.message).toBe('`install` failed with exit code 1');
      expect(error?.detail.next).toMatch(/`installFiles`, or move the step to `build`/);
    }
    const cancelled = { ...installing('mkdir deps; echo begun; sleep 600'), cancelAt: /begun/ };
    for (let count = 0; count < 2; count += 1) expect((await build(cancelled)).log).toContain('begun');
  });

  longer('is made again if a killed build has lost it, or its inventory is torn', async () => {
    const { build, cacheDir } = createProgram();
    const { dir } = await build(base);
    rmSync(join(cacheDir, 'installed/trees'), { recursive: true });
    expect(await build(base)).toMatchObject({ dir, log: expect.stringContaining('the last build was interrupted') });
    writeFileSync(join(cacheDir, 'installed/install/inventory-1.json'), '{"ab');
    expect(await build(base)).toMatchObject({ dir, log: expect.stringContaining('no earlier result') });
  });

  longer('reaches the release, but not the next build, if it exceeds the bound of the cache', async () => {
    const { build, cacheDir } = createProgram();
    const { dir, log } = await build(installing('mkdir deps; echo one > deps/file; truncate -s 3G ~/.sparse'));
    expect(log).toContain('removed the cache "installed"');
    expect([read(dir, 'deps/file'), existsSync(join(cacheDir, 'installed'))]).toEqual(['one\n', false]);
  });

  longer('gets a new file of the source into one of its inner directories', async () => {
    const { build } = createProgram();
    await build(installing('mkdir -p public/é'));
    const { dir } = await build({ ...installing('mkdir -p public/é'), files: { 'public/é/new': '' } });
    expect(readdirSync(join(dir, 'public/é'))).toEqual(['new']);
  });

  it('shares directories with the source, and wins where both have a file', async () => {
    const { build } = createProgram();
    const input = installing('mkdir public; echo installed > public/lib.js');
    await build({ ...input, files: { 'public/old': '' } });
    const { dir, log } = await build({ ...input, files: { 'public/new': '', 'public/lib.js': 'source' } });
    expect([readdirSync(join(dir, 'public')), read(dir, 'public/lib.js')]).toEqual([['lib.js', 'new'], 'installed\n']);
    expect(log).toMatch(/reusing.*\n.*`install` has written public\/lib.js/);
  });
});

it('`install` sees the targets of inputs that are links', () => {
  const entries = [
    '.npmrc>via/npmrc',
    'via>config',
    'config/',
    'config/npmrc',
    'config/other',
    'yarn.lock>yarn.lock/a',
  ].map((text) => {
    const [path = '', target = ''] = text.split('>');
    const kind = target ? 'link' : path.endsWith('/') ? 'dir' : 'file';
    return { kind, path: path.replace(/\/$/, ''), content: Buffer.from(target).toString('hex') } as ListEntry;
  });
  const inputs = inputsIn(entries, { recipe: installing(''), spec: {} } as unknown as BuildOrder);
  expect(inputs.map(({ path }) => path)).toEqual(['.npmrc', 'via', 'config', 'config/npmrc', 'yarn.lock']);
});

describe("a framework's cache", () => {
  const script = 'mkdir -p .next/cache/swc; cd .next/cache/swc; mkdir ../fetch-cache; printf x >> count; cat count';
  const files = { 'package.json': '{}' };

  longer('stays out of the release, and lasts until the next install or failure', async () => {
    const { build } = createProgram();
    const counts: unknown[] = [];
    for (const change of [{}, {}, { rebuild: true }, { script: `${script}; false` }, {}]) {
      const { log, dir } = await build({ ...installing('true'), files, script, ...change });
      counts.push(log.split('\n').at(-1));
      if (dir !== '') expect(readdirSync(join(dir, '.next'))).toEqual([]);
    }
    expect(counts).toEqual(['x', 'xx', 'x', 'xx', 'x']);
  });

  it('brings no content into the next build', async () => {
    const { build } = createProgram();
    const dirs =
      '$XDG_CACHE_HOME/hugo_cache/site node_modules/.astro node_modules/.cache/webpack .next/cache/cms .next/cache/turbopack';
    const script = `echo kept: $(ls -d ${dirs} 2>/dev/null); mkdir -p .docusaurus ${dirs}`;
    const input = { ...installing('mkdir node_modules'), files, script };
    expect(existsSync(join((await build(input)).dir, 'node_modules/.astro'))).toBe(false);
    expect((await build(input)).log).toMatch(/^kept: .next\/cache\/turbopack$/m);
  });

  longer('is an ordinary directory for a manifest without `install`', async () => {
    const { build } = createProgram();
    await build({ files, script });
    expect(read((await build({ files, script })).dir, '.next/cache/swc/count')).toBe('x');
  });
});
