import { randomBytes } from 'node:crypto';
import type { Clock } from '../ports/clock.ts';

/** The longest timer of Node.js, in ms (24 days). A longer one fires immediately. */
const longestMs = 2 ** 31 - 1;

const nowMs = (): number => Number(process.hrtime.bigint() / 1_000_000n);

/**
 * Returns the time until the next multiple of `everyMs`. Each process has its own phase. A timer may fire a millisecond
 * early, so a multiple that is about to arrive does not count.
 */
function untilNextPollMs(everyMs: number): number {
  const leftMs = everyMs - ((nowMs() + process.pid * 97) % everyMs);
  return leftMs <= 2 ? everyMs + leftMs : leftMs;
}

/** The machine's own time and randomness. */
export const systemClock: Clock = {
  nowMs,
  wallIso: () => new Date().toISOString(),
  sleep: (ms, signal, kind) =>
    new Promise((done) => {
      if (signal?.aborted) return done();
      const finish = (): void => {
        clearTimeout(timer);
        signal?.removeEventListener('abort', finish);
        done();
      };
      const timer = setTimeout(finish, Math.max(0, Math.min(kind === 'poll' ? untilNextPollMs(ms) : ms, longestMs)));
      signal?.addEventListener('abort', finish, { once: true });
    }),
  randomId: (bytes) => randomBytes(bytes).toString('hex'),
};
