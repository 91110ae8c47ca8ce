/** Finds the command that starts a project, in each place that may name one. */
import { existsSync, readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { isPartName, partNameRule } from '../../base/service-names.ts';
import { findPasteArtifact } from '../../base/user-text.ts';
import { processesMax } from '../../release/service-spec.ts';
import { readPackageJson, readProjectFile, readStart } from '../manifest/project.ts';
import { findTraits } from '../pack/traits.ts';
import { looksExecutable } from '../pack/windows-modes.ts';
import { detectBundle } from './frameworks.ts';
import { buildScriptOf, readScripts, withCalledScripts } from './package-scripts.ts';
import type { Framework, ProposedBuild } from './proposal-parts.ts';
import { resolveScripts } from './propose-command.ts';
import { isBrowserScript } from './propose-site.ts';
import { readPyproject } from './pyproject.ts';

export interface Guess {
  source: string;
  /** The command of `web`, for a shell. It is absent if a Procfile has only other processes. */
  line?: string | undefined;
  /** Default: true for a known server, and if the command or its files mention PORT. */
  listens?: true;
  /** The program, if nothing suggests it but that it is the only executable. */
  loneFile?: string;
}

const firstPresent = (dir: string, paths: string[]): string | undefined =>
  paths.find((path) => path !== '' && existsSync(join(dir, path)));

export const isPhp = (dir: string): boolean =>
  firstPresent(dir, ['composer.json', 'index.php', 'public/index.php', 'web/index.php']) !== undefined;

/** Returns the commands by the names of their processes, and a note for each line that cannot be used. */
export function readProcfile(dir: string): { lines: Map<string, string>; notes: string[] } {
  const lines = new Map<string, string>();
  const problemOf = (name: string, line: string): string | null => {
    if (line === '') return 'it does not have the form `name: command`';
    if (!isPartName(name) || name === 'run') return `the name of a process has ${partNameRule}, and is not "run"`;
    if (lines.has(name)) return `an earlier line defines ${name}`;
    // Heroku does not start these by default. They would exit at once, and fail the trial.
    if (/^(console|shell|rake)$/.test(name)) return 'start such a command with `claudecluster run`';
    const others = [...lines.keys(), name].filter((one) => one !== 'web' && one !== 'release');
    return others.length > processesMax ? `a service has at most ${processesMax} processes beside web` : null;
  };
  const text = readProjectFile(dir, 'Procfile');
  const artifact = text.trim() === '' ? null : findPasteArtifact(text);
  const notes = artifact === null ? [] : [`In the Procfile, ${artifact}.`];
  for (const [index, row] of text.split(/\r\n?|\n/).entries()) {
    if (/^\s*(#|$)/.test(row)) continue;
    const [, type = '', line = ''] = /^([\w-]+)\s*:\s*(\S.*)$/.exec(row.trim()) ?? [];
    const problem = problemOf(type.toLowerCase(), line);
    if (problem === null) lines.set(type.toLowerCase(), line);
    else if (notes.length < 20) notes.push(`The proposal leaves out line ${index + 1} of the Procfile: ${problem}.`);
  }
  return { lines, notes };
}

export function fromStartScript(dir: string): Guess | null {
  if (!readPackageJson(dir)?.scripts?.start?.trim()) return null;
  const buildsAssets = /\b(vite|webpack|encore|mix|gulp|grunt|parcel|wp-scripts|watch)\b/.test(
    resolveScripts(dir, 'npm start').line,
  );
  const hasOtherServer = isPhp(dir) || firstPresent(dir, ['config.ru', 'go.mod']) !== undefined;
  return buildsAssets && hasOtherServer ? null : { source: 'package.json', line: 'npm start' };
}

export const fromFramework = (framework: Framework | null): Guess | null =>
  framework?.start === undefined ? null : { source: `the files of ${framework.name}`, line: framework.start };

export function fromMainFile(dir: string, build: ProposedBuild | null): Guess | null {
  // Beside PHP, index.js and app.js are for the browser.
  if (isPhp(dir) && !existsSync(join(dir, 'server.js'))) return null;
  const project = readPackageJson(dir);
  // `bun init` names its TypeScript file there.
  if (
    project?.module?.match(/^[\w./-]+\.tsx?$/) &&
    existsSync(join(dir, project.module)) &&
    build &&
    [...build.install, ...build.build].some((line) => line.startsWith('bun '))
  )
    return { source: 'package.json', line: `bun ${project.module}` };
  const built = build !== null && isWrittenByBuild(dir, project?.main ?? '') ? project?.main : undefined;
  const files = ['server.js', project?.main ?? '', 'index.js', 'app.js'].filter(
    (file) => !file.endsWith('.html') && !isBrowserScript(dir, file),
  );
  const main = project && (firstPresent(dir, files) ?? files.find((file) => file === built));
  return main ? { source: 'package.json', line: `node ${main}` } : null;
}

/** `npm init` names index.js, whether or not anything writes it. */
function isWrittenByBuild(dir: string, main: string): boolean {
  const script = withCalledScripts(dir, readScripts(dir).get(buildScriptOf(dir) ?? '') ?? '');
  const bundle = detectBundle(dir);
  if (script === '' || (bundle && !bundle.needsServer && !bundle.row.isDocumentation)) return false;
  if (/^(\.\/)?(?!src\/)[\w.-]*\w\//.test(main) || script.split(/[\s=]/).includes(main)) return true;
  return (
    existsSync(join(dir, main.replace(/js$/, 'ts'))) && !/^[^/\n]*"outDir"/m.test(readProjectFile(dir, 'tsconfig.json'))
  );
}

export function fromPyproject(dir: string, build: ProposedBuild | null): Guess | null {
  const source = firstPresent(dir, ['pyproject.toml', build === null ? '' : 'requirements.txt']);
  if (source === undefined) return null;
  const script = readPyproject(dir).scripts.find((name) => /^[\w.-]+$/.test(name));
  const installed = script && firstPresent(dir, [`.venv/bin/${script}`, build === null ? `venv/bin/${script}` : '']);
  const main = firstPresent(dir, ['server.py', 'app.py', 'main.py']);
  const line = installed ?? (main && `python3 ${main}`) ?? (script && `.venv/bin/${script}`);
  return line === undefined ? null : { source, line };
}

/** Hidden files, the tools of Java's and PHP's frameworks, and files that are executable only by accident. */
const notAServer = /^\.|^(mvnw|gradlew|artisan|spark|yii|craft|index\.php|composer\.phar)$|\.(jar|bat|cmd|html)$/;

export function fromExecutable(dir: string): Guess | null {
  const files = readdirSync(dir, { withFileTypes: true }).filter(
    (entry) => entry.isFile() && !notAServer.test(entry.name),
  );
  const isExecutable = (name: string): boolean =>
    process.platform === 'win32'
      ? looksExecutable(findTraits(name, readStart(join(dir, name), 1024)))
      : (statSync(join(dir, name)).mode & 0o100) !== 0;
  const [only, ...others] = files.map(({ name }) => name).filter(isExecutable);
  if (only === undefined || others.length > 0) return null;
  return { source: only, loneFile: only, line: `./${only.replace(/[^\p{L}\p{N}_.+-]/gu, '\\$&')}` };
}
