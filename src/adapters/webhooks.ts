/**
 * Delivers pings, and webhooks in the Standard Webhooks format, with an id, a timestamp and signatures. In the daemon,
 * only these requests honour the proxy variables: nodes, etcd and joining hosts always connect directly.
 */
import { Webhook as Envelope } from 'standardwebhooks';
import { withoutSecrets } from '../base/address.ts';
import { basicLogin, proxyFor } from '../base/proxy.ts';
import type { Delivery, SendPing, SendWebhook, Webhook, WebhookMessage } from '../ports/webhooks.ts';

/** Deadline of the whole request, in ms. A receiver that needs longer should respond first. */
const defaultTimeoutMs = 15_000;
const gone = 410;

function headersOf({ secrets }: Webhook, { id, body, type }: WebhookMessage, now: Date): Record<string, string> {
  return {
    'content-type': type,
    'webhook-id': id,
    'webhook-timestamp': String(Math.floor(now.getTime() / 1_000)),
    'webhook-signature': secrets.map((secret) => new Envelope(secret).sign(id, now, body)).join(' '),
  };
}

/** `fetch` refuses an address with a name and a password, and repeats it in its error. */
function withoutLogin(url: string): URL {
  const address = new URL(url);
  address.username = '';
  address.password = '';
  return address;
}

/** Describes the target of a redirect by its host, without any secret in the URL. */
function redirectOf({ headers }: Response, from: string): string {
  const to = headers.get('location') ?? '';
  return to !== '' && URL.canParse(to, from) ? `, to ${withoutSecrets(new URL(to, from).href)}` : '';
}

/**
 * `fetch`, through `proxy` if there is one. undici is loaded on first use and brings its own `fetch`, because the one
 * of Node.js accepts no foreign dispatcher.
 */
async function fetchThrough(proxy: URL | null, url: URL, init: RequestInit): Promise<Response> {
  if (proxy === null) return fetch(url, init);
  const undici = await import('undici');
  // Many proxies refuse a tunnel to a port for plain HTTP: such a request goes to the proxy itself.
  const dispatcher = new undici.ProxyAgent({ uri: proxy.href, proxyTunnel: false });
  try {
    return (await undici.fetch(url, { ...(init as object), dispatcher })) as unknown as Response;
  } finally {
    // Ends when the answer was read or cancelled.
    void dispatcher.close().catch(() => undefined);
  }
}

interface Exchange {
  url: string;
  /** Default: a GET. */
  post?(): { headers: Record<string, string>; body: string };
  /** Reads a response with 2xx, and returns why it is a failure nonetheless. */
  findRefusal?(answer: Response): Promise<string | undefined>;
}

async function request(
  { url, post, findRefusal }: Exchange,
  timeoutMs: number,
  env: NodeJS.ProcessEnv,
): Promise<Delivery> {
  const over = new AbortController();
  using _timer = setTimeout(() => over.abort(), timeoutMs);
  let through = '';
  try {
    const proxy = proxyFor(new URL(url), env);
    if (proxy !== null) through = ` (through the proxy ${proxy.host})`;
    const authorization = basicLogin(new URL(url));
    const posted = post?.();
    const answer = await fetchThrough(proxy, withoutLogin(url), {
      ...(posted && { method: 'POST', body: posted.body }),
      headers: { ...(authorization !== null && { authorization }), 'user-agent': 'claudecluster', ...posted?.headers },
      // Deliver only to the configured receiver, never to an address that it names.
      redirect: 'manual',
      signal: over.signal,
    });
    const refusal = answer.ok ? await findRefusal?.(answer) : undefined;
    await answer.body?.cancel();
    if (refusal !== undefined) return { kind: 'failed', seen: refusal };
    if (answer.ok) return { kind: 'delivered' };
    if (answer.status === gone) return { kind: 'gone' };
    return { kind: 'failed', seen: `HTTP ${answer.status}${redirectOf(answer, url)}${through}` };
  } catch (thrown) {
    if (over.signal.aborted) return { kind: 'failed', seen: `no answer within ${timeoutMs / 1_000} s${through}` };
    const { cause, message } = thrown as Error;
    return { kind: 'failed', seen: `${cause instanceof Error ? cause.message || String(cause) : message}${through}` };
  }
}

/**
 * @param timeoutMs per attempt; default 15 s
 * @param env where `http_proxy`, `https_proxy` and `no_proxy` are
 */
export const createWebhookSender =
  (timeoutMs: number = defaultTimeoutMs, env: NodeJS.ProcessEnv = process.env): SendWebhook =>
  (to, payload) => {
    const post = () => ({ headers: headersOf(to, payload, new Date()), body: payload.body });
    return request({ url: to.url, post }, timeoutMs, env);
  };

/** healthchecks.io answers 200 also to a ping that it ignores, as for a mistyped URL. Only the first chunk is read. */
async function findIgnoredPing({ body }: Response): Promise<string | undefined> {
  const reader = body?.getReader();
  const first = await reader?.read();
  reader?.releaseLock();
  const [, why] = /^OK \((not found|rate limited)\)/.exec(new TextDecoder().decode(first?.value)) ?? [];
  return why && `ignored by the monitor: ${why}`;
}

/** Sends a GET, the only method that all versions of Uptime Kuma accept. Parameters as for `createWebhookSender`. */
export const createPingSender =
  (timeoutMs: number = defaultTimeoutMs, env: NodeJS.ProcessEnv = process.env): SendPing =>
  async (url) => {
    const delivery = await request({ url, findRefusal: findIgnoredPing }, timeoutMs, env);
    if (delivery.kind === 'gone') return `HTTP ${gone}`;
    return delivery.kind === 'failed' ? delivery.seen : null;
  };
