/** Single answers of a CA. acme.test.ts and acme-boulder.test.ts in test/cluster have whole orders. */
import { once } from 'node:events';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import { afterAll, expect, it } from 'vitest';
import { createCa, issueCert } from '../api/ca.ts';
import { createAcme } from './acme.ts';

type Answer = [status: number, body: object, headers?: Record<string, string>];

const ca = await createCa('c');
const { certPem: cert, keyPem: key } = await issueCert(ca, { role: 'node', name: 'ca', days: 1 });
const orders: object[] = [];
let orderAnswers: Answer[] = [];
const problem = (type: string) => ({ type: `urn:ietf:params:acme:error:${type}`, detail: 'too\n\u001b[2Jmany' });

const server = createServer({ cert, key }, async (request, response) => {
  const body = await text(request);
  if (request.url === '/order') orders.push(JSON.parse(Buffer.from(JSON.parse(body).payload, 'base64url').toString()));
  const suggestedWindow = { start: '2027-01-02T04:00:00Z', end: '2027-01-03T04:00:00Z' };
  const answers: Record<string, Answer> = {
    '/dir': [
      200,
      { newNonce: `${at}/dir`, newAccount: `${at}/account`, newOrder: `${at}/order`, renewalInfo: `${at}/ari/` },
    ],
    '/account': [201, {}, { location: `${at}/account/1` }],
    '/ari/key.serial': [200, { suggestedWindow }, { 'retry-after': '21600' }],
  };
  const [status, answer, headers] = answers[request.url ?? ''] ?? orderAnswers.shift() ?? [404, {}];
  response.writeHead(status, { 'replay-nonce': 'n', ...headers }).end(JSON.stringify(answer));
});
await once(server.listen(0, '127.0.0.1'), 'listening');
afterAll(() => void server.close());
const at: string = `https://127.0.0.1:${(server.address() as AddressInfo).port}`;
const acme = createAcme(
  { directory: `${at}/dir`, email: undefined, caBundle: ca.certPem, key },
  new AbortController().signal,
  {},
);

it('reads the renewal window, and orders without `replaces` if the CA refuses that', async () => {
  const window = { startMs: Date.UTC(2027, 0, 2, 4), endMs: Date.UTC(2027, 0, 3, 4), retryAfterMs: 21_600_000 };
  expect(await acme.renewalWindow('key.serial')).toEqual(window);
  orderAnswers = [
    [409, problem('alreadyReplaced')],
    [201, {}, { location: `${at}/order/1` }],
  ];
  expect(await acme.createOrder('shop.example', 'key.serial')).toBe(`${at}/order/1`);
  const identifiers = [{ type: 'dns', value: 'shop.example' }];
  expect(orders).toEqual([{ identifiers, replaces: 'key.serial' }, { identifiers }]);
});

it('keeps `replaces`, which exempts from rate limits, if the CA only lacks the account for a moment', async () => {
  orderAnswers = [[400, problem('accountDoesNotExist')]];
  await expect(acme.createOrder('shop.example', 'key.serial')).rejects.toMatchObject({ code: 'not-found' });
  expect(orders.at(-1)).toHaveProperty('replaces');
});

it.each<[string, Answer, object]>([
  [
    'a rate limit',
    [429, problem('rateLimited'), { 'retry-after': '7200' }],
    { code: 'unavailable', retryAfterMs: 7_200_000 },
  ],
  ['a rate limit without a time', [429, {}], { retryAfterMs: 3_600_000 }],
  ['an outage', [503, {}], { code: 'unavailable', retryAfterMs: null }],
  [
    'a refusal',
    [400, problem('rejectedIdentifier')],
    { code: 'refused', message: expect.stringMatching(/rejectedIdentifier: too \[2Jmany$/) },
  ],
  ['a URL without TLS', [201, {}, { location: 'http://127.0.0.1/order' }], { code: 'unavailable' }],
])('returns at once after %s', async (_, answer, error) => {
  orderAnswers = [answer];
  await expect(acme.createOrder('shop.example', null)).rejects.toMatchObject(error);
});
