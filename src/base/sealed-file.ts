/** A sealed file: one line that says so, with what its key's holder needs; the body; and 16 bytes that prove all of it. */
import { sealing, unsealing } from './sealed.ts';

const word = 'claudecluster-sealed-1';
const tagBytes = 16;
/** Maximum length of the header line. */
const headBytesMax = 512;

/** Encrypts a stream for a P-256 public key (PEM). Throws an Error for any other key, before it reads anything. */
export function sealChunks(chunks: AsyncIterable<Uint8Array>, publicKey: string): AsyncIterable<Uint8Array> {
  const { ours, iv, cipher } = sealing('claudecluster sealed file 1', publicKey);
  async function* all(): AsyncGenerator<Uint8Array> {
    yield Buffer.from(`${word} ${ours.toString('base64')} ${iv.toString('base64')}\n`);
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
  let decipher: ReturnType<typeof unsealing> | null = null;
  let held: Buffer = Buffer.alloc(0);
  for await (const chunk of chunks) {
    held = Buffer.concat([held, chunk]);
    if (decipher === null) {
      const end = held.indexOf(0x0a);
      if (end < 0 && held.length < headBytesMax) continue;
      decipher = decipherOf(held.subarray(0, Math.max(0, end)).toString('latin1'), privateKeyPem);
      held = held.subarray(end + 1);
    }
    const whole = Math.max(0, held.length - tagBytes);
    yield decipher.update(held.subarray(0, whole));
    held = held.subarray(whole);
  }
  if (decipher === null || held.length < tagBytes) throw new Error('the sealed file is truncated');
  decipher.setAuthTag(held);
  yield decipher.final();
}

function decipherOf(head: string, privateKeyPem: string): ReturnType<typeof unsealing> {
  const [first, ours, iv] = head.split(' ');
  if (first !== word || !ours || !iv) throw new Error('not a sealed file');
  return unsealing(
    'claudecluster sealed file 1',
    privateKeyPem,
    Buffer.from(ours, 'base64'),
    Buffer.from(iv, 'base64'),
  );
}
