/**
 * Packs a project whose manifest has `image`. Only an archive gives a release at once. A reference gives the recipe with
 * which a host fetches it, and a Dockerfile the build that the client runs (client/services/build-dockerfile.ts).
 */
import { existsSync, realpathSync, statSync } from 'node:fs';
import { basename, dirname, join, resolve } from 'node:path';
import { userCache } from '../../base/user-cache.ts';
import { ClusterError } from '../../errors.ts';
import type { BuildRecipe } from '../../ports/builds.ts';
import type { ImageSource } from '../../ports/images.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import type { Progress } from '../../ports/transfer.ts';
import { fieldTraits } from '../../release/field-traits.ts';
import { specPatterns } from '../../release/service-spec.ts';
import { fetchRecipe, parseReference } from '../../services/image-reference.ts';
import type { BuildLimits } from '../manifest/build-fields.ts';
import { type Problem, visible } from '../manifest/field-types.ts';
import { imageReference } from '../manifest/image-field.ts';
import type { Manifest } from '../manifest/manifest.ts';
import { pathBelow, readProjectFile } from '../manifest/project.ts';
import { checkOneWayVersion } from '../manifest/quorum-fields.ts';
import { refuseHome } from '../pack/secrets.ts';
import { type Stamped, stampDraft } from '../pack/stamp.ts';
import { describeHosts, type Host } from '../pack/target-nodes.ts';
import { notesOnBuildArguments } from './build-argument-notes.ts';
import type { BuiltImage } from './open-image.ts';

type OnProgress = (progress: Progress) => void;
type DockerfileSource = Extract<ImageSource, { kind: 'dockerfile' }>;

/** Its paths are absolute. */
export interface DockerfileBuild extends DockerfileSource {
  /** As in `Platform`. Undefined if no host has reported one. */
  arch: string | undefined;
  /** Makes the release from the builder's image. */
  pack(image: BuiltImage, onProgress: OnProgress): Promise<PackedSource>;
}

export interface PackedSource extends Stamped {
  recipe?: BuildRecipe;
  dockerfile?: DockerfileBuild;
  notes: string[];
  done?(): Promise<void>;
}

export interface ImageProject {
  source: ImageSource;
  limits: BuildLimits;
  /** The reference of `deploy --image`. */
  override: string | undefined;
  manifest: Manifest;
  /** The real path of the project, and that of its repository or else its own. */
  dir: string;
  top: string;
  /** Whether an archive must be inside `top` too. */
  isConfined: boolean;
  /** From `--version`. */
  givenVersion: string | undefined;
  /** That one, or else from package.json or git. */
  version: string | null;
  gitCommit: string;
  hosts: Host[];
  bytesMax: number;
  env: NodeJS.ProcessEnv;
  /** Returns the names of the service's secrets, for notes. */
  listSecrets(): Promise<string[]>;
  onProgress: OnProgress | undefined;
}

/** Throws ClusterError 'usage', 'refused' or 'release-invalid'. It runs no builder and contacts no registry. */
export async function packImageSource(project: ImageProject): Promise<PackedSource> {
  const { source, override, manifest, version, hosts } = project;
  refuseMixedHosts(hosts);
  if (override !== undefined) return packReference(project, readOverride(override));
  if (source.kind === 'reference') return packReference(project, source.ref);
  if (manifest.oneWay !== undefined) checkOneWayVersion(manifest.oneWay, version);
  if (source.kind === 'archive')
    return packArchive(project, locate(project, 'archive', source.path), project.onProgress);
  return packDockerfile(project, source);
}

async function packDockerfile(project: ImageProject, source: DockerfileSource): Promise<PackedSource> {
  const { manifest, version, hosts } = project;
  const path = locate(project, 'dockerfile', source.path);
  const text = readProjectFile(dirname(path), basename(path));
  const dockerfile: DockerfileBuild = {
    ...source,
    path,
    context: locate(project, 'context', source.context),
    arch: hosts[0]?.arch,
    pack: (image, onProgress) => packArchive(project, image, onProgress),
  };
  refuseHome(dockerfile.context, project.env);
  const notes = await notesOnBuildArguments({
    dockerfile: text,
    target: source.target,
    args: source.args,
    env: manifest.env,
    listSecrets: async () => [
      ...manifest.requires.filter((name) => !manifest.env[name]),
      ...(await project.listSecrets()),
    ],
  });
  return { ...stampManifest(project, version ?? '0.0.0'), dockerfile, notes };
}

function refuseMixedHosts(hosts: Host[]): void {
  if (hosts.every(({ arch }) => arch === hosts[0]?.arch)) return;
  throw new ClusterError('refused', 'the hosts of an image need the same architecture', {
    seen: describeHosts(hosts, ({ arch }) => arch),
    next: 'name the hosts of one architecture in `hosts`',
  });
}

function readOverride(text: string): string {
  const problems: Problem[] = [];
  const ref = imageReference.read(text, { path: [], problems });
  if (ref !== undefined) return ref;
  throw new ClusterError('usage', '--image needs the name of an image in a registry', {
    ...(problems[0] && { seen: problems[0].actual, wanted: problems[0].expected }),
  });
}

/** Returns the real path of what a setting of `image` names. */
function locate(project: ImageProject, setting: 'archive' | 'dockerfile' | 'context', written: string): string {
  const invalid = (problem: string, next: string): ClusterError =>
    new ClusterError('release-invalid', `image.${setting}: ${visible(written, 200)} ${problem}`, { next });
  const given = resolve(project.dir, written);
  const path = existsSync(given) ? realpathSync(given) : given;
  if ((setting !== 'archive' || project.isConfined) && pathBelow(project.top, path) === null)
    throw invalid('is outside the project and its git repository', 'name a path inside them');
  const correct = "correct the path, which starts at the project's directory";
  if (!existsSync(path)) {
    const save = setting === 'archive' ? `run \`docker save -o ${visible(written, 200)} IMAGE\`, or ` : '';
    throw invalid('does not exist', save + correct);
  }
  if (setting === 'context' && !statSync(path).isDirectory()) throw invalid('is not a directory', correct);
  if (setting === 'dockerfile' && !statSync(path).isFile()) throw invalid('is not a file', correct);
  return path;
}

/** Returns a source without files. A host checks it like a release, so its own copy of the spec names no image. */
function stampManifest({ dir, manifest, gitCommit }: ImageProject, version: string): Stamped {
  const spec = { v: 2, ...manifest, version } as const;
  const stored: ServiceSpec = { ...spec };
  for (const key of fieldTraits.image.keys) delete stored[key];
  return { ...stampDraft({ root: dir, entries: new Map() }, stored, gitCommit), spec };
}

function packReference(project: ImageProject, ref: string): PackedSource {
  const { source, manifest, limits, givenVersion } = project;
  const { tag = '', digest } = parseReference(ref) ?? {};
  const digits = digest?.replace('sha256:', '').slice(0, 12);
  // The project's files say nothing about an image that was built elsewhere.
  const version = givenVersion ?? (specPatterns.version.test(tag) ? tag : (digits ?? 'latest'));
  if (manifest.oneWay !== undefined) checkOneWayVersion(manifest.oneWay, version);
  const recipe = { ...fetchRecipe(ref, source.kind === 'reference' ? source : undefined), ...limits };
  const login = manifest.image?.login;
  const isWithheld = login !== undefined && !recipe.secrets.includes(login);
  const notes = isWithheld
    ? [`${ref} is not in the manifest's registry, so the host fetches it without ${login}.`]
    : [];
  return { ...stampManifest(project, version), recipe, notes };
}

async function packArchive(
  project: ImageProject,
  path: string | BuiltImage,
  onProgress?: OnProgress,
): Promise<PackedSource> {
  const { manifest, version, gitCommit, hosts, bytesMax, env } = project;
  const { packImage } = await import('./pack-image.ts');
  const cache = userCache(env);
  return packImage({
    path,
    spec: { v: 2, ...manifest, ...(version !== null && { version }) },
    gitCommit,
    archs: [...new Set(hosts.map(({ arch }) => arch))],
    bytesMax,
    cacheDir: cache && join(cache, 'image-layers'),
    onProgress,
  });
}
