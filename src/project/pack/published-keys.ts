/**
 * Recognises a private key in a file that visitors could download. Unlike secrets.ts, it also reads large files and
 * packages. A finding stops the deployment, so a header or a placeholder alone is not a key.
 */
import { createPrivateKey } from 'node:crypto';
import { orElse } from '../../base/files.ts';
import { decodeText } from '../../base/user-text.ts';
import { readStart } from '../manifest/project.ts';

/** A key in DER is smaller. Images and videos are read no further. */
const headBytes = 16 * 1024;
export const keyTextBytesMax = 32 * 1024 ** 2;

const armored = /-----BEGIN ([A-Z0-9 ]{0,20})PRIVATE KEY(?: BLOCK)?-----((?:(?!-----).){60,32768})-----END/gs;
const putty = /^PuTTY-User-Key-File-\d.*\nPrivate-Lines: \d/s;

function isKeyBlock([, kind = '', written = '']: string[]): boolean {
  // Scripts and JSON escape line breaks and slashes, or join the lines from several strings.
  const lines = written.replace(/\\+[rn]|["']\s*[+,]\s*["']/g, '\n').replaceAll('\\/', '/');
  const body = lines.replace(/^[ \t]*[\w-]+: .*/gm, '').replace(/\s/g, '');
  if (!/^[A-Za-z0-9+/=]{60,}$/.test(body)) return false;
  const bytes = Buffer.from(body, 'base64');
  if (kind === 'OPENSSH ') return bytes.includes('openssh-key-v1') && bytes.length > 200;
  return kind === 'PGP ' || lines.includes('DEK-Info:') ? new Set(body).size > 40 : isWholeSequence(bytes);
}

/** Whether the bytes are one SEQUENCE of DER. A shortened example has the wrong length. */
function isWholeSequence(bytes: Buffer): boolean {
  const [tag, first = 0] = bytes;
  if (tag !== 0x30 || first > 0x82 || bytes.length < 4) return false;
  const lengthBytes = Math.max(0, first - 0x80);
  return bytes.length === 2 + lengthBytes + (lengthBytes === 0 ? first : bytes.readUIntBE(2, lengthBytes));
}

function isBinaryKey(key: Buffer): boolean {
  const isPkcs12 = /^3082.{4}02010330/.test(key.toString('hex', 0, 8));
  const types = ['pkcs8', 'pkcs1', 'sec1'] as const;
  return isPkcs12 || types.some((type) => orElse(() => createPrivateKey({ key, format: 'der', type }), null));
}

/** A secret-key packet (RFC 9580), followed by a user ID or a signature. `gpg --export-secret-keys` writes this. */
function isBinaryPgpKey(bytes: Buffer): boolean {
  const [tag, first = 0, second = 0] = bytes;
  const isKeyAt = (start: number, length: number): boolean =>
    /^0[456].{8}(01|11|13|16|1b|1c)/.test(bytes.toString('hex', start, start + 6)) &&
    [0x88, 0x89, 0xb4, 0xc2, 0xcd].includes(bytes[start + length] ?? 0);
  if (tag === 0x94 || (tag === 0xc5 && first < 192)) return isKeyAt(2, first);
  if (tag === 0x95) return isKeyAt(3, first * 256 + second);
  return tag === 0xc5 && isKeyAt(3, (first - 192) * 256 + second + 192);
}

/** The first bytes of DER, of PGP's packets, of UTF-16 and of PuTTY's files. */
const keyStarts = /^(30|94|95|c5|fffe|feff|50755454)/;
const armorMark = Buffer.from('PRIVATE KEY');

/** A quick test for a file that passes by in chunks. If none of them has a hint, the file has no key. */
export const hintsAtKey = (chunk: Buffer, isStart: boolean): boolean =>
  (isStart && keyStarts.test(chunk.toString('hex', 0, 4))) || chunk.includes(armorMark);

/** Throws errno errors. */
export const publishesKey = (file: string, sizeBytes: number): boolean =>
  containsKey((length) => readStart(file, length), sizeBytes);

/** `read` returns the first bytes of the file. */
export function containsKey(read: (length: number) => Buffer, sizeBytes: number): boolean {
  const head = read(Math.min(sizeBytes, headBytes));
  if ((isWholeSequence(head) && isBinaryKey(head)) || isBinaryPgpKey(head)) return true;
  const start = decodeText(head);
  const isLongText = sizeBytes > headBytes && !start.slice(0, 512).includes('\0');
  const text = isLongText ? decodeText(read(Math.min(sizeBytes, keyTextBytesMax))) : start;
  return putty.test(start) || [...text.matchAll(armored)].some(isKeyBlock);
}
