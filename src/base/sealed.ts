/**
 * What only the holder of one P-256 key can read: an ephemeral key agreement, HKDF, AES-256-GCM. A text here; a file, which comes
 * in pieces, in sealed-file.ts.
 */
import {
  type CipherGCM,
  createCipheriv,
  createDecipheriv,
  createPrivateKey,
  createPublicKey,
  type DecipherGCM,
  diffieHellman,
  generateKeyPairSync,
  hkdfSync,
  type KeyObject,
  randomBytes,
} from 'node:crypto';

/** The HKDF context, which separates the keys for texts from those for files. These strings must never change. */
export type SealedKind = 'claudecluster sealed 1' | 'claudecluster sealed file 1';

const keyOf = (kind: SealedKind, privateKey: KeyObject, publicKey: KeyObject): Buffer =>
  Buffer.from(hkdfSync('sha256', diffieHellman({ privateKey, publicKey }), '', kind, 32));

/** Creates a cipher for `publicKey`, a PEM public key or certificate. The recipient also needs `ours` and `iv`. */
export function sealing(kind: SealedKind, publicKey: string): { ours: Buffer; iv: Buffer; cipher: CipherGCM } {
  const { privateKey, publicKey: ours } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  const iv = randomBytes(12);
  const cipher = createCipheriv('aes-256-gcm', keyOf(kind, privateKey, createPublicKey(publicKey)), iv);
  return { ours: ours.export({ type: 'spki', format: 'der' }), iv, cipher };
}

export function unsealing(kind: SealedKind, privateKeyPem: string, ours: Buffer, iv: Buffer): DecipherGCM {
  const theirs = createPublicKey({ key: ours, format: 'der', type: 'spki' });
  return createDecipheriv('aes-256-gcm', keyOf(kind, createPrivateKey(privateKeyPem), theirs), iv, {
    authTagLength: 16,
  });
}

/** Encrypts a text for `publicKey`, a PEM public key or certificate. */
export function seal(text: string, publicKey: string): string {
  const { ours, iv, cipher } = sealing('claudecluster sealed 1', publicKey);
  const body = Buffer.concat([cipher.update(text, 'utf8'), cipher.final()]);
  return [ours, iv, cipher.getAuthTag(), body].map((part) => part.toString('base64')).join('.');
}

/** Throws an Error when it was sealed for another key, or changed. */
export function unseal(sealed: string, privateKeyPem: string): string {
  const [ours, iv, tag, body] = sealed.split('.').map((part) => Buffer.from(part, 'base64'));
  if (!ours || !iv || !tag || !body) throw new Error('not a sealed text');
  const decipher = unsealing('claudecluster sealed 1', privateKeyPem, ours, iv);
  decipher.setAuthTag(tag);
  return Buffer.concat([decipher.update(body), decipher.final()]).toString('utf8');
}
