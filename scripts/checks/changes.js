// What git says has changed. Import only Node.js builtins here: this runs before node_modules exists.
import { spawnSync } from 'node:child_process';

/**
 * Returns the output, or null if git fails.
 * @type {(repo: string, ...args: string[]) => string | null}
 */
function git(repo, ...args) {
  const { status, stdout } = spawnSync('git', args, { cwd: repo, encoding: 'utf8' });
  return status === 0 ? stdout.trim() : null;
}

/** @param {string | null} output */
const namesIn = (output) => (output ?? '').split('\0').filter(Boolean);

/** @param {string} repo */
export const treeOf = (repo) => ({
  commit: git(repo, 'rev-parse', 'HEAD') ?? '',
  isModified: git(repo, 'status', '--porcelain') !== '',
});

/**
 * Whether the name is that of HEAD or one of its ancestors.
 * @type {(repo: string, name: string) => boolean}
 */
export const isInHistory = (repo, name) =>
  git(repo, 'merge-base', '--is-ancestor', '--end-of-options', name, 'HEAD') !== null;

/**
 * Returns the files that differ from `since`, also deleted and uncommitted ones. Throws an Error if it is not in the
 * history.
 * @type {(repo: string, since: string) => string[]}
 */
export function filesChangedSince(repo, since) {
  if (!isInHistory(repo, since)) {
    const isShallow = git(repo, 'rev-parse', '--is-shallow-repository') === 'true';
    const next = isShallow ? 'run git fetch --unshallow' : 'see git log';
    throw new Error(`${since} is no commit in the history of this clone: ${next}`);
  }
  return [
    ...namesIn(git(repo, 'diff', '--name-only', '--no-renames', '-z', since, '--')),
    ...namesIn(git(repo, 'ls-files', '--others', '--exclude-standard', '-z')),
  ];
}

/** The files from which the client and the packages are made. The manual is left out, because no program reads it. */
const shipped = [
  /^(src|proto|packaging|contrib)\//,
  /^(package|package-lock|tsconfig)\.json$/,
  /^scripts\/(build|package|script-support|write-version)\.js$/,
  /^scripts\/lib\/(chunks|loader|manual|package-files|patch-libraries|runtime)\.c?js$/,
];

/** @param {string} file */
export const isShipped = (file) => shipped.some((one) => one.test(file)) && !/\.test\.\w+$|\/testing\//.test(file);
