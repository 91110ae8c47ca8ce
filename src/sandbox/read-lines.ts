/** Reads the output of a release's program. */
import type { Readable } from 'node:stream';

/** Splits lines after 16,384 characters, so that output without a line break cannot fill the memory. */
export function readLines(stream: Readable, onLines: (lines: string[]) => void): Promise<void> {
  let rest = '';
  stream.setEncoding('utf8').on('error', () => {});
  stream.on('data', (chunk: string) => {
    const lines = (rest + chunk).split(/\r?\n/).flatMap((line) => line.match(/.{1,16384}/gs) ?? ['']);
    rest = lines.pop() ?? '';
    onLines(lines.filter((line) => line !== ''));
    // A flood of output must leave time for the deadlines of other services.
    stream.pause();
    setImmediate(() => stream.resume());
  });
  return new Promise((resolve) => {
    stream.once('close', () => {
      if (rest !== '') onLines([rest]);
      resolve();
    });
  });
}
