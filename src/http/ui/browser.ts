/** What a browser sends to either page, and how it gets its cookie. */
import type { IncomingMessage, ServerResponse } from 'node:http';
import { ClusterError } from '../../errors.ts';
import { loginPage } from './pages.ts';
import { send } from './site.ts';
import { cookieSeconds } from './tickets.ts';

const bodyMost = 4_096;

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
    if (text.length > bodyMost) throw new ClusterError('denied', 'the request body is too large');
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
