/**
 * Delivers webhooks in the Standard Webhooks format, with an id, a timestamp and signatures. In the daemon, only these
 * requests honour the proxy variables: nodes, etcd and joining hosts always connect directly.
 */
import { Webhook as Envelope } from 'standardwebhooks';
import { withoutSecrets } from '../base/address.ts';
import { basicLogin, proxyFor } from '../base/proxy.ts';
import type { Delivery, SendWebhook, Webhook, WebhookMessage } from '../ports/webhooks.ts';

/** Deadline of the whole request, in ms. A receiver that needs longer should respond first. */
const defaultTimeoutMs = 15_000;
const gone = 410;

function headersOf({ url, secrets }: Webhook, { id, body, type }: WebhookMessage, now: Date): Record<string, string> {
  const authorization = basicLogin(new URL(url));
  return {
    ...(authorization === null ? {} : { authorization }),
    'content-type': type,
    'user-agent': 'claudecluster',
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

/**
 * @param timeoutMs per attempt; default 15 s
 * @param env where `http_proxy`, `https_proxy` and `no_proxy` are
 */
export const createWebhookSender =
  (timeoutMs: number = defaultTimeoutMs, env: NodeJS.ProcessEnv = process.env): SendWebhook =>
  async (to, payload): Promise<Delivery> => {
    const over = new AbortController();
    const timer = setTimeout(() => over.abort(), timeoutMs);
    let through = '';
    try {
      const proxy = proxyFor(new URL(to.url), env);
      if (proxy !== null) through = ` (through the proxy ${proxy.host})`;
      const answer = await fetchThrough(proxy, withoutLogin(to.url), {
        method: 'POST',
        headers: headersOf(to, payload, new Date()),
        body: payload.body,
        // Deliver only to the configured receiver, never to an address that it names.
        redirect: 'manual',
        signal: over.signal,
      });
      await answer.body?.cancel();
      if (answer.ok) return { kind: 'delivered' };
      if (answer.status === gone) return { kind: 'gone' };
      return { kind: 'failed', seen: `HTTP ${answer.status}${redirectOf(answer, to.url)}${through}` };
    } catch (thrown) {
      if (over.signal.aborted) return { kind: 'failed', seen: `no answer within ${timeoutMs / 1_000} s${through}` };
      const { cause, message } = thrown as Error;
      return { kind: 'failed', seen: `${cause instanceof Error ? cause.message || String(cause) : message}${through}` };
    } finally {
      clearTimeout(timer);
    }
  };
