/**
 * Turns a directory or an archive into a service's release in a temporary directory. manifest.ts parses the manifest, and
 * copy-project.ts selects the files. The same files and version give the same hash, whatever their times and umask.
 */
import {
  chmodSync,
  existsSync,
  lstatSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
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
import { unpackArchive } from '../../release/archive.ts';
import { hashRelease } from '../../release/hash.ts';
import { specPatterns } from '../../release/service-spec.ts';
import { checkServiceTree, metadataDir, serviceStamp, specFile } from '../../release/service-tree.ts';
import { serviceStampFile } from '../../release/tree-hash.js';
import { copyProject } from './copy-project.ts';
import {
  addDataDirectories,
  addWritableDirectories,
  checkDataDirectories,
  findDataSubdirectories,
} from './data-directories.ts';
import { visible } from './field-types.ts';
import { ignoreFile, readIgnoreRules } from './ignore-rules.ts';
import { findManifest, type Manifest, manifestName, parseManifest } from './manifest.ts';
import { askGit, readPackageJson, readProjectFile } from './project.ts';
import { refuseHome } from './secrets.ts';
import { chooseFormat, type TargetNode } from './target-nodes.ts';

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
  const archive = statSync(path).isDirectory()
    ? null
    : await unpackArchive(path, { wanted, next }, options.env ?? process.env);
  try {
    return await packProject(archive === null ? path : projectIn(archive.dir), { ...options, path });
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
    ({ name }) => !/^(__MACOSX$|\._)/.test(name),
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

function loadManifest(project: string, { path, manifestText }: PackOptions): Manifest {
  if (manifestText !== undefined) return parseManifest(manifestText);
  const file = findManifest(project);
  if (file !== null) return parseManifest(readFileSync(file), basename(file));
  throw new ClusterError('not-found', `${path} has no ${manifestName}`, {
    next: 'create it with two lines such as `name: shop` and `run: node server.js`',
  });
}

async function packProject(project: string, options: PackOptions): Promise<PackedService> {
  const { env = process.env, manifestText } = options;
  refuseHome(project, env.HOME);
  const manifest = loadManifest(project, options);
  const format = chooseFormat(manifest, options.nodes ?? []);
  // A repository in an archive is never asked, because its configuration can run programs.
  const git: Git = async (...args) => (project === options.path ? askGit(project, args, env) : '');
  const temporary = realpathSync(mkdtempSync(join(env.TMPDIR || '/var/tmp', 'claudecluster-service-')));
  const cancel = removeOnTermination(temporary);
  const done = (): Promise<void> => rm(temporary, { recursive: true, force: true }).finally(cancel);
  const dir = join(temporary, 'release');
  try {
    const { data = [] } = manifest;
    const notes = [...format.notes, ...checkDataDirectories(project, data)];
    const createsData = format.v === 2 && manifest.unit === undefined;
    const subdirectories = findDataSubdirectories(project, createsData ? data : [], readIgnoreRules(project));
    notes.push(...subdirectories.notes);
    const output = options.outputFile === undefined ? [] : [relative(project, options.outputFile)];
    const { notes: copyNotes, secretNotes } = await copyProject(project, dir, [...data, ...output]);
    notes.push(...copyNotes, ...secretNotes);
    if (manifestText !== undefined && findManifest(dir) === null) addFile(dir, manifestName, manifestText);
    for (const field of ['run', 'releaseCommand', 'afterCommand'] as const) {
      prepareProgram(dir, field, manifest[field] ?? []);
      if (manifest.env.PATH === undefined) notes.push(...notesOnPath(dir, field, manifest[field] ?? []));
    }
    if (manifest.health.kind === 'exec') prepareProgram(dir, 'health.exec', manifest.health.argv);
    if (Object.keys(readPackageJson(dir)?.dependencies ?? {}).length > 0 && !existsSync(join(dir, 'node_modules'))) {
      notes.push(
        'package.json has dependencies, but the release has no node_modules. Hosts install nothing: run `npm ci` first.',
      );
    }
    addWritableDirectories(dir, manifest.writable ?? []);
    const spec: ServiceSpec = {
      v: format.v,
      ...manifest,
      ...(subdirectories.paths.length > 0 ? { dataDirectories: subdirectories.paths } : {}),
      version: options.version ?? (await chooseVersion(project, dir, git)),
    };
    // These links leave the temporary directory, so they come after every step that follows links.
    addDataDirectories(dir, spec);
    return {
      dir,
      ...(await stampService(dir, spec, await git('rev-parse', 'HEAD'))),
      spec,
      notes,
      secretNotes,
      done,
    };
  } catch (thrown) {
    await done();
    throw thrown;
  }
}

function addFile(dir: string, file: string, text: string): void {
  writeFileSync(join(dir, file), text, { flag: 'wx' });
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

/** npm and an activated virtual environment put their programs on the PATH. A host does not. */
function notesOnPath(dir: string, field: string, [program = '']: string[]): string[] {
  if (program === '' || program.includes('/')) return [];
  const own = ['node_modules/.bin', '.venv/bin', 'venv/bin', '.']
    .map((bin) => `${bin}/${program}`)
    .find((path) => existsSync(join(dir, path)) && statSync(join(dir, path)).isFile());
  return own === undefined
    ? []
    : [`\`${field}\` starts the host's ${visible(program)}. For the one in the release, write ${visible(own)}.`];
}

/** Checks a program that is part of the release, and makes it executable: zip files and Windows lose that mode. */
function prepareProgram(dir: string, field: string, [program = '']: string[]): void {
  if (!program.includes('/') || program.startsWith('/') || program.includes('$')) return;
  const cannotRun = (seen: string, next: string): ClusterError =>
    new ClusterError('release-invalid', `${field}: ${visible(program)} cannot run`, { seen, next });
  const path = join(dir, program);
  const stats = path.startsWith(`${dir}/`) ? lstatSync(path, { throwIfNoEntry: false }) : undefined;
  if (stats === undefined || stats.isDirectory())
    throw cannotRun('the release has no such file', `build it first, and check ${ignoreFile} and \`data\``);
  // A link may lead to a program of the host.
  if (!existsSync(path) || !realpathSync.native(path).startsWith(`${dir}/`) || !statSync(path).isFile()) return;
  if (/^#![^\n]*\r\n/.test(readProjectFile(dir, program)))
    throw cannotRun('its first line ends with CRLF', 'save it with Unix line endings');
  chmodSync(path, 0o555);
}
