/** The signer's side: it signs key sets and releases with private keys. No host needs it to verify them. */
import { createPrivateKey, createPublicKey, type KeyObject, sign } from 'node:crypto';
import { parseAs } from '../../base/parse-as.ts';
import { ClusterError } from '../../errors.ts';
import {
  firstKeys,
  type KeyRing,
  type KeySet,
  keysSchema,
  newestKeySet,
  nextKeys,
  readKeys,
  type Signed,
  signersOf,
} from './keys.ts';
import {
  type Signature,
  type Statement,
  signatureOf,
  splitSignature,
  stampHash,
  stampText,
  statementSchema,
} from './signature.ts';

/** The public key of a private key, encoded as in a key set. */
export function publicKeyOf(key: KeyObject): string {
  return createPublicKey(key).export({ format: 'jwk' }).x ?? '';
}

/** Parses a PEM private key. Returns null unless it is an Ed25519 key. */
export function readPrivateKey(pem: string): KeyObject | null {
  try {
    const key = createPrivateKey(pem);
    return key.asymmetricKeyType === 'ed25519' ? key : null;
  } catch {
    return null;
  }
}

/** Adds the signatures of `keys`. Signing again with the same key changes nothing. */
export function signedBy({ text, signatures }: Signed, keys: KeyObject[]): Signed {
  const fresh = keys.map((key) => ({
    key: publicKeyOf(key),
    value: sign(null, Buffer.from(text), key).toString('base64url'),
  }));
  const others = signatures.filter(({ key }) => !fresh.some((one) => one.key === key));
  return { text, signatures: [...others, ...fresh] };
}

/** The text to sign. Throws ClusterError 'usage' for an invalid key set. */
export function keysText(keys: KeySet): string {
  const parsed = keysSchema.safeParse(keys);
  if (parsed.success) return JSON.stringify(parsed.data);
  throw new ClusterError('usage', `invalid key set: ${parsed.error.issues[0]?.message}`);
}

/** Appends the pending version to the chain once it has enough signatures. */
function promotePending({ chain, next }: KeyRing): KeyRing {
  const last = chain.at(-1);
  if (next === null) return { chain, next };
  try {
    if (last === undefined) firstKeys(next);
    else nextKeys(readKeys(last), next);
    return { chain: [...chain, next], next: null };
  } catch (thrown) {
    if (thrown instanceof ClusterError && thrown.code === 'refused') return { chain, next };
    throw thrown;
  }
}

/** Creates and signs the next version, replacing a pending one. Throws ClusterError 'usage' for an invalid key set. */
export function propose(ring: KeyRing, keys: Omit<KeySet, 'type' | 'version'>, signers: KeyObject[]): KeyRing {
  const text = keysText({ ...keys, type: 'keys', version: ring.chain.length + 1 });
  return promotePending({ chain: ring.chain, next: signedBy({ text, signatures: [] }, signers) });
}

/** Adds signatures to the pending version. Throws ClusterError 'usage' if there is none. */
export function signNext(ring: KeyRing, signers: KeyObject[]): KeyRing {
  if (ring.next !== null) return promotePending({ chain: ring.chain, next: signedBy(ring.next, signers) });
  throw new ClusterError('usage', 'no version of the key set is waiting for signatures', {
    next: 'claudecluster keys --help',
  });
}

/** Describes the signatures that the pending version has and still needs. Returns null if there is none. */
export function pendingSignatures(ring: KeyRing): { version: number; signed: string[]; wanted: string[] } | null {
  const { next, chain } = ring;
  if (next === null) return null;
  const own = readKeys(next);
  const last = chain.at(-1);
  const before = last === undefined ? [] : [readKeys(last)];
  const lacking = [...before, own].flatMap(({ threshold, keys }) => {
    const { good } = signersOf(next, keys);
    const others = keys.map(({ name }) => name).filter((name) => !good.includes(name));
    return good.length >= threshold ? [] : [`${threshold - good.length} of ${others.join(', ')}`];
  });
  const all = [...before, own].flatMap(({ keys }) => signersOf(next, keys).good);
  return { version: own.version, signed: [...new Set(all)], wanted: [...new Set(lacking)] };
}

/** The text of a signed version.json. */
export function withSignature(stamp: string, signature: Signature): string {
  return stampText({ ...splitSignature(stamp).plain, signature });
}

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
function existingSignature({ stamp, hash, nowMs, serial, days }: SignRequest): Signed | null {
  if (serial !== undefined || days !== undefined) return null;
  try {
    const { text, signatures } = signatureOf(stamp, hash);
    const statement = parseAs(text, statementSchema);
    const fits =
      'value' in statement &&
      statement.value.buildHash === hash &&
      statement.value.version === stampHash(stamp) &&
      Date.parse(statement.value.expires) > nowMs;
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
  newestKeySet(ring);
  const fresh: Statement = {
    type: 'release',
    buildHash: hash,
    version: stampHash(stamp),
    serial: request.serial ?? Math.floor(nowMs / 1000),
    expires: new Date(nowMs + (request.days ?? defaultDays) * dayMs).toISOString(),
  };
  const signed = signedBy(existingSignature(request) ?? { text: JSON.stringify(fresh), signatures: [] }, signers);
  // An operator installs the first version of the key set. Later versions travel with the release.
  return withSignature(stamp, { ...signed, keys: ring.chain.slice(1) });
}
