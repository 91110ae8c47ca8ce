/** Decides which paths of a project stay out of its release: the defaults, and the patterns of .claudeclusterignore. */
import { statSync } from 'node:fs';
import { join } from 'node:path';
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

/** Throws ClusterError 'release-invalid' or errno errors. */
export function readIgnoreRules(project: string): IsIgnored {
  const tooLarge = (seen: string): ClusterError =>
    new ClusterError('release-invalid', `${ignoreFile} is too large`, {
      seen,
      wanted: `at most ${patternsMax} patterns in ${fileBytesMax} bytes`,
      next: 'list directories and wildcards such as *.log instead of single files',
    });
  const file = join(project, ignoreFile);
  const stats = statSync(file, { throwIfNoEntry: false });
  if (stats !== undefined && !stats.isFile())
    throw new ClusterError('release-invalid', `${ignoreFile} is not a file`, { next: 'replace it with a file' });
  if (stats !== undefined && stats.size > fileBytesMax) throw tooLarge(`${stats.size} bytes`);
  const patterns = (stats === undefined ? '' : readUserText(file))
    .split(/[\r\n]+/)
    .filter((line) => /^[^#]/.test(line));
  if (patterns.length > patternsMax) throw tooLarge(`${patterns.length} patterns`);
  const rules = ignore({ ignorecase: false, allowRelativePaths: true }).add(ignoredByDefault).add(patterns);
  return (path) => rules.ignores(path);
}
