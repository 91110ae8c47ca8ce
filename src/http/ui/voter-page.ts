/**
 * The page that a voter serves. A user logs in with an eight-hour certificate (`claudecluster ui --at`), which becomes
 * the cookie. Requests to the cluster use that certificate, so the voter adds none of its own permissions.
 */
import { createHash } from 'node:crypto';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { z } from 'zod';
import { parseAs } from '../../base/parse-as.ts';
import { ClusterError } from '../../errors.ts';
import { peerOf } from '../../grpc/newcomers.ts';
import { challengePattern, provePage } from '../../grpc/page-proof.ts';
import type { Revoked } from '../../grpc/revoked.ts';
import type { Tls } from '../../grpc/tls.ts';
import type { Clock } from '../../ports/clock.ts';
import { bodyOf, cookieOf, sendCookie } from './browser.ts';
import { createCodes } from './codes.ts';
import { createKeptSites, type OwnSite } from './kept-sites.ts';
import { loginPage } from './pages.ts';
import { cookieFor, openSession, type PageSession } from './session-cookie.ts';
import { createSharedLives } from './shared-lives.ts';
import { type Asks, createSite, guardHeaders, send, sendAsset, sendProblem } from './site.ts';

export interface VoterPageDeps {
  clock: Clock;
  /** This node's credentials. */
  tls: Tls;
  revoked: Pick<Revoked, 'refusal'>;
  /** Connects to the cluster with a user's certificate. */
  connect(tls: Tls): Asks & { close(): void };
  /** Reports a failed login. `peer` is address:port. */
  refused(peer: string, why: string): void;
  /** The connection and display name for anonymous users, or null if a login is required. */
  anybody: { asks: Asks; who: string } | null;
}

export interface VoterPage {
  /** Never rejects. */
  answer(request: IncomingMessage, response: ServerResponse): Promise<void>;
  close(): void;
}

const sessionSchema = z.strictObject({ certificate: z.string(), key: z.string() });
const howTo =
  'To log in, run `claudecluster ui --at` with the address of this page on a machine that has your certificate.';

export function createVoterPage({ clock, tls, revoked, connect, refused, anybody }: VoterPageDeps): VoterPage {
  const codes = createCodes<string>(clock);
  const sites = createKeptSites();
  const lives = createSharedLives(clock);
  const cookieName = `claudecluster-${tls.identity.clusterId}`;
  const sessionBy = (cookie: string): PageSession | null => openSession(cookie, { tls, revoked, clock });

  const siteFor = (session: PageSession) => (): OwnSite => {
    const asks = connect(session.tls);
    const { role, name } = session.tls.identity;
    const { live, leave } = lives.join(role, asks.control);
    const isOver = (): boolean => !session.isGood();
    const site = createSite(asks, clock, { who: `${role}/${name}`, mayLeave: true, begins: false, isOver, live });
    const close = (): void => {
      leave();
      asks.close();
    };
    return { site, close };
  };

  /** Exchanges the session from `claudecluster ui --at` for a login code. Returns null if the session is invalid. */
  const admit = (body: string): string | null => {
    const parsed = parseAs(body, sessionSchema);
    const cookie = 'value' in parsed ? cookieFor(parsed.value) : '';
    return sessionBy(cookie) === null ? null : codes.mint(cookie);
  };

  const serve = async (request: IncomingMessage, response: ServerResponse): Promise<void> => {
    const { pathname: path, searchParams } = new URL(request.url ?? '/', 'http://localhost');
    if (sendAsset(path, response)) return;
    const cookie = cookieOf(request, cookieName);
    const body = request.method === 'POST' ? await bodyOf(request) : null;
    if (body !== null) {
      // Browsers mark cross-site posts with this header.
      const from = request.headers['sec-fetch-site'] ?? 'same-origin';
      if (from !== 'same-origin') throw new ClusterError('denied', 'the request did not come from this page');
      if (path === '/session') {
        const code = admit(body);
        if (code === null) refused(peerOf(request.socket), 'not a valid session for this cluster');
        return code === null
          ? send(response, 403, 'text/plain', 'not a valid session for this cluster\n')
          : send(response, 200, 'application/json', JSON.stringify({ code }));
      }
    }
    const form = body === null ? null : new URLSearchParams(body);
    if (path === '/login' && form !== null) {
      const opened = codes.redeem(form.get('code') ?? '');
      if (opened === null) refused(peerOf(request.socket), 'used, expired or unknown login code');
      return sendCookie(response, cookieName, opened, howTo);
    }
    const challenge = searchParams.get('challenge') ?? '';
    if (path === '/session' && form === null && challengePattern.test(challenge)) {
      return send(response, 200, 'application/json', provePage(tls, challenge));
    }
    if (path === '/login') return send(response, 200, 'text/html', loginPage(howTo));
    const session = sessionBy(cookie);
    if (path === '/logout' && form !== null) {
      sites.end(cookie);
      return sendCookie(response, cookieName, '', '');
    }
    if (session !== null) {
      const { role } = session.tls.identity;
      const token = role === 'viewer' ? null : createHash('sha256').update(`form ${cookie}`).digest('base64url');
      return sites.use(cookie, siteFor(session), response).answer({ path, form, token }, response);
    }
    if (cookie !== '') sites.end(cookie);
    if (anybody === null || form !== null) {
      return send(response, path === '/' && form === null ? 200 : 403, 'text/html', loginPage(howTo));
    }
    const { asks, who } = anybody;
    const make = (): OwnSite => ({ site: createSite(asks, clock, { who }), close: () => undefined });
    return sites.use('', make, response).answer({ path, form: null, token: null }, response);
  };

  return {
    async answer(request, response) {
      guardHeaders(response);
      await serve(request, response).catch((thrown: unknown) => sendProblem(response, thrown));
    },
    close: sites.close,
  };
}
