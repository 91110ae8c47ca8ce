/** Predicts whether a proposed build writes a file. It reads the build's commands, and runs none. */
import { existsSync, readdirSync } from 'node:fs';
import { join, posix } from 'node:path';
import { readPackageJson, readProjectFile } from '../manifest/project.ts';
import { commandsIn, unwrap } from '../pack/command-files.ts';
import { readConfig } from './framework-config.ts';
import { buildCommandOf, detectBundle } from './frameworks.ts';
import { readScripts, withCalledScripts } from './package-scripts.ts';
import { compilerOf, mayCompile, readTsConfig, stemOf } from './typescript-output.ts';

/** `unknown`: the build has a command that could write anything. */
export type Prediction = 'written' | 'unknown' | 'missing';

const writesNoProgram = [
  /^(echo|true|exit|export|mkdir|rm|rimraf|sed|eslint|prettier|tailwindcss|postcss|sass|husky|tsc-alias)( |$)/,
  /^(pip|uv|poetry|install|check|npm-run-all|run-[ps]) |^install$|^mv package\.json/,
  /\bprisma generate|-m (venv|pip|ensurepip)\b|\bcollectstatic\b|\bassets:precompile|^tsc .*--noEmit/,
  // The toolchain knows the names of Go's programs.
  /^go build -modcacherw/,
];
const usualOutput = /(^|\/)(dist|build|out|lib|\.\w+)([/-]|$)/;

/** Returns the commands that could write a program, with the scripts of package.json and their hooks in place. */
export function findWriters(dir: string, script: string): string[] {
  const scripts = readScripts(dir);
  const called = withCalledScripts(dir, script);
  const installs = /\b(p?npm|yarn|bun) (ci|install)\b/.test(script);
  const hooks = [...scripts].filter(([name]) =>
    /^((pre|post)?install|prepare)$/.test(name)
      ? installs
      : /^(pre|post)./.test(name) && called.split(/\s+/).includes(name.replace(/^(pre|post)/, '')),
  );
  const isResolved = (command: string): boolean => {
    const name = /^(?:p?npm|yarn|bun) (?:run )?(\S+)(?: --frozen-lockfile| --immutable)?$/.exec(command)?.[1] ?? '';
    // An installation also runs the hooks of a workspace's packages.
    return /^(ci|install)$/.test(name) ? !readPackageJson(dir)?.workspaces : scripts.has(name);
  };
  const commands = commandsIn(withCalledScripts(dir, [script, ...hooks.map(([, text]) => text)].join('\n')))
    .map((words) =>
      unwrap(words)
        .join(' ')
        .replace(/^\S*\/\.?bin\//, ''),
    )
    .filter((command) => command !== '' && !isResolved(command))
    .filter((command) => />(?!&|\/dev)/.test(command) || !writesNoProgram.some((pattern) => pattern.test(command)));
  return [...new Set(commands)];
}

/** For a path beside its TypeScript source, returns the file that the compiler writes instead. */
export function compiledElsewhere(dir: string, path: string): string | undefined {
  const { outDir = '.', rootDir = '.' } = readTsConfig(dir)?.compilerOptions ?? {};
  const compiled = posix.join(outDir, posix.relative(`/${rootDir}`, `/${path}`));
  return compiled !== path && existsSync(join(dir, `${stemOf(path)}.ts`)) ? compiled : undefined;
}

/** Whether the command, a script that it runs, or its tool's configuration names the file or its top directory. */
function mentions(dir: string, command: string, path: string): boolean {
  const words = command.split(' ');
  const configs = readdirSync(dir).filter((name) => name.startsWith(`${words[0]}.config.`));
  const text = [command, ...[...words, ...configs].map((name) => readConfig(dir, name))].join('\n');
  const names = (text.match(/[\w@./-]+/g) ?? []).map((name) => stemOf(posix.join(name, '.')));
  return names.some((name) => `${stemOf(path)}/`.startsWith(`${name}/`));
}

function predictCommand(dir: string, command: string, path: string): Prediction {
  const compiler = compilerOf(dir, command);
  if (compiler !== null) return mayCompile(dir, compiler, path) ? 'written' : 'missing';
  const bundle = detectBundle(dir);
  const buildsBundle = bundle !== null && buildCommandOf(bundle.row).test(command);
  if (buildsBundle && bundle.deleted && path.startsWith(posix.join(bundle.deleted, '/'))) return 'missing';
  if (mentions(dir, command, path)) return 'written';
  if (/\.([jw]ar|dll)$|^target\//.test(path) && !/js$/.test(path))
    return /\b(mvnw?|gradlew?|dotnet|cargo|make|sh)\b/.test(command) ? 'unknown' : 'missing';
  if (compiledElsewhere(dir, path) !== undefined && !command.startsWith('tsc ')) return 'missing';
  if (usualOutput.test(path)) return 'written';
  return buildsBundle && !path.includes('/') && stemOf(path) !== path ? 'missing' : 'unknown';
}

/** Only npm's lock file lists the programs of its packages. */
function isInstalled(dir: string, script: string, path: string): boolean {
  if (path.startsWith('.venv/')) return script.includes('.venv');
  const program = /^node_modules\/\.bin\/(.*)/.exec(path)?.[1];
  const lock = readProjectFile(dir, 'package-lock.json');
  const isComplete = script.includes('npm ci') && !/\bnpm (i|install|add) /.test(withCalledScripts(dir, script));
  if (program && isComplete && lock.includes('"node_modules/')) return lock.includes(`"${program}"`);
  return /\b(p?npm|yarn|bun) /.test(script);
}

export const isOfPackage = (path: string): boolean => /(^|\/)node_modules\/|^\.venv\//.test(path);

/** @param script the commands of `install` and `build` */
export function predictFile(dir: string, script: string, path: string): Prediction {
  if (isOfPackage(path)) return isInstalled(dir, script, path) ? 'written' : 'missing';
  const writers = findWriters(dir, script);
  const predictions = writers.map((command) => predictCommand(dir, command, path));
  if (predictions.includes('written')) return 'written';
  // In another directory, the commands have other settings.
  return predictions.includes('unknown') || writers.some((command) => command.startsWith('cd '))
    ? 'unknown'
    : 'missing';
}
