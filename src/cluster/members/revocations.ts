/** The store's record of a revocation, and which certificates it covers. Pure. */
import { z } from 'zod';

export const revocationSchema = z.looseObject({
  /** SHA-256 of one certificate, 64 hex digits. '' covers every certificate for `name` issued up to `at`. */
  fingerprint: z.string().default(''),
  name: z.string().default(''),
  /** Whether `name` is a node, as opposed to a user or program. */
  ofNode: z.boolean().default(false),
  at: z.string(),
  /** The time by which every covered certificate has expired. */
  until: z.string(),
  /** Hex serial numbers of a voter's etcd certificates. Absent for other callers. */
  etcd: z
    .array(z.string().regex(/^[0-9A-F]+$/))
    .optional()
    .catch(undefined),
  by: z.string().default(''),
  why: z.string().default(''),
});
export type Revocation = z.infer<typeof revocationSchema>;

/**
 * The name in root's certificate on a host. These certificates last ten years, and most are not recorded in the store.
 */
export const rootAt = (nodeId: string): string => `root@${nodeId}`;

/** The certificate that a caller presented. */
export interface PresentedCertificate {
  fingerprint: string;
  role: string;
  name: string;
  /** Wall-clock ms. */
  issuedMs: number;
}

/** Finds the revocation that covers the certificate, if any. */
export function revocationOf(revoked: readonly Revocation[], presented: PresentedCertificate): Revocation | undefined {
  return revoked.find(({ fingerprint, name, ofNode, at }) => {
    if (fingerprint !== '') return fingerprint === presented.fingerprint;
    return name === presented.name && ofNode === (presented.role === 'node') && presented.issuedMs <= Date.parse(at);
  });
}
