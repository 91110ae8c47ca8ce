/** The check against a DNS server and web servers on loopback. */
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer, type RequestListener } from 'node:http';
import { createServer as createTlsServer } from 'node:https';
import type { AddressInfo, Server } from 'node:net';
import { join } from 'node:path';
import type { TLSSocket } from 'node:tls';
import { expect, it, onTestFinished, vi } from 'vitest';
import { removeDir, tempDir } from '../../test/support/temp.ts';
import { createCa, issueCert } from '../api/ca.ts';
import { checkDomain, upstreamOf } from './acme-check.ts';

const domain = 'shop.example';
const { certPem: cert, keyPem: key } = await issueCert(await createCa('c'), { role: 'node', name: 'cdn', days: 1 });

const proxy: RequestListener = ({ url = '', headers }, response) =>
  response.writeHead(headers.host === domain && headers.accept ? 200 : 403).end(`${url.split('/').at(-1)}.print\n`);
const foreign: RequestListener = (_, response) => response.end('the old shop');
const cut: RequestListener = (_, response) => response.destroy();
const redirect =
  (origin: string, status = 301): RequestListener =>
  ({ url }, response) =>
    response.writeHead(status, { location: origin + url }).end();

async function listen(server: Server, address: string, port = 0): Promise<number> {
  await once(server.listen(port, address), 'listening');
  onTestFinished(() => void server.close());
  return (server.address() as AddressInfo).port;
}

/** The last bytes of the loopback addresses by record type. A missing type gets SERVFAIL. */
async function startDns(records: { A?: number[]; AAAA?: number[] }): Promise<string> {
  const socket = createSocket('udp4', (query, from) => {
    const question = query.subarray(12, query.indexOf(0, 12) + 5);
    const type = question.at(-3) ?? 0;
    const found = type === 1 ? records.A : records.AAAA;
    // Mapped addresses also work on a machine that has no ::1.
    const prefix = [...(type === 1 ? [] : [...Buffer.alloc(10), 255, 255]), 127, 0, 0];
    const answers = (found ?? []).map((last) => [
      192,
      12,
      0,
      type,
      0,
      1,
      0,
      0,
      0,
      0,
      0,
      prefix.length + 1,
      ...prefix,
      last,
    ]);
    const header = [...query.subarray(0, 2), 129, found ? 128 : 130, 0, 1, 0, answers.length, 0, 0, 0, 0];
    socket.send(Buffer.from([...header, ...question, ...answers.flat()]), from.port, from.address);
  });
  await once(socket.bind(0, '127.0.0.1'), 'listening');
  onTestFinished(() => void socket.close());
  return `127.0.0.1:${socket.address().port}`;
}

/** The servers get 127.0.0.1 and the following addresses. Only the first has HTTPS, with a certificate for another name. */
async function check(servers: RequestListener[], records: Parameters<typeof startDns>[0] = { A: [1], AAAA: [] }) {
  let port = 0;
  for (const [at, server] of servers.entries()) port = await listen(createServer(server), `127.0.0.${at + 1}`, port);
  const byName: RequestListener = (request, response) =>
    ((request.socket as TLSSocket & { servername: string }).servername === domain ? proxy : cut)(request, response);
  const httpsPort = await listen(createTlsServer({ cert, key }, byName), '127.0.0.1');
  const input = { domain, thumbprint: 'print', resolver: await startDns(records), port };
  const problems = await checkDomain(input, new AbortController().signal, { httpsPort });
  return problems.length === 0 ? 'passes' : problems.some(({ isCertain }) => isCertain) ? 'fails' : 'is uncertain';
}

const [good, other, cutting, dead] = [1, 2, 3, 4];
it.each([
  ['passes', 'a dead AAAA record', { A: [good], AAAA: [dead] }],
  ['passes', 'IPv6 beside an unreachable IPv4 address', { A: [dead], AAAA: [good] }],
  ['passes', 'a DNS server that fails for AAAA', { A: [good] }],
  ['fails', 'an AAAA record of another server', { A: [good], AAAA: [other] }],
  ['fails', 'a dead A record beside a good one', { A: [good, dead], AAAA: [] }],
  ['fails', 'no record', { A: [], AAAA: [] }],
  ['is uncertain', 'an IPv6 server that accepts and does not answer', { A: [good], AAAA: [cutting] }],
  ['is uncertain', 'NAT without hairpin', { A: [dead], AAAA: [] }],
  ['is uncertain', 'only an unreachable IPv6 address', { A: [], AAAA: [dead] }],
  ['is uncertain', 'a failing DNS server', {}],
])('the check of a name %s with %s', async (verdict, _, records) => {
  expect(await check([proxy, foreign, cut], records)).toBe(verdict);
});

it.each([
  ['passes', 301, 'https://shop.example'],
  ['passes', 308, 'https://SHOP.example'],
  ['fails', 303, 'https://shop.example'],
  ['fails', 302, 'ftp://shop.example'],
  ['fails', 307, 'http://['],
  ['is uncertain', 301, 'https://www.shop.example'],
])('the check of a name %s after a redirect with %d to %s', async (verdict, status, origin) => {
  expect(await check([redirect(origin, status)])).toBe(verdict);
});

it('the check of a name follows ten redirects, and none to another address or port', async () => {
  const [loop, elsewhere] = [vi.fn(redirect('')), vi.fn(proxy)];
  expect([await check([loop]), loop.mock.calls.length]).toEqual(['fails', 11]);
  const port = await listen(createServer(elsewhere), '127.0.0.1');
  expect(await check([redirect(`http://${domain}:${port}`)])).toBe('fails');
  expect(await check([redirect('http://127.0.0.2'), elsewhere])).toBe('is uncertain');
  expect(elsewhere).not.toHaveBeenCalled();
});

it('the check of a name asks the servers behind systemd-resolved, which would answer from /etc/hosts', async () => {
  const dir = tempDir('resolved');
  onTestFinished(() => removeDir(dir));
  const file = join(dir, 'resolv.conf');
  expect(await upstreamOf(['127.0.0.53'], file)).toEqual([]);
  writeFileSync(file, '# nameserver 192.0.2.9\nnameserver 192.0.2.1\nnameserver fe80::1%2\nnameserver 2001:db8::1\n');
  expect(await upstreamOf(['127.0.0.53'], file)).toEqual(['192.0.2.1', '2001:db8::1']);
  expect(await upstreamOf(['192.0.2.2'], file)).toEqual([]);
});
