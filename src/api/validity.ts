/** Computes a certificate's validity period and renewal time. Pure: the caller supplies the time. */
import { X509Certificate } from 'node:crypto';

/** Certificates are backdated by this much for slow clocks, but never by more than their lifetime. */
const backdatedMs = 3_600_000;

export function validity(now: Date, lifeMs: number): { notBefore: Date; notAfter: Date } {
  const atMs = now.getTime();
  return { notBefore: new Date(atMs - Math.min(backdatedMs, lifeMs)), notAfter: new Date(atMs + lifeMs) };
}

/** Wall-clock ms. */
export interface CertificateLifetime {
  /** The certificate is not valid before this time. */
  fromMs: number;
  issuedMs: number;
  endsMs: number;
}

export function lifetimeOf(pem: string | Buffer): CertificateLifetime {
  const { validFrom, validTo } = new X509Certificate(pem);
  return lifetimeBetween(validFrom, validTo);
}

/** Like `lifetimeOf`, for the two dates as Node.js prints them. */
export function lifetimeBetween(validFrom: string, validTo: string): CertificateLifetime {
  const [fromMs, endsMs] = [Date.parse(validFrom), Date.parse(validTo)];
  const totalMs = endsMs - fromMs;
  return { fromMs, issuedMs: fromMs + (totalMs >= 2 * backdatedMs ? backdatedMs : totalMs / 2), endsMs };
}

/**
 * Returns a time between 50 and 66 % of the lifetime, so that certificates issued together are not renewed together.
 * @param jitter a random number from 0 to 1
 */
export function renewalMs({ issuedMs, endsMs }: Omit<CertificateLifetime, 'fromMs'>, jitter: number): number {
  return issuedMs + (0.5 + 0.16 * jitter) * (endsMs - issuedMs);
}
