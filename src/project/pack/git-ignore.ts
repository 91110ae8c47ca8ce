/** Decides which paths of a project git ignores. It reads the patterns itself, so it also works without git. */
import { lstatSync } from 'node:fs';
import { homedir } from 'node:os';
import { join, posix, resolve } from 'node:path';
import ignore, { type Ignore } from 'ignore';
import { type Git, pathBelow } from '../manifest/project.ts';
import { parentsOf } from './draft.ts';
import { type IsIgnored, readPatterns } from './ignore-rules.ts';

/** Rewrites a pattern of the .gitignore in `dir`, so that it means the same at the top. */
function rebase(dir: string, pattern: string): string {
  const [, negation = '', body = ''] = /^(!?)(.*)$/s.exec(pattern) ?? [];
  if (dir === '.' || /^\/? *$/.test(body)) return pattern;
  const isAnchored = body.trimEnd().slice(0, -1).includes('/');
  const literal = dir.replace(/[[\]*\\]/g, '\\$&');
  return `${negation}/${literal}/${isAnchored ? body.replace(/^\//, '') : `**/${body}`}`;
}

/** The patterns that stand outside the work tree: the user's own, and those of this clone. */
async function readExcludes(root: string, top: string, git: Git, env: NodeJS.ProcessEnv): Promise<string[]> {
  const [ofUser, ofClone] = await Promise.all([
    git('config', '--path', 'core.excludesFile'),
    git('rev-parse', '--git-path', 'info/exclude'),
  ]);
  const files = [
    ofUser || join(env.XDG_CONFIG_HOME || join(env.HOME ?? homedir(), '.config'), 'git/ignore'),
    ofClone || join(top, '.git/info/exclude'),
  ];
  return files.flatMap((file) => readPatterns(resolve(root, file)) ?? []);
}

/** Matches paths from `top` against its .gitignore files, tracked or not. The result throws like `readPatterns`. */
export function createGitRules(top: string, excludes: string[] = [], ignorecase = false): IsIgnored {
  const createRules = (): Ignore => ignore({ ignorecase, allowRelativePaths: true });
  const rulesByDirectory = new Map<string, Ignore>();

  /** `dir` starts at the top of the work tree. */
  function rulesIn(dir: string): Ignore {
    const known = rulesByDirectory.get(dir);
    if (known !== undefined) return known;
    const outer = dir === '.' ? createRules().add(excludes) : rulesIn(posix.dirname(dir));
    const file = join(top, dir, '.gitignore');
    // Like git, this follows no link.
    const own = lstatSync(file, { throwIfNoEntry: false })?.isFile() ? (readPatterns(file) ?? []) : [];
    const rebased = own.map((pattern) => rebase(dir, pattern));
    const rules = own.length === 0 ? outer : createRules().add(outer).add(rebased);
    rulesByDirectory.set(dir, rules);
    return rules;
  }

  return (path) => rulesIn(posix.dirname(path)).ignores(path);
}

export interface GitIgnore {
  /** A file that git tracks is never ignored, nor is a directory with one. */
  isIgnored: IsIgnored;
  /** Asks only the patterns. '' is the project itself. */
  matches: IsIgnored;
}

/**
 * Throws like `readPatterns`, also from the result.
 * @param root the real path of the project
 * @param repository the top of its work tree, or null
 */
export async function readGitIgnore(
  root: string,
  repository: string | null,
  git: Git,
  env: NodeJS.ProcessEnv,
): Promise<GitIgnore> {
  const top = repository ?? root;
  const [index, ignorecase, excludes] = await Promise.all([
    git('ls-files', '-z', '--recurse-submodules'),
    git('config', '--bool', 'core.ignorecase'),
    repository === null ? [] : readExcludes(root, top, git, env),
  ]);
  const isListed = createGitRules(top, excludes, ignorecase === 'true');
  const below = pathBelow(top, root) ?? '';
  const prefix = below === '' ? '' : `${below}/`;
  // The project only lies in an ignored directory of some other repository, such as one for the user's dotfiles.
  if (prefix !== '' && index === '' && isListed(prefix)) return readGitIgnore(root, null, git, env);
  // git composes the accents that macOS decomposes.
  const files = index.normalize().split('\0');
  const tracked = new Set([
    ...files,
    ...[...new Set(files.map(posix.dirname))].flatMap((dir) => parentsOf(`${dir}/-`)),
  ]);
  const matches: IsIgnored = (path) => prefix + path !== '' && isListed(prefix + path);
  return { matches, isIgnored: (path) => !tracked.has(path.replace(/\/$/, '').normalize()) && matches(path) };
}
