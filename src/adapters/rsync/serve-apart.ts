/** The serving end on an installed host: rsync reads what a peer sends, so it runs where there is nothing to take. */
import type { Writable } from 'node:stream';
import { withSignals } from '../../base/signals.ts';
import { createTail } from '../../base/tail.ts';
import type { ServeRequest, Transfer } from '../../ports/transfer.ts';
import { serverArgv } from './argv.ts';
import { isDiskFailure } from './outcome.ts';
import { keptBytes } from './process.ts';
import { type Apart, intoOpened } from './pull-apart.ts';

const writeTo =
  (output: Writable) =>
  (chunk: Uint8Array): Promise<void> =>
    new Promise((resolve, reject) => {
      output.write(chunk, (error) => (error ? reject(error) : resolve()));
    });

/** Implements `Transfer.serve`: a pull runs in the `send` sandbox, a push in the `receive` sandbox. */
export function serveApart({ send, receive }: Pick<Apart, 'send' | 'receive'>): Transfer['serve'] {
  return async ({ direction, directory, capabilities, have, input, output, signal }: ServeRequest) => {
    const argv = serverArgv({ direction, capabilities, have, forGroup: true });
    const stderr = createTail(keptBytes);
    const closed = new AbortController();
    const outputClosed = (): void => {
      if (!output.writableFinished) closed.abort();
    };
    output.on('close', outputClosed);
    if (output.destroyed) closed.abort();
    try {
      const ended = await withSignals([signal, closed.signal], (ends) =>
        (direction === 'pull' ? send : intoOpened(receive))(argv, directory, {
          stdin: input,
          onStdout: writeTo(output),
          onStderr: stderr.add,
          signal: ends,
        }),
      );
      const said = ended.spawnError || stderr.text();
      return {
        exitCode: ended.exitCode,
        stderr: said,
        diskFailed: isDiskFailure({ ...ended, stdout: '', stderr: said }),
      };
    } finally {
      output.off('close', outputClosed);
      if (output.writable) output.end();
    }
  };
}
