/** Runs the remote shell of rsync inside this process, which saves a start of Node.js for each transfer. */
import { EventEmitter } from 'node:events';
import { PassThrough, type Readable, type Writable } from 'node:stream';
import { firstLine, relayingShell } from '../../base/rsync-shell.ts';
import type { OpenPipe } from '../../ports/transfer.ts';
import type { Ended } from './outcome.ts';
import { runRsync } from './process.ts';
import { rsyncFailedSignal, runRsh } from './rsh.ts';

export interface Relay {
  /** Call this when rsync has exited. Gives the peer a moment to report a failure. Never rejects. */
  close(): Promise<{ exitCode: number; stderr: string }>;
}

/**
 * Connects rsync's streams to the peer, and ends `toRsync` after the peer's result.
 * `argv` comes from rsync, and the caller handles the streams' errors.
 */
export function startRelay(openPipe: OpenPipe, argv: string[], fromRsync: Readable, toRsync: Writable): Relay {
  const signals = new EventEmitter();
  const over = new AbortController();
  const stderr = new PassThrough({ encoding: 'utf8' });
  let hasExited = false;
  const result = runRsh({
    argv,
    openPipe: async (request) => {
      const pipe = await openPipe({ ...request, signal: over.signal });
      if (hasExited) over.abort();
      return pipe;
    },
    // The remote shell destroys its input at the end, and that may be the same socket as its output.
    stdin: fromRsync.pipe(new PassThrough()),
    stdout: toRsync,
    stderr,
    signals,
  }).then((exitCode) => {
    over.abort();
    fromRsync.unpipe().resume();
    toRsync.end();
    return { exitCode, stderr: String(stderr.read() ?? '') };
  });
  return {
    close() {
      hasExited = true;
      // A killed rsync leaves its receiver behind, which must not go on writing the release.
      toRsync.destroy(new Error('rsync has exited'));
      signals.emit(rsyncFailedSignal);
      return result;
    },
  };
}

/** Runs a client over a channel of this process. `argvOf` gets the remote shell's command. */
export async function runRelayed(
  openPipe: OpenPipe,
  argvOf: (rshCommand: string[]) => string[],
  cwd: string,
  signal: AbortSignal,
): Promise<Ended> {
  let closed: ReturnType<Relay['close']> | undefined;
  // `cat` fails on a descriptor that does not block.
  const argv = argvOf(relayingShell).toSpliced(1, 0, '--blocking-io');
  const ended = await runRsync(argv, cwd, signal, (child) => {
    const [fromRsync, toRsync] = child.stdio.slice(3) as [Readable, Writable];
    for (const stream of [fromRsync, toRsync]) stream.on('error', () => {});
    const relay = firstLine(fromRsync).then(
      (line) => (line === null ? null : startRelay(openPipe, line.split(' '), fromRsync, toRsync)),
      () => null,
    );
    child.once('exit', () => {
      closed = relay.then((started) => started?.close() ?? { exitCode: 0, stderr: '' });
    });
  });
  const peer = await closed;
  const exitCode = ended.exitCode === 0 ? (peer?.exitCode ?? 0) : ended.exitCode;
  return { ...ended, exitCode, stderr: `${ended.stderr}${peer?.stderr ?? ''}` };
}
