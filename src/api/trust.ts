/**
 * A cluster's chain of trust: an offline root, and below it one CA each for nodes and users, etcd clients, and etcd
 * peers. A new node verifies the root by the hash in its token, and the CAs by the root. Every node keeps the
 * certificates in trust.json; only voters keep the keys, in issuing.json.
 */
import { createHash, X509Certificate } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { z } from 'zod';
import { writeJsonAtomic } from '../base/files.ts';
import { ClusterError } from '../errors.ts';
import type { Ca } from './ca.ts';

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
export function findIssuingCa(certificate: string, bundle: string): string {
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

/** Keys of the issuing CAs, PEM. */
export type IssuingKeys = Record<Issuer, string>;

const trustFile = (data: string): string => join(data, 'trust.json');
/** Anyone who can read this file can issue certificates. */
export const issuingKeysFile = (data: string): string => join(data, 'issuing.json');

/** False for a cluster that was created without a root CA, as by 0.1.0. */
export const hasTrust = (data: string): boolean => existsSync(trustFile(data));

/** Checks whether this node has the keys of the issuing CAs. */
export const canIssue = (data: string): boolean => hasTrust(data) && existsSync(issuingKeysFile(data));

export function writeTrust(data: string, trust: Trust): void {
  writeJsonAtomic(trustFile(data), trust);
}

export function writeIssuingKeys(data: string, keys: IssuingKeys): void {
  writeJsonAtomic(issuingKeysFile(data), keys);
}

/** Throws ClusterError 'config' if the cluster has no root CA or the file is damaged. */
export function readTrust(data: string): Trust {
  return trustSchema.parse(readOr(trustFile(data), 'cannot create tokens or admit nodes'));
}

/** Throws ClusterError 'config'. */
export function readIssuingCas(data: string): Record<Issuer, Ca> {
  const { clusterId, authorities } = readTrust(data);
  const keys = readOr(issuingKeysFile(data), 'this node cannot issue certificates') as IssuingKeys;
  const caOf = (issuer: Issuer): Ca => ({ clusterId, certPem: authorities[issuer], keyPem: keys[issuer] });
  return Object.fromEntries(issuers.map((issuer) => [issuer, caOf(issuer)])) as Record<Issuer, Ca>;
}

function readOr(file: string, what: string): unknown {
  try {
    return JSON.parse(readFileSync(file, 'utf8'));
  } catch (cause) {
    const next = 'use a voter that was set up with `claudecluster init` or `join`';
    throw new ClusterError(
      'config',
      `${what}: ${file} cannot be read`,
      { seen: (cause as Error).message, next },
      cause,
    );
  }
}
