/**
 * The requests of an ACME client (RFC 8555, 9773), for one domain at a time and HTTP-01. design/traffic.md says why it
 * is ours.
 */
import { createPublicKey, sign } from 'node:crypto';
import { z } from 'zod';
import { parseAs, parseOrNull } from '../base/parse-as.ts';
import { proxyFor } from '../base/proxy.ts';
import { withSignals } from '../base/signals.ts';
import { type Acme, type AcmeAccount, AcmeError } from '../ports/certificates.ts';

interface Reply {
  url: string;
  status: number;
  text: string;
  header(name: string): string | undefined;
}

const timeoutMs = 30_000;
const replyBytesMax = 1024 * 1024;
/** A CA may reject any nonce, and sends a new one with the rejection. */
const nonceTriesMax = 10;
/** The search for an unfinished order ends after this many requests. */
const searchRequestsMax = 50;

const url = z.url({ protocol: /^https$/ }).max(2_000);
const subproblemSchema = z.object({ type: z.string().default(''), detail: z.string().default('') });
const problemSchema = subproblemSchema.extend({ subproblems: z.array(subproblemSchema).default([]) });
const directorySchema = z.object({ newNonce: url, newAccount: url, newOrder: url, renewalInfo: url.optional() });
const accountSchema = z.object({ contact: z.array(z.string()).nullish(), orders: url.optional().catch(undefined) });
const orderSchema = z.object({
  status: z.string(),
  identifiers: z.array(z.object({ value: z.string() })),
  authorizations: z.array(url),
  finalize: url,
  certificate: url.optional(),
  error: problemSchema.nullish(),
});
const challengeSchema = z.object({ type: z.string(), url, status: z.string(), error: problemSchema.nullish() });
const authorizationSchema = z.object({ status: z.string(), challenges: z.array(challengeSchema) });
const time = z.string().transform(Date.parse).pipe(z.number());
const windowSchema = z.object({
  suggestedWindow: z.object({ start: time, end: time }).refine(({ start, end }) => start <= end),
});

const base64url = (value: object): string => Buffer.from(JSON.stringify(value)).toString('base64url');
const problemTypeOf = ({ text }: Reply): string => parseOrNull(text, problemSchema)?.type.split(':').at(-1) ?? '';
/** The CA could not authenticate the request, so the reply says nothing about its content. */
const isUnread = (reply: Reply): boolean => ['accountDoesNotExist', 'badNonce'].includes(problemTypeOf(reply));

/** The text reaches terminals and chats, so it is one line. It has room for the link that unpauses an account. */
function describeProblem({ type, detail, subproblems }: z.infer<typeof problemSchema>): string {
  const details = [detail, ...subproblems.map((one) => one.detail)].join(' ');
  return `${type.split(':').at(-1)}: ${details}`
    .replace(/[\p{C}\s]+/gu, ' ')
    .trim()
    .slice(0, 900);
}

/** A date is compared with the CA's clock, because the leader's may differ. */
function retryAfterOf(reply: Reply): number | null {
  const value = reply.header('retry-after') ?? '';
  const nowMs = Date.parse(reply.header('date') ?? '') || Date.now();
  const ms = /^\d+$/.test(value) ? Number(value) * 1_000 : Date.parse(value) - nowMs;
  return Number.isNaN(ms) ? null : Math.max(ms, 0);
}

/** @param lagTypes the further problems with which a lagging replica answers this request */
function succeeded(reply: Reply, lagTypes: string[] = []): Reply {
  const { status, text } = reply;
  if (status >= 200 && status < 300) return reply;
  const [problem, type] = [parseOrNull(text, problemSchema), problemTypeOf(reply)];
  const message = `${new URL(reply.url).host} answered HTTP ${status}${problem?.type ? `, ${describeProblem(problem)}` : ''}`;
  if (status === 429) throw new AcmeError('unavailable', message, retryAfterOf(reply) ?? 3_600_000, 'rateLimited');
  const mayLag = (status === 404 && type !== '') || ['accountDoesNotExist', ...lagTypes].includes(type);
  const mayPass = status >= 500 || status === 408 || type === 'badNonce';
  throw new AcmeError(mayPass ? 'unavailable' : mayLag ? 'not-found' : 'refused', message, retryAfterOf(reply), type);
}

function bodyOf<T>(reply: Reply, schema: z.ZodType<T>): T {
  const parsed = parseAs(succeeded(reply).text, schema);
  if ('value' in parsed) return parsed.value;
  throw new AcmeError('unavailable', `the answer of ${new URL(reply.url).host} is not ACME (${parsed.problem})`);
}

function locationOf(reply: Reply): string {
  const location = url.safeParse(succeeded(reply).header('location'));
  if (location.success) return location.data;
  throw new AcmeError('unavailable', `the answer of ${new URL(reply.url).host} has no https:// Location`);
}

/** Follows no redirect. undici is loaded on first use, and no connection stays open. */
async function send(
  to: string,
  body: string | null,
  ca: string | undefined,
  env: NodeJS.ProcessEnv,
  ending: AbortSignal,
) {
  const timeout = AbortSignal.timeout(timeoutMs);
  let through = '';
  try {
    const { Agent, ProxyAgent, request } = await import('undici');
    const proxy = proxyFor(new URL(to), env);
    if (proxy !== null) through = ` through the proxy ${proxy.host}`;
    const tls = ca === undefined ? {} : { ca };
    const limits = { maxResponseSize: replyBytesMax };
    const dispatcher =
      proxy === null
        ? new Agent({ connect: tls, ...limits })
        : new ProxyAgent({ uri: proxy.href, requestTls: tls, ...limits });
    const headers = { 'user-agent': 'claudecluster', ...(body && { 'content-type': 'application/jose+json' }) };
    return await withSignals([ending, timeout], async (signal): Promise<Reply> => {
      const answer = await request(to, { method: body === null ? 'GET' : 'POST', headers, body, dispatcher, signal });
      const header = (name: string): string | undefined => answer.headers[name]?.toString();
      return { url: to, status: answer.statusCode, text: await answer.body.text(), header };
    }).finally(() => dispatcher.destroy());
  } catch (thrown) {
    const { message, code } = thrown as NodeJS.ErrnoException;
    const why = timeout.aborted ? `no answer within ${timeoutMs / 1_000}s` : message || code;
    throw new AcmeError('unavailable', `cannot reach ${new URL(to).host}${through}: ${why}`);
  }
}

/** @param env where `https_proxy` and `no_proxy` are */
export function createAcme(account: AcmeAccount, signal: AbortSignal, env: NodeJS.ProcessEnv = process.env): Acme {
  const { key, email, caBundle } = account;
  const get = (to: string): Promise<Reply> => send(to, null, caBundle, env, signal);
  const readDirectory = async () => bodyOf(await get(account.directory), directorySchema);
  let nonce: string | undefined;
  let registered: Promise<{ kid: string; orders: string | undefined }> | null = null;

  const takeNonce = async (): Promise<string | undefined> => {
    const known = nonce;
    nonce = undefined;
    return known ?? succeeded(await get((await readDirectory()).newNonce)).header('replay-nonce');
  };

  /** A null payload reads the resource. */
  const postAs = async (signer: object, to: string, value: object | null): Promise<Reply> => {
    for (let tries = 1; ; tries++) {
      const header = base64url({ alg: 'ES256', nonce: await takeNonce(), url: to, ...signer });
      const payload = value === null ? '' : base64url(value);
      const signature = sign('sha256', Buffer.from(`${header}.${payload}`), { key, dsaEncoding: 'ieee-p1363' });
      const body = JSON.stringify({ protected: header, payload, signature: signature.toString('base64url') });
      const reply = await send(to, body, caBundle, env, signal);
      nonce = reply.header('replay-nonce');
      if (reply.status !== 400 || problemTypeOf(reply) !== 'badNonce' || tries === nonceTriesMax) return reply;
    }
  };

  /** For a key that it knows, the CA returns the existing account. */
  const register = async () => {
    const jwk = createPublicKey(key).export({ format: 'jwk' });
    const contact = email === undefined ? [] : [`mailto:${email}`];
    const { newAccount } = await readDirectory();
    const create = (fields: object) => postAs({ jwk }, newAccount, { termsOfServiceAgreed: true, ...fields });
    // An address that the CA does not take must not stop an order, for a new account or an existing one.
    const first = await create({ contact });
    const reply = problemTypeOf(first) === 'invalidContact' ? await create({ contact: [] }) : first;
    const [kid, known] = [locationOf(reply), bodyOf(reply, accountSchema)];
    if (reply.status === 200 && String(known.contact ?? []) !== String(contact))
      await postAs({ kid }, kid, { contact });
    return { kid, orders: known.orders };
  };

  const registration = () => {
    registered ??= register().catch((thrown: unknown) => {
      registered = null;
      throw thrown;
    });
    return registered;
  };

  const post = async (to: string, value: object | null = null): Promise<Reply> => {
    const reply = await postAs({ kid: (await registration()).kid }, to, value);
    if (reply.status >= 400 && problemTypeOf(reply) === 'accountDoesNotExist') registered = null;
    return reply;
  };

  return {
    async createOrder(domain, replaces) {
      const { newOrder, renewalInfo } = await readDirectory();
      const identifiers = [{ type: 'dns', value: domain }];
      if (replaces !== null && renewalInfo !== undefined) {
        const reply = await post(newOrder, { identifiers, replaces });
        // The CA refuses `replaces` for a certificate of another account, or one that an order has replaced already.
        if (isUnread(reply) || ![400, 403, 404, 409].includes(reply.status)) return locationOf(reply);
      }
      return locationOf(await post(newOrder, { identifiers }));
    },

    // Let's Encrypt has no list, but answers a repeated `createOrder` with the unfinished order.
    async findOrder(domain) {
      let page = (await registration()).orders;
      for (let requests = 1; page !== undefined && requests < searchRequestsMax; requests++) {
        const reply = await post(page);
        const listed = parseOrNull(reply.text, z.object({ orders: z.array(url) }))?.orders ?? [];
        for (const one of listed.toReversed().slice(0, searchRequestsMax - requests)) {
          requests++;
          const order = parseOrNull((await post(one)).text, orderSchema);
          const isOpen = order?.status === 'pending' || order?.status === 'ready';
          if (isOpen && String(order.identifiers.map(({ value }) => value)) === domain) return one;
        }
        page = /<(https:[^>]+)>;\s*rel="next"/.exec(reply.header('link') ?? '')?.[1];
      }
      return null;
    },

    async readOrder(orderUrl) {
      const reply = await post(orderUrl);
      const { status, authorizations, finalize, certificate, error } = bodyOf(reply, orderSchema);
      if (status === 'ready') return { next: 'finalize', url: finalize };
      if (status === 'valid' && certificate !== undefined) return { next: 'download', url: certificate };
      const [first] = authorizations;
      if (status === 'processing' || first === undefined) return { next: 'wait', retryAfterMs: retryAfterOf(reply) };

      const second = await post(first);
      const authorization = bodyOf(second, authorizationSchema);
      const challenge = authorization.challenges.find(({ type }) => type === 'http-01');
      if (status !== 'pending' || !['pending', 'valid'].includes(authorization.status)) {
        const problem = challenge?.error ?? error;
        const message = `the CA ended the order: ${problem ? describeProblem(problem) : 'it has expired'}`;
        // The reason is in the authorization, which may come from an older replica than the order.
        const mayLag = !problem && authorization.status === 'pending';
        throw new AcmeError(mayLag ? 'not-found' : 'refused', message, null, problem?.type.split(':').at(-1));
      }
      if (authorization.status === 'valid') return { next: 'wait', retryAfterMs: null };
      if (challenge === undefined) throw new AcmeError('refused', 'the CA offers no HTTP-01 challenge');
      if (challenge.status === 'pending')
        return { next: 'answer', url: challenge.url, retryAfterMs: retryAfterOf(second) };
      return { next: 'wait', retryAfterMs: retryAfterOf(second) };
    },

    async answer(to) {
      const reply = await post(to, {});
      // CAs refuse a second answer, as after a change of the leader. The order shows whether the challenge has failed.
      if (isUnread(reply) || ![400, 409].includes(reply.status)) succeeded(reply);
    },

    async finalize(to, csr) {
      const der = Buffer.from(csr.replace(/-----[A-Z ]+-----/g, ''), 'base64');
      const reply = await post(to, { csr: der.toString('base64url') });
      // Let's Encrypt reads the order and then its authorization again, and either may still look pending.
      return retryAfterOf(succeeded(reply, ['orderNotReady', 'unauthorized']));
    },

    download: async (to) => succeeded(await post(to)).text,

    async renewalWindow(renewalId) {
      const { renewalInfo } = await readDirectory();
      if (renewalInfo === undefined) return null;
      const reply = await get(`${renewalInfo.replace(/\/$/, '')}/${renewalId}`);
      const { start, end } = bodyOf(reply, windowSchema).suggestedWindow;
      return { startMs: start, endMs: end, retryAfterMs: retryAfterOf(reply) };
    },
  };
}
