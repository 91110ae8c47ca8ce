/**
 * Describes a directory or an archive as a service's release, without copying a file. manifest.ts parses the manifest,
 * select-files.ts lists the files in a draft (draft.ts), and hash-files.ts adds their digests, from digest-cache.ts if it
 * can. The other files here complete the draft and look for mistakes. The same files and version give the same hash,
 * whatever their times and umask.
 */
import { existsSync, lstatSync, readdirSync, realpathSync, statSync } from 'node:fs';
import { basename, join, resolve } from 'node:path';
import { stringify } from 'yaml';
import { ClusterError } from '../../errors.ts';
import type { VersionInfo } from '../../ports/release-info.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import type { Progress } from '../../ports/transfer.ts';
import type { UnpackedArchive } from '../../release/archive.ts';
import type { ReleaseSource } from '../../release/list.ts';
import { invalidSpecField, specBytesMax, specPatterns } from '../../release/service-spec.ts';
import { serviceStamp, specFile } from '../../release/service-tree.ts';
import { notesOnCheckout } from './checkout.ts';
import {
  addDataDirectories,
  addWritableDirectories,
  checkDataDirectories,
  findDataSubdirectories,
} from './data-directories.ts';
import { cacheDirectory, openDigestCache } from './digest-cache.ts';
import {
  addEntry,
  type Draft,
  type DraftEntry,
  fileInMemory,
  finishDraft,
  follow,
  hashDraft,
  isFile,
} from './draft.ts';
import { checkEnvironment } from './environments.ts';
import { visible } from './field-types.ts';
import { hashFiles } from './hash-files.ts';
import { ignoreFile, readIgnoreRules } from './ignore-rules.ts';
import { prepareLinks } from './links.ts';
import {
  findManifest,
  type Manifest,
  manifestName,
  manifestNames,
  parseVariants,
  readManifestFile,
} from './manifest.ts';
import { notesOnManifest } from './manifest-notes.ts';
import { preparePrograms } from './programs.ts';
import { askGit, findRepository, pathBelow, readPackageJson } from './project.ts';
import { notesOnEngines, notesOnNativeModules } from './runtime-notes.ts';
import { findPrivateKey, isNamedLikeSecret, refuseHome } from './secrets.ts';
import { cannotUpload, selectFiles } from './select-files.ts';
import { chooseFormat, hostsOf, pushBytesMaxOf, type TargetNode } from './target-nodes.ts';
import { checkVirtualenv, relocateVirtualenv, virtualenvsIn } from './virtualenv.ts';
import { applyGitModes, markExecutables } from './windows-modes.ts';
import { notesOnDependencies } from './workspace.ts';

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
  /** A manifest that is not saved in the project, such as a proposal. */
  manifestText?: string | undefined;
  /** The absolute path of a file that the command itself writes. It is left out. */
  outputFile?: string | undefined;
  /** The nodes of the cluster that the release is for. Default: unknown Linux hosts that read format 2. */
  nodes?: TargetNode[] | undefined;
  /** Default: the newest format that all `nodes` read. */
  format?: 1 | undefined;
  /** The largest size of the release. Default: the limit of `nodes`, or 2 GiB without any. */
  pushBytesMax?: number | undefined;
  /** Called for each file, so it must be cheap. The totals are 0 until all files are listed. */
  onProgress?: ((progress: Progress) => void) | undefined;
}

export interface PackedService {
  /** It refers to the project's files, so the sender must check what it reads against the list. */
  source: ReleaseSource;
  version: VersionInfo;
  spec: ServiceSpec;
  /** The names of all environments in the manifest. */
  environments: string[];
  sizeBytes: number;
  /** Sentences for the user. */
  notes: string[];
  /** Those of them that name a file which may have secrets. */
  secretNotes: string[];
  /** Removes the unpacked files of an archive, which `source` refers to. */
  done(): Promise<void>;
}

/**
 * Throws ClusterError 'usage', 'not-found' (no manifest), 'config' (an invalid one), 'refused' (a node is too old for
 * it, or a file changed meanwhile), 'release-invalid' or 'disk', and then leaves nothing behind.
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
    : await (await import('../../release/archive.ts')).unpackArchive(path, { wanted, next }, env, pushBytesMax);
  const done = async (): Promise<void> => archive?.remove();
  try {
    const project = archive === null ? path : projectIn(archive.dir);
    return { ...(await packProject(project, { ...options, path, env, nodes, pushBytesMax, archive })), done };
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

interface LoadedManifest {
  manifest: Manifest;
  environments: string[];
  /** What the release has as its manifest, unless that is the project's file. */
  content?: string | Buffer;
}

function loadManifest(project: string, options: PackOptions): LoadedManifest {
  const { content, name, isInProject } = readManifest(project, options);
  const [plain, ...others] = parseVariants(content, name);
  const environments = others.flatMap(({ environment }) => environment ?? []);
  checkEnvironment(options.environment, environments, name);
  const { manifest, written } = others.find(({ environment }) => environment === options.environment) ?? plain;
  // A release has only its own settings, so the section of another environment does not change its hash.
  if (others.length > 0) return { manifest, environments, content: stringify(written, { schema: 'failsafe' }) };
  return { manifest, environments, ...(isInProject ? {} : { content }) };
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
  throw new ClusterError('not-found', `${path} has no ${manifestName}`, {
    next: 'create it with two lines such as `name: shop` and `run: node server.js`, or pass --manifest FILE',
  });
}

type FullOptions = PackOptions & {
  env: NodeJS.ProcessEnv;
  nodes: TargetNode[];
  pushBytesMax: number;
  archive: UnpackedArchive | null;
};

async function packProject(project: string, options: FullOptions): Promise<Omit<PackedService, 'done'>> {
  const { env, nodes, pushBytesMax: bytesMax, outputFile, archive, onProgress } = options;
  refuseHome(project, env);
  const { manifest, environments, content } = loadManifest(project, options);
  const { data = [], writable = [], unit } = manifest;
  const format = chooseFormat(manifest, nodes, options.format);
  const hosts = hostsOf(manifest, nodes);
  const notes = [...format.notes, ...notesOnManifest(manifest), ...checkDataDirectories(project, data)];
  const isIgnored = readIgnoreRules(project);
  const root = realpathSync(project);

  // A repository in an archive is never asked, because its configuration can run programs.
  const hasGit = archive === null && (env.GIT_DIR !== undefined || findRepository(root) !== null);
  const git: Git = async (...args) => (hasGit ? askGit(root, args, env) : '');
  // git works while the files are listed.
  const [commit, version] = [git('rev-parse', 'HEAD'), options.version ?? findVersion(project, git)];

  const output = outputFile ? pathBelow(project, outputFile) : null;
  const leftOut = [...data, ...(output ? [output] : []), ...(content ? manifestNames : [])];
  const { draft, notes: leftOutNotes } = await selectFiles(root, { isIgnored, leftOut, bytesMax, onProgress });
  const isWindows = process.platform === 'win32';
  if (isWindows) applyGitModes(draft, await git('ls-files', '--stage', '-z'));
  const virtualenvs = virtualenvsIn([...draft.entries.values()]);
  const virtualenvNotes = virtualenvs.flatMap((name) => checkVirtualenv(project, name, hosts));
  const linkNotes = prepareLinks(draft, project, data);
  await hashFiles(draft, openDigestCache(root, archive === null ? cacheDirectory(env) : null), onProgress);
  if (isWindows) markExecutables(draft, archive?.wasExecutable);

  const entries = [...draft.entries.values()];
  const secretNotes = findSecrets(root, entries);
  const subdirectories = findDataSubdirectories(project, format.v === 2 && !unit ? data : [], isIgnored);
  notes.push(...leftOutNotes, ...subdirectories.notes, ...notesOnCheckout(project, entries, archive !== null));
  notes.push(...virtualenvNotes, ...linkNotes, ...secretNotes);

  for (const name of virtualenvs) relocateVirtualenv(draft, project, name);
  if (content !== undefined) addEntry(draft, fileInMemory(manifestName, Buffer.from(content)));
  addWritableDirectories(draft, writable);
  notes.push(...preparePrograms(draft, manifest, hosts));
  const { dependencies = {}, engines } = (follow(draft, 'package.json') && readPackageJson(root)) ?? {};
  notes.push(...notesOnDependencies(archive === null ? project : null, draft, Object.keys(dependencies)));
  notes.push(...notesOnNativeModules(entries, hosts));
  // An adopted unit names its own Node.js.
  if (unit === undefined) notes.push(...notesOnEngines(engines?.node ?? '', hosts));

  const spec: ServiceSpec = {
    v: format.v,
    ...manifest,
    ...(subdirectories.paths.length > 0 ? { dataDirectories: subdirectories.paths } : {}),
    version: (await version) ?? `0.0.0+${hashDraft(draft).slice(0, 8)}`,
  };
  // These links leave the release, so they come after every step that follows links.
  addDataDirectories(draft, spec);
  return { ...stampDraft(draft, spec, await commit), spec, environments, notes, secretNotes };
}

/** Returns a note for each file that may have secrets. Throws ClusterError 'release-invalid' for a key of a cluster. */
function findSecrets(root: string, entries: DraftEntry[]): string[] {
  const notes: string[] = [];
  for (const { path, sizeBytes, traits } of entries.filter(isFile)) {
    if (isNamedLikeSecret(path))
      notes.push(`${visible(path)} is uploaded. If it has secrets, list it in ${ignoreFile}.`);
    // The certificates beside a key tell whose it is, so that is not cached.
    const owner = traits?.hasKey ? findPrivateKey(root, path, sizeBytes) : null;
    if (owner === 'cluster') {
      const remedy = 'move it out of the deployed directory';
      throw cannotUpload(path, 'a private key of a cluster', 'a release without such keys', remedy);
    }
    if (owner === 'other')
      notes.push(`${visible(path)} has a private key and is uploaded. To leave it out, list it in ${ignoreFile}.`);
  }
  return notes;
}

const jsonFile = (value: unknown): Buffer => Buffer.from(`${JSON.stringify(value)}\n`);

type Stamped = Pick<PackedService, 'source' | 'version' | 'sizeBytes'>;

/** Adds the spec and the stamp. Throws ClusterError 'release-invalid' if a host would refuse the result. */
function stampDraft(draft: Draft, spec: ServiceSpec, gitCommit: string): Stamped {
  const content = jsonFile(spec);
  const field = invalidSpecField(JSON.parse(content.toString()));
  if (content.length > specBytesMax || field !== null) {
    throw new ClusterError('release-invalid', `hosts cannot read this ${manifestName}`, {
      seen: field === null ? `${content.length} bytes as JSON` : `too many or invalid values in \`${field}\``,
      wanted: `valid fields of at most ${specBytesMax} bytes in all`,
      next: 'shorten it, for example by moving long values to files or secrets',
    });
  }
  addEntry(draft, fileInMemory(specFile, content));
  const builtAt = new Date().toISOString();
  const stampOf = (buildHash: string): VersionInfo =>
    serviceStamp({ buildHash, version: spec.version, gitCommit }, builtAt);
  const source = finishDraft(draft, (hash) => jsonFile(stampOf(hash)));
  return { source, version: stampOf(source.list.hash), sizeBytes: source.list.totalBytes };
}

type Git = (...args: string[]) => Promise<string>;

/** Returns null if neither package.json nor git names one. Never rejects. */
async function findVersion(project: string, git: Git): Promise<string | null> {
  const declared = readPackageJson(project)?.version ?? '';
  if (specPatterns.version.test(declared)) return declared;
  const [commit, changes] = await Promise.all([
    git('describe', '--tags', '--always'),
    git('status', '--porcelain', '--untracked-files=no', '.'),
  ]);
  const described = changes === '' ? commit : `${commit}-dirty`;
  return specPatterns.version.test(described) ? described : null;
}
