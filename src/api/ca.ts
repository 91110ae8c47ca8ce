/**
 * The cluster's certificate authority (ECDSA P-256, PEM): creates keys, CAs, certificates, and revocation lists for
 * etcd. The X.509 library is loaded on first use.
 */
import { createPublicKey } from 'node:crypto';
import { ClusterError } from '../errors.ts';
import { type Identity, identityUri, pageSessionUri, type Role, serviceUris } from './identity.ts';
import { validity } from './validity.ts';

export interface Ca {
  clusterId: string;
  certPem: string;
  keyPem: string;
}

export interface CertRequest {
  role: Role;
  /** nodeId, or a person's or program's name. */
  name: string;
  /** Additional hostnames. localhost is always included. */
  dns?: readonly string[];
  /** Additional IP addresses. 127.0.0.1 and ::1 are always included. */
  ips?: readonly string[];
  /** Days of validity. */
  days: number;
  /** Start of the validity, backdated by up to an hour for slow clocks. Default: the system time. */
  now?: Date | undefined;
  /** A certificate request as PEM, so that the private key stays with its owner. Default: generate a key. */
  csr?: string;
  /** Marks a page session, which may only watch and control updates, regardless of its role. Default: false. */
  forPage?: boolean;
  /** Required for an app-deployer, and refused for other roles. */
  services?: readonly string[] | undefined;
}

export interface Issued {
  identity: Identity;
  certPem: string;
  keyPem: string;
}

const dayMs = 86_400_000;
const caDays = 3650;

/**
 * Creates a certificate request and returns it with its key. It has no names, because the issuer chooses them. Throws
 * ClusterError 'config' if `known` is unusable.
 * @param known an existing key as PEM; by default a key is generated
 */
export async function createRequest(known?: string): Promise<{ csr: string; keyPem: string }> {
  const x509 = await loadX509();
  const { keys, keyPem } = known === undefined ? await newKeys() : { keys: await pairOf(known), keyPem: known };
  const request = await x509.Pkcs10CertificateRequestGenerator.create({ name: 'CN=node', keys, signingAlgorithm });
  return { csr: `${request.toString('pem')}\n`, keyPem };
}

/** Verifies a request's signature and returns its public key. Throws ClusterError 'usage'. */
async function requestedKey(x509: X509, csr: string): Promise<CryptoKey> {
  try {
    const request = new x509.Pkcs10CertificateRequest(csr);
    if (!(await request.verify())) throw new Error("the signature does not match the request's key");
    return await request.publicKey.export(keyAlgorithm, ['verify']);
  } catch (cause) {
    throw new ClusterError('usage', 'invalid certificate request', { seen: String(cause) }, cause);
  }
}

function daysFrom(now: Date, days: number): { notBefore: Date; notAfter: Date } {
  if (!Number.isFinite(days) || days <= 0)
    throw new ClusterError('usage', 'days of validity must be positive', { seen: String(days) });
  return validity(now, days * dayMs);
}

/**
 * Creates a CA for one cluster, valid for ten years.
 * @param clusterId a host name label; throws ClusterError 'usage' otherwise
 */
export async function createCa(clusterId: string, now: Date = new Date()): Promise<Ca> {
  identityUri({ clusterId, role: 'node', name: 'check' });
  const x509 = await loadX509();
  const { keys, keyPem } = await newKeys();
  const certificate = await x509.X509CertificateGenerator.createSelfSigned({
    name: `CN=claudecluster CA ${clusterId}`,
    keys,
    signingAlgorithm,
    ...daysFrom(now, caDays),
    extensions: [
      new x509.BasicConstraintsExtension(true, 0, true),
      new x509.KeyUsagesExtension(x509.KeyUsageFlags.keyCertSign | x509.KeyUsageFlags.cRLSign, true),
      await x509.SubjectKeyIdentifierExtension.create(keys.publicKey),
    ],
  });
  return { clusterId, certPem: `${certificate.toString('pem')}\n`, keyPem };
}

/**
 * Issues a certificate for both server and client use (etcd members need both). Generates a key unless `csr` is given.
 * Throws ClusterError 'usage' for an invalid name or lifetime, and 'config' if the CA cannot sign.
 */
export async function issueCert(ca: Ca, request: CertRequest): Promise<Issued> {
  const { role, name, services } = request;
  const identity: Identity = { clusterId: ca.clusterId, role, name, ...(services && { services }) };
  const uris = [identityUri(identity), ...serviceUris(identity), ...(request.forPage ? [pageSessionUri] : [])];
  const x509 = await loadX509();
  const issuer = new x509.X509Certificate(ca.certPem);
  const { publicKey, keyPem } =
    request.csr === undefined
      ? await newKeys().then(({ keys, keyPem: pem }) => ({ publicKey: keys.publicKey, keyPem: pem }))
      : { publicKey: await requestedKey(x509, request.csr), keyPem: '' };
  const dns = new Set(['localhost', ...(request.dns ?? [])]);
  const ips = new Set(['127.0.0.1', '::1', ...(request.ips ?? [])]);
  const certificate = await x509.X509CertificateGenerator.create({
    subject: `CN=${request.name}, O=claudecluster ${request.role}`,
    issuer: issuer.subject,
    publicKey,
    signingKey: await importKey(ca.keyPem),
    signingAlgorithm,
    ...daysFrom(request.now ?? new Date(), request.days),
    extensions: [
      new x509.BasicConstraintsExtension(false, undefined, true),
      new x509.KeyUsagesExtension(x509.KeyUsageFlags.digitalSignature, true),
      new x509.ExtendedKeyUsageExtension([x509.ExtendedKeyUsage.serverAuth, x509.ExtendedKeyUsage.clientAuth]),
      new x509.SubjectAlternativeNameExtension([
        ...uris.map((value) => ({ type: 'url' as const, value })),
        ...[...dns].map((value) => ({ type: 'dns' as const, value })),
        ...[...ips].map((value) => ({ type: 'ip' as const, value })),
      ]),
      await x509.AuthorityKeyIdentifierExtension.create(issuer.publicKey),
      await x509.SubjectKeyIdentifierExtension.create(publicKey),
    ],
  });
  return { identity, certPem: `${certificate.toString('pem')}\n`, keyPem };
}

/**
 * Cross-signs a CA's key with the root, so that a host that knows the root's hash can verify the CA. The host then
 * trusts only that CA's own certificate, never certificates from the root's other CAs.
 */
export async function crossSignCa(root: Ca, ca: Ca, now: Date = new Date()): Promise<string> {
  const x509 = await loadX509();
  const [issuer, subject] = [new x509.X509Certificate(root.certPem), new x509.X509Certificate(ca.certPem)];
  const certificate = await x509.X509CertificateGenerator.create({
    subject: subject.subject,
    issuer: issuer.subject,
    publicKey: subject.publicKey,
    signingKey: await importKey(root.keyPem),
    signingAlgorithm,
    ...daysFrom(now, caDays),
    extensions: [
      new x509.BasicConstraintsExtension(true, 0, true),
      new x509.KeyUsagesExtension(x509.KeyUsageFlags.keyCertSign | x509.KeyUsageFlags.cRLSign, true),
    ],
  });
  return `${certificate.toString('pem')}\n`;
}

export type X509 = typeof import('@peculiar/x509');

export const keyAlgorithm = { name: 'ECDSA', namedCurve: 'P-256' } as const;
export const signingAlgorithm = { name: 'ECDSA', hash: 'SHA-256' } as const;

/**
 * Loads the X.509 library on first use, which saves the daemon 0.2 s and several MB. The library's dependency container
 * needs the Reflect metadata proposal.
 */
export async function loadX509(): Promise<X509> {
  await import('reflect-metadata/lite');
  const x509 = await import('@peculiar/x509');
  x509.cryptoProvider.set(crypto);
  return x509;
}

export async function newKeys(): Promise<{ keys: CryptoKeyPair; keyPem: string }> {
  const keys = await crypto.subtle.generateKey(keyAlgorithm, true, ['sign', 'verify']);
  const pkcs8 = await crypto.subtle.exportKey('pkcs8', keys.privateKey);
  const lines =
    Buffer.from(pkcs8)
      .toString('base64')
      .match(/.{1,64}/g) ?? [];
  return { keys, keyPem: `-----BEGIN PRIVATE KEY-----\n${lines.join('\n')}\n-----END PRIVATE KEY-----\n` };
}

/** Derives the key pair from a private key. Throws ClusterError 'config' if the key is unusable. */
export async function pairOf(keyPem: string): Promise<CryptoKeyPair> {
  const privateKey = await importKey(keyPem);
  const spki = createPublicKey(keyPem).export({ type: 'spki', format: 'der' });
  return { privateKey, publicKey: await crypto.subtle.importKey('spki', spki, keyAlgorithm, true, ['verify']) };
}

/** Imports a signing key. Throws ClusterError 'config'. */
export async function importKey(pem: string): Promise<CryptoKey> {
  const body = pem.replace(/-----[^-]+-----/g, '').replace(/\s+/g, '');
  try {
    return await crypto.subtle.importKey('pkcs8', Buffer.from(body, 'base64'), keyAlgorithm, false, ['sign']);
  } catch (cause) {
    throw new ClusterError('config', 'the key is not a PKCS#8 P-256 key', {}, cause);
  }
}

/**
 * A prebuilt empty CRL in DER. etcd reads only the serial numbers, so a node need not load the X.509 library to sign
 * one.
 */
export const emptyCrl: Buffer = Buffer.from(
  'MIGYMEACAQEwCgYIKoZIzj0EAwIwIDEeMBwGA1UEAxMVY2xhdWRlY2x1c3RlciBDQSBub25lFw0yNjAxMDEwMDAwMDBaMAoGCCqGSM49BAMCA0gA' +
    'MEUCIGapjqFTRZ4+QoEq8xXhINaRdgdC5Lx6R4Ak7TAZXfp7AiEAh/b55hDuOQzD29siCt4lqKHXmI7bJN3tosDRmDvg9HY=',
  'base64',
);

/** @param serials hexadecimal. Returns DER. Throws ClusterError 'config' for a CA that cannot sign. */
export async function createCrl(ca: Ca, serials: readonly string[], now: Date = new Date()): Promise<Buffer> {
  const x509 = await loadX509();
  const crl = await x509.X509CrlGenerator.create({
    issuer: new x509.X509Certificate(ca.certPem).subject,
    thisUpdate: now,
    entries: serials.map((serialNumber) => ({ serialNumber, revocationDate: now })),
    signingAlgorithm,
    signingKey: await importKey(ca.keyPem),
  });
  return Buffer.from(crl.rawData);
}
