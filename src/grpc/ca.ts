/** A cluster's own certificate authority: ECDSA P-256, PEM. Loaded only where certificates are made. */
import type { webcrypto } from 'node:crypto';
import { ClusterError } from '../errors.ts';
import { importKey, keyAlgorithm, loadX509, newKeys, pairOf, signingAlgorithm, type X509 } from './ca-keys.ts';
import { type Identity, identityUri, pageSessionUri, type Role } from './identity.ts';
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
async function requestedKey(x509: X509, csr: string): Promise<webcrypto.CryptoKey> {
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
  const identity: Identity = { clusterId: ca.clusterId, role: request.role, name: request.name };
  const uri = identityUri(identity);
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
        { type: 'url', value: uri },
        ...(request.forPage ? [{ type: 'url' as const, value: pageSessionUri }] : []),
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
export async function certifyCa(root: Ca, ca: Ca, now: Date = new Date()): Promise<string> {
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
