/** Downloads a file over HTTP or HTTPS, through the proxy that the build's environment names. */
import { readFileSync } from 'node:fs';
import { rootCertificates } from 'node:tls';
import { basicLogin, proxyFor } from '../../base/proxy.ts';
import type { Variables } from '../../services/environment.ts';

export interface DownloadOptions {
  env: Variables;
  signal: AbortSignal;
  bytesMax: number;
}

/** The longest silence of a server. */
const idleMs = 30_000;
const redirectsMax = 5;

/** Yields the content. Throws an Error whose message has no part of the URL but its host. */
export async function* download(from: URL, { env, signal, bytesMax }: DownloadOptions): AsyncGenerator<Buffer> {
  const { Agent, ProxyAgent } = await import('undici');
  // Node.js reads the variable only when it starts.
  const tls = env.NODE_EXTRA_CA_CERTS
    ? { ca: [...rootCertificates, readFileSync(env.NODE_EXTRA_CA_CERTS, 'utf8')] }
    : {};
  const login = basicLogin(from);
  let url = from;
  for (let redirects = 0; redirects <= redirectsMax; redirects += 1) {
    const proxy = proxyFor(url, env);
    // Many proxies refuse a tunnel for plain HTTP.
    const agent =
      proxy === null
        ? new Agent({ connect: tls })
        : new ProxyAgent({ uri: proxy.href, proxyTunnel: false, requestTls: tls, proxyTls: tls });
    try {
      const { statusCode, headers, body } = await agent.request({
        method: 'GET',
        origin: url.origin,
        path: url.pathname + url.search,
        headers: {
          'user-agent': 'claudecluster',
          ...(login && url.origin === from.origin && { authorization: login }),
        },
        headersTimeout: idleMs,
        bodyTimeout: idleMs,
        signal,
      });
      body.on('error', () => {});
      if (statusCode >= 300 && statusCode < 400 && typeof headers.location === 'string') {
        const next = new URL(headers.location, url);
        if (url.protocol === 'https:' && next.protocol !== 'https:') throw new Error('a redirect away from HTTPS');
        url = next;
        continue;
      }
      if (statusCode !== 200) throw new Error(`HTTP ${statusCode}`);
      let bytes = 0;
      for await (const chunk of body as AsyncIterable<Buffer>) {
        bytes += chunk.length;
        if (bytes > bytesMax) throw new Error(`more than ${bytesMax} bytes`);
        yield chunk;
      }
      return;
    } catch (thrown) {
      const { message, code } = thrown as NodeJS.ErrnoException;
      throw new Error(`${message || code}${proxy === null ? '' : ` (through the proxy ${proxy.host})`}`);
    } finally {
      await agent.destroy();
    }
  }
  throw new Error('too many redirects');
}
