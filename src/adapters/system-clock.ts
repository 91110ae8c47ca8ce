import { randomBytes } from 'node:crypto';
import { monotonicMs } from '../base/boot.ts';
import type { Clock } from '../ports/clock.ts';

/** The longest timer of Node.js, in ms (24 days). A longer one fires immediately. */
const longestMs = 2 ** 31 - 1;

/**
 * Returns the next multiple of `everyMs` after `fromMs`. Each process has its own phase. A timer may fire a millisecond
 * early, so a multiple that is about to arrive does not count.
 */
function nextPollMs(fromMs: number, everyMs: number): number {
  const leftMs = everyMs - ((fromMs + process.pid * 97) % everyMs);
  return fromMs + (leftMs <= 2 ? everyMs + leftMs : leftMs);
}

/** Calls `wake` after `ms`. Returns a function that cancels this. */
function after(ms: number, wake: () => void): () => void {
  const timer = setTimeout(wake, Math.max(0, Math.min(ms, longestMs)));
  return () => clearTimeout(timer);
}

/** The polls that are due at the same time share a timer. */
const polls = new Map<number, { wakes: Set<() => void>; cancel(): void }>();

function atNextPoll(everyMs: number, wake: () => void): () => void {
  const fromMs = monotonicMs();
  const dueMs = nextPollMs(fromMs, everyMs);
  const wakeAll = (): void => {
    polls.delete(dueMs);
    for (const one of due.wakes) one();
  };
  const due = polls.getOrInsertComputed(dueMs, () => ({
    wakes: new Set<() => void>(),
    cancel: after(dueMs - fromMs, wakeAll),
  }));
  due.wakes.add(wake);
  return () => {
    due.wakes.delete(wake);
    if (due.wakes.size > 0 || polls.get(dueMs) !== due) return;
    polls.delete(dueMs);
    due.cancel();
  };
}

/** The machine's own time and randomness. */
export const systemClock: Clock = {
  nowMs: monotonicMs,
  wallIso: () => new Date().toISOString(),
  sleep: (ms, signal, kind) =>
    new Promise((done) => {
      if (signal?.aborted) return done();
      const finish = (): void => {
        cancel();
        signal?.removeEventListener('abort', finish);
        done();
      };
      const cancel = kind === 'poll' && ms > 0 ? atNextPoll(ms, finish) : after(ms, finish);
      signal?.addEventListener('abort', finish, { once: true });
    }),
  randomId: (bytes) => randomBytes(bytes).toString('hex'),
};
