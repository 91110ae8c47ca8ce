import { X509Certificate } from 'node:crypto';
import { readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { createProxyHost, createTestCa, sealCertificate, siteOf } from '../../../test/support/proxy.ts';
import { defaultProxySettings, type SealedCertificate } from '../../ports/proxy.ts';
import { isProxyNeeded, ownBinds, type ProxyHost, readSite, siteFile } from './files.ts';
import { digestOf } from './render.ts';
import { applySiteCommand, prepareProxy, removeSite } from './store.ts';

const ca = createTestCa();
const domain = 'shop.test';
const [first, second] = [ca.issue(domain), ca.issue(domain)];
const setup = { settings: defaultProxySettings, binds: ownBinds(defaultProxySettings) };

const send = (host: ProxyHost, ...certificates: SealedCertificate[]) =>
  applySiteCommand(host, 'shop', 'site', { site: siteOf({ domains: [domain], certificates }) });
const pemFiles = ({ dir }: ProxyHost): string[] =>
  readdirSync(dir).flatMap((file) => (file.endsWith('.pem') ? readFileSync(join(dir, file), 'utf8') : []));

async function hostWithSite() {
  const host = createProxyHost();
  await prepareProxy(host, setup);
  const certificate = sealCertificate('shop', domain, first, [host.publicKey]);
  return { host, certificate, ...(await send(host, certificate)) };
}

describe('a stored site', () => {
  it("has its key in the clear only in the proxy's directory", async () => {
    const { host } = await hostWithSite();
    expect(pemFiles(host)).toEqual([first.chain + first.key]);
    for (const file of readdirSync(host.dir)) expect(statSync(join(host.dir, file)).mode & 0o007).toBe(0);
    const readable = [siteFile(host, 'shop'), ...readdirSync(host.records).map((file) => join(host.records, file))];
    for (const file of readable) expect(readFileSync(file, 'utf8')).not.toContain(first.key.split('\n')[1]);
  });

  it.each<[string, (publicKey: string) => SealedCertificate]>([
    ['is not encrypted for this host', () => sealCertificate('shop', domain, second, [])],
    ['is encrypted for another service', (key) => sealCertificate('blog', domain, second, [key])],
    ['has the wrong key', (key) => sealCertificate('shop', domain, { ...second, key: first.key }, [key])],
    ['has a short key', (key) => sealCertificate('shop', domain, ca.issue(domain, ['rsa:1024']), [key])],
    [
      'has a damaged chain',
      (key) => sealCertificate('shop', domain, { ...second, chain: second.chain + ca.ca.replace('MII', 'AAA') }, [key]),
    ],
  ])('keeps its certificate if the new one %s', async (_, make) => {
    const { host } = await hostWithSite();
    expect((await send(host, make(host.publicKey))).missing).toEqual([domain]);
    expect(readSite(host, 'shop')?.summary.missing).toEqual([domain]);
    expect(pemFiles(host)).toEqual([first.chain + first.key]);
  });

  it('reports when its certificate expires', async () => {
    const { host } = await hostWithSite();
    const { validTo } = new X509Certificate(first.chain);
    expect(readSite(host, 'shop')?.summary.expiresAt).toBe(new Date(validTo).toISOString());
  });

  it('shares its key with another host, which needs it only once', async () => {
    const { host, certificate } = await hostWithSite();
    const other = createProxyHost();
    const { keys } = await applySiteCommand(host, 'shop', 'shareCertificates', { publicKey: other.publicKey });
    const shared = { ...certificate.key, keys: { [other.publicKey]: keys[certificate.id] ?? '' } };
    expect((await send(other, certificate)).missing).toEqual([domain]);
    expect((await send(other, { ...certificate, key: shared })).missing).toEqual([]);
    expect((await send(other, certificate)).missing).toEqual([]);
    expect(pemFiles(other)).toEqual([first.chain + first.key]);
  });

  it.each([
    ['truncated', (text: string) => text.slice(0, 100)],
    ['changed in one letter', (text: string) => text.replace('shop.test', 'shoq.test')],
  ])('is asked for again if its file is %s', async (_, damage) => {
    const { host, certificate } = await hostWithSite();
    const before = readSite(host, 'shop');
    writeFileSync(siteFile(host, 'shop'), damage(readFileSync(siteFile(host, 'shop'), 'utf8')));
    expect(readSite(host, 'shop')?.summary.digest).toBe('');
    await prepareProxy(host, setup);
    expect(readSite(host, 'shop')?.summary).toMatchObject({ digest: '', problem: expect.stringContaining('damaged') });
    await send(host, certificate);
    expect(readSite(host, 'shop')).toEqual(before);
  });

  it.each([
    ['a site without domains', (host: ProxyHost) => applySiteCommand(host, 'shop', 'site', { site: siteOf({}) })],
    ['the removal of its service', (host: ProxyHost) => removeSite(host, 'shop')],
  ])('and its keys are deleted by %s', async (_, remove) => {
    const { host } = await hostWithSite();
    expect(isProxyNeeded(host)).toBe(true);
    await remove(host);
    expect([isProxyNeeded(host), readSite(host, 'shop'), pemFiles(host)]).toEqual([false, null, []]);
  });

  it('is not replaced by an invalid one', async () => {
    const { host } = await hostWithSite();
    const site = siteOf({ domains: ['a.test\nb'] });
    await expect(applySiteCommand(host, 'shop', 'site', { site })).rejects.toMatchObject({ code: 'usage' });
    expect(readSite(host, 'shop')?.domains).toEqual([domain]);
  });
});

it("a proxy accepts a certificate only for its own key, and asks for another after that key's damage", async () => {
  const { host, peerKey, certificate } = await hostWithSite();
  const store = (peer: { chain: string; ca: string }) => applySiteCommand(host, 'shop', 'peerCertificate', { peer });
  await expect(store({ chain: first.chain, ca: ca.ca })).rejects.toMatchObject({ code: 'refused' });
  await expect(store({ ...ca.issuePeer('a', peerKey), ca: second.chain })).rejects.toMatchObject({ code: 'refused' });
  await store(ca.issuePeer('a', peerKey));
  expect(readSite(host, 'shop')?.summary.peer?.ca).toBe(digestOf(ca.ca));
  writeFileSync(join(dirname(host.keyFile), 'proxy.key'), 'x');
  await prepareProxy(host, setup);
  expect(readSite(host, 'shop')?.summary.peer).toBeUndefined();
  expect((await send(host, certificate)).peerKey).not.toBe(peerKey);
});

describe('the certificate of a domain that has moved', () => {
  const take = (host: ProxyHost, certificate: SealedCertificate, keys: Record<string, string>) => {
    const certificates = [{ ...certificate, sealedFor: 'shop', key: { ...certificate.key, keys } }];
    return applySiteCommand(host, 'store', 'site', { site: siteOf({ domains: [domain], certificates }) });
  };

  it('comes from the old site, outlasts it, and can be shared with a new host', async () => {
    const [{ host, certificate }, joined] = [await hostWithSite(), createProxyHost()];
    expect((await take(host, certificate, {})).missing).toEqual([]);
    await removeSite(host, 'shop');
    await prepareProxy(host, setup);
    expect(pemFiles(host)).toEqual([first.chain + first.key]);
    const { publicKey } = joined;
    const { keys } = await applySiteCommand(host, 'store', 'shareCertificates', { publicKey });
    expect((await take(joined, certificate, { [publicKey]: keys[certificate.id] ?? '' })).missing).toEqual([]);
  });

  it('opens in the form that 0.9.0 has stored', async () => {
    const { host, certificate } = await hostWithSite();
    await take(host, certificate, certificate.key.keys);
    await removeSite(host, 'shop');
    const file = siteFile(host, 'store');
    const stored = JSON.parse(readFileSync(file, 'utf8'));
    const [original] = stored.site.certificates;
    stored.site.certificates = [{ ...original, sealedFor: undefined, original }];
    writeFileSync(file, JSON.stringify(stored));
    await prepareProxy(host, setup);
    expect(pemFiles(host)).toEqual([first.chain + first.key]);
  });
});
