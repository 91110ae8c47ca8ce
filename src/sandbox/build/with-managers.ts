/** Runs a build's script with the project's package managers, and reports what they left out. */

import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { stripVTControlCharacters } from 'node:util';
import { ClusterError } from '../../errors.ts';
import type { BuildOrder } from '../../ports/builds.ts';
import { type ManagerUse, notesOnLockFiles } from '../../project/choose-manager.ts';
import { namesText } from '../../project/field-types.ts';
import { isCalledIn } from '../../project/package-managers.ts';
import { readProjectFile } from '../../project/project.ts';
import { wholeScript } from '../../services/build-script.ts';
import type { BuildCache } from './cache.ts';
import { findUses, keepManagers, offerManagers } from './managers.ts';
import { redirectYarnLock } from './registry.ts';
import { runScript, type ScriptOptions } from './script.ts';

/** An installation comes early in a script, so the start of the output is enough. */
const searchedLengthMax = 4 << 20;
/** More would not fit into a note. The next build names the rest. */
const namesMax = 15;

/**
 * Returns notes. Throws as `runScript` does.
 * @param top the top of the source, which is above `options.cwd` in a workspace
 */
export async function runWithManagers(
  { recipe, spec }: BuildOrder,
  { top, cache }: { top: string; cache: BuildCache },
  options: ScriptOptions,
): Promise<string[]> {
  const { cwd, env, signal } = options;
  const { install: _, ...limits } = recipe;
  const shell = (script: string, changes: Partial<ScriptOptions> = {}): Promise<boolean> =>
    runScript({ ...limits, script }, { ...options, ...changes }).then(
      () => true,
      (thrown: unknown) => (signal.aborted ? Promise.reject(thrown) : false),
    );
  const uses = findUses(wholeScript(recipe), cwd, top);
  const notes = notesOnLockFiles(uses, wholeScript(recipe));
  const hasNode = recipe.node !== undefined;
  if (hasNode) notes.push(...(await offerManagers(wholeScript(recipe), cwd, { uses, cache, shell })));

  // The advice is about the user's files, and pnpm 11 writes to the build's copy.
  const settings = uses.map(({ root }) =>
    ['package.json', 'pnpm-workspace.yaml'].map((file) => readProjectFile(root, file)).join('\n'),
  );
  let output = '';
  const log = (text: string): Promise<void> => {
    if (output.length < searchedLengthMax) output += text;
    return options.log(text);
  };
  const restoreLock = redirectYarnLock(uses, env);
  const failure = await runScript(recipe, { ...options, log }).catch((thrown: unknown) => {
    if (thrown instanceof ClusterError && !signal.aborted) return thrown;
    throw thrown;
  });
  restoreLock();

  // A query knows nothing of these flags.
  const hasOwnPolicy = /--(ignore|dangerously-allow-all)-scripts(?!=false)/.test(wholeScript(recipe));
  const skipped: string[] = [];
  for (const [at, use] of uses.entries()) {
    let answer = '';
    const collect = async (text: string): Promise<void> => {
      if (answer.length < searchedLengthMax) answer += text;
    };
    const { query } = use.manager.skippedScripts;
    if (query && !hasOwnPolicy && hasInstalled(use, wholeScript(recipe)))
      await shell(query, { cwd: use.root, log: collect });
    skipped.push(...describeSkipped(use, stripVTControlCharacters(`${output}\n${answer}`), settings[at] ?? ''));
  }
  if (failure) {
    // pnpm 11 fails by itself. With the other managers, the missing files are one possible cause.
    const isCause = skipped.length > 0 && output.includes('ERR_PNPM_IGNORED_BUILDS');
    const next = [...(isCause ? [] : [failure.detail.next]), ...skipped].join('. ');
    throw new ClusterError(failure.code, failure.message, { ...failure.detail, next });
  }
  if (hasNode) notes.push(...(await keepManagers(spec, join(cwd, recipe.output ?? ''), { uses, cache, shell })));
  return [...skipped.map((text) => `${text}.`), ...notes];
}

function hasInstalled({ manager, root }: ManagerUse, script: string): boolean {
  const has = (path: string): boolean => existsSync(join(root, path));
  return manager.traces.length > 0 ? manager.traces.some(has) : has('node_modules') && isCalledIn(script, manager);
}

function describeSkipped(
  { manager: { name, skippedScripts } }: ManagerUse,
  output: string,
  settings: string,
): string[] {
  const names = [...new Set(skippedScripts.find(output))];
  if (names.length === 0) return [];
  const remedy = skippedScripts.remedy(names.slice(0, namesMax), output, settings);
  return [
    `${name} skipped the install scripts of ${namesText(names)}, so files may be missing. To run them, ${remedy}`,
  ];
}
