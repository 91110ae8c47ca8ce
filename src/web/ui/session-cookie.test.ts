import { generateKeyPairSync, X509Certificate } from 'node:crypto';
import type { PeerCertificate } from 'node:tls';
import { expect, it } from 'vitest';
import { type Ca, createCa, issueCert } from '../../api/ca.ts';
import { tlsFromPem } from '../../api/tls.ts';
import { ClusterError } from '../../errors.ts';
import { cookieFor, openSession } from './session-cookie.ts';

async function issueTls(ca: Ca, role: 'node' | 'viewer') {
  const { certPem: cert, keyPem: key } = await issueCert(ca, { role, name: 'ann', days: 1, now: new Date() });
  return tlsFromPem({ ca: ca.certPem, cert, key });
}

async function open() {
  const ca = await createCa('c');
  const [tls, viewer] = [await issueTls(ca, 'node'), await issueTls(ca, 'viewer')];
  const revoked = new Set<string>();
  const refusal = ({ serialNumber }: PeerCertificate) =>
    revoked.has(serialNumber) ? new ClusterError('denied', 'revoked') : null;
  const clock = { now: new Date().toISOString(), wallIso: () => clock.now };
  const cookie = cookieFor({ certificate: String(viewer.cert), key: String(viewer.key) });
  const session = openSession(cookie, { tls, revoked: { refusal }, clock });
  if (session === null) throw new Error('the cookie opened nothing');
  expect(session.isValid()).toBe(true);
  return { ca, tls, viewer, revoked, clock, session };
}

it('a page session ends when its certificate is revoked', async () => {
  const { viewer, revoked, session } = await open();
  revoked.add(new X509Certificate(viewer.cert).serialNumber);
  expect(session.isValid()).toBe(false);
});

it('a page session ends when its certificate expires', async () => {
  const { clock, session } = await open();
  clock.now = new Date(Date.now() + 86_400_000).toISOString();
  expect(session.isValid()).toBe(false);
});

it('a page session survives an added CA, and ends when its own CA is no longer trusted', async () => {
  const { ca, tls, session } = await open();
  const { certPem } = await createCa('c');
  tls.ca = Buffer.from(`${ca.certPem}\n${certPem}`);
  expect(session.isValid()).toBe(true);
  tls.ca = Buffer.from(certPem);
  expect(session.isValid()).toBe(false);
});

it('a page session requires the key of its certificate, whatever the type of the other key', async () => {
  const { tls, viewer, clock } = await open();
  const keys = [
    generateKeyPairSync('ed25519'),
    generateKeyPairSync('ec', { namedCurve: 'P-256' }),
    generateKeyPairSync('rsa', { modulusLength: 2048 }),
  ].map(({ privateKey }) => String(privateKey.export({ format: 'pem', type: 'pkcs8' })));
  const opened = keys.map((key) => {
    const cookie = cookieFor({ certificate: String(viewer.cert), key });
    return openSession(cookie, { tls, revoked: { refusal: () => null }, clock }) !== null;
  });
  expect(opened).toEqual([false, false, false]);
});
