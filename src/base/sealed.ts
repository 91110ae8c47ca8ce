/**
 * Encrypts a text or a file for the holder of one P-256 key, with ephemeral ECDH, HKDF and AES-256-GCM.
 * A sealed file consists of a header line (magic, ephemeral key, IV), the ciphertext and a 16-byte authentication tag.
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
function createSealCipher(kind: SealedKind, publicKey: string): { ours: Buffer; iv: Buffer; cipher: CipherGCM } {
  const { privateKey, publicKey: ours } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  const iv = randomBytes(12);
  const cipher = createCipheriv('aes-256-gcm', keyOf(kind, privateKey, createPublicKey(publicKey)), iv);
  return { ours: ours.export({ type: 'spki', format: 'der' }), iv, cipher };
}

function createSealDecipher(kind: SealedKind, privateKeyPem: string, ours: Buffer, iv: Buffer): DecipherGCM {
  const theirs = createPublicKey({ key: ours, format: 'der', type: 'spki' });
  return createDecipheriv('aes-256-gcm', keyOf(kind, createPrivateKey(privateKeyPem), theirs), iv, {
    authTagLength: 16,
  });
}

/** Encrypts a text for `publicKey`, a PEM public key or certificate. */
export function seal(text: string, publicKey: string): string {
  const { ours, iv, cipher } = createSealCipher('claudecluster sealed 1', publicKey);
  const body = Buffer.concat([cipher.update(text, 'utf8'), cipher.final()]);
  return [ours, iv, cipher.getAuthTag(), body].map((part) => part.toString('base64')).join('.');
}

/** Throws an Error when it was sealed for another key, or changed. */
export function unseal(sealed: string, privateKeyPem: string): string {
  const [ours, iv, tag, body] = sealed.split('.').map((part) => Buffer.from(part, 'base64'));
  if (!ours || !iv || !tag || !body) throw new Error('not a sealed text');
  const decipher = createSealDecipher('claudecluster sealed 1', privateKeyPem, ours, iv);
  decipher.setAuthTag(tag);
  return Buffer.concat([decipher.update(body), decipher.final()]).toString('utf8');
}

const fileMagic = 'claudecluster-sealed-1';
const tagBytes = 16;
/** Maximum length of the header line. */
const headBytesMax = 512;

/** Encrypts a stream for a P-256 public key (PEM). Throws an Error for any other key, before it reads anything. */
export function sealChunks(chunks: AsyncIterable<Uint8Array>, publicKey: string): AsyncIterable<Uint8Array> {
  const { ours, iv, cipher } = createSealCipher('claudecluster sealed file 1', publicKey);
  async function* all(): AsyncGenerator<Uint8Array> {
    yield Buffer.from(`${fileMagic} ${ours.toString('base64')} ${iv.toString('base64')}\n`);
    for await (const chunk of chunks) yield cipher.update(chunk);
    yield cipher.final();
    yield cipher.getAuthTag();
  }
  return all();
}

/**
 * Decrypts a sealed file. A wrong key or a modified file throws an Error only at the very end, so do not use any output
 * before the stream has finished.
 */
export async function* unsealChunks(
  chunks: AsyncIterable<Uint8Array>,
  privateKeyPem: string,
): AsyncGenerator<Uint8Array> {
  let decipher: ReturnType<typeof createSealDecipher> | null = null;
  let held: Buffer = Buffer.alloc(0);
  for await (const chunk of chunks) {
    held = Buffer.concat([held, chunk]);
    if (decipher === null) {
      const end = held.indexOf(0x0a);
      if (end < 0 && held.length < headBytesMax) continue;
      decipher = decipherOf(held.subarray(0, Math.max(0, end)).toString('latin1'), privateKeyPem);
      held = held.subarray(end + 1);
    }
    const bodyBytes = Math.max(0, held.length - tagBytes);
    yield decipher.update(held.subarray(0, bodyBytes));
    held = held.subarray(bodyBytes);
  }
  if (decipher === null || held.length < tagBytes) throw new Error('the sealed file is truncated');
  decipher.setAuthTag(held);
  yield decipher.final();
}

function decipherOf(head: string, privateKeyPem: string): ReturnType<typeof createSealDecipher> {
  const [first, ours, iv] = head.split(' ');
  if (first !== fileMagic || !ours || !iv) throw new Error('not a sealed file');
  return createSealDecipher(
    'claudecluster sealed file 1',
    privateKeyPem,
    Buffer.from(ours, 'base64'),
    Buffer.from(iv, 'base64'),
  );
}
