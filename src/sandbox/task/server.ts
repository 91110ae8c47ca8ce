/**
 * The sandbox server. It runs the one command that its connection requests and reports the exit status. It is the main
 * process of its unit, so systemd kills all remaining processes when it exits, including those in other sessions.
 */
import { type Duplex, PassThrough } from 'node:stream';
import { runTask, type TaskStatus } from '../../base/tasks/run.ts';
import { realTimers, within } from '../../base/within.ts';
import {
  type Frame,
  frame,
  frameKinds,
  framesOf,
  parseSandboxRequest,
  waitForDrain,
  writeData,
} from '../../systemd/sandbox-protocol.ts';

/** The time limit for receiving the request, in ms, so that an idle client does not hold a slot. */
const requestWaitMs = 60_000;
/** The keepalive interval, in ms. A failed write reveals a lost client even while reading is paused. */
const aliveEveryMs = 1_000;
/** How long the client has to read the exit status, in ms. */
const closeWaitMs = 5_000;

const notStarted = (why: string): TaskStatus => ({
  exitCode: null,
  signal: null,
  timedOut: false,
  spawnError: `invalid request: ${why}`,
});

/** Resolves when the command has exited and the client has its status or has disconnected. Never rejects. */
export async function serveSandbox(connection: Duplex, run: typeof runTask = runTask): Promise<void> {
  const closed = new Promise<void>((resolve) => connection.once('close', resolve));
  connection.on('error', () => undefined);
  const sendKeepalive = (): void => {
    if (!connection.writableNeedDrain) connection.write(frame(frameKinds.alive));
  };
  // Send a frame immediately, so that a client that receives none knows that systemd did not start this unit.
  sendKeepalive();
  const keepalive = setInterval(sendKeepalive, aliveEveryMs);
  const frames = framesOf(connection, [frameKinds.request, frameKinds.stdin, frameKinds.stdinEnd, frameKinds.stop]);
  try {
    const status = await answer(connection, frames, closed, run);
    connection.write(frame(frameKinds.end, Buffer.from(JSON.stringify(status))));
    await within(realTimers, closeWaitMs, closed);
  } finally {
    clearInterval(keepalive);
    connection.destroy();
  }
}

async function answer(
  to: Duplex,
  frames: AsyncGenerator<Frame>,
  closed: Promise<void>,
  run: typeof runTask,
): Promise<TaskStatus> {
  const first = frames.next().catch((error: Error) => error.message);
  const opening = await within(realTimers, requestWaitMs, first);
  if (opening === null) return notStarted('it did not arrive in time');
  if (typeof opening === 'string') return notStarted(opening);
  if (opening.done || opening.value.kind !== frameKinds.request) return notStarted('it must be the first frame');
  const request = parseSandboxRequest(opening.value.payload.toString('utf8'));
  if (typeof request === 'string') return notStarted(request);
  const { stdin: reads, ...task } = request;
  const stdin = reads ? new PassThrough() : undefined;
  const stop = new AbortController();
  for (const ending of [follow(frames, stdin, stop), closed])
    void ending.finally(() => stop.abort()).catch(() => undefined);
  const io = {
    onStdout: (chunk: Uint8Array) => writeData(to, frameKinds.stdout, chunk),
    onStderr: (chunk: Uint8Array) => writeData(to, frameKinds.stderr, chunk),
    signal: stop.signal,
  };
  // 'claudecluster' runs this host's installed release, without the daemon's privileges.
  const deps = { base: '/', ownArgv: ['/usr/bin/claudecluster'] };
  try {
    return await run(deps, task, stdin === undefined ? io : { ...io, stdin });
  } finally {
    stdin?.destroy();
  }
}

/** Forwards standard input and stop requests. Resolves after the client's last frame; throws for an invalid frame. */
async function follow(
  frames: AsyncGenerator<Frame>,
  stdin: PassThrough | undefined,
  stop: AbortController,
): Promise<void> {
  // The command may end without having read everything.
  stdin?.on('error', () => undefined);
  for await (const { kind, payload } of frames) {
    if (kind === frameKinds.request) throw new Error('only one request is allowed per connection');
    if (kind === frameKinds.stop) stop.abort();
    if (stdin === undefined || stdin.destroyed || stdin.writableEnded) continue;
    if (kind === frameKinds.stdinEnd) stdin.end();
    if (kind === frameKinds.stdin && !stdin.write(payload)) await waitForDrain(stdin);
  }
}
