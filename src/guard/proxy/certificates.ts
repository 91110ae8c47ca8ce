/** Validates certificates before HAProxy sees them, and keeps the proxy's own key for the connections to other hosts. */
import { createHash, createPrivateKey, createPublicKey, generateKeyPairSync, X509Certificate } from 'node:crypto';
import { dirname, join } from 'node:path';
import { createSecureContext } from 'node:tls';
import { makeDir, orElse, readOrEmpty, writeJsonAtomic, writeTextAtomic } from '../../base/files.ts';
import { ClusterError } from '../../errors.ts';
import type { PeerCertificate } from '../../ports/proxy.ts';
import { isPeerCertificate } from '../../services/site.ts';
import { type ProxyPaths, writeIfChanged, writeRecord } from './files.ts';
import { digestOf } from './render.ts';

const certificatesIn = (pem: string): X509Certificate[] =>
  pem.split(/(?<=-----END CERTIFICATE-----\n)/).map((one) => new X509Certificate(one));

/** Returns the file for HAProxy, or null if it would refuse the pair. One such file would stop it from starting. */
export function pemOf(chain: string, keyPem: string): string | null {
  return orElse(() => {
    const key = createPrivateKey(keyPem);
    const certificates = certificatesIn(chain);
    if (!['rsa', 'ec'].includes(key.asymmetricKeyType ?? '') || !certificates[0]?.checkPrivateKey(key)) return null;
    // Both are written anew, so that nothing else in their text reaches HAProxy.
    const pair = { cert: certificates.join(''), key: String(key.export({ format: 'pem', type: 'pkcs8' })) };
    // Debian's OpenSSL refuses short keys and weak signatures at this level.
    createSecureContext({ ...pair, ciphers: 'DEFAULT:@SECLEVEL=2' });
    return pair.cert + pair.key;
  }, null);
}

export const leafId = (chain: string): string =>
  orElse(() => createHash('sha256').update(new X509Certificate(chain).raw).digest('hex'), '');

/** The end of a valid chain's leaf, ISO 8601. */
export const leafExpiry = (chain: string): string => new Date(new X509Certificate(chain).validTo).toISOString();

const peerKeyFile = ({ keyFile }: ProxyPaths): string => join(dirname(keyFile), 'proxy.key');
const peerCertificateFile = ({ keyFile }: ProxyPaths): string => join(dirname(keyFile), 'proxy-certificate.json');

/** Returns the public key as PEM. It replaces a missing or damaged key. Needs the lock. Throws errno errors. */
export function ensurePeerKey(paths: ProxyPaths): string {
  let key = orElse(() => createPrivateKey(readOrEmpty(peerKeyFile(paths)) ?? ''), null);
  if (key === null) {
    key = generateKeyPairSync('ec', { namedCurve: 'P-256' }).privateKey;
    makeDir(dirname(paths.keyFile));
    writeTextAtomic(peerKeyFile(paths), key.export({ format: 'pem', type: 'pkcs8' }));
  }
  return String(createPublicKey(key).export({ format: 'pem', type: 'spki' }));
}

function peerPemOf(paths: ProxyPaths, { chain, ca }: PeerCertificate): string | null {
  const isSigned = (): boolean =>
    certificatesIn(ca).some(({ publicKey }) => new X509Certificate(chain).verify(publicKey));
  return orElse(isSigned, false) ? pemOf(chain, readOrEmpty(peerKeyFile(paths)) ?? '') : null;
}

/** Throws ClusterError 'refused', or errno errors. */
export function storePeerCertificate(paths: ProxyPaths, { chain, ca }: PeerCertificate): void {
  if (peerPemOf(paths, { chain, ca }) === null)
    throw new ClusterError('refused', "the certificate is not for this proxy's key, or not from the given CA");
  writeJsonAtomic(peerCertificateFile(paths), { chain, ca });
}

/** Without an intact certificate, the proxy forwards nothing until the leader sends one. Throws errno errors. */
export function preparePeer(paths: ProxyPaths): void {
  const peer: unknown = orElse(() => JSON.parse(readOrEmpty(peerCertificateFile(paths)) ?? ''), null);
  const pem = isPeerCertificate(peer) ? peerPemOf(paths, peer) : null;
  if (pem === null || !isPeerCertificate(peer)) {
    writeRecord(paths, 'peer', null);
    return;
  }
  writeIfChanged(join(paths.dir, 'peer.pem'), pem);
  writeIfChanged(join(paths.dir, 'peer-ca.pem'), certificatesIn(peer.ca).join(''));
  const until = leafExpiry(peer.chain);
  writeRecord(paths, 'peer', { id: digestOf(peer.chain), summary: { until, ca: digestOf(peer.ca) } });
}
