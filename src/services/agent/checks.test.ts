import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { checkHealth, loopbackAddresses, probeLoopback } from './checks.ts';

async function ask(response: string | null, path: string | null = '/healthz', timeoutMs = 5_000) {
  let request = '';
  const server = createServer((socket) => {
    socket
      .on('error', () => {})
      .on('data', (data) => {
        request += data;
        if (response !== null) socket.end(response);
      });
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => void server.close());
  const { port } = server.address() as AddressInfo;
  return { seen: await probeLoopback({ host: '127.0.0.1', port, path, timeoutMs }), request };
}

describe('a health check', () => {
  it.each([
    ['', 'HTTP/1.0 200 OK\r\n\r\n'],
    ['', 'HTTP/1.1 103 Early Hints\r\nLink: x\r\n\r\nHTTP/1.1 204\r\n\r\n'],
    ['HTTP status 500', 'HTTP/1.1 500 secret\r\n\r\nHTTP/1.1 200 OK\r\n'],
    ['HTTP status 302 (redirects are not followed)', 'HTTP/1.1 302 Found\r\nLocation: /a\r\n\r\n'],
    ['the response is not HTTP', 'secret\n'],
    ['the response is not HTTP', 'x'.repeat(1_000_000)],
    ['the connection closed without a response', ''],
  ])('reports "%s" for response %#', async (seen, response) => {
    expect((await ask(response)).seen).toBe(seen);
  });

  it('accepts a silent server over TCP, but not over HTTP', async () => {
    expect((await ask(null, null)).seen).toBe('');
    expect((await ask(null, '/', 10)).seen).toBe('no response within 0.01s');
  });

  it('encodes its path', async () => {
    expect((await ask('', '/a b\r\nü')).request).toMatch(/^GET \/a%20b%0d%0a%c3%bc HTTP/);
  });

  it('knows only loopback addresses', () => {
    expect(loopbackAddresses('localhost')).toEqual(['127.0.0.1', '::1']);
    expect(['192.0.2.1', '127.example.invalid', ''].flatMap(loopbackAddresses)).toEqual([]);
  });

  it.each([
    ['other', 'another process listens on port 3000; shop listens on 8080', true],
    ['nobody', 'nothing listens on port 3000; shop listens on 8080', false],
  ] as const)('sends nothing if the port belongs to %s', async (owner, seen, portTaken) => {
    const deps = { host: { listener: async () => ({ owner, ownPorts: [8080] }), execCheck: vi.fn() }, probe: vi.fn() };
    expect(await checkHealth(deps, { name: 'shop', health: { kind: 'tcp' }, port: 3000, ownsSocket: false })).toEqual({
      seen,
      portTaken,
    });
    expect(deps.probe).not.toHaveBeenCalled();
  });
});
