import { writeFileSync } from 'node:fs';
import { createServer, type RequestListener, request } from 'node:http';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, expect, it } from 'vitest';
import { stringify } from 'yaml';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { systemClock } from '../../adapters/system-clock.ts';
import { type Ca, createCa, issueCert } from '../../api/ca.ts';
import { type Tls, tlsFromPem } from '../../api/tls.ts';
import { listenAt } from '../../base/address.ts';
import { createVoterPage } from '../../web/ui/voter-page.ts';
import { fakeSession, fakeWorld } from '../testing/fakes.ts';
import { openPage } from './open-page.ts';

const root = tempDir('open-page');
const config = join(root, 'ann.yaml');
let ca: Ca;
const open: { close(): void }[] = [];
afterEach(() => {
  for (const one of open.splice(0)) one.close();
});
afterAll(() => removeDir(root));

const issueTls = async (issuer: Ca, role: 'node' | 'operator', name: string): Promise<Tls> => {
  const { certPem: cert, keyPem: key } = await issueCert(issuer, { role, name, days: 1 });
  return tlsFromPem({ ca: issuer.certPem, cert, key });
};

beforeAll(async () => {
  ca = await createCa('c');
  const { cert, key } = await issueTls(ca, 'operator', 'ann');
  const tls = { ca: ca.certPem, cert: String(cert), key: String(key) };
  writeFileSync(config, stringify({ addresses: ['127.0.0.1:1'], tls }));
});

/** Starts an HTTP server and returns its URL. */
async function listen(serve: RequestListener): Promise<string> {
  const server = createServer(serve);
  open.push({ close: () => void server.close(() => undefined).closeAllConnections() });
  return `http://127.0.0.1:${await listenAt(server, '127.0.0.1:0', '')}`;
}

/** Serves the page with the given certificate. */
const pageOf = (tls: Tls): Promise<string> => {
  const client = { ...fakeSession(), close: () => undefined };
  const page = createVoterPage({
    ...{ clock: systemClock, tls, revoked: { refusal: () => null }, connect: () => client, anonymous: null },
    refused: () => undefined,
  });
  return listen((asked, response) => void page.answer(asked, response));
};

/** @returns the proxy's address, and the paths that were posted to it */
async function proxyTo(page: string): Promise<{ at: string; posted: string[] }> {
  const posted: string[] = [];
  const at = await listen((asked, response) => {
    if (asked.method === 'POST') posted.push(asked.url ?? '');
    const onwards = request(new URL(asked.url ?? '/', page), { method: asked.method ?? 'GET' }, (answer) => {
      response.writeHead(answer.statusCode ?? 502, answer.headers);
      answer.pipe(response);
    });
    asked.pipe(onwards);
  });
  return { at, posted };
}

/** Logs in as ann. The fake cluster has the voters n1 to n3. */
const logIn = async (at: string): Promise<string> => {
  const openSession = async ({ csr }: { csr: string }) => {
    const { certPem: certificate } = await issueCert(ca, { role: 'deployer', name: 'ann', days: 1, csr });
    return { certificate };
  };
  return openPage(fakeWorld(fakeSession({ openSession })).ctx, config, at);
};

it('ui --at logs in to a voter, directly or through a proxy', async () => {
  const page = await pageOf(await issueTls(ca, 'node', 'n2'));
  expect(await logIn(page)).toMatch(/\/login#[0-9a-f]{40}$/);
  const { at, posted } = await proxyTo(page);
  expect(await logIn(at)).toMatch(/\/login#[0-9a-f]{40}$/);
  expect(posted).toEqual(['/session']);
});

it('ui --at sends no key to a server that does not prove that it is a voter', async () => {
  const n1 = await issueTls(ca, 'node', 'n1');
  const impostors = {
    'no voter': await issueTls(ca, 'node', 'w1'),
    'no node': await issueTls(ca, 'operator', 'ann'),
    'another cluster': await issueTls(await createCa('c'), 'node', 'n1'),
    "a voter's certificate, which is no secret": { ...n1, key: (await issueTls(ca, 'node', 'w1')).key },
  };
  for (const [who, tls] of Object.entries(impostors)) {
    const { at, posted } = await proxyTo(await pageOf(tls));
    await expect(logIn(at), who).rejects.toMatchObject({ code: 'denied' });
    expect(posted, who).toEqual([]);
  }
});

it('ui --at sends no key to a page that replays an old proof, or answers as 0.4.0 does', async () => {
  const page = await pageOf(await issueTls(ca, 'node', 'n1'));
  const old = await (await fetch(`${page}/session?challenge=${'0'.repeat(64)}`)).text();
  for (const body of [old, '<html>log in</html>']) {
    const methods: string[] = [];
    const at = await listen(({ method = '' }, response) => {
      methods.push(method);
      response.end(body);
    });
    await expect(logIn(at)).rejects.toMatchObject({ code: 'denied' });
    expect(methods).toEqual(['GET']);
  }
});
