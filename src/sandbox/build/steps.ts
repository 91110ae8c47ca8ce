/** Fills a build's directory: Node.js, the result of `install`, the source, and the result of `build`. */

import { existsSync, lstatSync, readdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { ClusterError } from '../../errors.ts';
import type { BuildBasis, BuildOrder, BuildRecipe } from '../../ports/builds.ts';
import { namesText } from '../../project/manifest/field-types.ts';
import { isNamed, readProjectFile } from '../../project/manifest/project.ts';
import { inputsIn } from '../../project/pack/install-inputs.ts';
import { entryOf, type KnownEntries } from '../../project/pack/select-files.ts';
import { withoutGitHooks } from '../../project/proposals/git-hooks.ts';
import { type ListEntry, pathIn } from '../../release/list.ts';
import { nodeDirectory } from '../../services/build-protocol.ts';
import { type BuildSystem, programPaths, readSystem, systemDigest } from '../../services/build-system.ts';
import { commitVariable } from '../../services/environment.ts';
import { type BuildCache, emptyDirectory, remove } from './cache.ts';
import { withFrameworkCaches } from './framework-caches.ts';
import { downloadsIn } from './home-files.ts';
import { describeChange, type InstallKey, installKey } from './install-key.ts';
import { type OnIntact, stampOf, waitForNextTick } from './inventory.ts';
import type { KeptTrees } from './kept-trees.ts';
import { managersCalledBy } from './managers.ts';
import { choiceRemainsMs, chooseNode, type NodeArchive, unpackNode } from './node.ts';
import type { ScriptOptions } from './script.ts';
import { copySource, type Source } from './source.ts';
import { addManagersToRelease, runWithManagers } from './with-managers.ts';

/** `env` has neither the version nor the commit. */
export interface Build extends ScriptOptions {
  order: BuildOrder;
  source: Source;
  /** The top of the source's copy, which is above `cwd` in a workspace. */
  top: string;
  cache: BuildCache;
  kept: KeptTrees;
  say(line: string): Promise<void>;
}

interface Outcome {
  notes: string[];
  isInstallReused?: true;
  /** The entries of the release that need no second `lstat`, because no script has run since the first. */
  listed?: KnownEntries;
  /** Present if the next build would run no command while `install` is cached. */
  basis?: Omit<BuildBasis, 'rules'>;
}

const reusing = 'reusing the result of `install`: its inputs have not changed';

/** Throws like `chooseNode`, `unpackNode` and `runScript`. */
export async function runSteps(build: Build): Promise<Outcome> {
  const { order, source, top, cwd, cache, say } = build;
  const { install, script, node: wanted, output = '' } = order.recipe;
  if (order.rebuild) for (const dir of [cache.installed, cache.digests]) await remove(dir);
  const node = wanted === undefined ? null : await chooseNode(wanted, { ...build, mayRecall: install !== undefined });
  if (install === undefined) await startAfresh(build, node);
  const programs = programPaths(install?.script ?? '', build.env.PATH);
  const system = readSystem(programs);
  const outcome = install === undefined ? { notes: [] } : await provideInstall(build, install, node, system);
  const different = await copySource(source, source.entries, top);
  const withHooks = skipGitHooks(build);
  const lines: string[] = [];
  if (withHooks.length > 0) lines.push(`skipped the git hooks of ${namesText(withHooks)}: a build has no .git`);
  const covered = different.filter((path) => !withHooks.includes(path));
  if (covered.length > 0) lines.push(`\`install\` has written ${namesText(covered)}, so the source's copy is not used`);
  for (const line of lines) await say(line);

  if (script !== undefined) {
    const env = { ...build.env, CLAUDECLUSTER_VERSION: order.spec.version, ...commitVariable(source.gitCommit) };
    const run = (): Promise<string[]> => runWithManagers({ name: 'build', script }, { ...build, env });
    const manifests = source.entries.filter(({ path }) => isNamed(path, 'package.json'));
    const packages = manifests.map(({ path }) => dirname(String(pathIn(top, path))));
    outcome.notes.push(...(await (install ? withFrameworkCaches({ cache, top, packages }, run) : run())));
  }
  if (script === undefined && output === '' && (node === null || hasManagers(build))) {
    const version = node === null ? [] : [`Node.js ${node.version.slice(1)}: as in the last build`];
    const lastsMs = wanted === undefined ? undefined : choiceRemainsMs(wanted, cache);
    return {
      ...outcome,
      basis: { programs, system: systemDigest(system), lastsMs, lines: [...version, reusing, ...lines] },
    };
  }
  outcome.notes.push(...(await addManagersToRelease(join(cwd, output), build)));
  return outcome;
}

const hasManagers = ({ order, cwd, cache }: Build): boolean =>
  managersCalledBy(order.spec, cwd).every(({ name }) => existsSync(join(cache.node, 'bin', name)));

/** Changes the build's copies of package.json, unless a script has done so. Returns the paths that lost a command. */
function skipGitHooks({ source, top }: Build): string[] {
  const files = source.entries.filter(({ kind, path }) => kind === 'file' && isNamed(path, 'package.json'));
  return files.flatMap((file) => {
    const path = Buffer.from(file.path, 'latin1').toString();
    const original = readProjectFile(source.dir, path);
    const changed = withoutGitHooks(original);
    if (changed === original) return [];
    if (readProjectFile(top, path) === original) writeFileSync(join(top, path), changed);
    return readProjectFile(top, path) === changed ? path : [];
  });
}

/** Provides Node.js as its archive has it, and nothing of an earlier `install`. */
async function startAfresh(build: Build, node: NodeArchive | null): Promise<void> {
  const { kept, cache } = build;
  // A new owner changes all ctimes, which must not earn each file a spare.
  const identity = `${node?.sha256} ${process.getuid?.()}`;
  const whyNot = (before: string): string | null => (before === identity ? null : 'another version');
  const isReused = 'about' in (await kept.reuse('node', { whyNot }));
  await kept.dropInstall();
  // Bundlers assume that a package changes only with its version, which a patch disproves.
  await remove(cache.frameworks);
  if (node === null || isReused) return;
  await unpackNode(node, build);
  await kept.record('node', identity, [cache.node]);
}

async function provideInstall(
  build: Build,
  { script }: NonNullable<BuildRecipe['install']>,
  node: NodeArchive | null,
  system: BuildSystem,
): Promise<Outcome> {
  const { order, source, top, cwd, env, cache, kept, say } = build;
  const { spec, recipe } = order;
  const inputs = inputsIn(source.entries, order);
  // The managers that the release needs become part of the result, so they are not fetched and hashed again either.
  const scriptsDir = join(source.dir, spec.workspace ?? '');
  const managers = recipe.output === undefined ? managersCalledBy(spec, scriptsDir).map(({ name }) => name) : [];
  const runtime = node === null ? [] : [node.sha256, ...managers.filter((name) => name !== 'npm')];
  const key = installKey({ script, cwd, inputs, env, runtime, packages: spec.packages ?? [], system });

  const listed: KnownEntries = new Map();
  const list: OnIntact = (path, stats, content) => {
    const place = path.startsWith(cache.node) ? `${top}/${nodeDirectory}${path.slice(cache.node.length)}` : path;
    const entry = place.startsWith(`${top}/`) && entryOf(place.slice(top.length + 1), stats);
    if (entry) listed.set(entry.path, content ? { ...entry, names: content.map(({ name }) => name) } : entry);
  };
  const found = await kept.reuse<{ key: InstallKey; notes: string[] }>('install', {
    whyNot: (before) => describeChange(before.key, key),
    onIntact: recipe.script === undefined && recipe.output === undefined ? list : undefined,
  });
  if ('about' in found) {
    // The source and the release's managers may still add to these.
    for (const { path } of source.entries) listed.delete(Buffer.from(path, 'latin1').toString());
    for (const dir of ['bin', 'lib']) listed.delete(`${nodeDirectory}/${dir}`);
    await say(reusing);
    return { notes: found.about.notes, isInstallReused: true, listed };
  }
  listed.clear();

  await say(`running \`install\`: ${order.rebuild ? '--rebuild ignores the cache' : found.whyNot}`);
  await startAfresh(build, node);
  const { notes, written } = await runInstall(build, script, inputs);
  if (managers.length > 0) await addManagersToRelease(scriptsDir, build);
  const outside = [cache.node, cache.managers, cache.home, ...downloadsIn(cache)].filter((path) => existsSync(path));
  await kept
    .record('install', { key, notes }, [...outside, ...written])
    .catch((thrown: Error) => say(`cannot keep the result of \`install\`: ${thrown.message}`));
  return { notes };
}

/** Leaves only what the script has written, as a later build finds it, and returns the topmost of those paths. */
async function runInstall(
  build: Build,
  script: string,
  inputs: ListEntry[],
): Promise<{ notes: string[]; written: string[] }> {
  const { source, top, cache, signal } = build;
  const identify = (path: string): string => {
    const stats = lstatSync(path);
    return stats.isDirectory() ? 'directory' : stampOf(stats);
  };
  for (const dir of downloadsIn(cache)) await remove(dir);
  // On one mount, as in `dev up`, Bun installs hard links and never checks whether a build has changed them.
  const bun = join(cache.root, 'bun');
  if (cache.movable(bun) === bun) await remove(bun);
  await copySource(source, inputs, top);
  skipGitHooks(build);
  const given = new Map(inputs.map(({ path }) => String(pathIn(top, path))).map((path) => [path, identify(path)]));
  await waitForNextTick(cache.scratch);
  const notes = await runWithManagers({ name: 'install', script }, build).catch((thrown: unknown) => {
    if (!(thrown instanceof ClusterError) || signal.aborted) throw thrown;
    const next = `${thrown.detail.next}. \`install\` sees only the package manager's files: if it needs another, list that in \`installFiles\`, or move the step to \`build\``;
    throw new ClusterError(thrown.code, thrown.message, { ...thrown.detail, next });
  });
  const written: string[] = [];
  const separate = async (dir: string): Promise<void> => {
    for (const path of readdirSync(dir).map((name) => join(dir, name))) {
      if (!given.has(path) || given.get(path) !== identify(path)) written.push(path);
      else if (given.get(path) === 'directory') await separate(path);
      else await remove(path);
    }
  };
  await separate(top);
  await emptyDirectory(cache.temporary);
  return { notes, written };
}
