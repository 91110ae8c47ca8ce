/** Secrets that are good once, and for a minute: for the fragment of a URL, which no server and no log gets to see. */
import { timingSafeEqual } from 'node:crypto';
import type { Clock } from '../../ports/clock.ts';

const codeMs = 60_000;
/** The maximum number of unused codes. */
const codesMost = 64;

export interface Codes<T> {
  /** Creates a code that can be exchanged for `value`. */
  mint(value: T): string;
  /** Returns null if the code is used, expired or unknown. */
  redeem(code: string): T | null;
}

export const isSame = (one: string, other: string): boolean =>
  one.length === other.length && timingSafeEqual(Buffer.from(one), Buffer.from(other));

export function createCodes<T>(clock: Pick<Clock, 'nowMs' | 'randomId'>): Codes<T> {
  let codes: { code: string; value: T; untilMs: number }[] = [];
  const good = (): typeof codes => codes.filter(({ untilMs }) => clock.nowMs() < untilMs);
  return {
    mint(value) {
      const code = clock.randomId(20);
      codes = [...good(), { code, value, untilMs: clock.nowMs() + codeMs }].slice(-codesMost);
      return code;
    },
    redeem(code) {
      const found = good().find((one) => isSame(one.code, code));
      codes = codes.filter((one) => one !== found);
      return found?.value ?? null;
    },
  };
}
