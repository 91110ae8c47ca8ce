/** Who may look at the page of `claudecluster ui`: a code that is good once becomes a cookie that is good for a day's work. */
import type { Clock } from '../../ports/clock.ts';
import { createCodes, isSame } from './codes.ts';

const cookieMs = 8 * 3_600_000;
export const cookieSeconds = cookieMs / 1_000;

export interface Visitor {
  cookie: string;
  /**
   * The CSRF token that every change requires. Another site can cause the cookie to be sent, but does not know this.
   */
  token: string;
}

export interface Tickets {
  /** A code for the fragment of a URL. */
  mint(): string;
  /** Returns null if the code is invalid. */
  redeem(code: string): Visitor | null;
  /** The user of a cookie, or null if it is unknown or expired. */
  visitor(cookie: string): Visitor | null;
}

export function createTickets(clock: Pick<Clock, 'nowMs' | 'randomId'>): Tickets {
  const codes = createCodes<true>(clock);
  let visitors: (Visitor & { untilMs: number })[] = [];
  const good = (): typeof visitors => visitors.filter(({ untilMs }) => clock.nowMs() < untilMs);
  return {
    mint: () => codes.mint(true),
    redeem(code) {
      if (codes.redeem(code) === null) return null;
      const one = { cookie: clock.randomId(32), token: clock.randomId(16), untilMs: clock.nowMs() + cookieMs };
      visitors = [...good(), one];
      return one;
    },
    visitor: (cookie) => good().find((one) => isSame(one.cookie, cookie)) ?? null,
  };
}
