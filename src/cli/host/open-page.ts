/**
 * Logs a user in to a voter's page. The session certificate lasts eight hours and permits only what the page offers.
 */
import { randomBytes } from 'node:crypto';
import { request } from 'node:http';
import { request as requestSecurely } from 'node:https';
import { text as readText } from 'node:stream/consumers';
import { rootCertificates } from 'node:tls';
import { z } from 'zod';
import { createRequest } from '../../api/ca.ts';
import { provenVoter } from '../../api/page-proof.ts';
import { loadTls, type Tls } from '../../api/tls.ts';
import { isLoopback } from '../../base/address.ts';
import { parseAs } from '../../base/parse-as.ts';
import { type Context, withSession } from '../../client/context.ts';
import { loadClientConfig } from '../../config/client.ts';
import { ClusterError } from '../../errors.ts';

const answerMs = 10_000;
const codeSchema = z.looseObject({ code: z.string().min(1) });

/**
 * Returns a login URL that is valid once, for one minute. The server must prove that it is a voter before a key is
 * created. Throws ClusterError 'usage', 'denied' or 'unavailable'.
 */
export async function openPage(ctx: Context, configFile: string, at: string): Promise<string> {
  const page = pageOf(at);
  const own = loadTls(loadClientConfig(configFile).tls);
  return withSession(ctx, { config: configFile }, async (session) => {
    const { nodes } = await session.control.status();
    const voters = nodes.filter(({ role }) => role === 'voter').map(({ nodeId }) => nodeId);
    await checkPage(page, own, voters);
    const { csr, keyPem: key } = await createRequest();
    const { certificate } = await session.control.openSession({ csr }, { role: '', name: ctx.user, fingerprint: '' });
    const body = await ask(new URL('/session', page), own, JSON.stringify({ certificate, key }));
    const parsed = parseAs(body, codeSchema);
    if ('value' in parsed) return `${page.origin}/login#${parsed.value.code}`;
    throw new ClusterError('unavailable', `the page at ${page.origin} did not log you in`, {
      seen: body.slice(0, 200),
      next: 'see the log of that voter',
    });
  });
}

/** Throws ClusterError 'denied' unless one of these voters serves the page. */
async function checkPage(page: URL, tls: Tls, voters: readonly string[]): Promise<void> {
  const challenge = randomBytes(32).toString('hex');
  const body = await ask(new URL(`/session?challenge=${challenge}`, page), tls);
  try {
    provenVoter(body, { challenge, tls, voters, nowMs: Date.now() });
  } catch (cause) {
    throw new ClusterError(
      'denied',
      `the server at ${page.origin} did not prove that it is a voter; no session key was sent to it`,
      {
        seen: (cause as Error).message,
        wanted: 'the address in `http.listen` of a voter, or a proxy to it',
        next: 'check the address, or use `claudecluster ui` without --at',
      },
      cause,
    );
  }
}

function pageOf(at: string): URL {
  const page = URL.canParse(at) ? new URL(at) : null;
  const isLocal = page !== null && isLoopback(page.hostname.replace(/^\[|\]$/g, ''));
  if (page?.protocol === 'https:' || (page?.protocol === 'http:' && isLocal)) return page;
  throw new ClusterError('usage', `invalid address: --at ${at}`, {
    wanted: 'an https:// URL, or an http:// URL with a loopback address',
    next: 'for a voter on another host: ssh -L 7425:127.0.0.1:7425 HOST, then --at http://127.0.0.1:7425',
  });
}

/** Sends the operator's certificate, which a voter requires on non-loopback addresses. Also trusts the cluster's CA. */
function ask(url: URL, { ca, cert, key }: Tls, body?: string): Promise<string> {
  const trust = url.protocol === 'https:' ? { ca: [...rootCertificates, ca], cert, key } : {};
  const open = url.protocol === 'https:' ? requestSecurely : request;
  const method = body === undefined ? 'GET' : 'POST';
  const answer = new Promise<string>((resolve, reject) => {
    // `agent: false`: Node.js can be told to send requests of its shared agent through a proxy, and this one holds a key.
    const outgoing = open(url, { method, timeout: answerMs, agent: false, ...trust }, (response) => {
      readText(response).then(resolve, reject);
    });
    outgoing.once('timeout', () => outgoing.destroy(new Error(`no answer within ${answerMs} ms`)));
    outgoing.once('error', reject);
    outgoing.end(body);
  });
  return answer.catch((cause: unknown) => {
    const next = 'check `http.listen` on that voter; from another host: ssh -L 7425:127.0.0.1:7425 HOST';
    throw new ClusterError('unavailable', `no response from ${url.origin}`, { seen: String(cause), next }, cause);
  });
}
