import { afterAll, expect, it } from 'vitest';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { systemClock as clock } from '../../adapters/system-clock.ts';
import { createCa, createRequest, issueCert } from '../../api/ca.ts';
import { identityOfPem } from '../../api/identity.ts';
import { fingerprint, writeIssuingKeys, writeTrust } from '../../api/trust.ts';
import { lifetimeOf } from '../../api/validity.ts';
import { keys } from '../../base/store-keys.ts';
import { memoryStore } from '../../cluster/testing/memory-store.ts';
import type { Logger } from '../../ports/logger.ts';
import { openPageSession, renewClientCertificate } from './clients.ts';
import { recordIssued, revoke } from './revoke.ts';

const logger = { info: () => undefined } as unknown as Logger;
const data = tempDir('page-session');
afterAll(() => removeDir(data));

async function world() {
  const { certPem, keyPem } = await createCa('c');
  const all = <T>(one: T) => ({ nodes: one, etcd: one, peers: one });
  writeTrust(data, { clusterId: 'c', root: certPem, authorities: all(certPem), certified: all(certPem) });
  writeIssuingKeys(data, all(keyPem));
  const { store, held } = memoryStore();
  const open = async (role: string, print = 'a'.repeat(64)): Promise<string> => {
    const { csr } = await createRequest();
    const opener = { role, name: 'ann', fingerprint: print };
    return (await openPageSession({ store, clock, logger, data }, { csr }, opener)).certificate;
  };
  return { store, held, open };
}

it("a page session has the user's name, lasts eight hours, and has at most the deployer role", async () => {
  const { open } = await world();
  for (const [role, least] of [
    ['operator', 'deployer'],
    ['deployer', 'deployer'],
    ['viewer', 'viewer'],
  ] as const) {
    const certificate = await open(role);
    expect(identityOfPem(certificate, 'it')).toEqual({ clusterId: 'c', role: least, name: 'ann', isPageSession: true });
    expect((lifetimeOf(certificate).endsMs - Date.now()) / 3_600_000).toBeCloseTo(8, 1);
  }
});

it('a page session cannot open another session', async () => {
  const { open } = await world();
  const certificate = await open('operator');
  await expect(open('deployer', fingerprint(certificate))).rejects.toMatchObject({ code: 'denied' });
});

it('a renewed client certificate keeps its identity and expiry, and a page session cannot be renewed', async () => {
  const { store, open } = await world();
  const print = 'c'.repeat(64);
  const renew = async (fingerprint: string) => {
    const { csr } = await createRequest();
    return renewClientCertificate(
      { store, clock, logger, data },
      { csr },
      { role: 'viewer', name: 'ann', fingerprint },
    );
  };
  await expect(renew(print)).rejects.toMatchObject({ code: 'denied' });
  const { certPem } = await issueCert(await createCa('c'), { role: 'viewer', name: 'ann', days: 7 });
  await recordIssued(store, clock, 'ann', certPem);
  const { certificate, ca } = await renew(fingerprint(certPem));
  expect(identityOfPem(certificate, 'it')).toEqual({ clusterId: 'c', role: 'viewer', name: 'ann' });
  expect(lifetimeOf(certificate).endsMs).toBeLessThanOrEqual(lifetimeOf(certPem).endsMs);
  expect(ca).toContain('BEGIN CERTIFICATE');
  await expect(renew(fingerprint(await open('viewer')))).rejects.toMatchObject({ code: 'denied' });
});

it('a page session is revoked with the certificate that opened it', async () => {
  const { store, held, open } = await world();
  const print = 'b'.repeat(64);
  const [mine, other] = [await open('operator', print), await open('operator')];
  await revoke({ store, clock }, { who: print, why: 'lost', by: 'bob' });
  expect(held[keys.revocation(fingerprint(mine))]).toContain('lost');
  expect(held[keys.revocation(fingerprint(other))]).toBeUndefined();
});

it('revoking a certificate also revokes its renewals and their page sessions', async () => {
  const { store, held, open } = await world();
  const renew = async (pem: string) => {
    const opener = { role: 'viewer', name: 'ann', fingerprint: fingerprint(pem) };
    return (await renewClientCertificate({ store, clock, logger, data }, { csr: (await createRequest()).csr }, opener))
      .certificate;
  };
  const { certPem: first } = await issueCert(await createCa('c'), { role: 'viewer', name: 'ann', days: 7 });
  await recordIssued(store, clock, 'ann', first);
  const second = await renew(first);
  const third = await renew(second);
  const session = await open('viewer', fingerprint(third));
  const other = await open('viewer');
  await revoke({ store, clock }, { who: fingerprint(second), why: 'lost', by: 'bob' });
  const isRevoked = (pem: string): boolean => held[keys.revocation(fingerprint(pem))] !== undefined;
  expect([first, second, third, session, other].map(isRevoked)).toEqual([false, true, true, true, false]);
  // No node has learned of the revocation yet, so only the store can refuse the call.
  await expect(renew(third)).rejects.toMatchObject({ code: 'denied' });
  await expect(open('viewer', fingerprint(third))).rejects.toMatchObject({ code: 'denied' });
  expect(fingerprint(await renew(first))).toMatch(/^[0-9a-f]{64}$/);
  await revoke({ store, clock }, { who: 'ann', why: 'gone', by: 'bob' });
  await expect(renew(first), 'by the name').rejects.toMatchObject({ code: 'denied' });
});
