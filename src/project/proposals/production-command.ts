/** Judges whether a project's command can run on a host, and corrects it where the right command is known. */

import { readProjectFile } from '../manifest/project.ts';
import { filesOfScript } from '../pack/command-files.ts';
import { findWriters } from './build-outputs.ts';
import { frameworkTable } from './framework-table.ts';
import { buildScriptOf, callOf, readScripts, withCalledScripts } from './package-scripts.ts';
import type { Framework } from './proposal-parts.ts';
import { resolveScripts } from './propose-command.ts';
import { compilerOf, movedByCompiler } from './typescript-output.ts';

/** These show a directory as it is. */
export const plainPreview = '(?:live|lite|five)-server|browser-sync';

/** Where a program's name stands, as opposed to an argument. */
const programStart = String.raw`(?<=(?:^|[;&|("']|\b\w+=\S* | -- |\b(?:npx|bunx|exec|yarn|pnpm|concurrently|(?:uv|poetry) run)(?: -\S+)* ) *(?:[\w.@/-]*/)?)`;
/** A tool that the table lacks. A program with a path is the project's own, whose arguments may mean anything. */
const anyTool = String.raw`(?<!/)(?!(?:node|bun|deno|tsx|ts-node|python[\d.]*|ruby|java|p?npm|yarn|cd|echo|(?:ba)?sh) )[\w-]+`;
const developmentServer = callOf(
  `${programStart}(?:${[
    ...frameworkTable.flatMap(({ development }) => development ?? []),
    plainPreview,
    String.raw`${anyTool} (?:dev|develop|preview|(?:[^;&|\n]* )?--(?:serve|servedir|open|hot|livereload))`,
  ].join('|')})`,
);

/** Returns the call of a server for development, in the line or in a script that the line calls. */
export function findDevelopmentServer(dir: string, line: string, framework: Framework | null): string | undefined {
  // A command before && ends, so it is no server.
  const known = developmentServer.exec(withCalledScripts(dir, line.replace(/^[^&]*(&&[^&]*)*&& */, '')))?.[0];
  if (known !== undefined || framework !== null) return known;
  if (readProjectFile(dir, mainFileOf(line) ?? '').includes('webpack-dev-server')) return line;
  // A tool whose `start` is meant for production has another script for development.
  const hasOther = [...readScripts(dir)].some(([name, text]) => /^(dev|watch|start:dev)/.test(name) && text !== line);
  return startsBuildTool(dir, line) && !hasOther ? line : undefined;
}

/** Whether the line runs the same program as the build, as in `ember serve` beside `ember build`. */
export function startsBuildTool(dir: string, line: string): boolean {
  const tool = new RegExp(String.raw`^(?:cross-env |npx |\w+=\S* )*(?!cross-env|npx)(${anyTool})( [^;&|]*)?$`).exec(
    line,
  )?.[1];
  const isWrapper = /\b(node|run|npm-run-all|concurrently|dotenv|env|turbo|nx|make)\b/.test(
    line.replace('cross-env', ''),
  );
  return tool !== undefined && !isWrapper && callOf(tool).test(readScripts(dir).get('build') ?? '');
}

/** These restart a program when a file changes. Some also outlive its crash, which would hide it from the host. */
const watchers: [RegExp, string][] = [
  [
    /\b(?:npx )?(?:nodemon|node-dev)(?: (?:-[wei]|--watch|--ext|--ignore) \S+| -L| --inspect\S*)*(?=(?: -r \S+)* (?!\S+\.ts\b)[\w.])/,
    'node',
  ],
  [/\bnodemon(?= \S+\.ts\b)|\bts-node-dev(?: --respawn)?/, 'ts-node'],
  [/\bnodemon\b[^;&|]* (?:-x|--exec) (?:"([^"]+)"|'([^']+)'|(\S+))/, '$1$2$3'],
  [/^nodemon$/, 'node .'],
  [/\btsx watch\b/, 'tsx'],
  [/\b((?:node|tsx|bun|deno)(?: run)?(?: -\S+)*?) --(?:watch|hot)(?= )/, '$1'],
  [/\b((?:uvi|guni|hyper)corn\b[^;&|]*) --reload(?= |$)/, '$1'],
];

export function forProduction(
  dir: string,
  written: string,
  framework: Framework | null,
): { line: string; notes: string[] } {
  const found = framework?.development?.exec(written)?.[0];
  const script = resolveScripts(dir, readScripts(dir).get('start:prod') ?? '').line;
  const own = script && !findDevelopmentServer(dir, script, framework) ? script : undefined;
  const start = own ?? framework?.start;
  const unwatched = watchers.reduce((text, [pattern, plain]) => text.replace(pattern, plain), written);
  const line = found && start ? written.replace(found, () => start) : unwatched;
  const notes = line === written ? [] : [`\`${written}\` is for development, so the proposal runs \`${line}\`.`];
  const file = mainFileOf(line);
  const moved = file && findMoved(dir, file);
  if (!file || !moved || !line.includes(file)) return { line, notes };
  const note = `tsc also compiles files outside src, so it writes ${moved} instead of ${file}.`;
  return { line: line.replace(file, moved), notes: [...notes, note] };
}

/** The script that the line starts last. */
const mainFileOf = (line: string): string | undefined =>
  filesOfScript(line).findLast(({ kind }) => kind === 'script')?.path;

/** Any further command of the build could move the file back. */
function findMoved(dir: string, file: string): string | undefined {
  const script = buildScriptOf(dir);
  const [only, ...others] = script === undefined ? [] : findWriters(dir, `npm run ${script}`);
  const compiler = only !== undefined && others.length === 0 ? compilerOf(dir, only) : null;
  return compiler === null ? undefined : movedByCompiler(dir, compiler, file);
}
