/**
 * What a cluster is trusted by: an offline root, and below it a CA for nodes and people, one for who may speak to etcd, and one
 * for etcd's members among themselves. A new node knows the root by the hash in its token, and everything else by the root.
 */
import { createHash, X509Certificate } from 'node:crypto';
import { z } from 'zod';
import { ClusterError } from '../errors.ts';

export const issuers = ['nodes', 'etcd', 'peers'] as const;
export type Issuer = (typeof issuers)[number];

const pem = z.string().min(1).max(8_192);
const perIssuer = z.strictObject({ nodes: pem, etcd: pem, peers: pem });

export const trustSchema = z.looseObject({
  clusterId: z.string().min(1),
  /** The root's certificate. */
  root: pem,
  /** Each CA's self-signed certificate. These are the trust anchors. */
  authorities: perIssuer,
  /** Each CA's key, cross-signed by the root. */
  certified: perIssuer,
});
export type Trust = z.infer<typeof trustSchema>;

/**
 * Returns the SHA-256 of the certificate's DER as 64 hex digits. Throws ClusterError 'denied' for an invalid
 * certificate.
 */
export function fingerprint(certificate: string): string {
  return createHash('sha256').update(parse(certificate).raw).digest('hex');
}

/** Verifies the CAs against the root's fingerprint. Throws ClusterError 'denied' with the check that failed. */
export function checkTrust(trust: Trust, rootFingerprint: string): void {
  const refuse = (what: string, detail: { seen?: string; wanted?: string } = {}): ClusterError =>
    new ClusterError('denied', what, {
      ...detail,
      next: 'another server may be answering at that address, or the token belongs to another cluster; check both on a voter',
    });
  const seen = fingerprint(trust.root);
  if (seen !== rootFingerprint)
    throw refuse("the token does not match this cluster's root CA", { seen, wanted: rootFingerprint });
  const root = parse(trust.root);
  for (const issuer of issuers) {
    const [own, certified] = [parse(trust.authorities[issuer]), parse(trust.certified[issuer])];
    const sameKey = own.publicKey.equals(certified.publicKey);
    if (!certified.verify(root.publicKey) || !own.verify(own.publicKey) || !sameKey) {
      throw refuse(`the root CA did not sign the CA for ${issuer}`);
    }
  }
}

/**
 * Finds the CA that issued a certificate; a CA rotation puts several in one bundle. Throws ClusterError 'config' if
 * none did.
 * @param bundle concatenated PEM certificates
 */
export function caThatCertified(certificate: string, bundle: string): string {
  const trusted = bundle.match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g) ?? [];
  const own = parse(certificate);
  const found = trusted.find((one) => own.verify(parse(one).publicKey));
  if (found !== undefined) return found;
  throw new ClusterError('config', 'none of the trusted CAs issued this certificate', {
    next: 'claudecluster operator renew',
  });
}

function parse(certificate: string): X509Certificate {
  try {
    return new X509Certificate(certificate);
  } catch (cause) {
    throw new ClusterError('denied', 'the certificate cannot be parsed', {}, cause);
  }
}
