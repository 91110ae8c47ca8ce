/** Whether a certificate is valid, as it crosses the wire: for a server that is no node, and hears its bearer (mcp/http.ts). */
import { z } from 'zod';

/** Asks whether a client's certificate is valid, for a server that is not a node (mcp/http.ts). */
export const certificateCheckSchema = z.looseObject({
  /** PEM. */
  certificate: z.string().min(1).max(8_192),
});
export type CertificateCheck = z.infer<typeof certificateCheckSchema>;

export const verdictSchema = z.looseObject({
  /** Why the cluster refuses the certificate, or null if it is valid. */
  refused: z.string().nullable(),
});
export type CertificateVerdict = z.infer<typeof verdictSchema>;
