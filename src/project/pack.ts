/**
 * Describes a directory or an archive as a service's release, or as the source of its build, without copying a file.
 * The same files and version give the same hash, whatever their times and umask.
 *
 * Each folder beside this file imports only those above it:
 *
 *   manifest/    parses the manifest (manifest.ts), and reads what else a project says about itself (project.ts)
 *   pack/        lists and hashes the files in a draft (draft-release.ts, draft-source.ts, and pack-built.ts for the output
 *                of a build). stamp.ts finishes the draft. The other files complete it and look for mistakes
 *   image/       does the same for a container image (image-source.ts, pack-image.ts)
 *   proposals/   writes a manifest for a project that has none (propose.ts, and image/propose-image.ts for a Dockerfile)
 */

import { existsSync, lstatSync, readdirSync, realpathSync, statSync } from 'node:fs';
import { basename, join, posix, resolve } from 'node:path';
import { stringify } from 'yaml';
import { ClusterError } from '../errors.ts';
import type { BuildRecipe } from '../ports/builds.ts';
import type { ImageSource } from '../ports/images.ts';
import type { ServiceSpec } from '../ports/services.ts';
import type { Progress } from '../ports/transfer.ts';
import type { UnpackedArchive } from '../release/archive.ts';
import { type NodeMajor, nodeOn } from '../release/host-node.ts';
import { specPatterns } from '../release/service-spec.ts';
import { wholeScript } from '../services/build-script.ts';
import { servesOnlyFiles } from '../services/spec.ts';
import type { DockerfileBuild } from './image/image-source.ts';
import { checkEnvironment } from './manifest/environments.ts';
import { visible } from './manifest/field-types.ts';
import { findInheritedAddresses, type InheritedAddresses } from './manifest/inherited-addresses.ts';
import {
  findManifest,
  manifestName,
  manifestNames,
  parseVariants,
  readManifestFile,
  type Variant,
} from './manifest/manifest.ts';
import { notesOnManifest, notesOnScript } from './manifest/manifest-notes.ts';
import { askGit, findRepository, type Git, pathBelow, readPackageJson } from './manifest/project.ts';
import { checkOneWayVersion } from './manifest/quorum-fields.ts';
import { chooseNodeMajor, recordNodeMajor, usesNode } from './pack/choose-host-node.ts';
import { chooseImageDefaults, type ExistingService } from './pack/choose-image-defaults.ts';
import { addDataDirectories } from './pack/data-directories.ts';
import { cacheDirectory } from './pack/digest-cache.ts';
import { type Draft, follow, hashDraft } from './pack/draft.ts';
import { draftRelease } from './pack/draft-release.ts';
import { draftSource } from './pack/draft-source.ts';
import { readGitIgnore } from './pack/git-ignore.ts';
import { ignoreFile, readIgnoreRules, readInclusions } from './pack/ignore-rules.ts';
import type { FindPublished } from './pack/ignored-site-files.ts';
import { adviseOnMissedFile } from './pack/missed-files.ts';
import { checkNetlifyFile, findNetlifyFilesAbove, netlifyFile } from './pack/netlify-config.ts';
import { chooseNode } from './pack/node-version.ts';
import { forOlderNodes, hasOlderNode } from './pack/older-nodes.ts';
import type { Tree } from './pack/read-tree.ts';
import { notesOnBoundModules, notesOnEngines, notesOnNativeModules } from './pack/runtime-notes.ts';
import { refuseHome } from './pack/secrets.ts';
import { type Stamped, stampDraft } from './pack/stamp.ts';
import { hostsOf, pushBytesMaxOf, refuseNewFields, type TargetNode } from './pack/target-nodes.ts';
import { notesOnGit, notesOnNodeEnv, notesOnPublicVariables } from './pack/variable-notes.ts';
import { notesOnDependencies } from './pack/workspace.ts';
import { chooseWorkspace } from './pack/workspace-package.ts';
import { adviseOnManifest, notesOnDockerfile, notesOnNeeds } from './proposals/first-manifest.ts';
import { notesOnInstall } from './proposals/install-needs.ts';
import { notesOnAssets } from './proposals/propose-assets.ts';
import { checkPythonVersion } from './proposals/python-version.ts';
import { checkToolchains } from './proposals/toolchain-version.ts';

export type { TargetNode };

export interface PackOptions {
  /** A directory, or a tar or zip file. */
  path: string;
  /** Default: the working directory. */
  cwd?: string | undefined;
  /** Default: from package.json, git or the content. */
  version?: string | undefined;
  /** For the home, cache and temporary directories, and for git. Default: that of this process. */
  env?: NodeJS.ProcessEnv | undefined;
  /** The manifest, if it is not the one in `path`. A relative path starts at `cwd`. */
  manifest?: string | undefined;
  /** The section of the manifest's `environments` to merge over its other fields. Default: none. */
  environment?: string | undefined;
  /** A reference that replaces the source of the manifest's `image`. */
  image?: string | undefined;
  /** Refuses an image's archive outside the project's repository. Default: only for a project that is an archive. */
  isConfined?: boolean | undefined;
  /** A manifest that is not saved in the project, such as a proposal. */
  manifestText?: string | undefined;
  /** The absolute path of a file that the command itself writes. It is left out. */
  outputFile?: string | undefined;
  /** The nodes of the cluster that the release is for. Default: unknown Linux hosts of this version. */
  nodes?: TargetNode[] | undefined;
  /** The largest size of the release. Default: the limit of `nodes`, or 2 GiB without any. */
  pushBytesMax?: number | undefined;
  /** Returns the names of a service's secrets, for notes. Default: it has none. */
  listSecrets?: ((service: string) => Promise<string[]>) | undefined;
  /** Default: the service does not run yet. */
  findPublished?: FindPublished | undefined;
  /** Returns null for a new service, which is the default. Only an image asks. */
  findService?: ((service: string) => Promise<ExistingService | null>) | undefined;
  /** Called for each file, so it must be cheap. The totals are 0 until all files are listed. */
  onProgress?: ((progress: Progress) => void) | undefined;
}

export interface PackedService extends Stamped {
  /** With it, these files are not the release, but the source that a host builds it from. */
  recipe?: BuildRecipe;
  /** With `recipe`: says why the source lacks a file that these lines of a failed build name, or returns null. */
  adviseOnMissed?: (complaints: string[]) => string | null;
  /** As the manifest names it. */
  image?: ImageSource;
  /** With it, these files are only the spec. The release comes from this build. */
  dockerfile?: DockerfileBuild;
  /** The names of all environments in the manifest. */
  environments: string[];
  /** With them, `deploy` refuses this environment. */
  inherited: InheritedAddresses | undefined;
  /** Sentences for the user. */
  notes: string[];
  /** Those of them that name a file which may have secrets. */
  secretNotes: string[];
  /** Removes the unpacked files of an archive, which `source` refers to. */
  done(): Promise<void>;
}

/**
 * Throws ClusterError 'usage', 'not-found' (no manifest), 'config' (an invalid one), 'refused' (a node is too old for
 * it, a file changed meanwhile, or a site needs an ignored file), 'release-invalid' or 'disk', and then leaves nothing
 * behind.
 */
export async function packService(options: PackOptions): Promise<PackedService> {
  const path = resolve(options.cwd ?? '.', options.path);
  const wanted = 'a directory, or a tar or zip archive of one';
  const next = `name the directory that has ${manifestName}`;
  if (!existsSync(path)) throw new ClusterError('usage', `${path} does not exist`, { wanted, next });
  if (options.version !== undefined && !specPatterns.version.test(options.version)) {
    throw new ClusterError('usage', 'invalid version', {
      seen: `"${visible(options.version)}"`,
      wanted: 'up to 64 letters, digits and . _ + ~ / @ : -, starting with a letter or digit',
      next: 'use a version such as 1.8.0',
    });
  }
  const { env = process.env, nodes = [], pushBytesMax = pushBytesMaxOf(nodes) } = options;
  const archive = statSync(path).isDirectory()
    ? null
    : await (await import('../release/archive.ts')).unpackArchive(path, { wanted, next }, env, pushBytesMax);
  const done = async (): Promise<void> => archive?.remove();
  try {
    const project = archive === null ? path : projectIn(archive.dir);
    const packed = await packProject(project, { ...options, path, env, nodes, pushBytesMax, archive });
    return { ...packed, done: () => Promise.resolve(packed.done?.()).finally(done) };
  } catch (thrown) {
    await done();
    if (!(thrown instanceof Error && 'syscall' in thrown)) throw thrown;
    const remedy = `make that file readable, or list it in ${ignoreFile}`;
    throw new ClusterError('disk', `cannot pack ${path}`, { seen: visible(thrown.message, 400), next: remedy }, thrown);
  }
}

/** An archive has the project at its top, or in its only directory. */
function projectIn(unpacked: string): string {
  const [only, ...others] = readdirSync(unpacked, { withFileTypes: true }).filter(
    ({ name }) => !/^(__MACOSX$|\._|\.DS_Store$)/.test(name),
  );
  const project = only?.isDirectory() && others.length === 0 ? join(unpacked, only.name) : unpacked;
  // These files are read before the links are checked, so they must not lead to other files of this machine.
  for (const file of [findManifest(project), join(project, ignoreFile)]) {
    if (file === null || lstatSync(file, { throwIfNoEntry: false })?.isFile() !== false) continue;
    throw new ClusterError('release-invalid', `${basename(file)} in the archive is not a regular file`, {
      next: 'replace it with a file',
    });
  }
  return project;
}

interface LoadedManifest extends Variant {
  environments: string[];
  inherited: InheritedAddresses | undefined;
  /** What the release has as its manifest, unless that is the project's file. */
  content?: string | Buffer;
}

function loadManifest(project: string, options: PackOptions): LoadedManifest {
  const { content, name, isInProject } = readManifest(project, options);
  const [plain, ...others] = parseVariants(content, name);
  const environments = others.flatMap(({ environment }) => environment ?? []);
  checkEnvironment(options.environment, environments, name);
  const variant = others.find(({ environment }) => environment === options.environment) ?? plain;
  const loaded = { ...variant, environments, inherited: findInheritedAddresses(variant) };
  // A release has only its own settings, so the section of another environment does not change its hash.
  if (others.length > 0) return { ...loaded, content: stringify(variant.written, { schema: 'failsafe' }) };
  return { ...loaded, ...(isInProject ? {} : { content }) };
}

function readManifest(
  project: string,
  options: PackOptions,
): { content: string | Buffer; name: string; isInProject?: true } {
  const { path, cwd = '.', manifest: given, manifestText } = options;
  if (manifestText !== undefined) return { content: manifestText, name: manifestName };
  if (given !== undefined) {
    const file = resolve(cwd, given);
    if (!existsSync(file) || statSync(file).isDirectory()) {
      const next = `pass the path of a ${manifestName}, from the working directory`;
      throw new ClusterError('usage', `--manifest: ${file} is not a file`, { next });
    }
    return { content: readManifestFile(file), name: given };
  }
  const file = findManifest(project);
  if (file !== null) return { content: readManifestFile(file), name: basename(file), isInProject: true };
  const next =
    options.image === undefined
      ? [
          `${adviseOnManifest(project)}, or pass --manifest FILE`,
          ...notesOnNeeds(project),
          ...notesOnDockerfile(project),
        ].reduce((text, note) => `${text.replace(/\.$/, '')}.\n${note}`)
      : 'create it with `name: shop`, `image: REF` and a `domain` or `port`, or pass --manifest FILE';
  throw new ClusterError('not-found', `${path} has no ${manifestName}`, { next });
}

type FullOptions = PackOptions & {
  env: NodeJS.ProcessEnv;
  nodes: TargetNode[];
  pushBytesMax: number;
  archive: UnpackedArchive | null;
};

type PackedProject = Omit<PackedService, 'done'> & Partial<Pick<PackedService, 'done'>>;

async function packProject(project: string, options: FullOptions): Promise<PackedProject> {
  const { env, nodes, pushBytesMax: bytesMax, outputFile, archive, onProgress } = options;
  refuseHome(project, env);
  const loaded = forOlderNodes(loadManifest(project, options), nodes);
  const { build, environments, inherited, content } = loaded;
  const own = realpathSync(project);
  if (loaded.image !== undefined) return packWithImage(own, { ...loaded, image: loaded.image }, options);
  if (options.image !== undefined) {
    const next = 'add a line such as `image: registry.example.com/shop:1.4`, or omit --image';
    throw new ClusterError('usage', "--image replaces the manifest's `image`, but it has none", { next });
  }
  // An archive has no surroundings.
  const { workspace, notes: workspaceNotes = [] } =
    build && archive === null ? chooseWorkspace(own, wholeScript(build)) : {};
  const { root, path: home } = workspace ?? { root: own, path: '' };
  if (workspace) refuseHome(root, env);
  const manifest = workspace ? inWorkspace(loaded, home) : loaded.manifest;

  const { repository, git } = openRepository(root, options);
  // git works while the files are listed.
  const [commit, version] = [
    git('rev-parse', 'HEAD'),
    options.version ?? findVersion(project, git, build !== undefined),
  ];
  if (manifest.oneWay !== undefined) checkOneWayVersion(manifest.oneWay, await version);

  const top = workspace?.root ?? project;
  // The file server hides a manifest only under its usual name.
  const published =
    (manifest.static ?? manifest.assets) && options.manifest && resolve(options.cwd ?? '.', options.manifest);
  const ownFiles = [outputFile, published].flatMap((file) => (file && pathBelow(top, file)) || []);
  const tree: Tree = {
    project: top,
    root,
    home,
    leftOut: [...ownFiles, ...(content ? manifestNames.map((name) => posix.join(home, name)) : [])],
    manifest: content,
    bytesMax,
    cacheDir: archive === null ? cacheDirectory(env) : null,
    git,
    archive,
    onProgress,
  };
  const listSecrets = async (): Promise<string[]> => options.listSecrets?.(manifest.name) ?? [];
  const notes = [
    ...workspaceNotes,
    ...(await notesOnNodeEnv(project, manifest, listSecrets)),
    ...notesOnManifest(manifest),
    ...notesOnScript(build?.install?.script ?? '', 'install'),
    ...notesOnScript(build?.script ?? ''),
  ];
  const netlifyFiles = [netlifyFile, ...(manifest.static && archive === null ? findNetlifyFilesAbove(own) : [])];
  notes.push(...netlifyFiles.flatMap((path) => checkNetlifyFile(own, path, manifest)));
  if (manifest.domain && !('assets' in loaded.written))
    notes.push(...notesOnAssets(project, { build, site: manifest.static?.dir }));
  const specOf = async (draft: Draft, dataDirectories: string[] = []): Promise<ServiceSpec> => ({
    v: 2,
    ...manifest,
    ...(dataDirectories.length > 0 ? { dataDirectories } : {}),
    version: (await version) ?? `0.0.0+${hashDraft(draft).slice(0, 8)}`,
  });

  const chooseHostNode = (draft: Draft, buildScript?: string): NodeMajor => {
    if (!usesNode(draft, manifest, buildScript)) return 24;
    const chosen = chooseNodeMajor(draft, manifest, hostsOf(manifest, nodes), hasOlderNode(nodes));
    recordNodeMajor(draft, chosen.major);
    notes.push(...chosen.notes);
    return chosen.major;
  };

  if (build !== undefined) {
    notes.push(...notesOnGit(project, wholeScript(build)), ...notesOnInstall(own, root, build));
    notes.push(...checkPythonVersion(own, wholeScript(build), hostsOf(manifest, nodes)));
    notes.push(...checkToolchains(own, wholeScript(build), manifest, hostsOf(manifest, nodes)));
    const { node, notes: nodeNotes } = chooseNode(own, repository, build, root);
    const { node: _runtime, ...settings } = build;
    const recipe = { ...settings, ...(node !== undefined && { node }) };
    const { draft, ...found } = await draftSource(
      tree,
      manifest,
      build,
      (await readGitIgnore(root, repository, git, env)).isIgnored,
    );
    if (node === undefined) chooseHostNode(draft, wholeScript(build));
    found.notes.push(...(await notesOnPublicVariables(draft, home, manifest, build, listSecrets)));
    return {
      ...stampDraft(draft, await specOf(draft), await commit),
      recipe,
      adviseOnMissed: (complaints) => adviseOnMissedFile(found.leftOut, complaints),
      environments,
      inherited,
      notes: [...notes, ...nodeNotes, ...found.notes],
      secretNotes: found.secretNotes,
    };
  }

  const hosts = hostsOf(manifest, nodes);
  const site = manifest.static && {
    root,
    manifest: { ...manifest, static: manifest.static },
    git: await readGitIgnore(root, repository, git, env),
    findPublished: options.findPublished,
  };
  const rules = { isIgnored: readIgnoreRules(project), isIncluded: readInclusions(project) };
  const target = { manifest, hosts, ...rules, site };
  const { draft, dataDirectories, ...found } = await draftRelease(tree, target);
  notes.push(...found.notes);
  const usesPackage = !servesOnlyFiles(manifest) && follow(draft, 'package.json') !== null;
  const { dependencies = {}, engines } = (usesPackage && readPackageJson(root)) || {};
  notes.push(...notesOnDependencies(archive === null ? project : null, draft, Object.keys(dependencies)));
  notes.push(...notesOnNativeModules([...draft.entries.values()], hosts));
  // An adopted unit names its own Node.js.
  if (manifest.unit === undefined) {
    const major = chooseHostNode(draft);
    const running = hosts.flatMap((host) => {
      const node = nodeOn(host, major);
      return node === undefined ? [] : { ...host, node };
    });
    notes.push(...notesOnEngines(engines?.node ?? '', running));
    if (!servesOnlyFiles(manifest)) notes.push(...notesOnBoundModules([...draft.entries.values()], running));
  }
  const spec = await specOf(draft, dataDirectories);
  addDataDirectories(draft, spec);
  return { ...stampDraft(draft, spec, await commit), environments, inherited, notes, secretNotes: found.secretNotes };
}

/** A repository in an archive is never asked, because its configuration can run programs. */
function openRepository(root: string, { archive, env }: FullOptions): { repository: string | null; git: Git } {
  const repository = archive === null ? findRepository(root) : null;
  const hasGit = repository !== null || (archive === null && env.GIT_DIR !== undefined);
  return { repository, git: async (...args) => (hasGit ? askGit(root, args, env) : '') };
}

async function packWithImage(
  dir: string,
  loaded: LoadedManifest & Required<Pick<Variant, 'image'>>,
  options: FullOptions,
): Promise<PackedProject> {
  const { image, environments, inherited } = loaded;
  const { repository, git } = openRepository(dir, options);
  const [{ packImageSource }, gitCommit, version, existing = null] = await Promise.all([
    import('./image/image-source.ts'),
    git('rev-parse', 'HEAD'),
    options.version ?? findVersion(dir, git, false),
    options.findService?.(loaded.manifest.name),
  ]);
  const manifest = chooseImageDefaults(loaded.manifest, image.choices, existing, options.nodes);
  refuseNewFields(manifest, options.nodes);
  const packed = await packImageSource({
    ...image,
    override: options.image,
    manifest,
    dir,
    top: repository ?? dir,
    isConfined: options.isConfined || options.archive !== null,
    givenVersion: options.version,
    version,
    gitCommit,
    hosts: hostsOf(manifest, options.nodes),
    bytesMax: options.pushBytesMax,
    env: options.env,
    listSecrets: async () => options.listSecrets?.(manifest.name) ?? [],
    onProgress: options.onProgress,
  });
  const notes = [...notesOnManifest(manifest), ...packed.notes];
  return { ...packed, image: image.source, environments, inherited, notes, secretNotes: [] };
}

/** Root mounts `writable`, so the spec has its paths from the top of the release. */
function inWorkspace({ manifest, build }: LoadedManifest, workspace: string): Variant['manifest'] {
  const writable = build?.output === undefined && manifest.writable?.map((path) => `${workspace}/${path}`);
  return { ...manifest, ...(writable && { writable }), workspace };
}

/**
 * The version is part of a build's key, so an empty commit must not change it. Returns null if a shallow clone, as in a
 * pipeline, hides whether the commit is empty. Never rejects.
 */
async function skipEmptyCommits(git: Git): Promise<string | null> {
  const log = await git('rev-list', '--first-parent', '--max-count=100', '--format=%T %D', 'HEAD', '--');
  const commits = [...log.matchAll(/^commit (\w+)\n(\w+)(.*)/gm)];
  const [, commit = 'HEAD', , names = ''] =
    commits.find(([, , tree, refs], at) => refs?.includes('tag: ') || tree !== commits[at + 1]?.[2]) ?? [];
  return /^ grafted(,|$)/.test(names) && !names.includes('tag: ') ? null : commit;
}

/** Returns null if neither package.json nor git names one. Never rejects. */
async function findVersion(project: string, git: Git, isBuilt: boolean): Promise<string | null> {
  const declared = readPackageJson(project)?.version ?? '';
  if (specPatterns.version.test(declared)) return declared;
  const head = isBuilt ? await skipEmptyCommits(git) : 'HEAD';
  if (head === null) return null;
  const [commit, changes] = await Promise.all([
    git('describe', '--tags', '--always', head),
    git('status', '--porcelain', '--untracked-files=no', '.'),
  ]);
  const described = changes === '' ? commit : `${commit}-dirty`;
  return specPatterns.version.test(described) ? described : null;
}
