import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { jumpingClock } from '../../../../test/support/jumping-clock.ts';
import type { ServiceSpec } from '../../../ports/services.ts';
import { checkHealth, healthOf } from './checks.ts';
import { noChecks, provedMs, recordCheck, recordGap } from './instance-status.ts';
import { failedCheck, loopbackAddresses, passedCheck, probeLoopback } from './probe.ts';

async function ask(response: string | null, path: string | null = '/healthz', timeoutMs = 5_000, headers = {}) {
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
  const excerpt: string[] = [];
  const onExcerpt = (lines: string[]) => excerpt.push(...lines);
  const { seen, cause } = await probeLoopback({ host: '127.0.0.1', port, path, timeoutMs, headers, onExcerpt });
  return { seen: seen.replace(String(port), 'PORT'), cause, request, excerpt };
}

describe('a health check', () => {
  it.each([
    ['', 'HTTP/1.0 200 OK\r\n\r\n'],
    ['', 'HTTP/1.1 103 Early Hints\r\nLink: x\r\n\r\nHTTP/1.1 204\r\n\r\n'],
    ['HTTP status 500 for Host 127.0.0.1:PORT', 'HTTP/1.1 500 secret\r\n\r\nHTTP/1.1 200 OK\r\n'],
    ['the response is not HTTP', 'secret\n'],
    ['the response is not HTTP', 'x'.repeat(1_000_000)],
    ['the connection closed without a response', ''],
  ])('reports "%s" for response %#', async (seen, response) => {
    expect((await ask(response)).seen).toBe(seen);
  });

  it.each([
    [301, 'redirects are not followed'],
    [400, 'set health.host to a name'],
    [403, 'health.headers'],
  ])('names the Host and the remedy for status %i, and nothing of the response', async (status, remedy) => {
    const response = `HTTP/1.1 ${status} secret\r\nlocation: /secret\r\n\r\nsecret`;
    const { seen, cause, excerpt } = await ask(response, '/', 5_000, { Host: 'shop.example.com' });
    expect(seen).toMatch(new RegExp(`^HTTP status ${status} for Host shop.example.com; .*${remedy}`));
    expect(cause).toBe(status);
    expect(seen).not.toContain('secret');
    expect(excerpt).toEqual(['Location: /secret', 'body: secret']);
  });

  it.each([
    ['body: hunter2', 'Transfer-Encoding: chunked\r\n\r\n3\r\nhun\r\n4;x=y\r\nter2\r\n0\r\n\r\n'],
    ['body: ü[31m', '\r\nü\x1b[31m'],
    [`body: ${'x'.repeat(800)}…`, `\r\n${'x'.repeat(1_000_000)}`],
  ])('passes on the start of body %#', async (line, rest) => {
    expect((await ask(`HTTP/1.1 500 Oops\r\n${rest}`)).excerpt).toEqual([line]);
  });

  it.each([
    [1, undefined, /Connection: close\r\n\r\n$/],
    [2, undefined, /\r\nX-Forwarded-Proto: https\r\n/],
    [2, { host: 'a.example', 'x-forwarded-proto': '' }, /1\r\nhost: a.example\r\nUser-Agent[^X]*$/],
  ])('of format %i with the headers %j sends %s', async (v, given, request) => {
    const health = healthOf({ v, health: { kind: 'http', headers: given } } as unknown as ServiceSpec);
    expect((await ask('', '/', 5_000, 'headers' in health ? health.headers : {})).request).toMatch(request);
  });

  it('accepts a silent server over TCP, but not over HTTP', async () => {
    expect((await ask(null, null)).seen).toBe('');
    expect(await ask(null, '/', 10)).toMatchObject({ seen: 'no response within 0.01s', cause: 'timeout' });
  });

  it('encodes its path', async () => {
    expect((await ask('', '/a b\r\nü')).request).toMatch(/^GET \/a%20b%0d%0a%c3%bc HTTP/);
  });

  it('knows only loopback addresses', () => {
    expect(loopbackAddresses('localhost')).toEqual(['127.0.0.1', '::1']);
    expect(['192.0.2.1', '127.example.invalid', ''].flatMap(loopbackAddresses)).toEqual([]);
  });

  it.each([
    ['other', 'another process listens on port 3000; shop listens on 8080', true, undefined],
    ['nobody', 'nothing listens on port 3000; shop listens on 8080', false, 'refused'],
  ] as const)('sends nothing if the port belongs to %s', async (owner, seen, portTaken, cause) => {
    const deps = { host: { listener: async () => ({ owner, ownPorts: [8080] }), execCheck: vi.fn() }, probe: vi.fn() };
    expect(await checkHealth(deps, { name: 'shop', health: { kind: 'tcp' }, port: 3000, ownsSocket: false })).toEqual({
      passed: false,
      seen,
      portTaken,
      cause,
      silentPort: cause && { port: 3000, others: [8080] },
    });
    expect(deps.probe).not.toHaveBeenCalled();
  });
});

it('behind the proxy, a check on another port tries only the address that the proxy checks', async () => {
  const asked: object[] = [];
  const probe = async (request: object) => {
    asked.push(request);
    return passedCheck;
  };
  const health = { kind: 'http', host: '127.0.0.1', port: 9000, path: '/up' } as const;
  await checkHealth(
    { host: {} as never, probe },
    { name: 'shop', health, port: 80, ownsSocket: true, isProxied: true },
  );
  expect(asked).toMatchObject([80, 9000].map((port) => ({ port, isExact: true })));
});

describe('a stall of the daemon', () => {
  it('repeats the `exec` check whose response it has missed', async () => {
    const clock = jumpingClock();
    const late = () => clock.sleep(35_000).then(() => Promise.reject(new Error('no answer')));
    const host = {
      listener: vi.fn(),
      execCheck: vi.fn().mockImplementationOnce(late).mockResolvedValue({ failure: '' }),
    };
    const health = { kind: 'exec' } as ServiceSpec['health'];
    const request = { name: 'shop', health, port: null, ownsSocket: false };
    expect(await checkHealth({ host, clock, probe: vi.fn() }, request)).toMatchObject({ passed: true });
  });

  it.each([
    ['pauses the soak', 35_000, passedCheck, 201_000],
    ['restarts the soak if it lasts for over a minute', 61_000, passedCheck, 1_000],
    ['keeps nothing of the soak if the next check fails', 35_000, failedCheck('HTTP status 500'), 0],
  ])('%s', (_, gapMs, outcome, wantedMs) => {
    const checks = noChecks('a');
    for (const atMs of [0, 200_000]) recordCheck(checks, passedCheck, atMs);
    recordGap(checks, gapMs);
    expect(provedMs(checks)).toBe(0);
    recordCheck(checks, outcome, 200_000 + gapMs);
    recordCheck(checks, passedCheck, 201_000 + gapMs);
    expect(provedMs(checks)).toBe(wantedMs);
  });
});

describe('the check of an image with its own network', () => {
  const [anywhere, loopback] = ['00000000', '0100007F'];
  const request = { name: 'blog', health: { kind: 'tcp' as const }, port: 8080, ownsSocket: true };
  const host = {
    listener: async () => ({ owner: 'service' as const, ownPorts: [8080] }),
    execCheck: async () => ({ failure: '' }),
  };

  it.each([
    [[[anywhere, 80]], true, ''],
    [[[loopback, 80]], false, ''],
    [[[loopback, 80]], true, 'blog listens on port 80 only on its own loopback; listen on 0.0.0.0'],
    [[[loopback, 3306]], true, 'nothing listens on port 80'],
    [
      [
        [loopback, 9000],
        [anywhere, 3000],
        [loopback, 3306],
      ],
      false,
      'nothing listens on port 80; blog listens on 3000, 9000',
    ],
  ] as const)("does not trust the host's port, which accepts (case %#)", async (sockets, isPublished, seen) => {
    const innerListeners = () => sockets.map(([address, port]) => ({ address, port, uid: 1, inode: '1' }));
    const checker = { host: { ...host, innerListeners }, probe: async () => passedCheck };
    const inner = { port: 80, isPublished, foreign: [3306] };
    expect((await checkHealth(checker, { ...request, inner })).seen).toBe(seen);
  });

  it.each([
    [true, 'the connection closed without a response'],
    [false, ''],
  ])('without a view of its sockets, fails only if the relay closes the connection: %s', async (closes, seen) => {
    const server = createServer((socket) => closes && socket.end());
    await once(server.listen(0, '127.0.0.1'), 'listening');
    onTestFinished(() => void server.close());
    const { port } = server.address() as AddressInfo;
    const inner = { port: 80, isPublished: true, foreign: [] };
    expect((await checkHealth({ host, probe: probeLoopback }, { ...request, port, inner })).seen).toBe(seen);
  });
});
