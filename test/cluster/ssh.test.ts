/**
 * A laptop with a saved cluster, whose PATH has only ssh and git, reaches three voters through a real sshd. Their
 * addresses are loopback addresses, so it never tries them directly. Each test continues from the one before.
 */
import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Client } from '@modelcontextprotocol/client';
import { StdioClientTransport } from '@modelcontextprotocol/client/stdio';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { application, clientOf, eventually } from '../support/applications.ts';
import { makeBuild } from '../support/builds.ts';
import { type CliOptions, cli, cliOk, dist, repoRoot, spawnCli } from '../support/cli.ts';
import { type DevCluster, startDevCluster } from '../support/dev-cluster.ts';
import { passphrase, type Sshd, startSshd } from '../support/sshd.ts';
import { removeDir, tempDir } from '../support/temp.ts';
import { openTerminal } from '../support/terminal.ts';

const home = tempDir('laptop');
const program = [process.execPath, join(dist, 'index.js')] as const;
const before = "console.log('hello from shop');";
const shop = (version: string) =>
  application('node', version, { manifest: { hosts: ['n3'], cluster: 'prod' }, before });
/** Records each program that the client starts, also a missing one, and each path that only Linux has. */
const spy = `
const fs = require('fs'), processes = require('child_process'), log = fs.openSync(__dirname + '/used', 'a');
const watch = (module, name, read) => {
  const real = module[name];
  module[name] = Object.assign(function (first) {
    const used = read(first);
    if (used) fs.writeSync(log, used + '\\n');
    return real.apply(this, arguments);
  }, real);
};
watch(processes.ChildProcess.prototype, 'spawn', ({ file }) => file);
for (const name of ['spawnSync', 'execSync', 'execFileSync']) watch(processes, name, String);
const linuxPath = (path) => typeof path === 'string' && /^\\/(proc|sys|dev|run)\\/.*/.exec(path)?.[0];
for (const module of [fs, fs.promises])
  for (const name of Object.keys(module).filter((one) => /^(open|read|l?stat|exists|access|write|createRead)/.test(one)))
    watch(module, name, linuxPath);
require('module').syncBuiltinESMExports();
`;
let cluster: DevCluster;
let sshd: Sshd;
let env: Record<string, string>;

const laptop = (words: string, options: CliOptions = {}) => cliOk(words.split(' '), { cwd: home, env, ...options });
const noSshLeft = () => eventually('ssh to end', () => sshd.clients().length === 0);

/** Saves the cluster under the name of a destination that leads to all of its voters. */
const saveAs = (destination: string) => laptop(`clusters add ${destination} ann.yaml --ssh ${destination}`);

async function countConnections(body: () => Promise<unknown>): Promise<number> {
  const earlier = sshd.connections();
  await body();
  await noSshLeft();
  return sshd.connections() - earlier;
}

beforeAll(async () => {
  cluster = await startDevCluster({ startMs: 180_000 });
  sshd = await startSshd(cluster.nodes.map(({ address }) => address));
  env = { PATH: sshd.path, HOME: home, XDG_CONFIG_HOME: join(home, 'config'), XDG_CACHE_HOME: join(home, 'cache') };
  writeFileSync(join(home, 'spy.cjs'), spy);
  env.NODE_OPTIONS = `--require ${join(home, 'spy.cjs')}`;
  const { stdout } = await clientOf(cluster).run(['operator', 'create', 'ann', '--role', 'operator']);
  writeFileSync(join(home, 'ann.yaml'), stdout);
  await laptop('clusters add prod ann.yaml --ssh server');
}, 300_000);
afterAll(async () => {
  await sshd?.stop();
  await cluster?.stop();
  removeDir(home);
}, 120_000);

describe('with only ssh and git', () => {
  it('deploy uploads a repository through one login', async () => {
    const { path } = shop('1.0.0');
    writeFileSync(join(path, 'payload'), randomBytes(8_000_000));
    const git = (...args: string[]) =>
      execFileSync('git', ['-c', 'user.name=a', '-c', 'user.email=a@b', ...args], { cwd: path });
    for (const args of [
      ['init', '-q'],
      ['add', '.'],
      ['commit', '-qm', 'first'],
    ])
      git(...args);
    expect(await countConnections(() => laptop('deploy --yes', { cwd: path }))).toBe(1);
    const commit = String(git('rev-parse', '--short', 'HEAD')).trim();
    expect((await laptop('services show shop --json')).stdout).toContain(commit);
  });

  it('an archive is deployed and rolled back, and the other commands for applications work', async () => {
    execFileSync('tar', ['-czf', join(home, 'shop.tar.gz'), '-C', shop('2.0.0').path, '.']);
    await laptop('deploy shop.tar.gz --version 2.0.0 --yes');
    await laptop('rollback shop --yes');
    await laptop('secrets set shop TOKEN --yes', { stdin: 'swordfish' });
    expect((await laptop('logs shop')).stdout).toContain('hello from shop');
    expect((await laptop('run shop -- printenv TOKEN')).stdout).toBe('swordfish\n');
    for (const words of ['status', 'deployments list', 'jobs', 'domains', 'secrets list shop', 'operator renew'])
      await laptop(words);
    expect((await laptop('clusters')).stdout).toMatch(/prod .* server/);
  });

  it('another voter builds the source, with live output', async () => {
    const path = join(home, 'built');
    mkdirSync(path);
    const manifest = 'name: built\nhosts: [n2]\nbuild: echo built $((6 * 7)) | tee out\nrun: tail -f out\n';
    writeFileSync(join(path, 'claudecluster.yaml'), manifest);
    const { stdout, stderr } = await laptop('deploy built --dry-run');
    expect(stdout + stderr).toContain('built 42');
  });

  it("commands share one login with the guide's settings for ssh", async () => {
    const guide = readFileSync(join(repoRoot, 'docs/guides/client.md'), 'utf8');
    const settings = /^Host my-server\n[^`]+/m.exec(guide)?.[0] ?? '';
    // ssh does not take `~` from HOME, and the path of a socket must be short.
    writeFileSync(join(sshd.dir, 'extra_config'), settings.replace('~/.ssh/%C', join(sshd.dir, 'shared')));
    const connections = await countConnections(async () => {
      try {
        await saveAs('my-server');
        for (const words of ['status', 'services', 'deployments list']) await laptop(`${words} --cluster my-server`);
      } finally {
        execFileSync(join(sshd.path, 'ssh'), ['-q', '-O', 'exit', 'my-server']);
      }
    });
    expect(connections).toBe(1);
  });

  it('an MCP server logs in once for all of its calls', async () => {
    const client = new Client({ name: 'test', version: '1' });
    onTestFinished(() => client.close());
    const connections = await countConnections(async () => {
      await client.connect(new StdioClientTransport({ command: program[0], args: [program[1], 'mcp'], env }));
      for (const name of ['cluster_status', 'list_services', 'service_logs']) {
        const result = await client.callTool({ name, arguments: name === 'service_logs' ? { service: 'shop' } : {} });
        expect(result.isError, JSON.stringify(result)).toBeFalsy();
      }
      await client.close();
    });
    expect(connections).toBe(1);
  });

  it('the page works, and a killed client leaves no ssh behind', async () => {
    const ui = spawnCli(['ui', '--json'], { cwd: home, env });
    onTestFinished(() => void ui.kill('SIGKILL'));
    const { url } = JSON.parse(String((await once(ui.stdout ?? expect.unreachable(), 'data'))[0]));
    const login = await fetch(new URL('/login', url), {
      method: 'POST',
      body: new URLSearchParams({ code: new URL(url).hash.slice(1) }),
      headers: { origin: new URL(url).origin },
      redirect: 'manual',
    });
    const cookie = login.headers
      .getSetCookie()
      .map((one) => one.split(';')[0])
      .join('; ');
    expect(await (await fetch(new URL('/', url), { headers: { cookie } })).text()).toContain('shop');
    expect(sshd.clients()).toHaveLength(1);
    ui.kill('SIGKILL');
    await noSshLeft();
  });

  it('run is interactive after ssh has asked for a passphrase', async () => {
    await saveAs('locked');
    const shell = ['env', 'PS1=remote> ', 'bash', '--norc'];
    const terminal = openTerminal([...program, 'run', 'shop', '--cluster', 'locked', '--', ...shell], { env });
    await terminal.waitFor('Enter passphrase');
    terminal.type(`${passphrase}\r`);
    await terminal.waitFor('remote> ');
    terminal.type('echo $TOKEN; exit 7\r');
    await terminal.waitFor('swordfish');
    expect(await terminal.exited).toBe(7);
    await noSshLeft();
  });

  it('none of these commands has started another program, or opened a path that only Linux has', () => {
    expect(new Set(readFileSync(join(home, 'used'), 'utf8').trim().split('\n'))).toEqual(new Set(['ssh', 'git']));
  });
});

it.each([
  ['changed-key', /Host key for changed has changed.*Host key verification failed/],
  ['unknown-key', /Host key verification failed.*check the host key on a terminal: ssh unknown-key/s],
  ['denied', /Permission denied \(publickey\)/],
  ['locked', /Permission denied.*without a terminal, ssh needs an agent/s],
  ['no-forwarding', /administratively prohibited.*AllowTcpForwarding/s],
  ['down', /Connection refused/],
])('the destination %s gives the error of ssh, and is not tried again', async (destination, error) => {
  await saveAs(destination);
  const connections = await countConnections(async () => {
    const { code, stderr } = await cli(['status', '--cluster', destination], { cwd: home, env });
    expect([code, stderr]).toEqual([1, expect.stringMatching(error)]);
  });
  // A server may forward to one voter and not to another.
  expect(connections).toBeLessThanOrEqual(destination === 'no-forwarding' ? 3 : 1);
});

it('a user approves a new host key on the terminal, and Ctrl-C at that prompt leaves no ssh behind', async () => {
  const argv = [...program, 'status', '--cluster', 'unknown-key'];
  const interrupted = openTerminal(argv, { env });
  await interrupted.waitFor('Are you sure');
  interrupted.type('\x03');
  await interrupted.exited;
  await noSshLeft();
  const terminal = openTerminal(argv, { env });
  await terminal.waitFor('Are you sure');
  terminal.type('yes\r');
  await terminal.waitFor('3 of 3 voters healthy');
});

it('a client takes the next voter if a host is down, also through a jump host', async () => {
  await laptop('clusters add mixed ann.yaml --ssh behind-jump --ssh n1=down');
  expect((await laptop('logs shop --cluster mixed')).stderr).toMatch(/Using .* instead of .*ssh down.*refused/);
  expect((await laptop('logs shop --cluster mixed')).stderr).not.toContain('instead of');
  await noSshLeft();
});

it('update restarts the voters that carry its connection, with a few logins', { timeout: 400_000 }, async () => {
  const build = await makeBuild({ to: join(home, 'build'), note: 'through ssh' });
  const withRsync = { ...env, PATH: `${sshd.path}:${process.env.PATH}` };
  const connections = await countConnections(async () => {
    const { json } = await laptop(`update ${build.dir} --yes --json`, { env: withRsync, timeoutMs: 360_000 });
    expect(json.at(-1)).toMatchObject({ outcome: 'committed' });
  });
  expect(connections).toBeLessThanOrEqual(8);
});
