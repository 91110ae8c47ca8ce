/**
 * A key set lists the Ed25519 keys that a cluster trusts, and how many of them must sign. As in TUF, the next version
 * is valid if enough of the previous keys and enough of its own keys signed it, so a node can follow a rotation
 * offline. A signature covers the exact text that is parsed, so all readers interpret it alike. Each text has a `type`,
 * so one kind of document cannot pass for another.
 */
import { createPublicKey, verify } from 'node:crypto';
import { z } from 'zod';
import { parseAs } from '../../base/parse-as.ts';
import { ClusterError } from '../../errors.ts';

/** Exactly `count` bytes in canonical base64url. A key with two encodings would count twice. */
const bytes = (count: number) =>
  z
    .string()
    .refine(
      (text) =>
        Buffer.from(text, 'base64url').length === count &&
        Buffer.from(text, 'base64url').toString('base64url') === text,
      `${count} bytes in base64url`,
    );
export const publicKey = bytes(32);

export const signedSchema = z.object({
  text: z.string().max(100_000),
  signatures: z.array(z.object({ key: publicKey, value: bytes(64) })).max(100),
});
export type Signed = z.infer<typeof signedSchema>;

/** A public key and its name. */
export interface NamedKey {
  name: string;
  key: string;
}

/** The names of the keys with a valid signature (`good`) and with only invalid ones (`bad`). Each key counts once. */
export function signersOf({ text, signatures }: Signed, keys: NamedKey[]): { good: string[]; bad: string[] } {
  const good: string[] = [];
  const bad: string[] = [];
  for (const { name, key } of keys) {
    const theirs = signatures.filter((one) => one.key === key);
    if (theirs.length === 0) continue;
    const whose = createPublicKey({ key: { kty: 'OKP', crv: 'Ed25519', x: key }, format: 'jwk' });
    const fits = theirs.some(({ value }) => verify(null, Buffer.from(text), whose, Buffer.from(value, 'base64url')));
    (fits ? good : bad).push(name);
  }
  return { good, bad };
}

/** Valid key names. They are also used as file names. */
export const keyName = /^[a-z0-9][a-z0-9.-]{0,39}$/;

const distinct = (values: string[]): boolean => new Set(values).size === values.length;

export const keysSchema = z
  .object({
    type: z.literal('keys'),
    /** Increases by one with each change of the key set. */
    version: z.int().min(1),
    /** The number of keys that must sign a release or the next version. */
    threshold: z.int().min(1),
    keys: z
      .array(z.object({ name: z.string().regex(keyName), key: publicKey }))
      .min(1)
      .max(50),
    /** Releases that must not run, regardless of their signatures. */
    revoked: z.array(z.string().regex(/^[0-9a-f]{64}$/)),
  })
  .refine(
    ({ keys }) => distinct(keys.map(({ key }) => key)) && distinct(keys.map(({ name }) => name)),
    'duplicate key or key name',
  )
  .refine(({ keys, threshold }) => threshold <= keys.length, 'the threshold exceeds the number of keys');
export type KeySet = z.infer<typeof keysSchema>;

/** Versions of the key set, oldest first, as stored in keys.json and in a signed release. */
export const chainSchema = z.array(signedSchema).max(1_000);

const refused = (message: string, seen: string, wanted: string): ClusterError =>
  new ClusterError('refused', message, {
    seen,
    wanted,
    next: 'use the unmodified keys.json that the last `claudecluster keys …` command wrote',
  });

/** Throws ClusterError 'refused' if the text is truncated or not a key set. */
export function readKeys({ text }: Signed): KeySet {
  const parsed = parseAs(text, keysSchema);
  if ('value' in parsed) return parsed.value;
  throw refused('the key set is truncated or damaged', parsed.problem, 'a key set created by `claudecluster keys`');
}

/** Throws ClusterError 'refused' if the signatures do not reach the threshold of `by`. */
function requireThreshold(signed: Signed, by: KeySet, whose: string): void {
  const { good } = signersOf(signed, by.keys);
  if (good.length >= by.threshold) return;
  const { version } = readKeys(signed);
  throw refused(
    `version ${version} of the key set is signed by too few of ${whose}`,
    `${good.length}${good.length === 0 ? '' : ` (${good.join(', ')})`}`,
    `${by.threshold} of ${by.keys.map(({ name }) => name).join(', ')}`,
  );
}

/**
 * Validates the first key set, which an operator installs. Throws ClusterError 'refused' unless its own keys signed it.
 */
export function firstKeys(signed: Signed): KeySet {
  const keys = readKeys(signed);
  requireThreshold(signed, keys, 'its own keys');
  return keys;
}

/** Validates the direct successor of `trustedSet`. Throws ClusterError 'refused'. */
export function nextKeys(trustedSet: KeySet, signed: Signed): KeySet {
  const keys = readKeys(signed);
  if (keys.version !== trustedSet.version + 1) {
    throw refused(
      'this key set is not the next version of the trusted one',
      `version ${keys.version}`,
      `version ${trustedSet.version + 1}`,
    );
  }
  requireThreshold(signed, trustedSet, 'the previous keys');
  requireThreshold(signed, keys, 'its own keys');
  return keys;
}

/**
 * Follows a chain from `trustedSet` to its newest version, skipping older ones. Throws ClusterError 'refused' at the first
 * version that is not a valid successor.
 */
export function followKeys(trustedSet: Signed, chain: Signed[]): Signed {
  let newest = trustedSet;
  for (const next of chain) {
    if (readKeys(next).version <= readKeys(newest).version) continue;
    nextKeys(readKeys(newest), next);
    newest = next;
  }
  return newest;
}

/** The signers' keys.json: every version of the key set, and the pending version that still needs signatures. */
export const ringSchema = z.object({ chain: chainSchema, next: signedSchema.nullable() });
export type KeyRing = z.infer<typeof ringSchema>;

/** The newest key set with enough signatures. Throws ClusterError 'usage' if there is none. */
export function newestKeySet({ chain }: KeyRing): { signed: Signed; keys: KeySet } {
  const signed = chain.at(-1);
  if (signed !== undefined) return { signed, keys: readKeys(signed) };
  throw new ClusterError('usage', 'this keys.json contains no keys', {
    next: 'create keys: claudecluster keys init NAME…',
  });
}
