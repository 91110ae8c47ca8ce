import { setTimeout as sleep } from 'node:timers/promises';
import { patience } from './patience.ts';

/** Monotonic milliseconds of this boot, with fractions: comparable between the processes of one machine. */
export const nowMs = (): number => Number(process.hrtime.bigint()) / 1e6;

/**
 * Polls `condition` every `everyMs` (default 50) and returns its first result other than undefined, null or false.
 * Throws after `timeoutMs` (times `patience`) with `what` and the last error of `condition`.
 */
export async function waitFor<T>(
  what: string,
  condition: () => T | undefined | null | false | Promise<T | undefined | null | false>,
  options: { timeoutMs: number; everyMs?: number },
): Promise<T> {
  const timeoutMs = options.timeoutMs * patience;
  const until = nowMs() + timeoutMs;
  let last: unknown;
  for (;;) {
    try {
      const seen = await condition();
      if (seen !== undefined && seen !== null && seen !== false) return seen;
      last = undefined;
    } catch (thrown) {
      last = thrown;
    }
    if (nowMs() >= until) throw new Error(`waited ${timeoutMs} ms for ${what}`, { cause: last });
    await sleep(options.everyMs ?? 50);
  }
}
