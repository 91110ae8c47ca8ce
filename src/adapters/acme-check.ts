/**
 * Does what a CA will do, before it counts a failure: fetches a token from every address of a domain, directly. The rules
 * are those of Let's Encrypt (letsencrypt/boulder, va/http.go and va/dns.go).
 */
import { randomBytes } from 'node:crypto';
import { Resolver } from 'node:dns/promises';
import { setMaxListeners } from 'node:events';
import { readFile } from 'node:fs/promises';
import { get } from 'node:http';
import { get as getWithTls } from 'node:https';
import { isIP } from 'node:net';
import { withSignals } from '../base/signals.ts';
import type { CheckProblem, DomainCheck } from '../ports/certificates.ts';

type Reply = { status: number; location: string | undefined; body: string } | { error: string; hasConnected: boolean };

interface Outcome {
  address: string;
  kind: 'ok' | 'wrong' | 'unknown' | 'unreachable';
  text: string;
}

const addressesMax = 64;
const answerBytesMax = 127;
const problemsMax = 5;
const redirectsMax = 10;
const redirectStatuses = [301, 302, 307, 308];
const pathCharsMax = 2_000;

const codeOf = (thrown: unknown): string => (thrown as NodeJS.ErrnoException).code ?? 'unknown error';

/**
 * Returns the DNS servers behind systemd-resolved, if `servers` lead to it. It answers from /etc/hosts and for the
 * machine's own name, and the CA sees neither. Link-local servers are left out, because Node.js drops their interface.
 */
export async function upstreamOf(servers: string[], file = '/run/systemd/resolve/resolv.conf'): Promise<string[]> {
  const text = servers.includes('127.0.0.53') ? await readFile(file, 'utf8').catch(() => '') : '';
  return [...text.matchAll(/^nameserver ([\da-f.:]+)$/gm)].map(([, address = '']) => address);
}

/** One kind of record is enough. Throws errors of node:dns. */
async function resolveAll({ domain, resolver: server }: DomainCheck, timeoutMs: number): Promise<string[]> {
  const resolver = new Resolver({ timeout: Math.ceil(timeoutMs / 3), tries: 2 });
  const servers = server === undefined ? await upstreamOf(resolver.getServers()) : [server];
  if (servers.length > 0) resolver.setServers(servers);
  const errors: unknown[] = [];
  const orNone = (thrown: unknown): string[] => {
    if (!['ENODATA', 'ENOTFOUND'].includes(codeOf(thrown))) errors.push(thrown);
    return [];
  };
  const found = await Promise.all([resolver.resolve4(domain).catch(orNone), resolver.resolve6(domain).catch(orNone)]);
  if (found.flat().length === 0 && errors.length > 0) throw errors[0];
  return found.flat().sort();
}

/** Like the CA, it accepts any certificate: the domain may have none yet, and the request has no secret. */
function fetchOnce(address: string, port: number, url: URL, signal: AbortSignal): Promise<Reply> {
  const headers = { host: url.host, accept: '*/*', 'user-agent': 'claudecluster' };
  const options = { host: address, port, path: url.pathname + url.search, headers, signal, agent: false };
  const request = url.protocol === 'http:' ? get(options) : getWithTls({ ...options, rejectUnauthorized: false });
  let hasConnected = false;
  request.on('socket', (socket) =>
    socket.once('connect', () => {
      hasConnected = true;
    }),
  );
  return new Promise<Reply>((resolve) => {
    const fail = (thrown: unknown) => resolve({ error: signal.aborted ? 'timeout' : codeOf(thrown), hasConnected });
    request.on('error', fail);
    // Without this listener, Node.js closes such a request with neither a response nor an error.
    request.on('upgrade', (_, socket) => {
      socket.destroy();
      resolve({ status: 101, location: undefined, body: '' });
    });
    request.on('response', (response) => {
      const reply = { status: response.statusCode ?? 0, location: response.headers.location, body: '' };
      let body = '';
      response.on('error', fail);
      if (reply.status !== 200) return resolve(reply);
      response.on('data', (chunk) => {
        body += chunk;
        if (body.length > answerBytesMax) resolve(reply);
      });
      response.on('end', () => resolve({ ...reply, body }));
    });
  }).finally(() => request.destroy());
}

/**
 * The answer may be from any server. So the text never quotes it, and a redirect never leads the leader away from this
 * address, for instance into its private network.
 */
async function fetchToken(address: string, check: DomainCheck, httpsPort: number, signal: AbortSignal) {
  const outcome = (kind: Outcome['kind'], text = ''): Outcome => ({ address, kind, text: `${address} ${text}` });
  const portOf = (url: URL): number => Number(url.port || (url.protocol === 'http:' ? check.port : httpsPort));
  const isAllowed = (url: URL): boolean =>
    /^https?:$/.test(url.protocol) &&
    [check.port, httpsPort].includes(portOf(url)) &&
    url.pathname.length <= pathCharsMax;
  const token = randomBytes(32).toString('base64url');
  let url = new URL(`http://${check.domain}/.well-known/acme-challenge/${token}`);
  for (let redirects = 0; redirects <= redirectsMax; redirects++) {
    const reply = await fetchOnce(address, portOf(url), url, signal);
    if ('error' in reply) {
      const kind = reply.hasConnected ? 'unknown' : 'unreachable';
      return outcome(kind, `does not answer on port ${portOf(url)} (${reply.error})`);
    }
    const { status, location, body } = reply;
    if (body.trimEnd() === `${token}.${check.thumbprint}`) return outcome('ok');
    if (location === undefined || !redirectStatuses.includes(status)) {
      const where = url.protocol === 'https:' ? ' after a redirect to HTTPS' : '';
      return outcome('wrong', `is another server, or not a host of the service (HTTP ${status}${where})`);
    }
    const target = URL.canParse(location, url.href) ? new URL(location, url) : null;
    if (target === null || !isAllowed(target)) return outcome('wrong', 'redirects to a port or URL that a CA refuses');
    if (target.hostname !== check.domain) return outcome('unknown', 'redirects to another host');
    url = target;
  }
  return outcome('wrong', `redirects more than ${redirectsMax} times`);
}

/** Returns the outcomes that the CA may get. It takes any IPv6 address, and an IPv4 address if it cannot connect. */
function decisiveOf(outcomes: Outcome[]): Outcome[] {
  const ipv4 = outcomes.filter(({ address }) => isIP(address) === 4);
  const ipv6 = outcomes.filter(({ address }) => isIP(address) === 6);
  if (ipv4.length === 0 || ipv6.length === 0) return outcomes;
  const connected = ipv6.filter(({ kind }) => kind !== 'unreachable');
  return connected.length === ipv6.length ? ipv6 : [...ipv4, ...connected];
}

/** As `CertificatePorts.checkDomain`. `timeoutMs` is for DNS, and again for the requests. */
export async function checkDomain(
  check: DomainCheck,
  ending: AbortSignal,
  { timeoutMs = 5_000, httpsPort = 443 } = {},
): Promise<CheckProblem[]> {
  if (!URL.canParse(`http://${check.domain}`)) return [{ text: 'it is not a valid host name', isCertain: true }];
  let addresses: string[];
  try {
    addresses = await resolveAll(check, timeoutMs);
  } catch (thrown) {
    return [{ text: `the DNS query failed (${codeOf(thrown)})`, isCertain: false }];
  }
  if (addresses.length === 0) return [{ text: 'it has no A or AAAA record', isCertain: true }];
  if (addresses.length > addressesMax)
    return [{ text: `it has more than ${addressesMax} addresses`, isCertain: false }];
  const outcomes = await withSignals([ending, AbortSignal.timeout(timeoutMs)], (signal) => {
    setMaxListeners(4 * addressesMax, signal);
    return Promise.all(addresses.map((address) => fetchToken(address, check, httpsPort, signal)));
  }).then(decisiveOf);
  // If one address answers, the leader's network does not explain the silence of another.
  const isCertain = outcomes.some(({ kind }) => kind === 'ok' || kind === 'wrong');
  const all = outcomes.filter(({ kind }) => kind !== 'ok').map(({ text }) => text);
  const more = all.length > problemsMax ? [`${all.length - problemsMax} more addresses fail`] : [];
  return [...all.slice(0, problemsMax), ...more].map((text) => ({ text, isCertain }));
}
