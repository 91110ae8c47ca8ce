/**
 * Runs one command for a caller, without a shell and in its own process group. No process of that group outlives the
 * call. A slow reader pauses the command instead of filling memory.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { statSync } from 'node:fs';
import type { Readable } from 'node:stream';
import { quietly } from '../files.ts';
import { nodeCommandNice, setNice } from '../priority.ts';
import { whenAborted, withSignals } from '../signals.ts';
import { sumBy } from '../sum.ts';
import { realTimers, within } from '../within.ts';
import { checkTaskRequest, defaultTaskTimeoutMs, isNodeCommand, type TaskRequest } from './request.ts';

export interface TaskStatus {
  /** null if the task was killed by a signal or did not start. */
  exitCode: number | null;
  signal: string | null;
  timedOut: boolean;
  /** Why the task failed to start; '' if it started. */
  spawnError: string;
}

/** Receives output. A returned promise pauses the output until it resolves; a rejection stops the task. */
export interface TaskIo {
  onStdout: Consume;
  onStderr: Consume;
  /** Streamed input that replaces the request's `stdin`. The caller must end it. */
  stdin?: Readable;
  /** Aborting it stops the whole process group. */
  signal?: AbortSignal;
}

export interface TaskDeps {
  /** Default working directory. */
  base: string;
  /** The executable and arguments that replace 'claudecluster', such as [process.execPath, '<base>/dist/index.js']. */
  ownArgv: readonly string[];
  /** Added to the minimal environment of every task: CLAUDECLUSTER_CONFIG and the like. */
  env?: Readonly<Record<string, string>>;
  /** Milliseconds from SIGTERM to SIGKILL. Default 2,000. */
  killAfterMs?: number;
  /** How long to wait for pipes that outlive the command, in ms. Default 500. */
  drainMs?: number;
}

const userVariables = ['PATH', 'HOME', 'USER', 'LOGNAME', 'SHELL', 'LANG', 'LC_ALL', 'TZ', 'TMPDIR'];
/** In a container only systemd knows the boot id. With a wrong one, a node command would treat held locks as stale. */
const inherited = [...userVariables, 'CLAUDECLUSTER_BOOT_ID'];
const defaultPath = '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin';

function environment(deps: TaskDeps, request: TaskRequest): Record<string, string> {
  const env: Record<string, string> = { PATH: defaultPath };
  for (const name of inherited) {
    const value = process.env[name];
    if (value !== undefined) env[name] = value;
  }
  return { ...env, ...deps.env, ...request.env };
}

function notStarted(spawnError: string): TaskStatus {
  return { exitCode: null, signal: null, timedOut: false, spawnError };
}

function start(deps: TaskDeps, request: TaskRequest, io: TaskIo): ChildProcess | TaskStatus {
  const cwd = request.cwd ? request.cwd : deps.base;
  // Check this separately, because spawn reports a missing directory as a missing program.
  if (!isDirectory(cwd)) return notStarted(`no working directory ${cwd}`);
  const own = request.argv[0] === 'claudecluster';
  const argv = own ? [...deps.ownArgv, ...request.argv.slice(1)] : [...request.argv];
  try {
    return spawn(argv[0] ?? '', argv.slice(1), {
      cwd,
      env: environment(deps, request),
      detached: true, // A separate session and process group lets one signal stop all of its processes.
      stdio: [request.stdin?.length || io.stdin ? 'pipe' : 'ignore', 'pipe', 'pipe'],
    });
  } catch (error) {
    return notStarted(error instanceof Error ? error.message : String(error));
  }
}

/** Also returns false for an inaccessible path, or a path through a file. */
function isDirectory(path: string): boolean {
  try {
    return statSync(path).isDirectory();
  } catch {
    return false;
  }
}

type Ending = { exitCode: number | null; signal: string | null } | { spawnError: string };

function ending(child: ChildProcess): Promise<Ending> {
  return new Promise((resolve) => {
    child.once('exit', (exitCode, signal) => resolve({ exitCode, signal }));
    child.on('error', (error) => {
      if (child.pid === undefined) resolve({ spawnError: error.message });
    });
  });
}

/**
 * Runs a task to completion. Its whole process group has exited when this resolves, also after a timeout or an abort,
 * or if the command left children behind.
 * Throws ClusterError 'usage' for an invalid request. A failure to start is returned as a status.
 */
export async function runTask(deps: TaskDeps, request: TaskRequest, io: TaskIo): Promise<TaskStatus> {
  checkTaskRequest(request);
  if (io.signal?.aborted) return { exitCode: null, signal: 'SIGTERM', timedOut: false, spawnError: '' };
  const child = start(deps, request, io);
  if ('spawnError' in child) return child;
  const ended = ending(child);
  if (child.pid === undefined) {
    const failed = await ended;
    return notStarted('spawnError' in failed ? failed.spawnError : 'the program did not start');
  }
  if (isNodeCommand(request.argv)) setNice(child.pid, nodeCommandNice);
  const group = createGroupStopper(child.pid, deps.killAfterMs ?? 2000);
  let timedOut = false;
  const timeout = setTimeout(() => {
    timedOut = true;
    group.stop();
  }, request.timeoutMs || defaultTaskTimeoutMs);
  io.signal?.addEventListener('abort', group.stop, { once: true });
  const pumps = [pump(child.stdout, io.onStdout, group.stop), pump(child.stderr, io.onStderr, group.stop)];
  feed(child, io.stdin ?? request.stdin);
  try {
    const end = await ended;
    // A stopped task has not finished its work, whatever its exit code. The caller must see that.
    const cutShort = group.stopped() && !timedOut && !isNodeCommand(request.argv);
    const drainMs = deps.drainMs ?? 500;
    await within(realTimers, drainMs, Promise.all(pumps.map((one) => one.ended)));
    group.kill(); // Kill leftover processes, whether or not they hold the pipes.
    await drained(pumps, drainMs, group.stopped);
    if ('spawnError' in end) return notStarted(end.spawnError);
    if (cutShort) return { exitCode: null, signal: end.signal ?? 'SIGTERM', timedOut, spawnError: '' };
    return { ...end, timedOut, spawnError: '' };
  } finally {
    clearTimeout(timeout);
    io.signal?.removeEventListener('abort', group.stop);
    child.stdout?.destroy();
    child.stderr?.destroy();
    child.stdin?.destroy();
  }
}

/**
 * Like `runTask`, for a command that runs in this process and returns its exit code. A command that is stopped gets an
 * aborted signal. This function then returns at once, so that a command that hangs cannot hold up a shutdown.
 */
export async function runInProcess(
  request: TaskRequest,
  io: TaskIo,
  command: (signal: AbortSignal) => Promise<number>,
): Promise<TaskStatus> {
  checkTaskRequest(request);
  const timeUp = new AbortController();
  using _timer = setTimeout(() => timeUp.abort(), request.timeoutMs || defaultTaskTimeoutMs);
  const exitCode = await withSignals([io.signal, timeUp.signal], async (signal) =>
    signal.aborted ? null : Promise.race([whenAborted(signal).then(() => null), command(signal)]),
  );
  return { exitCode, signal: exitCode === null ? 'SIGTERM' : null, timedOut: timeUp.signal.aborted, spawnError: '' };
}

function feed(child: ChildProcess, stdin: Readable | Uint8Array | undefined): void {
  if (child.stdin === null) return;
  // A task may exit or close its input without reading all of it. That is not an error.
  child.stdin.on('error', () => {});
  if (stdin === undefined || stdin instanceof Uint8Array) child.stdin.end(stdin);
  else stdin.pipe(child.stdin);
}

/** Receives output. A returned promise pauses the stream until it resolves; a rejection stops the task. */
export type Consume = (chunk: Uint8Array) => void | Promise<void>;

export interface Pump {
  ended: Promise<void>;
  /** Increases whenever a chunk is read or delivered. */
  moves: number;
  /** True while the consumer is processing a chunk. */
  blocked: boolean;
}

export function pump(stream: Readable | null, consume: Consume, onConsumerGone: () => void): Pump {
  const state: Pump = { ended: Promise.resolve(), moves: 0, blocked: false };
  const run = async (source: Readable): Promise<void> => {
    for await (const chunk of source) {
      state.moves += 1;
      state.blocked = true;
      await consume(chunk as Uint8Array);
      state.blocked = false;
      state.moves += 1;
    }
  };
  if (stream !== null) state.ended = run(stream).catch(onConsumerGone);
  return state;
}

/** Waits until the pipes close, or until they are idle for `quietMs` without a slow consumer being the cause. */
export async function drained(pumps: Pump[], quietMs: number, wasStopped: () => boolean): Promise<void> {
  const ended = Promise.all(pumps.map((one) => one.ended));
  const moves = (): number => sumBy(pumps, (one) => one.moves);
  for (let before = moves(); (await within(realTimers, quietMs, ended)) === null; before = moves()) {
    const consumerIsSlow = pumps.some((one) => one.blocked) && !wasStopped();
    if (!consumerIsSlow && moves() === before) return;
  }
}

/** The group may have exited already. */
const signalGroup = (pid: number, signal: NodeJS.Signals): void => quietly(() => process.kill(-pid, signal));

/** Stops a process group with SIGTERM, then SIGKILL. `stopped` returns whether a stop was requested. */
export function createGroupStopper(
  pid: number,
  killAfterMs: number,
): { stop: () => void; kill: () => void; stopped: () => boolean } {
  let stopped = false;
  let killed = false;
  let timer: NodeJS.Timeout | undefined;
  return {
    stop: () => {
      // After the final SIGKILL another group may reuse the id.
      if (!stopped && !killed) {
        signalGroup(pid, 'SIGTERM');
        timer = setTimeout(signalGroup, killAfterMs, pid, 'SIGKILL');
      }
      stopped = true;
    },
    kill: () => {
      killed = true;
      clearTimeout(timer);
      signalGroup(pid, 'SIGKILL');
    },
    stopped: () => stopped,
  };
}
