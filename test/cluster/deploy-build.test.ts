/** Builds on `dev up`, with one voter and one worker, which builds and runs. Each test continues from the one before. */
import { once } from 'node:events';
import { existsSync, readdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { hasTrash } from '../../src/release/trash.ts';
import { type Mirror, nodeVersions, startMirror } from '../hosts/support/mirror.ts';
import { application, type Client, clientOf, deployArgs, eventually, get } from '../support/applications.ts';
import { spawnCli } from '../support/cli.ts';
import { type DevCluster, type DevNode, startDevCluster } from '../support/dev-cluster.ts';
import { alive, daemonOf, killHard } from '../support/processes.ts';
import { tempDir } from '../support/temp.ts';

let cluster: DevCluster;
let client: Client;
let worker: DevNode;
let mirror: Mirror;

beforeAll(async () => {
  mirror = await startMirror({ node: [22] });
  cluster = await startDevCluster({ nodes: 1, workers: 1 });
  client = clientOf(cluster);
  worker = cluster.nodes[1] as DevNode;
});
afterAll(() => Promise.all([cluster?.stop(), mirror?.stop()]));

/** The application answers with the file `made`, and with its version of Node.js. */
const shop = (version: string, build: string, more = {}) =>
  application('node', version, {
    manifest: { hosts: [worker.nodeId], build, runtime: 'none', env: mirror.env, ...more },
    after: `server.removeAllListeners('request').on('request', (_, response) =>
      response.end(readFileSync('made', 'utf8') + process.version));`,
  });
const answer = async (version: string): Promise<string> =>
  get((await client.runsOn({ name: 'shop', version }, [worker.nodeId]))[0] ?? '');
const buildDir = (): string => join(worker.base, 'services', 'shop', 'build');

/** Starts a build that leaves a process in a session of its own, and hangs. */
async function beginHanging(version: string) {
  const app = shop(version, 'setsid sleep 600 & echo "pids $$ $!"; sleep 600');
  const cli = spawnCli(deployArgs(app), { config: cluster.config });
  const code = once(cli, 'close').then(([exitCode]) => exitCode);
  let output = '';
  for (const stream of [cli.stdout, cli.stderr])
    stream?.on('data', (chunk) => {
      output += chunk;
    });
  const pids = await eventually('its output', () => /pids (\d+) (\d+)/.exec(output)?.slice(1).map(Number));
  const isGone = () =>
    eventually('the end of the build', () => !pids.some(alive) && !existsSync(join(buildDir(), 'work')));
  return { cli, code, pids, isGone, output: () => output };
}

it('an app-deployer builds a new service on a worker, at low priority and with only the listed secrets', async () => {
  await client.run(['services', 'create', 'shop']);
  for (const name of ['LISTED', 'OTHER'])
    expect((await cluster.cli(['secrets', 'set', 'shop', name, '--yes'], { stdin: `value of ${name}` })).code).toBe(0);
  const file = join(tempDir('ci'), 'ci.yaml');
  const created = await client.run(['operator', 'create', 'ci', '--role', 'app-deployer', '--service', 'shop']);
  writeFileSync(file, created.stdout);
  const script = 'echo "[$LISTED] [$OTHER]"; echo "nice $(nice)" > made';
  const app = shop('1.0.0', script, { buildSecrets: ['LISTED'] });
  const { stdout, stderr } = await clientOf(cluster, file).run(deployArgs(app));
  expect(stdout + stderr).toContain('[***] []');
  expect(await answer('1.0.0')).toMatch(/^nice 10\n/);
  expect(readdirSync(buildDir())).toEqual(['cache']);
});

it('a built release runs with its own Node.js, which the next build takes from the cache', async () => {
  const settings = { runtime: 'node 22' };
  const version = `v${nodeVersions[22].version}`;
  await client.deploy(shop('1.1.0', 'node --version > made', settings));
  expect(await answer('1.1.0')).toBe(`${version}\n${version}`);
  expect(mirror.takeDownloads()).not.toEqual([]);
  await client.deploy(shop('1.2.0', 'npm --version > made', settings), 0, ['--dry-run']);
  expect(mirror.takeDownloads()).toEqual([]);
});

it('a build has the mirror of the user who ran dev up, and an application does not', async () => {
  // The tests' CLI has a mirror that fails without any connection.
  const app = shop('1.3.0', 'echo "$NODEJS_ORG_MIRROR" > made', {
    env: {},
    run: ['sh', '-c', 'echo "[$NODEJS_ORG_MIRROR]"; exec node server.js'],
  });
  await client.deploy(app);
  expect(await answer('1.3.0')).toMatch(/^file:/);
  expect((await client.run(['logs', 'shop'])).stdout).toContain('[]');
});

it.each([
  ['fails', 'echo the cause; exit 3', {}, /the cause/],
  ['hangs', 'sleep 600', { buildTimeout: '2s' }, /within 2s.*buildTimeout/s],
  [
    'takes too much memory',
    'head -c 600M /dev/zero | (tail; sleep 600)',
    { buildMemory: '300M' },
    /memory.*buildMemory/s,
  ],
  ['kills its parent', 'kill -9 $PPID; sleep 600', {}, /without a result.*SIGKILL/s],
])('a build that %s is explained, and changes nothing', async (_, script, limits, explanation) => {
  const before = await client.show('shop');
  const { code, stdout, stderr } = await cluster.cli(deployArgs(shop('2.0.0', script, limits)));
  expect(code).not.toBe(0);
  expect(stdout + stderr).toMatch(explanation);
  expect((await client.show('shop')).releases).toEqual(before.releases);
  expect(readdirSync(buildDir())).toEqual(['cache']);
});

it.each(['SIGINT', 'SIGKILL'] as const)('a build ends with all its processes if its client gets %s', async (signal) => {
  const { cli, pids, isGone } = await beginHanging('3.0.0');
  expect(pids.every(alive)).toBe(true);
  cli.kill(signal);
  await isGone();
});

it('a build ends with all its processes if the daemon is killed, and the next one works', async () => {
  const { code, isGone, output } = await beginHanging('4.0.0');
  killHard(daemonOf(worker.base)?.pid);
  expect(await code).not.toBe(0);
  expect(output()).toContain(`no connection to the build on ${worker.nodeId}`);
  await isGone();
  await eventually(
    'the daemon',
    async () => (await cluster.cli(deployArgs(shop('4.1.0', 'echo again > made')))).code === 0,
  );
  expect(await answer('4.1.0')).toMatch(/^again/);
});

it('removing the service deletes its cache', async () => {
  expect(existsSync(join(buildDir(), 'cache'))).toBe(true);
  await client.run(['services', 'remove', 'shop', '--yes']);
  await eventually('the removal', () => !existsSync(buildDir()) && !hasTrash(dirname(buildDir())));
});
