/** Decides which paths of a project stay out of its release: the defaults, and the patterns of .claudeclusterignore. */
import { existsSync, statSync } from 'node:fs';
import { basename, join } from 'node:path';
import ignore from 'ignore';
import { readUserText } from '../../base/user-text.ts';
import { ClusterError } from '../../errors.ts';

export const ignoreFile = '.claudeclusterignore';

/** Every pattern is tested against every path. */
const patternsMax = 10_000;
const fileBytesMax = 1024 ** 2;

const ignoredByDefault = [
  // Python's caches depend on file times, which a release does not keep.
  '__pycache__/',
  // macOS adds these to directories and archives.
  ...['._*', '__MACOSX/', '.DS_Store'],
  // These have the user's logins.
  ...['.ssh/', '.aws/', '.netrc', '.npmrc', '.pypirc', '.git-credentials'],
];

/** Takes a relative path, which ends with a slash if it is a directory. */
export type IsIgnored = (path: string) => boolean;

/** Returns text that each path has which the pattern matches. It may be empty. */
function plainPartOf(pattern: string): string {
  const [beforeEscapes = ''] = pattern.split(/[[\\]/);
  const parts = beforeEscapes.split(/[^\w.-]+/);
  return parts.reduce((longest, part) => (part.length > longest.length ? part : longest)).slice(0, 20);
}

/** Returns null if the path is not a file. Throws ClusterError 'release-invalid' or errno errors. */
export function readPatterns(file: string): string[] | null {
  const tooLarge = (seen: string): ClusterError =>
    new ClusterError('release-invalid', `${basename(file)} is too large`, {
      seen,
      wanted: `at most ${patternsMax} patterns in ${fileBytesMax} bytes`,
      next: 'list directories and wildcards such as *.log instead of single files',
    });
  const stats = existsSync(file) ? statSync(file) : undefined;
  if (!stats?.isFile()) return null;
  if (stats.size > fileBytesMax) throw tooLarge(`${stats.size} bytes`);
  const patterns = readUserText(file)
    .split(/[\r\n]+/)
    .filter((line) => /^[^#]/.test(line));
  if (patterns.length > patternsMax) throw tooLarge(`${patterns.length} patterns`);
  return patterns;
}

/**
 * Throws like `readPatterns`.
 * @param exceptions patterns of the defaults that do not apply
 */
export function readIgnoreRules(project: string, exceptions: string[] = []): IsIgnored {
  const file = join(project, ignoreFile);
  const patterns = statSync(file, { throwIfNoEntry: false }) === undefined ? [] : readPatterns(file);
  if (patterns === null)
    throw new ClusterError('release-invalid', `${ignoreFile} is not a file`, { next: 'replace it with a file' });
  const defaults = ignoredByDefault.filter((pattern) => !exceptions.includes(pattern));
  const rules = ignore({ ignorecase: false, allowRelativePaths: true }).add(defaults).add(patterns);
  // The matcher costs as much as `lstat`, and remembers each path. Most paths cannot match any pattern.
  const excluding = [...defaults, ...patterns].filter((pattern) => !pattern.startsWith('!'));
  const mayMatch = new RegExp(excluding.map((pattern) => plainPartOf(pattern).replaceAll('.', '\\.')).join('|'));
  return (path) => mayMatch.test(path) && rules.ignores(path);
}

/** Returns a test of whether a line with `!` names a path itself. Throws like `readPatterns`. */
export function readInclusions(project: string): (path: string) => boolean {
  const rules = ignore({ ignorecase: false, allowRelativePaths: true });
  rules.add(readPatterns(join(project, ignoreFile)) ?? []);
  return (path) => rules.test(path).unignored;
}

/** The line that matches only this path. */
export const patternFor = (path: string): string => `/${path.replace(/[[\]*?\\]| $/g, '\\$&')}`;
