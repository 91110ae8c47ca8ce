import { createServer } from 'node:http';
import type { PeerCertificate } from 'node:tls';
import { afterEach, expect, it } from 'vitest';
import { systemClock } from '../../adapters/system-clock.ts';
import { type Ca, createCa, issueCert } from '../../api/ca.ts';
import type { Role } from '../../api/identity.ts';
import { type Tls, tlsFromPem } from '../../api/tls.ts';
import { listenAt } from '../../base/address.ts';
import { fakeRecord, fakeStatus } from '../../client/testing/documents.ts';
import { fakeSession } from '../../client/testing/world.ts';
import { ClusterError } from '../../errors.ts';
import { createVoterPage } from './voter-page.ts';

const open: { close(): void }[] = [];
afterEach(() => {
  for (const one of open.splice(0).reverse()) one.close();
});

async function issueTls(ca: Ca, role: Role, { now = new Date(), days = 1 / 3 } = {}): Promise<Tls> {
  const { certPem: cert, keyPem: key } = await issueCert(ca, { role, name: 'ann', days, now });
  return tlsFromPem({ ca: ca.certPem, cert, key });
}

const running = fakeRecord({ state: 'running', outcome: null, endedAt: '' });

/** A voter's page, and a client that keeps its cookie like a browser. */
async function visit({ anonymous = false } = {}) {
  const ca = await createCa('c');
  const asked: string[] = [];
  const revoked: string[] = [];
  const session = fakeSession({ status: async () => fakeStatus({ update: running }) });
  const page = createVoterPage({
    clock: systemClock,
    tls: await issueTls(ca, 'node'),
    revoked: {
      refusal: ({ serialNumber }: PeerCertificate) =>
        revoked.includes(serialNumber) ? new ClusterError('denied', 'revoked') : null,
    },
    connect: ({ identity: { role, name } }) => {
      const recordAction = async (...[, action, by]: unknown[]) => void asked.push(`${role}/${name} ${action} ${by}`);
      const control = { ...session.control, controlUpdate: recordAction as never };
      return { ...session, control, close: () => void asked.push('closed') };
    },
    refused: (_peer, why) => void asked.push(`refused: ${why}`),
    anonymous: anonymous ? { client: session, who: 'anonymous' } : null,
  });
  const server = createServer((request, response) => void page.answer(request, response));
  const origin = `http://127.0.0.1:${await listenAt(server, '127.0.0.1:0', '')}`;
  open.push(page, {
    close: () => {
      server.close();
      server.closeAllConnections();
    },
  });
  let cookie = '';
  let rules = '';
  const go = async (path: string, body?: string, headers: Record<string, string> = {}) => {
    const method = body === undefined ? 'GET' : 'POST';
    const type = 'application/x-www-form-urlencoded';
    const answer = await fetch(`${origin}${path}`, {
      ...{ method, body: body ?? null, redirect: 'manual' },
      headers: { cookie, 'content-type': type, ...headers },
    });
    rules = answer.headers.getSetCookie()[0] ?? rules;
    cookie = rules.split(';')[0] ?? '';
    return { status: answer.status, text: await answer.text() };
  };
  const bring = ({ cert, key }: Tls) => go('/session', JSON.stringify({ certificate: String(cert), key: String(key) }));
  const logIn = async (tls: Tls, headers: Record<string, string> = {}) => {
    const { code } = JSON.parse((await bring(tls)).text) as { code: string };
    const { status } = await go('/login', `code=${code}`, headers);
    return { code, status, rules };
  };
  return { ca, go, bring, logIn, asked, revoked };
}

it("a voter's page shows the cluster and accepts actions only between login and logout", async () => {
  const { ca, go, logIn, asked } = await visit();
  const stranger = await go('/');
  expect([stranger.status, stranger.text]).toEqual([200, expect.stringContaining('claudecluster ui --at')]);
  expect(stranger.text).not.toContain('No services yet');
  expect((await go('/updates/u-1')).status).toBe(403);

  const { code, status } = await logIn(await issueTls(ca, 'deployer'));
  expect(status).toBe(303);
  const { text } = await go('/cluster');
  expect(text).toContain('ann</span><small>deployer');
  expect(text).toContain('Quorum');
  expect((await go('/login', `code=${code}`)).status, 'that code once more').toBe(403);

  const plan = (await go('/plan/b1')).text;
  expect(plan).toMatch(/<code>claudecluster update [0-9a-f]+ --plan [0-9a-f]+<\/code>/);
  expect(plan).not.toContain('Start this update');
  const token = /name="token" value="([^"]+)"/.exec((await go('/cluster')).text)?.[1] ?? '';
  expect((await go('/steer', 'action=pause&update=u-1&token=guessed')).status).toBe(403);
  const order = `action=pause&update=u-1&token=${token}`;
  expect((await go('/steer', order, { 'sec-fetch-site': 'cross-site' })).status).toBe(403);
  expect((await go('/steer', order)).status).toBe(303);
  for (const path of ['/start', '/rollback']) expect((await go(path, `token=${token}`)).status, path).toBe(403);
  const refused = 'refused: used, expired or unknown login code';
  expect(asked).toEqual([refused, 'deployer/ann pause deployer/ann']);

  expect((await go('/logout', '')).status).toBe(303);
  expect(asked.at(-1)).toBe('closed');
  expect((await go('/cluster')).text).not.toContain('Quorum');
});

it('the session cookie is HttpOnly and SameSite, and Secure behind an HTTPS proxy', async () => {
  const { ca, logIn } = await visit();
  const viewer = await issueTls(ca, 'viewer');
  const plain = (await logIn(viewer)).rules;
  expect(plain).toMatch(/; HttpOnly; SameSite=Lax; Path=\/; Max-Age=28800$/);
  expect((await logIn(viewer, { 'x-forwarded-proto': 'https' })).rules).toMatch(/; Secure$/);
});

it("a viewer cannot control an update from a voter's page", async () => {
  const { ca, go, logIn, asked } = await visit();
  await logIn(await issueTls(ca, 'viewer'));
  expect((await go('/')).text).toContain('ann</span><small>viewer');
  expect((await go('/steer', 'action=pause&update=u-1&token=')).status).toBe(403);
  expect(asked).toEqual([]);
});

it("a voter's page rejects expired and revoked session certificates", async () => {
  const { ca, go, bring, logIn, revoked } = await visit();
  const session = await issueTls(ca, 'deployer');
  await logIn(session);
  expect((await go('/cluster')).text).toContain('Quorum');
  const { X509Certificate } = await import('node:crypto');
  revoked.push(new X509Certificate(session.cert).serialNumber);
  expect((await go('/cluster')).text).not.toContain('Quorum');
  const old = await issueTls(ca, 'deployer', { now: new Date(Date.now() - 9 * 3_600_000) });
  expect((await bring(old)).status).toBe(403);
});

it("a voter's page accepts only user certificates of its own cluster", async () => {
  const { ca, go, bring } = await visit();
  expect((await bring(await issueTls(ca, 'node'))).status, "a node's").toBe(403);
  expect((await bring(await issueTls(await createCa('c'), 'deployer'))).status, 'of another CA').toBe(403);
  expect((await go('/session', '{"certificate":"x","key":"y"}')).status, 'no certificate').toBe(403);
  expect((await go('/session', 'x'.repeat(9_000))).status, 'too much').toBe(403);
});

it("a tab that is older than the voter's release reloads", async () => {
  const { ca, go, logIn } = await visit();
  await logIn(await issueTls(ca, 'viewer'));
  for (const path of ['/live', '/live/2']) expect((await go(path)).text).toContain('event: over');
});

it("a voter's page gives anonymous users read-only access if configured", async () => {
  const { go } = await visit({ anonymous: true });
  const { text } = await go('/cluster');
  expect(text).toContain('<span>anonymous');
  expect((await go('/login')).text, 'for users with a login code').toContain('id="login"');
  expect(text).not.toContain('<button');
  expect((await go('/steer', 'action=pause&update=u-1&token=')).status).toBe(403);
});
