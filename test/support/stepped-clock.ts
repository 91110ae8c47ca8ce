import type { Clock } from '../../src/ports/clock.ts';

export interface SteppedClock extends Clock {
  /** Advances by `ms` and resolves the sleeps that are due. */
  pass(ms: number): Promise<void>;
}

/** Waits for pending work that does not depend on the clock, including disk I/O. */
export async function settled(): Promise<void> {
  for (let turn = 0; turn < 20; turn += 1) {
    await new Promise((resolve) => setImmediate(resolve));
    if (process.getActiveResourcesInfo().some((one) => one.startsWith('FSReq'))) turn = 0;
  }
}

/** A clock that advances only when the test advances it. */
export function steppedClock(): SteppedClock {
  let nowMs = 1_000;
  let ids = 0;
  const asleep = new Set<{ dueMs: number; wake: () => void }>();
  return {
    nowMs: () => nowMs,
    wallIso: () => new Date(Date.UTC(2026, 0, 1) + nowMs).toISOString(),
    sleep: (ms, signal) =>
      new Promise((done) => {
        if (signal?.aborted || ms <= 0) return done();
        const wake = (): void => {
          asleep.delete(one);
          signal?.removeEventListener('abort', wake);
          done();
        };
        const one = { dueMs: nowMs + ms, wake };
        asleep.add(one);
        signal?.addEventListener('abort', wake);
      }),
    randomId: (bytes) => {
      ids += 1;
      return ids.toString(16).padStart(bytes * 2, '0');
    },
    async pass(ms) {
      const untilMs = nowMs + ms;
      await settled();
      for (;;) {
        const next = [...asleep].sort((one, two) => one.dueMs - two.dueMs)[0];
        if (next === undefined || next.dueMs > untilMs) break;
        nowMs = next.dueMs;
        next.wake();
        await settled();
      }
      nowMs = untilMs;
      await settled();
    },
  };
}
