import { once } from 'node:events';
import { createServer, type RequestListener } from 'node:http';
import type { AddressInfo } from 'node:net';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { describeResponse } from '../../../services/page-results.ts';
import { requestLoopbackPage } from './page-request.ts';

async function ask(listener: RequestListener, timeoutMs = 60_000) {
  const server = createServer(listener).listen(0, '127.0.0.1');
  await once(server, 'listening');
  onTestFinished(() => server.close().closeAllConnections());
  const { port } = server.address() as AddressInfo;
  return requestLoopbackPage({ port, page: '/login?a=1', domain: 'shop.test', timeoutMs });
}

describe('the request of a smoke test', () => {
  it('has the headers of the proxy, and follows no redirect', async () => {
    const listener = vi.fn<RequestListener>((_, response) => response.writeHead(302, { location: '/' }).end());
    expect(await ask(listener)).toEqual({ status: 302, end: 'whole' });
    const headers = { host: 'shop.test', 'x-forwarded-host': 'shop.test', 'x-forwarded-proto': 'https' };
    expect(listener.mock.calls.map(([one]) => [one.url, one.headers])).toMatchObject([['/login?a=1', headers]]);
  });

  it.each<[string, string, RequestListener]>([
    ['no status', 'a closed connection', (_, r) => r.destroy()],
    ['a missing chunk', 'status 200 with a cut body', (_, r) => r.write('a', () => r.destroy())],
    [
      'a short body',
      'status 200 with a cut body',
      (_, r) => r.setHeader('content-length', 9).write('a', () => r.socket?.end()),
    ],
    ['a body without a length', 'status 200', (_, r) => r.socket?.end('HTTP/1.0 200 OK\n\nhello')],
    ['an event stream', 'status 200', (_, r) => r.setHeader('content-type', 'text/event-stream').flushHeaders()],
    ['a huge body', 'status 200', (_, r) => r.write(Buffer.alloc(17 << 20))],
    ['large cookies', 'status 200', (_, r) => r.setHeader('set-cookie', 'a'.repeat(32_000)).end()],
    [
      'early hints',
      'status 500',
      (_, r) => r.writeEarlyHints({ link: '</a>; rel=preload' }, () => r.writeHead(500).end()),
    ],
  ])('reads %s as "%s"', async (_, text, listener) => {
    expect(describeResponse(await ask(listener))).toBe(text);
  });

  it('ends without a response', async () => {
    expect(await ask(() => {}, 20)).toEqual({ status: null, end: 'stalled' });
  });

  it('keeps the start of an error page', async () => {
    expect((await ask((_, r) => r.writeHead(500).end('no\0 table'))).excerpt).toEqual(['body: no table']);
  });
});
