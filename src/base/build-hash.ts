/** Validates release hashes, and resolves the prefixes that users give for them. */
import { ClusterError } from '../errors.ts';

const hashPattern = /^[0-9a-f]{64}$/;

/** Whether the value is 64 lower-case hex digits. Every hash that becomes part of a path is checked here. */
export function isBuildHash(value: unknown): value is string {
  return typeof value === 'string' && hashPattern.test(value);
}

/** Returns the value if it is a release hash. Throws ClusterError 'usage'. */
export function checkBuildHash(value: string): string {
  if (hashPattern.test(value)) return value;
  throw new ClusterError('usage', 'invalid release hash', {
    seen: JSON.stringify(value.slice(0, 80)),
    wanted: '64 lower-case hexadecimal digits',
    next: 'use the buildHash from version.json',
  });
}

/** Minimum length of a hash prefix. A shorter one is treated as a typo. */
const minDigits = 8;
const prefixPattern = new RegExp(`^[0-9a-f]{${minDigits},64}$`);

/** Whether the value is a full hash or a prefix of at least 8 digits. */
export function isHashPrefix(value: string): boolean {
  return prefixPattern.test(value);
}

/**
 * Validates user input that should be a release hash, a plan hash or a prefix of one.
 * @param what names the input in the error: "--plan", "a buildHash"
 * @throws ClusterError 'usage'
 */
export function checkHashPrefix(value: string, what: string): string {
  if (isHashPrefix(value)) return value;
  throw new ClusterError('usage', `${what}: not a hash, or too short`, {
    seen: JSON.stringify(value.slice(0, 80)),
    wanted: `${minDigits} to 64 lower-case hexadecimal digits`,
  });
}

/**
 * Resolves a value that passed `checkHashPrefix`. A full hash is returned unchanged, even if it is unknown.
 * @param known the hashes of which exactly one must match a prefix
 * @param where describes `known` in the error: "on n2's disk"
 * @throws ClusterError 'not-found' listing the matches
 */
export function resolveHashPrefix(given: string, known: Iterable<string>, where: string): string {
  if (isBuildHash(given)) return given;
  const matches = [...new Set(known)].filter((hash) => hash.startsWith(given)).sort();
  const [only] = matches;
  if (only !== undefined && matches.length === 1) return only;
  const count = matches.length === 0 ? 'no' : `${matches.length}`;
  throw new ClusterError('not-found', `${given} matches ${count} releases ${where}`, {
    seen: matches.join(', ') || 'no release with this prefix',
    wanted: 'a prefix that matches exactly one release',
    next: matches.length === 0 ? '`claudecluster releases list` shows the available releases' : 'give more digits',
  });
}
