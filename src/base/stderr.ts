/** The log destination of a long-lived process. */
import { writeSync } from 'node:fs';
import { errno } from './files.ts';

/** Number and interval of the retries when the pipe is full. */
const maxTries = 50;
const waitMs = 20;

/**
 * Returns stderr as a logger destination. A line that cannot be written (full or failing disk, closed pipe) is dropped.
 * pino's own destination would emit an 'error' that crashes the process.
 */
export function stderrDestination(fd = 2): { write(line: string): void } {
  return {
    write(line) {
      const bytes = Buffer.from(line);
      for (let at = 0, tries = 0; at < bytes.length && tries < maxTries;) {
        try {
          at += writeSync(fd, bytes, at);
        } catch (error) {
          if (errno(error) !== 'EAGAIN') return;
          tries += 1;
          Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, waitMs);
        }
      }
    },
  };
}
