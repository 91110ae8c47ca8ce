/** Runs a build's script with the project's package managers, and reports what they left out. */

import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { stripVTControlCharacters } from 'node:util';
import { ClusterError } from '../../errors.ts';
import type { BuildOrder } from '../../ports/builds.ts';
import { namesText } from '../../project/manifest/field-types.ts';
import { readProjectFile } from '../../project/manifest/project.ts';
import { type ManagerUse, notesOnLockFiles } from '../../project/pack/choose-manager.ts';
import { isCalledIn } from '../../project/pack/package-managers.ts';
import { wholeScript } from '../../services/build-script.ts';
import { type BuildCache, remove } from './cache.ts';
import { findUses, keepManagers, offerManagers } from './managers.ts';
import { rememberPnpmState } from './pnpm-state.ts';
import { redirectYarnLock } from './registry.ts';
import { runScript, type Script, type ScriptOptions } from './script.ts';

/** An installation comes early in a script, so the start of the output is enough. */
const searchedLengthMax = 4 << 20;
/** More would not fit into a note. The next build names the rest. */
const namesMax = 15;

interface Options extends ScriptOptions {
  order: BuildOrder;
  /** The top of the source, which is above `cwd` in a workspace. */
  top: string;
  cache: BuildCache;
}

const shellOf =
  (options: ScriptOptions) =>
  (script: string, changes: Partial<ScriptOptions> = {}): Promise<boolean> =>
    runScript({ name: 'build', script }, { ...options, ...changes }).then(
      () => true,
      (thrown: unknown) => (options.signal.aborted ? Promise.reject(thrown) : false),
    );

/** See `keepManagers`. */
export async function addManagersToRelease(dir: string, options: Options): Promise<string[]> {
  const { order, cwd, top, cache, hasNode } = options;
  if (!hasNode) return [];
  const uses = findUses(wholeScript(order.recipe), cwd, top);
  return keepManagers(order.spec, dir, { uses, cache, shell: shellOf(options) });
}

/** Returns notes. Throws as `runScript` does. */
export async function runWithManagers({ name, script }: Script, options: Options): Promise<string[]> {
  const { order, top, cache, cwd, env, hasNode, signal } = options;
  const shell = shellOf(options);
  // `build` also has the managers of `install`, but `install` must not depend on the text of `build`.
  const commands = name === 'build' ? wholeScript(order.recipe) : script;
  const uses = findUses(commands, cwd, top);
  const notes = notesOnLockFiles(uses, commands);
  if (hasNode) notes.push(...(await offerManagers(commands, cwd, { uses, cache, shell })));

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
  const restoreState = rememberPnpmState(uses);
  const failure = await runScript({ name, script }, { ...options, log }).catch((thrown: unknown) => {
    if (thrown instanceof ClusterError && !signal.aborted) return thrown;
    throw thrown;
  });
  restoreLock();
  restoreState();

  // A query knows nothing of these flags.
  const hasOwnPolicy = /--(ignore|dangerously-allow-all)-scripts(?!=false)/.test(commands);
  // The result of `install` has its own notes, and a query starts the manager again.
  const mayInstall = commands === script || /\b(install|ci|add|rebuild)\b/.test(script);
  const skipped: string[] = [];
  for (const [at, use] of uses.entries()) {
    let answer = '';
    const collect = async (text: string): Promise<void> => {
      if (answer.length < searchedLengthMax) answer += text;
    };
    const { query } = use.manager.skippedScripts;
    if (query && mayInstall && !hasOwnPolicy && hasInstalled(use, commands))
      await shell(query, { cwd: use.root, log: collect });
    skipped.push(...describeSkipped(use, stripVTControlCharacters(`${output}\n${answer}`), settings[at] ?? ''));
  }
  if (failure) {
    // pnpm 11 fails by itself. With the other managers, the missing files are one possible cause.
    const isCause = skipped.length > 0 && output.includes('ERR_PNPM_IGNORED_BUILDS');
    const next = [...(isCause ? [] : [failure.detail.next]), ...skipped].join('. ');
    throw new ClusterError(failure.code, failure.message, { ...failure.detail, next });
  }
  await remove(cache.launchers);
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
