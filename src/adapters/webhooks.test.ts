/** Webhooks to a real receiver on loopback. */
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import { type AddressInfo, connect } from 'node:net';
import { Webhook } from 'standardwebhooks';
import { afterEach, expect, it } from 'vitest';
import type { Delivery } from '../ports/webhooks.ts';
import { createPingSender, createWebhookSender } from './webhooks.ts';

const secrets = [Buffer.alloc(32, 1), Buffer.alloc(32, 2)].map((bytes) => `whsec_${bytes.toString('base64')}`);
const payload = {
  id: 'n-7',
  body: '{"type":"claudecluster.test"}',
  type: 'application/cloudevents+json; charset=utf-8',
};
const closing: (() => void)[] = [];
afterEach(() => {
  for (const close of closing.splice(0)) close();
});

type Answer = (request: IncomingMessage, response: ServerResponse, body: string) => void;

async function receiver(answer: Answer): Promise<string> {
  const server = createServer((request, response) => {
    let body = '';
    request.on('data', (chunk) => {
      body += chunk;
    });
    request.on('end', () => answer(request, response, body));
  });
  await new Promise<void>((done) => void server.listen(0, '127.0.0.1', done));
  closing.push(() => {
    server.close();
    server.closeAllConnections();
  });
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}/hook`;
}

const sent = async (answer: Answer, timeoutMs?: number): Promise<Delivery> =>
  createWebhookSender(timeoutMs)({ url: await receiver(answer), secrets }, payload);

it('a webhook signature verifies with each secret, and fails for a changed body', async () => {
  let seen: [IncomingMessage['headers'], string] = [{}, ''];
  const delivery = await sent((request, response, body) => {
    seen = [request.headers, body];
    response.end();
  });
  expect(delivery).toEqual({ kind: 'delivered' });
  const [headers, body] = seen as [Record<string, string>, string];
  expect(headers['content-type']).toContain('application/cloudevents+json');
  for (const secret of secrets) expect(new Webhook(secret).verify(body, headers)).toEqual(JSON.parse(payload.body));
  expect(() => new Webhook(secrets[0] ?? '').verify(`${body} `, headers)).toThrow();
});

it.each<[what: string, answer: Answer, expected: object]>([
  ['an error', (_, response) => void response.writeHead(503).end(), { kind: 'failed', seen: 'HTTP 503' }],
  ['410', (_, response) => void response.writeHead(410).end(), { kind: 'gone' }],
  [
    'a redirect, which it does not follow, and whose path may be the secret of the address',
    (_, response) => void response.writeHead(302, { location: 'http://127.0.0.1:1/secret' }).end(),
    { kind: 'failed', seen: 'HTTP 302, to http://127.0.0.1:1/…' },
  ],
  ['a connection that is cut', (request) => void request.socket.destroy(), { kind: 'failed' }],
])('webhook delivery reports %s', async (_, answer, expected) => {
  expect(await sent(answer)).toMatchObject(expected);
});

it('webhook delivery times out without a response, and does not wait for an endless body', async () => {
  expect(await sent(() => undefined, 50)).toEqual({ kind: 'failed', seen: 'no answer within 0.05 s' });
  const endless: Answer = (_, response) => void response.writeHead(200).write('x');
  expect(await sent(endless, 1_000)).toEqual({ kind: 'delivered' });
});

it('an unreachable webhook receiver is a failed delivery, not an exception', async () => {
  const to = { url: 'http://127.0.0.1:1/', secrets };
  expect(await createWebhookSender()(to, payload)).toMatchObject({ kind: 'failed', seen: expect.stringMatching(/\S/) });
});

/** A loopback proxy that routes every name to `to`. Returns its address and the requests that it got. */
async function proxyTo(to: string): Promise<{ address: string; asked: string[] }> {
  const asked: string[] = [];
  const server = createServer((request, response) => {
    asked.push(`${request.method} ${request.url} ${request.headers['proxy-authorization'] ?? ''}`.trim());
    request.resume();
    response.end();
  });
  server.on('connect', (request, socket) => {
    asked.push(`CONNECT ${request.url}`);
    const onwards = connect(Number(new URL(to).port), '127.0.0.1', () => {
      socket.write('HTTP/1.1 200 OK\r\n\r\n');
      socket.pipe(onwards).pipe(socket);
    });
    for (const end of [socket, onwards]) end.on('error', () => undefined);
  });
  await new Promise<void>((done) => void server.listen(0, '127.0.0.1', done));
  closing.push(() => {
    server.close();
    server.closeAllConnections();
  });
  return { address: `127.0.0.1:${(server.address() as AddressInfo).port}`, asked };
}

it('a webhook goes through the proxy of the environment, unless no_proxy names its receiver', async () => {
  const here = await receiver((_, response) => void response.writeHead(418).end());
  const { address, asked } = await proxyTo(here);
  const env = { http_proxy: `http://ann:secret@${address}`, HTTPS_PROXY: `http://${address}`, no_proxy: '127.0.0.1' };
  const send = (url: string): Promise<Delivery> => createWebhookSender(undefined, env)({ url, secrets }, payload);
  expect(await send('http://hooks.invalid/a')).toEqual({ kind: 'delivered' });
  expect(asked).toEqual([`POST http://hooks.invalid/a Basic ${Buffer.from('ann:secret').toString('base64')}`]);
  // The receiver has no TLS, so only the tunnel request is checked.
  const secure = await send('https://hooks.invalid/b');
  expect(secure).toMatchObject({ kind: 'failed', seen: expect.stringContaining(`through the proxy ${address}`) });
  expect(asked[1]).toBe('CONNECT hooks.invalid:443');
  expect(await send(here)).toEqual({ kind: 'failed', seen: 'HTTP 418' });
  expect(asked).toHaveLength(2);
});

it('a webhook authenticates with the credentials in its URL and keeps them out of errors', async () => {
  let seen: string | undefined;
  const url = await receiver((request, response) => {
    seen = request.headers.authorization;
    response.end();
  });
  const withLogin = (to: string) => to.replace('//', '//ann:p%40ss@');
  expect(await createWebhookSender()({ url: withLogin(url), secrets }, payload)).toEqual({ kind: 'delivered' });
  expect(seen).toBe(`Basic ${Buffer.from('ann:p@ss').toString('base64')}`);
  const failed = await createWebhookSender()({ url: withLogin('http://127.0.0.1:1/hook'), secrets }, payload);
  expect(failed.kind).toBe('failed');
  expect(JSON.stringify(failed)).not.toMatch(/ann|ss@|hook/);
});

it.each([
  [200, 'OK', null],
  [204, '', null],
  [200, 'OK (not found)', 'ignored by the monitor: not found'],
  [404, 'no monitor has /hook', 'HTTP 404'],
  [410, '', 'HTTP 410'],
  [302, '', 'HTTP 302, to http://127.0.0.1:1/…'],
])('a ping is a GET with its query, and the response %i %j gives %j', async (status, text, failure) => {
  const requests: string[] = [];
  const url = await receiver((request, response, body) => {
    requests.push(`${request.method} ${request.url}${body}`);
    response.writeHead(status, status === 302 ? { location: 'http://127.0.0.1:1/hook' } : {}).end(text);
  });
  expect(await createPingSender()(`${url}?status=up&ping=`)).toBe(failure);
  expect(requests).toEqual(['GET /hook?status=up&ping=']);
});
