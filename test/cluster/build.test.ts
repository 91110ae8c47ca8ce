import { execFile, spawn } from 'node:child_process';
import { hash } from 'node:crypto';
import {
  chmodSync,
  chownSync,
  cpSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { compileVariables, saveCompileCache } from '../../src/release/compile-cache.ts';
import { readVersion } from '../../src/release/version.ts';
import { repoRoot } from '../support/cli.ts';
import { makeRelease } from '../support/minimal-releases.ts';
import { removeDir, tempDir } from '../support/temp.ts';

const { version: packageVersion } = JSON.parse(readFileSync(join(repoRoot, 'package.json'), 'utf8')) as {
  version: string;
};

const run = promisify(execFile);
const script = (name: string): string => join(repoRoot, 'scripts', name);

interface Exit {
  code: number | string;
  stdout: string;
  stderr: string;
}
const exitOf = (argv: string[], cwd = repoRoot): Promise<Exit> =>
  run(process.execPath, argv, { cwd, timeout: 60_000 }).then(
    ({ stdout, stderr }) => ({ code: 0, stdout, stderr }),
    (error: Exit) => error,
  );

/** A repository whose program loads every runtime library that reads its own files. */
const program = `
import { Client, Server, ServerCredentials, credentials } from '@grpc/grpc-js';
import { fromJSON, loadSync } from '@grpc/proto-loader';
import { ReflectionService } from '@grpc/reflection';
import { Etcd3 } from 'etcd3';
import { join } from 'node:path';
declare const CLAUDECLUSTER_BUNDLED: boolean;
declare const CLAUDECLUSTER_PACKAGE: string;

const definition = loadSync(join(__dirname, 'proto/claudecluster.proto'));
const server = new Server();
const agent = definition['claudecluster.v1.AgentService'];
server.addService(agent, { HealthCheck: (_call, done) => done(null, { healthy: true, incarnation: 'a1' }) });
new ReflectionService(definition).addToServer(server);
server.bindAsync('127.0.0.1:0', ServerCredentials.createInsecure(), (error, port) => {
  if (error) throw error;
  const client = new Client('127.0.0.1:' + port, credentials.createInsecure());
  const check = agent.HealthCheck;
  client.makeUnaryRequest(check.path, check.requestSerialize, check.responseDeserialize, {}, (failed, reply) => {
    const etcd = new Etcd3({ hosts: '127.0.0.1:1' });
    etcd.close();
    const Header = { fields: { revision: { type: 'int64', id: 1 } } };
    const KV = { methods: { Range: { requestType: 'Header', responseType: 'Header' } } };
    const { responseSerialize, responseDeserialize } = fromJSON({ nested: { Header, KV } }, { longs: String }).KV.Range;
    const { revision } = responseDeserialize(responseSerialize({ revision: '9223372036854775807' }));
    process.stdout.write(JSON.stringify({
      failed: failed?.message, reply, bundled: CLAUDECLUSTER_BUNDLED, own: JSON.parse(CLAUDECLUSTER_PACKAGE), revision,
      services: Object.keys(definition).filter((name) => name.endsWith('Service')),
    }));
    client.close();
    server.forceShutdown();
  });
});
`;

function scratchRepo(dir: string): string {
  for (const part of ['src/cli', 'src/guard/trial', 'src/web/ui/in-browser', 'proto', 'packaging'])
    mkdirSync(join(dir, part), { recursive: true });
  cpSync(join(repoRoot, 'package.json'), join(dir, 'package.json'));
  for (const file of ['proto/claudecluster.proto', 'packaging/runtime.json'])
    cpSync(join(repoRoot, file), join(dir, file));
  symlinkSync(join(repoRoot, 'node_modules'), join(dir, 'node_modules'));
  writeFileSync(join(dir, 'src/cli/main.ts'), program);
  writeFileSync(
    join(dir, 'src/web/ui/in-browser/main.ts'),
    "import { h } from 'preact';\ndocument.title = typeof h;\n",
  );
  writeFileSync(join(dir, 'src/web/ui/in-browser/page.css'), 'p { color: red; }\n');
  writeFileSync(
    join(dir, 'src/guard/trial/guard-main.ts'),
    "import { readFileSync } from 'node:fs';\nconsole.log(typeof readFileSync);\n",
  );
  return dir;
}

const pretending = (version: string): string =>
  `data:text/javascript,Object.defineProperty(process.versions, 'node', { value: '${version}' })`;

let scratch: string;
let repo: string;
beforeAll(async () => {
  scratch = tempDir('build');
  repo = scratchRepo(join(scratch, 'one repository'));
  await run(process.execPath, [script('build.js'), '--repo', repo]);
});
afterAll(() => removeDir(scratch));

describe('a build', () => {
  it('runs without any files outside its directory', async () => {
    const alone = join(scratch, 'alone', 'deep');
    cpSync(join(repo, 'dist'), alone, { recursive: true });
    const { stdout } = await run(join(alone, 'index.js'), { cwd: '/', env: { PATH: process.env.PATH } });
    expect(JSON.parse(stdout)).toEqual({
      reply: { healthy: true, incarnation: 'a1' },
      bundled: true,
      own: { name: 'claudecluster', version: packageVersion, protocol: { min: 8, max: 9 }, node: '>=26' },
      revision: '9223372036854775807',
      services: ['AgentService', 'ClusterService', 'WorkerService'].map((name) => `claudecluster.v1.${name}`),
    });
    expect((await run(process.execPath, [join(alone, 'guard.js')])).stdout).toBe('function\n');
  });

  it.each([
    ['24.24.0', { code: 1, stdout: '', stderr: expect.stringMatching(/24\.24\.0 is too old.*\n +next: +install/) }],
    ['26.0.0', { code: 0 }],
  ])('starts only on Node.js 26 or newer: %s', async (value, expected) => {
    expect(await exitOf(['--import', pretending(value), join(repo, 'dist/index.js')])).toMatchObject(expected);
  });

  it('continues on its own runtime in a store, if an older Node.js has started it', async () => {
    const [release, content] = [join(scratch, 'base/releases/one'), '#!/bin/sh\nshift 2; echo "own runtime: $*"\n'];
    const sha256 = hash('sha256', content);
    const runtime = join(scratch, 'base/runtimes', sha256, 'node');
    cpSync(join(repo, 'dist'), release, { recursive: true });
    rmSync(join(release, 'runtime.json'));
    writeFileSync(join(release, 'runtime.json'), JSON.stringify({ [`linux-${process.arch}`]: sha256 }));
    const start = (command: string) => exitOf(['--import', pretending('24.24.0'), join(release, 'index.js'), command]);
    const refused = { code: 1, stdout: '', stderr: expect.stringContaining('too old') };
    expect(await start('status'), 'it is missing').toMatchObject(refused);

    mkdirSync(dirname(runtime), { recursive: true, mode: 0o755 });
    writeFileSync(runtime, content, { mode: 0o755 });
    for (const command of ['status', 'daemon'])
      expect(await start(command)).toMatchObject({ code: 0, stdout: `own runtime: ${release}/index.js ${command}\n` });

    chmodSync(dirname(runtime), 0o777);
    expect(await start('status'), 'others can replace it').toMatchObject(refused);
    chmodSync(dirname(runtime), 0o755);
    writeFileSync(runtime, `${content}# damaged\n`);
    expect(await start('daemon'), 'it is damaged').toMatchObject(refused);
  });

  it('has the same hash from another directory, under another umask, at another time', async () => {
    const other = scratchRepo(join(scratch, 'somewhere', 'else'));
    const umask = ['-c', 'umask 077; exec "$@"', 'sh', process.execPath, script('build.js'), '--repo', other];
    await run('sh', umask, { cwd: '/' });
    const one = await readVersion(join(repo, 'dist'));
    const two = await readVersion(join(other, 'dist'));
    expect(two.buildHash).toBe(one.buildHash);
    expect(two.builtAt).not.toBe(one.builtAt);
    expect(statSync(join(other, 'dist/index.js')).mode & 0o777).toBe(0o555);
    expect(statSync(join(other, 'dist/guard.js')).mode & 0o777).toBe(0o444);
  });

  it('loads code on demand, even after its files are removed, and refuses a truncated file', async () => {
    const lazy = scratchRepo(join(scratch, 'lazy'));
    writeFileSync(join(lazy, 'src/cli/later.ts'), "console.log('loaded');\nexport const mark = '✓';\n");
    writeFileSync(
      join(lazy, 'src/cli/main.ts'),
      `import { rmSync } from 'node:fs';
      rmSync(__dirname + '/chunks.txt');
      console.log('started');
      Promise.all([import('./later.ts'), import('semver')]).then(([{ mark }, semver]) =>
        console.log(mark, semver.major('2.1.0'), semver.default.minor('2.1.0')));`,
    );
    await run(process.execPath, [script('build.js'), '--repo', lazy]);
    const index = join(lazy, 'dist/index.js');
    const chunks = readFileSync(join(lazy, 'dist/chunks.txt'));
    expect(await exitOf([index])).toMatchObject({ code: 0, stdout: 'started\nloaded\n✓ 2 1\n' });
    writeFileSync(join(lazy, 'dist/chunks.txt'), chunks.subarray(0, -1));
    expect(await exitOf([index])).toMatchObject({ code: 1, stdout: '', stderr: expect.stringContaining('is damaged') });
  });

  it('uses its compile cache only if the cache is intact, fits the code, and is not writable by others', async () => {
    const cached = scratchRepo(join(scratch, 'cached'));
    writeFileSync(
      join(cached, 'src/cli/main.ts'),
      "const word = 'one'; process.stdout.write(process.env.CLAUDECLUSTER_COMPILE ? claudeclusterCodeCache.serialize() : word);",
    );
    const [base, hash] = [join(scratch, 'cached base'), 'a'.repeat(64)];
    const [release, file] = [join(base, 'releases', hash), join(base, 'compiled', hash)];
    await run(process.execPath, [script('build.js'), '--repo', cached, '--out', release]);
    const index = join(release, 'index.js');
    const { stdout: cache } = await run(process.execPath, [index], { env: compileVariables, encoding: 'buffer' });
    const spy = join(base, 'spy.cjs');
    writeFileSync(
      spy,
      `const vm = require('node:vm');
      vm.Script = class extends vm.Script {
        constructor(...args) { super(...args); if (this.cachedDataRejected === false) process.stdout.write('cached '); }
      };`,
    );
    const output = async (bytes: Buffer, mode = 0o644): Promise<string> => {
      saveCompileCache(base, hash, bytes);
      chmodSync(file, mode);
      return (await run(process.execPath, ['--require', spy, index], { env: {} })).stdout;
    };
    const edit = (bytes: Buffer, from: string, to: string) =>
      Buffer.from(bytes.toString('latin1').replaceAll(from, to), 'latin1');
    expect(await output(cache)).toBe('cached one');
    expect(await output(cache, 0o666)).toBe('one');
    for (const bad of [edit(cache, 'one', 'bad'), edit(cache, '"v', '"w'), cache.subarray(0, -1), Buffer.alloc(0)])
      expect(await output(bad)).toBe('one');
    // A self-test runs in the partial. It starts from the inherited cache, and prints one that is as good.
    const partial = `${release}.partial`;
    cpSync(release, partial, { recursive: true });
    await output(cache);
    const selfTest = [`--require=${spy}`, join(partial, 'index.js')];
    const { stdout: printed } = await run(process.execPath, selfTest, { env: compileVariables, encoding: 'buffer' });
    expect(printed.subarray(0, 7).toString()).toBe('cached ');
    expect(await output(printed.subarray(7))).toBe('cached one');
    const chunks = join(release, 'chunks.txt');
    chmodSync(chunks, 0o644);
    writeFileSync(chunks, edit(readFileSync(chunks), '"one"', '"two"'));
    expect(await output(cache)).toBe('two');
  });

  it('outside a store keeps the code that has run in a cache of its user, and mends a damaged one', async () => {
    const repo = scratchRepo(join(scratch, 'own cache'));
    const main =
      "(process.argv[2] === 'one' ? import('./say-one.ts') : import('./say-two.ts')).then((it) => it.say());";
    writeFileSync(join(repo, 'src/cli/main.ts'), main);
    for (const word of ['one', 'two'])
      writeFileSync(join(repo, `src/cli/say-${word}.ts`), `export const say = () => process.stdout.write('${word}');`);
    const client = join(repo, 'client');
    const dir = join(repo, 'cache');
    const spy = join(repo, 'spy.cjs');
    await run(process.execPath, [script('build.js'), '--repo', repo, '--out', client]);
    writeFileSync(
      spy,
      `const vm = require('node:vm');
      vm.Script = class extends vm.Script {
        constructor(...args) { super(...args); if (this.cachedDataRejected !== false) process.stdout.write('+'); }
      };`,
    );
    const env = { NODE_COMPILE_CACHE: dir };
    const say = async (word: string): Promise<string> => {
      const { stdout } = await run(process.execPath, ['--require', spy, join(client, 'index.js'), word], { env });
      return stdout.replace(/\++/, 'compiled ');
    };
    const file = join(dir, `claudecluster-${process.getuid?.()}-cli.main.entry.js`);
    const outputs = [await say('one'), await say('one'), await say('two'), await say('one'), await say('two')];
    expect(outputs).toEqual(['compiled one', 'one', 'compiled two', 'one', 'two']);
    const intact = readFileSync(file, 'latin1');
    for (const damaged of [intact.replaceAll('\0one', '\0bad'), intact.slice(0, -1), '']) {
      writeFileSync(file, damaged, 'latin1');
      expect([await say('one'), await say('one')]).toEqual(['compiled one', 'one']);
    }
    if (process.getuid?.() !== 0) return;
    chownSync(file, 1234, 1234);
    expect([await say('one'), await say('one')]).toEqual(['compiled one', 'one']);
  });

  it('that fails leaves the previous build unchanged', async () => {
    const broken = scratchRepo(join(scratch, 'broken'));
    await run(process.execPath, [script('build.js'), '--repo', broken]);
    const before = await readVersion(join(broken, 'dist'));
    writeFileSync(join(broken, 'src/cli/main.ts'), "import './missing.ts';\n");
    expect(await exitOf([script('build.js'), '--repo', broken])).toMatchObject({ code: 1 });
    expect(await readVersion(join(broken, 'dist'))).toEqual(before);
    expect(readdirSync(broken).filter((name) => name.startsWith('dist'))).toEqual(['dist']);
  });

  it('never replaces the live release of a node', async () => {
    const live = join(scratch, 'live');
    mkdirSync(live);
    symlinkSync('releases/x', join(live, 'dist'));
    const exit = await exitOf([script('build.js'), '--repo', repo, '--out', join(live, 'dist')]);
    expect(exit).toMatchObject({ code: 1, stderr: expect.stringContaining('live release') });
  });

  it.each(['build.js', 'make-build.js', 'write-version.js'])(
    '%s prints help, and exits with 2 on an unknown option',
    async (name) => {
      expect(await exitOf([script(name), '--help'])).toMatchObject({
        code: 0,
        stdout: expect.stringContaining('Usage:'),
      });
      expect(await exitOf([script(name), '--nonsense'])).toMatchObject({ code: 2 });
    },
  );
});

describe('write-version', () => {
  it('stamps any directory, the same way every time', async () => {
    const dir = join(scratch, 'a tree');
    await makeRelease(dir);
    rmSync(join(dir, 'version.json'));
    const first = JSON.parse((await run(process.execPath, [script('write-version.js'), dir])).stdout);
    utimesSync(join(dir, 'index.js'), 1, 1);
    const second = JSON.parse((await run(process.execPath, [script('write-version.js'), dir], { cwd: '/' })).stdout);
    expect(second.buildHash).toBe(first.buildHash);
    expect(await readVersion(dir)).toEqual(second);
    expect(second).toMatchObject({ version: packageVersion, protocol: { min: 8, max: 9 }, node: '>=26' });
    expect(second.gitCommit).toMatch(/^[0-9a-f]{7,40}$/);
    expect(readdirSync(dir).filter((name) => name.endsWith('.tmp'))).toEqual([]);
  });

  it("takes metadata from the build's package.json, then from its earlier stamp", async () => {
    const dir = join(scratch, 'another tree');
    await makeRelease(dir);
    const earlier = JSON.parse(readFileSync(join(dir, 'version.json'), 'utf8'));
    writeFileSync(
      join(dir, 'version.json'),
      JSON.stringify({ ...earlier, protocol: { min: 2, max: 9 }, node: '>=22' }),
    );
    writeFileSync(join(dir, 'package.json'), '{"version":"9.9.9"}');
    await run(process.execPath, [script('write-version.js'), dir]);
    expect(await readVersion(dir)).toMatchObject({
      version: '9.9.9',
      protocol: { min: 2, max: 9 },
      node: '>=22',
      gitCommit: 'abc1234',
    });
  });

  it("copies the build's requirements from its package.json", async () => {
    const dir = join(scratch, 'a tree with needs');
    await makeRelease(dir);
    const needs = { protocol: 2, from: '>=0.2.0', through: '0.2.0' };
    writeFileSync(join(dir, 'package.json'), JSON.stringify({ version: '0.3.0', claudecluster: { needs } }));
    await run(process.execPath, [script('write-version.js'), dir]);
    expect(await readVersion(dir)).toMatchObject({ version: '0.3.0', needs });
  });

  it('names a file that a release must not contain, and writes no stamp', async () => {
    const dir = join(scratch, 'bad tree');
    await makeRelease(dir);
    rmSync(join(dir, 'version.json'));
    symlinkSync('/etc/passwd', join(dir, 'users'));
    expect(await exitOf([script('write-version.js'), dir])).toMatchObject({
      code: 1,
      stderr: expect.stringContaining('users'),
    });
    expect(existsSync(join(dir, 'version.json'))).toBe(false);
    expect(await exitOf([script('write-version.js'), join(scratch, 'missing')])).toMatchObject({ code: 1 });
  });
});

describe('a variant', () => {
  let from: string;
  beforeAll(async () => {
    from = join(scratch, 'good');
    await makeRelease(from, {
      'index.js':
        "process.stdout.write('real ' + process.argv.slice(2).join(' '));\nif (process.argv[2] === 'daemon') setInterval(() => {}, 1000);\n",
    });
    chmodSync(from, 0o555);
  });
  const make = async (name: string, ...words: string[]): Promise<string> => {
    const to = join(scratch, name);
    await run(process.execPath, [script('make-build.js'), '--from', from, '--to', to, ...words]);
    return to;
  };

  it('gets a different hash for each note', async () => {
    const one = await readVersion(await make('v1', '--note', 'one'));
    const two = await readVersion(await make('v2', '--note', 'two'));
    expect(new Set([one.buildHash, two.buildHash, (await readVersion(from)).buildHash]).size).toBe(3);
    expect(await exitOf([script('make-build.js'), '--from', from, '--to', join(scratch, 'v1')])).toMatchObject({
      code: 1,
    });
    expect(await exitOf([script('make-build.js'), '--to', join(scratch, 'v3'), '--behaviour', 'sulk'])).toMatchObject({
      code: 2,
    });
  });

  it('that crashes does so as a daemon only', async () => {
    const dir = await make('crash', '--behaviour', 'crash');
    expect(await exitOf([join(dir, 'index.js'), 'daemon', '--config', 'x'])).toMatchObject({
      code: 1,
      stderr: 'this build crashes at start\n',
    });
    expect(await exitOf([join(dir, 'index.js'), '--config', 'x', 'daemon'])).toMatchObject({ code: 1 });
    expect(await exitOf([join(dir, 'index.js'), 'node', 'status'])).toMatchObject({
      code: 0,
      stdout: 'real node status',
    });
  });

  it('that fails its self-test works otherwise', async () => {
    const dir = await make('unfit', '--behaviour', 'self-test-fails');
    expect(await exitOf([join(dir, 'index.js'), 'self-test'])).toMatchObject({ code: 1 });
    expect(await exitOf([join(dir, 'index.js'), 'version'])).toMatchObject({ code: 0 });
  });

  it('that hangs stays alive and does nothing', async () => {
    const dir = await make('hang', '--behaviour', 'never-healthy');
    const child = spawn(process.execPath, [join(dir, 'index.js'), 'daemon'], { stdio: ['ignore', 'pipe', 'pipe'] });
    const output = await new Promise((done) => child.stderr.once('data', done));
    expect(String(output)).toContain('never gets healthy');
    expect(child.exitCode).toBeNull();
    child.kill();
    await new Promise((done) => child.once('close', done));
  });

  it('that dies runs the real daemon until it has been healthy for the given time', async () => {
    const dir = await make('dies', '--behaviour', 'dies-after=100');
    const base = join(scratch, 'a base');
    mkdirSync(join(base, 'run'), { recursive: true });
    writeFileSync(join(scratch, 'config.yaml'), 'nodeId: n1\nbase: "a base"\n');
    const child = spawn(process.execPath, [join(dir, 'index.js'), 'daemon', '--config', join(scratch, 'config.yaml')]);
    const ended = new Promise((done) => child.once('close', (_code, signal) => done(signal)));
    const output = await new Promise((done) => child.stdout.once('data', done));
    expect(String(output)).toContain('real daemon');
    expect(child.exitCode).toBeNull();
    writeFileSync(join(base, 'run/healthy.json'), '{}');
    expect(await ended).toBe('SIGKILL');
  });
});
