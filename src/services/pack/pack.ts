/**
 * Turns a directory or an archive into a service's release in a temporary directory. manifest.ts parses the manifest,
 * select-files.ts lists the files and copy-project.ts copies them; the other files here look for mistakes. The same files
 * and version give the same hash, whatever their times and umask.
 */
import {
  chmodSync,
  existsSync,
  lstatSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  realpathSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { rm } from 'node:fs/promises';
import { basename, join, relative, resolve } from 'node:path';
import { errno } from '../../base/files.ts';
import { removeOnTermination } from '../../base/termination.ts';
import { ClusterError } from '../../errors.ts';
import type { VersionInfo } from '../../ports/releases.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import type { Progress } from '../../ports/transfer.ts';
import { hashRelease } from '../../release/hash.ts';
import { specPatterns } from '../../release/service-spec.ts';
import { checkServiceTree, metadataDir, serviceStamp, specFile } from '../../release/service-tree.ts';
import { serviceStampFile } from '../../release/tree-hash.js';
import { notesOnCheckout } from './checkout.ts';
import { copyProject } from './copy-project.ts';
import {
  addDataDirectories,
  addWritableDirectories,
  checkDataDirectories,
  findDataSubdirectories,
} from './data-directories.ts';
import { visible } from './field-types.ts';
import { ignoreFile, readIgnoreRules } from './ignore-rules.ts';
import {
  findManifest,
  type Manifest,
  manifestName,
  manifestNames,
  parseManifest,
  readManifestFile,
} from './manifest.ts';
import { notesOnManifest } from './manifest-notes.ts';
import { preparePrograms } from './programs.ts';
import { askGit, readPackageJson } from './project.ts';
import { notesOnEngines, notesOnNativeModules } from './runtime-notes.ts';
import { refuseHome } from './secrets.ts';
import { selectFiles } from './select-files.ts';
import { chooseFormat, hostsOf, pushBytesMaxOf, type TargetNode } from './target-nodes.ts';
import { checkVirtualenv, virtualenvsIn } from './virtualenv.ts';
import { notesOnDependencies } from './workspace.ts';

export type { TargetNode };

export interface PackOptions {
  /** A directory, or a tar or zip file. */
  path: string;
  /** Default: the working directory. */
  cwd?: string | undefined;
  /** Default: from package.json, git or the content. */
  version?: string | undefined;
  /** For HOME, TMPDIR and git. Default: that of this process. */
  env?: NodeJS.ProcessEnv | undefined;
  /** The manifest, if it is not the one in `path`. A relative path starts at `cwd`. */
  manifest?: string | undefined;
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
  dir: string;
  version: VersionInfo;
  spec: ServiceSpec;
  sizeBytes: number;
  /** Sentences for the user. */
  notes: string[];
  /** Those of them that name a file which may have secrets. */
  secretNotes: string[];
  /** Removes `dir`. */
  done(): Promise<void>;
}

/**
 * Throws ClusterError 'usage', 'not-found' (no manifest), 'config' (an invalid one), 'refused' (a node is too old for
 * it), 'release-invalid' or 'disk', and then leaves nothing behind.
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
  try {
    return await packProject(archive === null ? path : projectIn(archive.dir), {
      ...options,
      path,
      env,
      nodes,
      pushBytesMax,
    });
  } catch (thrown) {
    if (!(thrown instanceof Error && 'syscall' in thrown)) throw thrown;
    const remedy =
      ['ENOSPC', 'EDQUOT'].includes(errno(thrown)) || thrown.syscall === 'mkdtemp'
        ? 'set TMPDIR to a directory with free space'
        : `make that file readable, or list it in ${ignoreFile}`;
    throw new ClusterError('disk', `cannot pack ${path}`, { seen: visible(thrown.message, 400), next: remedy }, thrown);
  } finally {
    await archive?.remove();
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

/** `content` is present unless the manifest is a file of the project. */
function loadManifest(project: string, options: PackOptions): { manifest: Manifest; content?: string | Buffer } {
  const { path, cwd = '.', manifest: given, manifestText } = options;
  if (manifestText !== undefined) return { manifest: parseManifest(manifestText), content: manifestText };
  if (given !== undefined) {
    const file = resolve(cwd, given);
    if (!existsSync(file) || statSync(file).isDirectory()) {
      const next = `pass the path of a ${manifestName}, from the working directory`;
      throw new ClusterError('usage', `--manifest: ${file} is not a file`, { next });
    }
    const content = readManifestFile(file);
    return { manifest: parseManifest(content, given), content };
  }
  const file = findManifest(project);
  if (file !== null) return { manifest: parseManifest(readManifestFile(file), basename(file)) };
  throw new ClusterError('not-found', `${path} has no ${manifestName}`, {
    next: 'create it with two lines such as `name: shop` and `run: node server.js`, or pass --manifest FILE',
  });
}

type FullOptions = PackOptions & { env: NodeJS.ProcessEnv; nodes: TargetNode[]; pushBytesMax: number };

async function packProject(project: string, options: FullOptions): Promise<PackedService> {
  const { env, nodes, pushBytesMax: bytesMax, outputFile } = options;
  const isArchive = project !== options.path;
  refuseHome(project, env.HOME);
  const { manifest, content } = loadManifest(project, options);
  const { data = [], writable = [], unit } = manifest;
  const format = chooseFormat(manifest, nodes, options.format);
  const hosts = hostsOf(manifest, nodes);
  const notes = [...format.notes, ...notesOnManifest(manifest), ...checkDataDirectories(project, data)];

  const isIgnored = readIgnoreRules(project);
  const leftOut = [...data, ...(outputFile ? [relative(project, outputFile)] : []), ...(content ? manifestNames : [])];
  const { entries, notes: leftOutNotes } = await selectFiles(project, { isIgnored, leftOut, bytesMax });
  const subdirectories = findDataSubdirectories(project, format.v === 2 && !unit ? data : [], isIgnored);
  notes.push(...leftOutNotes, ...subdirectories.notes, ...notesOnCheckout(project, entries, isArchive));
  notes.push(...virtualenvsIn(entries).flatMap((name) => checkVirtualenv(project, name, hosts)));

  // A repository in an archive is never asked, because its configuration can run programs.
  const git: Git = async (...args) => (isArchive ? '' : askGit(project, args, env));
  const temporary = realpathSync(mkdtempSync(join(env.TMPDIR || '/var/tmp', 'claudecluster-service-')));
  const cancel = removeOnTermination(temporary);
  const done = (): Promise<void> => rm(temporary, { recursive: true, force: true }).finally(cancel);
  const dir = join(temporary, 'release');
  try {
    const { notes: copyNotes, secretNotes } = await copyProject(project, dir, entries, data);
    if (content !== undefined) addFile(dir, manifestName, content);
    addWritableDirectories(dir, writable);
    notes.push(...copyNotes, ...secretNotes, ...preparePrograms(dir, manifest, hosts));
    notes.push(...notesOnDependencies(isArchive ? null : project, dir), ...notesOnNativeModules(dir, entries, hosts));
    // An adopted unit names its own Node.js.
    if (unit === undefined) notes.push(...notesOnEngines(dir, hosts));
    const spec: ServiceSpec = {
      v: format.v,
      ...manifest,
      ...(subdirectories.paths.length > 0 ? { dataDirectories: subdirectories.paths } : {}),
      version: options.version ?? (await chooseVersion(project, dir, git)),
    };
    // These links leave the temporary directory, so they come after every step that follows links.
    addDataDirectories(dir, spec);
    return { dir, ...(await stampService(dir, spec, await git('rev-parse', 'HEAD'))), spec, notes, secretNotes, done };
  } catch (thrown) {
    await done();
    throw thrown;
  }
}

function addFile(dir: string, file: string, content: string | Buffer): void {
  writeFileSync(join(dir, file), content, { flag: 'wx' });
  chmodSync(join(dir, file), 0o444);
}

/** Adds the spec and the stamp to a copy of an application. Throws ClusterError 'release-invalid', or errno errors. */
export async function stampService(
  dir: string,
  spec: ServiceSpec,
  gitCommit: string,
): Promise<Pick<PackedService, 'version' | 'sizeBytes'>> {
  mkdirSync(join(dir, metadataDir));
  chmodSync(join(dir, metadataDir), 0o755);
  addFile(dir, specFile, `${JSON.stringify(spec)}\n`);
  const tree = await hashRelease(dir, 'service');
  const release = { buildHash: tree.hash, version: spec.version, gitCommit };
  addFile(dir, serviceStampFile, `${JSON.stringify(serviceStamp(release, new Date().toISOString()))}\n`);
  return { version: checkServiceTree(spec.name, dir, tree), sizeBytes: tree.totalBytes };
}

type Git = (...args: string[]) => Promise<string>;

async function chooseVersion(project: string, copy: string, git: Git): Promise<string> {
  const declared = readPackageJson(project)?.version ?? '';
  if (specPatterns.version.test(declared)) return declared;
  const [commit, changes] = await Promise.all([
    git('describe', '--tags', '--always'),
    git('status', '--porcelain', '--untracked-files=no', '.'),
  ]);
  const described = changes === '' ? commit : `${commit}-dirty`;
  return specPatterns.version.test(described)
    ? described
    : `0.0.0+${(await hashRelease(copy, 'service')).hash.slice(0, 8)}`;
}
