/** Finds the generated files that a Go module embeds, and proposes the build of the front end that makes them. */
import { existsSync } from 'node:fs';
import { join, posix } from 'node:path';
import { namesIn, orElse } from '../../base/files.ts';
import { namesText, visible } from '../manifest/field-types.ts';
import { chooseManager } from '../pack/choose-manager.ts';
import { createGitRules } from '../pack/git-ignore.ts';
import { chooseNode } from '../pack/node-version.ts';
import { walkFiles } from '../walk.ts';
import { buildScriptOf } from './package-scripts.ts';
import type { Framework } from './proposal-parts.ts';

/**
 * Returns the paths that `//go:embed` names, each up to its first wildcard.
 * @param at the package's directory
 */
export function embeddedPathsOf(at: string, code: string): string[] {
  return [...code.matchAll(/^[ \t]*\/\/go:embed[ \t]+(.+)/gm)]
    .flatMap(([, patterns = '']) => patterns.match(/"[^"]*"|`[^`]*`|\S+/g) ?? [])
    .map((pattern) => posix.join(at, pattern.replace(/["`]|all:/g, '').replace(/[^/]*[*?[].*/, ''), '.'));
}

/** A build gets only the files that git does not ignore. A placeholder lets Go compile a server without pages. */
function isGenerated(dir: string, path: string): boolean {
  const isIgnored = (one: string): boolean => orElse(() => createGitRules(dir)(one), false);
  if (!existsSync(join(dir, path)) || isIgnored(path) || isIgnored(`${path}/`)) return true;
  return (
    isIgnored(`${path}/new-file`) &&
    namesIn(join(dir, path)).every((name) => /^\./.test(name) || isIgnored(`${path}/${name}`))
  );
}

/** Returns the directories whose package.json has a script `build`. Their names are safe in a shell. */
function listFrontEnds(dir: string): string[] {
  const enters = (name: string): boolean =>
    /^\w[\w.-]*$/.test(name) && !/^(node_modules|vendor|docs?|examples?|website)$/.test(name);
  return walkFiles(dir, { enters, levelsMax: 4, directoriesMax: 500 })
    .filter(({ name, path }) => name === 'package.json' && buildScriptOf(join(dir, posix.dirname(path))) !== undefined)
    .map(({ path }) => posix.dirname(path))
    .toArray();
}

function buildOf(dir: string, frontEnd: string): string {
  const { manager, major, lockFile } = chooseManager(join(dir, frontEnd));
  const steps = [...manager.install(major, lockFile !== undefined), `${manager.name} run build`, 'rm -rf node_modules'];
  return `(cd ${frontEnd} && ${steps.join(' && ')})`;
}

/** @param embedded from `dir` */
export function proposeEmbedded(dir: string, embedded: string[]): Pick<Framework, 'beforeBuild' | 'runtime' | 'notes'> {
  const generated = [...new Set(embedded)].filter((path) => path !== '.' && isGenerated(dir, path));
  if (generated.length === 0) return {};
  const all = listFrontEnds(dir);
  const around = generated.flatMap((path) => all.findLast((one) => path.startsWith(`${one}/`)) ?? []);
  // The build of a package.json at the top precedes Go's anyway.
  if (around.length === 0 && all.includes('.')) return {};
  const frontEnds = around.length === 0 && all.length === 1 ? all : [...new Set(around)];
  const fact = `The code embeds ${namesText(generated.map((path) => visible(path)))}, which a fresh checkout lacks.`;
  const [first] = frontEnds;
  if (first === undefined)
    return { notes: [`${fact} Add the commands that make those files to \`build\`, before Go's.`] };
  const node = orElse(() => chooseNode(join(dir, first), dir, {}).node, undefined) ?? 'lts/*';
  return {
    beforeBuild: frontEnds.map((frontEnd) => buildOf(dir, frontEnd)),
    runtime: `node ${node}`,
    notes: [`${fact} The proposal assumes that the script build in ${namesText(frontEnds)} makes those files.`],
  };
}
