import { spawnSync } from 'node:child_process';
import { createPublicKey, X509Certificate } from 'node:crypto';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { letIssue } from '../../../test/support/issuing.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { systemClock } from '../../adapters/system-clock.ts';
import { issuingKeysFile, readTrust } from '../../api/trust.ts';
import { keys } from '../../base/store-keys.ts';
import { memoryStore } from '../../cluster/testing/memory-store.ts';
import { validFor } from '../../deploy/domains/certificates/voter-keys.ts';
import type { Logger } from '../../ports/logger.ts';
import { isPeerCertificate } from '../../services/site.ts';
import { advanceCaRotation } from './ca-rotation.ts';
import { domainPki as pki } from './domain-pki.ts';
import { createVault } from './vault.ts';

const dir = tempDir('domain-pki');
afterAll(() => removeDir(dir));
const validity = validFor(30, Date.now());

function verify(ca: string, input: string, purpose = 'sslserver'): string {
  writeFileSync(join(dir, 'ca.pem'), ca);
  const args = ['verify', '-x509_strict', '-purpose', purpose, '-CAfile', join(dir, 'ca.pem')];
  const { stdout, stderr } = spawnSync('openssl', args, { input, encoding: 'utf8' });
  return stdout + stderr;
}

it('clients accept the local CA only for local names', async () => {
  const ca = await pki.createVoterKey('local', validity);
  const verdict = async (domain: string) => verify(ca.certificate, (await pki.signLocal(ca, domain, validity)).chain);
  for (const domain of ['shop.localhost', 'a.shop.test', `${'long'.repeat(15)}.corp.internal`])
    expect(await verdict(domain)).toBe('stdin: OK\n');
  for (const domain of ['bank.example', 'shop.contest'])
    expect(await verdict(domain)).toContain('permitted subtree violation');
});

it("a proxy's certificate names its node, for both ends of a connection", async () => {
  const ca = await pki.createVoterKey('peer', validity);
  const publicKey = createPublicKey((await pki.createRequest('a.test')).privateKey).export({
    type: 'spki',
    format: 'pem',
  });
  const chain = await pki.signPeer(ca, 'host1', publicKey.toString(), validity);
  expect(new X509Certificate(chain)).toMatchObject({ subject: 'CN=host1', subjectAltName: 'DNS:host1' });
  for (const purpose of ['sslserver', 'sslclient']) expect(verify(ca.certificate, chain, purpose)).toBe('stdin: OK\n');
  expect(isPeerCertificate({ chain, ca: ca.certificate })).toBe(true);
  await expect(pki.signPeer(ca, 'host1', 'nonsense', validity)).rejects.toMatchObject({ code: 'refused' });
});

it('a certificate for another key than the requested one is refused', async () => {
  const { chain } = await pki.signLocal(await pki.createVoterKey('local', validity), 'a.test', validity);
  await expect(pki.inspect(chain, 'a.test', (await pki.createRequest('a.test')).csr)).rejects.toThrow('another key');
});

it('the id for renewal information is that of RFC 9773, also for a serial number with the sign bit', async () => {
  const extensions = [
    'subjectAltName=DNS:a.test',
    'subjectKeyIdentifier=69885B6B87464041E1B37B847BA0AE2CDE01C8D4',
    'authorityKeyIdentifier=keyid:always',
  ];
  const key = ['-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:P-256', '-nodes', '-keyout', join(dir, 'key')];
  const args = [
    'req',
    '-x509',
    ...key,
    '-subj',
    '/CN=a',
    '-set_serial',
    '0x87654321',
    ...extensions.flatMap((one) => ['-addext', one]),
  ];
  const { stdout } = spawnSync('openssl', args, { encoding: 'utf8' });
  expect((await pki.inspect(stdout, 'a.test')).renewalId).toBe('aYhba4dGQEHhs3uEe6CuLN4ByNQ.AIdlQyE');
});

it("the voters' keys can be opened with the old and the new CA during a rotation, and only the new one after it", async () => {
  const { store, held, put } = memoryStore();
  const [oldData, newData] = [join(dir, 'old'), join(dir, 'new')];
  for (const data of [oldData, newData]) {
    mkdirSync(data);
    await letIssue(data);
  }
  const [old, fresh] = [createVault(store, oldData), createVault(store, newData)];
  const key = keys.domains.voterKey('local');
  put(key, JSON.stringify({ kind: 'key', id: '', certificate: '', boxes: (await old.seal('key')).boxes }));
  const opened = (boxes: string[] = JSON.parse(held[key] ?? '').boxes) => [old.open(boxes), fresh.open(boxes)];
  const advance = (data: string, step: 'trust' | 'people' | 'reissue' | 'drop') => {
    const deps = { store, data, clock: systemClock, logger: { warn: () => undefined } as unknown as Logger };
    const request = { do: 'change-cas' as const, step, trust: readTrust(newData), issuing: 'sealed' };
    return advanceCaRotation({ ...deps, membership: { getAllNodes: async () => [] } }, request, 'me');
  };
  expect(opened()).toEqual(['key', null]);
  const before = await old.seal('late');
  await advance(oldData, 'trust');
  expect(opened()).toEqual(['key', 'key']);
  expect(await store.txn(before.unchanged, [{ put: 'late', value: '' }])).toBe(0);
  expect(opened((await old.seal('new')).boxes)).toEqual(['new', 'new']);
  await advance(oldData, 'people');
  for (const step of ['reissue', 'drop'] as const) await advance(newData, step);
  expect(opened()).toEqual([null, 'key']);

  writeFileSync(issuingKeysFile(newData), '{"nodes":"damaged"}');
  expect(() => opened()).toThrow('is damaged');
});
