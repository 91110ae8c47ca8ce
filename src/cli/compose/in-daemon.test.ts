import { expect, it } from 'vitest';
import type { TaskRequest } from '../../base/tasks/request.ts';
import type { Context } from '../../client/context.ts';
import { nodeCommandsInDaemon, type RunCli } from './in-daemon.ts';

function start(request: TaskRequest, runCli: RunCli, signal?: AbortSignal) {
  const out: string[] = [];
  const keep = (chunk: Uint8Array) => void out.push(Buffer.from(chunk).toString());
  const run = nodeCommandsInDaemon({} as Context, { file: '/etc/node.yaml', runCli });
  return { out, done: run(request, { onStdout: keep, onStderr: keep, ...(signal && { signal }) }) };
}

const node = (...words: string[]): TaskRequest => ({ argv: ['claudecluster', 'node', ...words] });
const commands = ['stage', 'verify', 'status', 'rehearse', 'activate', 'commit', 'rollback', 'renew'];

it('the commands of a good update run in the daemon, and a rollback gets a process', () => {
  const inDaemon = commands.filter((name) => start(node(name, '--json'), async () => 0).done !== null);
  expect(inDaemon).toEqual(['stage', 'verify', 'status', 'activate', 'commit']);
});

it.each([
  node('status', '--config', '/tmp/other.yaml'),
  { ...node('status'), env: { CLAUDECLUSTER_CONFIG: '/tmp/other.yaml' } },
  { ...node('status'), cwd: '/tmp' },
])('a command with settings of its own gets a process: %j', (request) => {
  expect(start(request, async () => 0).done).toBeNull();
});

it("a command in the daemon uses the node's configuration, and returns its output and exit code", async () => {
  const { out, done } = start(node('verify', '--json'), async (argv, { stdout, env }) => {
    await stdout.write(`${argv.join(' ')} ${env.CLAUDECLUSTER_CONFIG}`);
    return 4;
  });
  expect(await done).toEqual({ exitCode: 4, signal: null, timedOut: false, spawnError: '' });
  expect(out).toEqual(['node verify --json /etc/node.yaml']);
});

it.each([true, false])('a command that hangs is cancelled, and not awaited (timeout: %s)', async (timedOut) => {
  const caller = new AbortController();
  const signals: (AbortSignal | undefined)[] = [];
  const hang: RunCli = (_, ctx) => new Promise(() => void signals.push(ctx.cancelled, ctx.interrupts()));
  const { done } = start({ ...node('stage'), timeoutMs: timedOut ? 1 : 0 }, hang, caller.signal);
  if (!timedOut) caller.abort();
  expect(await done).toMatchObject({ exitCode: null, signal: 'SIGTERM', timedOut });
  expect(signals.map((one) => one?.aborted)).toEqual([true, true]);
});
