import { execFileSync } from 'node:child_process';
import {
  chmodSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, describe, expect, it, vi } from 'vitest';
import { parse } from 'yaml';
import { systemClock } from '../../adapters/system-clock.ts';
import { bootstrapSchema } from '../../cluster/members/bootstrap-files.ts';
import { loadClientConfig } from '../../config/client.ts';
import { loadNodeConfig } from '../../config/node.ts';
import { assignPort } from '../../supervisor/services/ports.ts';
import { fakeClock, fakeSession, fakeStatus, fakeWorld, newVersion, run } from '../testing/fakes.ts';
import { type CreateRequest, createDevCluster, readDevCluster, renewReservations } from './create.ts';
import { claimDirectory, removeCluster } from './directory.ts';
import { reserveFreePorts } from './free-ports.ts';
import { bootstrapOf, layOut, nodeConfigText, portsNeeded, wrapperText } from './layout.ts';
import { followLogs, logTails } from './logs.ts';
import { canonical, processesOf } from './processes.ts';
import { describeNotReady } from './up.ts';

const dirs: string[] = [];
const temp = (): string => {
  const dir = mkdtempSync(join(tmpdir(), 'claudecluster-dev-'));
  dirs.push(dir);
  return dir;
};
afterEach(() => {
  for (const dir of dirs.splice(0)) rmSync(dir, { recursive: true, force: true });
});

const layout = (dir = '/c') =>
  layOut(dir, { clusterId: 'dev-1', voters: 2, workers: 1, heartbeatMs: 1000, ports: [1, 2, 3, 4, 5, 6, 7] });

describe('the layout of a local cluster', () => {
  it('gives every voter three ports and every worker one, all different', () => {
    expect(portsNeeded(2, 1)).toBe(7);
    expect(layout().nodes).toEqual([
      {
        nodeId: 'n1',
        role: 'voter',
        address: '127.0.0.1:1',
        base: '/c/n1',
        etcd: { client: '127.0.0.1:2', peer: '127.0.0.1:3' },
      },
      {
        nodeId: 'n2',
        role: 'voter',
        address: '127.0.0.1:4',
        base: '/c/n2',
        etcd: { client: '127.0.0.1:5', peer: '127.0.0.1:6' },
      },
      { nodeId: 'w1', role: 'worker', address: '127.0.0.1:7', base: '/c/w1', etcd: null },
    ]);
  });

  it('gives a worker the addresses of the voters, and no access to the store', () => {
    const cluster = layout();
    const worker = cluster.nodes.find(({ role }) => role === 'worker');
    if (!worker) throw new Error('no worker');
    const config = parse(nodeConfigText(cluster, worker));
    expect(config).toMatchObject({ role: 'worker', voters: ['127.0.0.1:1', '127.0.0.1:4'] });
    expect(config).not.toHaveProperty('etcd');
  });

  it('creates one Raft group of the voters, and registers every node from the start', () => {
    expect(bootstrapSchema.parse(bootstrapOf(layout()))).toEqual({
      clusterId: 'dev-1',
      kind: 'new',
      initialCluster: [
        { name: 'n1', peer: '127.0.0.1:3' },
        { name: 'n2', peer: '127.0.0.1:6' },
      ],
      nodes: ['n1', 'n2', 'w1'],
    });
  });

  it('has a wrapper script that works with any path and honours CLAUDECLUSTER_CONFIG', () => {
    const dir = join(temp(), 'it\'s $HOME; "x"');
    mkdirSync(dir);
    const script = join(dir, 'cc');
    writeFileSync(join(dir, 'main.js'), 'console.log(process.env.CLAUDECLUSTER_CONFIG, ...process.argv.slice(2))');
    writeFileSync(script, wrapperText(process.execPath, join(dir, 'main.js'), join(dir, 'config.yaml')), {
      mode: 0o755,
    });
    const env = (config?: string): NodeJS.ProcessEnv => ({
      PATH: process.env.PATH,
      ...(config ? { CLAUDECLUSTER_CONFIG: config } : {}),
    });
    const runWrapper = (config?: string): string =>
      execFileSync(script, ['a b', '$x'], { encoding: 'utf8', env: env(config) }).trim();
    expect(runWrapper()).toBe(`${join(dir, 'config.yaml')} a b $x`);
    expect(runWrapper('/other')).toBe('/other a b $x');
  });
});

describe('the ports of a local cluster', () => {
  it('are free, distinct, and outside the ephemeral range', async () => {
    const ports = await reserveFreePorts(temp(), 12, systemClock);
    expect(new Set(ports).size).toBe(12);
    for (const port of ports) expect(port >= 20_000 && port < 32_000).toBe(true);
    const server = createServer();
    await new Promise<void>((done) => server.listen(ports[0], '127.0.0.1', done));
    server.close();
  });

  it('skip a port that is in use', async () => {
    const dir = temp();
    const ports = await reserveFreePorts(dir, 2, systemClock);
    const draws = ports.map((port) => (port - 20_000).toString(16));
    const clock = { ...systemClock, randomId: () => draws.shift() ?? '' };
    const held = createServer();
    await new Promise<void>((done) => held.listen({ host: '127.0.0.1', port: ports[0], exclusive: true }, done));
    const [port] = await reserveFreePorts(dir, 1, clock);
    await new Promise((done) => held.close(done));
    expect(port).toBe(ports[1]);
  });
});

describe('two local clusters that draw the same random numbers', () => {
  /** Creates a cluster, starts nothing, and returns its ports. */
  async function portsOf(dir: string, first: number): Promise<string[]> {
    let drawn = first;
    const clock = { ...systemClock, randomId: () => (drawn++).toString(16) };
    const { nodes } = await creating(dir, clock).create();
    drawn = first;
    return nodes.flatMap(({ address, base }) => [address, String(assignPort(base, 'shop', clock))]);
  }

  it('share no port, although neither listens yet', async () => {
    const ports = await Promise.all([portsOf(temp(), 1000), portsOf(temp(), 1000)]);
    expect(new Set([...ports.flat(), ...(await portsOf(temp(), 1000))]).size).toBe(18);
  });

  it('share no port after one has moved and started again', async () => {
    const [from, to] = [temp(), temp()];
    const ports = await portsOf(from, 2000);
    renameSync(from, to);
    await renewReservations(readDevCluster(to) ?? layout(), to, systemClock);
    expect(new Set([...ports, ...(await portsOf(temp(), 2000))]).size).toBe(12);
  });
});

function creating(
  dir: string,
  clock = systemClock,
): { request: CreateRequest; create: () => ReturnType<typeof createDevCluster> } {
  const request = { dir, voters: 2, workers: 1, heartbeatMs: 1000, release: '/build', version: newVersion };
  const importRelease = async (base: string) => {
    const release = join(base, 'releases', newVersion.buildHash);
    mkdirSync(release, { recursive: true });
    writeFileSync(join(release, 'index.js'), '');
  };
  const deps = {
    clock,
    execPath: process.execPath,
    importRelease,
    issueCertificates: async () => undefined,
  };
  return { request, create: () => createDevCluster(deps, request) };
}

describe('creating a local cluster', () => {
  it('writes valid configuration files, the dist link and the bootstrap file', async () => {
    const dir = temp();
    const cluster = await creating(dir).create();
    for (const node of cluster.nodes) {
      const config = loadNodeConfig(join(node.base, 'config.yaml'));
      expect(config).toMatchObject({
        nodeId: node.nodeId,
        base: node.base,
        heartbeatMs: 1000,
        advertise: node.address,
      });
      expect(config.tls.key).toBe(join(node.base, 'data', 'tls', `${node.nodeId}.key`));
      expect(readlinkSync(join(node.base, 'dist'))).toBe(`releases/${newVersion.buildHash}`);
      expect(existsSync(join(node.base, 'data', 'bootstrap.json'))).toBe(true);
      expect(statSync(join(node.base, 'bin', 'claudecluster')).mode & 0o777).toBe(0o755 & ~process.umask());
    }
    expect(loadClientConfig(join(dir, 'config.yaml')).addresses).toEqual(cluster.nodes.map(({ address }) => address));
    expect(readDevCluster(dir)).toEqual(cluster);
  });

  it('leaves a cluster that is recognised after its directory has moved', async () => {
    const dir = temp();
    await creating(dir).create();
    symlinkSync(dir, `${dir}-moved`);
    dirs.push(`${dir}-moved`);
    expect(readDevCluster(`${dir}-moved`)?.nodes[0]?.base).toBe(join(`${dir}-moved`, 'n1'));
  });

  it('refuses a directory with unrelated files, and leaves it unchanged', async () => {
    const dir = temp();
    writeFileSync(join(dir, 'thesis.txt'), 'x');
    await expect(creating(dir).create()).rejects.toMatchObject({ code: 'usage', detail: { seen: 'thesis.txt' } });
    expect(readFileSync(join(dir, 'thesis.txt'), 'utf8')).toBe('x');
  });

  it('starts over after an interrupted attempt', async () => {
    const dir = temp();
    const { create } = creating(dir);
    writeFileSync(join(dir, 'dev.making'), '');
    mkdirSync(join(dir, 'n1', 'releases'), { recursive: true });
    expect(readDevCluster(dir)).toBeNull();
    expect((await create()).nodes).toHaveLength(3);
  });

  it('reports an unreadable marker as a configuration error', () => {
    const dir = temp();
    writeFileSync(join(dir, 'dev.json'), '{"v":1');
    expect(() => readDevCluster(dir)).toThrow(expect.objectContaining({ code: 'config' }));
  });
});

describe('what dev up still waits for', () => {
  const cluster = layOut('/c', { clusterId: 'dev-1', voters: 3, workers: 0, heartbeatMs: 1, ports: [] });

  it('is nothing when every node is healthy', () => expect(describeNotReady(cluster, fakeStatus())).toBe(''));

  it('names the node and its reason', () => {
    const status = fakeStatus();
    const [, n2] = status.nodes;
    if (n2) Object.assign(n2, { healthy: false, reasons: ['etcd is starting'] });
    status.nodes.pop();
    expect(describeNotReady(cluster, status)).toBe('n2 is active: etcd is starting; n3 is not registered yet');
  });
});

describe('the logs of a local cluster', () => {
  it('are followed from their end, prefixed with the node, and across a rotation', async () => {
    const base = temp();
    const [node] = layOut('/c', { clusterId: 'd', voters: 1, workers: 0, heartbeatMs: 1, ports: [] }).nodes;
    if (!node) throw new Error('no node');
    mkdirSync(join(base, 'log'));
    const log = join(base, 'log', 'daemon.log');
    writeFileSync(log, 'long before\n');
    const stop = new AbortController();
    const written: string[] = [];
    const states = [
      () => writeFileSync(log, 'long before\none\nhal'),
      () => writeFileSync(log, 'long before\none\nhalf\n'),
      () => writeFileSync(log, 'new\n'),
      () => undefined,
      () => stop.abort(),
    ];
    const clock = { ...fakeClock(), sleep: async () => states.shift()?.() };
    await followLogs([{ ...node, base }], clock, stop.signal, async (text) => void written.push(text));
    expect(written).toEqual(['n1 | one\n', 'n1 | half\n', 'n1 | new\n']);
    expect(logTails([{ ...node, base }], 1)).toBe('--- n1 daemon.log\nnew');
  });
});

describe('the processes of a local cluster', () => {
  it('do not include a process that only mentions the directory', () => {
    const [node] = layOut(process.cwd(), { clusterId: 'd', voters: 1, workers: 0, heartbeatMs: 1, ports: [] }).nodes;
    expect(node && processesOf(node)).toEqual([]);
  });

  it('are matched by a canonical path, even through a link to a directory that does not exist yet', () => {
    const dir = canonical(temp());
    symlinkSync(dir, `${dir}-link`);
    dirs.push(`${dir}-link`);
    expect(canonical(join(`${dir}-link`, 'a', 'b'))).toBe(join(dir, 'a', 'b'));
  });
});

describe('dev up and down', () => {
  it.each([
    [['up', '--nodes', '0']],
    [['up', '--nodes', '9']],
    [['up', '--heartbeat', '5']],
    [['up', '--workers', '-1']],
  ])('%j is a usage error, and creates nothing', async (argv) => {
    const dir = join(temp(), 'c');
    expect((await run(['dev', ...argv, '--dir', dir])).code).toBe(2);
    expect(existsSync(dir)).toBe(false);
  });

  /** A host with these programs and no others. */
  const hostWith = (...programs: string[]): Record<string, string> => {
    const bin = temp();
    const versionOutput: Record<string, string> = { etcd: 'etcd Version: 3.4.23', rsync: 'rsync  version 3.2.7' };
    for (const name of programs) {
      writeFileSync(join(bin, name), `#!/bin/sh\necho '${versionOutput[name]}'\n`, { mode: 0o755 });
    }
    return { PATH: bin };
  };
  const up = (dir: string, env: Record<string, string>, ...more: string[]) =>
    run(['dev', 'up', '--dir', dir, ...more], fakeWorld(fakeSession(), { env }));

  it.each([
    [['rsync'], 'etcd is not installed', 'etcd-server'],
    [['etcd'], 'rsync is not installed', 'apt-get install rsync'],
    [[], 'etcd is not installed on this host; rsync is not installed', 'apt-get install rsync'],
  ])(
    'up on a host with only %j reports immediately what is missing and how to install it',
    async (programs, what, how) => {
      const dir = join(temp(), 'c');
      const { code, err } = await up(dir, hostWith(...programs));
      expect([code, existsSync(dir)]).toEqual([5, false]);
      expect(err()).toContain(what);
      expect(err()).toContain(how);
    },
  );

  it('a failed up removes the directories that it created', async () => {
    const top = temp();
    const build = temp();
    const { code } = await up(join(top, 'a', 'b'), hostWith('etcd', 'rsync'), '--release', build);
    expect([code, readdirSync(top)]).toEqual([3, []]);
  });

  it('a failed up in an empty directory leaves it empty', async () => {
    const dir = temp();
    const { code } = await up(dir, hostWith('etcd', 'rsync'), '--release', temp());
    expect([code, readdirSync(dir)]).toEqual([3, []]);
  });

  it('a failed up keeps files that were added to a parent directory meanwhile', async () => {
    const top = temp();
    const undo = claimDirectory(join(top, 'a', 'b'));
    writeFileSync(join(top, 'a', 'thesis.txt'), 'x');
    writeFileSync(join(top, 'a', 'b', 'dev.making'), '');
    await undo();
    expect([readdirSync(top), readdirSync(join(top, 'a'))]).toEqual([['a'], ['thesis.txt']]);
  });

  it("up refuses another user's directory, cluster or not, and says what to do", async () => {
    const dir = temp();
    writeFileSync(join(dir, 'dev.json'), '{}');
    const me = process.getuid?.() ?? 0;
    vi.spyOn(process, 'getuid').mockReturnValue(me + 1);
    const { code, err } = await up(dir, hostWith('etcd', 'rsync'));
    vi.restoreAllMocks();
    expect(code).toBe(2);
    expect(err()).toContain('belongs to another user');
    expect(err()).toContain('choose another --dir, or run the command as the owner');
    expect(readdirSync(dir)).toEqual(['dev.json']);
  });

  it('up refuses a path that is not a directory', async () => {
    const file = join(temp(), 'c');
    writeFileSync(file, 'x');
    const { code, err } = await up(file, hostWith('etcd', 'rsync'));
    expect([code, readFileSync(file, 'utf8')]).toEqual([2, 'x']);
    expect(err()).toContain('is not a directory');
  });

  it('down does nothing if there is no cluster', async () => {
    const dir = join(temp(), 'c');
    const { code, json } = await run(['dev', 'down', '--dir', dir, '--purge', '--json']);
    expect(code).toBe(0);
    expect(json()).toEqual([{ dir, nodes: 0, ended: [], purged: false }]);
  });

  it('down --purge removes read-only releases, even without root', async () => {
    const dir = join(temp(), 'c');
    const release = join(dir, 'n1', 'releases', 'a'.repeat(64));
    mkdirSync(join(release, 'proto'), { recursive: true });
    writeFileSync(join(dir, 'dev.making'), '');
    writeFileSync(join(release, 'proto', 'a.proto'), '');
    for (const sealed of [join(release, 'proto'), release]) chmodSync(sealed, 0o555);
    const { code, json } = await run(['dev', 'down', '--dir', dir, '--purge', '--json']);
    expect({ code, left: existsSync(dir) }).toEqual({ code: 0, left: false });
    expect(json()).toEqual([{ dir, nodes: 0, ended: [], purged: true }]);
  });

  it.each(['dev.json', 'dev.making'])('an interrupted purge keeps %s, and can be repeated', async (mark) => {
    const dir = temp();
    const others = ['a', 'n1', 'z'].map((name) => join(dir, name));
    for (const path of [...others, join(dir, mark)]) writeFileSync(path, '');
    const asked: string[] = [];
    const refuse = async (path: string | Buffer): Promise<void> => {
      asked.push(String(path));
      if (path === dir) throw new Error('busy');
    };
    await expect(removeCluster(dir, refuse)).rejects.toThrow('busy');
    expect([asked.slice(0, -1).sort(), asked.at(-1)]).toEqual([others, dir]);
    await removeCluster(dir);
    expect(existsSync(dir)).toBe(false);
  });

  it('down --purge does not remove a directory that is not a cluster', async () => {
    const dir = temp();
    writeFileSync(join(dir, 'thesis.txt'), 'x');
    expect((await run(['dev', 'down', '--dir', dir, '--purge'])).code).toBe(2);
    expect(existsSync(join(dir, 'thesis.txt'))).toBe(true);
  });
});
