/**
 * Gives a build its package managers, as packages from the npm registry. Each is a launcher on the PATH that fetches the
 * manager at its first call. So a script that brings its own, with npx, `npm install -g` or Corepack, fetches nothing more.
 */
import {
  existsSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  realpathSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join, relative } from 'node:path';
import satisfies from 'semver/functions/satisfies.js';
import type { ServiceSpec } from '../../ports/services.ts';
import { commandsOf } from '../../project/manifest/manifest.ts';
import { pathBelow, readPackageJson, readProjectFile } from '../../project/manifest/project.ts';
import { findUse, type ManagerUse } from '../../project/pack/choose-manager.ts';
import { isCalledIn, type PackageManager, packageManagers } from '../../project/pack/package-managers.ts';
import { type BuildCache, remove } from './cache.ts';

/** Runs shell commands as the build's script does, and returns whether they succeeded. */
export type Shell = (script: string) => Promise<boolean>;

const quote = (text: string): string => `'${text.replaceAll("'", "'\\''")}'`;
const wordsOf = (commands: string): string[] => [...new Set(commands.match(/[\w@./:-]+/g))];
const isOwn = ({ lockFile, namedBy }: ManagerUse): boolean => (lockFile ?? namedBy) !== undefined;

/** Returns one entry for each manager. The script may use one in a subdirectory, as in `cd web && pnpm install`. */
export function findUses(script: string, cwd: string, top: string): ManagerUse[] {
  const named = wordsOf(script).map((word) => join(cwd, word));
  const dirs = named.filter((dir) => pathBelow(top, dir) && existsSync(join(dir, 'package.json')));
  return packageManagers.map((manager) => {
    const use = findUse(manager, cwd, top);
    return isOwn(use) ? use : (dirs.map((dir) => findUse(manager, dir)).find(isOwn) ?? use);
  });
}

/** A link to the directory into which npm has installed the manager. */
const fetchedDir = (cache: BuildCache, { manager }: ManagerUse): string => join(cache.managers, manager.name);
const packageDir = (cache: BuildCache, use: ManagerUse): string =>
  join(fetchedDir(cache, use), 'node_modules', use.manager.packageOf(use.major));

/**
 * Defines the shell function `fetch`. npm works outside the project, whose `devEngines` may forbid it, but with its
 * registry. Two calls may run at once, so each has its own directory.
 */
function fetchFunction(use: ManagerUse, cache: BuildCache): string {
  const { manager, range, root, pinnedBy, lockFile } = use;
  const name = manager.packageOf(use.major);
  // The install scripts of pnpm 12 and Bun put their native programs in place.
  const project = JSON.stringify({ dependencies: { [name]: range }, allowScripts: { [name]: true } });
  const flags = '--no-audit --no-package-lock --no-ignore-scripts --include=optional --bin-links --loglevel=error';
  const why = pinnedBy
    ? `from \`${pinnedBy}\` in package.json`
    : `the default${lockFile ? ` for this ${lockFile}` : ''}. For another version, set \`packageManager\` in package.json`;
  const [link, settings] = [quote(fetchedDir(cache, use)), quote(join(root, '.npmrc'))];
  return `fetch() (
  [ ! -e ${link} ] || exit 0
  exec </dev/null >&2
  unset NODE_OPTIONS
  PATH=${quote(join(cache.node, 'bin'))}:$PATH
  dir=$(mktemp -d ${link}.XXXXXX) && cd "$dir" || exit 1
  echo ${quote(project)} > package.json
  [ ! -f ${settings} ] || cp ${settings} .
  npm install --prefix "$dir" ${flags} >/dev/null || { echo ${quote(`claudecluster: cannot fetch ${name}@${range}`)}; exit 1; }
  echo "claudecluster: ${manager.name} $(node -p 'require("./node_modules/${name}/package.json").version'):" ${quote(why)}
  ln -sn "$dir" ${link} 2>/dev/null || [ -e ${link} ]
)`;
}

/** A manager that the host has stays in use, unless the project names a version and the registry has it. */
function launcherOf(use: ManagerUse, cache: BuildCache): string {
  const { name } = use.manager;
  const own = `fetch && exec ${quote(join(fetchedDir(cache, use), 'node_modules/.bin', name))} "$@"`;
  const hosts = '[ -z "$other" ] || exec "$other" "$@"';
  return [
    fetchFunction(use, cache),
    `other=$(PATH=\${PATH##*${quote(cache.launchers)}:}; command -v ${name})`,
    '[ ! "$other" -ef "$0" ] || other=',
    ...(use.pinnedBy === undefined ? [hosts, own] : [own, hosts]),
    'exit 1',
  ].join('\n');
}

function writePrograms(dir: string, { name, aliases }: PackageManager, script: string): void {
  const others = Object.entries(aliases).map(([alias, args]) => [alias, `exec ${name} ${args} "$@"`] as const);
  for (const [program, text] of [[name, script] as const, ...others])
    writeFileSync(join(dir, program), `#!/bin/sh\n${text}\n`, { mode: 0o755 });
}

/** Adds the scripts that the commands may start: those of package.json, and files. */
function withScripts(commands: string, dir: string): string {
  const scripts = new Map(Object.entries(readPackageJson(dir)?.scripts ?? {}));
  const texts = new Set([commands]);
  for (const text of texts) {
    const runsScripts = /\b(p?npm|yarn|bun|run-[sp])\b|--run\b/.test(text);
    for (const word of wordsOf(text)) {
      if (runsScripts) for (const hook of ['pre', '', 'post']) texts.add(scripts.get(hook + word) ?? '');
      const file = word.includes('node_modules') ? '' : readProjectFile(dir, word);
      const interpreter = /^#!.*/.exec(file)?.[0] ?? '';
      texts.add(word.endsWith('.sh') || /sh\b/.test(interpreter) ? file : interpreter);
    }
  }
  return [...texts].join('\n');
}

export interface ManagerOptions {
  uses: ManagerUse[];
  cache: BuildCache;
  shell: Shell;
}

/** Call it when Node.js is in its place. Returns notes. Throws errno errors. */
export async function offerManagers(script: string, cwd: string, options: ManagerOptions): Promise<string[]> {
  const { uses, cache } = options;
  const commands = withScripts(script, cwd);
  const globalInstalls =
    commands.match(/\bnpm [^\n;&|]*(-g|--global)\b[^\n;&|]*|\bcorepack [^\n;&|]*/g)?.join('\n') ?? '';
  const notes: string[] = [];
  mkdirSync(cache.launchers, { recursive: true });
  for (const use of uses) {
    const { manager } = use;
    if (manager.name === 'npm') notes.push(...(await replaceNpm(use, options)));
    // Scripts and tools test which managers exist, so they must find none that the build does not need.
    else if ((isOwn(use) || isCalledIn(commands, manager)) && !isCalledIn(globalInstalls, manager))
      writePrograms(cache.launchers, manager, launcherOf(use, cache));
  }
  return notes;
}

/** npm is part of Node.js, which precedes the launchers on the PATH. */
async function replaceNpm(use: ManagerUse, { cache, shell }: ManagerOptions): Promise<string[]> {
  const dir = join(cache.node, 'lib/node_modules/npm');
  const { version = '' } = readPackageJson(dir) ?? {};
  if (use.pinnedBy === undefined || satisfies(version, use.range)) return [];
  // npm 6 cannot read the lock files of today.
  const isFetched =
    use.major >= 7 && (await shell(`${fetchFunction(use, cache)}\nexport npm_config_engine_strict=true\nfetch`));
  if (!isFetched)
    return [
      `The build used npm ${version}: npm ${use.range} is not available for its Node.js. Check \`${use.pinnedBy}\` in package.json, \`runtime\` and the registry.`,
    ];
  await remove(dir);
  renameSync(packageDir(cache, use), dir);
  return [];
}

/** `dir` has the scripts that the manifest's commands may start. */
export function managersCalledBy(spec: ServiceSpec, dir: string): PackageManager[] {
  const lines = commandsOf(spec).map(({ argv }) => argv.join(' '));
  const commands = withScripts(lines.join('\n'), dir);
  return packageManagers.filter((manager) => isCalledIn(commands, manager));
}

/** Adds the managers that the manifest's commands call to the release's Node.js. Returns notes. Throws errno errors. */
export async function keepManagers(spec: ServiceSpec, dir: string, options: ManagerOptions): Promise<string[]> {
  const { uses, cache, shell } = options;
  const called = managersCalledBy(spec, dir);
  const bin = join(cache.node, 'bin');
  const notes: string[] = [];
  for (const use of uses.filter(({ manager }) => called.includes(manager))) {
    const { name, inRelease } = use.manager;
    if (existsSync(join(bin, name))) continue;
    if (!(await shell(`${fetchFunction(use, cache)}\ncommand -v ${name} >/dev/null || fetch`)))
      notes.push(`The manifest's commands call ${name}, but the build could not fetch it, so the release lacks it.`);
    if (!existsSync(fetchedDir(cache, use))) continue;
    const program = realpathSync(join(fetchedDir(cache, use), 'node_modules/.bin', name));
    const from = realpathSync(packageDir(cache, use));
    removeCopies(program);
    renameSync(from, join(cache.node, 'lib', name));
    const start = `exec "\${0%/*}"/${quote(join('../lib', name, relative(from, program)))} "$@"`;
    writePrograms(bin, use.manager, [...inRelease, start].join('\n'));
  }
  return notes;
}

/** A native manager has a hard link for each alias, and a release would store each as a file. */
function removeCopies(program: string): void {
  const paths = readdirSync(dirname(program)).map((name) => join(dirname(program), name));
  for (const path of paths) if (path !== program && lstatSync(path).ino === lstatSync(program).ino) rmSync(path);
}
