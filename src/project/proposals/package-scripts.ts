/** Reads what the scripts of package.json run. */
import { readPackageJson } from '../manifest/project.ts';

export function readScripts(dir: string): Map<string, string> {
  return new Map(Object.entries(readPackageJson(dir)?.scripts ?? {}).map(([name, text = '']) => [name, text.trim()]));
}

/** Heroku runs `heroku-postbuild` instead of `build`, even if it is empty. */
export function buildScriptOf(dir: string): string | undefined {
  const scripts = readScripts(dir);
  const name = scripts.has('heroku-postbuild') ? 'heroku-postbuild' : 'build';
  return scripts.get(name) ? name : undefined;
}

/** The scripts that follow the installation. */
export const buildScriptsOf = (dir: string): string[] =>
  [buildScriptOf(dir) ?? '', 'heroku-cleanup'].filter((name) => readScripts(dir).get(name));

const scriptNames =
  /\b(?:npm-run-all|run-[ps]) ([^;&|]+)|\b(?:p?npm|yarn|bun)[ :](?:--filter \S+ )?(?:run(?:-script)? )?(?:-s |--silent )?([\w:.*-]+)/g;

/** Returns the line, and below it every script that it calls, as in `npm run css` or `run-p check build:*`. */
export function withCalledScripts(dir: string, line: string): string {
  const scripts = readScripts(dir);
  const lines = new Set([line]);
  for (const text of lines)
    for (const [, several, one = ''] of text.matchAll(scriptNames))
      for (const word of (several ?? one).match(/[\w:.*-]+/g) ?? []) {
        const pattern = new RegExp(`^${word.replace(/\*+/g, '.*')}$`);
        for (const [name, script] of scripts) if (pattern.test(name)) lines.add(script);
      }
  return [...lines].join('\n');
}

/** Matches a command with its path and arguments. `command` is a pattern. */
export const callOf = (command: string): RegExp =>
  new RegExp(String.raw`(?<=^|[\s"'(;&])(?:npx )?(?:[\w.@/-]*/)?(?:${command})(?![\w./:-])(?: +[^\s;&|]+)*`, 'm');

/** Matches the call of a framework's build, but not that of the same program as a server. */
export const buildCallOf = (command: string): RegExp =>
  callOf(String.raw`(?:${command})(?![^;&|\n]* (?:server?|new|mod|version|--serve|--watch)\b)`);
