/** The requests that clients send about membership and certificates, and their responses. */

import { z } from 'zod';
import { nodeIdPattern } from '../../base/address.ts';
import { isServiceName, serviceNameRule } from '../../base/service-names.ts';
import { type CaProgress, caSteps } from './ca-steps.ts';
import type { Revocation } from './revocations.ts';
import type { TokenView } from './tokens.ts';

const nodeId = z.string().regex(nodeIdPattern, 'a nodeId');

export const memberRequestSchema = z.discriminatedUnion('do', [
  z.looseObject({
    do: z.literal('create-token'),
    role: z.enum(['voter', 'worker']),
    node: nodeId.optional(),
    uses: z.int().min(1).max(1_000),
    ttlMs: z
      .int()
      .min(10_000)
      .max(7 * 86_400_000),
  }),
  z.looseObject({ do: z.literal('list-tokens') }),
  z.looseObject({ do: z.literal('list-people') }),
  z.looseObject({ do: z.literal('revoke-token'), id: z.string().regex(/^[0-9a-f]{12}$/, 'a token ID') }),
  z.looseObject({
    do: z.literal('certify'),
    name: z.string().regex(/^[A-Za-z0-9]([A-Za-z0-9._@-]{0,62}[A-Za-z0-9])?$/, 'letters, digits and . _ @ - inside'),
    role: z.enum(['operator', 'deployer', 'app-deployer', 'viewer']),
    /** The services of an app-deployer. */
    services: z.array(z.string().refine(isServiceName, serviceNameRule)).max(64).optional(),
    days: z.int().min(1).max(3_650),
    /** As PEM. The key stays with the caller. */
    csr: z.string().max(8_192),
    /** Fingerprint of the certificate that this one replaces. Revoking that one revokes both. */
    renews: z
      .string()
      .regex(/^[0-9a-f]{64}$/, 'a fingerprint')
      .optional(),
  }),
  z.looseObject({
    do: z.literal('revoke'),
    /**
     * A name, or a certificate's fingerprint with or without colons. `node/NAME` and `person/NAME` disambiguate a name.
     */
    who: z
      .string()
      .regex(/^((node|person)\/)?[A-Za-z0-9]([A-Za-z0-9._@:-]{0,126}[A-Za-z0-9])?$/, 'a name or a fingerprint'),
    why: z.string().max(500).default(''),
  }),
  z.looseObject({
    do: z.literal('change-cas'),
    step: z.enum(caSteps),
    /** For the first step: the new CAs (api/trust.ts), and their keys, encrypted for the voters. */
    trust: z.looseObject({}).optional(),
    issuing: z.string().max(8_192).optional(),
  }),
  z.looseObject({ do: z.literal('remove'), node: nodeId, dead: z.boolean() }),
]);
export type MemberRequest = z.infer<typeof memberRequestSchema>;

export interface MemberAnswer {
  /** For `create-token`: the text to copy to the new host. */
  token?: string;
  tokens?: TokenView[];
  /** For `certify`: the certificate and the CAs to trust, as PEM. */
  certificate?: string;
  ca?: string;
  /** For `revoke`: the stored revocation. */
  revoked?: Revocation;
  /** How many recorded user certificates the revocation covers. */
  noted?: number;
  /** For `list-people`, and if a revocation covers none: the users and programs with a valid certificate. */
  known?: string[];
  /** Only for clients of 0.9.0, which otherwise warn that a user may share the node's name. */
  unambiguous?: true;
  /** For `change-cas`: the progress of the rotation. */
  cas?: CaProgress;
  /** For `remove`: the role of the removed node. */
  removed?: 'voter' | 'worker';
}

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
export interface SessionOwner {
  role: string;
  name: string;
  /** The services of an app-deployer. */
  services?: readonly string[];
  /** SHA-256 of that certificate, 64 hex digits. The session is valid only as long as that certificate. */
  fingerprint: string;
}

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
