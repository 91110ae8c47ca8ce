/** Calls that have not ended: they can be cut off, and a stream may wait for its reader. */

interface Cancellable {
  cancel(): void;
}

/** Tracks the active calls of one channel. */
export function callsUnderWay(): {
  /** Lets the signal or `cancelAll` cancel the call, until the returned function is called. */
  track: (call: Cancellable, signal: AbortSignal | undefined) => () => void;
  cancelAll: () => void;
} {
  const calls = new Set<Cancellable>();
  return {
    track: (call, signal) => {
      const cancel = (): void => call.cancel();
      calls.add(call);
      signal?.addEventListener('abort', cancel, { once: true });
      return () => {
        calls.delete(call);
        signal?.removeEventListener('abort', cancel);
      };
    },
    cancelAll: () => {
      for (const call of [...calls]) call.cancel();
    },
  };
}

/**
 * Prepares a stream that may be read later. An early error must not crash the process (the reader still gets it). The
 * first read enables back-pressure: until then grpc-js buffers everything that arrives.
 */
export function held<Stream extends { on(event: 'error', listener: () => void): unknown; read(size: number): unknown }>(
  stream: Stream,
): Stream {
  stream.on('error', () => {});
  stream.read(0);
  return stream;
}
