/** `deploy` with `build`, on a voter and a worker. Each test continues from the one before. */
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Client as McpClient } from '@modelcontextprotocol/client';
import { StdioClientTransport } from '@modelcontextprotocol/client/stdio';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { stringify } from 'yaml';
import type { DeployReport } from '../../src/client/services/result.ts';
import type { DeployPlan } from '../../src/deploy/service-api.ts';
import { nodeVersions, startMirror } from '../hosts/support/mirror.ts';
import { type Application, type Client, clientOf, eventually, get } from '../support/applications.ts';
import { dist, spawnCli } from '../support/cli.ts';
import { type DevCluster, startDevCluster } from '../support/dev-cluster.ts';
import { writeProject } from '../support/project.ts';
import { removeDir, tempDir } from '../support/temp.ts';

const work = tempDir('builds');
/** Builds of `dev up` have no sandbox, so each can add a line to this file. */
const counter = join(work, 'builds');
let cluster: DevCluster;
let client: Client;
let [voter, worker] = ['', ''];

/**
 * Like most builds, it is not reproducible: the page has the number of the build. It has only the first word of TOKEN,
 * because a release that serves a build's secret fails.
 */
const script = `echo >> ${counter}
test ! -e ignored
mkdir dist
cp server.js dist/
echo "$(wc -l < ${counter}) \${TOKEN:-none} \${OTHER:-none}" | sed s/-token// > dist/page
echo compiled`;

const server = `require('node:http')
  .createServer((_, response) => response.end(require('node:fs').readFileSync('page')))
  .listen(process.env.PORT, '127.0.0.1');`;

function shop(version: string, fields: object = {}, files: Record<string, string> = {}): Application {
  const manifest = { name: 'shop', build: script, buildOutput: 'dist', run: 'node server.js', port: 3000, health: '/' };
  const settings = { soak: '200ms', hosts: 'tier=web', buildSecrets: ['TOKEN'], ...fields };
  const text = stringify({ ...manifest, ...settings }).replaceAll('\n', '\r\n');
  const all = { 'claudecluster.yaml': text, '.gitignore': 'ignored', ignored: '', 'server.js': server, ...files };
  return { name: 'shop', version, path: writeProject(work, all) };
}

/** Returns how many builds ran since the last call. */
const takeBuilds = (() => {
  let seen = 0;
  return (): number => {
    const before = seen;
    seen = existsSync(counter) ? readFileSync(counter).length : 0;
    return seen - before;
  };
})();

const pages = async (version: string, hosts = [voter]): Promise<string[]> =>
  Promise.all((await client.runsOn({ name: 'shop', version }, hosts)).map(get));

async function setSecret(name: string, stdin: string): Promise<void> {
  expect(await cluster.cli(['secrets', 'set', 'shop', name, '--yes'], { stdin })).toMatchObject({ code: 0 });
}

beforeAll(async () => {
  cluster = await startDevCluster({ nodes: 1, workers: 1 });
  client = clientOf(cluster);
  [voter = '', worker = ''] = cluster.nodes.map(({ nodeId }) => nodeId);
  await client.run(['nodes', 'label', voter, 'tier=web']);
  await setSecret('TOKEN', 'first-token');
});
afterAll(async () => {
  await cluster?.stop();
  removeDir(work);
});

it('a host builds the source with live output, and another copy of the same source reuses the release', async () => {
  const { path } = shop('1');
  const { stdout, stderr } = await client.run(['deploy', path, '--version', '1', '--yes']);
  expect(stderr).toContain('| compiled\n');
  expect(stdout).toContain('for the build');
  expect(await pages('1')).toEqual(['1 first none']);
  const again = await client.deploy(shop('1', {}, { ignored: 'changed' }));
  expect(again).toMatchObject({ unchanged: true, build: { state: 'reused' } });
  expect(takeBuilds()).toBe(1);
});

it('--rebuild makes a new release, which is reused from then on', async () => {
  const rebuilt = await client.deploy(shop('1'), 0, ['--rebuild']);
  expect(rebuilt).toMatchObject({ outcome: 'committed', build: { state: 'built', nodeId: voter } });
  expect(await pages('1')).toEqual(['2 first none']);
  expect(await client.deploy(shop('1'))).toMatchObject({ unchanged: true, target: rebuilt.target });
  expect(takeBuilds()).toBe(1);
});

it('a changed build secret causes a build, and another secret neither does nor reaches it', async () => {
  await setSecret('OTHER', 'other-token');
  expect(await client.deploy(shop('1'))).toMatchObject({ build: { state: 'reused' } });
  await setSecret('TOKEN', 'second-token');
  expect(takeBuilds()).toBe(0);
  await client.deploy(shop('1'));
  expect([await pages('1'), takeBuilds()]).toEqual([['3 second none'], 1]);
});

it('--dry-run builds, and --plan deploys that release', async () => {
  const args = ['deploy', shop('2').path, '--version', '2', '--json'];
  const plan = (await client.run([...args, '--dry-run'])).json.at(-1) as DeployPlan;
  expect([await pages('1'), takeBuilds()]).toEqual([['3 second none'], 1]);
  const report = (await client.run([...args, '--plan', plan.planHash])).json.at(-1) as DeployReport;
  expect(report.target?.buildHash).toBe(plan.target.buildHash);
  expect([await pages('2'), takeBuilds()]).toEqual([['4 second none'], 0]);
});

it.each([
  ['fails', { build: 'echo "no luck with $TOKEN"\nfalse\necho unreached' }, /"evidence":\["no luck with \W+"\]/],
  ['hangs', { build: 'sleep 600', buildTimeout: '1s' }, /buildTimeout/],
  ['makes no output', { build: 'true' }, /dist does not exist/],
  ['lacks its secret', { buildSecrets: ['MISSING'] }, /MISSING/],
])('a build that %s changes nothing, and exits with 3', async (_, fields, answer) => {
  const before = await client.show('shop');
  const report = await client.deploy(shop('3', fields), 3);
  expect(JSON.stringify(report)).toMatch(answer);
  expect(await client.show('shop')).toMatchObject({ releases: before.releases, deployments: before.deployments });
});

it('Ctrl-C ends the build', async () => {
  const pidFile = join(work, 'pid');
  const { path } = shop('3', { build: `sleep 600 &\necho $! > ${pidFile}\necho started\nwait` });
  const child = spawnCli(['deploy', path, '--yes'], { config: cluster.config });
  onTestFinished(() => void child.kill('SIGKILL'));
  let output = '';
  child.stderr?.on('data', (chunk) => {
    output += chunk;
  });
  await eventually('the output of the build', () => output.includes('| started'));
  const proc = `/proc/${Number(readFileSync(pidFile, 'utf8'))}/cwd`;
  expect(existsSync(proc)).toBe(true);
  child.kill('SIGINT');
  await once(child, 'exit');
  await eventually("the build's process to end", () => !existsSync(proc));
});

it('a built release that fails on trial stays blocked for the same source', async () => {
  const broken = shop('4', {}, { 'server.js': 'process.exit(1);' });
  const { target } = await client.deploy(broken, 4);
  expect(await client.deploy(broken, 3)).toMatchObject({ outcome: 'refused', target });
  expect([await pages('2'), takeBuilds()]).toEqual([['4 second none'], 1]);
});

it('a new host and a rollback never build', async () => {
  await client.run(['nodes', 'label', worker, 'tier=web']);
  expect(await pages('2', [voter, worker])).toEqual(Array(2).fill('4 second none'));
  await client.run(['rollback', 'shop', '--yes']);
  expect([await pages('1', [voter, worker]), takeBuilds()]).toEqual([Array(2).fill('3 second none'), 0]);
});

it("MCP's deploy tool builds once, and reports a failed build with its last lines", async () => {
  const mcp = new McpClient({ name: 'test', version: '1' });
  const env = { PATH: process.env.PATH ?? '', CLAUDECLUSTER_CONFIG: cluster.config, XDG_CONFIG_HOME: work };
  await mcp.connect(
    new StdioClientTransport({ command: process.execPath, args: [join(dist, 'index.js'), 'mcp'], env }),
  );
  onTestFinished(() => mcp.close());
  const progress: unknown[] = [];
  const deploy = (input: Record<string, unknown>) =>
    mcp.callTool({ name: 'deploy', arguments: input }, { onprogress: ({ message }) => progress.push(message) });
  const failed = await deploy({ path: shop('5', { build: 'echo no luck; false' }).path });
  expect([failed.isError, JSON.stringify(failed.content)]).toEqual([true, expect.stringContaining('| no luck')]);
  const { path } = shop('5', { runtime: 'none' }, { 'package.json': '{}', '.env': 'VITE_API=a' });
  const planned = (await deploy({ path, version: '5' })).structuredContent as DeployReport & {
    next: string;
  };
  expect([planned.build?.state, progress]).toEqual(['built', expect.arrayContaining(['building | compiled'])]);
  expect(JSON.stringify(planned)).toContain('`VITE_API: VALUE`');
  await deploy(JSON.parse(planned.next.replace('deploy ', '')));
  expect([await pages('5', [voter, worker]), takeBuilds()]).toEqual([Array(2).fill('6 second none'), 1]);
});

it("a workspace's package runs in its directory with the commit of its build, and an empty commit unblocks nothing", async () => {
  const gate = join(work, 'gate');
  const build = `test -e ${gate}\nnpm install --offline --no-audit\necho $CLAUDECLUSTER_COMMIT > page`;
  const fields = {
    name: 'api',
    runtime: 'none',
    build,
    run: 'node server.js',
    port: 3001,
    hosts: [voter],
    soak: '200ms',
  };
  const top = writeProject(work, {
    'package.json': '{"workspaces":["apps/*"]}',
    'apps/words/package.json': '{"name":"words","version":"1.0.0"}',
    'apps/words/index.js': '',
    'apps/api/package.json': '{"dependencies":{"words":"*"}}',
    'apps/api/server.js': `require('words'); ${server}`,
    'apps/api/claudecluster.yaml': stringify({
      ...fields,
      data: ['db'],
      writable: ['tmp'],
      releaseCommand: 'touch db/a',
    }),
  });
  const commit = (): string => {
    const line = 'git init -q; git add .; git -c user.name=a -c user.email=a@a.test commit --allow-empty -qma';
    return execFileSync('sh', ['-ec', `${line}; git rev-parse HEAD`], { cwd: top, encoding: 'utf8' });
  };
  const deploy = (code: number) => client.run(['deploy', join(top, 'apps/api'), '--yes'], code);
  commit();
  // The host keeps this source, although its build fails.
  await deploy(3);
  writeFileSync(gate, '');
  const built = commit();
  await deploy(0);
  commit();
  expect((await deploy(0)).stderr).toContain('Reusing release');
  const probe = 'touch tmp/a; ls db/; cat page; printenv CLAUDECLUSTER_COMMIT';
  expect((await client.run(['run', 'api', '--', 'sh', '-ec', probe])).stdout).toBe(`a\n${built}${built}`);
  writeFileSync(join(top, 'apps/words/index.js'), 'process.exit(1);');
  commit();
  await deploy(4);
  commit();
  const { stdout, stderr } = await deploy(3);
  expect(stdout + stderr).toContain('blocked');
});

it('the release has the Node.js that .nvmrc names, and a rollback restores it', async () => {
  const mirror = await startMirror({ node: [22, 24] });
  onTestFinished(() => mirror.stop());
  const files = { 'server.js': server.replace("require('node:fs').readFileSync('page')", 'process.versions.node') };
  for (const major of [22, 24] as const) {
    const app = shop(`node${major}`, { env: mirror.env, hosts: [voter] }, files);
    writeFileSync(join(app.path, '.nvmrc'), `v${major}\r\n`);
    await client.deploy(app);
    expect(await pages(app.version)).toEqual([nodeVersions[major].version]);
  }
  await client.run(['rollback', 'shop', '--yes']);
  expect(await pages('node22')).toEqual([nodeVersions[22].version]);
});

it('without `build`, changed code gets the release and notes of --rebuild without a sandbox', async () => {
  const manifest = stringify({
    name: 'blog',
    install: 'mkdir deps; echo > deps/a',
    run: 'node server.js',
    port: 3001,
    soak: '200ms',
  });
  const deploy = async (files: Record<string, string>, ...flags: string[]) => {
    const path = writeProject(work, {
      'claudecluster.yaml': manifest,
      'server.js': server,
      '.env.local': '',
      ...files,
    });
    const { stdout, stderr } = await client.run(['deploy', path, '--yes', '--json', ...flags]);
    const report: DeployReport = JSON.parse(stdout.trim().split('\n').at(-1) ?? '');
    return { report, stderr, notes: stderr.match(/^Note: .*/gm) };
  };
  await deploy({ page: 'one' });
  const derived = await deploy({ page: 'two', 'new/file': '' }, '--verbose');
  expect(derived.stderr).toContain('needs no sandbox');
  expect(derived.report).toMatchObject({ outcome: 'committed', build: { state: 'built', nodeId: expect.any(String) } });
  const rebuilt = await deploy({ page: 'two', 'new/file': '' }, '--rebuild', '--verbose');
  expect(rebuilt.report).toMatchObject({ unchanged: true, target: derived.report.target });
  expect(rebuilt.notes).toEqual(derived.notes ?? expect.unreachable());
  expect((await deploy({ page: 'two', 'a.patch': '' })).stderr).toContain('running `install`: a.patch changed');
});
