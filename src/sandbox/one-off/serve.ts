/** The host's end of a one-off command. It runs as the service's user, so the arguments and the streams never reach root. */

import { once } from 'node:events';
import type { Server, Socket } from 'node:net';
import { constants } from 'node:os';
import type { Readable } from 'node:stream';
import { realTimers, within } from '../../base/within.ts';
import { runStopMs } from '../../guard/service/requests/runs.ts';
import { importCommand, reindexCommand } from '../../services/database-import.ts';
import { connectCommand } from '../../services/database-tunnel.ts';
import { type FrameKind, readFrames, receivedCommand, writeFrame, written } from '../../services/one-off-protocol.ts';
import { isOfOneOff } from '../../services/overlays/views.ts';
import { type Destination, describeEntrypoint, type Entry, invocationOf } from '../image/enter.ts';
import { programExists, whyNotLaunchable } from '../launch.ts';
import { preparePipes, type Streams, type Surroundings, signalGroup, startOnTerminal } from './streams.ts';

export interface OneOffHost extends Surroundings, Destination {
  /** That of the release. */
  version: string;
  /** A program and its arguments that start the command. Default: none. */
  wrapper?: string[];
  /** Node.js and the arguments that replace the commands of `claudecluster database`. */
  importProgram?: string[];
  /** Receives the id of the process that leads the command's session. */
  onSpawn?(pid: number): void;
}

export interface DetachedCommand {
  argv: string[];
  entry: Entry;
}

/** The daemon may have died after it requested the start. */
const connectMs = 120_000;
/** A socket that is not read shows the daemon's death only to a write. */
const aliveEveryMs = 1_000;
/** A process that the command left behind may keep its output open. */
const lastOutput = { polls: 20, everyMs: 100 };

const thrownAwayNote =
  'claudecluster: this command has its own overlay of the image. Its changes outside `data` and `writable` are thrown away\n';

/** The last line of a detached command in the log, which is the only place that shows its result. */
export const detachedEnd = (id: string, code: number): string =>
  `claudecluster: run ${id} ended with exit code ${code}`;

export const shellCodeOf = (code: number | null, signal: string | null): number =>
  code ?? 128 + constants.signals[signal as NodeJS.Signals];

/** Accepts one connection, and closes the server. Returns null if none comes. Rejects if `signal` aborts. */
export async function acceptDaemon(server: Server, signal?: AbortSignal): Promise<Socket | null> {
  const accepted = await within(realTimers, connectMs, once(server, 'connection', { signal })).finally(() =>
    server.close(),
  );
  return (accepted?.[0] as Socket | undefined)?.on('error', () => {}) ?? null;
}

/**
 * Runs the command that arrives on the socket, and returns its exit code. It returns a detached command
 * instead, which the caller starts. Never rejects.
 */
export async function serveOneOff(socket: Socket, host: OneOffHost): Promise<number | DetachedCommand> {
  const gone = new Promise<null>((resolve) => socket.once('close', () => resolve(null)));
  const frames = readFrames(socket);
  const { value: first } = await frames.next();
  if (first?.kind !== 'command') return 1;
  let streams: Streams | undefined;
  void passInput(frames, () => streams);
  let result: number | DetachedCommand;
  try {
    const { argv: given, detach, direct, terminal } = receivedCommand(JSON.parse(first.data.toString()));
    if (direct) await writeFrame(socket, 'direct');
    const entry = direct ? 'direct' : 'entrypoint';
    const argv = withOwnProgram(given, host);
    const invocation = invocationOf(argv, host, entry);
    const why = whyNotLaunchable(argv, host);
    if (isOfOneOff(host.image?.overlay)) await writeFrame(socket, 'stderr', thrownAwayNote);
    if (why !== '') {
      await writeFrame(socket, 'stderr', `claudecluster: cannot run ${argv[0]}: ${why}\n`);
      result = programExists(argv[0] ?? '', host.cwd, host.env.PATH) ? 126 : 127;
    } else if (detach) {
      await writeFrame(socket, 'started', host.version);
      result = { argv, entry };
    } else {
      const wrapped = [...(host.wrapper ?? []), ...invocation.argv];
      const around = { cwd: host.cwd, env: invocation.env };
      streams = terminal ? startOnTerminal(wrapped, around, terminal) : (await preparePipes(around))(wrapped);
      result = await follow(socket, gone, streams, host);
      const hint = result === 0 ? '' : describeEntrypoint(host, entry);
      if (hint !== '') await writeFrame(socket, 'stderr', hint);
    }
  } catch (thrown) {
    await writeFrame(socket, 'stderr', `claudecluster: cannot start the command: ${(thrown as Error).message}\n`);
    result = 126;
  }
  for (const stream of [streams?.stdin, streams?.stdout, streams?.stderr]) stream?.destroy();
  await writeFrame(socket, 'exit', String(typeof result === 'number' ? result : 0));
  // If this end closed first, the daemon's next write would fail, and it would lose the output that it has not read.
  await gone;
  return result;
}

/** The application's NODE_OPTIONS would load its code into our program. */
function withOwnProgram(argv: string[], { importProgram }: OneOffHost): string[] {
  if (importProgram === undefined) return argv;
  const program = ['/usr/bin/env', '-u', 'NODE_OPTIONS', ...importProgram];
  if (argv[0] === importCommand) return [...program, ...argv.slice(1)];
  if (argv[0] === reindexCommand) return [...program, '--reindex'];
  if (argv[0] === connectCommand) return [...program, '--connect', ...argv.slice(1)];
  return argv;
}

/** The daemon sends input only after the frame 'started'. */
async function passInput(frames: ReturnType<typeof readFrames>, current: () => Streams | undefined): Promise<void> {
  for await (const { kind, data } of frames) {
    const streams = current();
    if (streams === undefined || streams.stdin.destroyed) continue;
    if (kind === 'stdin') await written(streams.stdin, data);
    if (kind === 'endOfInput') streams.stdin.end();
    if (kind === 'resize') streams.resize(JSON.parse(data.toString()));
  }
}

/** Passes the output on until the command has ended, and ends it if the daemon is gone. Rejects if it did not start. */
async function follow(socket: Socket, gone: Promise<null>, streams: Streams, host: OneOffHost): Promise<number> {
  const { child } = streams;
  const exited = once(child, 'exit') as Promise<[number | null, NodeJS.Signals]>;
  if (child.pid === undefined) await exited;
  else host.onSpawn?.(child.pid);
  streams.stdin.on('error', () => {});
  void writeFrame(socket, 'started', host.version);
  let sending = 0;
  const passOutput = async (kind: FrameKind, from: Readable): Promise<void> => {
    for await (const chunk of from) {
      sending += 1;
      await writeFrame(socket, kind, chunk);
      sending -= 1;
    }
  };
  const drained = Promise.allSettled([passOutput('stdout', streams.stdout), passOutput('stderr', streams.stderr)]);
  const alive = setInterval(() => socket.writableLength === 0 && writeFrame(socket, 'alive'), aliveEveryMs);
  // The input stays open until the command has ended. It must not take half of a file for the whole.
  if ((await Promise.race([exited, gone])) === null) {
    streams.hangUp();
    await within(realTimers, runStopMs, Promise.all([exited, drained]));
    signalGroup(child, 'SIGKILL');
  }
  const [code, signal] = await exited;
  clearInterval(alive);
  // The time that a slow client takes does not count.
  for (let idle = 0; idle < lastOutput.polls; idle += Number(sending === 0))
    if ((await within(realTimers, lastOutput.everyMs, drained)) !== null) break;
  return shellCodeOf(code, signal);
}
