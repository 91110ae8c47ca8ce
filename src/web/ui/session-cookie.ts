/** The session cookie of a voter's page. It contains only a short-lived certificate and its key. */
import { createPrivateKey, X509Certificate } from 'node:crypto';
import type { PeerCertificate } from 'node:tls';
import { userRoles } from '../../api/identity.ts';
import type { Revoked } from '../../api/revoked.ts';
import { type Tls, tlsFromPem } from '../../api/tls.ts';
import { findIssuingCa } from '../../api/trust.ts';
import { lifetimeOf } from '../../api/validity.ts';
import type { Clock } from '../../ports/clock.ts';

export interface SessionPem {
  certificate: string;
  key: string;
}

/** Returns '' if the certificate or the key is malformed. */
export function cookieFor({ certificate, key }: SessionPem): string {
  try {
    const der = createPrivateKey(key).export({ format: 'der', type: 'pkcs8' });
    return `${new X509Certificate(certificate).raw.toString('base64url')}.${der.toString('base64url')}`;
  } catch {
    return '';
  }
}

export interface SessionTrust {
  /** This node's cluster identity and trusted CAs. The CAs change in place during a CA rotation. */
  tls: Tls;
  revoked: Pick<Revoked, 'refusal'>;
  clock: Pick<Clock, 'wallIso'>;
}

export interface PageSession {
  /** The credentials for requests to the cluster, which validates them too. */
  tls: Tls;
  /**
   * Checks that the session is still valid. It runs at every poll for every user, so it avoids parsing certificates.
   */
  isValid(): boolean;
}

/** Returns null if the cookie is invalid, expired or revoked. */
export function openSession(cookie: string, { tls, revoked, clock }: SessionTrust): PageSession | null {
  try {
    const [certificate = '', key = ''] = cookie.split('.').map((part) => Buffer.from(part, 'base64url'));
    const presented = new X509Certificate(certificate);
    const cert = presented.toString();
    const own = createPrivateKey({ key: key as Buffer, format: 'der', type: 'pkcs8' });
    // TLS compares key and certificate only if their types match, and certificates are public.
    if (!presented.checkPrivateKey(own)) return null;
    const pem = own.export({ format: 'pem', type: 'pkcs8' });
    const session = tlsFromPem({ ca: tls.ca, cert, key: pem });
    const { clusterId, role } = session.identity;
    if (clusterId !== tls.identity.clusterId || !userRoles.includes(role)) return null;
    const peer = presented.toLegacyObject() as unknown as PeerCertificate;
    const { endsMs } = lifetimeOf(cert);
    let trusted: { by: Tls['ca'] | null; is: boolean } = { by: null, is: false };
    const isValid = (): boolean => {
      if (trusted.by !== tls.ca) trusted = { by: tls.ca, is: isIssuedBy(cert, tls.ca) };
      return trusted.is && Date.parse(clock.wallIso()) < endsMs && revoked.refusal(peer) === null;
    };
    return isValid() ? { tls: session, isValid } : null;
  } catch {
    return null;
  }
}

function isIssuedBy(cert: string, ca: Tls['ca']): boolean {
  try {
    return findIssuingCa(cert, String(ca)) !== '';
  } catch {
    return false;
  }
}
