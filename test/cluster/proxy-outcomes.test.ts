/** How the real HAProxy counts the requests that take long or end early. */
import { connect } from 'node:http2';
import * as https from 'node:https';
import { describe, expect, it, onTestFinished } from 'vitest';
import { askWorker } from '../../src/guard/proxy/control.ts';
import { createCountersReader } from '../../src/guard/proxy/counters-socket.ts';
import type { Outcomes } from '../../src/ports/traffic.ts';
import { noRequests } from '../../src/services/errors.ts';
import { longer } from '../support/longer.ts';
import { slotRoute } from '../support/proxy.ts';
import { eventually, follow, openWebSocket, shop, startShop } from './support/proxies.ts';

async function setUp(method = 'GET') {
  const { proxy, first, service, ports } = await startShop();
  const open = (path: string) => {
    const request = https.request({ ...proxy.options(shop, { method, path }), agent: false });
    onTestFinished(() => void request.destroy());
    return request.on('error', () => {}).on('response', (response) => response.on('error', () => {}).resume());
  };
  const expectCounts = async (counts: Partial<Outcomes>): Promise<void> => {
    const read = async () => [
      Object.values(await service.counters()).at(-1)?.['web.1'],
      (await service.streams?.('web.1'))?.waiting,
    ];
    await eventually(read).toEqual([{ ...noRequests, ...counts }, counts.waiting ?? 0]);
  };
  return { proxy, first, service, ports, open, expectCounts };
}

describe.each(['GET', 'POST'])("in the proxy's counters of %s requests", (method) => {
  it('a long poll waits until it is answered, or abandoned by an impatient client', async () => {
    const { first, service, open, expectCounts } = await setUp(method);
    open('/silent').end();
    await eventually(() => first.held).toHaveLength(1);
    const impatient = open('/silent').end();
    await eventually(() => first.held).toHaveLength(2);
    await expectCounts({ waiting: 2 });
    await eventually(async () => new Set((await service.streams?.('web.1'))?.silent).size).toBe(2);
    first.held[0]?.writeHead(404).end();
    impatient.destroy();
    await expectCounts({ requests: 1, clientErrors: 1, abandoned: 1 });
  });

  longer('an event stream is answered, and cut only if the application breaks it off', async () => {
    const { proxy, first, service, open, expectCounts } = await setUp(method);
    const entries = follow(proxy);
    const left = open('/hold').end();
    await expectCounts({ requests: 1 });
    left.destroy();
    await eventually(() => service.openRequests('web.1')).toBe(0);
    open('/hold').end();
    await expectCounts({ requests: 2 });
    first.held[1]?.destroy();
    await expectCounts({ requests: 2, cut: 1 });
    await eventually(() => entries.map(({ isCut }) => isCut)).toEqual([undefined, true]);
  });
});

it('the access log tells abandoned pages and forms from uploads and streams', async () => {
  const { proxy, first } = await setUp();
  const entries = follow(proxy);
  let arrived = 0;
  first.server.removeAllListeners('request').on('request', (request) => {
    request.on('error', () => {}).on('data', (chunk: Buffer) => (arrived += chunk.length));
    arrived += 1;
  });
  const form = { 'content-type': 'application/x-www-form-urlencoded;charset=UTF-8', 'content-length': '20' };
  const cases: [kind: string, headers: Record<string, string>, sentBytes: number][] = [
    ['other', {}, 0],
    ['navigation', { accept: 'text/html,application/xhtml+xml,*/*;q=0.8' }, 0],
    ['stream', { accept: 'text/event-stream' }, 0],
    ['other', { 'content-length': '20' }, 20],
    ['other', { 'content-length': '60000' }, 60_000],
    ['navigation', { ...form, accept: 'text/html,application/xhtml+xml' }, 20],
    ['navigation', { ...form, accept: 'text/vnd.turbo-stream.html, text/html, application/xhtml+xml' }, 20],
    ['navigation', { ...form, accept: 'text/html, application/xhtml+xml' }, 20],
    ['form', { ...form, 'hx-request': 'true' }, 20],
    ['form', { ...form, 'content-type': 'multipart/form-data; boundary=a' }, 20],
    ['other', { ...form, 'content-type': 'application/json' }, 20],
    ['upload', form, 19],
    ['upload', { 'content-length': '20' }, 19],
    ['upload', { 'content-length': '100000' }, 100_000],
    ['upload', { 'transfer-encoding': 'chunked' }, 20],
  ];
  for (const [at, [kind, headers, sentBytes]] of cases.entries()) {
    const path = `/case/${at}`;
    const options = proxy.options(shop, { method: sentBytes > 0 ? 'POST' : 'GET', path, headers });
    const request = https.request({ ...options, agent: false }).on('error', () => {});
    arrived = 0;
    request.write(Buffer.alloc(sentBytes));
    await eventually(() => arrived).toBe(1 + sentBytes);
    request.destroy();
    await eventually(() => entries.filter((entry) => entry.path === path)).toMatchObject([{ path, status: 499, kind }]);
  }
});

longer('a slow upload waits until it is complete', async () => {
  const { open, expectCounts } = await setUp('POST');
  const upload = open('/');
  upload.write('a');
  await expectCounts({ waiting: 1 });
  upload.end();
  await expectCounts({ requests: 1 });
});

for (const version of ['HTTP/1.1', 'HTTP/2'])
  longer(`with ${version}, only the streams that wait for the application are silent`, async () => {
    const { proxy, first, service, open } = await setUp('POST');
    const [usual] = first.server.listeners('request');
    const large = Buffer.alloc(30_000_000);
    first.server.removeAllListeners('request').on('request', (request, response) => {
      if (request.url === '/download') response.end(large);
      else if (request.url !== '/unread') usual?.(request, response);
    });
    const post = (path: string) => {
      if (version === 'HTTP/1.1') return open(path).on('response', (response) => response.pause());
      const { port, ca } = proxy.options(shop, {});
      const session = connect(`https://127.0.0.1:${port}`, { ca, servername: shop }).on('error', () => {});
      onTestFinished(() => session.destroy());
      return session.request({ ':method': 'POST', ':path': path, ':authority': shop }).on('error', () => {});
    };
    const { socket } = await openWebSocket(proxy, shop);
    const [flowing, paused] = [post('/'), post('/')];
    const line = setInterval(() => flowing.write('a'), 200);
    onTestFinished(() => clearInterval(line));
    paused.write('a');
    for (const path of ['/hold', '/download', '/silent']) post(path).end();
    post('/unread').end(large);
    const list = () => service.streams?.('web.1');
    await eventually(list).toMatchObject({ waiting: 4, silent: [expect.any(String), expect.any(String)], overdue: 2 });
    // The download and the WebSocket have their response.
    expect((await list())?.open?.length).toBeGreaterThanOrEqual(6);
    expect((await list())?.silent.sort()).toEqual((await list())?.silent.sort());
    socket.destroy();
  });

longer('a WebSocket neither waits nor is abandoned, also after an interim response to another request', async () => {
  const { proxy, expectCounts } = await setUp();
  const { socket } = await openWebSocket(proxy, shop);
  await expectCounts({});
  await proxy.ask(shop, { method: 'POST', body: 'a', headers: { expect: '100-continue' } });
  const ofDaemon = await createCountersReader(proxy.host.counters)();
  expect(Object.values(ofDaemon.shop ?? {}).at(-1)?.['web.1']).toEqual({ requests: 1, failures: 0 });
  socket.destroy();
  await expectCounts({ requests: 2 });
});

longer('a client that gives up while it waits for a restart does not count against the next process', async () => {
  const { proxy, service, ports, open, expectCounts } = await setUp();
  const atRouter = () => eventually(async () => (await askWorker(proxy.host, 'show sess')).includes('fe=router'));
  await service.route({ ...slotRoute('web.1', ports), serves: null });
  const impatient = open('/silent').end();
  await atRouter().toBe(true);
  impatient.destroy();
  await eventually(() => askWorker(proxy.host, 'show sess')).not.toContain('fe=public');
  await service.route(slotRoute('web.1', ports));
  await atRouter().toBe(false);
  await expectCounts({});
});
