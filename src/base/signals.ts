/**
 * Combines abort signals without leaking. A signal of `AbortSignal.any` that has a listener lives as long as its sources,
 * and one of them may live as long as the daemon.
 */

export interface LinkedSignals extends Disposable {
  /** Aborts as soon as any source does. */
  signal: AbortSignal;
  /** Removes the listeners from the sources. `signal` no longer aborts afterwards. */
  unlink(): void;
}

/** The caller must always call `unlink`. `using` and `withSignals` do that automatically. */
export function linkSignals(signals: readonly (AbortSignal | undefined)[]): LinkedSignals {
  const linked = new AbortController();
  const sources = signals.filter((one) => one !== undefined);
  const abort = (): void => {
    unlink();
    linked.abort();
  };
  const unlink = (): void => {
    for (const source of sources) source.removeEventListener('abort', abort);
  };
  if (sources.some((one) => one.aborted)) linked.abort();
  else for (const source of sources) source.addEventListener('abort', abort);
  return { signal: linked.signal, unlink, [Symbol.dispose]: unlink };
}

/** Runs `work` with the combined signal, and unlinks it afterwards. */
export async function withSignals<T>(
  signals: readonly (AbortSignal | undefined)[],
  work: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  using linked = linkSignals(signals);
  return await work(linked.signal);
}

/** Resolves when the signal aborts, or at once when it has. */
export const whenAborted = (signal: AbortSignal): Promise<void> =>
  new Promise((done) => {
    if (signal.aborted) done();
    signal.addEventListener('abort', () => done(), { once: true });
  });
