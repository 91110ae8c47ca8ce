/** Finds the commands of a package.json that install git hooks. Many fail in a build, which has no repository. Pure. */
import { orElse } from '../../base/files.ts';

export const lifecycleScripts = [
  ...['pnpm:devPreinstall', 'preinstall', 'install', 'prepublish', 'preprepare', 'postprepare'],
  ...['postinstall', 'prepare'],
];

const word = String.raw`(?:[^\s"';&|()<>$\x60\\]+|"[^"$\x60\\]*"|'[^']*')`;
const runner = String.raw`(?:(?:p?npx|bunx|(?:p?npm|yarn)(?: exec| dlx)?|shx)(?: -[\w-]+)* |(?:\./)?node_modules/\.bin/)?`;
const hooks = String.raw`["']?(?:\.\.?/)*(?:\.git/hooks|\.git-?hooks|\.husky)\b[\w./*-]*["']?`;
const installers = [
  String.raw`(?:husky|simple-git-hooks)(?:@[\w.]+)?`,
  String.raw`(?:lefthook|pre-commit|prek|hk|ghooks|git lfs)(?:@[\w.]+)? install`,
  'overcommit --install',
  String.raw`git config(?: set| --[\w-]+)* (?:core\.hooks[pP]ath|blame\.ignoreRevsFile|commit\.template|include\.path)`,
  `(?:cp|ln|chmod|mkdir|rm)(?: +${word})* +${hooks}(?! +[^ ;&|>])`,
  String.raw`node (?:\./)?\.husky/install\.[cm]?js`,
];
const hookCommand = new RegExp(
  String.raw`(?<=(?:^|&&|\|\||[;(]) *)${runner}(?:${installers.join('|')})(?: +${word})*(?= *(?:$|[;&|)>]))`,
  'g',
);

/** Replaces each with `true`, so that the rest of the script still runs. */
export const withoutHookCommands = (script: string): string => script.replace(hookCommand, 'true');

/** Changes only the scripts that an installation runs, and keeps the rest of the text as it is. */
export function withoutGitHooks(packageJson: string): string {
  const scripts: Record<string, unknown> = orElse(() => JSON.parse(packageJson.trim()).scripts, null) ?? {};
  const reached = new Set(lifecycleScripts);
  for (const name of reached)
    for (const called of String(scripts[name] ?? '').match(/(?<=\b(run|pnpm|yarn) )[\w:.-]+/g) ?? [])
      reached.add(called);
  return packageJson.replace(/("([\w:.-]+)"\s*:\s*)("(?:[^"\\]|\\.)*")/g, (all, start: string, name: string, value) => {
    const script = scripts[name];
    if (!reached.has(name) || typeof script !== 'string' || JSON.parse(value) !== script) return all;
    const changed = withoutHookCommands(script);
    return changed === script ? all : start + JSON.stringify(changed);
  });
}
