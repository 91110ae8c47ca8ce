/** A channel for tests of the transfer. Its serving end runs in this process. */
import { PassThrough, Transform } from 'node:stream';
import { rsync } from '../../src/adapters/rsync/index.ts';
import { asClusterError } from '../../src/errors.ts';
import type { OpenPipe } from '../../src/ports/transfer.ts';
import { finishPush, serveRelease } from '../../src/release/transfer.ts';

interface Faults {
  /** The channel breaks, or stalls for ever, after this many bytes. */
  cut?: number;
  stall?: number;
}

interface Bounds {
  pushBytesMax?: number;
  reserveBytes?: number;
}

/** Passes bytes on until the fault is due. */
function faulty({ cut = Number.POSITIVE_INFINITY, stall = Number.POSITIVE_INFINITY }: Faults): Transform {
  let passed = 0;
  return new Transform({
    transform(chunk: Buffer, _encoding, done) {
      passed += chunk.length;
      if (passed > cut) done(new Error('the channel was cut'));
      else if (passed <= stall) done(null, chunk);
    },
  });
}

export type PipeOptions = Faults & Bounds;

export function localPipe(base: string, options: PipeOptions = {}): OpenPipe {
  return ({ direction, hash, capabilities, signal }) => {
    const input = faulty(options);
    const output = faulty(options);
    const ends = new AbortController();
    signal?.addEventListener('abort', () => ends.abort());
    const cut = new Promise<never>((_, reject) => {
      for (const stream of [input, output]) {
        stream.on('error', (error) => {
          ends.abort();
          reject(error);
        });
      }
      input.on('close', () => {
        if (!input.readableEnded) ends.abort();
      });
    });
    const serve = async (): Promise<{ exitCode: number; stderr: string }> => {
      const toClient = new PassThrough();
      toClient.pipe(output);
      const served = await serveRelease({
        transfer: rsync,
        ...options,
        direction,
        base,
        hash,
        capabilities,
        input,
        output: toClient,
        signal: ends.signal,
      });
      if (direction === 'pull' || served.exitCode !== 0) return served;
      return finishPush(base, hash, options.pushBytesMax).then(
        () => served,
        (error: unknown) => ({ exitCode: 1, stderr: JSON.stringify(asClusterError(error)) }),
      );
    };
    return { input, output, end: Promise.race([serve(), cut]) };
  };
}
