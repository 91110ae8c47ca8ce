/**
 * Serves the page on loopback for `claudecluster ui`. All requests to the cluster use the certificate of the user who
 * ran the command, and the cluster authorises them as usual.
 */

import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import { hostAndPort, listenAt } from '../../base/address.ts';
import type { Session } from '../../client/session.ts';
import type { Clock } from '../../ports/clock.ts';
import { bodyOf, cookieOf, createLocalLogins, sendCookie } from './login.ts';
import { loginPage } from './pages.ts';
import { createSite, send, sendAsset, sendProblem, setSecurityHeaders } from './site.ts';

export interface UiOptions {
  /** The port on 127.0.0.1; 0 picks a free one. */
  port: number;
  /** The identity from the certificate, such as "operator/ann". */
  who: string;
  /** Whether the user may control updates. The cluster checks this too. */
  mayControl: boolean;
}

export interface Ui {
  /** Returns a login URL that works once, within a minute. */
  url(): string;
  close(): void;
}

/** Throws ClusterError 'unavailable' when the port is taken. */
export async function serveUi(session: Session, clock: Clock, { port, who, mayControl }: UiOptions): Promise<Ui> {
  const logins = createLocalLogins(clock);
  const site = createSite(session, clock, { who, local: session });
  const ending = new AbortController();
  let address = '';
  /** Browsers separate cookies by host, not by port, so each page uses its own cookie name. */
  let cookieName = '';

  const serve = async (request: IncomingMessage, response: ServerResponse): Promise<void> => {
    const { pathname: path } = new URL(request.url ?? '/', 'http://localhost');
    // Rejecting other host names prevents DNS rebinding.
    if (request.headers.host !== address)
      return send(response, 421, 'text/plain', `invalid Host header: use http://${address}\n`);
    if (sendAsset(path, response)) return;
    const form = request.method === 'POST' ? new URLSearchParams(await bodyOf(request)) : null;
    if (path === '/login' && form !== null) {
      const fresh = logins.redeem(form.get('code') ?? '');
      return sendCookie(response, cookieName, fresh?.cookie ?? null, 'Run `claudecluster ui` again.');
    }
    const visitor = logins.visitor(cookieOf(request, cookieName));
    if (visitor === null) return send(response, path === '/' ? 200 : 403, 'text/html', loginPage(''));
    await site.answer({ path, form, token: mayControl ? visitor.token : null }, response);
  };

  const server = createServer((request, response) => {
    setSecurityHeaders(response);
    serve(request, response).catch((thrown: unknown) => sendProblem(response, thrown));
  });
  address = `127.0.0.1:${await listenAt(server, `127.0.0.1:${port}`, 'choose another port with --port NUMBER')}`;
  cookieName = `claudecluster-${hostAndPort(address).port}`;
  void site.run(ending.signal);
  return {
    url: () => `http://${address}/#${logins.mint()}`,
    close: () => {
      ending.abort();
      server.close();
      server.closeIdleConnections();
      clock.sleep(500).then(() => server.closeAllConnections());
    },
  };
}
