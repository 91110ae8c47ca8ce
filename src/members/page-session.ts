/**
 * What anybody may be certified for, as it crosses the wire: himself. A session with the page that a voter serves, which does not last;
 * or a new certificate in the place of the one that he has, which is good for as long as that.
 */
import { z } from 'zod';

/** Requests a certificate for the caller: a short-lived page session, or a replacement with the same expiry date. */
export const sessionRequestSchema = z.looseObject({
  /** A certificate request as PEM. The key stays with the caller. */
  csr: z.string().min(1).max(8_192),
  /** Replaces the caller's current certificate. */
  renews: z.boolean().default(false),
});
export type SessionRequest = z.input<typeof sessionRequestSchema>;

export interface SessionAnswer {
  /** PEM. */
  certificate: string;
  /** After a renewal: the CAs to trust, as PEM. */
  ca?: string;
}

/** The caller, as identified by its certificate. */
export interface Opener {
  role: string;
  name: string;
  /** SHA-256 of that certificate, 64 hex digits. The session is valid only as long as that certificate. */
  fingerprint: string;
}
