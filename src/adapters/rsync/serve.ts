/** The serving end: an rsync of our own making between two byte streams. */
import type { ServeRequest } from '../../ports/transfer.ts';
import { serverArgv } from './argv.ts';
import type { Ended } from './outcome.ts';
import { endProcess, keepTail, startRsync, waitForEnd } from './process.ts';

/**
 * Runs `rsync --server` in the directory until it exits. Leaves `input` open, and ends `output` when rsync is done. The
 * streams apply backpressure. A broken stream or an aborted signal terminates rsync.
 * Throws ClusterError 'usage' for invalid capabilities.
 */
export async function serve(options: ServeRequest): Promise<Ended> {
  const { direction, directory, capabilities, have, input, output, signal } = options;
  const child = startRsync(serverArgv({ direction, capabilities, have }), directory);
  const stderr = keepTail(child.stderr);
  let callOff: (() => void) | undefined;
  const stop = (): void => {
    callOff ??= endProcess(child);
  };
  const inputClosed = (): void => {
    if (!input.readableEnded) stop();
  };
  const outputClosed = (): void => {
    if (!output.writableFinished) stop();
  };
  // Errors of a closed pipe need no handling: the process that closed it is about to exit.
  child.stdin?.on('error', () => {});
  child.stdout?.on('error', () => {});
  input.on('error', stop).on('close', inputClosed);
  output.on('error', stop).on('close', outputClosed);
  signal?.addEventListener('abort', stop, { once: true });
  if (signal?.aborted || input.destroyed || output.destroyed) stop();
  try {
    if (child.stdin !== null) input.pipe(child.stdin);
    child.stdout?.pipe(output);
    const end = await waitForEnd(child);
    return { ...end, stdout: '', stderr: stderr() };
  } finally {
    callOff?.();
    if (child.stdin !== null) input.unpipe(child.stdin);
    input.off('error', stop).off('close', inputClosed);
    output.off('error', stop).off('close', outputClosed);
    signal?.removeEventListener('abort', stop);
  }
}
