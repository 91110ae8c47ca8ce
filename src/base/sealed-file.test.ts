import { generateKeyPairSync } from 'node:crypto';
import { expect, it } from 'vitest';
import { sealChunks, unsealChunks } from './sealed.ts';

const pair = () =>
  generateKeyPairSync('ec', {
    namedCurve: 'P-256',
    publicKeyEncoding: { type: 'spki', format: 'pem' },
    privateKeyEncoding: { type: 'pkcs8', format: 'pem' },
  });
const { publicKey, privateKey } = pair();

async function* pieces(all: Uint8Array, size: number): AsyncGenerator<Uint8Array> {
  for (let at = 0; at < all.length; at += size) yield all.subarray(at, at + size);
}
async function collect(chunks: AsyncIterable<Uint8Array>): Promise<Buffer> {
  const all: Uint8Array[] = [];
  for await (const chunk of chunks) all.push(chunk);
  return Buffer.concat(all);
}
const plain = Buffer.from(Array.from({ length: 5000 }, (_, at) => at % 251));
const sealed = await collect(sealChunks(pieces(plain, 700), publicKey));

it.each([16, 333, 10_000])('a sealed file decrypts only with its key, in chunks of %i bytes', async (size) => {
  expect(await collect(unsealChunks(pieces(sealed, size), privateKey))).toEqual(plain);
  await expect(collect(unsealChunks(pieces(sealed, size), pair().privateKey))).rejects.toThrow();
});

it('a sealed file contains no plaintext', () => {
  expect(sealed.includes(plain.subarray(0, 32))).toBe(false);
});

it('a modified or truncated sealed file is rejected', async () => {
  for (const at of [200, sealed.length - 20, sealed.length - 1]) {
    const changed = Buffer.from(sealed);
    changed[at] = (changed[at] ?? 0) ^ 1;
    await expect(collect(unsealChunks(pieces(changed, 333), privateKey))).rejects.toThrow();
    await expect(collect(unsealChunks(pieces(sealed.subarray(0, at), 333), privateKey))).rejects.toThrow();
  }
  await expect(collect(unsealChunks(pieces(plain, 333), privateKey))).rejects.toThrow('not a sealed file');
});
