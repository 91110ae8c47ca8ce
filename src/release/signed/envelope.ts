/**
 * A text and who signed it, by Ed25519. What is signed is the very text that is parsed, so that no two readers can take it for
 * different things; each text says what it is (`type`), so that none can stand for another.
 */
import { createPrivateKey, createPublicKey, type KeyObject, sign, verify } from 'node:crypto';
import { z } from 'zod';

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

/** The public key of a private key, encoded as in a key set. */
export function publicHalf(key: KeyObject): string {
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
    key: publicHalf(key),
    value: sign(null, Buffer.from(text), key).toString('base64url'),
  }));
  const others = signatures.filter(({ key }) => !fresh.some((one) => one.key === key));
  return { text, signatures: [...others, ...fresh] };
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
