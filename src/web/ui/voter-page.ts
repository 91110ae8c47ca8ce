/**
 * The page that a voter serves. A user logs in with an eight-hour certificate (`claudecluster ui --at`), which becomes
 * the cookie. Requests to the cluster use that certificate, so the voter adds none of its own permissions. Each user's
 * site is cached while the user has requests open, and for a short time afterwards.
 */
import { createHash } from 'node:crypto';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { z } from 'zod';
import { challengePattern, provePage } from '../../api/page-proof.ts';
import { peerOf } from '../../api/pending-handshakes.ts';
import type { Revoked } from '../../api/revoked.ts';
import type { Tls } from '../../api/tls.ts';
import { parseAs } from '../../base/parse-as.ts';
import { ClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import { createSharedFeeds } from './live-feed.ts';
import { bodyOf, cookieOf, createLoginCodes, sendCookie } from './login.ts';
import { loginPage } from './pages.ts';
import { cookieFor, openSession, type PageSession } from './session-cookie.ts';
import { createSite, type PageClient, type Site, send, sendAsset, sendProblem, setSecurityHeaders } from './site.ts';

export interface VoterPageDeps {
  clock: Clock;
  /** This node's credentials. */
  tls: Tls;
  revoked: Pick<Revoked, 'refusal'>;
  /** Connects to the cluster with a user's certificate. */
  connect(tls: Tls): PageClient & { close(): void };
  /** Reports a failed login. `peer` is address:port. */
  refused(peer: string, why: string): void;
  /** The connection and display name for anonymous users, or null if a login is required. */
  anonymous: { client: PageClient; who: string } | null;
}

export interface VoterPage {
  /** Never rejects. */
  answer(request: IncomingMessage, response: ServerResponse): Promise<void>;
  close(): void;
}

const sessionSchema = z.strictObject({ certificate: z.string(), key: z.string() });
const loginHelp =
  'To log in, run `claudecluster ui --at` with the address of this page on a machine that has your certificate.';

export function createVoterPage({ clock, tls, revoked, connect, refused, anonymous }: VoterPageDeps): VoterPage {
  const codes = createLoginCodes<string>(clock);
  const sites = createSiteCache();
  const feeds = createSharedFeeds(clock);
  const cookieName = `claudecluster-${tls.identity.clusterId}`;
  const sessionBy = (cookie: string): PageSession | null => openSession(cookie, { tls, revoked, clock });

  const siteFor = (session: PageSession) => (): UserSite => {
    const client = connect(session.tls);
    const { role, name } = session.tls.identity;
    const { live, leave } = feeds.join(role, client);
    const isOver = (): boolean => !session.isValid();
    const site = createSite(client, clock, { who: `${role}/${name}`, mayLeave: true, isOver, live });
    const close = (): void => {
      leave();
      client.close();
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
      return sendCookie(response, cookieName, opened, loginHelp);
    }
    const challenge = searchParams.get('challenge') ?? '';
    if (path === '/session' && form === null && challengePattern.test(challenge)) {
      return send(response, 200, 'application/json', provePage(tls, challenge));
    }
    if (path === '/login') return send(response, 200, 'text/html', loginPage(loginHelp));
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
    if (anonymous === null || form !== null) {
      return send(response, path === '/' && form === null ? 200 : 403, 'text/html', loginPage(loginHelp));
    }
    const { client, who } = anonymous;
    const make = (): UserSite => ({ site: createSite(client, clock, { who }), close: () => undefined });
    return sites.use('', make, response).answer({ path, form: null, token: null }, response);
  };

  return {
    async answer(request, response) {
      setSecurityHeaders(response);
      await serve(request, response).catch((thrown: unknown) => sendProblem(response, thrown));
    },
    close: sites.close,
  };
}

/** How long a site stays after its last response. */
const idleMs = 60_000;
/** The number is limited, because each site has its own connection to the cluster. */
const maxSites = 64;

export interface UserSite {
  site: Site;
  close(): void;
}

interface CachedSite extends UserSite {
  /** The number of open responses. */
  open: number;
  ending: AbortController;
  rest?: NodeJS.Timeout;
}

export interface SiteCache {
  /** Gets or creates the site for `key`, for one response. Throws ClusterError 'unavailable' if the cache is full. */
  use(key: string, make: () => UserSite, response: ServerResponse): Site;
  end(key: string): void;
  close(): void;
}

export function createSiteCache(): SiteCache {
  const all = new Map<string, CachedSite>();
  const end = (key: string): void => {
    const entry = all.get(key);
    if (entry === undefined) return;
    all.delete(key);
    clearTimeout(entry.rest);
    entry.ending.abort();
    entry.close();
  };
  const add = (key: string, make: () => UserSite): CachedSite => {
    if (all.size >= maxSites) {
      throw new ClusterError('unavailable', 'too many users have this page open', {
        next: 'use the page of another voter',
      });
    }
    const entry = { ...make(), open: 0, ending: new AbortController() };
    void entry.site.run(entry.ending.signal);
    all.set(key, entry);
    return entry;
  };
  return {
    use(key, make, response) {
      const entry = all.get(key) ?? add(key, make);
      entry.open += 1;
      clearTimeout(entry.rest);
      response.once('close', () => {
        entry.open -= 1;
        if (entry.open === 0) entry.rest = setTimeout(() => end(key), idleMs).unref();
      });
      return entry.site;
    },
    end,
    close: () => [...all.keys()].forEach(end),
  };
}
