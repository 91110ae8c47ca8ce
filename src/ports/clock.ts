/** The source of time and randomness, so that tests and the simulation control both. */
export interface Clock {
  /** Monotonic milliseconds (CLOCK_MONOTONIC of this boot): comparable between processes of one boot, never between hosts. */
  nowMs(): number;
  /** Wall clock, ISO 8601, for timestamps and certificate validity. Deadlines use `nowMs`. */
  wallIso(): string;
  /**
   * Resolves after `ms`, or at once when `signal` aborts (it never rejects). The pause of a 'poll' may end sooner, so
   * that the polls of a process coincide: it then wakes less often, and their reads share a request.
   */
  sleep(ms: number, signal?: AbortSignal, kind?: 'poll'): Promise<void>;
  /** A random id: `bytes` bytes as lower-case hex. */
  randomId(bytes: number): string;
}
