/**
 * The sandbox client. It runs a command in a systemd unit of the package, as another user and in its own cgroup. It
 * behaves like runTask (../base/tasks/run.ts): streams, back-pressure, a timeout, and no leftover processes.
 */
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { basename } from 'node:path';
import type { Readable } from 'node:stream';
import { checkTaskRequest, defaultTaskTimeoutMs, type TaskRequest } from '../base/tasks/request.ts';
import type { TaskIo, TaskStatus } from '../base/tasks/run.ts';
import { ClusterError } from '../errors.ts';
import { frame, frameBytesMax, frameKinds, framesOf, type SandboxRequest, writeData } from './sandbox-protocol.ts';

/** How long to wait, in ms, for the server to stop a command (SIGTERM, then SIGKILL), report its status and exit. */
const exitWaitMs = 10_000;
/** The time limit from connecting to the first frame, in ms. It equals systemd's start timeout. */
const startMs = 90_000;

const lost: TaskStatus = { exitCode: null, signal: 'SIGKILL', timedOut: false, spawnError: '' };

/** The command never ran, so nothing is known about it. */
function neverStarted(path: string, seen: string): ClusterError {
  const unit = `claudecluster-${basename(path, '.sock')}`;
  return new ClusterError('service-manager', `systemd did not start ${unit}@.service for a command`, {
    seen,
    wanted: `${unit}@.service to start, and fewer connections than MaxConnections= of ${unit}.socket`,
    next: `see journalctl -u '${unit}@*' -u ${unit}.socket for the reason, then try again`,
  });
}

async function open(path: string): Promise<Socket> {
  const socket = connect(path);
  try {
    await once(socket, 'connect');
    // Readers and writers detect a broken socket themselves.
    return socket.on('error', () => undefined);
  } catch (cause) {
    throw new ClusterError(
      'service-manager',
      'the command sandbox is not responding',
      {
        seen: (cause as Error).message,
        wanted: `a listener on ${path}`,
        next: `systemctl start claudecluster-${basename(path, '.sock')}.socket`,
      },
      cause,
    );
  }
}

/** Sends standard input with back-pressure, until it ends or the socket closes. */
async function feed(socket: Socket, stdin: Readable | Uint8Array): Promise<void> {
  const chunks = stdin instanceof Uint8Array ? [stdin] : stdin.iterator({ destroyOnReturn: false });
  for await (const chunk of chunks) await writeData(socket, frameKinds.stdin, chunk as Uint8Array);
  if (!socket.writableEnded) socket.write(frame(frameKinds.stdinEnd));
}

/**
 * Runs `request` in the unit that listens on `path`. There, 'claudecluster' is the host's command, without access to
 * the node's keys. Throws ClusterError 'usage' for an invalid request, and 'service-manager' if nothing listens, or if
 * systemd closes or stalls the connection without starting the unit.
 * @param io its `connected` is an unused connection to `path`, whose unit has had time to start
 */
export async function runSandboxed(
  path: string,
  request: TaskRequest,
  io: TaskIo & { connected?: Socket | undefined },
): Promise<TaskStatus> {
  checkTaskRequest(request);
  if (io.signal?.aborted) return { ...lost, signal: 'SIGTERM' };
  const { stdin: given, ...task } = request;
  const stdin = io.stdin ?? (given?.length ? given : undefined);
  const text = Buffer.from(JSON.stringify({ ...task, stdin: stdin !== undefined } satisfies SandboxRequest));
  if (text.length > frameBytesMax) throw new ClusterError('usage', 'the task request is too large');
  const socket = io.connected ?? (await open(path));
  let timer: NodeJS.Timeout | undefined;
  let late = (_: TaskStatus): void => undefined;
  const tooLate = new Promise<TaskStatus>((resolve) => {
    late = resolve;
  });
  const limit = (ms: number, status: TaskStatus): void => {
    clearTimeout(timer);
    timer = setTimeout(late, ms, status);
  };
  const stop = (): void => {
    if (socket.destroyed) return;
    if (!socket.writableEnded) socket.write(frame(frameKinds.stop));
    limit(exitWaitMs, { ...lost, signal: 'SIGTERM' });
  };
  let started = false;
  const begun = (): void => {
    started = true;
    if (io.signal?.aborted !== true) {
      limit((request.timeoutMs || defaultTaskTimeoutMs) + exitWaitMs, { ...lost, timedOut: true });
    }
  };
  limit(startMs, lost);
  io.signal?.addEventListener('abort', stop, { once: true });
  try {
    socket.write(frame(frameKinds.request, text));
    if (stdin !== undefined) void feed(socket, stdin).catch(stop);
    const ended = (status: TaskStatus): void => {
      // The server now exits, which stops the unit and all its processes. systemd holds the connection until then.
      socket.end();
      limit(exitWaitMs, status);
    };
    const status = await Promise.race([listen(socket, io, { begun, stop, ended }), tooLate]);
    if (started) return status;
    if (io.signal?.aborted) return { ...lost, signal: 'SIGTERM' };
    const closed = socket.destroyed || socket.readableEnded;
    throw neverStarted(path, closed ? 'it closed the connection' : `no response within ${startMs / 1_000} s`);
  } finally {
    clearTimeout(timer);
    io.signal?.removeEventListener('abort', stop);
    socket.destroy();
  }
}

interface SandboxEvents {
  /** Called at the first frame, which shows that the unit has started. */
  begun(): void;
  stop(): void;
  ended(status: TaskStatus): void;
}

/**
 * Forwards the command's output and returns its status, or `lost` if the unit died first (out of memory, for example).
 */
async function listen(socket: Socket, io: TaskIo, { begun, stop, ended }: SandboxEvents): Promise<TaskStatus> {
  let status = lost;
  let first = true;
  let consuming = true;
  const deliver = async (consume: TaskIo['onStdout'], chunk: Uint8Array): Promise<void> => {
    if (!consuming) return;
    try {
      await consume(chunk);
    } catch {
      consuming = false;
      stop();
    }
  };
  try {
    for await (const { kind, payload } of framesOf(socket, [
      frameKinds.stdout,
      frameKinds.stderr,
      frameKinds.alive,
      frameKinds.end,
    ])) {
      if (first) begun();
      first = false;
      if (kind === frameKinds.stdout) await deliver(io.onStdout, payload);
      if (kind === frameKinds.stderr) await deliver(io.onStderr, payload);
      if (kind !== frameKinds.end) continue;
      status = parseStatus(payload);
      ended(status);
    }
  } catch {
    // The stream broke or is invalid. The command may have taken over the server.
  }
  return status;
}

/** Validates every field, because the sender runs with the same privileges as the untrusted command. */
function parseStatus(payload: Buffer): TaskStatus {
  const { exitCode, signal, timedOut, spawnError } = JSON.parse(payload.toString('utf8')) as Record<string, unknown>;
  return {
    exitCode: Number.isInteger(exitCode) ? (exitCode as number) : null,
    signal: typeof signal === 'string' ? signal : null,
    timedOut: timedOut === true,
    spawnError: typeof spawnError === 'string' ? spawnError : '',
  };
}
