/** `claudecluster run` on one voter and one worker, which runs the service. Each test continues from the one before. */
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { type Application, application, type Client, clientOf, eventually } from '../support/applications.ts';
import { dist, spawnCli } from '../support/cli.ts';
import { type DevCluster, type DevNode, startDevCluster } from '../support/dev-cluster.ts';
import { alive, daemonOf, killHard } from '../support/processes.ts';
import { openTerminal } from '../support/terminal.ts';

let cluster: DevCluster;
let client: Client;
let voter: DevNode;
let worker: DevNode;
let app: Application;

const schedule = {
  quick: { at: '@yearly', run: ['sh', '-c', 'echo "cleaned with $TOKEN"'] },
  slow: { at: '@yearly', run: ['sh', '-c', 'trap "exit 0" TERM; sleep 600 & wait'], timeout: '1s' },
};
const limits = { memory: '300M' };
const shop = (version: string): Application =>
  application('node', version, { manifest: { hosts: [worker.nodeId], data: ['uploads'], limits, schedule } });

beforeAll(async () => {
  cluster = await startDevCluster({ nodes: 1, workers: 1 });
  client = clientOf(cluster);
  [voter, worker] = cluster.nodes as [DevNode, DevNode];
  app = shop('1.0.0');
  await client.deploy(app);
  expect((await cluster.cli(['secrets', 'set', 'shop', 'TOKEN', '--yes'], { stdin: 'swordfish' })).code).toBe(0);
});
afterAll(() => cluster?.stop());

const logs = async (job: string): Promise<string> => (await client.run(['logs', 'shop', '--job', job])).stdout;
const ends = (pid: number): Promise<boolean> => eventually(`process ${pid} to end`, () => !alive(pid));

/** Starts a command that prints its process id and then runs `script`. */
async function begin(script: string) {
  const cli = spawnCli(['run', 'shop', '--', 'sh', '-c', `echo $$; ${script}`], { config: cluster.config });
  const closed = once(cli, 'close');
  const [first] = await once(cli.stdout ?? expect.unreachable(), 'data');
  return { cli, pid: Number.parseInt(String(first), 10), code: closed.then(([code]) => code) };
}

it('runs through a voter in the project of this directory, with its secrets and data, and exits as the command does', async () => {
  const script = 'cat > uploads/a; cat uploads/a; echo "$TOKEN $CLAUDECLUSTER_VERSION $CLAUDECLUSTER_NODE" >&2; exit 9';
  const args = ['run', '--via', voter.nodeId, '--', 'sh', '-c', script];
  const result = await cluster.cli(args, { stdin: 'a\r\nb', cwd: app.path });
  expect(result).toMatchObject({ code: 9, stdout: 'a\r\nb', stderr: `swordfish 1.0.0 ${worker.nodeId}\n` });
});

it('is interactive on a terminal, and restores it', async () => {
  const run = [process.execPath, join(dist, 'index.js'), 'run', 'shop', '--', 'env', 'PS1=remote> ', 'bash', '--norc'];
  const around = 'before=$(stty -g); "$@"; echo "code $?"; [ "$before" = "$(stty -g)" ] && echo restored';
  const terminal = openTerminal(['sh', '-c', around, 'sh', ...run], { env: { CLAUDECLUSTER_CONFIG: cluster.config } });
  await terminal.waitFor('remote> ');
  terminal.type('echo $TERM $(stty size) typo\x7f\x7f\x7f\x7fend\r');
  await terminal.waitFor('xterm 30 100 end');
  terminal.resize(40, 120);
  terminal.type('sh -c \'until [ "$(stty size)" = "40 120" ]; do sleep 0.1; done; echo re""sized; exec sleep 600\'\r');
  await terminal.waitFor('resized');
  terminal.type('\x03');
  await terminal.waitFor('remote> ');
  terminal.type('exit\r');
  await terminal.waitFor('code 130\nrestored');
});

it('ends the command when the client is killed', async () => {
  const { cli, pid } = await begin('exec sleep 600');
  cli.kill('SIGKILL');
  await ends(pid);
  expect(alive(pid)).toBe(false);
});

it('keeps a detached command running through a deployment, with masked output in the log, until --stop', async () => {
  const script = 'echo "pid $$ has $TOKEN"; exec sleep 600';
  const { json } = await client.run(['run', 'shop', '--detach', '--json', '--', 'sh', '-c', script]);
  const { id, nodeId } = json[0] as { id: string; nodeId: string };
  const pid = Number(await eventually('its output', async () => /pid (\d+) has \*\*\*/.exec(await logs('run'))?.[1]));
  await client.deploy(shop('1.1.0'));
  expect(alive(pid)).toBe(true);
  await client.run(['run', 'shop', '--node', nodeId, '--stop', id]);
  await ends(pid);
});

it('exits with 130 after SIGINT, and with 141 when its reader is gone', async () => {
  const interrupted = await begin('exec sleep 600');
  interrupted.cli.kill('SIGINT');
  const unread = await begin('exec yes');
  unread.cli.stdout?.destroy();
  expect(await Promise.all([interrupted.code, unread.code])).toEqual([130, 141]);
  await Promise.all([ends(interrupted.pid), ends(unread.pid)]);
});

it('ends the command of a client that falls silent, as behind a lost network', async () => {
  const { cli, pid, code } = await begin('exec sleep 600');
  cli.kill('SIGSTOP');
  await ends(pid).finally(() => cli.kill('SIGCONT'));
  expect(await code).toBe(1);
});

it('kills a command that exceeds the memory of the service', async () => {
  const script = 'globalThis.kept = Buffer.alloc(400e6, 1); setInterval(() => {}, 1000)';
  await client.run(['run', 'shop', '--', 'node', '-e', script], 137);
  expect(await logs('run')).toContain('out of memory');
});

it('refuses a command without --, and a host without the service', async () => {
  expect((await client.run(['run', 'shop', 'ls'], 2)).stderr).toContain('must follow --');
  expect((await client.run(['run', 'shop', '--node', voter.nodeId, '--', 'ls'], 3)).stderr).toContain(
    `on ${voter.nodeId}`,
  );
  expect((await client.run(['run', 'shop', '--detach', '--', 'nowhere'], 127)).stderr).toContain('not found');
});

it('runs a schedule with its output in the log, and fails one that exits with 0 after its timeout', async () => {
  await client.run(['jobs', 'run', 'shop', 'quick']);
  expect(await logs('quick')).toContain('cleaned with ***');
  const { stdout, stderr } = await client.run(['jobs', 'run', 'shop', 'slow'], 4);
  expect(stdout + stderr).toContain('timed out');
});

it("ends the command when the host's daemon dies, and the audit log has who ran it", async () => {
  const { pid, code } = await begin('exec sleep 601');
  killHard(daemonOf(worker.base)?.pid);
  expect(await code).toBe(1);
  await ends(pid);
  await client.runsOn({ name: 'shop', version: '1.1.0' }, [worker.nodeId]);
  const audit = await client.run(['audit', 'tail', '--config', join(worker.base, 'config.yaml')]);
  expect(audit.stdout).toMatch(/operator\/.*service shop: run: sh -c .*sleep 601/);
});

it('runs a command in a stopped service, and a removal ends it', async () => {
  await client.run(['stop', 'shop', '--yes']);
  const { pid, code } = await begin('exec sleep 600');
  expect(readFileSync(`/proc/${pid}/environ`, 'utf8')).toContain('CLAUDECLUSTER_VERSION=1.1.0');
  await client.run(['services', 'remove', 'shop', '--yes']);
  expect(await code).toBe(143);
});
