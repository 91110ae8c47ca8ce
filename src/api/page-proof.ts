/**
 * Before a client sends a session key to a page, the page proves that a voter serves it by signing the client's
 * challenge with the node's key. This also works through `ssh -L` and through proxies, with or without TLS.
 */
import { createPrivateKey, type KeyObject, sign, verify, X509Certificate } from 'node:crypto';
import { z } from 'zod';
import { parseAs } from '../base/parse-as.ts';
import { checkNodeIdentity, type Tls } from './tls.ts';
import { findIssuingCa } from './trust.ts';
import { lifetimeOf } from './validity.ts';

/** The client's challenge: 32 random bytes in hex. */
export const challengePattern = /^[0-9a-f]{64}$/;

const proofSchema = z.looseObject({
  /** The node's certificate as PEM. */
  certificate: z.string().max(16_384),
  /** base64 */
  signature: z.string().max(4_096),
});

/** No other protocol signs a text that begins like this. */
const signed = (challenge: string): Buffer => Buffer.from(`claudecluster page of a voter\n${challenge}\n`);

/** Ed25519 and Ed448 have a digest of their own. */
const digestFor = (key: KeyObject): string | null => (key.asymmetricKeyType?.startsWith('ed') ? null : 'sha256');

/** Answers a challenge with JSON. @param challenge must match `challengePattern` */
export function provePage({ cert, key }: Pick<Tls, 'cert' | 'key'>, challenge: string): string {
  const own = createPrivateKey(key);
  const signature = sign(digestFor(own), signed(challenge), own).toString('base64');
  return JSON.stringify({ certificate: new X509Certificate(cert).toString(), signature });
}

export interface ProofCheck {
  challenge: string;
  /** The client's trusted CAs and cluster identity. */
  tls: Tls;
  /** nodeIds. */
  voters: readonly string[];
  /** Wall-clock ms. */
  nowMs: number;
}

/** Verifies a proof and returns the voter's certificate as PEM. Throws an Error with the reason if it is invalid. */
export function provenVoter(answer: string, { challenge, tls, voters, nowMs }: ProofCheck): string {
  const parsed = parseAs(answer, proofSchema);
  if ('problem' in parsed) throw new Error('it gave no proof');
  const { certificate, signature } = parsed.value;
  const shown = new X509Certificate(certificate);
  findIssuingCa(certificate, String(tls.ca));
  const { fromMs, endsMs } = lifetimeOf(certificate);
  if (nowMs < fromMs || nowMs >= endsMs) throw new Error('its certificate is not valid at this time');
  const identityError = checkNodeIdentity(tls.identity.clusterId, shown.subjectAltName, voters);
  if (identityError !== undefined) throw identityError;
  const isSignatureValid = verify(
    digestFor(shown.publicKey),
    signed(challenge),
    shown.publicKey,
    Buffer.from(signature, 'base64'),
  );
  if (!isSignatureValid) throw new Error('its signature does not match its certificate');
  return certificate;
}
