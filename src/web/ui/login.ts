/**
 * Login to the page. A code is valid once, for a minute, and travels in the URL fragment, which no server or log sees.
 * The browser posts it and receives a cookie that is valid for eight hours.
 */
import { timingSafeEqual } from 'node:crypto';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { ClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import { loginPage } from './pages.ts';
import { send } from './site.ts';

const codeMs = 60_000;
/** The maximum number of unused codes. */
const maxCodes = 64;

export interface LoginCodes<T> {
  /** Creates a code that can be exchanged for `value`. */
  mint(value: T): string;
  /** Returns null if the code is used, expired or unknown. */
  redeem(code: string): T | null;
}

export const isSameSecret = (one: string, other: string): boolean =>
  one.length === other.length && timingSafeEqual(Buffer.from(one), Buffer.from(other));

export function createLoginCodes<T>(clock: Pick<Clock, 'nowMs' | 'randomId'>): LoginCodes<T> {
  let codes: { code: string; value: T; untilMs: number }[] = [];
  const good = (): typeof codes => codes.filter(({ untilMs }) => clock.nowMs() < untilMs);
  return {
    mint(value) {
      const code = clock.randomId(20);
      codes = [...good(), { code, value, untilMs: clock.nowMs() + codeMs }].slice(-maxCodes);
      return code;
    },
    redeem(code) {
      const found = good().find((one) => isSameSecret(one.code, code));
      codes = codes.filter((one) => one !== found);
      return found?.value ?? null;
    },
  };
}

const cookieMs = 8 * 3_600_000;
export const cookieSeconds = cookieMs / 1_000;

export interface Visitor {
  cookie: string;
  /**
   * The CSRF token that every change requires. Another site can cause the cookie to be sent, but does not know this.
   */
  token: string;
}

export interface LocalLogins {
  /** A code for the fragment of a URL. */
  mint(): string;
  /** Returns null if the code is invalid. */
  redeem(code: string): Visitor | null;
  /** The user of a cookie, or null if it is unknown or expired. */
  visitor(cookie: string): Visitor | null;
}

export function createLocalLogins(clock: Pick<Clock, 'nowMs' | 'randomId'>): LocalLogins {
  const codes = createLoginCodes<true>(clock);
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
    visitor: (cookie) => good().find((one) => isSameSecret(one.cookie, cookie)) ?? null,
  };
}

const maxBodyLength = 4_096;

/** The value of a cookie, or '' if it is absent. */
export function cookieOf({ headers }: IncomingMessage, cookie: string): string {
  const all = (headers.cookie ?? '').split(';').map((one) => one.trim().split('='));
  return all.find(([name]) => name === cookie)?.[1] ?? '';
}

/** Reads the body. Throws ClusterError 'denied' if it is larger than any form of the page. */
export async function bodyOf(request: IncomingMessage): Promise<string> {
  let text = '';
  for await (const chunk of request) {
    text += chunk;
    if (text.length > maxBodyLength) throw new ClusterError('denied', 'the request body is too large');
  }
  return text;
}

/** @param value the new cookie; '' logs out, and null rejects an invalid login code */
export function sendCookie(response: ServerResponse, name: string, value: string | null, again: string): void {
  if (value === null) {
    send(response, 403, 'text/html', loginPage(`This code was already used or has expired. ${again}`));
    return;
  }
  const seconds = value === '' ? 0 : cookieSeconds;
  // SameSite=Lax lets links from other sites work. Changes also require the page's CSRF token.
  // Behind an HTTPS proxy the cookie is Secure, so that it is never sent over plain HTTP.
  const secure = response.req.headers['x-forwarded-proto'] === 'https' ? '; Secure' : '';
  const cookie = `${name}=${value}; HttpOnly; SameSite=Lax; Path=/; Max-Age=${seconds}${secure}`;
  send(response, 303, 'text/plain', '', { location: '/', 'set-cookie': cookie });
}
