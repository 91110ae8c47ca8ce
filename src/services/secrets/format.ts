/**
 * The format and limits of secrets. Root's programs use this folder, so it uses only Node.js builtins.
 * - seal.ts: encryption
 * - host-key.ts: the host's key pair
 * - revisions.ts: the encrypted secrets on a host
 * - mask.ts: hides values in output
 */

import { isRecord, isRevision } from '../../base/strict-fields.ts';
import { sumBy } from '../../base/sum.ts';
import type { SealedSecret, SealedSecrets } from '../../ports/services.ts';

export { isRevision };

export const maxSecrets = 100;
export const maxRecipients = 7;
export const maxValueBytes = 32 * 1024;
/** All values of one service together. */
export const maxTotalBytes = 64 * 1024;
/** A request with `SealedSecrets` that are within the other limits fits into this, as JSON. */
export const maxSealedBytes = 256 * 1024;

export const tagBytes = 16;
/** Values are padded to a multiple of this, which hides the length of a password. */
export const blockBytes = 32;

const matches = (value: unknown, pattern: RegExp): value is string => typeof value === 'string' && pattern.test(value);

/** The host sets these variables itself. */
export const isReservedName = (name: string): boolean =>
  /^(PORT|(STATE|CREDENTIALS)_DIRECTORY|LISTEN_(FDS|PID|FDNAMES)|__proto__)$/.test(name);

export const isSecretName = (value: unknown): value is string =>
  matches(value, /^[A-Za-z_]\w{0,127}$/) && !isReservedName(value);
export const isPublicKey = (value: unknown): value is string => matches(value, /^[\w-]{43}$/);
export const isWrappedKey = (value: unknown): value is string => matches(value, /^[\w-]{107}$/);

const paddedBytes = (box: string): number => Buffer.byteLength(box, 'base64url') - tagBytes;

/** The size of the values with their padding. */
export const totalBytes = (secrets: SealedSecret[]): number => sumBy(secrets, ({ box }) => paddedBytes(box));

export function isSealedSecret(value: unknown): value is SealedSecret {
  if (!isRecord(value) || !isSecretName(value.name) || !isRecord(value.keys)) return false;
  if (!matches(value.box, /^[\w-]{22,}$/) || paddedBytes(value.box) > maxValueBytes) return false;
  const keys = Object.entries(value.keys);
  return keys.length <= maxRecipients && keys.every(([host, key]) => isPublicKey(host) && isWrappedKey(key));
}

export function isSealedSecrets(value: unknown): value is SealedSecrets {
  if (!isRecord(value) || !isRevision(value.revision)) return false;
  const { secrets } = value;
  if (!Array.isArray(secrets) || secrets.length > (value.revision === '' ? 0 : maxSecrets)) return false;
  if (!secrets.every(isSealedSecret) || totalBytes(secrets) > maxTotalBytes) return false;
  return new Set(secrets.map(({ name }) => name)).size === secrets.length;
}
