/** `claudecluster exec NODE -- CMD…` */
import { constants } from 'node:os';
import { type Context, type GlobalOptions, jsonLine, withSession } from '../../client/context.ts';
import { parseDuration } from '../../client/duration.ts';
import { type ExitCode, exit } from '../../client/exit-codes.ts';
import type { NodeEndpoint, Session, TaskEnd, TaskSinks } from '../../client/session.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import type { Task } from '../../ports/agent.ts';
import { type Register, withGlobals, withVia } from '../register.ts';

interface ExecOptions extends GlobalOptions {
  timeout?: string;
  cwd?: string;
  env?: string[];
}

/** The exit code of timeout(1). */
const timedOutExit = 124;
/** The shell convention: 128 + SIGINT. */
const interruptedExit = 130;

export const register: Register = (program) => {
  withVia(withGlobals(program.command('exec')))
    .description('run a command on a node of the cluster (in a service: `run`)')
    .argument('<NODE>', 'node name, as shown by `status`')
    .argument('<CMD...>', 'program and arguments, after --; no shell interprets them')
    .option('--timeout <duration>', "kill the command's process group after this time (default: 10m)")
    .option('--cwd <dir>', "working directory (default: the node's base directory)")
    .option('--env <name=value...>', "variables to add to the node's environment (default: none)")
    .examples(
      'claudecluster exec n2 -- df -h',
      'claudecluster exec n2 --timeout 30s -- claudecluster node status --json',
    )
    .runs(
      exec,
      `
Exit codes: the command's exit code; 128 + n if signal n killed it; 124 on timeout; 130 if Ctrl-C stopped it.
If the command could not start or its result is unknown: 1, 2 or 3, with the reason on stderr.`,
    );
};

async function exec(ctx: Context, nodeId: string, argv: string[], options: ExecOptions): Promise<ExitCode> {
  const task: Task = { argv, timeoutMs: parseDuration(options.timeout ?? '10m', '--timeout') };
  if (options.cwd !== undefined) task.cwd = options.cwd;
  if (options.env) task.env = environmentOf(options.env);
  const stop = ctx.interrupts();
  return withSession(ctx, options, async (session) => {
    const node = await nodeOf(session, nodeId);
    try {
      if (options.json) return await execJson(ctx, (sinks) => session.exec(node, task, sinks, stop));
      const sinks: TaskSinks = {
        stdout: (chunk) => ctx.stdout.write(chunk),
        stderr: (chunk) => ctx.stderr.write(chunk),
      };
      const end = await session.exec(node, task, sinks, stop);
      if (end.timedOut) await ctx.stderr.write(`claudecluster: timed out after ${task.timeoutMs} ms (--timeout)\n`);
      return stop.aborted ? interruptedExit : exitOfTask(end);
    } catch (thrown) {
      // Ctrl-C cancels the call and the node stops the command, which is what the user wanted.
      if (!stop.aborted) throw thrown;
      if (options.json) await jsonLine(ctx, { error: asClusterError(thrown) });
      return interruptedExit;
    }
  });
}

async function execJson(ctx: Context, run: (sinks: TaskSinks) => Promise<TaskEnd>): Promise<ExitCode> {
  const out: Uint8Array[] = [];
  const err: Uint8Array[] = [];
  const keep = (into: Uint8Array[]) => async (chunk: Uint8Array) => {
    into.push(chunk);
  };
  const end = await run({ stdout: keep(out), stderr: keep(err) });
  const text = (chunks: Uint8Array[]): string => Buffer.concat(chunks).toString('utf8');
  await jsonLine(ctx, { ...end, stdout: text(out), stderr: text(err) });
  return exitOfTask(end);
}

export function exitOfTask(end: TaskEnd): ExitCode {
  if (end.timedOut) return timedOutExit;
  if (end.exitCode !== null) return end.exitCode;
  const signal = end.signal as keyof typeof constants.signals | null;
  return signal === null ? exit.unexpected : 128 + (constants.signals[signal] ?? 0);
}

async function nodeOf(session: Session, nodeId: string): Promise<NodeEndpoint> {
  const { nodes } = await session.control.status();
  const node = nodes.find((each) => each.nodeId === nodeId);
  if (node) return node;
  throw new ClusterError('not-found', `no node is called ${nodeId}`, {
    seen: nodes.map((each) => each.nodeId).join(', '),
    wanted: 'the name of a node in this cluster',
    next: 'claudecluster status',
  });
}

function environmentOf(pairs: string[]): Record<string, string> {
  const env: Record<string, string> = {};
  for (const pair of pairs) {
    const at = pair.indexOf('=');
    if (at < 1) throw new ClusterError('usage', '--env: invalid format', { seen: pair, wanted: 'NAME=value' });
    env[pair.slice(0, at)] = pair.slice(at + 1);
  }
  return env;
}
