/** Reads text files that users edit: detects the encoding and finds characters that break a parser. */
import { readFileSync } from 'node:fs';
import { errno } from './files.ts';

/**
 * Detects the encoding as YAML specifies: by the byte-order mark, or by a zero byte next to the first ASCII character.
 */
export function encodingOf(bytes: Uint8Array): 'UTF-8' | 'UTF-16LE' | 'UTF-16BE' {
  const [first = 1, second = 1] = bytes;
  if ((first === 0xff && second === 0xfe) || (first !== 0 && second === 0)) return 'UTF-16LE';
  if ((first === 0xfe && second === 0xff) || (first === 0 && second !== 0)) return 'UTF-16BE';
  return 'UTF-8';
}

/** Decodes the text and strips a byte-order mark. Invalid UTF-8 becomes U+FFFD. */
export function decodeText(bytes: Uint8Array): string {
  const encoding = encodingOf(bytes);
  // As a stream, UTF-16 loses an odd last byte, such as a newline that a shell has appended.
  return new TextDecoder(encoding).decode(bytes, { stream: encoding !== 'UTF-8' });
}

/** Throws errno errors. */
export const readUserText = (file: string): string => decodeText(readFileSync(file));

/** Returns null if the file does not exist. Throws other errno errors. */
export function readUserTextOrNull(file: string): string | null {
  try {
    return readUserText(file);
  } catch (error) {
    if (errno(error) === 'ENOENT' || errno(error) === 'ENOTDIR') return null;
    throw error;
  }
}

/** Reads PEM text without what pasting adds and OpenSSL rejects: indentation, special spaces, invisible characters. */
export const readPemText = (file: string): string =>
  readUserText(file)
    .replace(/\p{Cf}/gu, '')
    .replace(/\p{Zs}/gu, ' ')
    .replace(/^[^\S\r\n]+/gm, '');

/** Like `readPemText`, but also throws an Error with the cause if the file has no complete PEM block. */
export function readPemFile(file: string): string {
  const text = readPemText(file);
  if (text.includes('-----BEGIN ') && text.includes('-----END ')) return text;
  throw new Error(`${file} is not PEM: ${findPasteArtifact(text) ?? 'no complete block from -----BEGIN to -----END'}`);
}

/** Artifacts of copying from a web page or word processor, each with its remedy. */
const pasteArtifacts: readonly [RegExp, string][] = [
  [/^\s*(```|~~~)/, 'is a Markdown code fence: remove it'],
  [/\ufffd/, 'is not UTF-8: save the file as UTF-8'],
  [/[\u00a0\u1680\u2000-\u200a\u202f\u205f\u3000]/, 'has a non-breaking or other special space: type a normal one'],
  // biome-ignore lint/suspicious/noControlCharactersInRegex: the pattern searches for these characters
  [/[\u0000\u00ad\u200b-\u200f\u2060\ufeff]/, 'has an invisible character: type the line again'],
  [/[\u2018-\u201f]/, 'has typographic quotes: type straight ones'],
];

/** Describes the first line with such an artifact, or returns null. Comments and quoted strings are ignored. */
export function findPasteArtifact(text: string): string | null {
  if (text.trim() === '') return 'the file is empty';
  for (const [index, line] of text.split(/\r\n|\r|\n/).entries()) {
    const bare = line.replace(/"(?:[^"\\]|\\.)*"|'[^']*'/g, '').replace(/(^|[ \t])#.*$/, '');
    const found = pasteArtifacts.find(([pattern]) => pattern.test(bare));
    if (found !== undefined) return `line ${index + 1} ${found[1]}`;
  }
  return null;
}
