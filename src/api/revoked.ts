/**
 * A node's list of revoked certificates, persisted across restarts. Their calls are refused and their connections
 * closed.
 */
import { X509Certificate } from 'node:crypto';
import type { PeerCertificate } from 'node:tls';
import { z } from 'zod';
import { readTextOrNull, writeJsonAtomic } from '../base/files.ts';
import { parseAs } from '../base/parse-as.ts';
import { type Revocation, revocationOf, revocationSchema } from '../cluster/members/revocations.ts';
import { asClusterError, ClusterError } from '../errors.ts';
import type { Logger } from '../ports/logger.ts';
import { fingerprintOf, identityOfAltName } from './identity.ts';
import type { Tls } from './tls.ts';
import { findIssuingCa } from './trust.ts';
import { lifetimeBetween, lifetimeOf } from './validity.ts';

export interface Revoked {
  /** Returns the error for a revoked certificate, or null. */
  refusal(certificate: PeerCertificate): ClusterError | null;
  /** Returns the latest list from the cluster. */
  list(): readonly Revocation[];
  /** Replaces the list with the cluster's current one. Never throws. */
  learn(list: readonly Revocation[]): void;
  /** Calls the listener when the list changes. */
  onChange(listener: () => void): void;
}

/**
 * Returns why this node would refuse a certificate, or null if it is valid.
 * @param tls the node's trusted CAs and cluster identity
 */
export function refusalOfPem(
  pem: string,
  { tls, revoked, nowMs }: { tls: Tls; revoked: Pick<Revoked, 'refusal'>; nowMs: number },
): string | null {
  try {
    const shown = new X509Certificate(pem);
    findIssuingCa(pem, String(tls.ca));
    const { fromMs, endsMs } = lifetimeOf(pem);
    if (nowMs < fromMs || nowMs >= endsMs) return 'this certificate is not valid at this time';
    if (identityOfAltName(shown.subjectAltName)?.clusterId !== tls.identity.clusterId)
      return 'this certificate belongs to another cluster';
    return revoked.refusal(shown.toLegacyObject() as unknown as PeerCertificate)?.message ?? null;
  } catch (thrown) {
    return asClusterError(thrown).message;
  }
}

const fileSchema = z.looseObject({ revoked: z.array(revocationSchema) });

/** @param file stores the list for the next start */
export function createRevoked(file: string, logger: Pick<Logger, 'warn'>): Revoked {
  let revoked: readonly Revocation[] = read(file);
  const listeners: (() => void)[] = [];
  return {
    refusal(certificate) {
      if (revoked.length === 0) return null;
      const { role = '', name = '' } = identityOfAltName(certificate.subjectaltname) ?? {};
      const fingerprint = fingerprintOf(certificate);
      const { issuedMs } = lifetimeBetween(certificate.valid_from, certificate.valid_to);
      const found = revocationOf(revoked, { fingerprint, role, name, issuedMs });
      if (found === undefined) return null;
      return new ClusterError('denied', `this certificate of ${role} ${name} was revoked`, {
        seen: [`on ${found.at}`, found.why].filter(Boolean).join(': '),
        next:
          role === 'node'
            ? 'join the node again with a new token'
            : 'ask an operator for a new certificate: claudecluster operator create',
      });
    },
    list: () => revoked,
    learn(list) {
      if (JSON.stringify(list) === JSON.stringify(revoked)) return;
      revoked = list;
      for (const listener of listeners) listener();
      try {
        writeJsonAtomic(file, { v: 1, revoked });
      } catch (thrown) {
        logger.warn({ error: asClusterError(thrown, 'disk').message }, 'cannot save the list of revoked certificates');
      }
    },
    onChange: (listener) => void listeners.push(listener),
  };
}

function read(file: string): Revocation[] {
  try {
    const parsed = parseAs(readTextOrNull(file) ?? '', fileSchema);
    return 'value' in parsed ? parsed.value.revoked : [];
  } catch {
    return []; // The cluster sends the list again shortly.
  }
}
