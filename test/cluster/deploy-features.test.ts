/** Readiness, held ports, data directories, jobs and secrets on a voter and a worker. Each case has its own service. */
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { hostAndPort } from '../../src/base/address.ts';
import { readTextOrNull } from '../../src/base/files.ts';
import { lockHolder } from '../../src/base/lock.ts';
import { supervisorPaths } from '../../src/supervisor/services/layout.ts';
import { createFaultInjector } from '../faults/support/fault-injector.ts';
import { waitForHealthyCluster } from '../faults/support/invariants.ts';
import {
  application,
  type Client,
  clientOf,
  deployArgs,
  eventually,
  get,
  instanceProcesses,
  type Variant,
} from '../support/applications.ts';
import { type DevCluster, type DevNode, startDevCluster } from '../support/dev-cluster.ts';
import { longer } from '../support/longer.ts';
import { tempDir } from '../support/temp.ts';
import { waitFor } from '../support/wait.ts';

const hosts = ['n1', 'w1'];
const work = tempDir('features');
let cluster: DevCluster;
let client: Client;

beforeAll(async () => {
  cluster = await startDevCluster({ nodes: 1, workers: 1, startMs: 180_000 });
  client = clientOf(cluster);
}, 400_000);
afterAll(() => cluster?.stop());

/** The programs of a service append to the file $TRACE, which all hosts share. */
function release(name: string, major: number, manifest: Variant['manifest'] = {}, before = '') {
  const env = { TRACE: join(work, name), MAJOR: String(major) };
  const helpers = `import fs from 'node:fs'; const trace = (line) => fs.appendFileSync(process.env.TRACE, line + '\\n');`;
  return application('node', `${major}.0.0`, { manifest: { name, env, ...manifest }, before: helpers + before });
}
const traceOf = (name: string): string[] => (readTextOrNull(join(work, name)) ?? '').split('\n').filter(Boolean);
const pidsOf = (name: string): number[] =>
  hosts.flatMap((nodeId) => instanceProcesses(cluster, nodeId, name).map(({ pid }) => pid));

/** As `dev up --json` has printed it. */
const readinessOf = (nodeId: string): string =>
  (cluster.nodes[hosts.indexOf(nodeId)] as DevNode & { readiness: string }).readiness;
const ready = (nodeId: string, name: string): Promise<string> => get(`http://${readinessOf(nodeId)}/ready/${name}`);
const agentCheck = (nodeId: string, name: string): Promise<string> =>
  text(connect(hostAndPort(readinessOf(nodeId))).end(`${name}\n`));

/** Calls `sample` repeatedly until `work` has ended, and once more. */
async function during(work: Promise<unknown>, sample: () => Promise<unknown>): Promise<void> {
  let isOver = false;
  const sampling = waitFor('the command to end', () => sample().then(() => isOver), {
    timeoutMs: 300_000,
    everyMs: 50,
  });
  await Promise.all([
    sampling,
    work.finally(() => {
      isOver = true;
    }),
  ]);
  await sample();
}

describe('behind a load balancer', () => {
  it('a host drains before its service stops, and the next one waits until it has settled', async () => {
    // The application asks both hosts at SIGTERM, so the result does not depend on when this test gets to run.
    const urls = JSON.stringify(hosts.map((nodeId) => `http://${readinessOf(nodeId)}/ready/balanced`));
    const witness = `const now = () => Number(process.hrtime.bigint() / 1000000n);
      trace(JSON.stringify({ atMs: now() }));
      const { exit } = process;
      process.exit = async () => {
        const atMs = now();
        trace(JSON.stringify({ atMs, heard: await Promise.all(${urls}.map(async (url) => (await fetch(url)).text())) }));
        exit(0);
      };`;
    await client.deploy(release('balanced', 1, {}, witness));
    for (const nodeId of hosts) expect(await agentCheck(nodeId, 'balanced')).toBe('up ready\n');
    await client.deploy(release('balanced', 2, { drain: '2s', settle: '2s' }, witness));
    const [firstStop, firstStart, secondStop] = traceOf('balanced')
      .slice(2)
      .map((line) => JSON.parse(line));
    expect(firstStop.heard).toEqual(['draining\n', 'ready\n']);
    expect(secondStop.heard).toEqual(['ready\n', 'draining\n']);
    expect(secondStop.atMs - firstStart.atMs).toBeGreaterThanOrEqual(4_000);
    for (const nodeId of hosts) expect(await ready(nodeId, 'balanced')).toBe('ready');
  });

  longer('drain and settle are on by default once something has asked', async () => {
    await client.deploy(release('asked', 1));
    const plan = () => client.run([...deployArgs(release('asked', 2)), '--dry-run', '--json']);
    expect((await plan()).stdout).not.toContain('"drainMs":5000');
    await ready('w1', 'asked');
    expect((await plan()).stdout).toContain('"rotation":{"drainMs":5000,"settleMs":10000}');
  });

  longer('a crashed service returns to the rotation while its daemon is frozen', async () => {
    await client.deploy(
      release('alone', 1, { hosts: ['w1'] }, 'if (fs.existsSync(process.env.TRACE)) process.exit(1);'),
    );
    const faults = createFaultInjector(cluster.nodes);
    onTestFinished(async () => {
      faults.mend();
      await waitForHealthyCluster(cluster);
    });
    faults.freeze('w1');
    expect(await ready('w1', 'alone')).toBe('ready');
    writeFileSync(join(work, 'alone'), '');
    for (const pid of pidsOf('alone')) process.kill(pid, 'SIGKILL');
    await eventually('the host to leave', async () => (await agentCheck('w1', 'alone')) === 'down\n');
    rmSync(join(work, 'alone'));
    await eventually('the host to return', async () => (await ready('w1', 'alone')) === 'ready');
  });

  longer('one host stays in rotation when the service is down everywhere', async () => {
    await client.deploy(release('outage', 1, {}, 'if (fs.existsSync(process.env.TRACE)) process.exit(1);'));
    const answers = async () => (await Promise.all(hosts.map((nodeId) => ready(nodeId, 'outage')))).sort().join();
    expect(await answers()).toBe('ready,ready');
    writeFileSync(join(work, 'outage'), '');
    for (const pid of pidsOf('outage')) process.kill(pid, 'SIGKILL');
    await eventually('the outage', async () => (await client.show('outage')).nodes.every(({ healthy }) => !healthy));
    await eventually('a last resort', async () => (await answers()) === 'not ready,ready');
    rmSync(join(work, 'outage'));
    await eventually('both hosts', async () => (await answers()) === 'ready,ready');
  });
});

longer(
  '`socket: true` refuses no connection during a good and a failed deployment, and frees the port afterwards',
  async () => {
    const manifest = { hosts: ['w1'], socket: true };
    const checksPid = 'if (process.env.LISTEN_PID !== String(process.pid)) process.exit(2);';
    const first = release('held', 1, manifest, checksPid);
    await client.deploy(first);
    const [url = ''] = await client.runsOn(first, ['w1']);
    const seen = new Set<string>();
    const request = async () => seen.add(await get(url).catch((error: Error) => String(error.cause ?? error)));
    await during(client.deploy(release('held', 2, manifest)), request);
    const broken = release('held', 3, manifest, 'process.exit(1);');
    await during(client.deploy(broken, 4), request);
    expect([...seen]).toEqual(['held 1.0.0', 'held 2.0.0']);
    // The held port is no excuse for the crash.
    expect((await client.deploy(broken, 3)).refusals).toMatchObject([{ next: expect.stringContaining('--again') }]);
    await client.deploy(release('held', 4, { hosts: ['w1'] }));
    await client.run(['rollback', 'held', '--yes']);
    expect(await get(url)).toBe('held 2.0.0');
    await client.run(['stop', 'held', '--yes']);
    await expect(get(url)).rejects.toMatchObject({ cause: { code: 'ECONNREFUSED' } });
  },
);

longer('`data` survives releases, a rollback and --keep-data, and `services remove` lists and deletes it', async () => {
  const writes = `fs.appendFileSync('var/uploads/starts', process.env.MAJOR); trace(fs.realpathSync('var/uploads/starts'));`;
  const deploy = (major: number) =>
    client.deploy(release('files', major, { hosts: ['w1'], data: ['var/uploads'] }, writes));
  await deploy(1);
  await deploy(2);
  await client.run(['rollback', 'files', '--yes']);
  const remove = async (...flags: string[]): Promise<string> => {
    const { stdout, stderr } = await client.run(['services', 'remove', 'files', '--yes', ...flags]);
    await eventually('the removal', () => !existsSync(join(cluster.dir, 'w1/services/files')));
    return stdout + stderr;
  };
  await remove('--keep-data');
  await deploy(3);
  const [file = ''] = traceOf('files');
  expect(readFileSync(file, 'utf8')).toBe('1213');
  expect(await remove()).toContain(join(file, '../..'));
  expect(existsSync(file)).toBe(false);
});

it('`data` gets one host, and a deployment that leaves its files behind needs --accept-empty-data', async () => {
  const writes = "fs.appendFileSync('var/uploads/starts', process.env.MAJOR);";
  await client.deploy(release('kept', 1, { data: ['var/uploads', 'unused'] }, writes));
  await client.deploy(release('kept', 2, { data: ['var'] }, writes));
  expect((await client.show('kept')).nodes).toMatchObject([{ nodeId: 'n1' }]);
  const renamed = release('kept', 3, { data: ['media'] });
  expect((await client.deploy(renamed, 3)).refusals).toMatchObject([
    { code: 'data', seen: 'kept no longer sees its files in var on n1' },
  ]);
  await client.run(['deploy', renamed.path, '--yes', '--accept-empty-data']);
  await client.run(['services', 'remove', 'kept', '--yes']);
});

describe('the commands of a release', () => {
  const job = (label: string, rest = 'true'): string[] => [
    'sh',
    '-c',
    `echo ${label} $MAJOR | tee -a "$TRACE"; ${rest}`,
  ];
  const untilGo = 'until test -e "$TRACE.go"; do sleep 0.1; done';
  const starts = "trace('start ' + process.env.MAJOR);";
  const began = (name: string) => eventually('the job', () => traceOf(name).length > 0);

  it('run once, before and after all hosts, and a failed releaseCommand changes no host', async () => {
    const manifest = { releaseCommand: job('migrate', 'test -f server.js'), afterCommand: job('announce') };
    expect((await client.deploy(release('jobs', 1, manifest, starts))).jobs).toMatchObject({
      releaseCommand: { state: 'succeeded', lines: ['migrate 1'] },
      afterCommand: { state: 'succeeded', lines: ['announce 1'] },
    });
    const pids = pidsOf('jobs');
    const failing = release('jobs', 2, { ...manifest, releaseCommand: job('migrate', 'exit 3') }, starts);
    const { stdout, stderr } = await client.run(deployArgs(failing), 4);
    for (const part of ['migrate 2', 'exit code 3']) expect(stdout + stderr).toContain(part);
    expect(traceOf('jobs')).toEqual(['migrate 1', 'start 1', 'start 1', 'announce 1', 'migrate 2']);
    expect(pidsOf('jobs')).toEqual(pids);
  });

  longer('leave the release committed if afterCommand fails, and do not run in a rollback', async () => {
    const manifest = { hosts: ['w1'], releaseCommand: job('migrate') };
    await client.deploy(release('after', 1, manifest));
    const second = release('after', 2, { ...manifest, afterCommand: ['false'] });
    expect(await client.deploy(second, 4)).toMatchObject({
      outcome: 'committed',
      jobs: { afterCommand: { state: 'failed' } },
    });
    expect((await client.run(['rollback', 'after', '--yes'])).stdout).toContain('schema');
    expect(traceOf('after')).toEqual(['migrate 1', 'migrate 2']);
  });

  longer('outlive the leader on their own host', async () => {
    const app = release('slow', 1, { hosts: ['n1'], releaseCommand: job('migrate', untilGo) }, starts);
    await client.deploy(app, 0, ['--detach']);
    await began('slow');
    createFaultInjector(cluster.nodes).kill('n1');
    await waitForHealthyCluster(cluster);
    writeFileSync(join(work, 'slow.go'), '');
    await client.runsOn(app, ['n1']);
    expect(traceOf('slow')).toEqual(['migrate 1', 'start 1']);
  });

  longer('are stopped by `abort`', async () => {
    const app = release('aborted', 1, { releaseCommand: job('migrate', untilGo) }, starts);
    const id = (await client.deploy(app, 0, ['--detach'])).updateId ?? '';
    await began('aborted');
    await client.run(['updates', 'abort', id]);
    await client.run(['updates', 'watch', id], 4);
    expect([pidsOf('aborted'), traceOf('aborted')]).toEqual([[], ['migrate 1']]);
  });

  longer('get the secrets, which no output shows', async () => {
    const value = 'correct-horse-battery';
    const set = async (stdin: string) =>
      expect(await cluster.cli(['secrets', 'set', 'private', 'TOKEN', '--yes'], { stdin })).toMatchObject({ code: 0 });
    await set(value);
    const prints = "trace(process.env.TOKEN); console.log('token', process.env.TOKEN);";
    const report = await client.deploy(
      release('private', 1, { requires: ['TOKEN'], releaseCommand: job('$TOKEN') }, prints),
    );
    expect(report.jobs?.releaseCommand?.lines).toEqual(['*** 1']);
    await set('another-horse');
    expect(traceOf('private')).toEqual([`${value} 1`, value, value, 'another-horse', 'another-horse']);
    const { stdout } = await client.run(['logs', 'private']);
    expect(stdout).toContain('token ***');
    expect(stdout).not.toContain('horse');
  });

  longer('have an unknown result if the service supervisor dies, and the operator answers', async () => {
    const app = release('lost', 1, { hosts: ['w1'], releaseCommand: job('migrate', untilGo) }, starts);
    const kill = async (): Promise<void> => {
      await began('lost');
      const supervisor = lockHolder(supervisorPaths(join(cluster.dir, 'w1')).lock);
      if (supervisor === null) throw new Error('w1 has no service supervisor');
      process.kill(supervisor.pid, 'SIGKILL');
    };
    await Promise.all([client.deploy(app, 5), kill()]);
    expect(pidsOf('lost')).toEqual([]);
    expect((await client.deploy(app, 3)).refusals).toMatchObject([{ code: 'unanswered' }]);
    await client.run(['services', 'answer', 'lost', 'done', '--yes']);
    expect(traceOf('lost')).toEqual(['migrate 1', 'start 1']);
  });
});
