/** Reads the cluster that a project's manifest names, before the command connects to any. */
import { statSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { orElse } from '../base/files.ts';
import { decodeText } from '../base/user-text.ts';
import { asClusterError, ClusterError } from '../errors.ts';
import {
  findManifest,
  manifestNames,
  parseClusterName,
  parseServiceName,
  readManifestFile,
} from '../project/manifest/manifest.ts';
import { pushBytesMaxOf } from '../project/pack/target-nodes.ts';
import { specBytesMax } from '../release/service-spec.ts';
import type { Context } from './context.ts';

export type Surroundings = Pick<Context, 'cwd' | 'env'>;

export interface Project {
  /** A directory or an archive. Default: the working directory. */
  path?: string | undefined;
  /** Default: the manifest in `path`. */
  manifest?: string | undefined;
  env?: string | undefined;
  /** The command's first argument. Without `env`, NAME-ENV stands for that environment. */
  service?: string | undefined;
}

export interface NamedCluster {
  name: string;
  /** A flag, a variable or a file. */
  namedBy: string;
}

/** Returns null if there is no manifest, or it names no cluster. Throws ClusterError 'config' if it cannot tell. */
export async function clusterOfProject(ctx: Surroundings, project: Project): Promise<NamedCluster | null> {
  const found = await readManifestOf(ctx, project);
  // A half-edited manifest must not delay a rollback, unless it may name a cluster.
  if (found === null || !/\bcluster\W?\s*:/.test(decodeText(found.content))) return null;
  const { content, file } = found;
  try {
    const env = project.env ?? environmentOf(project.service, content, file);
    const name = parseClusterName(content, file, env);
    return name === undefined ? null : { name, namedBy: file };
  } catch (thrown) {
    const { message, detail } = asClusterError(thrown);
    const next = 'correct it, or name the cluster with --cluster NAME';
    throw new ClusterError('config', `cannot tell which cluster to use: ${message}`, { ...detail, next }, thrown);
  }
}

/** Advice such as `claudecluster logs shop-staging` has no `--env`. */
function environmentOf(service: string | undefined, content: Buffer, file: string): string | undefined {
  const name = orElse(() => parseServiceName(content, file, undefined), null);
  return name !== null && service?.startsWith(`${name}-`) ? service.slice(name.length + 1) : undefined;
}

/** It ignores what is missing or unreadable, because a command that needs the manifest reports that itself. */
async function readManifestOf(
  { cwd, env }: Surroundings,
  project: Project,
): Promise<{ content: Buffer; file: string } | null> {
  const path = resolve(cwd, project.path ?? '.');
  if (project.manifest === undefined && orElse(() => statSync(path).isFile(), false)) {
    const { readTopFile, unpackArchive } = await import('../release/archive.ts');
    const advice = { wanted: 'a directory, or a tar or zip archive of one', next: 'check the archive' };
    const unpackAll = () => unpackArchive(path, advice, env, pushBytesMaxOf([]));
    const found = await readTopFile(path, manifestNames, 4 * specBytesMax + 8, unpackAll);
    return found && { content: found.content, file: join(path, found.name) };
  }
  const file = project.manifest === undefined ? findManifest(path) : resolve(cwd, project.manifest);
  return file === null ? null : orElse(() => ({ content: readManifestFile(file), file }), null);
}
