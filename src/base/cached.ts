/** Caches the result of a frequent query. */
import type { Clock } from '../ports/clock.ts';

/** Returns a function that repeats the last result of `ask`, also a rejection, until it is `ms` old. */
export function cachedFor<T>(clock: Pick<Clock, 'nowMs'>, ms: number, ask: () => Promise<T>): () => Promise<T> {
  let known: { atMs: number; answer: Promise<T> } | null = null;
  return () => {
    const nowMs = clock.nowMs();
    if (known === null || nowMs - known.atMs >= ms) known = { atMs: nowMs, answer: ask() };
    return known.answer;
  };
}
