/**
 * Chooses the configuration of a command that connects to a cluster. The first of these counts: `--config`,
 * CLAUDECLUSTER_CONFIG, `--cluster`, CLAUDECLUSTER_CLUSTER, the manifest's `cluster`, the installed host's own file, and
 * the selected or only saved cluster.
 */
import { basename } from 'node:path';
import { ClusterError } from '../errors.ts';
import { type HostPaths, hostPaths } from '../systemd/host-paths.ts';
import { clusterFile, defaultClusterName, requireClusterFile, savedClusterNames } from './cluster-directory.ts';
import { type Context, configFile, existsOnHost, type GlobalOptions, printRemark } from './context.ts';
import type { NamedCluster, Project, Surroundings } from './project-cluster.ts';

/** Returns the cluster that the flag, the variable or the manifest names; it may not be saved. Throws ClusterError. */
export async function chooseCluster(
  ctx: Surroundings,
  { cluster }: Pick<GlobalOptions, 'cluster'>,
  project: Project = {},
): Promise<NamedCluster | null> {
  // An empty flag is refused later, so that an unset variable in a script does not select another cluster.
  if (cluster !== undefined) return { name: cluster, namedBy: '--cluster' };
  if (ctx.env.CLAUDECLUSTER_CLUSTER) return { name: ctx.env.CLAUDECLUSTER_CLUSTER, namedBy: 'CLAUDECLUSTER_CLUSTER' };
  return (await import('./project-cluster.ts')).clusterOfProject(ctx, project);
}

/**
 * Returns the file. If the user could expect another cluster, a line on standard error names this one. Throws
 * ClusterError 'usage' if there is none, or if a named cluster is not saved.
 */
export async function chooseConfig(
  ctx: Context,
  options: GlobalOptions,
  project: Project = {},
  paths: HostPaths = hostPaths(),
): Promise<string> {
  if (options.config ?? ctx.env.CLAUDECLUSTER_CONFIG) {
    const file = configFile(ctx, options, 'operator', paths);
    const overruled = await findOverruled(ctx, options, project, file).catch(() => null);
    const source = options.config === undefined ? 'CLAUDECLUSTER_CONFIG' : '--config';
    if (overruled !== null)
      await printRemark(ctx, `Using ${source}, not the cluster ${overruled.name} from ${basename(overruled.namedBy)}.`);
    return file;
  }
  const named = await chooseCluster(ctx, options, project);
  const saved = savedClusterNames(ctx.env);
  const isOnHost = existsOnHost(paths.operatorConfig);
  if (named === null && (isOnHost || saved.length === 0)) {
    if (saved.length > 0) await printRemark(ctx, "Using this host's own cluster.");
    return configFile(ctx, options, 'operator', paths);
  }
  const name = named?.name ?? defaultClusterName(ctx.env);
  if (name === null) {
    throw new ClusterError('usage', 'several clusters are saved, and none is selected', {
      seen: saved.join(', '),
      next: 'select one with `claudecluster clusters use NAME`, or pass --cluster NAME',
    });
  }
  const file = requireClusterFile(ctx.env, name, named?.namedBy ?? '`clusters use`');
  if (saved.length > 1 || isOnHost)
    await printRemark(ctx, `Using the cluster ${name} (${named ? `from ${basename(named.namedBy)}` : 'selected'}).`);
  return file;
}

/** A pipeline has no saved clusters, and there the manifest's name is no surprise. */
async function findOverruled(
  ctx: Context,
  options: GlobalOptions,
  project: Project,
  file: string,
): Promise<NamedCluster | null> {
  if (options.cluster === undefined && savedClusterNames(ctx.env).length === 0) return null;
  const named = await chooseCluster(ctx, options, project);
  return named !== null && savedFile(ctx, named.name) !== file ? named : null;
}

const savedFile = ({ env }: Surroundings, name: string): string | null =>
  savedClusterNames(env).includes(name) ? clusterFile(env, name) : null;

/**
 * For the MCP server, whose later calls name no project and so cannot follow a manifest to another cluster. Throws
 * ClusterError 'usage' if `file` is a saved cluster or the host's own, and the project's manifest names another one.
 */
export async function refuseOtherCluster(ctx: Surroundings, file: string, project: Project): Promise<void> {
  const current = savedClusterNames(ctx.env).find((name) => savedFile(ctx, name) === file);
  if (current === undefined && file !== hostPaths().operatorConfig) return;
  const named = await (await import('./project-cluster.ts')).clusterOfProject(ctx, project);
  if (named === null || named.name === current) return;
  throw new ClusterError('usage', `${named.namedBy} names the cluster ${named.name}`, {
    seen: `this server uses ${current === undefined ? "the host's own cluster" : `the cluster ${current}`}`,
    next: `use a server that was started as: claudecluster mcp --cluster ${named.name}`,
  });
}
