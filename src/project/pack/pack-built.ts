/** Describes the output of a build as a release. It runs in the build's sandbox, after the script has ended. */
import { existsSync, lstatSync, readdirSync, realpathSync } from 'node:fs';
import { join } from 'node:path';
import { ClusterError } from '../../errors.ts';
import type { BuildOrder } from '../../ports/builds.ts';
import type { NodeMajor } from '../../release/host-node.ts';
import type { ReleaseSource } from '../../release/list.ts';
import { buildPath, nodeDirectory, outputPath } from '../../services/build-protocol.ts';
import { servesOnlyFiles, startDirectory } from '../../services/spec.ts';
import { visible } from '../manifest/field-types.ts';
import { findManifest, manifestNames, readManifestFile } from '../manifest/manifest.ts';
import { chooseNodeMajor, recordNodeMajor } from './choose-host-node.ts';
import { addDataDirectories } from './data-directories.ts';
import { type Draft, parentsOf } from './draft.ts';
import { draftRelease } from './draft-release.ts';
import { ignoreFile, readInclusions } from './ignore-rules.ts';
import type { Tree } from './read-tree.ts';
import { stampDraft } from './stamp.ts';
import { relocateActivate, virtualenvsIn } from './virtualenv.ts';
import { readWorkspaceRules } from './workspace-files.ts';

interface Known extends Pick<Tree, 'cacheDir' | 'listed' | 'lookedUp'> {
  /** The values to search the release for, by their names. Default: none. */
  buildSecrets?: Map<string, string>;
  /** What the source asks for. Default 24. */
  nodeMajor?: NodeMajor;
}

/** Only builds need the rest of Node.js, such as its headers. */
const releasedOfNode = /^[^/]+\/((bin|lib)\/|LICENSE$|$)/;

/**
 * The result refers to the files, which must stay until it is sent. Throws ClusterError 'release-invalid', 'refused' (a
 * file changed meanwhile) or 'disk'.
 * @param dir the top of the source. `nodeDirectory` is expected in its `recipe.output`.
 */
export async function packBuilt(
  dir: string,
  order: BuildOrder,
  gitCommit: string,
  known: Known = { cacheDir: null },
): Promise<{ source: ReleaseSource; notes: string[]; draft: Draft }> {
  try {
    return await packOutput(dir, order, gitCommit, known);
  } catch (thrown) {
    if (!(thrown instanceof Error && 'syscall' in thrown)) throw thrown;
    const next = `let \`build\` make that file readable, or list it in ${ignoreFile}`;
    throw new ClusterError(
      'disk',
      'cannot pack the result of the build',
      { seen: visible(thrown.message, 400), next },
      thrown,
    );
  }
}

/** Returns the directory that becomes the release. Throws ClusterError 'release-invalid' or errno errors. */
export function findOutput(dir: string, output: string | undefined): string {
  if (output === undefined) return dir;
  const invalid = (seen: string): ClusterError =>
    new ClusterError('release-invalid', `buildOutput: the build left no files in ${output}`, {
      seen,
      next: 'name the directory that `build` writes, from the top of the project',
    });
  for (const path of [...parentsOf(output), output]) {
    const stats = lstatSync(join(dir, path), { throwIfNoEntry: false });
    if (!stats?.isDirectory()) throw invalid(`${path} ${stats ? 'is a file or a link' : 'does not exist'}`);
  }
  if (readdirSync(join(dir, output)).every((name) => name === nodeDirectory)) throw invalid('an empty directory');
  return join(dir, output);
}

async function packOutput(
  dir: string,
  order: BuildOrder,
  gitCommit: string,
  { buildSecrets, nodeMajor = 24, ...known }: Known,
): ReturnType<typeof packBuilt> {
  const project = findOutput(dir, outputPath(order));
  const [home, packageDir] = [startDirectory(order.spec), join(dir, order.spec.workspace ?? '')];
  const manifestFile = project === dir ? null : findManifest(packageDir);
  const tree: Tree = {
    project,
    root: realpathSync(project),
    home,
    leftOut: manifestFile === null ? [] : manifestNames,
    manifest: manifestFile === null ? undefined : readManifestFile(manifestFile),
    bytesMax: order.bytesMax,
    ...known,
    git: async () => '',
    archive: null,
  };
  const isListed = readWorkspaceRules(project === dir ? dir : packageDir, home);
  const isIgnored = (path: string): boolean =>
    `${path}/`.startsWith(`${nodeDirectory}/`)
      ? !(order.spec.built?.node && releasedOfNode.test(path))
      : isListed(path);
  const target = {
    manifest: order.spec,
    hosts: order.hosts,
    isIgnored,
    isIncluded: readInclusions(packageDir),
    buildSecrets,
  };
  const { draft, dataDirectories, notes } = await draftRelease(tree, target);
  // Installed hosts show the release at the path of its build.
  if (dir !== buildPath) for (const name of virtualenvsIn([...draft.entries.values()])) relocateActivate(draft, name);
  const lost = ['node_modules', '.venv', 'venv']
    .flatMap((name) => (home === '' ? name : [name, `${home}/${name}`]))
    .filter((name) => !servesOnlyFiles(order.spec) && existsSync(join(project, name)) && isListed(`${name}/`));
  notes.push(...lost.map((name) => `${ignoreFile} also applies after the build, so the release has no ${name}.`));
  if (nodeMajor !== 24 && !servesOnlyFiles(order.spec)) {
    // The build may have fetched native modules for 24.
    const chosen = chooseNodeMajor(draft, order.spec, order.hosts);
    recordNodeMajor(draft, chosen.major);
    notes.push(...chosen.notes);
  }
  const spec = { ...order.spec, ...(dataDirectories.length > 0 && { dataDirectories }) };
  addDataDirectories(draft, spec, home);
  return { source: stampDraft(draft, spec, gitCommit).source, notes, draft };
}
