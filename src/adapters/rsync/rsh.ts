/** The remote shell of rsync: connects its stdin and stdout to the cluster's TLS channel. */
import type { EventEmitter } from 'node:events';
import type { Readable, Writable } from 'node:stream';
import { finished } from 'node:stream/promises';
import { errorLine } from '../../base/process-output.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import type { BytePipe, Direction, OpenPipe } from '../../ports/transfer.ts';
import { parseRshArgv } from './argv.ts';

export interface RshOptions {
  /** The arguments that rsync appended to our command. A leading `--` is skipped. */
  argv: string[];
  openPipe: OpenPipe;
  /** Default: those of the process. */
  stdin?: Readable;
  stdout?: Writable;
  stderr?: Writable;
  signals?: EventEmitter;
}

interface Streams {
  stdin: Readable;
  stdout: Writable;
  stderr: Writable;
  signals: EventEmitter;
}

const failed = 4;
/**
 * Time for the server to report its result after rsync has closed or failed, in ms. After a push it first verifies the
 * tree, or removes one that it has refused.
 */
const graceMs: Record<Direction, number> = { pull: 3_000, push: 60_000 };
/**
 * A failing rsync sends SIGUSR1 to its children, on which Node.js opens its debugger unless there is a listener.
 * Usually the server has aborted and is about to report why, so the remote shell waits `graceMs` for that.
 */
export const rsyncFailedSignal = 'SIGUSR1';
const stopSignals = ['SIGTERM', 'SIGINT', 'SIGHUP'] as const;

/** Waits until rsync has all of the server's output. The process must not exit earlier. */
async function drained(output: Readable, stdout: Writable): Promise<void> {
  if (!output.readableEnded) await finished(output, { writable: false }).catch(() => {});
  if (stdout.writableLength > 0 && !stdout.destroyed) await new Promise<void>((done) => stdout.write('', () => done()));
}

async function bridge(pipe: BytePipe, { stdin, stdout, stderr, signals }: Streams, endMs: number): Promise<number> {
  let timer: NodeJS.Timeout | undefined;
  const { promise: gaveUp, reject } = Promise.withResolvers<never>();
  const giveUp = (): void => {
    pipe.input.destroy();
    pipe.output.destroy();
    reject(new ClusterError('transfer-failed', 'rsync disconnected', { next: 'try again' }));
  };
  // rsync closed a pipe, so it has finished or died. If it has finished, the server's result follows shortly.
  const closing = (): void => {
    timer ??= setTimeout(giveUp, endMs);
  };
  const unread = (): void => {
    pipe.output.unpipe(stdout);
    pipe.output.resume();
    closing();
  };
  // `pipe.end` reports a broken stream. Without these listeners the error would end the process first.
  pipe.input.on('error', () => {});
  pipe.output.on('error', () => {});
  stdin.on('error', closing).on('end', closing);
  // `pipe` pauses its source when the target closes. The server's result would then wait behind unread output.
  stdout.on('error', unread).on('close', unread);
  signals.on(rsyncFailedSignal, closing);
  for (const signal of stopSignals) signals.on(signal, giveUp);
  stdin.pipe(pipe.input);
  // stdout stays open; its buffer is flushed before the process exits.
  pipe.output.pipe(stdout, { end: false });
  try {
    const { exitCode, stderr: serverStderr } = await Promise.race([pipe.end, gaveUp]);
    await Promise.race([drained(pipe.output, stdout), gaveUp]);
    if (serverStderr !== '') stderr.write(serverStderr.endsWith('\n') ? serverStderr : `${serverStderr}\n`);
    return exitCode;
  } finally {
    clearTimeout(timer);
    signals.off(rsyncFailedSignal, closing);
    stdout.off('close', unread);
    stdin.unpipe(pipe.input);
    stdin.off('error', closing).off('end', closing);
    for (const signal of stopSignals) signals.off(signal, giveUp);
  }
}

/**
 * Connects rsync to the server until either ends, and returns the exit code. Never throws: it prints a failure to
 * stderr in a form that the caller of rsync can parse.
 */
export async function runRsh(options: RshOptions): Promise<number> {
  const streams = {
    stdin: options.stdin ?? process.stdin,
    stdout: options.stdout ?? process.stdout,
    stderr: options.stderr ?? process.stderr,
    signals: options.signals ?? process,
  };
  try {
    const request = parseRshArgv(options.argv);
    return await bridge(await options.openPipe(request), streams, graceMs[request.direction]);
  } catch (thrown) {
    streams.stderr.write(errorLine(asClusterError(thrown, 'unavailable')));
    return failed;
  } finally {
    streams.stdin.destroy();
  }
}
