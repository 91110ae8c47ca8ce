/**
 * What the checks need to know of a file's content. It is found while the file is hashed and cached with the digest, so
 * no check reads an unchanged file again. If you change what is found, raise `format` in digest-cache.ts.
 */
import { decodeText } from '../../base/user-text.ts';
import { type BinaryTarget, binaryTargetOf } from './binary-target.ts';
import { isRestoreFile } from './restore-marker.ts';
import { hasPrivateKey } from './secrets.ts';

export interface Traits {
  target?: BinaryTarget;
  /** The file starts with `#!`. This is how that line ends. */
  script?: 'lf' | 'crlf';
  /** The script mentions `node`. */
  callsNode?: true;
  /** It is a native module that only this major version of Node.js loads. hash-files.ts sets it. */
  nodeMajor?: number;
  hasKey?: true;
  isRestoreFile?: true;
  isLfsPointer?: true;
}

export const mentionsNode = (text: string): boolean => /\bnode\b/.test(text);

const headBytes = 1024;
const scriptBytes = 16 * 1024;
const lfsPointer = /^version \S*git-lfs\S*\r?\n(ext-.*\r?\n)*oid sha256:[0-9a-f]{64}\r?\nsize \d+\s*$/;

/**
 * Returns undefined for an ordinary file.
 * @param start the whole content, or more of it than the search for keys reads
 */
export function findTraits(path: string, start: Buffer): Traits | undefined {
  const head = start.subarray(0, headBytes);
  const text = decodeText(head);
  const target = binaryTargetOf(head);
  const traits: Traits = {};
  if (target !== null) traits.target = target;
  if (text.startsWith('#!')) traits.script = /^[^\n]*\r\n/.test(text) ? 'crlf' : 'lf';
  if (traits.script !== undefined && mentionsNode(start.toString('latin1', 0, scriptBytes))) traits.callsNode = true;
  if (hasPrivateKey(path, start)) traits.hasKey = true;
  if (isRestoreFile(start)) traits.isRestoreFile = true;
  if (start.length < headBytes && lfsPointer.test(text)) traits.isLfsPointer = true;
  return Object.keys(traits).length > 0 ? traits : undefined;
}
