/** Signs a release, away from every host: the text of its version.json in, the same with a signature out. */
import type { KeyObject } from 'node:crypto';
import { parseAs } from '../../base/parse-as.ts';
import { type Signed, signedBy } from './envelope.ts';
import { type KeyRing, newestOf } from './ring.ts';
import { type Statement, signatureOf, stampHash, statementSchema, withSignature } from './signature.ts';

export interface SignRequest {
  /** Text of version.json, and the hash of the tree, which was verified. */
  stamp: string;
  hash: string;
  ring: KeyRing;
  signers: KeyObject[];
  nowMs: number;
  /** Either option starts a new signature. Without them, the keys are added to an existing valid signature. */
  serial?: number | undefined;
  days?: number | undefined;
}

/** Default validity of a signature, in days. */
export const defaultDays = 365;
const dayMs = 86_400_000;

/** The existing signature, if it matches this release and has not expired. */
function begun({ stamp, hash, nowMs, serial, days }: SignRequest): Signed | null {
  if (serial !== undefined || days !== undefined) return null;
  try {
    const { text, signatures } = signatureOf(stamp, hash);
    const said = parseAs(text, statementSchema);
    const fits =
      'value' in said &&
      said.value.buildHash === hash &&
      said.value.version === stampHash(stamp) &&
      Date.parse(said.value.expires) > nowMs;
    return fits ? { text, signatures } : null;
  } catch {
    return null; // The signature is missing or damaged, so start a new one.
  }
}

/**
 * Signs a release offline and returns the new text of version.json. Throws ClusterError 'usage' if there are no keys.
 */
export function signRelease(request: SignRequest): string {
  const { stamp, hash, ring, signers, nowMs } = request;
  newestOf(ring);
  const fresh: Statement = {
    type: 'release',
    buildHash: hash,
    version: stampHash(stamp),
    serial: request.serial ?? Math.floor(nowMs / 1000),
    expires: new Date(nowMs + (request.days ?? defaultDays) * dayMs).toISOString(),
  };
  const signed = signedBy(begun(request) ?? { text: JSON.stringify(fresh), signatures: [] }, signers);
  // An operator installs the first version of the key set. Later versions travel with the release.
  return withSignature(stamp, { ...signed, keys: ring.chain.slice(1) });
}
