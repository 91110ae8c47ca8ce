/** A single server stalls while each of its services is at another point of a deployment. */
import { randomBytes } from 'node:crypto';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, it, onTestFinished } from 'vitest';
import { application, clientOf, deployArgs, eventually } from '../support/applications.ts';
import { cli, cliOk } from '../support/cli.ts';
import { type DevCluster, startDevCluster } from '../support/dev-cluster.ts';
import { daemonOf, etcdOf } from '../support/processes.ts';
import { startSshd } from '../support/sshd.ts';
import { tempDir } from '../support/temp.ts';
import { waitFor } from '../support/wait.ts';

const stallMs = 35_000;

/** Returns the environment of a client that reaches the cluster only through ssh. */
async function laptopOf(cluster: DevCluster): Promise<Record<string, string>> {
  const sshd = await startSshd(cluster.nodes.map(({ address }) => address));
  onTestFinished(sshd.stop);
  const home = tempDir('laptop');
  const env = { PATH: sshd.path, HOME: home, XDG_CONFIG_HOME: join(home, 'config') };
  const { stdout } = await clientOf(cluster).run(['operator', 'create', 'ann', '--role', 'operator']);
  writeFileSync(join(home, 'ann.yaml'), stdout);
  await cliOk(['clusters', 'add', 'prod', join(home, 'ann.yaml'), '--ssh', 'server'], { env });
  return env;
}

describe.each([
  ['the daemon', 'ssh', [daemonOf]],
  ['etcd', 'its port', [etcdOf]],
  ['both processes', 'its port', [daemonOf, etcdOf]],
])('a stall of %s on a single server, reached through %s,', (_, route, victims) => {
  it('ends no upload, build, releaseCommand, start, soak or rollback', async () => {
    const cluster = await startDevCluster({ nodes: 1, heartbeatMs: 5_000 });
    onTestFinished(cluster.stop);
    const [client, base, marks] = [clientOf(cluster), join(cluster.dir, 'n1'), tempDir('marks')];
    const way = route === 'ssh' ? { env: await laptopOf(cluster) } : { config: cluster.config };
    const app = (name: string, manifest = {}, version = '1.0.0') =>
      application('node', version, { manifest: { name, ...manifest } });
    const run = async (args: string[]): Promise<void> => {
      const { code, stdout, stderr } = await cli(args, way);
      expect.soft(code, `${args.join(' ')}\n${stdout}${stderr}`).toBe(0);
    };
    writeFileSync(
      join(marks, 'wait'),
      `echo ran >> ${marks}/$1; shift; until [ -e ${marks}/stalled ]; do sleep 0.2; done; exec "$@"`,
    );
    const untilStall = (mark: string, then = 'true'): string => `sh ${marks}/wait ${mark} ${then}`;
    for (const version of ['1.0.0', '2.0.0']) await client.deploy(app('back', {}, version));

    const waiting = [
      app('build', { build: untilStall('build'), runtime: 'none' }),
      app('job', { releaseCommand: untilStall('job') }),
      app('start', {
        run: untilStall('start', 'node server.js'),
        domain: 'start.localhost',
        port: undefined,
        ready: '2m',
      }),
    ];
    const commands = waiting.map((one) => run(deployArgs(one)));
    await eventually('the scripts', () => waiting.every(({ name }) => existsSync(join(marks, name))));
    commands.push(run(deployArgs(app('soak', { soak: '15s' }))));
    await eventually('the soak', async () => (await client.show('soak')).nodes[0]?.healthy);
    const large = app('upload');
    writeFileSync(join(large.path, 'video'), randomBytes(30_000_000));
    commands.push(run(deployArgs(large)));
    await waitFor('the upload', () => existsSync(join(base, 'services/upload')), { everyMs: 10, timeoutMs: 90_000 });

    const pids = victims.map((find) => find(base)?.pid ?? expect.unreachable());
    for (const pid of pids) process.kill(pid, 'SIGSTOP');
    writeFileSync(join(marks, 'stalled'), '');
    commands.push(run(['rollback', 'back', '--yes']), run(deployArgs(app('late'))));
    // This is the fault itself, not a wait for a condition.
    await sleep(stallMs);
    for (const pid of pids) process.kill(pid, 'SIGCONT');

    await Promise.all(commands);
    for (const { name } of waiting) expect(readFileSync(join(marks, name), 'utf8'), name).toBe('ran\n');
    expect(victims.map((find) => find(base)?.pid)).toEqual(pids);
    await client.runsOn({ name: 'back', version: '1.0.0' }, ['n1']);
  });
});
